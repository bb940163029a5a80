//! Errors of file requests.

use nix::errno::Errno;

use libactor::http::{HttpResponse, StatusCode};

/// Reason why a file is not served. The messages are those of Mesos, where it has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilesError {
    /// Nothing is attached at the path, or the file does not exist.
    #[error("There is no such file.")]
    NotFound,
    /// The path leads outside of the attached directory, cannot be opened, or is neither a file nor a
    /// directory.
    #[error("{0}")]
    Rejected(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// A file cannot be continued as its header in an archive has announced it.
    #[error("{0}")]
    Changed(String),
    /// There are too many requests.
    #[error("{0}")]
    Busy(String),
    /// The file system returned an error.
    #[error("{0}")]
    Failed(String),
}

impl FilesError {
    /// Returns the HTTP status of the error.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::Rejected(_) => StatusCode::FORBIDDEN,
            Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::Changed(_) => StatusCode::CONFLICT,
            Self::Busy(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    /// Reports whether the client may not read the file.
    pub(super) fn is_denial(&self) -> bool {
        matches!(self, Self::Rejected(_))
    }

    /// Returns the HTTP response, for the file endpoints and operator calls alike. `NotFound` has no body.
    pub fn response(&self) -> HttpResponse {
        let text = match self {
            Self::NotFound => String::new(),
            other => format!("{other}\n"),
        };
        HttpResponse::text(self.status(), text)
    }

    /// Returns the error for a path that leads outside of the attached directory.
    pub(super) fn outside(path: &str) -> Self {
        Self::Rejected(format!("'{path}' is inaccessible."))
    }

    /// Converts an error of the operating system.
    pub(super) fn system(path: &str, error: &std::io::Error) -> Self {
        let error = error.raw_os_error().map_or(Errno::EIO, Errno::from_raw);
        match error {
            Errno::ENOENT | Errno::ENOTDIR => Self::NotFound,
            Errno::EXDEV | Errno::ELOOP => Self::outside(path),
            Errno::EACCES | Errno::EPERM => Self::Rejected(failed_to_open(path, error)),
            Errno::ENAMETOOLONG => Self::Invalid(failed_to_open(path, error)),
            _ => Self::Failed(failed_to_open(path, error)),
        }
    }
}

fn failed_to_open(path: &str, error: Errno) -> String {
    format!("Failed to open file at '{path}': {}.", error.desc())
}

/// Reason why a path cannot be attached.
#[derive(Debug, thiserror::Error)]
pub enum AttachError {
    /// The real path does not exist.
    #[error("Failed to get realpath of '{path}': {error}")]
    NoSuchPath {
        /// The real path, as given.
        path: String,
        /// Error of the operating system.
        error: std::io::Error,
    },
    /// The virtual path is invalid.
    #[error("cannot attach to '{0}': a virtual path must have a name, no '..', and at most 4096 bytes")]
    BadPath(String),
    /// [`ATTACHMENTS`](super::limits::ATTACHMENTS) paths are already attached.
    #[error("cannot attach to '{0}': {limit} paths are already attached; detach some first", limit = super::limits::ATTACHMENTS)]
    Full(String),
}
