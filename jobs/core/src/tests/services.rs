use api::actors::SERVICE_PORT_NAME;
use protocol::{Reason, TaskState};

use super::{ModelCluster, command, id, submission, variable};
use crate::Requester;

fn web(cluster: &mut ModelCluster, command: &str, more: &str, seconds: u64) {
    cluster.submit(
        "web",
        "service",
        &format!("command='{command}';ports=[{{}}];readiness={{}};{more}"),
        seconds,
    );
}

#[test]
fn updates_stay_within_their_bounds_through_failovers() {
    for (policy, extremes) in [
        ("instances=4", (4, 5)),
        ("instances=4;update={min_healthy='50%',max_surge=0}", (2, 4)),
        ("instances=5;update={min_healthy='90%',max_surge=0}", (5, 6)),
        ("instances=4;update.max_surge='100%'", (4, 8)),
        ("single=true", (0, 1)),
        ("instances=3;constraints=['hostname UNIQUE']", (2, 3)),
        ("instances=3;resources.cpus=4", (2, 3)),
    ] {
        let cluster = &mut ModelCluster::new(3);
        web(cluster, "v1", policy, 5);
        let size = cluster.running.len();
        web(cluster, "v2", policy, 0);
        for _ in 0..8 {
            cluster.run(9);
            cluster.fail_over();
        }
        assert_eq!(
            (cluster.extremes(), cluster.census(command)),
            (extremes, vec!["v2"; size].join(" ")),
            "{policy}"
        );
        assert_eq!(
            (cluster.launched.len(), cluster.jobs.tables.jobs["web"].stable),
            (2 * size, Some(2)),
            "{policy}"
        );
    }
}

#[test]
fn no_instance_makes_room_in_vain_or_below_an_explicit_minimum() {
    for (more, reason) in [
        ("resources.cpus=5", "can never fit here"),
        ("resources.cpus=4;update.min_healthy=1", "which is busy"),
    ] {
        let cluster = &mut ModelCluster::new(1);
        web(cluster, "v1", "resources.cpus=4", 5);
        web(cluster, "v2", more, 30);
        assert_eq!(cluster.extremes(), (1, 1));
        cluster.assert_explains("web", reason);
    }
}

/// Starts a version of a service that fills an agent, and whose port has this name.
fn bank(cluster: &mut ModelCluster, command: &str, port: &str, more: &str, seconds: u64) {
    let lines = format!("command='{command}';ports=[{{name='{port}'}}];resources.cpus=4;{more}");
    cluster.submit("bank", "service", &lines, seconds);
}

#[test]
fn actor_service_is_rolled_back_as_soon_as_a_task_refuses_the_state() {
    for (port, program, version) in
        [(SERVICE_PORT_NAME, "exit 78", 3), (SERVICE_PORT_NAME, "exit 1", 2), ("http", "exit 78", 2)]
    {
        let cluster = &mut ModelCluster::new(1);
        bank(cluster, "v1", port, "", 5);
        bank(cluster, program, port, "", 20);
        let job = &cluster.jobs.tables.jobs["bank"];
        assert_eq!(job.version, version, "{port}, {program}");
        if version == 3 {
            assert!(job.update_failure.as_ref().unwrap().contains("has refused to start"));
            assert_eq!((job.stable, cluster.census(command).as_str()), (Some(3), "v1"));
        }
    }
}

#[test]
fn actor_service_without_automatic_rollback_pauses_and_tries_again_when_it_is_promoted() {
    let cluster = &mut ModelCluster::new(1);
    bank(cluster, "v1", SERVICE_PORT_NAME, "", 5);
    bank(cluster, "exit 78", SERVICE_PORT_NAME, "update.auto_rollback=false", 20);
    for tries in [1, 2] {
        assert!(cluster.jobs.tables.jobs["bank"].is_overdue());
        assert_eq!(cluster.census(command), "v1");
        assert_eq!(cluster.launched.iter().filter(|task| command(task) == "exit 78").count(), tries);
        cluster.jobs.at(cluster.now).promote(&id("bank")).unwrap();
        cluster.run(20);
    }
}

#[test]
fn failed_update_names_the_check_and_not_a_launch_that_was_lost() {
    let cluster = &mut ModelCluster::new(1);
    web(cluster, "v1", "instances=3", 5);
    let reason = Some(protocol::Reason::Reconciliation);
    cluster.launch_failure =
        Some(super::LaunchFailure { starts: false, state: protocol::TaskState::Gone, reason });
    web(cluster, "sick", "instances=3;update.deadline='20s'", 2);
    assert!(cluster.jobs.tables().last_failure(&"web".into()).is_some());
    cluster.launch_failure = None;
    cluster.run(30);
    let failure = cluster.jobs.tables.jobs["web"].update_failure.as_ref().unwrap();
    assert!(failure.contains("has not passed its readiness check"), "{failure}");
}

#[test]
fn failed_update_rolls_back_without_touching_healthy_tasks() {
    for broken in ["sick", "exit 1"] {
        let cluster = &mut ModelCluster::new(2);
        web(cluster, "v1", "instances=3", 5);
        let before = cluster.census(|task| task.task_id.as_str());
        web(cluster, broken, "instances=3;update.deadline='20s'", 30);
        assert_eq!(cluster.census(|task| task.task_id.as_str()), before);
        let job = &cluster.jobs.tables.jobs["web"];
        assert!(
            job.stable == Some(3) && job.update_failure.as_ref().unwrap().starts_with("version 2 failed"),
            "{job:?}"
        );
    }
}

#[test]
fn rollback_deploys_a_failed_version_only_by_its_number() {
    for is_automatic in [true, false] {
        let cluster = &mut ModelCluster::new(2);
        web(cluster, "v1", "instances=1", 20);
        web(cluster, "v2", "instances=1", 20);
        web(cluster, "sick", "update.deadline='20s'", if is_automatic { 30 } else { 5 });
        if !is_automatic {
            cluster.jobs.at(cluster.now).roll_back(&id("web"), None, Requester::SCHEDULER).unwrap();
        }
        cluster.run(20);
        let refusal = cluster
            .jobs
            .at(cluster.now)
            .roll_back(&id("web"), None, Requester::SCHEDULER)
            .unwrap_err()
            .to_string();
        assert!(refusal.contains("version 3 of") && refusal.contains("'meseta rollback web 1'"), "{refusal}");
        assert_eq!(cluster.census(command), "v2");
        cluster.jobs.at(cluster.now).roll_back(&id("web"), Some(3), Requester::SCHEDULER).unwrap();
    }
}

#[test]
fn rollback_does_not_undo_the_repair_of_a_first_version() {
    let cluster = &mut ModelCluster::new(2);
    web(cluster, "exit 1", "instances=1", 5);
    cluster.jobs.at(cluster.now).stop(&id("web"));
    cluster.run(20);
    web(cluster, "v2", "instances=1", 20);
    let refusal = cluster
        .jobs
        .at(cluster.now)
        .roll_back(&id("web"), None, Requester::SCHEDULER)
        .unwrap_err()
        .to_string();
    assert!(refusal.contains("never became ready"), "{refusal}");
}

#[test]
fn paused_update_restores_the_capacity_with_the_stable_version() {
    let cluster = &mut ModelCluster::new(2);
    web(cluster, "v1", "instances=4", 5);
    web(cluster, "sick", "instances=4;update={deadline='20s',auto_rollback=false,min_healthy=2}", 30);
    assert_eq!((cluster.census(command).as_str(), cluster.min_serving), ("v1 v1 v1 v1", 2));
    cluster.assert_explains("web", "has not passed its readiness check");
}

#[test]
fn canaries_wait_for_their_promotion() {
    let cluster = &mut ModelCluster::new(2);
    web(cluster, "v1", "instances=2", 5);
    web(cluster, "v2", "instances=2;update={canaries=1,deadline='20s'}", 60);
    cluster.assert_explains("web", "the canaries are ready");
    cluster.running.clone().keys().for_each(|id| cluster.report(id, TaskState::Failed, |_| {}));
    cluster.run(10);
    assert_eq!(cluster.census(command), "v1 v1 v2");
    cluster.jobs.promote(&id("web")).unwrap();
    cluster.run(20);
    assert_eq!(cluster.census(command), "v2 v2");
    web(cluster, "v3", "instances=2;update={canaries=1,auto_promote=true}", 20);
    assert_eq!(cluster.census(command), "v3 v3");
}

#[test]
fn groups_stay_even_and_scaling_restarts_nothing() {
    let cluster = &mut ModelCluster::new(5);
    for per_rack in [3, 4, 1] {
        web(
            cluster,
            "v1",
            &format!("instances={};constraints=['rack GROUP_BY'];priority={per_rack}", 3 * per_rack),
            5,
        );
        let racks = cluster.hosts().replace('3', "0").replace('4', "1");
        assert_eq!(['0', '1', '2'].map(|rack| racks.matches(rack).count()), [per_rack; 3]);
    }
    assert_eq!(cluster.launched.len(), 12);
}

#[test]
fn backoff_grows_with_failures_but_not_with_drains() {
    let cluster = &mut ModelCluster::new(1);
    web(cluster, "exit 1", "", 60);
    assert_eq!(cluster.launched.len(), 6);
    cluster.assert_explains("web", "starts again in");
    web(cluster, "v1", "", 1);
    for _ in 0..5 {
        cluster.report(&cluster.first_task(), TaskState::Killed, |status| {
            status.reason = Some(Reason::AgentDraining)
        });
        cluster.run(1);
    }
    assert_eq!(cluster.launched.len(), 12);
}

#[test]
fn unreachable_task_is_replaced_unless_it_is_single() {
    for (more, meanwhile, after) in [("replace_after='10s'", "a0 a1", "a1"), ("single=true", "a0", "a0")] {
        let cluster = &mut ModelCluster::new(2);
        web(cluster, "v1", more, 5);
        cluster.partition("a0", |cluster| {
            cluster.run(10);
            cluster.assert_explains("web", "waits for the unreachable host a0");
            cluster.run(1);
            assert_eq!(cluster.hosts(), meanwhile);
            cluster.fail_over();
        });
        cluster.run(5);
        assert_eq!(cluster.hosts(), after);
        assert!(cluster.jobs.tables.abandoned.is_empty());
    }
}

#[test]
fn instances_return_to_their_volumes_until_the_job_is_removed() {
    let cluster = &mut ModelCluster::new(3);
    let empty = cluster.agents.clone();
    for (command, instances) in [("v1", 2), ("v1", 1), ("v2", 1), ("v2", 2)] {
        web(cluster, command, &format!("instances={instances};volumes=[{{path='data',size=100}}]"), 10);
        cluster.fail_over();
    }
    let places: Vec<_> = cluster
        .launched
        .iter()
        .map(|task| (variable(task, "MESETA_INDEX"), &task.agent_id, task.resources.named("disk")))
        .collect();
    assert_eq!(places[..2], places[2..]);
    assert!(
        cluster
            .try_submit("web", "service", "command='v3'")
            .unwrap_err()
            .to_string()
            .contains("has persistent volumes")
    );
    cluster.jobs.remove(&id("web"));
    cluster.run(70);
    assert_eq!(cluster.agents, empty);
    // Past use and events outlive their jobs.
    let keys: Vec<_> = cluster
        .store
        .keys()
        .filter(|key| !key.starts_with("jobs/shares/") && !key.starts_with("jobs/events/"))
        .collect();
    assert_eq!(keys, ["jobs/0-fence", "jobs/numbers/0"]);
}

#[test]
fn service_ports_are_unique_and_stable() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("a", "service", "command='x';ports=[{name='http'}]", 1);
    cluster.submit("b", "service", "command='x';ports=[{},{service_port=10001}]", 1);
    cluster.submit("a", "service", "command='x';ports=[{name='admin'},{name='http'}]", 1);
    assert_eq!(
        ["a", "b"].map(|name| cluster.jobs.current(&id(name)).service_ports.clone()),
        [[10003, 10000], [10002, 10001]]
    );
    let refusal = cluster.try_submit("c", "service", "command='x';ports=[{service_port=10000}]").unwrap_err();
    assert!(refusal.to_string().contains("belongs to 'a'"));
}

#[test]
fn plans_agree_with_the_scheduler_and_name_the_obstacle() {
    for (lines, placed, reason) in [
        ("instances=2;resources.cpus=3", 1, "which is busy (cpus: 3 needed, "),
        ("resources.cpus=8", 0, "can never fit here: cpus: 8 needed, 4 available (2 hosts)"),
        ("constraints=['rack LIKE r[5-9]']", 0, "can never fit here: the constraint 'rack LIKE r[5-9]'"),
        ("ports=[{host_port=80}]", 0, "can never fit here: the port 80"),
        ("instances=3;constraints=['hostname UNIQUE']", 2, "does not fit beside its other tasks"),
    ] {
        let cluster = &mut ModelCluster::new(2);
        let lines = format!("command='x';{lines}");
        web(cluster, "v1", "resources.cpus=2", 2);
        let plan =
            cluster.jobs.admission(Requester::SCHEDULER).plan(submission("new", "service", &lines)).unwrap();
        assert!(plan.message.contains(reason) && !plan.fits, "{plan:?}");
        cluster.submit("new", "service", &lines, 3);
        assert_eq!([plan.placements.values().sum(), cluster.jobs.tasks(&id("new")).count()], [placed; 2]);
        cluster.assert_explains("new", reason);
    }
}

#[test]
fn teardown_of_the_framework_stops_its_jobs() {
    let cluster = &mut ModelCluster::new(1);
    web(cluster, "v1", "single=true", 5);
    let framework_id = cluster.running.pop_first().unwrap().1.framework_id;
    cluster.inputs.push_back(super::Input::Driver(
        framework_id,
        super::Callback::Error("Framework has been removed".into()),
    ));
    cluster.run(5);
    assert_eq!((cluster.result("web"), cluster.launched.len()), (Some(super::JobResult::Stopped), 1));
    cluster.jobs.restart(&id("web"), Requester::SCHEDULER).unwrap();
    cluster.run(5);
    assert_eq!(cluster.census(command), "v1");
}

#[test]
fn instances_get_different_ports_on_agents_with_the_same_range() {
    let cluster = &mut ModelCluster::new(2);
    web(cluster, "v1", "instances=2", 1);
    assert_ne!(variable(&cluster.launched[0], "PORT"), variable(&cluster.launched[1], "PORT"));
}

#[test]
fn another_agent_cannot_report_the_end_of_a_task() {
    let cluster = &mut ModelCluster::new(1);
    web(cluster, "v1", "instances=1", 5);
    let task_id = cluster.launched[0].task_id.clone();
    let mut status = protocol::TaskStatus::new(task_id, TaskState::Failed, protocol::Source::Executor);
    status.agent_id = Some("stolen".into());
    cluster.jobs.status_update(status, &mut Vec::new());
    cluster.run(30);
    assert_eq!(cluster.launched.len(), 1);
}

#[test]
fn instance_that_survives_its_kill_is_replaced_or_else_named() {
    for (lines, launches) in [("command='slow'", 2), ("command='slow';single=true", 1)] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("a", "service", lines, 20);
        cluster.report(&cluster.first_task(), TaskState::Killing, |_| {});
        cluster.run(15);
        assert_eq!(cluster.launched.len(), 1);
        cluster.run(10);
        assert_eq!(cluster.launched.len(), launches, "{lines}");
        let explanation = cluster.jobs.explainer().explain(&id("a"));
        assert_eq!(explanation.contains("was killed but does not exit"), launches == 1, "{explanation}");
    }
}
