//! The allocator's state of an agent.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::gpus::WHOLE_GPU;
use protocol::resources::Value;
use protocol::{AgentId, AgentInfo, Resource, Resources, Role, Scalar};
use smallvec::SmallVec;

use super::bits::Bits;
use super::filters::Filters;
use super::special_kinds::SpecialResources;
use super::vector::{Names, Vector};
use crate::remainder::Remainder;

/// An agent with its total, allocated and free resources. A cycle is limited by the speed of the memory, so the large
/// fields that it seldom needs are boxed, and an agent starts at a line of the CPU's cache.
#[derive(Clone, Debug)]
#[repr(align(64))]
pub(super) struct Agent {
    pub(super) id: AgentId,
    pub(super) active: bool,
    pub(super) total: Resources,
    pub(super) total_vector: Box<Vector>,
    /// Whether the agent has GPUs.
    pub(super) gpus: bool,
    /// The unused rest of the GPUs that tasks share.
    pub(super) withheld_gpu_millis: u32,
    pub(super) special: SpecialResources,
    /// Total minus allocations; never negative, even if the agent is over-committed.
    pub(super) free: Resources,
    /// The part of [`Agent::free`] that counts towards shares.
    pub(super) free_vector: Vector,
    /// The agent's part of the free resources on which quotas depend. Maintained only while there are quotas.
    pub(super) headroom: Box<Vector>,
    /// Whether any free resource is reserved.
    pub(super) reserved: bool,
    /// Whether allocated and free resources add up to the total. They do not if returning tasks use more than the agent
    /// now has, and need not if it has shared volumes.
    pub(super) exact: bool,
    /// Sorted by framework and role.
    pub(super) allocations: SmallVec<Allocation, 1>,
    pub(super) filters: Filters,
    pub(super) claims: Vec<GangClaim>,
    /// Absent until the agent is described.
    pub(super) info: Option<Arc<AgentInfo>>,
    /// Frameworks whose offer constraints exclude the agent.
    pub(super) exclusions: Exclusions,
}

/// A framework's non-empty allocation in a role.
#[derive(Clone, Debug)]
pub(super) struct Allocation {
    pub(super) framework: u32,
    pub(super) role: u32,
    pub(super) resources: Resources,
}

impl Agent {
    /// Creates an agent without allocations.
    pub(super) fn new(id: AgentId, total: Resources, names: &Names) -> Self {
        let mut agent = Self {
            id,
            active: true,
            total_vector: Box::default(),
            gpus: false,
            withheld_gpu_millis: 0,
            special: SpecialResources::default(),
            total: Resources::new(),
            free: Resources::new(),
            free_vector: Vector::default(),
            headroom: Box::default(),
            reserved: false,
            exact: true,
            allocations: SmallVec::new(),
            filters: Filters::default(),
            claims: Vec::new(),
            info: None,
            exclusions: Exclusions::default(),
        };
        agent.set_total(total, names);
        agent
    }

    /// Sets the total resources.
    pub(super) fn set_total(&mut self, total: Resources, names: &Names) {
        *self.total_vector = names.shared(&total);
        self.gpus = total.gpus().millis() > 0;
        self.special = SpecialResources::among(&total);
        self.total = total;
        self.recompute_free(names);
    }

    /// Recomputes the free resources.
    pub(super) fn recompute_free(&mut self, names: &Names) {
        let mut free = self.total.clone();
        self.exact = !self.special.shared;
        for allocation in &self.allocations {
            self.exact &= free.contains(&allocation.resources);
            free -= &allocation.resources;
        }
        self.free = if self.exact { free } else { self.without_fragments(&free) };
        self.free_changed(names);
    }

    /// Returns the free resources that can meet guarantees.
    pub(super) fn current_headroom(&self, names: &Names) -> Vector {
        if self.active { names.unreserved(&self.free) } else { Vector::default() }
    }

    /// Whether quotas apply to all free resources.
    pub(super) fn is_subject_to_quotas(&self) -> bool {
        !self.special.shared && !self.reserved && *self.headroom == self.free_vector
    }

    /// Removes parts of volumes. A part remains if a task has a volume with another size, because a resize was dropped.
    pub(super) fn without_fragments(&self, free: &Resources) -> Resources {
        free.filtered(|one| one.volume().is_none() || self.total.contains(&one.clone().into()))
    }

    fn free_changed(&mut self, names: &Names) {
        self.free_vector = names.vector(&self.free);
        self.reserved = self.free.iter().any(|resource| !resource.reservations.is_empty());
    }

    /// Returns the part of the free resources that can be offered to a role, or nothing if that is all of them. Quotas allow
    /// at most `allowance` of what is not reserved.
    pub(super) fn part_for(
        &self,
        role: &Role,
        allowance: Option<Vector>,
        names: &Names,
    ) -> Option<Resources> {
        let Some(mut allowance) = allowance else {
            return self.reserved.then(|| self.free.allocatable_to(role));
        };
        let limited = |resource: &Resource| {
            let mut resource = resource.clone();
            if let Value::Scalar(amount) = &mut resource.value
                && resource.reservations.is_empty()
                && !resource.revocable
                && let Some(number) = names.number(&resource.name)
            {
                let left = &mut allowance.0[number];
                let mut millis = amount.millis().min(*left);
                if &*resource.name == "gpus" && millis < amount.millis() {
                    millis -= millis % 1000;
                }
                if millis < amount.millis()
                    && resource.disk.as_ref().is_some_and(|disk| disk.is_indivisible())
                {
                    millis = 0;
                }
                *left -= millis;
                *amount = Scalar::from_millis(millis);
            }
            resource
        };
        let allocatable = self.free.iter().filter(|resource| resource.allocatable_to(role));
        Some(allocatable.map(limited).collect())
    }

    /// Reduces the GPUs in a result of [`Self::part_for`] to whole, unused devices.
    pub(super) fn with_whole_gpus(&self, part: Option<Resources>) -> Option<Resources> {
        let offer = part.as_ref().unwrap_or(&self.free);
        let mut unused = self.free.gpus().millis().saturating_sub(self.withheld_gpu_millis.into());
        let mut excess = Vec::new();
        for resource in offer.named("gpus") {
            let Value::Scalar(amount) = &resource.value else { continue };
            let whole = amount.millis().min(unused) / WHOLE_GPU * WHOLE_GPU;
            unused -= whole;
            if whole < amount.millis() {
                let value = Value::Scalar(Scalar::from_millis(amount.millis() - whole));
                excess.push(Resource { value, ..resource.clone() });
            }
        }
        if excess.is_empty() {
            return part;
        }
        Some(offer.clone() - excess.into_iter().collect::<Resources>())
    }

    /// Removes a part of the free resources, or all of them, for a framework. Returns the resources, and their amounts.
    pub(super) fn take(
        &mut self,
        framework: u32,
        role: u32,
        part: Option<Resources>,
        names: &Names,
        remainder: &mut Remainder,
    ) -> (Resources, Vector) {
        match part {
            Some(taken) => {
                remainder.subtract(&mut self.free, &taken);
                self.free_changed(names);
                // A framework's further copies of a shared volume do not count.
                let vector = match self.allocation(framework, role).filter(|_| self.special.shared) {
                    Some(held) => names.vector(&(taken.clone() - held.shared())),
                    None => names.vector(&taken),
                };
                (taken, vector)
            }
            None => {
                let vector = self.free_vector;
                (self.take_all(), vector)
            }
        }
    }

    /// Removes and returns all free resources.
    #[inline]
    pub(super) fn take_all(&mut self) -> Resources {
        self.free_vector = Vector::default();
        std::mem::take(&mut self.free)
    }

    /// Adds resources that were taken to a framework's allocation in a role. Returns whether the allocation is new.
    #[inline]
    pub(super) fn allocate(&mut self, framework: u32, role: u32, resources: Resources) -> bool {
        if self.allocations.is_empty() {
            self.allocations.push(Allocation { framework, role, resources });
            return true;
        }
        self.allocate_more(framework, role, resources)
    }

    fn allocate_more(&mut self, framework: u32, role: u32, resources: Resources) -> bool {
        let position = self.position(framework, role);
        match position {
            Ok(at) => self.allocations[at].resources += &resources,
            Err(at) => self.allocations.insert(at, Allocation { framework, role, resources }),
        }
        position.is_err()
    }

    /// Returns a framework's allocation in a role.
    pub(super) fn allocation(&self, framework: u32, role: u32) -> Option<&Resources> {
        Some(&self.allocations[self.position(framework, role).ok()?].resources)
    }

    /// Replaces a framework's allocation in a role.
    pub(super) fn set_allocation(&mut self, framework: u32, role: u32, resources: Resources, names: &Names) {
        let at = self.position(framework, role);
        match at {
            Ok(at) if resources.is_empty() => {
                self.allocations.remove(at);
            }
            Ok(at) => self.allocations[at].resources = resources,
            Err(_) if resources.is_empty() => return,
            Err(at) => self.allocations.insert(at, Allocation { framework, role, resources }),
        }
        self.recompute_free(names);
    }

    /// Releases a part of a framework's allocation in a role. Returns the part that counts towards shares, and whether
    /// the framework still has an allocation there. Returns `None` without any change if the allocation must be
    /// recomputed.
    pub(super) fn release(
        &mut self,
        framework: u32,
        role: u32,
        resources: &Resources,
        names: &Names,
    ) -> Option<(Vector, bool)> {
        let at = self.position(framework, role).ok()?;
        if !self.exact || !self.allocations[at].resources.contains(resources) {
            return None;
        }
        let left = if self.allocations[at].resources == *resources {
            self.allocations.remove(at);
            false
        } else {
            self.allocations[at].resources -= resources;
            true
        };
        let vector = names.vector(resources);
        if self.allocations.is_empty() {
            // Equal agents share this memory.
            self.free = self.total.clone();
        } else {
            self.free += resources;
        }
        self.free_changed(names);
        Some((vector, left))
    }

    #[inline]
    fn position(&self, framework: u32, role: u32) -> Result<usize, usize> {
        self.allocations.binary_search_by_key(&(framework, role), |one| (one.framework, one.role))
    }
}

/// Resources of an agent that a framework still waits for.
#[derive(Clone, Debug)]
pub(super) struct GangClaim {
    pub(super) role: u32,
    pub(super) client: u32,
    pub(super) missing: Resources,
    /// Number of times that other frameworks have declined any of them since the last grant.
    pub(super) declines: u8,
}

/// Clients that cannot have an agent, by role.
#[derive(Clone, Debug, Default)]
pub(super) struct Exclusions(BTreeMap<u32, Bits>);

impl Exclusions {
    /// Returns the excluded clients of a role.
    pub(super) fn of(&self, role: u32) -> Option<&Bits> {
        self.0.get(&role)
    }

    /// Excludes a client or not. Returns whether it can have the agent from now on, but could not before.
    pub(super) fn set(&mut self, role: u32, client: u32, excluded: bool) -> bool {
        if excluded {
            self.0.entry(role).or_default().insert(client);
            return false;
        }
        let Some(bits) = self.0.get_mut(&role) else { return false };
        let was_excluded = bits.contains(client);
        bits.remove(client);
        was_excluded
    }
}
