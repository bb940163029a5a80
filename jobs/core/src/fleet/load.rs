//! The amounts of the four standard resources, by which agents are indexed.

use protocol::Resources;

/// Amounts in thousandths, whatever their reservations are. The order compares the scarcest resource first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Load {
    pub(crate) gpus: u64,
    pub(crate) cpus: u64,
    pub(crate) mem: u64,
    pub(crate) disk: u64,
}

impl Load {
    pub(crate) fn of(resources: &Resources) -> Self {
        Self {
            gpus: resources.gpus().millis(),
            cpus: resources.cpus().millis(),
            mem: resources.mem().millis(),
            disk: resources.disk().millis(),
        }
    }

    /// Returns the amount of a resource, if that is a standard one.
    pub(crate) fn named(self, name: &str) -> Option<u64> {
        match name {
            "gpus" => Some(self.gpus),
            "cpus" => Some(self.cpus),
            "mem" => Some(self.mem),
            "disk" => Some(self.disk),
            _ => None,
        }
    }

    fn combine(self, other: Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            gpus: operation(self.gpus, other.gpus),
            cpus: operation(self.cpus, other.cpus),
            mem: operation(self.mem, other.mem),
            disk: operation(self.disk, other.disk),
        }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }

    pub(crate) fn contains(self, need: Self) -> bool {
        self.gpus >= need.gpus && self.cpus >= need.cpus && self.mem >= need.mem && self.disk >= need.disk
    }

    /// Returns how often another load fits into this one.
    pub(crate) fn copies(self, need: Self) -> u64 {
        let each = self.combine(need, |have, need| have.checked_div(need).unwrap_or(u32::MAX.into()));
        each.gpus.min(each.cpus).min(each.mem).min(each.disk)
    }

    /// Returns the first load from this one on that contains `need`.
    pub(super) fn next_containing(self, need: Self) -> Self {
        if self.gpus < need.gpus {
            need
        } else if self.cpus < need.cpus {
            Self { gpus: self.gpus, ..need }
        } else if self.mem < need.mem {
            Self { gpus: self.gpus, cpus: self.cpus, ..need }
        } else {
            Self { disk: self.disk.max(need.disk), ..self }
        }
    }
}
