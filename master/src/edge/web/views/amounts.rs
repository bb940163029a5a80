//! Amounts of CPUs, memory, disk space and GPUs.

use protocol::Resource;
use protocol::resources::Value;
use serde::{Serialize, Serializer};

use crate::edge::mirror::totals::AMOUNTS;
use crate::edge::snapshot::{AgentView, Snapshot};

/// Thousandths of [`AMOUNTS`]. In JSON, an array of whole units.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MainAmounts(pub(crate) [u64; AMOUNTS.len()]);

impl MainAmounts {
    pub(super) fn of<'a>(resources: impl IntoIterator<Item = &'a Resource>) -> Self {
        let mut sums = Self::default();
        for resource in resources {
            if let (Value::Scalar(amount), Some(index)) = (&resource.value, Self::index(&resource.name)) {
                sums.0[index] = sums.0[index].saturating_add(amount.millis());
            }
        }
        sums
    }

    /// Returns the position of a resource.
    pub(super) fn index(name: &str) -> Option<usize> {
        AMOUNTS.iter().position(|known| *known == name)
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self(std::array::from_fn(|index| self.0[index].saturating_add(other.0[index])))
    }

    pub(super) fn minus(self, other: Self) -> Self {
        Self(std::array::from_fn(|index| self.0[index].saturating_sub(other.0[index])))
    }
}

impl Serialize for MainAmounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.map(|thousandths| thousandths as f64 / 1000.0).serialize(serializer)
    }
}

/// Resources that are not revocable. The rest of the total is free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Capacity {
    pub(crate) total: MainAmounts,
    pub(crate) used: MainAmounts,
    /// Reserved and not used.
    pub(crate) reserved: MainAmounts,
}

impl Capacity {
    pub(super) fn of_agent(agent: &AgentView) -> Self {
        let [total, used] = [&agent.info.resources, &agent.used].map(|all| {
            let firm = all.iter().filter(|resource| !resource.revocable);
            (MainAmounts::of(firm.clone()), MainAmounts::of(firm.filter(|one| !one.reservations.is_empty())))
        });
        Self { total: total.0, used: used.0, reserved: total.1.minus(used.1) }
    }

    /// Sums all agents. Those that get no tasks have nothing free, so only their used resources count.
    pub(crate) fn of_cluster(snapshot: &Snapshot) -> Self {
        snapshot.agents.values().fold(Self::default(), |sum, agent| {
            let Self { total, used, reserved } = Self::of_agent(agent);
            let (total, reserved) =
                if agent.active { (total, reserved) } else { (used, MainAmounts::default()) };
            Self {
                total: sum.total.plus(total),
                used: sum.used.plus(used),
                reserved: sum.reserved.plus(reserved),
            }
        })
    }

    /// Returns the used part of a resource in percent, or `None` if there is none of it.
    pub(super) fn percent(&self, index: usize) -> Option<u64> {
        let total = self.total.0[index];
        self.used.0[index].saturating_mul(100).saturating_add(total / 2).checked_div(total)
    }
}
