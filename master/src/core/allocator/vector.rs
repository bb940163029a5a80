//! Resource amounts as vectors of fixed width, from which shares and the use of quotas are computed.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::resources::Value;
use protocol::{Resource, Resources};

/// Number of resource names that count towards shares and can have quotas: the four usual ones, then others in the order of
/// their first appearance. Further scalars are offered and accounted for, but do not affect shares.
pub(super) const WIDTH: usize = 8;
/// The first names. Most clusters have no others.
const USUAL: [&str; 4] = ["cpus", "mem", "disk", "gpus"];

/// Amounts in thousandths, indexed by the number of the name. Sums saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Vector(pub(super) [u64; WIDTH]);

impl Vector {
    pub(super) fn add(&mut self, other: &Vector) {
        let mut add_first = |names: usize| {
            for (mine, theirs) in self.0[..names].iter_mut().zip(&other.0) {
                *mine = mine.saturating_add(*theirs);
            }
        };
        let has_others = other.0[USUAL.len()..].iter().fold(0, |bits, amount| bits | amount) != 0;
        if has_others { add_first(WIDTH) } else { add_first(USUAL.len()) }
    }

    /// Subtracts another vector, saturating at zero.
    pub(super) fn subtract(&mut self, other: &Vector) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine = mine.saturating_sub(*theirs);
        }
    }

    /// Whether each amount is at least that of another vector.
    pub(super) fn contains(&self, other: &Vector) -> bool {
        self.0.iter().zip(&other.0).all(|(mine, theirs)| mine >= theirs)
    }

    /// Combines two vectors name by name.
    pub(super) fn combine(&self, other: &Vector, f: impl Fn(u64, u64) -> u64) -> Vector {
        Vector(std::array::from_fn(|number| f(self.0[number], other.0[number])))
    }
}

/// The number of each resource name.
#[derive(Clone, Debug)]
pub(super) struct Names {
    known: Vec<Arc<str>>,
    /// Names that do not count towards shares.
    excluded: BTreeSet<String>,
}

impl Names {
    /// Starts with the usual names.
    pub(super) fn new(excluded: BTreeSet<String>) -> Self {
        Self { known: USUAL.into_iter().map(Into::into).collect(), excluded }
    }

    /// Assigns numbers to the scalar resources of an agent.
    pub(super) fn register(&mut self, resources: &Resources) {
        let scalars = resources.iter().filter(|resource| matches!(resource.value, Value::Scalar(_)));
        scalars.for_each(|resource| self.register_name(&resource.name));
    }

    /// Assigns a number to a name, if any is left.
    pub(super) fn register_name(&mut self, name: &str) {
        if self.known.len() < WIDTH && self.number(name).is_none() {
            self.known.push(name.into());
        }
    }

    /// Whether a name has a number, or can get one.
    pub(super) fn has_number(&self, name: &str) -> bool {
        self.known.len() < WIDTH || self.number(name).is_some()
    }

    /// Returns the amounts of the names that have numbers.
    pub(super) fn vector(&self, resources: &Resources) -> Vector {
        self.sum(resources.iter())
    }

    /// Returns the amounts that are neither reserved nor revocable.
    pub(super) fn unreserved(&self, resources: &Resources) -> Vector {
        self.sum(resources.iter().filter(|one| one.reservations.is_empty() && !one.revocable))
    }

    /// Returns an agent's contribution to the totals from which shares are computed.
    pub(super) fn shared(&self, resources: &Resources) -> Vector {
        let mut vector = self.vector(resources);
        for (number, name) in self.known.iter().enumerate() {
            if self.excluded.contains(&**name) {
                vector.0[number] = 0;
            }
        }
        vector
    }

    fn sum<'a>(&self, resources: impl Iterator<Item = &'a Resource>) -> Vector {
        let mut vector = Vector::default();
        for resource in resources {
            if let Value::Scalar(amount) = &resource.value
                && let Some(number) = self.number(&resource.name)
            {
                vector.0[number] = vector.0[number].saturating_add(amount.millis());
            }
        }
        vector
    }

    /// Returns the names in the order of their numbers.
    pub(super) fn all(&self) -> &[Arc<str>] {
        &self.known
    }

    pub(super) fn number(&self, name: &str) -> Option<usize> {
        self.known.iter().position(|known| &**known == name)
    }
}

/// The total resources of the cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Totals {
    /// Sum over all agents.
    pub(super) sum: Vector,
    /// Number of names up to the last one with a total.
    pub(super) width: usize,
    /// Changes with every change of the sum.
    pub(super) version: u64,
}

impl Totals {
    /// Replaces an agent's contribution to the sum.
    pub(super) fn replace(&mut self, before: &Vector, after: &Vector) {
        if before != after {
            self.sum.subtract(before);
            self.sum.add(after);
            self.width = self.sum.0.iter().rposition(|total| *total > 0).map_or(0, |last| last + 1);
            self.version += 1;
        }
    }
}
