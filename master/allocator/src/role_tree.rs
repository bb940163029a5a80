//! The tree of roles. Each node sorts its children by their shares.
//!
//! `eng/a` is a child of `eng`, even if no framework subscribes to `eng`. The frameworks of a role itself compete with the
//! children of the role as one more child, [`OWN`]. What a role has counts for all of its ancestors. Source: Mesos,
//! `DRFSorter`.

use std::collections::BTreeMap;

use libactor::Random;
use protocol::{DEFAULT_WEIGHT, Role};

use super::config::SorterKind;
use super::share::Share;
use super::slots::Slots;
use super::sorter::Sorter;
use super::vector::{Totals, Vector};
use crate::hashed_map::{Entry, HashedMap};

/// The name of the child that stands for the frameworks of a role itself. No role has this name.
const OWN: &str = ".";
/// The parent of all roles without a parent.
const ROOT: u32 = 0;

/// The roles in which some framework has a subscription or allocations, and their ancestors.
#[derive(Debug)]
pub(super) struct RoleTree {
    nodes: Slots<Node>,
    slots: HashedMap<Role, u32>,
    weights: BTreeMap<Role, u64>,
    priorities: BTreeMap<Role, i32>,
    kind: SorterKind,
    visit: u64,
}

#[derive(Debug)]
struct Node {
    role: Role,
    /// The parent, and the position in its sorter, which has the sums of this role. Absent for the root.
    parent: Option<(u32, u32)>,
    has_frameworks: bool,
    /// Absent for a role that has never had children, as most.
    branch: Option<Box<Branch>>,
}

/// The children of a node.
#[derive(Debug)]
struct Branch {
    /// The values are the nodes of the children. That of [`OWN`] is this node.
    children: Sorter<Role, u32>,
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
        nodes.insert(Node { branch: Some(Branch::new(kind)), ..Node::new(Role::from("")) });
        Self { nodes, slots: HashedMap::default(), weights: BTreeMap::new(), priorities, kind, visit: 0 }
    }

    /// Returns the slot of a role that has frameworks.
    pub(super) fn slot(&self, role: &Role) -> Option<u32> {
        self.slots.get(role).copied().filter(|slot| self.nodes[*slot].has_frameworks)
    }

    pub(super) fn name(&self, slot: u32) -> &Role {
        &self.nodes[slot].role
    }

    /// Adds a role without allocations, and its ancestors. Returns its slot.
    pub(super) fn insert(&mut self, role: &Role) -> u32 {
        let slot = self.node(role);
        let node = &mut self.nodes[slot];
        if !std::mem::replace(&mut node.has_frameworks, true)
            && let Some(branch) = &mut node.branch
        {
            branch.own = Some(branch.children.insert(OWN.into(), DEFAULT_WEIGHT, slot));
        }
        slot
    }

    /// Removes a role without frameworks, and the ancestors that only it needed.
    pub(super) fn remove(&mut self, mut slot: u32) {
        let node = &mut self.nodes[slot];
        node.has_frameworks = false;
        if let Some(branch) = &mut node.branch
            && let Some(own) = branch.own.take()
        {
            branch.children.remove(own);
        }
        while let Some((parent, position)) = self.nodes[slot].parent
            && self.nodes[slot].is_unused()
        {
            let node = self.nodes.remove(slot);
            self.slots.swap_remove(&node.role);
            self.nodes[parent].branch_mut().children.remove(position);
            slot = parent;
        }
    }

    /// Sets the weights of all roles, in thousandths.
    pub(super) fn set_weights(&mut self, weights: &BTreeMap<Role, u64>) {
        self.weights = weights.clone();
        for (role, slot) in &self.slots {
            if let Some((parent, position)) = self.nodes[*slot].parent {
                let weight = weights.get(role).copied().unwrap_or(DEFAULT_WEIGHT);
                self.nodes[parent].branch_mut().children.set_weight(position, weight);
            }
        }
    }

    /// Sets whether a role takes part in allocations.
    pub(super) fn set_active(&mut self, slot: u32, mut active: bool) {
        let mut next = self.own_entry(slot);
        while let Some((slot, position)) = next {
            let node = &mut self.nodes[slot];
            if !node.branch_mut().children.set_active(position, active) {
                return;
            }
            active = node.branch().children.any_active();
            next = node.parent;
        }
    }

    pub(super) fn is_active(&self, slot: u32) -> bool {
        self.own_entry(slot).is_some_and(|(slot, position)| self.sorter(slot).is_active(position))
    }

    /// Returns what the frameworks of a role itself have.
    pub(super) fn allocated(&self, slot: u32) -> Vector {
        self.sum(self.own_entry(slot))
    }

    /// Returns the allocations of a role and its descendants.
    pub(super) fn allocated_below(&self, role: &Role) -> Vector {
        self.sum(self.slots.get(role).and_then(|slot| self.nodes[*slot].parent))
    }

    /// Returns the share of a role with its descendants.
    pub(super) fn share(&self, slot: u32, totals: &Totals) -> Share {
        let node = &self.nodes[slot];
        Share::new(
            &self.sum(node.parent),
            totals,
            self.weights.get(&node.role).copied().unwrap_or(DEFAULT_WEIGHT),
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

    /// Starts to visit the roles in the order of their shares.
    pub(super) fn start_visit(&mut self) {
        self.visit += 1;
    }

    /// Returns the role whose turn it is. After a grant, the next call returns the role that is first then. Roles that are
    /// [rejected](RoleTree::reject) do not return, because less is free after each grant.
    pub(super) fn next(&mut self, totals: &Totals, random: &mut Random) -> Option<u32> {
        let mut slot = ROOT;
        loop {
            let node = &mut self.nodes[slot];
            let Some(branch) = &mut node.branch else { return Some(slot) };
            if branch.visit != self.visit {
                branch.visit = self.visit;
                branch.rejected = 0;
                branch.children.shuffle();
            }
            branch.children.sort(totals, random);
            match branch.children.at(branch.rejected) {
                Some(position) if branch.own == Some(position) => return Some(slot),
                Some(position) => slot = branch.children[position],
                None => {
                    (slot, _) = node.parent?;
                    self.nodes[slot].branch_mut().rejected += 1;
                }
            }
        }
    }

    /// Skips the role that [`RoleTree::next`] has returned until the next visit.
    pub(super) fn reject(&mut self, slot: u32) {
        if let Some((slot, _)) = self.own_entry(slot) {
            self.nodes[slot].branch_mut().rejected += 1;
        }
    }

    /// Panics if the sums or the order of any node are wrong.
    pub(super) fn check(&self, totals: &Totals) {
        for (slot, node) in self.nodes.iter() {
            node.branch.iter().for_each(|branch| branch.children.check(totals));
            let Some((parent, position)) = node.parent else { continue };
            assert_eq!(self.nodes[parent].branch().children[position], slot);
            assert!(!node.is_unused(), "{}: an unused role must be removed", node.role);
            let Some(Branch { children, own, .. }) = node.branch.as_deref() else { continue };
            assert_eq!(own.is_some(), node.has_frameworks);
            assert_eq!(self.sorter(parent).is_active(position), children.any_active());
            assert_eq!(
                self.sum(node.parent),
                children.total(),
                "{}: a role's sum must equal that of its children",
                node.role
            );
        }
    }

    /// Returns the node whose sorter has the sums of a role's own frameworks, and the position in it.
    #[inline(always)]
    fn own_entry(&self, slot: u32) -> Option<(u32, u32)> {
        let node = &self.nodes[slot];
        node.branch.as_ref().map_or(node.parent, |branch| Some((slot, branch.own?)))
    }

    fn sorter(&self, slot: u32) -> &Sorter<Role, u32> {
        &self.nodes[slot].branch().children
    }

    fn sum(&self, entry: Option<(u32, u32)>) -> Vector {
        entry.map_or_else(Vector::default, |(slot, position)| *self.sorter(slot).allocated(position))
    }

    /// Calls `f` for each sorter from the role itself to the root, with the position in it.
    #[inline(always)]
    fn for_each_sorter(&mut self, slot: u32, mut f: impl FnMut(&mut Sorter<Role, u32>, u32)) {
        let mut next = self.own_entry(slot);
        while let Some((slot, position)) = next {
            let node = &mut self.nodes[slot];
            f(&mut node.branch_mut().children, position);
            next = node.parent;
        }
    }

    /// Returns the node of a role, creating it and its ancestors if needed.
    fn node(&mut self, role: &Role) -> u32 {
        let slot = match self.slots.entry(role.clone()) {
            Entry::Occupied(known) => return *known.get(),
            Entry::Vacant(new) => *new.insert(self.nodes.insert(Node::new(role.clone()))),
        };
        let parent = role.parent().map_or(ROOT, |parent| self.node(&parent));
        if self.nodes[parent].branch.is_none() {
            self.add_branch(parent);
        }
        let branch = self.nodes[parent].branch_mut();
        let position = branch.children.insert(
            role.clone(),
            self.weights.get(role).copied().unwrap_or(DEFAULT_WEIGHT),
            slot,
        );
        branch.children.set_priority(position, self.priorities.get(role).copied().unwrap_or(0));
        self.nodes[slot].parent = Some((parent, position));
        slot
    }

    /// Prepares a role for its first child. All that it has so far belongs to its own frameworks.
    fn add_branch(&mut self, slot: u32) {
        let node = &self.nodes[slot];
        let mut branch = Branch::new(self.kind);
        if let (Some((parent, position)), true) = (node.parent, node.has_frameworks) {
            let own = branch.children.insert(OWN.into(), DEFAULT_WEIGHT, slot);
            branch.children.copy_use(own, self.sorter(parent), position);
            branch.own = Some(own);
        }
        self.nodes[slot].branch = Some(branch);
    }
}

impl Node {
    fn new(role: Role) -> Self {
        Self { role, parent: None, has_frameworks: false, branch: None }
    }

    fn is_unused(&self) -> bool {
        !self.has_frameworks && self.branch.as_ref().is_none_or(|branch| branch.children.is_empty())
    }

    #[inline]
    fn branch(&self) -> &Branch {
        self.branch.as_ref().expect("a parent must have a branch")
    }

    #[inline]
    fn branch_mut(&mut self) -> &mut Branch {
        self.branch.as_mut().expect("a parent must have a branch")
    }
}

impl Branch {
    fn new(kind: SorterKind) -> Box<Self> {
        Box::new(Self { children: Sorter::new(kind), own: None, visit: 0, rejected: 0 })
    }
}
