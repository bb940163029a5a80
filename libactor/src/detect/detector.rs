//! The state machine that detects the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use super::announced_leader::AnnouncedLeader;
use super::watched_node::{WatchPhase, WatchedNode};
use super::{Address, Leader, LeaderAnnouncement, Lineage, ResolveError};
use crate::limits::{DETECT_ADDRESSES, DETECT_MEMBERS, DETECT_RESOLVE};
use crate::{Machine, Pid, Random, Time};

/// Inputs of a [`Detector`].
#[derive(Clone, Debug)]
pub enum Input {
    /// A node has announced its leader.
    Announcement {
        /// Actor that sent the announcement.
        from: Pid,
        /// The announced leader and members.
        announcement: LeaderAnnouncement,
    },
    /// A linked actor or its process is gone.
    Exited {
        /// Address of the actor.
        pid: Pid,
    },
    /// The host of a linked actor does not respond, so the actor may still be running.
    Unresponsive {
        /// Address of the actor.
        pid: Pid,
    },
    /// The host name of an [`Output::Resolve`] was resolved, or could not be.
    Resolved {
        /// Index from the output.
        index: u64,
        /// Addresses of the node, best first, or the reason for the failure.
        result: Result<Vec<SocketAddr>, ResolveError>,
    },
}

/// Outputs of a [`Detector`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send [`Watch`](super::Watch) to an actor. The message may be lost: it is repeated.
    Watch {
        /// Address of the actor.
        to: Pid,
    },
    /// Report [`Input::Exited`] or [`Input::Unresponsive`] once when this actor is gone.
    Link {
        /// Address of the actor.
        pid: Pid,
    },
    /// Report nothing more about this actor.
    Unlink {
        /// Address of the actor.
        pid: Pid,
    },
    /// Resolve the address of a node and report [`Input::Resolved`].
    Resolve {
        /// Index for the report.
        index: u64,
        /// Address whose `host` is a name, never an IP address.
        address: Address,
    },
    /// The leader has changed. No leader is known before the first of these.
    Detected(Option<Leader>),
}

/// Detects the leader of a group by watching all its nodes. See [`crate::detect`].
///
/// Its size is limited whatever nodes announce: it watches the given nodes and at most [`DETECT_MEMBERS`]
/// others.
#[derive(Clone, Debug)]
pub struct Detector {
    /// Name of the actors that announce the leader.
    actor_name: Arc<str>,
    nodes: BTreeMap<u64, WatchedNode>,
    next_index: u64,
    /// Members of the group, as announced by nodes of the newest epoch.
    members: BTreeSet<Address>,
    announced: AnnouncedLeader,
    /// The most recently rebuilt group that has ever responded.
    lineage: Option<Lineage>,
    /// The last reported leader.
    detected: Option<Leader>,
    random: Random,
}

impl Detector {
    /// Creates a detector that watches the actors of this name on these nodes. Its first
    /// [`tick`](Machine::tick) is due immediately. The same seed produces the same delays.
    ///
    /// # Panics
    /// If there are more than [`DETECT_ADDRESSES`] nodes.
    pub fn new(actor_name: &str, nodes: Vec<Address>, seed: u64, now: Time) -> Self {
        assert!(nodes.len() <= DETECT_ADDRESSES, "the number of nodes must be within the limit");
        let mut detector = Self {
            actor_name: actor_name.into(),
            nodes: BTreeMap::new(),
            next_index: 0,
            members: BTreeSet::new(),
            announced: AnnouncedLeader::default(),
            lineage: None,
            detected: None,
            random: Random::new(seed),
        };
        nodes.into_iter().for_each(|address| {
            detector.add(address, true, now);
        });
        detector
    }

    /// Returns the last reported leader.
    pub fn leader(&self) -> Option<&Leader> {
        self.detected.as_ref()
    }

    /// Reports whether the group is known to have no leader: most of its members announce none, or are stopped on a host
    /// that responds. A watcher that is cut off from the group detects no leader either, but has no such evidence.
    pub fn is_leaderless(&self) -> bool {
        let is_member = |node: &&WatchedNode| {
            if self.members.is_empty() { node.configured } else { self.members.contains(&node.address) }
        };
        let members = || self.nodes.values().filter(is_member);
        let witnesses = members().filter(|node| node.is_stopped || (node.responsive && !node.knows_leader));
        witnesses.count() > members().count().max(self.members.len()) / 2
    }

    /// Continues with the [`Self::lineage`] of an earlier detector.
    pub fn with_lineage(self, lineage: Option<Lineage>) -> Self {
        Self { lineage, ..self }
    }

    /// Returns the most recently rebuilt group that has ever responded.
    pub fn lineage(&self) -> Option<Lineage> {
        self.lineage
    }

    /// Continues with the [`Self::members`] of an earlier detector. They are watched until the group announces others.
    pub fn with_members(mut self, members: &BTreeSet<Address>, now: Time) -> Self {
        for member in members.iter().take(DETECT_MEMBERS) {
            self.members.insert(member.clone());
            self.add(member.clone(), false, now);
        }
        self
    }

    /// Returns the members that the group has announced.
    pub fn members(&self) -> &BTreeSet<Address> {
        &self.members
    }

    /// Records the lineage of a node. Returns `false` if its group has been replaced.
    fn accept_lineage(&mut self, lineage: Lineage) -> bool {
        if lineage.generation > self.lineage.map_or(0, |known| known.generation) {
            self.lineage = Some(lineage);
            self.announced = AnnouncedLeader::default();
        }
        self.lineage.is_none_or(|known| !known.supersedes(lineage))
    }

    /// Adds a node, unless it is known.
    fn add(&mut self, address: Address, configured: bool, now: Time) -> Option<u64> {
        if self.nodes.values().any(|node| node.address == address) {
            return None;
        }
        let index = self.next_index;
        self.next_index += 1;
        self.nodes.insert(index, WatchedNode::new(address, configured, now));
        Some(index)
    }

    /// Adds a node that another one has announced, if there is room, and watches it at once.
    fn learn(&mut self, address: Address, now: Time, out: &mut Vec<Output>) {
        if self.nodes.values().any(|node| node.address == address) {
            return;
        }
        let learned = || self.nodes.iter().filter(|(_, node)| !node.configured);
        if learned().count() >= DETECT_MEMBERS {
            let stale = learned().find(|(_, node)| !self.members.contains(&node.address));
            let Some(index) = stale.map(|(index, _)| *index) else { return };
            self.forget(index, out);
        }
        if let Some(index) = self.add(address, false, now) {
            self.attempt(now, index, out);
        }
    }

    fn forget(&mut self, index: u64, out: &mut Vec<Output>) {
        if let Some(node) = self.nodes.remove(&index) {
            self.unlink(node.watching().cloned(), out);
        }
    }

    /// Removes the link to a node's actor, unless another entry needs it: two addresses may belong to one
    /// node.
    fn unlink(&self, pid: Option<Pid>, out: &mut Vec<Output>) {
        if let Some(pid) = pid
            && !self.nodes.values().any(|node| node.watches(&pid))
        {
            out.push(Output::Unlink { pid });
        }
    }

    fn attempt(&mut self, now: Time, index: u64, out: &mut Vec<Output>) {
        let Some(node) = self.nodes.get_mut(&index) else { return };
        match node.address.ip() {
            Some(ip) => {
                let address = SocketAddr::new(ip, node.address.port);
                self.watch(now, index, address, out);
            }
            None => {
                node.phase = WatchPhase::Resolving { until: now + DETECT_RESOLVE };
                out.push(Output::Resolve { index, address: node.address.clone() });
            }
        }
    }

    fn resolved(
        &mut self,
        now: Time,
        index: u64,
        result: Result<Vec<SocketAddr>, ResolveError>,
        out: &mut Vec<Output>,
    ) {
        let Some(node) = self.nodes.get_mut(&index) else { return };
        if !matches!(node.phase, WatchPhase::Resolving { .. }) {
            return;
        }
        match result {
            Ok(addresses) if !addresses.is_empty() => {
                let address = addresses[node.attempts % addresses.len()];
                node.attempts = node.attempts.wrapping_add(1);
                self.watch(now, index, address, out);
            }
            Ok(_) => self.fail(now, index, out),
            Err(error) => {
                if node.failures == 0 {
                    tracing::warn!(node = %node.address, %error, "cannot resolve the address of a node; retrying");
                }
                self.fail(now, index, out);
            }
        }
    }

    /// Watches the actor on a node.
    fn watch(&mut self, now: Time, index: u64, address: SocketAddr, out: &mut Vec<Output>) {
        let pid = Pid::new(self.actor_name.clone(), address);
        let Some(node) = self.nodes.get_mut(&index) else { return };
        let before = node.watching().filter(|before| **before != pid).cloned();
        let again = node.watches(&pid);
        node.linked = false;
        self.unlink(before, out);
        // Another address may already have led to this actor.
        let other = self.nodes.values().find(|other| other.watches(&pid)).map(|other| other.responsive);
        if other.is_none() {
            if !again {
                out.push(Output::Link { pid: pid.clone() });
            }
            out.push(Output::Watch { to: pid.clone() });
        }
        let Some(node) = self.nodes.get_mut(&index) else { return };
        node.responsive = other.unwrap_or(again && node.responsive);
        // The announcement that the other entry has received is unknown to this one.
        node.knows_leader |= other.is_some();
        node.linked = true;
        node.pid = Some(pid);
        node.watched(now, &mut self.random);
    }

    /// Handles the deadline of a node.
    fn due(&mut self, now: Time, index: u64, out: &mut Vec<Output>) {
        let Some(node) = self.nodes.get_mut(&index) else { return };
        match node.phase {
            WatchPhase::Waiting { .. } => self.attempt(now, index, out),
            WatchPhase::Resolving { .. } => self.fail(now, index, out),
            WatchPhase::Watching { .. } if node.responsive => {
                // Repeated because messages, unlike links, may be lost.
                out.extend(node.watching().cloned().map(|to| Output::Watch { to }));
                node.watched(now, &mut self.random);
            }
            WatchPhase::Watching { .. } => {
                node.is_stopped = false;
                node.failures = node.failures.saturating_add(1);
                self.attempt(now, index, out);
            }
        }
    }

    fn fail(&mut self, now: Time, index: u64, out: &mut Vec<Output>) {
        let Some(node) = self.nodes.get_mut(&index) else { return };
        let before = node.watching().cloned();
        node.failed(now, &mut self.random);
        let keep = node.configured || self.members.contains(&node.address);
        self.unlink(before, out);
        if !keep {
            self.nodes.remove(&index);
        }
    }

    fn link_ended(&mut self, now: Time, pid: &Pid, has_exited: bool, out: &mut Vec<Output>) {
        let nodes: Vec<u64> = self.watching(pid);
        for index in nodes {
            if let Some(node) = self.nodes.get_mut(&index) {
                node.linked = false;
                node.responsive = false;
                // An attempt whose address is being resolved continues.
                if !matches!(node.phase, WatchPhase::Resolving { .. }) {
                    self.fail(now, index, out);
                }
            }
            if let Some(node) = self.nodes.get_mut(&index) {
                node.is_stopped = has_exited;
            }
        }
    }

    fn watching(&self, pid: &Pid) -> Vec<u64> {
        self.nodes.iter().filter(|(_, node)| node.watches(pid)).map(|(index, _)| *index).collect()
    }

    fn announced(&mut self, now: Time, from: &Pid, announcement: &LeaderAnnouncement, out: &mut Vec<Output>) {
        let valid = announcement
            .leader
            .as_ref()
            .is_none_or(|leader| leader.stream_id().is_none() && is_reachable(leader));
        if *from.name() != *self.actor_name || !is_reachable(from) || !valid {
            tracing::debug!(%from, "ignoring an announcement: unknown sender or older epoch");
            return;
        }
        let nodes = self.watching(from);
        if nodes.is_empty() {
            // A node that was watched at one address may respond from another.
            if self.nodes.values().any(|node| node.linked && !node.responsive) {
                self.learn(from.address().into(), now, out);
            }
            return;
        }
        if announcement.lineage.is_some_and(|lineage| !self.accept_lineage(lineage)) {
            tracing::warn!(%from, "ignoring a node whose group has been replaced by a recovery");
            return;
        }
        for index in nodes {
            if let Some(node) = self.nodes.get_mut(&index) {
                node.responded(now, &mut self.random);
                node.knows_leader = announcement.leader.is_some();
            }
        }
        let before = self.announced.epoch;
        let is_current = self.announced.update(from, announcement);
        if self.announced.epoch != before && self.detected.is_some() {
            // Anybody can send a message in the name of this node. Its own response confirms or corrects it.
            out.push(Output::Watch { to: from.clone() });
        }
        if is_current {
            self.update_members(now, self.announced.epoch > before, &announcement.members, out);
        }
    }

    /// Replaces the members by those of a new epoch. Within an epoch, adds the members that each node
    /// announces, because nodes may know different ones.
    fn update_members(&mut self, now: Time, new_epoch: bool, members: &[String], out: &mut Vec<Output>) {
        let members: Vec<Address> = members
            .iter()
            .take(DETECT_MEMBERS)
            .filter_map(|member| member.parse::<Address>().ok())
            .filter(|member| member.ip().is_none_or(is_reachable_ip))
            .collect();
        if members.is_empty() {
            return;
        }
        if new_epoch {
            self.members.clear();
        }
        for member in members {
            if self.members.len() < DETECT_MEMBERS {
                self.members.insert(member);
            }
        }
        let stale = |node: &WatchedNode| {
            !node.configured && !node.responsive && !self.members.contains(&node.address)
        };
        let stale: Vec<u64> =
            self.nodes.iter().filter(|(_, node)| stale(node)).map(|(index, _)| *index).collect();
        stale.into_iter().for_each(|index| self.forget(index, out));
        for member in self.members.clone() {
            self.learn(member, now, out);
        }
    }

    /// Returns the leader if its own node has responded and is not gone. If that node is not among the known
    /// ones, relies on the others.
    fn reachable(&self) -> Option<Leader> {
        let leader = self.announced.leader()?;
        let on_leader_node =
            |node: &&WatchedNode| node.pid.as_ref().is_some_and(|pid| pid.address() == leader.pid.address());
        let mut nodes = self.nodes.values().filter(on_leader_node).peekable();
        // A detected leader is not lost just because its node is now watched as well.
        let known = self.detected.as_ref() == Some(&leader);
        let reachable = nodes.peek().is_none()
            || nodes.any(|node| node.linked && (node.responsive || (known && node.failures == 0)));
        reachable.then_some(leader)
    }

    /// Reports the changes.
    fn report_changes(&mut self, out: &mut Vec<Output>) {
        if !self.nodes.values().any(|node| node.linked && node.responsive) {
            // The next node that responds may belong to another group, with epochs of its own.
            self.announced = AnnouncedLeader::default();
        }
        let leader = self.reachable();
        if leader != self.detected {
            match &leader {
                Some(Leader { pid, epoch }) => tracing::info!(%pid, epoch, "leader detected"),
                None => tracing::info!("no leader is known"),
            }
            self.detected = leader.clone();
            out.push(Output::Detected(leader));
        }
    }
}

/// Whether others can send messages to an actor's address.
fn is_reachable(pid: &Pid) -> bool {
    pid.address().port() != 0 && is_reachable_ip(pid.address().ip())
}

fn is_reachable_ip(ip: IpAddr) -> bool {
    !ip.is_unspecified() && !ip.is_multicast() && ip != IpAddr::V4(std::net::Ipv4Addr::BROADCAST)
}

impl Machine for Detector {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Announcement { from, announcement } => self.announced(now, &from, &announcement, out),
            Input::Exited { pid } => self.link_ended(now, &pid, true, out),
            Input::Unresponsive { pid } => self.link_ended(now, &pid, false, out),
            Input::Resolved { index, result } => self.resolved(now, index, result, out),
        }
        self.report_changes(out);
    }

    fn deadline(&self) -> Option<Time> {
        self.nodes.values().map(WatchedNode::until).min()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        let due: Vec<u64> =
            self.nodes.iter().filter(|(_, node)| node.until() <= now).map(|(index, _)| *index).collect();
        for index in due {
            self.due(now, index, out);
        }
        self.report_changes(out);
    }

    fn check(&self) {
        let learned = self.nodes.values().filter(|node| !node.configured).count();
        assert!(
            learned <= DETECT_MEMBERS && self.members.len() <= DETECT_MEMBERS,
            "the number of learned nodes is limited"
        );
        for node in self.nodes.values() {
            assert!(!node.responsive || node.linked, "a node that has responded is linked to");
            assert!(
                !matches!(node.phase, WatchPhase::Watching { .. }) || node.linked,
                "a watched actor is linked to"
            );
            assert!(
                !matches!(node.phase, WatchPhase::Waiting { .. }) || !node.linked,
                "an actor that is gone is not linked to"
            );
        }
        assert_eq!(self.detected, self.reachable(), "the last change has been reported");
    }
}
