//! Measures for how long the tasks of jobs have been idle, and reports that to their scheduler, which alone knows the
//! other members of a gang. Only observed time counts, so all times start at zero when the agent restarts.
//!
//! The same samples yield the load of the services that scale by it.

use std::collections::BTreeMap;
use std::sync::Arc;

use access::IdleLimits;
use protocol::idle::MAX_SAMPLE_INTERVAL;
use protocol::{ContainerId, Owner};

use super::api::Api;
use super::idle_clocks::SampledContainer;
use super::limits::SAMPLES_PER_IDLE_LIMIT;
use super::snapshot::Snapshot;
use crate::core::Input;

fn sampled_containers(api: &Api, snapshot: &Snapshot) -> BTreeMap<ContainerId, SampledContainer> {
    let directory = api.policy.latest().directory;
    let mut all = BTreeMap::new();
    for view in snapshot.framework_views() {
        for run in &view.runs {
            let has_gpus = run.resources().scalar("gpus").millis() > 0;
            let mut limits = IdleLimits::of(&directory, &Owner::of(&run.info.labels, view.info));
            limits.gpus.take_if(|_| !has_gpus);
            limits.session.take_if(|_| !run.launched.iter().any(|task| task.supervision.is_session));
            let reports_load = run.launched.iter().any(|task| task.supervision.reports_load);
            if let Some(pid) = run.os_pid
                && (reports_load || limits.shortest().is_some())
                && run.launched.iter().any(|task| task.supervision.origin.is_some())
            {
                all.insert(
                    run.container_id.clone(),
                    SampledContainer { pid, has_gpus, limits, reports_load },
                );
            }
        }
    }
    all
}

async fn sample(api: &Api) -> Vec<Input> {
    let Some(snapshot) = api.view.snapshot().await else { return Vec::new() };
    let containers = sampled_containers(api, &snapshot);
    let processes = containers.iter().map(|(id, container)| (id.clone(), container.pid)).collect();
    let measured = api.statistics.measure_containers(processes).await;
    api.idle_clocks.advance(
        containers,
        |id| measured.get(id).map(|measurement| &measurement.usage),
        api.node.clock().now(),
    )
}

/// Takes samples until the agent terminates.
pub(crate) async fn watch(api: Arc<Api>) {
    let mut policies = api.policy.changes();
    loop {
        let shortest = IdleLimits::of_anyone(&api.policy.latest().directory).shortest();
        if let Some(limit) = shortest {
            api.node.clock().sleep(MAX_SAMPLE_INTERVAL.min(limit / SAMPLES_PER_IDLE_LIMIT)).await;
        } else if let Ok(Err(_closed)) = tokio::time::timeout(MAX_SAMPLE_INTERVAL, policies.changed()).await {
            return;
        }
        for input in sample(&api).await {
            if api.feeder.feed(input).await.is_err() {
                return;
            }
        }
    }
}
