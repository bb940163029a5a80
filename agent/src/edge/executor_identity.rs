//! Checks that an executor speaks for itself only.

use access::messages::{EXECUTOR, LOCAL_USER};
use agent_base::host::account::Account;
use libactor::Identity;
use libactor::http::StatusCode;
use linux::task_dir::TaskDir;
use protocol::messages::ExecutorCall;
use protocol::{ExecutorId, FrameworkId};

use super::api::Api;
use super::error_response::ErrorResponse;
use crate::core::Executor;

/// Reports whether an actor may make a call: an executor that has logged in only makes calls of its own run.
pub(crate) fn may_send(identity: &Identity, call: &ExecutorCall) -> bool {
    let run = || format!("{}/{}/{}", call.framework_id, call.executor_id, call.container_id);
    identity.role() != EXECUTOR || identity.principal() == Some(&run())
}

/// Checks that a client may act for an executor. An executor has a token for its own run. The executor libraries of Mesos do not send
/// it, so a process without a token may act for the executor in whose container it runs, but not from a nested container.
///
/// # Errors
/// 403 with the reason, or 503 if the executor is still starting.
pub(crate) async fn check(
    api: &Api,
    identity: &Identity,
    framework_id: &FrameworkId,
    executor_id: &ExecutorId,
) -> Result<(), ErrorResponse> {
    let is_allowed = match identity.role() {
        Identity::TRUSTED_ROLE => true,
        EXECUTOR => {
            let run = identity.principal().unwrap_or_default();
            run.strip_prefix(&format!("{framework_id}/{executor_id}/"))
                .is_some_and(|container| !container.contains('/'))
        }
        LOCAL_USER => match identity.principal().and_then(parse_local_user) {
            Some((user, socket)) => is_in_container(api, user, socket, framework_id, executor_id).await?,
            None => false,
        },
        _ => false,
    };
    if is_allowed {
        return Ok(());
    }
    let text = format!("{identity} cannot act for executor '{executor_id}' of framework {framework_id}");
    Err(ErrorResponse::new(StatusCode::FORBIDDEN, text))
}

/// Parses the principal of a process without a login.
fn parse_local_user(principal: &str) -> Option<(u32, u32)> {
    let (user, socket) = principal.split_once('/')?;
    Some((user.parse().ok()?, socket.parse().ok()?))
}

/// Reports whether a socket belongs to a process in the container of an executor that runs as this user.
async fn is_in_container(
    api: &Api,
    user: u32,
    socket: u32,
    framework_id: &FrameworkId,
    executor_id: &ExecutorId,
) -> Result<bool, ErrorResponse> {
    let snapshot = api.snapshot().await?;
    let framework = snapshot.frameworks.get(framework_id);
    let Some(executor) = framework.and_then(|framework| framework.executors.get(executor_id)) else {
        return Ok(false);
    };
    // Default executors always have their token.
    if executor.info.is_default() || user_of(api, executor).await != Some(user) {
        return Ok(false);
    }
    // The process may be faster than the report of its launch.
    let main = executor.os_pid.ok_or_else(|| {
        ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, "The executor is starting; try again")
    })?;
    Ok(api.socket_owners.is_in(socket, user, &executor.container_id, main).await)
}

/// Returns the ID that the user of an executor has on the host.
async fn user_of(api: &Api, executor: &Executor) -> Option<u32> {
    let sandbox = TaskDir::open(&api.work_dir.join(&executor.sandbox)).ok()?.status().ok()?;
    if !agent_base::host::sandbox_user::is_guarded(&sandbox) {
        return Some(sandbox.uid);
    }
    let Some(name) = api.containers.as_ref()?.find(&executor.container_id).ok()?.origin().user.clone() else {
        return Some(0);
    };
    let account = tokio::task::spawn_blocking(move || Account::find(&name)).await.ok()?.ok()?;
    Some(account.map_or(0, |account| account.ids().0.as_raw()))
}

#[cfg(test)]
mod tests {
    use protocol::messages::ExecutorCallKind;

    use super::*;

    #[test]
    fn executors_speak_for_their_own_run_only() {
        let call = |framework: &str, executor: &str, container: &str| ExecutorCall {
            framework_id: framework.into(),
            executor_id: executor.into(),
            container_id: container.into(),
            call: ExecutorCallKind::Heartbeat,
        };
        let own = Identity::verified(EXECUTOR, Some("f1/e1/c1".to_owned()));
        assert!(may_send(&own, &call("f1", "e1", "c1")));
        for (framework, executor, container) in [("f2", "e1", "c1"), ("f1", "e2", "c1"), ("f1", "e1", "c2")] {
            assert!(!may_send(&own, &call(framework, executor, container)));
        }
    }
}
