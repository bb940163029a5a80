//! The step at which each launch, update and teardown is, and the deadlines of these steps.
//!
//! A step that exceeds its deadline is *overdue*, and becomes a condition of the host. If the step can be abandoned, the
//! launch also fails, so that its task can run elsewhere. Other steps may have devices, volumes or processes, which
//! nobody else may get before they have ended.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

pub(crate) use agent_base::interface::ContainerStep;
use libactor::sync::lock;
use libactor::{Clock, Time};
use protocol::ContainerId;
use protocol::notation::Span;

use super::control::Control;
use super::error::StartError;

/// Default time after which a step that normally takes milliseconds is overdue. Not in Mesos.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A step that is in progress.
#[derive(Clone, Copy)]
pub(super) struct StartedStep {
    step: ContainerStep,
    at: Time,
}

#[derive(Default)]
struct StepTable {
    of_containers: BTreeMap<ContainerId, StartedStep>,
    /// The steps of threads, which may outlast their containers.
    of_threads: Vec<Weak<StartedStep>>,
    /// The time at which each step has last been abandoned.
    abandoned: BTreeMap<ContainerStep, Time>,
}

/// The containers that are starting, changing or ending.
pub(super) struct PendingSteps {
    table: Mutex<StepTable>,
    timeout: Duration,
    clock: Clock,
}

impl PendingSteps {
    pub(super) fn new(timeout: Duration, clock: Clock) -> Self {
        Self { table: Mutex::default(), timeout, clock }
    }

    /// Replaces the previous step of a container.
    pub(super) fn enter(&self, container_id: &ContainerId, step: ContainerStep) {
        let started = StartedStep { step, at: self.clock.now() };
        lock(&self.table).of_containers.insert(container_id.clone(), started);
    }

    /// Records that a container runs, or is removed.
    pub(super) fn finish(&self, container_id: &ContainerId) {
        lock(&self.table).of_containers.remove(container_id);
    }

    /// Records the step of a thread, until the result is dropped.
    pub(super) fn track_thread(&self, step: ContainerStep) -> Arc<StartedStep> {
        let started = Arc::new(StartedStep { step, at: self.clock.now() });
        let mut table = lock(&self.table);
        table.of_threads.retain(|other| other.strong_count() > 0);
        table.of_threads.push(Arc::downgrade(&started));
        started
    }

    /// Runs a step of a launch that is cancel safe. `object` names the user or the path that the step concerns.
    ///
    /// # Errors
    /// The step fails or is overdue, or the container is killed.
    pub(super) async fn run<T>(
        &self,
        container_id: &ContainerId,
        step: ContainerStep,
        object: &str,
        control: &Control,
        work: impl Future<Output = Result<T, StartError>>,
    ) -> Result<T, StartError> {
        self.enter(container_id, step);
        let timeout = step.timeout(self.timeout).expect("the step must have a deadline");
        tokio::select! {
            biased;
            () = control.must_kill() => Err(StartError::Killed),
            outcome = work => outcome,
            () = self.clock.sleep(timeout) => {
                lock(&self.table).abandoned.insert(step, self.clock.now());
                Err(StartError::Overdue { step, object: object.to_owned(), timeout: Span(timeout) })
            }
        }
    }

    /// Describes the overdue steps. An abandoned one counts for another timeout, in which the next launch can confirm it.
    pub(super) fn overdue(&self) -> Option<String> {
        let now = self.clock.now();
        let table = lock(&self.table);
        let mut overdue = BTreeMap::new();
        let of_threads = table.of_threads.iter().filter_map(|started| Some(*started.upgrade()?));
        for StartedStep { step, at } in table.of_containers.values().copied().chain(of_threads) {
            if let Some(timeout) = step.timeout(self.timeout).filter(|timeout| now.since(at) >= *timeout) {
                overdue.insert(step, timeout);
            }
        }
        for (step, at) in &table.abandoned {
            if now.since(*at) < self.timeout {
                overdue.insert(*step, self.timeout);
            }
        }
        let describe = |(step, timeout)| format!("{step} has taken more than {}", Span(timeout));
        let reasons = Vec::from_iter(overdue.into_iter().map(describe));
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    pub(super) fn list(&self) -> BTreeMap<ContainerId, ContainerStep> {
        lock(&self.table).of_containers.iter().map(|(id, started)| (id.clone(), started.step)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kill_is_overdue_until_it_ends_but_a_long_pull_is_not() {
        let clock = Clock::manual(Time::default());
        let steps = PendingSteps::new(STEP_TIMEOUT, clock.clone());
        steps.enter(&"a".into(), ContainerStep::PullImages);
        steps.enter(&"b".into(), ContainerStep::KillProcesses);
        clock.advance(STEP_TIMEOUT / 2);
        assert_eq!(steps.overdue(), None);
        clock.advance(100 * STEP_TIMEOUT);
        assert!(steps.overdue().unwrap().starts_with("the kill of a container has taken more than"));
        steps.finish(&"b".into());
        assert_eq!(steps.overdue(), None);
    }
}
