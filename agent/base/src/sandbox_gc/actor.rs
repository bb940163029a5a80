//! The actor that knows all runs, and removes their sandboxes one at a time.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use libactor::{Clock, Gauge, Node, Time};
use protocol::task::SandboxRelease;
use protocol::{ContainerId, ExecutorId, FrameworkId, TeamName};

use super::caches::{DiskCaches, RoomTest};
use super::claim::SandboxClaim;
use super::policy::{Millionths, Policy, Removal};
use super::settings::SandboxGcSettings;
use super::work_dir::{self, FoundSandbox, ParentsLock};
use super::{output, scratch};
use crate::disk_ledger::DiskLedger;
use crate::disk_ledger::balance::DiskBalance;
use crate::host::actor::{Address, Responder, Service, respond};

/// Minimum age of a sandbox that is removed only to restore the headroom: clients may still be reading its
/// output. Not in Mesos.
const READING_TIME: Duration = Duration::from_secs(60);

/// The condition under which a collection removes another sandbox.
#[derive(Clone)]
pub(super) enum Goal {
    /// The sandbox exceeds the maximum age for the current disk usage, or its team has too many.
    MaxAge,
    /// Less of the disk is free than `--gc_disk_headroom`.
    Headroom,
    /// The function, which may block, finds that there is not enough room yet.
    Room(RoomTest),
    /// The same, but only the sandboxes of these teams are removed.
    RoomFrom(BTreeSet<TeamName>, RoomTest),
}

/// Requests to the collector, and the results of its threads.
pub(super) enum GcMessage {
    /// Names the recovered containers. All other sandboxes belong to completed runs.
    Recovered {
        running: Vec<ContainerId>,
        parents: ParentsLock,
        ledger: Arc<DiskLedger>,
        caches: Arc<DiskCaches>,
    },
    RunStarted {
        container_id: ContainerId,
        team: TeamName,
        sandbox: PathBuf,
    },
    Claim {
        container_id: ContainerId,
        claim: SandboxClaim,
    },
    Release {
        framework_id: FrameworkId,
        executor_id: ExecutorId,
        release: SandboxRelease,
    },
    /// A release has been recorded beside the sandboxes of these runs.
    Released {
        runs: io::Result<Vec<ContainerId>>,
        release: SandboxRelease,
    },
    TaskFailed(ContainerId),
    RunEnded {
        container_id: ContainerId,
        at: Time,
    },
    /// Removes sandboxes, the oldest first, until the goal is reached or none is left.
    Collect {
        goal: Goal,
        done: Responder<()>,
    },
    Scanned(io::Result<Vec<FoundSandbox>>),
    /// The state of the disk for the current collection, or `None` if that has enough room.
    Measured(io::Result<Option<DiskState>>),
    Removed {
        removal: Removal,
        outcome: io::Result<Remains>,
    },
    EndsRecorded(io::Result<()>),
}

/// The part of a sandbox that a removal has left.
pub(super) enum Remains {
    Nothing,
    Output,
}

/// A measurement for a collection.
pub(super) struct DiskState {
    usage: Millionths,
    /// Measured only if a sandbox is about to be removed for its space.
    shares: Option<DiskShares>,
}

/// The users of a disk.
#[derive(Default)]
struct DiskShares {
    balance: DiskBalance,
    /// The part of the usage that the caches can release.
    cached: Millionths,
}

/// A request to remove sandboxes.
struct Collection {
    goal: Goal,
    done: Responder<()>,
    /// Sandboxes that could not be removed. The next collection retries them, however full the disk is.
    failed: BTreeSet<ContainerId>,
}

/// A completed run. A restarted agent reads the time of its end from the sandbox.
struct RunEnd {
    sandbox: PathBuf,
    at: Time,
}

/// The state of the collector.
pub(super) struct GcActor {
    address: Address<GcMessage>,
    work_dir: PathBuf,
    clock: Clock,
    /// Measures the used share of the disk; replaced in tests.
    usage: fn(&Path) -> Millionths,
    policy: Policy,
    parents: ParentsLock,
    ledger: Arc<DiskLedger>,
    caches: Arc<DiskCaches>,
    /// Whether the work directory must be scanned for sandboxes that are missing in the policy.
    rescan: bool,
    /// The collections take turns, one sandbox at a time. A thread works for the first one.
    collections: VecDeque<Collection>,
    /// Ends that wait for the thread which records them. `None` if there is no such thread.
    unrecorded: Option<Vec<RunEnd>>,
    succeeded: Gauge,
    failed: Gauge,
    pending: Gauge,
    max_age: Gauge,
}

impl Service for GcActor {
    type Message = GcMessage;

    fn handle(&mut self, message: GcMessage) {
        match message {
            GcMessage::Recovered { running, parents, ledger, caches } => {
                self.caches = caches;
                self.ledger = ledger;
                self.parents = parents;
                for container_id in running {
                    self.policy.run_started(container_id, None);
                }
            }
            GcMessage::RunStarted { container_id, team, sandbox } => {
                self.policy.assign(container_id.clone(), team);
                self.policy.run_started(container_id, Some(self.work_dir.join(sandbox)));
            }
            GcMessage::Claim { container_id, claim } => self.policy.claim(container_id, claim),
            GcMessage::Release { framework_id, executor_id, release } => {
                let work_dir = self.work_dir.clone();
                let record = move || work_dir::release(&work_dir, &framework_id, &executor_id, release);
                self.address.delegate(record, move |runs| GcMessage::Released { runs, release });
            }
            GcMessage::Released { runs: Ok(runs), release } => {
                for container_id in runs {
                    self.policy.release(&container_id, release);
                }
            }
            GcMessage::Released { runs: Err(error), .. } => {
                tracing::warn!(%error, "cannot release a sandbox; it stays until its time ends");
            }
            GcMessage::TaskFailed(container_id) => self.policy.task_failed(container_id),
            GcMessage::RunEnded { container_id, at } => self.run_ended(container_id, at),
            GcMessage::Collect { goal, done } => {
                self.collections.push_back(Collection { goal, done, failed: BTreeSet::new() });
                if self.collections.len() == 1 {
                    self.start_turn();
                }
            }
            GcMessage::Scanned(found) => self.scanned(found),
            GcMessage::Measured(state) => self.measured(state),
            GcMessage::Removed { removal, outcome } => self.removed(removal, outcome),
            GcMessage::EndsRecorded(outcome) => {
                if let Err(error) = outcome {
                    tracing::warn!(%error, "cannot record the ends of runs in their sandboxes");
                }
                let waiting = self.unrecorded.take().unwrap_or_default();
                self.record_ends(waiting);
            }
        }
        self.pending.set(self.policy.pending() as f64);
    }
}

impl GcActor {
    /// Creates the state, and registers the metrics under Mesos's names.
    pub(super) fn new(
        address: Address<GcMessage>,
        node: &Node,
        settings: SandboxGcSettings,
        work_dir: PathBuf,
        usage: fn(&Path) -> Millionths,
    ) -> Self {
        let metrics = node.metrics();
        let policy = Policy::new(settings.delay, settings.headroom_millionths);
        let max_age = metrics.gauge("slave/executor_directory_max_allowed_age_secs");
        max_age.set(policy.max_age(0).as_secs() as f64);
        Self {
            address,
            work_dir,
            clock: node.clock().clone(),
            usage,
            policy,
            parents: ParentsLock::default(),
            ledger: Arc::default(),
            caches: Arc::default(),
            rescan: true,
            collections: VecDeque::new(),
            unrecorded: None,
            succeeded: metrics.gauge("gc/path_removals_succeeded"),
            failed: metrics.gauge("gc/path_removals_failed"),
            pending: metrics.gauge("gc/path_removals_pending"),
            max_age,
        }
    }

    fn run_ended(&mut self, container_id: ContainerId, at: Time) {
        let Some(sandbox) = self.policy.run_ended(container_id, at) else {
            self.rescan = true;
            return;
        };
        self.finish_run(RunEnd { sandbox, at });
    }

    /// Removes the temporary files of a run, and records its end.
    fn finish_run(&mut self, end: RunEnd) {
        // Runs that end at about the same time share a thread.
        match &mut self.unrecorded {
            Some(waiting) => waiting.push(end),
            None => self.record_ends(vec![end]),
        }
    }

    fn record_ends(&mut self, ends: Vec<RunEnd>) {
        if ends.is_empty() {
            return;
        }
        self.unrecorded = Some(Vec::new());
        let record = move || {
            for RunEnd { sandbox, at } in ends {
                // First, because it changes the time of the sandbox.
                scratch::remove(&sandbox);
                work_dir::record_end(&sandbox, at);
            }
            Ok(())
        };
        self.address.delegate(record, GcMessage::EndsRecorded);
    }

    /// Starts the next step of the first collection, if there is one.
    fn start_turn(&mut self) {
        if self.collections.is_empty() {
            return;
        }
        let work_dir = self.work_dir.clone();
        if std::mem::take(&mut self.rescan) {
            let parents = self.parents.clone();
            return self
                .address
                .delegate(move || Ok(work_dir::scan(&work_dir, &parents)), GcMessage::Scanned);
        }
        self.measure(false);
    }

    /// Measures the disk for the first collection. If a sandbox `is_at_stake`, the caches first restore the headroom.
    fn measure(&self, is_at_stake: bool) {
        let Some(goal) = self.collections.front().map(|collection| collection.goal.clone()) else { return };
        let work_dir = self.work_dir.clone();
        let ledger = self.ledger.clone();
        let caches = self.caches.clone();
        let usage = self.usage;
        let max_usage = self.policy.max_usage();
        let measure = move || {
            let mut shares = None;
            if is_at_stake {
                let path = work_dir.clone();
                let restore_headroom = || caches.evict(&work_dir, Arc::new(move || usage(&path) < max_usage));
                let cached = match goal {
                    Goal::MaxAge => restore_headroom().and_then(|_| caches.unused_millionths(&work_dir))?,
                    Goal::Headroom => {
                        if restore_headroom()? {
                            return Ok(None);
                        }
                        0
                    }
                    Goal::Room(_) | Goal::RoomFrom(..) => 0,
                };
                // Before the usage, because it may take long, and the largest team may free its space meanwhile.
                shares = Some(DiskShares { balance: ledger.balance(&work_dir)?, cached });
            }
            Ok(match goal {
                Goal::Room(is_enough) | Goal::RoomFrom(_, is_enough) if is_enough() => None,
                Goal::Room(_) | Goal::RoomFrom(..) | Goal::MaxAge | Goal::Headroom => {
                    Some(DiskState { usage: usage(&work_dir), shares })
                }
            })
        };
        self.address.delegate(measure, GcMessage::Measured);
    }

    fn finish_collection(&mut self) {
        if let Some(collection) = self.collections.pop_front() {
            respond(collection.done, ());
        }
        self.start_turn();
    }

    fn scanned(&mut self, found: io::Result<Vec<FoundSandbox>>) {
        match found {
            Ok(found) => {
                let now = self.clock.now();
                for FoundSandbox { container_id, path, modified, team, claim, has_scratch } in found {
                    if has_scratch && self.policy.is_unknown(&container_id) {
                        // The run has ended while the agent or its host was down.
                        self.finish_run(RunEnd { sandbox: path.clone(), at: now });
                    }
                    self.ledger.note_team(&team);
                    self.policy.assign(container_id.clone(), team);
                    self.policy.claim(container_id.clone(), claim);
                    self.policy.sandbox_found(container_id, path, modified, now);
                }
                self.start_turn();
            }
            Err(error) => {
                tracing::warn!(%error, "cannot scan the work directory for sandboxes");
                self.rescan = true;
                self.finish_collection();
            }
        }
    }

    fn measured(&mut self, state: io::Result<Option<DiskState>>) {
        let state = state.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot measure the disk or empty its caches");
            None
        });
        let Some(DiskState { usage, shares }) = state else { return self.finish_collection() };
        let lacks_shares = shares.is_none();
        self.policy.expire_claims(self.clock.now());
        let DiskShares { balance, cached } = shares.unwrap_or_default();
        let Some(removal) = self.next_removal(usage.saturating_sub(cached), &balance) else {
            return self.finish_collection();
        };
        if lacks_shares && !self.policy.has_expired(&removal.container_id, self.clock.now()) {
            return self.measure(true);
        }
        let address = self.address.clone();
        let work_dir = self.work_dir.clone();
        let parents = self.parents.clone();
        let sandbox = removal.sandbox.clone();
        let team = self.policy.team(&removal.container_id);
        let ledger = self.ledger.clone();
        let spares_output = removal.spares_output;
        let work = move || {
            if spares_output && output::trim(&sandbox)? {
                ledger.credit(&team, &sandbox);
                return Ok(Remains::Output);
            }
            linux::task_dir::remove_tree(&sandbox, &mut || !address.is_stopped())?;
            ledger.credit(&team, &sandbox);
            if let Some(runs) = sandbox.parent() {
                work_dir::prune(&work_dir, runs, &parents);
            }
            Ok(Remains::Nothing)
        };
        self.address.delegate(work, |outcome| GcMessage::Removed { removal, outcome });
    }

    /// Returns the sandbox that the first collection removes at this disk usage.
    fn next_removal(&self, usage: Millionths, balance: &DiskBalance) -> Option<Removal> {
        let collection = self.collections.front()?;
        let now = self.clock.now();
        let next = match &collection.goal {
            Goal::MaxAge => {
                self.max_age.set(self.policy.max_age(usage).as_secs() as f64);
                self.policy.surplus().or_else(|| self.policy.due(now, usage, balance))
            }
            Goal::Headroom => {
                self.policy.oldest(now, READING_TIME, balance).filter(|_| self.policy.lacks_headroom(usage))
            }
            Goal::Room(_) => self.policy.oldest(now, Duration::ZERO, balance),
            Goal::RoomFrom(teams, _) => self.policy.oldest_of(now, teams, balance),
        };
        next.filter(|next| !collection.failed.contains(&next.container_id))
    }

    fn removed(&mut self, Removal { container_id, sandbox, .. }: Removal, outcome: io::Result<Remains>) {
        let Some(mut collection) = self.collections.pop_front() else { return };
        match outcome {
            Ok(Remains::Output) => {
                tracing::info!(sandbox = %sandbox.display(), "sandbox reduced to its output");
                self.policy.trimmed(&container_id);
            }
            Ok(Remains::Nothing) => {
                tracing::info!(sandbox = %sandbox.display(), "sandbox removed");
                self.succeeded.set(self.succeeded.value() + 1.0);
                self.policy.removed(&container_id);
            }
            Err(error) => {
                tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove sandbox");
                self.failed.set(self.failed.value() + 1.0);
                self.policy.removal_failed(&container_id, self.clock.now());
                collection.failed.insert(container_id);
            }
        }
        self.collections.push_back(collection);
        self.start_turn();
    }
}
