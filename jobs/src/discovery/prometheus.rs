//! Lists the masters and agents for Prometheus. Every master serves these paths, also without a scheduler.

use std::net::SocketAddr;
use std::sync::Arc;

use access::messages::MASTER;
use api::cluster::ClusterUpdate;
use api::targets::{self, TargetGroup};
use api::{ApiError, ErrorCode};
use axum::Router;
use axum::extract::State;
use axum::routing::get;
use libactor::http::{HttpResponse, forward};
use libactor::{Install, Node, Stateless};
use router::{Failure, Json, Original, Raw};
use utoipa::OpenApi;

use crate::limits::FAILOVER_WAIT;

#[derive(OpenApi)]
#[openapi(paths(masters, agents))]
pub(crate) struct TargetsApi;

/// The daemons of a cluster, as one master sees them.
pub trait DaemonDirectory: Send + Sync + 'static {
    /// Returns the node of this master.
    fn node(&self) -> &Node;

    /// Returns the address of the leader, if that is another master.
    fn other_leader(&self) -> Option<SocketAddr>;

    /// Returns the addresses of all masters, unless this one is starting or stopping.
    fn masters(&self) -> impl Future<Output = Option<Vec<String>>> + Send;

    /// Returns all agents, if this master leads.
    fn agents(&self) -> impl Future<Output = Option<ClusterUpdate>> + Send;
}

/// Adds the paths to the actor of Meseta's own API.
pub fn install_routes<D: DaemonDirectory>(directory: D, install: &mut Install<Stateless>) {
    let routes = Router::new()
        .route(targets::MASTERS, get(masters::<D>))
        .route(targets::AGENTS, get(agents::<D>))
        .with_state(Arc::new(directory));
    for path in ["/v1/targets/masters", "/v1/targets/agents"] {
        let routes = routes.clone();
        install.route(path, "targets for Prometheus", move |request| router::serve(routes.clone(), request));
    }
}

/// Returns the error after which Prometheus continues with its previous targets.
fn unavailable(reason: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Unavailable, format_args!("cannot list the targets: {reason}"))
}

/// Lists the masters for Prometheus's HTTP service discovery.
#[utoipa::path(get, path = targets::MASTERS, tag = "jobs", operation_id = "list_master_targets",
    responses((status = OK, body = Vec<TargetGroup>), (status = "default", body = ApiError)))]
async fn masters<D: DaemonDirectory>(
    State(directory): State<Arc<D>>,
) -> Result<Json<Vec<TargetGroup>>, Failure> {
    let addresses = directory.masters().await.ok_or_else(|| unavailable("this master is not ready"))?;
    Ok(Json(
        addresses.into_iter().map(|address| TargetGroup::new(address, &[("daemon", "master")])).collect(),
    ))
}

/// Lists the agents for Prometheus's HTTP service discovery.
#[utoipa::path(get, path = targets::AGENTS, tag = "jobs", operation_id = "list_agent_targets",
    responses((status = OK, body = Vec<TargetGroup>), (status = "default", body = ApiError)))]
async fn agents<D: DaemonDirectory>(
    State(directory): State<Arc<D>>,
    Original(request): Original,
) -> Result<Raw, Failure> {
    if let Some(leader) = directory.other_leader().filter(|_| !request.is_forwarded()) {
        let node = directory.node();
        let forwarded = forward(node, leader, MASTER, (*request).clone(), node.clock().sleep(FAILOVER_WAIT));
        return Ok(Raw(forwarded.await.map_err(unavailable)?));
    }
    let cluster = directory.agents().await.ok_or_else(|| unavailable("no master leads"))?;
    let agents = cluster.agents.into_values().flatten();
    let groups = agents
        .map(|agent| TargetGroup::new(agent.address, &[("daemon", "agent"), ("host", &agent.info.hostname)]));
    Ok(Raw(HttpResponse::json(&groups.collect::<Vec<_>>())))
}
