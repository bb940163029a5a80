//! Metrics of the agent. They have the names of Mesos's metrics, with `slave`, because dashboards refer to them.

use agent_base::plan::{Pressure, Stall};
use libactor::{Counter, Gauge, Metrics, Time};
use protocol::TaskState;
use protocol::resources::Resources;

use crate::core::{Agent, Counters, ExecutorState, RegistrationPhase};

/// Up to this number of tasks, the gauges are updated after every input; beyond it, once a second. Not in Mesos.
const ALWAYS_COUNTED_TASKS: usize = 256;
const COUNT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);
const SCALARS: [&str; 4] = ["cpus", "mem", "disk", "gpus"];

/// Names of the gauges that count tasks, executors and frameworks.
const STATE_GAUGES: [&str; 8] = [
    "slave/tasks_staging",
    "slave/tasks_starting",
    "slave/tasks_running",
    "slave/tasks_killing",
    "slave/executors_registering",
    "slave/executors_running",
    "slave/executors_terminating",
    "slave/frameworks_active",
];

type StateCounts = [usize; STATE_GAUGES.len()];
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
    counters: Vec<(Counter, ReadCounter)>,
    published: Counters,
    counted_at: Option<Time>,
    registered: Gauge,
    uptime: Gauge,
    state_gauges: [Gauge; STATE_GAUGES.len()],
    guaranteed_gauges: [ScalarGauges; SCALARS.len()],
    revocable_gauges: [ScalarGauges; SCALARS.len()],
    basis: Option<GaugeBasis>,
}

/// The state for which the gauges of resources were last computed.
struct GaugeBasis {
    counts: StateCounts,
    counters: Counters,
    resources: Resources,
    revocable: Resources,
}

/// The gauges of one kind of resource.
struct ScalarGauges {
    total: Gauge,
    used: Gauge,
    percent: Gauge,
}

impl ScalarGauges {
    fn new(node: &Metrics, name: &str) -> Self {
        let gauge = |kind| node.gauge(&format!("slave/{name}_{kind}"));
        Self { total: gauge("total"), used: gauge("used"), percent: gauge("percent") }
    }

    fn set(&self, total: f64, used: f64) {
        self.total.set(total);
        self.used.set(used);
        self.percent.set(if total > 0.0 { used / total } else { 0.0 });
    }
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
            counters,
            published: Counters::default(),
            counted_at: None,
            registered: node.gauge("slave/registered"),
            uptime: node.gauge("slave/uptime_secs"),
            state_gauges: STATE_GAUGES.map(|name| node.gauge(name)),
            guaranteed_gauges: SCALARS.map(|name| ScalarGauges::new(node, name)),
            revocable_gauges: SCALARS.map(|name| ScalarGauges::new(node, &format!("{name}_revocable"))),
            basis: None,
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

    fn update_gauges(&mut self, agent: &Agent) {
        let counts = count_states(agent);
        for (gauge, count) in self.state_gauges.iter().zip(counts) {
            gauge.set(count as f64);
        }
        let resources = &agent.config().info.resources;
        let revocable = agent.revocable();
        // A task or an executor that comes or goes changes a count or a counter.
        let is_current = self.basis.as_ref().is_some_and(|basis| {
            basis.counts == counts
                && basis.counters == *agent.counters()
                && basis.resources == *resources
                && basis.revocable == revocable
        });
        if !is_current {
            self.update_resource_gauges(&(resources.clone() + revocable.clone()), &agent.used_resources());
            self.basis = Some(GaugeBasis {
                counts,
                counters: *agent.counters(),
                resources: resources.clone(),
                revocable,
            });
        }
    }

    fn update_resource_gauges(&self, total: &Resources, used: &Resources) {
        for (revocable, all_gauges) in [(false, &self.guaranteed_gauges), (true, &self.revocable_gauges)] {
            let select =
                |resources: &Resources| resources.filtered(|resource| resource.revocable == revocable);
            let total = select(total);
            let used = select(used);
            for (name, gauges) in SCALARS.into_iter().zip(all_gauges) {
                gauges.set(total.scalar(name).as_f64(), used.scalar(name).as_f64());
            }
        }
    }
}

/// Returns the values of [`STATE_GAUGES`].
fn count_states(agent: &Agent) -> StateCounts {
    let tasks = |state| {
        let all = agent.frameworks().values().flat_map(|framework| framework.tasks.values());
        all.filter(|task| task.state == state).count()
    };
    let [mut registering, mut running, mut terminating] = [0; 3];
    for executor in agent.frameworks().values().flat_map(|framework| framework.executors.values()) {
        match executor.state {
            ExecutorState::Registering => registering += 1,
            ExecutorState::Running(_) | ExecutorState::Disconnected => running += 1,
            ExecutorState::Terminating(_) => terminating += 1,
        }
    }
    [
        tasks(TaskState::Staging),
        tasks(TaskState::Starting),
        tasks(TaskState::Running),
        tasks(TaskState::Killing),
        registering,
        running,
        terminating,
        agent.frameworks().len(),
    ]
}
