//! The error with which all values and requests are rejected.

/// The rejection of a value or a request that a client has sent: a sentence that says what to change.
///
/// The sentence goes to the client unchanged, and many are those of Mesos. All rejections are handled alike, so they have no
/// variants. A failure of a disk or a network is never an `Invalid`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

impl Invalid {
    /// Prefixes the error with the location of the invalid value: `<location>: <error>`.
    #[must_use]
    pub fn within(self, location: &str) -> Self {
        Self(format!("{location}: {}", self.0))
    }
}

impl From<String> for Invalid {
    fn from(sentence: String) -> Self {
        Self(sentence)
    }
}

impl From<&str> for Invalid {
    fn from(sentence: &str) -> Self {
        Self(sentence.to_owned())
    }
}

impl From<Invalid> for String {
    fn from(invalid: Invalid) -> Self {
        invalid.0
    }
}
