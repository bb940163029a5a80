//! Replaces SPAKE2 in builds without the feature `passwords`.

use super::password::Side;
use crate::security::SecurityError;

/// No exchange can start.
pub(super) enum Spake {}

impl Spake {
    pub(super) fn start(_: Side, _: &[u8], _: &str, _: &str) -> Result<(Self, Vec<u8>), SecurityError> {
        Err(SecurityError::Rejected(
            "a login with a password needs the feature 'passwords' of libactor".to_owned(),
        ))
    }

    pub(super) fn finish(self, _: &[u8]) -> Option<Vec<u8>> {
        match self {}
    }
}
