//! The tree of roles. Each node sorts its children by their shares.
//!
//! `eng/a` is a child of `eng`, even if no framework subscribes to `eng`. The frameworks of a role itself compete with the
//! children of the role as one more child, [`OWN`]. What a role has counts for all of its ancestors. Source: Mesos,
//! `DRFSorter`.

use std::collections::BTreeMap;

use libactor::Random;
use protocol::Role;

use super::config::SorterKind;
use super::prefetch::prefetch_counter;
use super::share::{Share, UNIT_WEIGHT};
use super::slots::Slots;
use super::sorter::Sorter;
use super::vector::{Totals, Vector};

/// The name of the child that stands for the frameworks of a role itself. No role has this name.
const OWN: &str = ".";
/// The parent of all roles without a parent.
const ROOT: u32 = 0;

/// The roles in which some framework has a subscription or allocations, and their ancestors.
#[derive(Debug)]
pub(super) struct RoleTree {
    nodes: Slots<Node>,
    slots: BTreeMap<Role, u32>,
    weights: BTreeMap<Role, u64>,
    priorities: BTreeMap<Role, i32>,
    kind: SorterKind,
    visit: u64,
}

#[derive(Debug)]
struct Node {
    role: Role,
    /// The parent, and the position in its sorter. Absent for the root.
    parent: Option<(u32, u32)>,
    children: Sorter<Role>,
    /// The nodes of the children, by their slots in the sorter. The slot of [`OWN`] has this node.
    members: Vec<u32>,
    /// The slot of [`OWN`], if the role has frameworks.
    own: Option<u32>,
    /// The last visit that has reached this node.
    visit: u64,
    /// Number of children that can have nothing in this visit.
    rejected: usize,
}

impl RoleTree {
    pub(super) fn new(kind: SorterKind, priorities: BTreeMap<Role, i32>) -> Self {
        let mut nodes = Slots::default();
        nodes.insert(Node::new(Role::from(""), None, kind));
        Self { nodes, slots: BTreeMap::new(), weights: BTreeMap::new(), priorities, kind, visit: 0 }
    }

    /// Returns the slot of a role that has frameworks.
    pub(super) fn slot(&self, role: &Role) -> Option<u32> {
        self.slots.get(role).copied().filter(|slot| self.nodes[*slot].own.is_some())
    }

    pub(super) fn role_count(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn name(&self, slot: u32) -> &Role {
        &self.nodes[slot].role
    }

    /// Adds a role without allocations, and its ancestors. Returns its slot.
    pub(super) fn insert(&mut self, role: &Role) -> u32 {
        let slot = self.node(role);
        if self.nodes[slot].own.is_none() {
            let own = self.add_child(slot, Role::from(OWN), UNIT_WEIGHT, slot);
            self.nodes[slot].own = Some(own);
        }
        slot
    }

    /// Removes a role without frameworks, and the ancestors that only it needed.
    pub(super) fn remove(&mut self, slot: u32) {
        let mut slot = slot;
        if let Some(own) = self.nodes[slot].own.take() {
            self.nodes[slot].children.remove(own);
        }
        while let Some((parent, position)) = self.nodes[slot].parent
            && self.nodes[slot].children.is_empty()
        {
            let node = self.nodes.remove(slot);
            self.slots.remove(&node.role);
            self.nodes[parent].children.remove(position);
            slot = parent;
        }
    }

    /// Sets the weights of all roles, in thousandths.
    pub(super) fn set_weights(&mut self, weights: &BTreeMap<Role, u64>) {
        self.weights = weights.clone();
        for (role, slot) in &self.slots {
            if let Some((parent, position)) = self.nodes[*slot].parent {
                let weight = weights.get(role).copied().unwrap_or(UNIT_WEIGHT);
                self.nodes[parent].children.set_weight(position, weight);
            }
        }
    }

    /// Sets whether a role takes part in allocations.
    pub(super) fn set_active(&mut self, slot: u32, active: bool) {
        let Some(own) = self.nodes[slot].own else { return };
        self.nodes[slot].children.set_active(own, active);
        let mut slot = slot;
        while let Some((parent, position)) = self.nodes[slot].parent {
            let any = self.nodes[slot].children.any_active();
            if !self.nodes[parent].children.set_active(position, any) {
                return;
            }
            slot = parent;
        }
    }

    pub(super) fn is_active(&self, slot: u32) -> bool {
        let node = &self.nodes[slot];
        node.own.is_some_and(|own| node.children.is_active(own))
    }

    /// Returns what the frameworks of a role itself have.
    pub(super) fn allocated(&self, slot: u32) -> Vector {
        let node = &self.nodes[slot];
        node.own.map_or_else(Vector::default, |own| *node.children.allocated(own))
    }

    /// Returns the allocations of a role and its descendants.
    pub(super) fn allocated_below(&self, role: &Role) -> Vector {
        self.slots.get(role).map_or_else(Vector::default, |slot| self.nodes[*slot].children.total())
    }

    /// Returns the share of a role with its descendants.
    pub(super) fn share(&self, slot: u32, totals: &Totals) -> Share {
        let node = &self.nodes[slot];
        Share::new(
            &node.children.total(),
            totals,
            self.weights.get(&node.role).copied().unwrap_or(UNIT_WEIGHT),
        )
    }

    pub(super) fn add(&mut self, slot: u32, amounts: &Vector) {
        self.for_each_sorter(slot, |sorter, position| sorter.add(position, amounts));
    }

    pub(super) fn subtract(&mut self, slot: u32, amounts: &Vector) {
        self.for_each_sorter(slot, |sorter, position| sorter.subtract(position, amounts));
    }

    /// Adds a grant to the role that [`RoleTree::next`] has returned.
    pub(super) fn grant(&mut self, slot: u32, amounts: &Vector, totals: &Totals) {
        self.for_each_sorter(slot, |sorter, position| sorter.grant(position, amounts, totals));
    }

    /// Returns the role of the top level that will probably get the grant after this many others.
    #[inline]
    pub(super) fn upcoming(&self, grants: usize) -> Option<u32> {
        let root = &self.nodes[ROOT];
        Some(root.members[root.children.at(grants)? as usize])
    }

    /// Starts to load a role into the CPU's cache.
    #[inline]
    pub(super) fn prefetch(&self, slot: u32) {
        self.nodes.prefetch(slot);
    }

    /// Starts to load the sums of a role of the top level into the CPU's cache.
    #[inline]
    pub(super) fn prefetch_sums(&self, slot: u32) {
        let node = &self.nodes[slot];
        prefetch_counter(node.role.as_str());
        node.own.inspect(|own| node.children.prefetch(*own));
        node.parent.inspect(|(_, position)| self.nodes[ROOT].children.prefetch(*position));
    }

    /// Starts to visit the roles in the order of their shares.
    pub(super) fn start_visit(&mut self) {
        self.visit += 1;
    }

    /// Returns the role whose turn it is. After a grant, the next call returns the role that is first then. Roles that are
    /// [rejected](RoleTree::reject) do not return, because less is free after each grant.
    #[inline]
    pub(super) fn next(&mut self, totals: &Totals, random: &mut Random) -> Option<u32> {
        let mut slot = ROOT;
        loop {
            let node = &mut self.nodes[slot];
            if node.visit != self.visit {
                (node.visit, node.rejected) = (self.visit, 0);
                node.children.shuffle();
            }
            // Most roles have no children, and need no visit of their sorters.
            if node.members.len() == 1 && node.own.is_some() && node.rejected == 0 {
                return Some(slot);
            }
            node.children.sort(totals, random);
            match node.children.at(node.rejected) {
                Some(position) if node.own == Some(position) => return Some(slot),
                Some(position) => slot = node.members[position as usize],
                None => {
                    let (parent, _) = node.parent?;
                    self.nodes[parent].rejected += 1;
                    slot = parent;
                }
            }
        }
    }

    /// Skips the role that [`RoleTree::next`] has returned until the next visit.
    pub(super) fn reject(&mut self, slot: u32) {
        self.nodes[slot].rejected += 1;
    }

    /// Panics if the sums or the order of any node are wrong.
    pub(super) fn check(&self, totals: &Totals) {
        for (slot, node) in self.nodes.iter() {
            node.children.check(totals);
            if let Some((parent, position)) = node.parent {
                let parent = &self.nodes[parent];
                assert_eq!(parent.members[position as usize], slot);
                assert_eq!(parent.children.is_active(position), node.children.any_active());
                assert_eq!(
                    *parent.children.allocated(position),
                    node.children.total(),
                    "{}: a role's sum must equal that of its children",
                    node.role
                );
                assert!(!node.children.is_empty(), "{}: an unused role must be removed", node.role);
            }
        }
    }

    /// Calls `f` for each sorter from the role itself to the root, with the position in it.
    #[inline]
    fn for_each_sorter(&mut self, slot: u32, mut f: impl FnMut(&mut Sorter<Role>, u32)) {
        let node = &mut self.nodes[slot];
        let own = node.own.expect("a role with allocations must have frameworks");
        f(&mut node.children, own);
        let mut parent = node.parent;
        while let Some((slot, position)) = parent {
            let node = &mut self.nodes[slot];
            f(&mut node.children, position);
            parent = node.parent;
        }
    }

    /// Returns the node of a role, creating it and its ancestors if needed.
    fn node(&mut self, role: &Role) -> u32 {
        if let Some(slot) = self.slots.get(role) {
            return *slot;
        }
        let parent = role.parent().map_or(ROOT, |parent| self.node(&parent));
        let slot = self.nodes.insert(Node::new(role.clone(), None, self.kind));
        self.slots.insert(role.clone(), slot);
        let weight = self.weights.get(role).copied().unwrap_or(UNIT_WEIGHT);
        let position = self.add_child(parent, role.clone(), weight, slot);
        self.nodes[slot].parent = Some((parent, position));
        self.nodes[parent].children.set_priority(position, self.priorities.get(role).copied().unwrap_or(0));
        slot
    }

    fn add_child(&mut self, parent: u32, name: Role, weight: u64, child: u32) -> u32 {
        let node = &mut self.nodes[parent];
        let position = node.children.insert(name, weight);
        let at = position as usize;
        if node.members.len() <= at {
            node.members.resize(at + 1, child);
        }
        node.members[at] = child;
        position
    }
}

impl Node {
    fn new(role: Role, parent: Option<(u32, u32)>, kind: SorterKind) -> Self {
        let children = Sorter::new(kind);
        Self { role, parent, children, members: Vec::new(), own: None, visit: 0, rejected: 0 }
    }
}
