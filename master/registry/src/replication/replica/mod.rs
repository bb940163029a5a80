//! The replica machine.
//!
//! | file | content |
//! |---|---|
//! | `ready.rs` | executes Raft's output: persists, and sends messages that had to wait for the disk |
//! | `apply.rs` | applies committed entries; takes and installs snapshots |
//! | `leadership.rs` | start and end of a term as leader, proposals, announcements |
//! | `stalls.rs` | disks that complete no writes; the reasons why a replica cannot work |
//! | `peers.rs` | the other masters: addresses, identities, rejections |
//! | `step.rs` | passes plausible messages to Raft |
//! | `transfer.rs` | transfer of snapshots in pieces |
//! | `members.rs` | membership changes, one at a time; `rejections.rs`: when they are rejected |
//! | `recovery.rs` | after a recovery: stops old masters, and lets new ones vote |
//! | `access.rs` | changes of tokens and revoked nodes |
//! | `requests.rs` | operator requests and the read barrier |
//!
//! Inputs change Raft's state at once. A `tick` that is due at once collects the results, so that a turn with many
//! inputs creates one entry, one write, and one message to each of the others.

mod access;
mod apply;
mod leadership;
mod members;
mod peers;
mod ready;
mod recovery;
mod rejections;
mod requests;
mod stalls;
mod step;
mod transfer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use libactor::detect::LeaderAnnouncement;
use libactor::{Machine, Pid, Random, Time};
use raft::eraftpb::{self, Message};
use raft::{Config, RawNode, ReadOnlyOption};

use super::config::ReplicaConfig;
use super::input::{Identity, Input, Leadership, Output, Recovered, RequestId};
use super::log::{Entry, Membership};
use super::view::LogView;
use super::{convert, drain, limits};
use crate::{DiskId, MemberId, Operation, State};

pub use stalls::ReplicaProblem;

/// One of several replicas of the registry. See [`crate::replication`].
pub struct Replica {
    config: ReplicaConfig,
    identity: Identity,
    node: RawNode<LogView>,
    state: Arc<State>,
    /// Index and term of the last entry that is applied to `state`.
    applied: (u64, u64),
    members: Membership,
    seed: u64,
    random: Random,
    /// Raft ticks since the start of the process, the unit of the timers in this machine.
    ticks: u64,
    next_tick: Time,
    /// Term at the start of this election timeout, from which messages can advance it by a limited number.
    base_term: u64,
    /// Time of the oldest input that has not been processed by Raft.
    flush_at: Option<Time>,
    /// An error found during construction, which the first tick reports.
    startup_error: Option<String>,
    ended: bool,
    /// Set by the first tick.
    started: bool,

    persists: Persists,
    stalls: stalls::StallMemory,
    snapshots: Snapshots,
    leader_term: Option<LeaderTerm>,
    disposition: Leadership,
    /// Values from which the last reported leadership was derived: term, leader, whether this replica has announced its
    /// own term, and the term of the last applied `StartTerm`.
    reported_leadership: (u64, u64, bool, u64),
    /// Whether the members have changed since the last announcement.
    members_changed: bool,
    watchers: BTreeSet<Pid>,
    last_announcement: LeaderAnnouncement,
    peers: BTreeMap<MemberId, Peer>,
    /// Rejected senders and the ticks at which they were notified.
    rejected: BTreeMap<Pid, u64>,
    /// Masters that were removed since the start of the process: tick and last pid. They may still have to learn of it.
    removed_masters: BTreeMap<MemberId, (u64, Option<Pid>)>,
    /// This master was removed, and keeps running until another member knows that too.
    removed: bool,
    /// Members that have rejected this master since the last message from a leader.
    rejected_by: BTreeSet<MemberId>,
    /// Whether a leader has sent a message since the start of the process.
    has_heard_leader: bool,
    last_leader: Option<MemberId>,
    /// Tick at which the leader first assumed entries that this replica does not have.
    missing_since: Option<u64>,
    transfer: Option<transfer::Transfer>,
    /// The snapshot that Raft has accepted and installs at the next flush. Another transfer can start before that.
    pulled: Option<super::input::Snapshot>,
    change: Option<members::MembershipChange>,
    reads: requests::Reads,
}

/// Writes that are not durable yet.
#[derive(Debug, Default)]
struct Persists {
    /// Number of the last write.
    number: u64,
    /// Last term that was sent to the disk.
    term: u64,
    waiting: VecDeque<Waiting>,
}

/// Actions that wait for a write.
#[derive(Debug)]
struct Waiting {
    number: u64,
    /// Number of the Raft `Ready` that the write belongs to; 0 for none.
    ready: u64,
    /// Whether all later messages must wait too: the write contains a new term, or completes a membership change.
    holds: bool,
    /// Messages that must wait for the write.
    messages: Vec<Message>,
}

/// This replica's snapshots.
#[derive(Debug, Default)]
struct Snapshots {
    /// Size of the durable snapshot, in bytes.
    bytes: u64,
    /// Position of the snapshot that is being saved.
    saving: Option<super::log::SnapshotPosition>,
    /// Size of the entries since the last snapshot was started, in bytes.
    since_bytes: u64,
    /// Index of the last snapshot that was started.
    started: u64,
    /// Whether a newer snapshot is needed however short the log is.
    wanted: bool,
    /// Whether agents or frameworks were removed since the last snapshot was started.
    has_removals: bool,
    /// Size of the store when the last snapshot was started, in bytes.
    store_bytes: u64,
}

impl Snapshots {
    fn recovered(bytes: u64, started: u64, store_bytes: u64) -> Self {
        Self { bytes, started, store_bytes, ..Self::default() }
    }
}

/// State while this replica is Raft's leader.
#[derive(Debug, Default)]
struct LeaderTerm {
    term: u64,
    /// Whether this term's `StartTerm` is proposed.
    proposed: bool,
    /// Whether `StartTerm` is applied and the master machine runs.
    announced: bool,
    /// Operations that wait to be proposed.
    waiting: VecDeque<Operation>,
    /// Proposals that are not applied yet.
    proposals: VecDeque<Proposal>,
    /// Identities that are proposed but not applied yet.
    pending_identities: BTreeMap<MemberId, DiskId>,
}

/// An entry that was proposed in this term.
#[derive(Debug)]
struct Proposal {
    index: u64,
    /// Whether the master machine waits for the result.
    reported: bool,
    /// Request that gets the result.
    request: Option<RequestId>,
    operations: Vec<Operation>,
}

#[derive(Debug, Default)]
struct Peer {
    /// Address as `host:port`; empty if the master is not in the registry yet.
    address: String,
    pid: Option<Pid>,
    linked: bool,
    resolving: bool,
    /// Tick at which its address is looked up again.
    resolve_at: u64,
    /// Tick of its last message.
    received: Option<u64>,
    /// Whether its process or host has gone since its last message.
    lost: bool,
    /// Tick at which it was last offered a snapshot, or requested a piece of one.
    pulled: u64,
}

/// Converts the entries of a log that follow entry `start`. Returns an error as well if the disk lacks one of them.
fn contiguous(entries: Vec<Entry>, start: u64) -> (Vec<eraftpb::Entry>, Option<String>) {
    let mut log = Vec::new();
    for entry in entries {
        let next = start + log.len() as u64 + 1;
        if entry.index > next {
            return (log, Some(format!("the log on the disk has no entry {next}")));
        }
        if entry.index == next {
            log.push(convert::raft_entry(entry));
        }
    }
    (log, None)
}

impl Replica {
    /// Creates a replica from the state of its disk. `seed` determines its random choices and must differ in each run
    /// of the process.
    pub fn new(config: ReplicaConfig, recovered: Recovered, seed: u64, now: Time) -> Self {
        let Recovered { identity, hard_state, snapshot, snapshot_bytes, entries } = recovered;
        let (log, mut doomed) = contiguous(entries, snapshot.position.index);
        let last = snapshot.position.index + log.len() as u64;
        let mut hard = hard_state;
        hard.commit = hard.commit.max(snapshot.position.index);
        hard.term = hard.term.max(log.last().map_or(snapshot.position.term, |entry| entry.term));
        if hard.commit > last {
            let committed = hard.commit;
            doomed = Some(format!(
                "the log on the disk ends at entry {last}, but entry {committed} was committed"
            ));
            hard.commit = last;
        }
        let position = snapshot.position;
        let members = position.members.clone();
        let applied = (position.index, position.term);
        let view = LogView::new(position, convert::raft_hard_state(hard), log);
        let raft_config = raft_config(&config, identity.id, applied.0);
        let node = RawNode::new(&raft_config, view, &drain::logger())
            .expect("the settings must be valid, and the recovered state was validated");
        let snapshots = Snapshots::recovered(snapshot_bytes, applied.0, snapshot.state.store_bytes());
        let mut replica = Self {
            next_tick: now,
            base_term: hard.term,
            random: Random::new(seed),
            seed,
            config,
            identity,
            node,
            state: snapshot.state,
            applied,
            members,
            ticks: 0,
            flush_at: Some(now),
            startup_error: doomed,
            ended: false,
            started: false,
            persists: Persists { term: hard.term, ..Persists::default() },
            stalls: stalls::StallMemory::default(),
            snapshots,
            leader_term: None,
            disposition: Leadership::Leaderless,
            reported_leadership: (0, 0, false, 0),
            members_changed: true,
            watchers: BTreeSet::new(),
            last_announcement: LeaderAnnouncement {
                epoch: 0,
                leader: None,
                members: Vec::new(),
                lineage: None,
            },
            peers: BTreeMap::new(),
            rejected: BTreeMap::new(),
            removed_masters: BTreeMap::new(),
            removed: false,
            rejected_by: BTreeSet::new(),
            has_heard_leader: false,
            last_leader: None,
            missing_since: None,
            transfer: None,
            pulled: None,
            change: None,
            reads: requests::Reads::default(),
        };
        replica.next_tick = now + replica.config.tick;
        replica.reads.begin(replica.random.next_u64());
        replica.set_election_timeout();
        replica.last_announcement = replica.leader_announcement();
        replica
    }

    /// Returns the registry as applied by this replica.
    pub fn state(&self) -> &Arc<State> {
        &self.state
    }

    /// Returns the last index that this replica has applied.
    pub fn applied(&self) -> u64 {
        self.applied.0
    }

    /// Returns this replica's view of the leadership.
    pub fn disposition(&self) -> &Leadership {
        &self.disposition
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Returns the current Raft term.
    pub fn term(&self) -> u64 {
        self.node.raft.term
    }

    /// Returns whether the replica has requested the end of its process.
    pub fn ended(&self) -> bool {
        self.ended
    }

    fn id(&self) -> MemberId {
        self.identity.id
    }

    fn election_ticks(&self) -> u64 {
        self.config.election_ticks as u64
    }

    /// Returns whether this many election timeouts have passed since a tick.
    fn passed(&self, since: u64, elections: u64) -> bool {
        self.ticks - since >= elections * self.election_ticks()
    }

    /// Derives the election timeout from the seed and the term, in place of Raft's own random numbers, so that runs are
    /// reproducible.
    fn set_election_timeout(&mut self) {
        let term = self.node.raft.term;
        let mixed = self.seed ^ term.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let extra = Random::new(mixed).below(self.election_ticks());
        self.node.raft.set_randomized_election_timeout(self.config.election_ticks + extra as usize);
    }

    /// Requests the end of the process. The replica ignores all later inputs.
    fn end(&mut self, message: String, failed: bool, out: &mut Vec<Output>) {
        if !self.ended {
            self.depose(out);
            self.ended = true;
            self.flush_at = None;
            out.push(Output::End { message, failed });
        }
    }

    /// Handles the effects of a call of Raft.
    fn after_step(&mut self, out: &mut Vec<Output>) {
        self.set_election_timeout();
        self.watch_role(out);
    }

    /// Starts the replica at the first tick.
    fn begin(&mut self, out: &mut Vec<Output>) {
        self.refresh_peers(out);
        // A single voter can lead at once.
        if self.node.raft.prs().is_singleton()
            && self.node.raft.promotable()
            && let Err(error) = self.node.campaign()
        {
            tracing::debug!("a single voter cannot campaign yet: {error}");
        }
        self.after_step(out);
    }

    /// Advances Raft by one tick, however late it is: a process that was suspended has not been waiting for messages.
    fn raft_tick(&mut self, now: Time, out: &mut Vec<Output>) {
        self.next_tick = now + self.config.tick;
        self.ticks += 1;
        if self.ticks.is_multiple_of(self.election_ticks()) {
            self.base_term = self.node.raft.term;
        }
        // Raft elects a single voter at once, but only once its whole log is durable.
        let alone = self.node.raft.prs().is_singleton() && self.leader_term.is_none();
        // Raft must not campaign before an installed snapshot is durable.
        if (!alone || self.persists.waiting.is_empty()) && !self.installing() {
            self.node.tick();
            self.after_step(out);
        }
        self.stalls_tick(out);
        self.peers_tick(out);
        self.pull_tick(out);
        self.reads_tick(out);
        self.change_tick(out);
        self.promote_awaited_master();
    }
}

fn raft_config(config: &ReplicaConfig, id: MemberId, applied: u64) -> Config {
    Config {
        id: id.0,
        election_tick: config.election_ticks,
        heartbeat_tick: config.heartbeat_ticks,
        applied,
        max_size_per_msg: limits::MESSAGE_BYTES,
        max_inflight_msgs: limits::MAX_INFLIGHT_MESSAGES,
        check_quorum: true,
        pre_vote: true,
        // A leader that was suspended would wrongly trust its lease.
        read_only_option: ReadOnlyOption::Safe,
        max_uncommitted_size: limits::MAX_UNCOMMITTED_BYTES,
        max_committed_size_per_ready: limits::MAX_APPLIED_AT_ONCE,
        ..Config::default()
    }
}

impl Machine for Replica {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input, out: &mut Vec<Output>) {
        if self.ended {
            return;
        }
        match input {
            Input::Peer { from, parcel } => self.on_parcel(from, parcel, out),
            Input::Exited { pid } => self.on_exited(&pid, out),
            Input::Resolved { id, pid } => self.on_resolved(id, pid),
            Input::YieldLeadership { term } => self.yield_leadership(term, out),
            Input::Propose { term, operations } => self.on_propose(term, operations, out),
            Input::Persisted { number } => self.on_persisted(number, out),
            Input::DiskFailed { message } => {
                let advice = "Free space or replace the disk, then start this master again; the other masters continue.";
                self.end(format!("The disk failed: {message}. {advice}"), true, out);
            }
            Input::SnapshotSaved { index, bytes } => self.on_snapshot_saved(index, bytes, out),
            Input::SnapshotDamaged { index } => self.on_snapshot_damaged(index),
            Input::Request { request_id, request } => self.on_request(request_id, request, out),
            Input::Watch { from } => self.on_watch(from, out),
            Input::RenewTerm { term } => self.renew_term(term, out),
            Input::Look => return,
        }
        if !self.ended {
            self.flush_at.get_or_insert(now);
        }
    }

    fn deadline(&self) -> Option<Time> {
        if self.ended {
            return None;
        }
        Some(self.flush_at.map_or(self.next_tick, |at| at.min(self.next_tick)))
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.ended {
            return;
        }
        if let Some(reason) = self.startup_error.take() {
            let advice = "This master has lost entries that it had acknowledged. Restore them from another master: \
                          meseta cluster master repair --from-peer";
            self.end(format!("{reason}. {advice}"), true, out);
            return;
        }
        if !std::mem::replace(&mut self.started, true) {
            // The master may have crashed after it stored a snapshot and before it stored the ID of the cluster.
            self.learn_cluster(out);
            self.begin(out);
        }
        let ticks = now >= self.next_tick;
        if ticks {
            self.raft_tick(now, out);
        }
        if ticks || self.flush_at.is_some_and(|at| now >= at) {
            self.flush_at = None;
            self.flush(now, out);
        }
    }

    fn check(&self) {
        let log = &self.node.raft.raft_log;
        assert!(self.applied.0 <= log.committed, "only committed entries may be applied");
        assert!(
            self.node.store().first() <= self.applied.0 + 1,
            "entries that are not applied must be in the log"
        );
        let announced = self.leader_term.as_ref().is_some_and(|leader_term| leader_term.announced);
        assert!(
            self.ended || announced == (self.disposition == Leadership::Leading) || self.flush_at.is_some()
        );
        let numbers: Vec<_> = self.persists.waiting.iter().map(|waiting| waiting.number).collect();
        assert!(numbers.windows(2).all(|pair| pair[0] < pair[1]), "pending writes must be in order");
    }
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica")
            .field("id", &self.identity.id)
            .field("term", &self.term())
            .field("applied", &self.applied)
            .field("disposition", &self.disposition)
            .finish_non_exhaustive()
    }
}
