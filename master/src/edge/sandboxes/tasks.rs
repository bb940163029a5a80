//! The endpoints that find and kill tasks.
//!
//! Killing a task needs the permission to remove its framework. A new kind of ACL would be permissive in existing
//! configurations, and would let operators kill the tasks that `teardown_frameworks` protects from them.

use std::sync::Arc;
use std::time::Duration;

use api::ApiError;
use api::tasks::{FIND, KILL, KillTaskRequest, TaskList, TaskQuery};
use axum::extract::State;
use protocol::KillPolicy;
use router::{Json, Original, Query, Raw};

use crate::core::OperatorRequest;
use crate::edge::filter::Filter;
use crate::edge::pages::Page;
use crate::edge::subject::subject;
use crate::edge::view_rights::ViewRights;
use crate::edge::{Api, operator};

/// Searches for tasks across all frameworks.
#[utoipa::path(get, path = FIND, tag = "tasks", params(TaskQuery), responses(
    (status = OK, description = "The tasks that the client may see", body = TaskList),
))]
pub(crate) async fn find_tasks(
    State(api): State<Arc<Api>>,
    Original(request): Original,
    Query(query): Query<TaskQuery>,
) -> Raw {
    let rights = ViewRights::of(&api.policy.current(), &subject(&request));
    Raw(router::with_error_code(api.pages.respond(Page::FoundTasks, Filter::searching(query), rights)))
}

/// Kills a task, regardless of which framework launched it.
///
/// The client needs the `teardown_frameworks` permission. Apache Mesos has no equivalent, because it lets
/// only a task's own framework kill the task.
#[utoipa::path(post, path = KILL, tag = "tasks", request_body = KillTaskRequest, responses(
    (status = ACCEPTED, description = "The agent was told to kill the task"),
    (status = CONFLICT, description = "The task has ended or is unreachable", body = ApiError),
))]
pub(crate) async fn kill_task(
    State(api): State<Arc<Api>>,
    Original(request): Original,
    Json(kill): Json<KillTaskRequest>,
) -> Raw {
    let policy = |seconds: u32| KillPolicy::new(Some(Duration::from_secs(seconds.into())));
    let kill = OperatorRequest::KillTask {
        framework_id: kill.framework_id,
        task_id: kill.task_id,
        kill_policy: kill.grace_period_secs.map(policy),
    };
    Raw(router::with_error_code(operator::request_change(&api, subject(&request), kill).await))
}
