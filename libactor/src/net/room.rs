//! Memory of a received frame, which counts against the limit of the node until the message has been handled.

use tokio::sync::OwnedSemaphorePermit;

/// Permits for the memory of a frame. Empty for small frames.
#[derive(Debug, Default)]
pub(crate) struct FrameRoom {
    permit: Option<OwnedSemaphorePermit>,
    /// Allows the frame to exceed the limit.
    pub(super) excess: Option<OwnedSemaphorePermit>,
    /// Counts the frame against the share of its sender, even if it is small.
    pub(super) charged: Option<OwnedSemaphorePermit>,
}

impl FrameRoom {
    /// Returns the number of bytes that count against the limit.
    pub(super) fn bytes(&self) -> usize {
        self.permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    pub(super) fn is_used(&self) -> bool {
        self.permit.is_some() || self.excess.is_some() || self.charged.is_some()
    }

    pub(super) fn add(&mut self, permit: OwnedSemaphorePermit) {
        match &mut self.permit {
            Some(held) => held.merge(permit),
            None => self.permit = Some(permit),
        }
    }
}
