//! Reasons why a call fails.

use std::fmt::Display;
use std::time::Duration;

use api::{ApiError, ErrorCode};
use protocol::job_access::OPEN_CLUSTER_VARIABLE;

use crate::listeners::TRUST_VARIABLE;

const NO_LOGIN: &str = "a login is required; set MESETA_TOKEN, store a token with 'meseta auth context add', use \
                        'meseta auth login', or run the command as root on the host of a master";
pub(crate) const NAME_OTHERS: &str = "start a master, or name others with --master or 'meseta auth context'";

/// Reason why a call has failed. Most callers decide by [`ClientError::code`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The server has received the request and rejected it.
    #[error(transparent)]
    Rejected(#[from] ApiError),
    /// The servers require a login, and this user has none.
    #[error("{NO_LOGIN}")]
    NoLogin,
    /// All masters reject the login, so a retry is of no use. The text has the reason of each.
    #[error("{0}")]
    LoginRejected(String),
    /// No address accepts a connection, or belongs to a master. The text has the reason for each.
    #[error("{0}; {NAME_OTHERS}. For a cluster on this computer, run 'meseta local start'")]
    NoMaster(String),
    /// No master has led and served the request in time. The text has the last reason.
    #[error("{0}")]
    NoLeader(String),
    /// A request to one server has no response. The server may have executed it all the same.
    #[error("{address}: {error}")]
    Connection {
        /// The server as `host:port`.
        address: String,
        /// The reason why there is no response.
        error: ConnectionError,
    },
    /// The response reports success, but does not have the expected content.
    #[error("the response can't be read: {0}")]
    InvalidResponse(String),
}

impl ClientError {
    /// Returns the kind of the failure. Servers that cannot be reached count as [`ErrorCode::Unavailable`].
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Rejected(error) => error.code,
            Self::NoLogin | Self::LoginRejected(_) => ErrorCode::Unauthenticated,
            Self::Connection { error, .. } if error.is_about_login() => ErrorCode::Unauthenticated,
            Self::NoMaster(_) | Self::NoLeader(_) | Self::Connection { .. } => ErrorCode::Unavailable,
            Self::InvalidResponse(_) => ErrorCode::Internal,
        }
    }

    /// Returns whether the object that the request names does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self.code(), ErrorCode::NotFound | ErrorCode::Gone)
    }

    /// Returns whether the login is missing or invalid, or lacks the permission.
    pub fn is_denied(&self) -> bool {
        matches!(self.code(), ErrorCode::Unauthenticated | ErrorCode::Forbidden)
    }

    /// Returns whether a master or an agent cannot be reached, so that a later attempt may succeed.
    pub fn is_unreachable(&self) -> bool {
        matches!(self.code(), ErrorCode::Unavailable | ErrorCode::BadGateway)
    }

    pub(crate) fn invalid_response(problem: impl Display) -> Self {
        Self::InvalidResponse(problem.to_string())
    }
}

/// Reason why a request to one server has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectionError {
    /// The token is incomplete, or the server does not accept it.
    #[error("{0}")]
    Login(&'static str),
    /// The server requires a login, and this user has no token.
    #[error("{NO_LOGIN}")]
    NoLogin,
    /// The server is on this host, proves no identity, and belongs to another person.
    #[error(
        "this port belongs to the user with the ID {user}, who may pose as the cluster; log in with a token, or set \
         {TRUST_VARIABLE}=1 if you trust the users of this host"
    )]
    UntrustedListener {
        /// The owner of the listening socket.
        user: u32,
    },
    /// The server is on another host, and proves no identity.
    #[error(
        "this server asks for no login, so it may pose as the cluster; log in with a token, or set \
         {OPEN_CLUSTER_VARIABLE}=1 if the cluster has no logins and you trust its network"
    )]
    UnprovenServer,
    /// The connection can't be opened, or was closed before the response.
    #[error("{0}")]
    Disconnected(String),
    /// The server has responded with 503, for example because it is starting.
    #[error("{0}")]
    Unavailable(String),
    /// The response has not arrived within this time.
    #[error("no response within {} s", .0.as_secs_f64())]
    Timeout(Duration),
    /// The response is incomplete, or belongs to another protocol.
    #[error("the server does not speak HTTP; is it a master?")]
    NotHttp,
}

impl ConnectionError {
    pub(crate) fn is_about_login(&self) -> bool {
        matches!(self, Self::Login(_) | Self::NoLogin | Self::UntrustedListener { .. } | Self::UnprovenServer)
    }

    /// Adds the address of the server.
    pub(crate) fn at(self, address: &str) -> ClientError {
        ClientError::Connection { address: address.to_owned(), error: self }
    }
}

/// Turns the error for a missing object into `None`.
///
/// # Errors
/// Any other error.
pub fn if_found<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        result => result.map(Some),
    }
}

/// Returns `None` for a part that the masters do not have, such as the scheduler with `--no-jobs`.
///
/// # Errors
/// Any other error.
pub fn if_served<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.code() == ErrorCode::UnknownEndpoint => Ok(None),
        result => result.map(Some),
    }
}
