//! What a group of writes promises. Shared with the simulated disk.

/// The requests that a group of writes covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Highest number of a request in the group.
    pub number: u64,
    /// Whether the group must be durable before it is reported.
    pub sync: bool,
}

impl Coverage {
    /// Adds a request. The group is synced if any of its requests needs that.
    pub fn add(&mut self, number: u64, sync: bool) {
        self.number = self.number.max(number);
        self.sync |= sync;
    }
}
