//! The machine that supervises one pool. The scheduler restarts tasks, and this machine starts their actors again.
//!
//! ```text
//!              task runs             address             all actors started
//!   no run ───────────────► greeting ───────► filling ──────────────────────► ready ◄────► disconnected
//!      ▲                                                                                        │
//!      └─── from any state: the task ends, a newer one runs, or the owner gives it up ◄─────────┘
//! ```
//!
//! Callers get the route to a run only when it is ready. The owner gives a run up only while the masters respond, because
//! otherwise its own network may be at fault. `W` is a request that waits for its answer.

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
use crate::error::STOPPED;
use crate::limits::{CONTACT_GAP, MAX_FAILED_STARTS, RETRY_INTERVAL};
use crate::messages::{
    ActorAnswer, ActorChange, ActorId, ActorRequest, ActorSpec, ChangeBatch, Denial, PoolView, RunKey,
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
    /// The result of [`Output::Greet`].
    Greeted {
        run: RunKey,
        address: Result<SocketAddr, String>,
    },
    /// A run has applied a batch.
    Applied {
        run: RunKey,
        serial: u64,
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
        reason: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disconnection {
    Closed,
    /// The connection has been silent for [`SILENCE`](crate::limits::SILENCE).
    Silent,
    /// The host reports that no process listens where the run has listened before.
    Refused,
}

pub(crate) enum Output<W> {
    /// Sends a new run its certificate, and gets its address.
    Greet {
        run: RunKey,
        /// The present version of the view.
        since: u64,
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

/// One index of the pool.
#[derive(Default)]
struct TaskSlot {
    run: Option<TaskRun>,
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

pub(crate) struct PoolSupervisor<W> {
    /// Time after which an unreachable run is given up.
    patience: Duration,
    view: PoolView,
    slots: Vec<TaskSlot>,
    roster: ActorRoster<W>,
    /// The tasks that are no longer used but have not ended. The value is true for those that were ready.
    retired: BTreeMap<TaskId, bool>,
    last_run: u64,
    contact: Option<ContactPeriod>,
    next_tick: Option<Time>,
}

impl<W> PoolSupervisor<W> {
    pub(crate) fn new(job: String, job_number: u64, patience: Duration) -> Self {
        Self {
            patience,
            view: PoolView { version: 1, job, ..PoolView::default() },
            slots: Vec::new(),
            roster: ActorRoster::new(),
            retired: BTreeMap::new(),
            // The runs of an owner that has restarted then have higher numbers than its orphans.
            last_run: job_number << 32,
            contact: None,
            next_tick: None,
        }
    }

    pub(crate) fn view(&self) -> &PoolView {
        &self.view
    }

    /// Returns the tasks that the scheduler must end.
    pub(crate) fn lost_tasks(&self) -> impl Iterator<Item = &TaskId> {
        self.retired.keys()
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
        if self.view.end.is_some() || (self.view.job_version == version && self.view.waiting == waiting) {
            return;
        }
        self.next_tick.get_or_insert(now + RETRY_INTERVAL);
        self.view.job_version = version;
        self.view.waiting = waiting;
        self.resize(size, "the pool has shrunk", out);
    }

    fn end(&mut self, reason: String, out: &mut Vec<Output<W>>) {
        self.resize(0, &reason, out);
        self.view.end.get_or_insert(reason);
        self.next_tick = None;
    }

    fn resize(&mut self, size: u32, reason: &str, out: &mut Vec<Output<W>>) {
        for index in size..self.slots.len() as u32 {
            self.retire(index, out);
            self.expect_task(index, None);
            for id in self.roster.ids_in(index) {
                self.roster.remove(id, reason, out);
            }
        }
        self.slots.resize_with(size as usize, TaskSlot::default);
        self.view.runs.resize(size as usize, None);
        self.publish_failed_start();
    }

    fn follow_task(&mut self, now: Time, id: TaskId, index: u32, stage: TaskStage, out: &mut Vec<Output<W>>) {
        let slot = self.slots.get(index as usize);
        let is_current = slot.and_then(|slot| slot.run.as_ref()).is_some_and(|run| run.task == id);
        let is_wanted = slot.is_some();
        if let Some(slot) = self.slots.get_mut(index as usize) {
            slot.starting.take_if(|starting| *starting == id);
        }
        match stage {
            TaskStage::Ended { has_failed, reason } => {
                if is_current {
                    self.retire(index, out);
                }
                let was_ready = self.retired.remove(&id).unwrap_or(false);
                if is_wanted && has_failed && !was_ready {
                    self.count_failed_start(index, reason, out);
                }
            }
            TaskStage::Unreachable if is_current && self.view.runs[index as usize].is_none() => {
                self.retire(index, out)
            }
            _ if is_current || self.retired.contains_key(&id) => {}
            TaskStage::Starting if is_wanted => self.expect_task(index, Some(id)),
            TaskStage::Running if is_wanted => {
                self.expect_task(index, None);
                self.retire(index, out);
                self.last_run += 1;
                let run = RunKey { index, number: self.last_run };
                let starts = self.roster.specs_in(index).map(ActorChange::Start).collect();
                self.slots[index as usize].run = Some(TaskRun::new(now, run, id.clone(), starts));
                out.push(Output::Greet { run, since: self.view.version, task: id });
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

    /// Stops using the run at an index, if there is one.
    fn retire(&mut self, index: u32, out: &mut Vec<Output<W>>) {
        let Some(run) = self.slots[index as usize].run.take() else { return };
        for id in &run.stopping {
            self.roster.remove(*id, STOPPED, out);
        }
        out.push(Output::Discard(run.key));
        self.retired.insert(run.task.clone(), run.route().is_some());
        self.publish_route(index);
    }

    fn give_up(&mut self, index: u32, reason: String, out: &mut Vec<Output<W>>) {
        out.push(Output::Note(format!("replacing task {index}: {reason}")));
        self.count_failed_start(index, reason, out);
        self.retire(index, out);
    }

    fn count_failed_start(&mut self, index: u32, reason: String, out: &mut Vec<Output<W>>) {
        // The report can arrive after the replacement is ready.
        if self.view.runs[index as usize].is_some() {
            return;
        }
        let slot = &mut self.slots[index as usize];
        slot.failed_starts = slot.failed_starts.saturating_add(1);
        slot.last_failure = format!("task {index} of the pool {} cannot start: {reason}", self.view.job);
        if slot.failed_starts >= MAX_FAILED_STARTS {
            // The program waits for these actors, and one of them may be the cause.
            for id in self.roster.never_started_in(index) {
                self.roster.remove(id, &slot.last_failure, out);
                if let Some(run) = &mut slot.run {
                    run.push(ActorChange::Stop(id));
                }
            }
        }
        self.publish_failed_start();
    }

    fn publish_failed_start(&mut self) {
        let failing = self.slots.iter().find(|slot| slot.failed_starts >= MAX_FAILED_STARTS);
        self.view.failed_start = failing.map(|slot| slot.last_failure.clone());
        self.view.version += 1;
    }

    fn publish_route(&mut self, index: u32) {
        let slot = &mut self.slots[index as usize];
        let route = slot.run.as_ref().and_then(TaskRun::route);
        if std::mem::replace(&mut self.view.runs[index as usize], route) != route {
            slot.failed_starts = 0;
            self.publish_failed_start();
        }
    }

    fn run_mut(&mut self, key: RunKey) -> Option<&mut TaskRun> {
        self.slots.get_mut(key.index as usize)?.run.as_mut().filter(|run| run.key == key)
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
                out.extend(run.next_update(now));
            }
            Err(reason) => self.give_up(key.index, reason, out),
        }
    }

    fn applied(&mut self, now: Time, key: RunKey, serial: u64, out: &mut Vec<Output<W>>) {
        let Some(run) = self.run_mut(key) else { return };
        let was_disconnected = run.route().is_some_and(|route| !route.is_connected);
        let Some(changes) = run.confirm(now, serial) else { return };
        out.extend(run.next_update(now));
        if was_disconnected {
            out.push(Output::Note(format!(
                "task {} is connected again; messages in transit may be lost",
                key.index
            )));
        }
        self.publish_route(key.index);
        for change in changes {
            if let ActorChange::Start(spec) = change {
                self.roster.confirm_start(spec.id, self.view.version, out);
            }
        }
    }

    fn disconnected(&mut self, now: Time, key: RunKey, cause: Disconnection) {
        if let Some(run) = self.run_mut(key) {
            run.disconnect(now, cause);
            self.publish_route(key.index);
        }
    }

    fn request(&mut self, now: Time, request: ActorRequest, waiter: W, out: &mut Vec<Output<W>>) {
        match request {
            ActorRequest::Start { spec, index } => {
                let id = spec.id;
                match self.start_actor(now, spec, index, out) {
                    Ok(()) => self.roster.await_start(id, waiter, out),
                    Err(denial) => out.push(Output::Answer(waiter, Err(denial))),
                }
            }
            ActorRequest::Find { name, kind } => self.roster.find(&name, kind, waiter, out),
            ActorRequest::Stop(id) => {
                self.stop_actor(now, id, out);
                self.roster.await_end(id, waiter, out);
            }
            ActorRequest::Ended(id) => {
                self.actor_ended(id, out);
                out.push(Output::Answer(waiter, Ok(None)));
            }
            ActorRequest::AwaitEnd(id) => self.roster.await_end(id, waiter, out),
        }
    }

    fn start_actor(
        &mut self,
        now: Time,
        spec: ActorSpec,
        index: Option<u32>,
        out: &mut Vec<Output<W>>,
    ) -> Result<(), Denial> {
        if let Some(reason) = &self.view.end {
            return Err(Denial::Ended(reason.clone()));
        }
        if self.roster.index_of(spec.id).is_some() {
            return Ok(());
        }
        let size = self.slots.len() as u32;
        let is_down = |index: u32| self.view.runs[index as usize].is_none_or(|route| !route.is_connected);
        let emptiest = || (0..size).min_by_key(|index| (is_down(*index), self.roster.count_in(*index)));
        let index = index.or_else(emptiest).unwrap_or(0);
        let Some(slot) = self.slots.get_mut(index as usize) else {
            return Err(Denial::Invalid(format!(
                "the pool {} has no task {index}; its size is {size}",
                self.view.job
            )));
        };
        self.roster.add(spec.clone(), index)?;
        if let Some(run) = &mut slot.run {
            run.push(ActorChange::Start(spec));
            out.extend(run.next_update(now));
        }
        Ok(())
    }

    fn actor_ended(&mut self, id: ActorId, out: &mut Vec<Output<W>>) {
        let Some(index) = self.roster.index_of(id) else { return };
        // The report may come from an earlier run, and may overtake the confirmation of the start.
        if let Some(run) = &mut self.slots[index as usize].run
            && !run.stopping.remove(&id)
        {
            run.push(ActorChange::Stop(id));
        }
        self.roster.confirm_start(id, self.view.version, out);
        self.roster.remove(id, STOPPED, out);
    }

    fn stop_actor(&mut self, now: Time, id: ActorId, out: &mut Vec<Output<W>>) {
        let Some(index) = self.roster.index_of(id) else { return };
        match &mut self.slots[index as usize].run {
            Some(run) => {
                run.stopping.insert(id);
                run.push(ActorChange::Stop(id));
                out.extend(run.next_update(now));
            }
            None => self.roster.remove(id, STOPPED, out),
        }
    }
}

impl<W> Machine for PoolSupervisor<W> {
    type Input = Input<W>;
    type Output = Output<W>;

    fn handle(&mut self, now: Time, input: Input<W>, out: &mut Vec<Output<W>>) {
        match input {
            Input::Job { version, size, waiting } => self.follow_job(now, version, size, waiting, out),
            Input::JobEnded(reason) => self.end(reason, out),
            Input::Task { id, index, stage } => self.follow_task(now, id, index, stage, out),
            Input::Greeted { run, address } => self.greeted(now, run, address, out),
            Input::Applied { run, serial } => self.applied(now, run, serial, out),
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
        let has_network = contact.is_some_and(|contact| now.since(contact.since) >= self.patience);
        for index in 0..self.slots.len() as u32 {
            let Some(run) = &mut self.slots[index as usize].run else { continue };
            if contact.is_some() && run.is_gone(now) {
                self.give_up(index, "its process has ended".to_owned(), out);
            } else if has_network && run.outage_length(now).is_some_and(|length| length >= self.patience) {
                self.give_up(index, "it does not respond".to_owned(), out);
            } else {
                out.extend(run.next_update(now));
            }
        }
    }

    fn check(&self) {
        let routes: Vec<_> =
            self.slots.iter().map(|slot| slot.run.as_ref().and_then(TaskRun::route)).collect();
        assert_eq!(routes, self.view.runs, "the view is outdated");
        for run in self.slots.iter().filter_map(|slot| slot.run.as_ref()) {
            assert!(!self.retired.contains_key(&run.task), "{} is used, and also given up", run.task);
        }
        self.roster.check(self.slots.len() as u32);
    }
}
