//! Metrics of the agent. They have the names of Mesos's metrics, with `slave`, because dashboards refer to them.

use containerizer::plan::{Pressure, Stall};
use libactor::{Counter, Gauge, Metrics, Time};
use protocol::TaskState;
use protocol::resources::Resources;

use crate::core::{Agent, Counters, ExecutorState, RegistrationPhase};

/// Up to this number of tasks, the gauges are updated after every input; beyond it, once a second. Not in Mesos.
const ALWAYS_COUNTED_TASKS: usize = 256;
const COUNT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);
const SCALARS: [&str; 4] = ["cpus", "mem", "disk", "gpus"];

type ReadCounter = fn(&Counters) -> u64;

/// Names of the counters, and how to read them from the machine.
const COUNTERS: [(&str, ReadCounter); 17] = [
    ("slave/registration_attempts", |counters| counters.registration_attempts),
    ("slave/tasks_finished", |counters| counters.tasks_finished),
    ("slave/tasks_failed", |counters| counters.tasks_failed),
    ("slave/tasks_killed", |counters| counters.tasks_killed),
    ("slave/tasks_lost", |counters| counters.tasks_lost),
    ("slave/tasks_gone", |counters| counters.tasks_gone),
    ("slave/tasks_error", |counters| counters.tasks_error),
    ("slave/executors_terminated", |counters| counters.executors_terminated),
    ("slave/executors_preempted", |counters| counters.executors_preempted),
    ("slave/container_launch_errors", |counters| counters.container_launch_errors),
    ("slave/valid_status_updates", |counters| counters.valid_status_updates),
    ("slave/invalid_status_updates", |counters| counters.invalid_status_updates),
    ("slave/coalesced_status_updates", |counters| counters.coalesced_status_updates),
    ("slave/valid_framework_messages", |counters| counters.valid_framework_messages),
    ("slave/invalid_framework_messages", |counters| counters.invalid_framework_messages),
    ("slave/ignored_master_messages", |counters| counters.ignored_master_messages),
    ("slave/refused_executor_calls", |counters| counters.refused_executor_calls),
];

/// The agent's metrics on its node.
pub(crate) struct AgentMetrics {
    node: Metrics,
    counters: Vec<(Counter, ReadCounter)>,
    published: Counters,
    counted_at: Option<Time>,
    registered: Gauge,
    uptime: Gauge,
}

/// Publishes how long processes of this host wait for CPU, memory and IO, if the kernel provides that. Not in Mesos.
fn publish_pressure(node: &Metrics) {
    type ReadResource = fn(&Pressure) -> Option<Stall>;
    type ReadPercent = fn(Stall) -> f64;
    let resources: [(&str, ReadResource); 3] = [
        ("cpu", |pressure| pressure.cpu),
        ("memory", |pressure| pressure.memory),
        ("io", |pressure| pressure.io),
    ];
    let Some(pressure) = Pressure::of_host() else { return };
    for (name, resource) in resources.into_iter().filter(|(_, resource)| resource(&pressure).is_some()) {
        let values: [(&str, ReadPercent); 2] =
            [("some_percent", |waiting| waiting.some_avg10), ("full_percent", |waiting| waiting.full_avg10)];
        for (kind, value) in values {
            // Reading these kernel files does not block.
            let read = move || Pressure::of_host().as_ref().and_then(resource).map_or(0.0, value);
            node.pulled(&format!("system/pressure/{name}_{kind}"), read);
        }
    }
}

impl AgentMetrics {
    pub(crate) fn new(node: &Metrics) -> Self {
        let counters = COUNTERS.iter().map(|(name, read)| (node.counter(name), *read)).collect();
        node.counter("slave/recovery_errors");
        publish_pressure(node);
        Self {
            node: node.clone(),
            counters,
            published: Counters::default(),
            counted_at: None,
            registered: node.gauge("slave/registered"),
            uptime: node.gauge("slave/uptime_secs"),
        }
    }

    /// Publishes the current state of the machine.
    pub(crate) fn update(&mut self, agent: &Agent, now: Time) {
        for (counter, read) in &self.counters {
            counter.add(read(agent.counters()) - read(&self.published));
        }
        self.published = *agent.counters();
        self.registered.set(if agent.phase() == RegistrationPhase::Running { 1.0 } else { 0.0 });
        self.uptime.set(now.since(agent.started()).as_secs_f64());
        let tasks: usize = agent.frameworks().values().map(|framework| framework.tasks.len()).sum();
        let counted_recently =
            self.counted_at.is_some_and(|counted_at| now.since(counted_at) < COUNT_INTERVAL);
        if tasks <= ALWAYS_COUNTED_TASKS || !counted_recently {
            self.counted_at = Some(now);
            self.update_gauges(agent);
        }
    }

    fn update_gauges(&self, agent: &Agent) {
        let set = |name: &str, value: f64| self.node.gauge(&format!("slave/{name}")).set(value);
        let tasks = || agent.frameworks().values().flat_map(|framework| framework.tasks.values());
        for (name, state) in [
            ("tasks_staging", TaskState::Staging),
            ("tasks_starting", TaskState::Starting),
            ("tasks_running", TaskState::Running),
            ("tasks_killing", TaskState::Killing),
        ] {
            set(name, tasks().filter(|task| task.state == state).count() as f64);
        }
        let executors = || agent.frameworks().values().flat_map(|framework| framework.executors.values());
        let [mut registering, mut running, mut terminating] = [0.0; 3];
        for executor in executors() {
            match executor.state {
                ExecutorState::Registering => registering += 1.0,
                ExecutorState::Running(_) | ExecutorState::Disconnected => running += 1.0,
                ExecutorState::Terminating(_) => terminating += 1.0,
            }
        }
        set("executors_registering", registering);
        set("executors_running", running);
        set("executors_terminating", terminating);
        set("frameworks_active", agent.frameworks().len() as f64);
        let total = agent.config().info.resources.clone() + agent.revocable();
        self.update_resource_gauges(&total, &agent.used_resources());
    }

    fn update_resource_gauges(&self, total: &Resources, used: &Resources) {
        for (revocable, suffix) in [(false, ""), (true, "_revocable")] {
            let select =
                |resources: &Resources| resources.filtered(|resource| resource.revocable == revocable);
            let total = select(total);
            let used = select(used);
            for name in SCALARS {
                let total = total.scalar(name).as_f64();
                let used = used.scalar(name).as_f64();
                let percent = if total > 0.0 { used / total } else { 0.0 };
                for (kind, value) in [("total", total), ("used", used), ("percent", percent)] {
                    self.node.gauge(&format!("slave/{name}{suffix}_{kind}")).set(value);
                }
            }
        }
    }
}
