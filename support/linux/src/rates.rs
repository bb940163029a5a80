//! The limits of traffic, also for programs that do not set them.

/// The sustained rates of a network namespace, in bytes per second. Absent values are unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShapedRates {
    /// The limit of sent traffic.
    pub sending: Option<u64>,
    /// The limit of received traffic.
    pub receiving: Option<u64>,
}
