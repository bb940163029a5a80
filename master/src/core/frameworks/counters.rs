//! Counters of one framework, by Mesos's names without the `master/frameworks/<name>/<id>/`.
//! [`Framework::metrics`](super::Framework::metrics) returns these and the gauges.

use protocol::messages::{Call, Event};
use protocol::{Operation, OperationKind, TaskState};

/// Every counter, sorted for binary search. Counters of features that this master does not have stay at zero.
const NAMES: [&str; 58] = [
    "calls",
    "calls/accept",
    "calls/accept_inverse_offers",
    "calls/acknowledge",
    "calls/acknowledge_operation_status",
    "calls/decline",
    "calls/decline_inverse_offers",
    "calls/kill",
    "calls/message",
    "calls/reconcile",
    "calls/reconcile_operations",
    "calls/request",
    "calls/revive",
    "calls/shutdown",
    "calls/subscribe",
    "calls/suppress",
    "calls/teardown",
    "calls/update_framework",
    "events",
    "events/error",
    "events/failure",
    "events/heartbeat",
    "events/inverse_offers",
    "events/message",
    "events/offers",
    "events/rescind",
    "events/rescind_inverse_offer",
    "events/subscribed",
    "events/update",
    "events/update_operation_status",
    "offers/accepted",
    "offers/declined",
    "offers/rescinded",
    "offers/sent",
    "operations",
    "operations/create",
    "operations/create_disk",
    "operations/destroy",
    "operations/destroy_disk",
    "operations/grow_volume",
    "operations/launch",
    "operations/launch_group",
    "operations/reserve",
    "operations/shrink_volume",
    "operations/unreserve",
    "tasks/active/task_killing",
    "tasks/active/task_running",
    "tasks/active/task_staging",
    "tasks/active/task_starting",
    "tasks/active/task_unknown",
    "tasks/terminal/task_dropped",
    "tasks/terminal/task_error",
    "tasks/terminal/task_failed",
    "tasks/terminal/task_finished",
    "tasks/terminal/task_gone",
    "tasks/terminal/task_gone_by_operator",
    "tasks/terminal/task_killed",
    "tasks/terminal/task_lost",
];

/// The position of a counter in [`NAMES`].
#[derive(Clone, Copy)]
struct CounterIndex(usize);

impl CounterIndex {
    const fn named(name: &str) -> Self {
        let mut index = 0;
        while !NAMES[index].as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
            index += 1;
        }
        Self(index)
    }
}

/// Finds a counter at compile time. An unknown name does not compile.
macro_rules! counter {
    ($name:literal) => {
        const { CounterIndex::named($name) }
    };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameworkCounters {
    values: [u64; NAMES.len()],
}

impl Default for FrameworkCounters {
    fn default() -> Self {
        Self { values: [0; NAMES.len()] }
    }
}

impl FrameworkCounters {
    /// Returns all counters with their names, such as `calls/kill`. The `tasks/active` ones are gauges.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> {
        NAMES.into_iter().zip(self.values)
    }

    /// Returns one counter, or zero if the name is unknown.
    pub fn value(&self, name: &str) -> u64 {
        NAMES.binary_search(&name).map_or(0, |index| self.values[index])
    }

    fn add(&mut self, counter: CounterIndex, count: u64) {
        self.values[counter.0] += count;
    }

    pub(in crate::core) fn call(&mut self, call: &Call) {
        self.add(counter!("calls"), 1);
        self.add(call_counter(call), 1);
    }

    /// Counts a subscription. It is a call of this framework only once it is confirmed.
    pub(in crate::core) fn subscribed(&mut self) {
        self.add(counter!("calls"), 1);
        self.add(counter!("calls/subscribe"), 1);
    }

    /// Counts an event that is sent to the framework.
    pub(in crate::core) fn event(&mut self, event: &Event) {
        self.add(counter!("events"), 1);
        let counter = match event {
            Event::Subscribed { .. } => counter!("events/subscribed"),
            Event::Offers(offers) => {
                self.add(counter!("offers/sent"), offers.len() as u64);
                counter!("events/offers")
            }
            Event::Rescind(_) => {
                self.add(counter!("offers/rescinded"), 1);
                counter!("events/rescind")
            }
            Event::InverseOffers(_) => counter!("events/inverse_offers"),
            Event::RescindInverseOffer(_) => counter!("events/rescind_inverse_offer"),
            Event::Update(_) => counter!("events/update"),
            Event::Message { .. } => counter!("events/message"),
            Event::Failure { .. } => counter!("events/failure"),
            Event::Error(_) => counter!("events/error"),
            Event::Heartbeat => counter!("events/heartbeat"),
            Event::OperationUpdate(_) => counter!("events/update_operation_status"),
        };
        self.add(counter, 1);
    }

    pub(in crate::core) fn operation(&mut self, operation: &Operation) {
        self.add(counter!("operations"), 1);
        self.add(
            match operation {
                Operation::Launch { .. } => counter!("operations/launch"),
                Operation::LaunchGroup { .. } => counter!("operations/launch_group"),
                Operation::Change { change, .. } => operation_counter(change.kind()),
                Operation::Rejected { kind, .. } => operation_counter(*kind),
            },
            1,
        );
    }

    pub(in crate::core) fn offers_accepted(&mut self, count: usize) {
        self.add(counter!("offers/accepted"), count as u64);
    }

    pub(in crate::core) fn offer_declined(&mut self) {
        self.add(counter!("offers/declined"), 1);
    }

    /// Counts a task that has terminated or was rejected.
    pub(in crate::core) fn terminated(&mut self, state: TaskState) {
        if state.is_terminal() {
            self.add(state_counter(state), 1);
        }
    }

    /// Counts a task that enters a state.
    pub(in crate::core) fn enter(&mut self, state: TaskState) {
        if has_gauge(state) {
            self.add(state_counter(state), 1);
        }
    }

    /// Counts a task that leaves a state.
    pub(in crate::core) fn leave(&mut self, state: TaskState) {
        if has_gauge(state) {
            let slot = &mut self.values[state_counter(state).0];
            debug_assert!(*slot > 0, "a task leaves {state} without having entered it");
            *slot = slot.saturating_sub(1);
        }
    }
}

/// Reports whether the tasks in a state have a gauge. The number of unreachable tasks is that of their table.
fn has_gauge(state: TaskState) -> bool {
    !state.is_terminal() && state != TaskState::Unreachable
}

fn state_counter(state: TaskState) -> CounterIndex {
    match state {
        TaskState::Staging => counter!("tasks/active/task_staging"),
        TaskState::Starting => counter!("tasks/active/task_starting"),
        TaskState::Running => counter!("tasks/active/task_running"),
        TaskState::Killing => counter!("tasks/active/task_killing"),
        TaskState::Unreachable | TaskState::Unknown => counter!("tasks/active/task_unknown"),
        TaskState::Finished => counter!("tasks/terminal/task_finished"),
        TaskState::Failed => counter!("tasks/terminal/task_failed"),
        TaskState::Killed => counter!("tasks/terminal/task_killed"),
        TaskState::Error => counter!("tasks/terminal/task_error"),
        TaskState::Lost => counter!("tasks/terminal/task_lost"),
        TaskState::Dropped => counter!("tasks/terminal/task_dropped"),
        TaskState::Gone => counter!("tasks/terminal/task_gone"),
        TaskState::GoneByOperator => counter!("tasks/terminal/task_gone_by_operator"),
    }
}

fn operation_counter(kind: OperationKind) -> CounterIndex {
    match kind {
        OperationKind::Reserve => counter!("operations/reserve"),
        OperationKind::Unreserve => counter!("operations/unreserve"),
        OperationKind::Create => counter!("operations/create"),
        OperationKind::Destroy => counter!("operations/destroy"),
        OperationKind::GrowVolume => counter!("operations/grow_volume"),
        OperationKind::ShrinkVolume => counter!("operations/shrink_volume"),
        OperationKind::CreateDisk => counter!("operations/create_disk"),
        OperationKind::DestroyDisk => counter!("operations/destroy_disk"),
    }
}

fn call_counter(call: &Call) -> CounterIndex {
    match call {
        Call::Subscribe { .. } => counter!("calls/subscribe"),
        Call::Teardown => counter!("calls/teardown"),
        Call::Accept { .. } => counter!("calls/accept"),
        Call::Decline { .. } => counter!("calls/decline"),
        Call::Revive { .. } => counter!("calls/revive"),
        Call::Suppress { .. } => counter!("calls/suppress"),
        Call::Kill { .. } => counter!("calls/kill"),
        Call::Shutdown { .. } => counter!("calls/shutdown"),
        Call::Acknowledge { .. } => counter!("calls/acknowledge"),
        Call::Reconcile { .. } => counter!("calls/reconcile"),
        Call::Message { .. } => counter!("calls/message"),
        Call::Request { .. } => counter!("calls/request"),
        Call::UpdateFramework { .. } => counter!("calls/update_framework"),
        Call::AcceptInverseOffers { .. } => counter!("calls/accept_inverse_offers"),
        Call::DeclineInverseOffers { .. } => counter!("calls/decline_inverse_offers"),
        Call::ReconcileOperations { .. } => counter!("calls/reconcile_operations"),
        Call::AcknowledgeOperation { .. } => counter!("calls/acknowledge_operation_status"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_finds_its_counter() {
        assert!(NAMES.is_sorted());
        let mut counters = FrameworkCounters::default();
        counters.call(&Call::Teardown);
        counters.event(&Event::Rescind("O".into()));
        counters.event(&Event::Heartbeat);
        for state in TaskState::ALL {
            counters.enter(state);
            counters.terminated(state);
        }
        counters.leave(TaskState::Running);
        let counted: Vec<_> = counters.named().filter(|(_, value)| *value > 0).collect();
        assert_eq!(counted.iter().filter(|(name, _)| name.starts_with("tasks/terminal/")).count(), 8);
        assert_eq!(counted.iter().filter(|(name, _)| name.starts_with("tasks/active/")).count(), 4);
        for (name, value) in [("calls", 1), ("calls/teardown", 1), ("events", 2), ("offers/rescinded", 1)] {
            assert_eq!(counters.value(name), value, "{name}");
        }
    }
}
