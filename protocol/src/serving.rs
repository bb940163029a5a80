//! The interface through which a built-in executor reports whether its task should get traffic in the network
//! `cluster`. It involves neither the agent nor a master. Not in Mesos.
//!
//! Executors outlive upgrades, so these values must never change.

/// The abstract Unix socket in the container's network namespace. The executor writes one byte for each change.
pub const SERVING_SOCKET: &str = "\0meseta-serving";

/// Whether an instance should get new connections. Better states compare as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[repr(u8)]
pub enum Serving {
    /// The instance is stopping, or has ended.
    Withdrawn = 0,
    /// The instance is starting, or fails a check.
    NotReady = 1,
    /// The instance was ready, but cannot be observed. It gets connections only if no other instance is ready.
    Unconfirmed = 2,
    /// The instance runs, and passes its checks.
    Ready = 3,
}

impl Serving {
    /// Reads a byte from an executor.
    pub fn from_byte(byte: u8) -> Option<Self> {
        let all = [Self::Withdrawn, Self::NotReady, Self::Unconfirmed, Self::Ready];
        all.into_iter().find(|state| *state as u8 == byte)
    }
}
