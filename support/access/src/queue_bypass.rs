//! The rule for frameworks whose owner has limits in the queue.
//!
//! The tasks of a framework do not pass the queue. Like those of a service, they have no time limit and are not
//! preempted, and the queue does not count them. An owner with limits could evade all of them that way.

use protocol::validate::Invalid;
use protocol::{FrameworkInfo, JobClass, Owner};

use crate::launch::is_trusted_scheduler;
use crate::team::QueueLimits;
use crate::{AccessPolicy, Action, ActionKind, Subject, decide};

/// Checks that a scheduler may launch tasks outside the queue.
///
/// # Errors
/// The framework's team or principal has a limit in the queue, and the team lacks the privilege `frameworks`.
pub fn check_queue_bypass(
    policy: &AccessPolicy,
    scheduler: &Subject,
    framework: &FrameworkInfo,
) -> Result<(), Invalid> {
    if is_trusted_scheduler(policy, scheduler, framework) {
        return Ok(());
    }
    let owner = Owner::of_framework(framework);
    let Some(flag) = evaded_limit(policy, &owner) else { return Ok(()) };
    let decision = decide(policy, scheduler, &Action::all(ActionKind::BypassQueue).in_team(&owner.team));
    if decision.allowed {
        return Ok(());
    }
    Err(Invalid(decision.explained(format!(
        "Not authorized to run a framework in the team '{}', because its tasks would evade {flag}",
        owner.team
    ))))
}

/// Returns the flag of a limit that applies to the jobs of an owner, but not to its frameworks.
fn evaded_limit(policy: &AccessPolicy, owner: &Owner) -> Option<&'static str> {
    let team = policy.directory.team(&owner.team);
    let user = owner.submitter.as_ref().and_then(|name| policy.directory.users.get(name));
    let lacks_class = !team.allowed_classes().contains(&JobClass::Service);
    let is_restricted = policy.rules.partitions.values().any(|limits| limits.restricts(&owner.team));
    // Any other QOS is a choice of the submitter.
    let default_qos = policy.rules.qos.get(&JobClass::Normal.into());
    lacks_class
        .then_some("--classes")
        .or_else(|| limit_on_running_tasks(team.queue))
        .or_else(|| limit_on_running_tasks(user?.queue))
        .or_else(|| policy.rules.max_time_secs.map(|_| "--jobs_max_time"))
        .or(is_restricted.then_some("--partitions"))
        .or_else(|| default_qos?.restricts(&owner.team).then_some("--qos"))
}

fn limit_on_running_tasks(limits: QueueLimits) -> Option<&'static str> {
    let QueueLimits {
        gpus,
        running_jobs,
        max_time_secs,
        idle_session_secs,
        idle_gpu_secs,
        // The tasks of a framework do not wait, and a job can choose another time than the default too.
        waiting_jobs: _,
        default_time_secs: _,
    } = limits;
    let flags = [
        gpus.map(|_| "--max_gpus"),
        running_jobs.map(|_| "--max_running_jobs"),
        max_time_secs.map(|_| "--max_time"),
        idle_session_secs.map(|_| "--max_session_idle"),
        idle_gpu_secs.map(|_| "--max_gpu_idle"),
    ];
    flags.into_iter().flatten().next()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::{CommandInfo, Resources, TaskInfo};
    use serde_json::{Value, json};

    use super::*;
    use crate::launch::authorize_task;

    fn launch(scheduler: &Subject, directory: Value, rules: Value) -> Result<(), Invalid> {
        let policy = AccessPolicy {
            directory: Arc::new(serde_json::from_value(directory).unwrap()),
            rules: Arc::new(serde_json::from_value(rules).unwrap()),
            ..AccessPolicy::default()
        };
        let principal = Some("bob".to_owned());
        let framework = FrameworkInfo { principal, user: "bob".to_owned(), ..FrameworkInfo::new("") };
        let task = TaskInfo::command("t", "a".into(), Resources::default(), CommandInfo::shell("true"));
        authorize_task(&policy, scheduler, &framework, None, &task).map(drop)
    }

    #[test]
    fn owner_with_limits_needs_a_grant_to_run_a_framework() {
        let bob = Subject::new("framework", Some("bob"));
        let of_team = |team: Value| json!({"personal_defaults": team});
        let of_user = json!({"users": {"bob": {"account": "bob", "queue": {"running_jobs": 1}}}});
        for (mut directory, rules, flag) in [
            (of_team(json!({"classes": ["scavenger"]})), json!({}), "--classes"),
            (of_team(json!({"queue": {"gpus": 1}})), json!({}), "--max_gpus"),
            (of_team(json!({"queue": {"max_time_secs": 60}})), json!({}), "--max_time"),
            (of_team(json!({"queue": {"idle_gpu_secs": 60}})), json!({}), "--max_gpu_idle"),
            (of_user, json!({}), "--max_running_jobs"),
            (json!({}), json!({"max_time_secs": 60}), "--jobs_max_time"),
            (json!({}), json!({"partitions": {"gpu": {"teams": ["others"]}}}), "--partitions"),
            (json!({}), json!({"qos": {"normal": {"user_gpus": 1}}}), "--qos"),
        ] {
            let denial = launch(&bob, directory.clone(), rules.clone()).unwrap_err();
            assert!(denial.0.contains(flag) && denial.0.contains("--privileges=frameworks"), "{denial}");
            launch(&Subject::ADMIN, directory.clone(), rules.clone()).unwrap();
            directory["personal_defaults"]["privileges"] = json!(["frameworks"]);
            launch(&bob, directory, rules).unwrap();
        }
    }

    #[test]
    fn frameworks_need_no_grant_without_limits_or_without_teams() {
        let bob = Subject::new("framework", Some("bob"));
        let harmless = json!({"personal_defaults": {"queue": {"default_time_secs": 60, "waiting_jobs": 1}}});
        launch(&bob, harmless, json!({})).unwrap();
        launch(&bob, json!({}), json!({"model": "mesos", "max_time_secs": 60})).unwrap();
    }
}
