//! Faults of the cluster, drains, and services that crash.

use api::jobs::JobState;
use protocol::{AgentId, Reason, Source, TaskState, TaskStatus};

use super::JobResult::{Failed, Succeeded};
use super::{LaunchFailure, ModelCluster, Submission, command, id, submission, variable};
use crate::Requester;
use crate::limits::{MAX_EXCUSED_FAULTS, MIN_QUARANTINE, RETRY_PATIENCE};
use crate::views::{Depth, summary};

pub(super) const NO_CONTAINER: LaunchFailure =
    LaunchFailure { starts: false, state: TaskState::Failed, reason: Some(Reason::ContainerLaunchFailed) };
const ARRAY: &str = "command='exit 0';array='1-30';resources.cpus=1";
const DATABASE: &str = "command='x';volumes=[{path='data',size=100}]";

fn with_broken_agent(agents: usize) -> ModelCluster {
    ModelCluster { launch_failure: Some(NO_CONTAINER), ..ModelCluster::new(agents) }
}

fn quarantined(cluster: &ModelCluster) -> Vec<&str> {
    cluster.jobs.tables().quarantines().map(|(id, _)| id.as_str()).collect()
}

#[test]
fn broken_agent_uses_no_retry_and_stays_in_quarantine_through_a_failover() {
    let cluster = &mut with_broken_agent(2);
    cluster.submit("sim", "batch", ARRAY, 20);
    assert_eq!(cluster.result("sim"), Some(Succeeded));
    cluster.fail_over();
    cluster.launch_failure = None;
    cluster.submit("pinned", "batch", "command='exit 0';constraints=['hostname == a0']", 5);
    cluster.assert_explains("pinned", "a0, which has been quarantined since");
    cluster.jobs.lift_quarantine(&"a0".into());
    cluster.run(3);
    assert_eq!(cluster.result("pinned"), Some(Succeeded));
}

#[test]
fn quarantine_doubles_until_the_agent_works_again() {
    let cluster = &mut with_broken_agent(2);
    for length in [MIN_QUARANTINE, 2 * MIN_QUARANTINE] {
        cluster.submit("sim", "batch", ARRAY, length.as_secs() - 10);
        assert_eq!(quarantined(cluster), ["a0"]);
        cluster.run(20);
        assert!(quarantined(cluster).is_empty());
    }
    cluster.launch_failure = None;
    cluster.submit("sim", "batch", ARRAY, 10);
    assert!(cluster.jobs.tables.quarantines.is_empty());
}

#[test]
fn job_that_fails_everywhere_fails_soon_and_quarantines_nobody() {
    for agents in [1, 3, 20] {
        for lines in ["command='x'", ARRAY, "command='x';nodes=1"] {
            let cluster = &mut with_broken_agent(agents);
            cluster.broken = cluster.agents.keys().cloned().collect();
            cluster.submit("sim", "batch", lines, 30);
            assert_eq!(cluster.result("sim"), Some(Failed), "{agents} agents: {lines}");
            assert!(quarantined(cluster).is_empty());
        }
    }
}

#[test]
fn quarantine_needs_the_jobs_of_two_users() {
    let cluster = &mut with_broken_agent(2);
    for (name, user, expected) in [("a", "eve", 0), ("b", "eve", 0), ("c", "ann", 1)] {
        let job = Submission { principal: Some(user.to_owned()), ..submission(name, "batch", ARRAY) };
        cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
        cluster.run(20);
        assert_eq!((cluster.result(name), quarantined(cluster).len()), (Some(Succeeded), expected));
    }
}

#[test]
fn task_waits_for_a_busy_agent_if_only_a_broken_one_has_room() {
    let cluster = &mut with_broken_agent(2);
    cluster.submit("hog", "batch", "command='x';resources.cpus=4;constraints=['hostname == a1']", 1);
    cluster.submit("sim", "batch", "command='exit 0'", 900);
    cluster.assert_explains("sim", "a1, which is busy");
    cluster.jobs.stop(&id("hog"));
    cluster.run(3);
    assert_eq!(cluster.result("sim"), Some(Succeeded));
}

#[test]
fn lost_gpus_restarts_of_agents_and_errors_of_registries_are_excused_up_to_a_limit() {
    let faults: [fn(&mut TaskStatus); 3] = [
        |status| {
            status.cause = Some(protocol::task::StatusCause::GpuFailure);
            status.reason = Some(Reason::ContainerLimitation);
        },
        |status| {
            status.source = Source::Agent;
            status.reason = Some(Reason::ExecutorReregistrationTimeout);
        },
        |status| {
            status.cause = Some(protocol::task::StatusCause::TemporaryError);
            status.reason = Some(Reason::ContainerLaunchFailed);
        },
    ];
    for fault in faults {
        let cluster = &mut ModelCluster { pulls_hang: true, ..ModelCluster::new(1) };
        cluster.submit("sim", "batch", "command='x'", 1);
        for _ in 0..400 {
            for task in cluster.running_ids() {
                cluster.report(&task, TaskState::Failed, fault);
            }
            cluster.run(1);
        }
        assert_eq!(
            (cluster.result("sim"), cluster.launched.len() as u32),
            (Some(Failed), MAX_EXCUSED_FAULTS + 1)
        );
    }
}

#[test]
fn retry_prefers_another_agent() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("sim", "batch", "command='exit 1';retries=3", 20);
    let agents: Vec<_> = cluster.launched.iter().map(|task| task.agent_id.as_str()).collect();
    assert_eq!(agents, ["a0", "a1", "a0", "a1"]);
}

#[test]
fn task_continues_if_its_agent_returns_before_a_replacement() {
    for (kind, lines) in [("batch", ""), ("batch", "nodes=1"), ("service", "")] {
        let cluster = &mut ModelCluster::new(1);
        let agents = cluster.agents.clone();
        cluster.submit("job", kind, &format!("command='x';{lines}"), 5);
        cluster.partition("a0", |cluster| {
            cluster.run(90);
            cluster.fail_over();
            // The agent is listed before it has reported its tasks.
            cluster.agents = agents;
            cluster.run(2);
        });
        cluster.run(60);
        assert_eq!((cluster.launched.len(), cluster.running.len()), (1, 1), "{kind} {lines}");
    }
}

#[test]
fn late_result_counts_and_stops_the_replacement() {
    for lines in ["command='x'", "command='x';nodes=1"] {
        let cluster = &mut ModelCluster::new(2);
        let agents = cluster.agents.clone();
        cluster.submit("sim", "batch", lines, 2);
        let first = cluster.first_task();
        cluster.partition("a0", |cluster| {
            cluster.run(5);
            cluster.fail_over();
            cluster.agents = agents;
            cluster.report(&first, TaskState::Finished, |_| {});
        });
        cluster.run(2);
        assert_eq!(variable(&cluster.launched[1], "MESETA_RESTART_COUNT"), "1");
        assert_eq!((cluster.result("sim"), cluster.running.len()), (Some(Succeeded), 0));
    }
}

/// Starts a service with three instances on `a0`, and drains that agent.
fn drain(agents: usize, lines: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(agents);
    let others = cluster.agents.split_off(&AgentId::from("a1"));
    cluster.run(1);
    cluster.submit("web", "service", &format!("command='x';instances=3;{lines}"), 5);
    cluster.agents.extend(others);
    cluster.draining.insert("a0".into());
    cluster.min_serving = usize::MAX;
    for _ in 0..4 {
        cluster.run(7);
        cluster.fail_over();
    }
    cluster.run(1);
    cluster
}

#[test]
fn drain_starts_each_replacement_first() {
    for lines in ["", "update={min_healthy=2,max_surge=0}", "constraints=['rack CLUSTER']"] {
        let cluster = drain(2, lines);
        assert_eq!((cluster.hosts().as_str(), cluster.extremes()), ("a1 a1 a1", (3, 4)), "{lines}");
    }
}

#[test]
fn drain_without_room_stops_at_the_minimum() {
    for (lines, hosts) in [("", "a0 a0 a0"), ("update.min_healthy=2", "a0 a0")] {
        let cluster = drain(1, lines);
        assert_eq!((cluster.hosts().as_str(), cluster.jobs.moving_services().count()), (hosts, 1));
    }
}

#[test]
fn blocked_drain_names_its_cause_and_can_be_cancelled() {
    let mut cluster = drain(2, "constraints=['hostname IS a0']");
    let wait = cluster.jobs.explainer().why_waiting(cluster.jobs.moving_services().next().unwrap()).unwrap();
    assert!(wait.message.contains("no other host can take its task from a0"), "{}", wait.message);
    cluster.draining.clear();
    cluster.run(7);
    assert_eq!((cluster.hosts().as_str(), cluster.jobs.moving_services().count()), ("a0 a0 a0", 0));
    assert_eq!(cluster.launched.len(), 3);
}

#[test]
fn drain_stops_an_instance_with_a_volume_only_while_the_others_are_ready() {
    let cluster = &mut ModelCluster::new(3);
    cluster.submit("db", "service", &format!("{DATABASE};instances=3;constraints=['hostname UNIQUE']"), 10);
    assert!(cluster.launched.iter().all(|task| task.supervision.on_drain == protocol::task::OnDrain::Move));
    cluster.draining = ["a0".into(), "a1".into()].into();
    cluster.run(20);
    cluster.fail_over();
    cluster.run(20);
    assert_eq!((cluster.hosts().as_str(), cluster.jobs.moving_services().count()), ("a1 a2", 1));
    cluster.draining.pop_first();
    cluster.run(20);
    assert_eq!((cluster.hosts().as_str(), cluster.jobs.moving_services().count()), ("a0 a2", 0));
}

#[test]
fn instances_with_volumes_on_one_agent_stop_together_after_the_moves_of_other_services() {
    let cluster = &mut ModelCluster::new(2);
    let others = cluster.agents.split_off(&AgentId::from("a1"));
    cluster.run(1);
    cluster.submit("db", "service", &format!("{DATABASE};instances=2"), 5);
    cluster.submit("web", "service", "command='x'", 5);
    cluster.draining.insert("a0".into());
    cluster.run(20);
    assert_eq!(cluster.hosts(), "a0 a0 a0");
    cluster.agents.extend(others);
    cluster.run(20);
    assert_eq!(cluster.hosts(), "a1");
}

#[test]
fn instance_leaves_the_agent_on_which_it_crashes() {
    let cluster = &mut ModelCluster::new(3);
    cluster.launch_failure = Some(LaunchFailure { starts: true, state: TaskState::Failed, reason: None });
    cluster.submit("web", "service", "command='x';instances=3", 5);
    assert_eq!((cluster.running.len(), cluster.launched.len()), (3, 4));
}

#[test]
fn crashing_instance_is_failing_keeps_its_place_and_delays_no_other() {
    let cluster = &mut ModelCluster::new(1);
    let state = |cluster: &ModelCluster| summary(&cluster.jobs, &id("web"), Depth::InspectAgents).state;
    cluster.submit("web", "service", "command='web';instances=2;resources.cpus=2", 5);
    cluster.submit("sim", "batch", "command='sim';resources.cpus=2", 1);
    let healthy = cluster.first_task();
    for _ in 0..40 {
        for task in cluster.running_ids().into_iter().filter(|task| *task != healthy) {
            cluster.report(&task, TaskState::Failed, |_| {});
        }
        cluster.run(1);
    }
    cluster.report(&healthy, TaskState::Failed, |_| {});
    cluster.run(2);
    assert_eq!((cluster.census(command).as_str(), state(cluster)), ("web", JobState::Failing));
    cluster.run(60);
    assert_eq!((cluster.census(command).as_str(), state(cluster)), ("web web", JobState::Running));
    assert!(cluster.jobs.queue().waits_for_resources(&id("sim")));
}

#[test]
fn volume_is_given_up_only_on_request_even_if_its_agent_is_gone() {
    for fate in [TaskState::GoneByOperator, TaskState::Unknown] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("db", "service", DATABASE, 15);
        let agent = cluster.launched[0].agent_id.clone();
        cluster.report(&cluster.first_task(), TaskState::Killed, |status| {
            status.reason = Some(Reason::AgentDraining)
        });
        cluster.agents.remove(&agent);
        cluster.run(1);
        assert!(
            cluster.jobs.replace_lost_volumes(&id("db"), Requester::SCHEDULER).is_err(),
            "the agent may be about to register"
        );
        cluster.fates.insert(agent, fate);
        cluster.run(60);
        assert!(cluster.running.is_empty(), "{fate}");
        cluster.assert_explains("db", "meseta restart db --replace_lost_volumes");
        cluster.jobs.replace_lost_volumes(&id("db"), Requester::SCHEDULER).unwrap();
        cluster.run(1);
        assert_eq!(cluster.running.len(), 1, "{fate}");
    }
}

#[test]
fn drain_replaces_instances_one_by_one_if_only_they_fill_the_quota() {
    for (instances, hosts, min_serving) in [(3, "a1 a1 a1", 2), (1, "a0", 1)] {
        let cluster = &mut ModelCluster::new(2);
        let limit = protocol::Scalar::from_units(instances);
        cluster.roles.limits.insert("lab".into(), [("cpus".to_owned(), limit)].into());
        let lines = format!(
            "command='x';role='lab';resources.cpus=1;instances={instances};prefer=['hostname == a0']"
        );
        cluster.submit("web", "service", &lines, 15);
        cluster.draining.insert("a0".into());
        cluster.min_serving = usize::MAX;
        cluster.run(120);
        assert_eq!(cluster.hosts(), hosts);
        assert!(cluster.min_serving >= min_serving);
    }
}

#[test]
fn gang_uses_no_retry_if_a_rank_fails_before_the_drain_of_another_is_reported() {
    for (reason, result) in [(Some(Reason::AgentDraining), None), (None, Some(Failed))] {
        let cluster = &mut ModelCluster::new(3);
        cluster.submit("train", "batch", "command='work';nodes=3", 60);
        let ranks = cluster.running_ids();
        cluster.report(&ranks[0], TaskState::Failed, |status| status.exit_status = Some(1));
        cluster.report(&ranks[1], TaskState::Killed, |status| status.reason = reason);
        cluster.run(5);
        assert_eq!(cluster.result("train"), result);
        assert_eq!(cluster.running.len(), if result.is_none() { 3 } else { 0 });
        let ended = cluster.jobs.tables.ended.values().map(|task| task.end().unwrap().cause.rule().name);
        let second = if reason.is_some() { "drain" } else { "other_rank" };
        assert_eq!(Vec::from_iter(ended), ["failure", second, "other_rank"]);
    }
}

/// Reports for each ended attempt whether it is superseded, as a new leader sees it.
fn superseded(cluster: &mut ModelCluster) -> Vec<bool> {
    cluster.fail_over();
    cluster.jobs.tables.ended.values().map(crate::Attempt::is_superseded).collect()
}

#[test]
fn late_result_supersedes_the_files_of_the_replacement() {
    let cluster = &mut ModelCluster::new(2);
    let agents = cluster.agents.clone();
    cluster.submit("sim", "batch", "command='x'", 2);
    let first = cluster.first_task();
    cluster.partition("a0", |cluster| {
        cluster.run(5);
        assert_eq!(superseded(cluster), [true]);
        cluster.agents = agents;
        cluster.report(&first, TaskState::Finished, |_| {});
    });
    cluster.run(2);
    assert_eq!(superseded(cluster), [false, true]);
}

#[test]
fn only_the_last_run_of_a_failed_or_stopped_job_counts() {
    for (lines, expected) in [
        ("command='exit 1'", &[true, false][..]),
        ("command='exit 1';nodes=2", &[true, true, false, false]),
        ("command='x';nodes=2", &[false, false]),
    ] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("sim", "batch", &format!("{lines};retries=1"), 10);
        cluster.jobs.stop(&id("sim"));
        cluster.run(2);
        assert_eq!(superseded(cluster), expected, "{lines}");
    }
}

/// Returns an array whose three tasks have failed on `a0`, while a job of this kind fills `a1`.
fn with_retries_beside(kind: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(2);
    cluster.launch_failure = Some(LaunchFailure { starts: true, state: TaskState::Failed, reason: None });
    cluster.submit("hog", kind, "command='x';resources.cpus=4;constraints=['hostname == a1']", 5);
    cluster.submit("sim", "batch", "command='exit 0';array='1-3';resources.cpus=4;retries=1", 30);
    cluster
}

#[test]
fn retry_waits_for_a_busy_agent_instead_of_returning_to_the_broken_one() {
    let cluster = &mut with_retries_beside("batch");
    cluster.fail_over();
    cluster.run(120);
    cluster.assert_explains("sim", "avoids the hosts on which it has failed");
    cluster.jobs.stop(&id("hog"));
    cluster.run(10);
    assert_eq!(cluster.result("sim"), Some(Succeeded));
}

#[test]
fn retry_does_not_wait_for_an_agent_that_will_have_no_room() {
    assert_eq!(with_retries_beside("service").result("sim"), Some(Failed));
    let cluster = &mut with_retries_beside("batch");
    cluster.draining.insert("a1".into());
    cluster.run(15);
    assert_eq!(cluster.result("sim"), Some(Failed));
}

#[test]
fn retries_return_to_their_agent_if_the_others_stay_busy() {
    let cluster = &mut with_retries_beside("batch");
    cluster.launch_failure = None;
    cluster.run(RETRY_PATIENCE.as_secs());
    assert_eq!(cluster.result("sim"), Some(Succeeded));
}

#[test]
fn retries_of_a_job_wait_only_once_for_busy_agents() {
    let cluster = &mut with_retries_beside("batch");
    cluster.run(RETRY_PATIENCE.as_secs() + 120);
    assert_eq!(cluster.result("sim"), Some(Failed));
}

#[test]
fn retry_that_the_master_refuses_pauses() {
    let cluster = &mut with_retries_beside("batch");
    let version = cluster.jobs.current(&id("sim")).clone();
    let conflict = protocol::planning::LaunchConflict::Role;
    cluster.jobs.queue_editor().pause_launches(&version, &"a1".into(), conflict, "no quota".to_owned());
    cluster.assert_explains("sim", "the master has refused it");
}

#[test]
fn service_reports_the_lost_volume_for_which_its_migration_waits() {
    let cluster = &mut ModelCluster::new(2);
    let lines = "volumes=[{path='data',name='data'}];before_update.command='exit 0'";
    cluster.submit("db", "service", &format!("command='v1';{lines}"), 30);
    let agent = cluster.launched[0].agent_id.clone();
    cluster.report(&cluster.first_task(), TaskState::GoneByOperator, |_| {});
    cluster.running.clear();
    cluster.agents.remove(&agent);
    cluster.submit("db", "service", &format!("command='v2';{lines}"), 30);
    let wait = cluster.jobs.explainer().why_waiting(&id("db")).unwrap();
    assert_eq!(wait.reason, api::jobs::WaitReason::VolumeAgent);
    cluster.assert_explains("db", "meseta restart db --replace_lost_volumes");
    cluster.jobs.replace_lost_volumes(&id("db"), Requester::SCHEDULER).unwrap();
    cluster.run(60);
    assert_eq!(cluster.census(command), "v2");
}

#[test]
fn retry_returns_to_a_rebooted_agent_rather_than_to_that_of_its_failure() {
    let cluster = &mut ModelCluster::new(2);
    cluster.launch_failure = Some(LaunchFailure { starts: true, state: TaskState::Failed, reason: None });
    cluster.submit("sim", "batch", "command='x';retries=1", 60);
    cluster.report(&cluster.first_task(), TaskState::Gone, |status| {
        status.reason = Some(Reason::AgentRestarted)
    });
    cluster.run(10);
    let agents: Vec<_> = cluster.launched.iter().map(|task| task.agent_id.as_str()).collect();
    assert_eq!(agents, ["a0", "a1", "a1"]);
}
