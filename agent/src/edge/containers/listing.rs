//! Nested and standalone containers in the response to GET_CONTAINERS.

use access::ActionKind;
use access::launch::user_of;
use agent_base::interface::{self, ContainerKind};
use protocol::wire::v1;
use protocol::wire::v1::agent::call::GetContainers;
use protocol::wire::v1::agent::response::get_containers::Container;

use crate::edge::access::ViewRights;
use crate::edge::api::Api;
use crate::edge::statistics::statistics;

/// Returns the running containers that a call requests in addition to those of executors.
pub(in crate::edge) async fn further_containers(
    api: &Api,
    rights: &ViewRights,
    call: GetContainers,
) -> Vec<Container> {
    let is_shown = |container: &dyn interface::Container| {
        let origin = container.origin();
        let action = if origin.executor.is_some() {
            ActionKind::ViewContainer
        } else {
            ActionKind::ViewStandaloneContainer
        };
        let run = api.sandboxes.owner(container.id()).filter(|_| origin.executor.is_some());
        let team = run.map(|run| run.owner.team).unwrap_or_default();
        origin.kind != ContainerKind::Executor
            && (call.show_nested() || origin.kind == ContainerKind::Standalone)
            && (call.show_standalone() || origin.executor.is_some())
            && rights.allows(action, user_of(origin.user.as_deref(), ""), &team)
    };
    let mut shown = api.containers.as_ref().map(|containers| containers.list()).unwrap_or_default();
    shown.retain(|container| is_shown(&**container));
    let running =
        shown.iter().filter_map(|container| Some((container.id().clone(), container.pid()?))).collect();
    let mut measurements = api.statistics.measure_containers(running).await;
    let now = api.node.clock().now();
    let described = shown.iter().filter_map(|container| {
        let measured = measurements.remove(container.id())?;
        let container_id = v1::ContainerId::from(container.id());
        let executor = container.origin().executor.as_ref();
        Some(Container {
            framework_id: executor.map(|(framework_id, _)| framework_id.into()),
            executor_id: executor.map(|(_, executor_id)| executor_id.into()),
            executor_name: None,
            container_id: container_id.clone(),
            resource_statistics: Some(statistics(&container.resources(), &measured.usage, now)),
            container_status: Some(v1::ContainerStatus {
                container_id: Some(container_id),
                executor_pid: container.pid(),
                ..measured.status
            }),
        })
    });
    described.collect()
}
