//! The time for which batch tasks may run without contact with the masters. Not in Mesos.
//!
//! A leader replaces the batch tasks of an agent that has missed its pings. If that agent is only cut off, two attempts would
//! write the same files. So each ping renews a *lease* for two thirds of the master's timeout, and the agent passes that lease
//! on to the executors. An executor pauses its task when the lease ends, also if the agent has died or hangs, and continues
//! only with the scheduler's consent: see `executor/src/core/lease.rs`.
//!
//! While most masters are stopped or have no leader, nobody can replace a task, and a new leader counts the timeout from its
//! own start. The agent then renews the lease by itself.

use std::collections::BTreeSet;
use std::time::Duration;

use libactor::{Pid, Time};
use protocol::messages::ExecutorEvent;
use protocol::task::TaskOrder;
use protocol::{TaskId, TaskSpec, TaskState};

use super::Output;
use super::limits::{DEFAULT_LEASE, MIN_LEASE};
use super::parts::Timer;
use super::state::Agent;
use super::tasks::launch_event;

/// Number of renewals within the length of a lease while the masters have no leader.
const LEADERLESS_RENEWALS: u32 = 5;

/// The lease of an agent.
#[derive(Clone, Debug, Default)]
pub(super) struct AgentLease {
    /// Absent until this process has had a lease.
    until: Option<Time>,
    /// The tasks that had not started when the last gap between two leases ended. They may have been replaced in it.
    doubted: BTreeSet<TaskId>,
}

fn lease_message(to: &Pid, remaining: Duration) -> Output {
    Output::ToExecutor {
        to: to.clone(),
        event: ExecutorEvent::Message(TaskOrder::Lease(remaining).to_message()),
    }
}

impl AgentLease {
    /// Returns the message that passes the rest of the lease on to an executor.
    fn grant(&self, now: Time, to: &Pid) -> Option<Output> {
        Some(lease_message(to, self.until?.since(now)))
    }

    fn has_ended(&self, now: Time) -> bool {
        self.until.is_some_and(|until| until <= now)
    }

    /// Sends a task to its executor, with the lease if the task needs one. A task that gets its lease only after its launch
    /// starts in a pause, so the scheduler decides whether it runs.
    pub(super) fn launch(
        &self,
        now: Time,
        to: &Pid,
        task: TaskSpec,
        switches_user: bool,
        out: &mut Vec<Output>,
    ) {
        let first = task.containers().first().filter(|first| first.supervision.needs_lease);
        let is_doubted = first.is_some_and(|first| self.doubted.contains(&first.task_id));
        let mut grant = first.and_then(|_| self.grant(now, to));
        out.extend(if is_doubted { Some(lease_message(to, Duration::ZERO)) } else { grant.take() });
        out.push(Output::ToExecutor { to: to.clone(), event: launch_event(task, switches_user) });
        out.extend(grant);
    }
}

impl Agent {
    fn lease_length(&self) -> Duration {
        let timeout = self.registration.ping_timeout();
        if timeout.is_zero() { DEFAULT_LEASE } else { (timeout / 3 * 2).max(MIN_LEASE) }
    }

    /// Starts the lease anew, and sends it to the executors that need it.
    pub(super) fn renew_lease(&mut self, now: Time, out: &mut Vec<Output>) {
        if self.lease.until.is_none() || self.lease.has_ended(now) {
            let tasks = self.frameworks().values().flat_map(|framework| framework.tasks.values());
            let waiting =
                tasks.filter(|task| task.supervision.needs_lease && task.state == TaskState::Staging);
            self.lease.doubted = waiting.map(|task| task.task_id.clone()).collect();
        }
        self.lease.until = Some(now + self.lease_length());
        let mut holders = BTreeSet::new();
        for framework in self.frameworks().values() {
            let tasks = framework.tasks.values().filter(|task| task.supervision.needs_lease);
            holders.extend(tasks.filter_map(|task| framework.executors.get(&task.executor_id)?.state.pid()));
        }
        out.extend(holders.into_iter().filter_map(|to| self.lease.grant(now, to)));
    }

    /// Sends the lease to an executor that has missed the renewals while it was disconnected.
    pub(super) fn repeat_lease(&self, now: Time, to: &Pid, out: &mut Vec<Output>) {
        let container_id = self.workloads.subscribers().get(to);
        let Some((framework_id, executor_id)) =
            container_id.and_then(|id| self.workloads.containers().get(id))
        else {
            return;
        };
        let mut tasks = self.frameworks()[framework_id].tasks.values();
        if tasks.any(|task| task.executor_id == *executor_id && task.supervision.needs_lease) {
            out.extend(self.lease.grant(now, to));
        }
    }

    pub(super) fn leaderless_changed(&mut self, now: Time, is_leaderless: bool, out: &mut Vec<Output>) {
        if is_leaderless {
            self.renew_leaderless_lease(now, out);
        } else {
            self.timers.cancel(&Timer::LeaderlessLease);
        }
    }

    pub(super) fn renew_leaderless_lease(&mut self, now: Time, out: &mut Vec<Output>) {
        // After the end of the lease, the tasks wait for a leader anyway.
        if !self.lease.has_ended(now) {
            self.renew_lease(now, out);
            self.timers.set(Timer::LeaderlessLease, now + self.lease_length() / LEADERLESS_RENEWALS);
        }
    }
}
