//! Oversubscription: an agent offers more than it has, as revocable resources.
//!
//! A [`ResourceEstimator`] decides how much, and a [`QosController`] selects the containers that must end because they
//! disturb others. Both are called periodically on a thread on which they may block. [`estimate`] and [`control`] pass their
//! results to the agent machine.

mod builtin;

use std::collections::BTreeMap;
use std::time::Duration;

use agent_base::plan::Usage;
use libactor::Clock;
use protocol::{ContainerId, Resource, Resources};

use crate::core::Input;
use crate::shell::AgentHandle;

pub use builtin::{FixedEstimator, LoadController, OversubscriptionError};

/// Minimum time between two calls of an estimator or a controller. Each call copies the agent's state.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The resources of an agent and their use.
#[derive(Clone, Debug, Default)]
pub struct AgentUsage {
    /// The agent's resources, without revocable ones.
    pub total: Resources,
    /// The resources of each container's executor and tasks.
    pub allocated: BTreeMap<ContainerId, Resources>,
    /// The actual use by the containers that could be measured. Empty unless measurements are requested.
    pub measured: BTreeMap<ContainerId, Usage>,
}

/// Estimates the resources that an agent can offer in addition to its own.
pub trait ResourceEstimator: Send + 'static {
    /// Returns the total of revocable resources, including those that are in use. The agent marks them as revocable.
    fn estimate(&mut self, usage: &AgentUsage) -> Resources;

    /// Whether the estimator reads [`AgentUsage::measured`].
    fn needs_measurements(&self) -> bool {
        true
    }
}

/// Protects the quality of service of tasks without revocable resources.
pub trait QosController: Send + 'static {
    /// Returns the containers to kill, each with a message for its framework. The agent kills only containers with
    /// revocable resources.
    fn corrections(&mut self, usage: &AgentUsage) -> Vec<(ContainerId, String)>;

    /// Whether the controller reads [`AgentUsage::measured`].
    fn needs_measurements(&self) -> bool {
        true
    }
}

/// Runs an estimator until the agent terminates.
pub async fn estimate(
    agent: AgentHandle,
    clock: Clock,
    interval: Duration,
    mut estimator: Box<dyn ResourceEstimator>,
) {
    let measure = estimator.needs_measurements();
    let step = move |usage: &AgentUsage| {
        let total = estimator.estimate(usage).into_iter().map(|one| Resource { revocable: true, ..one });
        vec![Input::RevocableEstimated { total: total.collect() }]
    };
    repeat(&agent, &clock, interval, measure, step).await;
}

/// Runs a controller until the agent terminates.
pub async fn control(
    agent: AgentHandle,
    clock: Clock,
    interval: Duration,
    mut controller: Box<dyn QosController>,
) {
    let measure = controller.needs_measurements();
    let step = move |usage: &AgentUsage| {
        let corrections = controller.corrections(usage).into_iter();
        corrections.map(|(container_id, message)| Input::Preempt { container_id, message }).collect()
    };
    repeat(&agent, &clock, interval, measure, step).await;
}

async fn repeat(
    agent: &AgentHandle,
    clock: &Clock,
    interval: Duration,
    measure: bool,
    mut step: impl FnMut(&AgentUsage) -> Vec<Input> + Send + 'static,
) {
    loop {
        if let Some(usage) = usage(agent, measure).await {
            let inputs;
            (inputs, step) = match tokio::task::spawn_blocking(move || (step(&usage), step)).await {
                Ok(result) => result,
                Err(error) => return tracing::error!(%error, "resource estimator or QoS controller stopped"),
            };
            for input in inputs {
                if agent.shell.feed(input).await.is_err() {
                    return;
                }
            }
        }
        tokio::select! {
            () = clock.sleep(interval.max(MIN_INTERVAL)) => {}
            _ = agent.exited() => return,
        }
    }
}

/// Returns `None` if the agent is overloaded or terminating.
async fn usage(agent: &AgentHandle, measure: bool) -> Option<AgentUsage> {
    let snapshot = agent.snapshot().await?;
    let measured = if measure { agent.statistics.measure(&snapshot).await } else { BTreeMap::new() };
    let runs = snapshot.framework_views().into_iter().flat_map(|view| view.runs);
    Some(AgentUsage {
        total: snapshot.config.info.resources.clone(),
        allocated: runs.map(|run| (run.container_id.clone(), run.resources())).collect(),
        measured: measured.into_iter().map(|(id, measurement)| (id, measurement.usage)).collect(),
    })
}
