//! The values by which a sorter orders its clients.

use std::cmp::Ordering;

use super::share::Share;

/// Weighted dominant resource fairness: sorted by priority, then by the key of a custom order, then by share, then by number
/// of grants, then by name.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SortKey {
    pub(super) priority: i32,
    /// The key of a custom order; otherwise zero.
    pub(super) custom: u32,
    pub(super) share: Share,
    pub(super) grants: u64,
    /// Position of the name among all names, so that comparisons need no strings.
    pub(super) rank: u32,
}

impl SortKey {
    #[inline(always)]
    pub(super) fn precedes(&self, other: &Self) -> bool {
        if (self.priority, self.custom) != (other.priority, other.custom) {
            return (other.priority, self.custom) < (self.priority, other.custom);
        }
        match self.share.compare(&other.share) {
            Ordering::Equal if self.grants == other.grants => self.rank < other.rank,
            Ordering::Equal => self.grants < other.grants,
            by_share => by_share.is_lt(),
        }
    }

    pub(super) fn compare(&self, other: &Self) -> Ordering {
        if self.precedes(other) {
            Ordering::Less
        } else if other.precedes(self) {
            Ordering::Greater
        } else {
            Ordering::Equal
        }
    }
}
