//! Meseta's own API below [`api::PREFIX`]: the table of its endpoints, their router, and their description.
//!
//! The node authenticates a client, and [`access`](super::access) checks the requirement of the endpoint,
//! before the router is called. The scheduler of jobs adds its endpoints with an actor of its own.

use std::sync::Arc;

use ::access::{Level, Requirement};
use api::{ApiError, ErrorCode};
use axum::Router;
use axum::routing::{MethodRouter, get, post};
use libactor::http::{HttpRequest, HttpResponse};
use utoipa::OpenApi;

use super::Api;
use super::admin::{can_i, diagnosis, hosts, keys, recovery, secrets, teams, tokens};
use super::operator::over_get;
use super::sandboxes::{container_relay, inspection, tasks, volume_relay};
use super::scheduler::{cluster, explain};

/// The masters that can handle a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServedBy {
    Any,
    /// Only the leader; other masters redirect to it.
    Leader,
}

/// An endpoint of the API.
pub(super) struct ApiEndpoint {
    pub(super) path: &'static str,
    /// The line in `/help`.
    pub(super) help: &'static str,
    served_by: ServedBy,
    /// The permission that every request needs. Handlers also check the objects of a request.
    requirement: fn() -> Requirement,
    /// Maximum size of a request body, in bytes, if it is below the limit of the server.
    max_body_bytes: Option<usize>,
    handler: fn() -> MethodRouter<Arc<Api>>,
}

impl ApiEndpoint {
    /// Describes an endpoint of the leader that filters its response, or lets the machine decide.
    const fn new(path: &'static str, help: &'static str, handler: fn() -> MethodRouter<Arc<Api>>) -> Self {
        Self {
            path,
            help,
            served_by: ServedBy::Leader,
            requirement: || Requirement::Level(Level::Viewer),
            max_body_bytes: None,
            handler,
        }
    }

    const fn requiring(self, requirement: fn() -> Requirement) -> Self {
        Self { requirement, ..self }
    }

    const fn with_body_limit(self, max_body_bytes: usize) -> Self {
        Self { max_body_bytes: Some(max_body_bytes), ..self }
    }

    /// Lets the replica of any master serve the endpoint, for administrators. The replica redirects changes.
    const fn of_registry(self, max_body_bytes: usize) -> Self {
        Self {
            served_by: ServedBy::Any,
            requirement: || Requirement::Level(Level::Admin),
            max_body_bytes: Some(max_body_bytes),
            ..self
        }
    }

    /// Lets any master serve the endpoint, for operators: they need it most while no master leads.
    const fn of_diagnosis(self) -> Self {
        Self { served_by: ServedBy::Any, requirement: || Requirement::Level(Level::Operator), ..self }
    }

    /// Handles a request whose sender has met the requirement.
    pub(super) async fn respond(&self, api: &Api, router: Router, request: HttpRequest) -> HttpResponse {
        if self.served_by == ServedBy::Leader
            && let Some(redirect) = api.gate.redirect(&request)
        {
            return router::with_error_code(redirect);
        }
        if let Some(limit) = self.max_body_bytes.filter(|limit| request.body.len() > *limit) {
            let reason = format!("The body is longer than {limit} bytes");
            return router::error_response(&ApiError::new(ErrorCode::TooLarge, reason));
        }
        // Browsers must not guess a type from contents that a task has written.
        router::serve(router, request).await.with_header("x-content-type-options", "nosniff")
    }
}

/// All endpoints of the master. Each handler is also listed in [`MasterApi`].
pub(super) static ENDPOINTS: [ApiEndpoint; 46] = [
    ApiEndpoint::new(api::tasks::FIND, "tasks with their agents and frameworks", || get(tasks::find_tasks)),
    ApiEndpoint::new(api::tasks::KILL, "kills a task", || post(tasks::kill_task)),
    ApiEndpoint::new(api::explain::EXPLAIN, "why a framework gets no offers", || get(explain::explain)),
    ApiEndpoint::new(api::cluster::CHANGES, "changes of agents and roles", || get(cluster::cluster_changes))
        .requiring(|| Requirement::Level(Level::Framework)),
    ApiEndpoint::new(api::recovery::STATUS, "the hold after a restore", || get(recovery::recovery_status))
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::recovery::CONFIRM, "ends that hold", || post(recovery::confirm_recovery))
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::permissions::CAN_I, "explains permissions", || post(can_i::can_i)),
    ApiEndpoint::new(api::mesos::OPERATOR, "reading calls of the operator API", || {
        get(over_get::read_operator_api)
    }),
    ApiEndpoint::new(api::sandboxes::OUTPUT, "the output of a task", || get(inspection::read_output)),
    ApiEndpoint::new(api::sandboxes::READ, "a part of a task's file", || get(inspection::read_file)),
    ApiEndpoint::new(api::sandboxes::BROWSE, "a directory of a task", || get(inspection::browse_directory)),
    ApiEndpoint::new(api::sandboxes::DOWNLOAD, "a whole file of a task", || get(inspection::download_file)),
    ApiEndpoint::new(api::sandboxes::HASHES, "hashes of a task's files", || post(inspection::hash_files)),
    ApiEndpoint::new(api::sandboxes::LIST, "directories of a task", || post(inspection::list_directories))
        .with_body_limit(api::sandboxes::MAX_REQUEST_BYTES),
    ApiEndpoint::new(api::sandboxes::ARCHIVE, "files of a task", || post(inspection::archive_files))
        .with_body_limit(api::sandboxes::MAX_REQUEST_BYTES),
    ApiEndpoint::new(api::sandboxes::USAGE, "usage of an agent's containers", || {
        get(inspection::agent_usage)
    })
    .requiring(|| Requirement::endpoint("/monitor/statistics")),
    ApiEndpoint::new(api::tickets::CREATE, "a login for one agent", || post(inspection::create_ticket)),
    ApiEndpoint::new(api::sandboxes::CONTAINERS, "relays calls on containers", || {
        post(container_relay::relay_call)
    })
    .requiring(|| Requirement::Level(Level::Framework)),
    ApiEndpoint::new(api::volumes::USAGE, "the space that a volume uses", || {
        get(volume_relay::measure_volume)
    }),
    ApiEndpoint::new(api::volumes::EXPORT, "the files of a volume", || post(volume_relay::export_volume))
        .requiring(|| Requirement::Level(Level::Framework)),
    ApiEndpoint::new(api::volumes::IMPORT, "replaces the files of a volume", || {
        post(volume_relay::import_volume)
    })
    .requiring(|| Requirement::Level(Level::Framework)),
    ApiEndpoint::new(api::diagnosis::MASTERS, "the condition of the masters", || {
        get(diagnosis::survey_masters)
    })
    .of_diagnosis(),
    ApiEndpoint::new(api::diagnosis::AGENTS, "the condition of the agents", || get(diagnosis::survey_agents))
        .of_diagnosis(),
    ApiEndpoint::new(api::diagnosis::DETAILS, "flags and last crash of a daemon", || {
        get(diagnosis::read_daemon_details)
    })
    .of_diagnosis(),
    ApiEndpoint::new(api::diagnosis::LOG, "the log of a daemon", || get(diagnosis::read_daemon_log))
        .of_diagnosis(),
    ApiEndpoint::new(api::hosts::ASSIGN, "assigns attributes to an agent", || post(hosts::assign_attributes))
        .of_registry(tokens::MAX_BODY_BYTES),
    ApiEndpoint::new(api::hosts::UNPIN, "lets an agent change its description", || post(hosts::unpin_host))
        .of_registry(tokens::MAX_BODY_BYTES),
    ApiEndpoint::new(api::tokens::LIST, "tokens and revoked nodes", || get(tokens::list_tokens))
        .of_registry(tokens::MAX_BODY_BYTES),
    ApiEndpoint::new(api::tokens::CREATE, "creates a token", || post(tokens::create_token))
        .of_registry(tokens::MAX_BODY_BYTES),
    ApiEndpoint::new(api::tokens::REVOKE, "revokes a token", || post(tokens::revoke_token))
        .of_registry(tokens::MAX_BODY_BYTES),
    ApiEndpoint::new(api::tokens::ROTATE, "replaces the join tokens", || post(tokens::rotate_join_tokens))
        .of_registry(tokens::MAX_BODY_BYTES),
    ApiEndpoint::new(api::tokens::REVOKE_NODE, "rejects the certificates of a node", || {
        post(tokens::revoke_node)
    })
    .of_registry(tokens::MAX_BODY_BYTES),
    ApiEndpoint::new(api::keys::STATUS, "the keys and their rotation", || get(keys::key_status))
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::keys::ROTATE, "replaces keys", || post(keys::rotate_keys))
        .with_body_limit(keys::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::keys::FINISH, "stops waiting for absent masters", || post(keys::finish_rotation))
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::teams::LIST, "teams and their settings", || get(teams::list_teams)),
    ApiEndpoint::new(api::teams::CREATE, "creates a team", || post(teams::create_team))
        .with_body_limit(teams::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::teams::UPDATE, "changes a team", || post(teams::update_team))
        .with_body_limit(teams::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Framework)),
    ApiEndpoint::new(api::teams::REMOVE, "removes a team", || post(teams::remove_team))
        .with_body_limit(teams::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::teams::USERS, "users and their teams", || get(teams::list_users)),
    ApiEndpoint::new(api::teams::ADD_USER, "adds or changes a user", || post(teams::add_user))
        .with_body_limit(teams::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::teams::REMOVE_USER, "removes a user", || post(teams::remove_user))
        .with_body_limit(teams::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::teams::POLICY, "rules, teams and users together", || get(teams::read_policy))
        .requiring(|| Requirement::Level(Level::Admin)),
    ApiEndpoint::new(api::secrets::LIST, "secrets without their values", || get(secrets::list_secrets))
        .of_registry(secrets::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Framework)),
    ApiEndpoint::new(api::secrets::SET, "stores a secret", || post(secrets::set_secret))
        .of_registry(secrets::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Framework)),
    ApiEndpoint::new(api::secrets::REMOVE, "removes a secret", || post(secrets::remove_secret))
        .of_registry(secrets::MAX_BODY_BYTES)
        .requiring(|| Requirement::Level(Level::Framework)),
];

#[derive(OpenApi)]
#[openapi(paths(
    tasks::find_tasks,
    tasks::kill_task,
    explain::explain,
    cluster::cluster_changes,
    recovery::recovery_status,
    recovery::confirm_recovery,
    can_i::can_i,
    over_get::read_operator_api,
    inspection::read_output,
    inspection::read_file,
    inspection::browse_directory,
    inspection::download_file,
    inspection::hash_files,
    inspection::list_directories,
    inspection::archive_files,
    inspection::agent_usage,
    inspection::create_ticket,
    container_relay::relay_call,
    volume_relay::measure_volume,
    volume_relay::export_volume,
    volume_relay::import_volume,
    diagnosis::survey_masters,
    diagnosis::survey_agents,
    diagnosis::read_daemon_details,
    diagnosis::read_daemon_log,
    hosts::assign_attributes,
    hosts::unpin_host,
    tokens::list_tokens,
    tokens::create_token,
    tokens::revoke_token,
    tokens::rotate_join_tokens,
    tokens::revoke_node,
    keys::key_status,
    keys::rotate_keys,
    keys::finish_rotation,
    teams::list_teams,
    teams::create_team,
    teams::update_team,
    teams::remove_team,
    teams::list_users,
    teams::add_user,
    teams::remove_user,
    teams::read_policy,
    secrets::list_secrets,
    secrets::set_secret,
    secrets::remove_secret,
))]
struct MasterApi;

/// Returns the master's part of `docs/openapi.json`.
pub fn openapi() -> utoipa::openapi::OpenApi {
    MasterApi::openapi()
}

/// Returns the router of all endpoints.
pub(super) fn router(api: &Arc<Api>) -> Router {
    let mut router = Router::new();
    for endpoint in &ENDPOINTS {
        router = router.route(endpoint.path, (endpoint.handler)());
    }
    router.with_state(api.clone())
}

/// Returns the requirement of a route, if it belongs to this API.
pub(super) fn requirement(route: &str) -> Option<Requirement> {
    if route == api::PREFIX {
        return Some(Requirement::Level(Level::Viewer));
    }
    let endpoint = ENDPOINTS.iter().find(|one| one.path == route)?;
    Some((endpoint.requirement)())
}

/// Responds to a path below the prefix that no endpoint has.
pub(super) fn unknown_path(api: &Api, request: &HttpRequest) -> HttpResponse {
    // The scheduler of jobs installs its endpoints after those of the master.
    if api.node.readiness().is_starting() {
        return router::with_error_code(HttpResponse::retry_soon("the process is starting"));
    }
    if api.node.readiness().is_stopping() {
        return router::with_error_code(HttpResponse::retry_soon("the process is stopping"));
    }
    let error = if request.path.starts_with(api::jobs::LIST) {
        let advice = "the master runs no jobs; remove its flag --no-jobs";
        ApiError::new(ErrorCode::UnknownEndpoint, advice)
    } else {
        router::unknown_endpoint(&request.path)
    };
    router::error_response(&error)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_description_lists_exactly_the_endpoints_that_are_served() {
        let described = openapi().paths.paths;
        let served: BTreeSet<_> = ENDPOINTS.iter().map(|endpoint| endpoint.path).collect();
        assert_eq!(described.keys().map(String::as_str).collect::<BTreeSet<_>>(), served);
        assert!(served.iter().all(|path| path.starts_with(api::PREFIX)), "{served:?}");
    }
}
