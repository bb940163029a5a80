//! Tasks with sidecars.

use api::job_file::JobSpec;
use protocol::pod::{MemberPolicy, Purpose, Readiness};
use protocol::wire::v1::linux_info::IpcMode;
use protocol::{Reason, TaskState};

use super::JobResult::{Failed, Stopped, Succeeded};
use super::{ModelCluster, id};

#[test]
fn result_of_a_pod_waits_for_all_its_containers() {
    for (sidecar, own_state, sidecar_state, result, exit_status) in [
        ("init=true", TaskState::Killed, TaskState::Failed, Failed, 7),
        ("init=false", TaskState::Finished, TaskState::Finished, Succeeded, 0),
        ("init=false", TaskState::Failed, TaskState::Killed, Failed, 1),
        ("may_fail=true", TaskState::Finished, TaskState::Failed, Succeeded, 0),
        ("main=true", TaskState::Finished, TaskState::Failed, Failed, 7),
        ("main=true", TaskState::Finished, TaskState::Killed, Failed, 7),
    ] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit(
            "pod",
            "batch",
            &format!("command='x';sidecars=[{{name='s',command='y',{sidecar}}}]"),
            1,
        );
        cluster.report(&cluster.first_task(), own_state, |_| {});
        cluster.run(1);
        cluster.fail_over();
        cluster.run(2);
        assert_eq!(cluster.result("pod"), None, "{sidecar}");
        cluster.report(&cluster.first_task(), sidecar_state, |status| status.exit_status = Some(7));
        cluster.run(1);
        assert_eq!(cluster.result("pod"), Some(result), "{sidecar}");
        assert_eq!(cluster.jobs.tables.jobs["pod"].tally.exit_status, exit_status, "{sidecar}");
    }
}

#[test]
fn stop_kills_the_containers_that_outlive_the_first() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("pod", "batch", "command='exit 0';sidecars=[{name='s',command='y',main=true}]", 3);
    cluster.jobs.stop(&id("pod"));
    cluster.run(1);
    assert!(cluster.running.is_empty());
    assert_eq!(cluster.result("pod"), Some(Stopped));
}

#[test]
fn pod_whose_last_container_is_unreachable_runs_again() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("pod", "batch", "command='exit 0';sidecars=[{name='s',command='y',main=true}]", 3);
    cluster.partition("a0", |cluster| cluster.run(3));
    cluster.run(1);
    assert_eq!(cluster.hosts(), "a1");
}

#[test]
fn fields_of_containers_reach_their_tasks() {
    let cluster = &mut ModelCluster::new(1);
    let sidecar = "{name='s',command='y',may_fail=true,user='app',tty=true,health={grpc='',port=1}}";
    let own =
        "command='x';hostname='shop';share_cgroups=true;limits.mem='1GB';ready.command='true';time_limit=5";
    cluster.submit("pod", "batch", &format!("{own};sidecars=[{sidecar}]"), 1);
    let [own, sidecar] = &cluster.launched[..] else { panic!("a pod must have two tasks") };

    let policy = MemberPolicy { readiness: Some(Readiness::Check), ..MemberPolicy::default() };
    assert_eq!(own.supervision.member, policy);
    let fields = own.details();
    assert!(own.limits.mem.is_some());
    assert!(!fields.container.unwrap().linux_info.unwrap().share_cgroups());

    let policy = MemberPolicy { purpose: Purpose::Sidecar, may_fail: true, readiness: None };
    assert_eq!(sidecar.supervision.member, policy);
    assert_eq!(sidecar.command.as_ref().unwrap().user.as_deref(), Some("app"));
    assert_eq!(sidecar.max_completion_time, None);
    let fields = sidecar.details();
    assert_eq!(fields.health_check.unwrap().http.unwrap().scheme(), "grpc");
    let container = fields.container.unwrap();
    assert!(container.tty_info.is_some() && container.linux_info.is_none() && container.hostname.is_none());
}

#[test]
fn rules_of_the_master_apply_at_the_submission() {
    let cluster = &mut ModelCluster::new(1);
    for sidecars in ["", "sidecars=[{name='s',command='y'}]"] {
        let refusal =
            cluster.try_submit("job", "batch", &format!("command='x';limits.mem=1;{sidecars}")).unwrap_err();
        assert!(refusal.to_string().contains("greater than or equal to the memory request"), "{refusal}");
    }
}

#[test]
fn sidecars_do_not_get_the_ipc_namespace_of_the_host() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit(
        "pod",
        "batch",
        "command='x';image='i';runtime.host_ipc=true;sidecars=[{name='s',command='y'}]",
        1,
    );
    let modes =
        cluster.launched.iter().map(|task| task.details().container.unwrap().linux_info.unwrap().ipc_mode());
    assert_eq!(Vec::from_iter(modes), [IpcMode::ShareParent, IpcMode::Private]);
}

#[test]
fn first_container_that_mounts_a_named_volume_owns_it() {
    let cluster = &mut ModelCluster::new(1);
    let mount = |name| format!("command='x',volumes=[{{path='v',name='{name}'}}]");
    let [x, y] = ["x", "y"].map(mount);
    let sidecars = format!("{{name='i',init=true,{y}}},{{name='a',{x}}},{{name='b',{y}}},{{name='c',{y}}}");
    cluster.submit(
        "pod",
        "batch",
        &format!("command='x';volumes=[{{path='v',name='x'}}];sidecars=[{sidecars}]"),
        10,
    );
    let guests = cluster.launched.iter().map(|task| task.needs.borrowed_volumes[0].is_guest);
    assert_eq!(Vec::from_iter(guests), [false, false, true, false, true]);
}

#[test]
fn reader_leaves_a_named_volume_to_a_later_writer() {
    let cluster = &mut ModelCluster::new(1);
    let sidecar = "{name='s',command='x',volumes=[{path='v',name='v'}]}";
    let job = format!("command='x';volumes=[{{path='v',name='v',read_only=true}}];sidecars=[{sidecar}]");
    cluster.submit("pod", "batch", &job, 10);
    let guests = cluster.launched.iter().map(|task| task.needs.borrowed_volumes[0].is_guest);
    assert_eq!(Vec::from_iter(guests), [true, false]);
}

#[test]
fn sidecar_of_a_service_cannot_write_to_a_named_volume() {
    for (kind, init, read_only, is_valid) in [
        ("service", false, false, false),
        ("service", false, true, true),
        ("service", true, false, true),
        ("batch", false, false, true),
    ] {
        let volumes = format!("volumes=[{{path='v',name='v',read_only={read_only}}}]");
        let file = format!(
            "name='a'\ntype='{kind}'\ncommand='x'\nsidecars=[{{name='s',command='y',init={init},{volumes}}}]"
        );
        assert_eq!(JobSpec::parse(&file).is_ok(), is_valid, "{file}");
    }
}

#[test]
fn kill_of_a_pod_is_a_failure_only_if_a_sidecar_has_caused_it() {
    for kind in ["batch", "service"] {
        for (may_fail, state, healthy, cause) in [
            (false, TaskState::Killed, None, "external_kill"),
            (true, TaskState::Failed, None, "external_kill"),
            (false, TaskState::Failed, None, "failure"),
            (false, TaskState::Killed, Some(false), "failure"),
        ] {
            let cluster = &mut ModelCluster::new(1);
            let lines = format!("command='x';sidecars=[{{name='s',command='y',may_fail={may_fail}}}]");
            cluster.submit("pod", kind, &lines, 5);
            cluster.report(&cluster.running_ids()[1], state, |status| status.healthy = healthy);
            cluster.run(1);
            cluster.fail_over();
            cluster.report(&cluster.first_task(), TaskState::Killed, |_| {});
            cluster.run(1);
            let end = cluster.jobs.tables.ended.values().next().unwrap().end().unwrap();
            assert_eq!(end.cause.rule().name, cause, "{kind} {state}");
        }
    }
}

#[test]
fn pod_with_no_requeue_is_launched_again_only_if_none_of_its_commands_has_run() {
    let not_launched = Some(Reason::ContainerLaunchFailed);
    for (state, reason, exit_status, result) in [
        (TaskState::Failed, not_launched, None, None),
        (TaskState::Killed, None, None, None),
        (TaskState::Killed, None, Some(143), Some(Failed)),
        (TaskState::Finished, None, Some(0), Some(Failed)),
    ] {
        let cluster = &mut ModelCluster { pulls_hang: true, ..ModelCluster::new(2) };
        cluster.submit(
            "pod",
            "batch",
            "command='x';queue.no_requeue=true;sidecars=[{name='s',command='y'}]",
            1,
        );
        cluster.report(&cluster.first_task(), TaskState::Failed, |status| status.reason = not_launched);
        cluster.report(&cluster.first_task(), state, |status| {
            status.reason = reason;
            status.exit_status = exit_status;
        });
        cluster.run(5);
        assert_eq!(cluster.result("pod"), result, "{state} {exit_status:?}");
        assert_eq!(cluster.running.is_empty(), result.is_some());
    }
}
