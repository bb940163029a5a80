//! Reasons for the rejection of a login.

use std::time::Duration;

use super::ParseTokenError;

/// Reason for the rejection of a login.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The header has another scheme than `Basic` or `Bearer`.
    #[error(
        "unsupported authentication scheme: use 'Basic' with a principal and its secret, or 'Bearer' with a token"
    )]
    Scheme,
    /// The value of a `Basic` header is malformed.
    #[error("invalid 'Basic' login: expected principal:secret in base64")]
    Basic,
    /// The value of a `Bearer` header is malformed.
    #[error("invalid 'Bearer' login: {0}")]
    Bearer(#[from] ParseTokenError),
    /// The principal or token is unknown, or the secret is wrong. Strangers cannot tell which.
    #[error("unknown principal or token, or wrong secret")]
    Rejected,
    /// The token was valid, and its secret is right.
    #[error(
        "the token '{id}' has expired, according to the clock of this host: ask an administrator for a new one"
    )]
    Expired {
        /// ID of the token.
        id: String,
    },
    /// The token is unknown, but may be valid, because this process does not have all tokens yet.
    #[error("this process has not received the current tokens from the leader yet: try again")]
    TokensIncomplete,
    /// The source has failed often, so the secret was not checked.
    #[error("too many failed logins from this address: try again in {} seconds", retry_after.as_secs().saturating_add(1))]
    TooManyFailures {
        /// Time until the next login is checked.
        retry_after: Duration,
    },
}
