//! The answers that all parts give to users.

use api::application::ApplicationError;
use api::job_file::{JobId, SpecError, ValueError};
use api::jobs::WaitReason;
use api::{ApiError, ErrorCode};

/// The reason why a request changes nothing. Each variant has a sentence for the user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The request names a job or a version that does not exist.
    #[error("{0}")]
    Unknown(String),
    /// The request is malformed, or breaks a rule of job files.
    #[error("{0}")]
    Invalid(String),
    /// The request contradicts the present state, or exceeds a limit.
    #[error("{0}")]
    Conflict(String),
    /// The client lacks a permission.
    #[error("{0}")]
    Forbidden(String),
}

impl Refusal {
    /// Returns the code with which the API reports the refusal.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(_) => ErrorCode::NotFound,
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Conflict(_) => ErrorCode::Conflict,
            Self::Forbidden(_) => ErrorCode::Forbidden,
        }
    }

    /// Puts the name of a job in front of the reason.
    pub fn of_job(mut self, name: &JobId) -> Self {
        let (Self::Unknown(text) | Self::Invalid(text) | Self::Conflict(text) | Self::Forbidden(text)) =
            &mut self;
        text.insert_str(0, &format!("{name:.200}: "));
        self
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.code(), refusal)
    }
}

impl From<ApplicationError> for Refusal {
    fn from(error: ApplicationError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<SpecError> for Refusal {
    fn from(error: SpecError) -> Self {
        Self::Invalid(error.to_string())
    }
}

impl From<ValueError> for Refusal {
    fn from(error: ValueError) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// The reason why a job does not have all its tasks.
#[derive(Clone, Debug, PartialEq)]
pub struct Wait {
    /// The reason for programs.
    pub reason: WaitReason,
    /// The rest of a sentence about the job, for people.
    pub message: String,
}

impl Wait {
    pub(super) fn new(reason: WaitReason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}
