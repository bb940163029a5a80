//! The machine that supervises one pool. The scheduler restarts tasks, and this machine starts their actors again.
//!
//! ```text
//!              task runs             address             all actors started
//!   no run ───────────────► greeting ───────► filling ──────────────────────► ready ◄────► disconnected
//!      ▲                                                                        │ planned end
//!      ├─── its actors have finished ◄─────────────────────────────────────── ending
//!      ├─── from any state: its process has ended
//!      └─── its actors have paused ◄─── fenced ◄─── from any state: the owner gives it up
//! ```
//!
//! An actor belongs to one run, until that run certainly starts no further handler. Meanwhile, its task can have a newer run.
//!
//! Callers get the route to a run only when it is ready. The owner gives a run up only while the masters respond, because
//! otherwise its own network may be at fault. `W` is a request that waits for its answer.
//!
//! The machine has the initial state of each actor, and sends all of them to each new run of their task. It then
//! publishes the run's address in the pool's *view*, of which each calling process has a copy. So a restart changes
//! one entry of the view, however many actors exist.
//!
//! A panic needs no owner: `Node::supervise_in_place` replaces the state, and keeps the mailbox. With a new mailbox,
//! one panic would fail the requests of all callers.
//!
//! # An actor has one copy
//! The supervisor gives an actor to another run only if the old one has confirmed its end, its agent has reported its
//! exit, or its permission to run has expired. A refused connection is no proof, because a firewall can cause one.
//!
//! A run answers each heartbeat with the uptime of its host. The next heartbeat allows it to run until that reading
//! plus 14 seconds, and the owner waits 15 seconds from the arrival of the answer. So neither a delayed heartbeat nor
//! different clocks extend the permission. Each actor reads the clock before each handler.
//!
//! The masters have no part in this. Only the owner replaces actors, and a task that reaches the masters cannot
//! conclude that its owner has not given it up.

mod placement;
mod roster;
mod run;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use libactor::{Machine, Time};
use protocol::TaskId;

use self::roster::ActorRoster;
use self::run::TaskRun;
use crate::limits::{CONTACT_GAP, LAST_OUTAGE, MAX_FAILED_STARTS, MIN_FENCE, RETRY_INTERVAL};
use crate::messages::{
    ActorAnswer, ActorChange, ActorRequest, ChangeBatch, EndingRun, PoolView, RUN_BITS, RunFate, RunKey,
    RunRoute,
};

pub(crate) enum Input<W> {
    /// The masters have responded with the state of the job.
    Job {
        version: u64,
        size: u32,
        waiting: Option<String>,
    },
    /// The job has ended for this reason, or is being stopped.
    JobEnded(String),
    /// The scheduler reports a task. New tasks appear in the order of their launches, and reports may repeat.
    Task {
        id: TaskId,
        index: u32,
        stage: TaskStage,
    },
    /// The program no longer needs a task, and has ended its work there.
    Release(TaskId),
    /// The result of [`Output::Greet`].
    Greeted {
        run: RunKey,
        address: Result<SocketAddr, String>,
    },
    /// A run has applied a batch.
    Applied {
        run: RunKey,
        serial: u64,
        /// The clock of the run's host when it responded.
        uptime: Duration,
    },
    /// An actor may not have saved its state at the end of the pool.
    EndFailed(String),
    /// The orderly end of a run is over.
    Drained {
        run: RunKey,
        /// Whether the run has confirmed that it starts no further handler.
        is_confirmed: bool,
    },
    /// The connection to a run has ended, or could not be opened.
    Disconnected {
        run: RunKey,
        cause: Disconnection,
    },
    Request {
        request: ActorRequest,
        waiter: W,
    },
}

#[derive(Clone, Debug)]
pub(crate) enum TaskStage {
    Starting,
    Running,
    /// The masters cannot reach its agent. The owner may still reach the task.
    Unreachable,
    Ended {
        has_failed: bool,
        /// Whether its agent has reported the end. Otherwise, the process may continue.
        is_confirmed: bool,
        reason: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disconnection {
    Closed,
    /// The connection has been silent for [`SILENCE`](crate::limits::SILENCE).
    Silent,
    /// The host reports that no process listens where the run has listened before. A firewall can do the same.
    Refused,
}

pub(crate) enum Output<W> {
    /// Sends a new run its certificate, and gets its address.
    Greet {
        run: RunKey,
        task: TaskId,
    },
    /// Links to a run, and sends it a batch.
    Update {
        run: RunKey,
        address: SocketAddr,
        batch: ChangeBatch,
    },
    /// Closes the connections to a run, and revokes its certificate.
    Discard(RunKey),
    Answer(W, ActorAnswer),
    /// Prints a line for the user.
    Note(String),
}

/// The supervisor's use of a task that has been running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TaskUse {
    Ready(RunRoute),
    /// The task is no longer used, but may still start handlers.
    Fenced,
    /// The task is given up for this reason, and starts no further handler. The masters have not reported its end.
    Abandoned(String),
}

pub(crate) type TaskUses = BTreeMap<TaskId, TaskUse>;

/// One index of the pool.
#[derive(Default)]
struct TaskSlot {
    run: Option<TaskRun>,
    /// The time since which the index has had no ready run, as the ticks have seen it.
    vacant_since: Option<Time>,
    /// The newest task, until it runs.
    starting: Option<TaskId>,
    /// Number of tasks in a row that have failed before they were ready.
    failed_starts: u32,
    last_failure: String,
}

/// A period in which the masters have kept responding.
#[derive(Clone, Copy)]
struct ContactPeriod {
    since: Time,
    last: Time,
}

/// A run that was given up, and whose actors may not have paused yet.
struct FencedRun {
    task: TaskId,
    until: Time,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct SupervisionRules {
    /// Time after which an unreachable run is given up.
    pub(crate) patience: Duration,
    /// Time for an orderly end.
    pub(crate) grace: Duration,
    pub(crate) is_gang: bool,
}

impl SupervisionRules {
    /// Returns the time after the last response of a run at which its actors may start elsewhere.
    fn fence(self) -> Duration {
        self.patience.max(MIN_FENCE)
    }

    /// Returns the time after a response for which the actors of a run continue. It allows for clocks of different speeds.
    pub(crate) fn active_for(self) -> Duration {
        self.fence() - self.fence() / 15
    }
}

pub(crate) struct PoolSupervisor<W> {
    rules: SupervisionRules,
    view: PoolView,
    slots: Vec<TaskSlot>,
    ending: BTreeMap<RunKey, TaskRun>,
    fenced: BTreeMap<RunKey, FencedRun>,
    /// The reason for the end of the pool. The view gets it after the last run has ended.
    end: Option<String>,
    roster: ActorRoster<W>,
    /// The tasks that are no longer used but have not ended. The value is true for those that were ready.
    retired: BTreeMap<TaskId, bool>,
    /// The reasons why some of those were given up, although their processes may be alive.
    abandoned: BTreeMap<TaskId, String>,
    last_run: u64,
    contact: Option<ContactPeriod>,
    next_tick: Option<Time>,
}

impl<W> PoolSupervisor<W> {
    pub(crate) fn new(job: String, job_number: u64, rules: SupervisionRules) -> Self {
        Self {
            rules,
            view: PoolView { version: 1, job, grace: rules.grace, ..PoolView::default() },
            slots: Vec::new(),
            ending: BTreeMap::new(),
            fenced: BTreeMap::new(),
            end: None,
            roster: ActorRoster::new(),
            retired: BTreeMap::new(),
            abandoned: BTreeMap::new(),
            // The runs of an owner that has restarted then have higher numbers than its orphans.
            last_run: job_number << RUN_BITS,
            contact: None,
            next_tick: None,
        }
    }

    pub(crate) fn view(&self) -> &PoolView {
        &self.view
    }

    /// Returns the tasks that the scheduler must end.
    pub(crate) fn lost_tasks(&self) -> impl Iterator<Item = &TaskId> {
        // The scheduler would replace the tasks of a job that is about to be stopped.
        self.retired.keys().filter(|_| self.end.is_none())
    }

    /// Returns the state of the tasks. It changes only together with the version of the view.
    pub(crate) fn task_uses(&self) -> TaskUses {
        let abandoned =
            self.abandoned.iter().map(|(task, why)| (task.clone(), TaskUse::Abandoned(why.clone())));
        let fenced = self.fenced.values().map(|run| (run.task.clone(), TaskUse::Fenced));
        let ready = self.runs().filter_map(|run| Some((run.task.clone(), TaskUse::Ready(run.route()?))));
        let mut uses = TaskUses::new();
        uses.extend(abandoned.chain(fenced).chain(ready));
        uses
    }

    fn follow_job(
        &mut self,
        now: Time,
        version: u64,
        size: u32,
        waiting: Option<String>,
        out: &mut Vec<Output<W>>,
    ) {
        let unbroken = self.contact.filter(|contact| now < contact.last + CONTACT_GAP);
        self.contact =
            Some(ContactPeriod { since: unbroken.map_or(now, |contact| contact.since), last: now });
        let is_known = self.view.job_version == version && self.slots.len() == size as usize;
        if self.end.is_some() || (is_known && self.view.waiting == waiting) {
            return;
        }
        self.next_tick.get_or_insert(now + RETRY_INTERVAL);
        self.view.job_version = version;
        self.view.waiting = waiting;
        self.resize(now, size, out);
    }

    fn end(&mut self, now: Time, reason: String, out: &mut Vec<Output<W>>) {
        self.end.get_or_insert(reason);
        self.resize(now, 0, out);
        self.lift_fences(now, |_| true, out);
    }

    fn resize(&mut self, now: Time, size: u32, out: &mut Vec<Output<W>>) {
        let removed = size..self.slots.len() as u32;
        for index in removed.clone() {
            self.begin_end(now, index, out);
            self.expect_task(index, None);
        }
        let fate = if size == 0 { RunFate::PoolEnds } else { RunFate::Removed };
        for run in self.ending.values_mut().filter(|run| run.key.index >= size) {
            run.fate = run.fate.max(Some(fate));
        }
        self.slots.resize_with(size as usize, TaskSlot::default);
        self.view.runs.resize(size as usize, None);
        self.publish();
        for index in removed {
            self.place_actors(now, index, out);
        }
    }

    fn follow_task(&mut self, now: Time, id: TaskId, index: u32, stage: TaskStage, out: &mut Vec<Output<W>>) {
        let slot = self.slots.get(index as usize);
        let is_current = slot.and_then(|slot| slot.run.as_ref()).is_some_and(|run| run.task == id);
        let is_wanted = slot.is_some();
        let used = slot.and_then(|slot| slot.run.as_ref()).into_iter().chain(self.ending.values());
        let key = used.filter(|run| run.task == id).map(|run| run.key).next();
        if let Some(slot) = self.slots.get_mut(index as usize) {
            slot.starting.take_if(|starting| *starting == id);
        }
        match stage {
            TaskStage::Ended { has_failed, is_confirmed, reason } => {
                if let Some(key) = key {
                    self.retire(now, key, out);
                }
                self.lift_fences(now, |fenced| is_confirmed && fenced.task == id, out);
                self.abandoned.remove(&id);
                let was_ready = self.retired.remove(&id).unwrap_or(false);
                if has_failed && !was_ready {
                    self.count_failed_start(now, index, reason, out);
                }
            }
            TaskStage::Unreachable if is_current && self.view.runs[index as usize].is_none() => {
                self.begin_end(now, index, out)
            }
            _ if key.is_some() || self.retired.contains_key(&id) => {}
            TaskStage::Starting if is_wanted => self.expect_task(index, Some(id)),
            TaskStage::Running if is_wanted => {
                self.expect_task(index, None);
                self.begin_end(now, index, out);
                self.last_run += 1;
                let run = RunKey { index, number: self.last_run };
                self.slots[index as usize].run = Some(TaskRun::new(now, run, id.clone()));
                out.push(Output::Greet { run, task: id });
                self.place_actors(now, index, out);
            }
            TaskStage::Starting | TaskStage::Running | TaskStage::Unreachable => {
                self.retired.insert(id, false);
            }
        }
    }

    /// Gives up an older task that has not started yet, because it would later displace a newer one.
    fn expect_task(&mut self, index: u32, newer: Option<TaskId>) {
        if let Some(older) = std::mem::replace(&mut self.slots[index as usize].starting, newer) {
            self.retired.insert(older, false);
        }
    }

    fn release_task(&mut self, now: Time, task: TaskId, out: &mut Vec<Output<W>>) {
        let used = self.runs().find(|run| run.task == task).map(|run| run.key);
        if let Some(key) = used {
            self.retire(now, key, out);
        }
        for slot in &mut self.slots {
            if let Some(starting) = slot.starting.take_if(|starting| *starting == task) {
                self.retired.insert(starting, false);
            }
        }
    }

    /// Frees an index for another run. A present run that is ready gets an orderly end.
    fn begin_end(&mut self, now: Time, index: u32, out: &mut Vec<Output<W>>) {
        let Some(mut run) = self.slots[index as usize].run.take() else { return };
        let key = run.key;
        let is_ready = run.route().is_some();
        run.fate = Some(RunFate::Replaced);
        self.ending.insert(key, run);
        if is_ready { self.publish_route(key) } else { self.retire(now, key, out) }
    }

    /// Stops using a run. Its actors stay with it until they have certainly paused.
    fn retire(&mut self, now: Time, key: RunKey, out: &mut Vec<Output<W>>) {
        let current =
            self.slots.get_mut(key.index as usize).and_then(|slot| slot.run.take_if(|run| run.key == key));
        let Some(run) = current.or_else(|| self.ending.remove(&key)) else { return };
        out.push(Output::Discard(key));
        if self.end.is_some() && !run.is_dead && run.route().is_some() {
            self.view.failed_end.get_or_insert_with(|| format!("task {} was lost during its end", key.index));
        }
        self.retired.insert(run.task.clone(), run.route().is_some());
        self.roster.withdraw_places(key);
        self.publish_route(key);
        if run.is_dead || run.address.is_none() || self.end.is_some() {
            self.release(now, key, out);
        } else {
            self.fenced
                .insert(key, FencedRun { task: run.task, until: run.responded_at + self.rules.fence() });
        }
    }

    fn lift_fences(&mut self, now: Time, is_over: impl Fn(&FencedRun) -> bool, out: &mut Vec<Output<W>>) {
        let over: Vec<RunKey> =
            self.fenced.iter().filter(|(_, fenced)| is_over(fenced)).map(|(key, _)| *key).collect();
        for key in over {
            self.fenced.remove(&key);
            self.release(now, key, out);
        }
    }

    fn release(&mut self, now: Time, key: RunKey, out: &mut Vec<Output<W>>) {
        // The next place of each actor must have a higher version than its last one.
        self.publish();
        self.roster.release(key, out);
        self.place_actors(now, key.index, out);
    }

    fn drained(&mut self, now: Time, key: RunKey, is_confirmed: bool, out: &mut Vec<Output<W>>) {
        if let Some(run) = self.ending.get_mut(&key) {
            run.is_dead |= is_confirmed;
            self.retire(now, key, out);
        }
    }

    /// Gives up a run whose process may be alive.
    fn abandon(&mut self, now: Time, key: RunKey, reason: String, out: &mut Vec<Output<W>>) {
        if let Some(task) = self.run_mut(key).map(|run| run.task.clone()) {
            self.abandoned.insert(task, reason.clone());
        }
        self.give_up(now, key, reason, out);
    }

    fn give_up(&mut self, now: Time, key: RunKey, reason: String, out: &mut Vec<Output<W>>) {
        if self.ending.contains_key(&key) {
            out.push(Output::Note(format!("task {} has no orderly end: {reason}", key.index)));
        } else {
            out.push(Output::Note(format!("replacing task {}: {reason}", key.index)));
            self.count_failed_start(now, key.index, reason, out);
        }
        self.retire(now, key, out);
    }

    fn count_failed_start(&mut self, now: Time, index: u32, reason: String, out: &mut Vec<Output<W>>) {
        // The report can arrive after the replacement is ready.
        if self.view.runs.get(index as usize) != Some(&None) {
            return;
        }
        let failure = format!("task {index} of the pool {} cannot start: {reason}", self.view.job);
        let slot = &mut self.slots[index as usize];
        slot.failed_starts = slot.failed_starts.saturating_add(1);
        slot.last_failure.clone_from(&failure);
        if slot.failed_starts >= MAX_FAILED_STARTS {
            // The program waits for these actors, and one of them may be the cause.
            for id in self.roster.never_started_in(index) {
                self.roster.deny(id, &failure, out);
                self.stop_actor(now, id, out);
            }
        }
        self.publish();
    }

    fn publish(&mut self) {
        let failing = self.slots.iter().find(|slot| slot.failed_starts >= MAX_FAILED_STARTS);
        self.view.failed_start = failing.map(|slot| slot.last_failure.clone());
        self.view.ending = self.ending_runs();
        self.view.end = self.end.clone().filter(|_| self.slots.is_empty() && self.ending.is_empty());
        self.view.version += 1;
    }

    fn ending_runs(&self) -> BTreeMap<RunKey, EndingRun> {
        self.ending
            .values()
            .filter_map(|run| Some((run.key, EndingRun { route: run.route()?, fate: run.fate? })))
            .collect()
    }

    fn publish_route(&mut self, key: RunKey) {
        let published = self.view.ending.get(&key).map(|ending| ending.route);
        let mut is_changed = published != self.ending.get(&key).and_then(TaskRun::route);
        if let Some(slot) = self.slots.get_mut(key.index as usize) {
            let route = slot.run.as_ref().and_then(TaskRun::route);
            if std::mem::replace(&mut self.view.runs[key.index as usize], route) != route {
                slot.failed_starts = 0;
                slot.vacant_since = None;
                is_changed = true;
            }
        }
        if is_changed {
            self.publish();
        }
    }

    fn run_mut(&mut self, key: RunKey) -> Option<&mut TaskRun> {
        let current = self.slots.get_mut(key.index as usize).and_then(|slot| slot.run.as_mut());
        current.filter(|run| run.key == key).or_else(|| self.ending.get_mut(&key))
    }

    fn runs(&self) -> impl Iterator<Item = &TaskRun> {
        self.slots.iter().filter_map(|slot| slot.run.as_ref()).chain(self.ending.values())
    }

    fn greeted(
        &mut self,
        now: Time,
        key: RunKey,
        address: Result<SocketAddr, String>,
        out: &mut Vec<Output<W>>,
    ) {
        let Some(run) = self.run_mut(key) else { return };
        match address {
            Ok(address) => {
                run.address = Some(address);
                run.responded_at = now;
                out.extend(run.next_update(now));
            }
            Err(reason) => self.abandon(now, key, reason, out),
        }
    }

    fn applied(&mut self, now: Time, key: RunKey, serial: u64, uptime: Duration, out: &mut Vec<Output<W>>) {
        let active_until = uptime.saturating_add(self.rules.active_for());
        let Some(run) = self.run_mut(key) else { return };
        let was_disconnected = run.route().is_some_and(|route| !route.is_connected);
        let Some(changes) = run.confirm(now, serial, active_until) else { return };
        out.extend(run.next_update(now));
        if was_disconnected {
            out.push(Output::Note(format!(
                "task {} is connected again; messages in transit may be lost",
                key.index
            )));
        }
        self.publish_route(key);
        for change in changes {
            if let ActorChange::Start(spec) = change {
                self.roster.confirm_start(spec.id, self.view.version, out);
            }
        }
    }

    fn disconnected(&mut self, now: Time, key: RunKey, cause: Disconnection) {
        if let Some(run) = self.run_mut(key) {
            run.disconnect(now, cause);
            self.publish_route(key);
        }
    }

    fn terminating(&mut self, now: Time, key: RunKey, out: &mut Vec<Output<W>>) {
        if self.run_mut(key).is_some_and(|run| run.fate.is_none()) {
            self.begin_end(now, key.index, out);
        }
    }
}

impl<W> Machine for PoolSupervisor<W> {
    type Input = Input<W>;
    type Output = Output<W>;

    fn handle(&mut self, now: Time, input: Input<W>, out: &mut Vec<Output<W>>) {
        match input {
            Input::Job { version, size, waiting } => self.follow_job(now, version, size, waiting, out),
            Input::JobEnded(reason) => self.end(now, reason, out),
            Input::Task { id, index, stage } => self.follow_task(now, id, index, stage, out),
            Input::Release(task) => self.release_task(now, task, out),
            Input::Greeted { run, address } => self.greeted(now, run, address, out),
            Input::Applied { run, serial, uptime } => self.applied(now, run, serial, uptime, out),
            Input::EndFailed(reason) => {
                self.view.failed_end.get_or_insert(reason);
                self.publish();
            }
            Input::Drained { run, is_confirmed } => self.drained(now, run, is_confirmed, out),
            Input::Disconnected { run, cause } => self.disconnected(now, run, cause),
            Input::Request { request, waiter } => self.request(now, request, waiter, out),
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.next_tick
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output<W>>) {
        if self.next_tick.is_none_or(|due| now < due) {
            return;
        }
        self.next_tick = Some(now + RETRY_INTERVAL);
        let contact = self.contact.filter(|contact| now < contact.last + CONTACT_GAP);
        let is_over = self.end.is_some();
        let patience = if is_over { LAST_OUTAGE } else { self.rules.patience };
        let has_network = is_over || contact.is_some_and(|contact| now.since(contact.since) >= patience);
        for key in self.runs().map(|run| run.key).collect::<Vec<_>>() {
            let Some(run) = self.run_mut(key) else { continue };
            if (is_over || contact.is_some()) && run.is_gone(now) {
                self.give_up(now, key, "its process has ended".to_owned(), out);
            } else if has_network && run.outage_length(now).is_some_and(|length| length >= patience) {
                self.abandon(now, key, "it does not respond".to_owned(), out);
            } else {
                out.extend(run.next_update(now));
            }
        }
        self.lift_fences(now, |fenced| fenced.until <= now, out);
        self.move_stranded_actors(now, out);
    }

    fn check(&self) {
        let routes: Vec<_> =
            self.slots.iter().map(|slot| slot.run.as_ref().and_then(TaskRun::route)).collect();
        assert_eq!(routes, self.view.runs, "the view is outdated");
        assert_eq!(self.ending_runs(), self.view.ending, "the view is outdated");
        for run in self.runs() {
            assert!(!self.retired.contains_key(&run.task), "{} is used, and also given up", run.task);
        }
        self.roster.check(self.slots.len() as u32);
    }
}
