//! The arithmetic of SPAKE2.

use spake2::{Ed25519Group, Identity, Password, Spake2};

use super::password::Side;
use crate::security::SecurityError;

/// The state of one side between its message and that of the other.
pub(super) struct Spake(Spake2<Ed25519Group>);

impl Spake {
    /// Returns the state, and the message for the other side.
    pub(super) fn start(
        side: Side,
        secret: &[u8],
        joining: &str,
        authority: &str,
    ) -> Result<(Self, Vec<u8>), SecurityError> {
        let secret = Password::new(secret);
        let joining = Identity::new(joining.as_bytes());
        let authority = Identity::new(authority.as_bytes());
        let (state, message) = match side {
            Side::Joining => Spake2::start_a(&secret, &joining, &authority),
            Side::Authority => Spake2::start_b(&secret, &joining, &authority),
        };
        Ok((Self(state), message))
    }

    /// Returns the key, or `None` if the message of the other side is malformed.
    pub(super) fn finish(self, message: &[u8]) -> Option<Vec<u8>> {
        self.0.finish(message).ok()
    }
}
