//! Reasons for the rejection of a login.

use std::time::Duration;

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

/// Error for a text that is not a token. Never contains the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseTokenError {
    /// There is no text.
    #[error("the token is empty")]
    Empty,
    /// The text has no dots, or too many.
    #[error("a token has the form <id>.<secret> or <id>.<secret>.<fingerprint>, but this text has {0} parts")]
    Parts(usize),
    /// A part has a wrong length, as if it was copied incompletely.
    #[error(
        "the {part} of a token has {expected} characters, but this one has {actual}; copy the whole token"
    )]
    Length {
        /// Name of the part.
        part: &'static str,
        /// Length of a valid part.
        expected: usize,
        /// Length of this part.
        actual: usize,
    },
    /// A part contains other characters than base32.
    #[error(
        "the {0} of a token consists of the characters a-z and 2-7, but this one has others; copy the whole token"
    )]
    Characters(&'static str),
}
