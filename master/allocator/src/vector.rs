//! Resource amounts as vectors of fixed width, from which shares and the use of quotas are computed.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::resources::Value;
use protocol::{Resource, Resources};

/// Number of resource names that count towards shares and can have quotas: the four usual ones, then others in the order of
/// their first appearance. Further scalars are offered and accounted for, but do not affect shares.
pub(super) const WIDTH: usize = 8;
/// The first names. Most clusters have no others.
const USUAL: [&str; USUAL_WIDTH] = ["cpus", "mem", "disk", "gpus"];
pub(super) const USUAL_WIDTH: usize = 4;

/// Amounts in thousandths, indexed by the number of the name. Sums saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Vector(pub(super) [u64; WIDTH]);

impl Vector {
    #[inline(always)]
    pub(super) fn add(&mut self, other: &Vector) {
        self.apply(other, u64::saturating_add);
    }

    /// Adds another vector with the CPU's vector instructions. A sum wraps only after two million of the largest scalars.
    #[inline(always)]
    pub(super) fn wrapping_add(&mut self, other: &Vector) {
        *self = self.combine(other, u64::wrapping_add);
    }

    /// Subtracts another vector, saturating at zero.
    #[inline(always)]
    pub(super) fn subtract(&mut self, other: &Vector) {
        self.apply(other, u64::saturating_sub);
    }

    /// Raises each amount to that of another vector.
    #[inline(always)]
    pub(super) fn raise_to(&mut self, other: &Vector) {
        self.apply(other, u64::max);
    }

    /// Applies an operation on which an amount of zero in `other` has no effect.
    #[inline(always)]
    fn apply(&mut self, other: &Vector, operation: impl Fn(u64, u64) -> u64) {
        let mut apply = |number: usize| self.0[number] = operation(self.0[number], other.0[number]);
        (0..USUAL_WIDTH).for_each(&mut apply);
        if other.has_others() {
            (USUAL_WIDTH..WIDTH).for_each(apply);
        }
    }

    /// Whether any name besides the usual ones has an amount.
    #[inline(always)]
    fn has_others(&self) -> bool {
        self.0[USUAL_WIDTH..].iter().fold(0, |bits, amount| bits | amount) != 0
    }

    #[inline]
    pub(super) fn is_zero(&self) -> bool {
        self.0.iter().all(|amount| *amount == 0)
    }

    /// Whether each amount is at least that of another vector.
    #[inline]
    pub(super) fn contains(&self, other: &Vector) -> bool {
        let contains = |number: usize| self.0[number] >= other.0[number];
        (0..USUAL_WIDTH).all(contains) && (!other.has_others() || (USUAL_WIDTH..WIDTH).all(contains))
    }

    /// Combines two vectors name by name.
    #[inline(always)]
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
    /// Whether any name besides the usual ones has a total.
    pub(super) has_others: bool,
    /// Changes with every change of the sum.
    pub(super) version: u64,
}

impl Totals {
    /// Replaces an agent's contribution to the sum.
    pub(super) fn replace(&mut self, before: &Vector, after: &Vector) {
        if before != after {
            self.sum.subtract(before);
            self.sum.add(after);
            self.has_others = self.sum.has_others();
            self.version += 1;
        }
    }
}
