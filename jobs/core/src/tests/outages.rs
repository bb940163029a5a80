//! Faults with a shared cause, and the inventory of hosts.

use std::path::Path;
use std::time::Duration;

use api::cluster::{DownMachine, ImpairedHost, ObservedCondition, Silence};
use api::jobs::{NodeState, WaitReason};
use protocol::conditions::{ConditionKind, LaunchFault, PathMark};
use protocol::{AgentId, AgentInfo, Resources, TaskState};

use super::JobResult::{Failed, Succeeded};
use super::faults::NO_CONTAINER;
use super::{ModelCluster, Submission, id, submission};
use crate::limits::{
    DOUBTFUL_PATIENCE, MAX_LAUNCH_PAUSE, NO_REQUEUE_PATIENCE, RETRY_PATIENCE, RETURN_FROM_MAINTENANCE,
};
use crate::store::JobVersion;
use crate::{Requester, views};

const SHORT: &str = "command='exit 0';resources.cpus=1";

impl ModelCluster {
    fn break_all(&mut self, fault: Option<LaunchFault>) {
        self.broken = self.agents.keys().cloned().collect();
        self.launch_failure = Some(NO_CONTAINER);
        self.launch_fault = fault;
    }

    fn submit_for(&mut self, user: &str, name: &str, lines: &str) {
        let job = submission(name, "batch", &format!("user='{user}';{SHORT};{lines}"));
        let job = Submission { principal: Some(user.to_owned()), ..job };
        self.jobs.at(self.now).submit(vec![job], Requester::SCHEDULER).unwrap();
        self.run(2);
    }

    fn impair(&mut self, host: &str, kind: ConditionKind) {
        let report = ImpairedHost {
            info: AgentInfo::new(host.to_owned(), 5051, Resources::new()).into(),
            is_registered: self.agents.contains_key(&AgentId::from(host)),
            conditions: vec![ObservedCondition { kind, reason: "a fault".to_owned(), since: None }],
        };
        self.impaired.insert(host.into(), Some(report));
        self.run(1);
    }
}

#[test]
fn jobs_that_have_run_wait_for_the_end_of_an_outage_also_under_a_new_leader() {
    for fault in [None, Some(LaunchFault::UnknownUser)] {
        for agents in [2, 12] {
            let cluster = &mut ModelCluster::new(agents);
            cluster.submit_for("ann", "before", "");
            cluster.break_all(fault);
            cluster.submit_for("ann", "sweep", "array='1-60'");
            cluster.submit_for("ann", "once", "queue.no_requeue=true;env.RATE='2'");
            cluster.run(60);
            cluster.store.retain(|key, _| !key.starts_with("jobs/ended/"));
            cluster.fail_over();
            cluster.run(400);
            let before = cluster.launched.len();
            cluster.run(300);
            assert!((2..=12).contains(&(cluster.launched.len() - before)), "the jobs must probe, but rarely");
            cluster.assert_explains("sweep", "continues by itself");
            assert_eq!(views::outages(&cluster.jobs, &|_| true)[0].jobs, 2);
            cluster.launch_failure = None;
            cluster.run(80);
            assert_eq!([cluster.result("sweep"), cluster.result("once")], [Some(Succeeded); 2]);
            assert_eq!(cluster.jobs.tables.conditions().count() + cluster.jobs.faults.outages().count(), 0);
        }
    }
}

#[test]
fn array_waits_if_a_single_job_with_another_output_file_has_run() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit_for("ann", "before", "streams.stdout='logs/%j.out'");
    cluster.break_all(None);
    cluster.submit_for("ann", "sweep", "array='1-2';streams.stdout='logs/%A_%a.out'");
    cluster.run(120);
    cluster.launch_failure = None;
    cluster.run(80);
    assert_eq!(cluster.result("sweep"), Some(Succeeded));
}

#[test]
fn job_in_a_new_directory_waits_only_if_a_known_directory_has_vanished() {
    let path = Path::new;
    for (mark, is_outage) in [
        (PathMark::has_entries(path("/home")), true),
        (PathMark::exists(path("/home")), true),
        (PathMark::exists(path("/home/ann")), true),
        (PathMark::exists(path("/home/ann/new")), false),
        (PathMark::has_entries(path("/home/ann/old")), false),
        (PathMark::has_entries(path("/mnt")), false),
    ] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit_for("ann", "before", "cwd='/home/ann/old';streams.stdout='out'");
        cluster.break_all(Some(LaunchFault::MissingPath(mark)));
        let reason = Some(protocol::Reason::CommandExecutorFailed);
        cluster.launch_failure = Some(crate::model::LaunchFailure { reason, ..NO_CONTAINER });
        cluster.submit_for("bob", "new", "cwd='/home/ann/new';streams.stdout='out';queue.no_requeue=true");
        cluster.run(60);
        cluster.fail_over();
        cluster.run(120);
        cluster.launch_failure = None;
        cluster.run(80);
        assert_eq!(cluster.result("new"), Some(if is_outage { Succeeded } else { Failed }), "{mark:?}");
    }
}

#[test]
fn job_with_only_a_working_directory_proves_that_directory() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit_for("ann", "before", "cwd='/home/ann/old'");
    cluster.break_all(Some(LaunchFault::MissingPath(PathMark::has_entries(Path::new("/home")))));
    let reason = Some(protocol::Reason::CommandExecutorFailed);
    cluster.launch_failure = Some(crate::model::LaunchFailure { reason, ..NO_CONTAINER });
    cluster.submit_for("bob", "new", "cwd='/home/bob'");
    cluster.run(180);
    cluster.launch_failure = None;
    cluster.run(80);
    assert_eq!(cluster.result("new"), Some(Succeeded));
}

#[test]
fn first_job_waits_for_a_mount_that_has_lost_its_server() {
    let cluster = &mut ModelCluster::new(2);
    cluster.break_all(Some(LaunchFault::FileServer));
    cluster.submit_for("ann", "first", "");
    cluster.run(900);
    cluster.assert_explains("first", "a mounted file system does not work");
    cluster.launch_failure = None;
    cluster.run(80);
    assert_eq!(cluster.result("first"), Some(Succeeded));
}

#[test]
fn row_of_a_batch_job_and_the_status_of_a_service_name_the_outage() {
    let cluster = &mut ModelCluster::new(1);
    cluster.break_all(Some(LaunchFault::UserLookup));
    cluster.submit("sim", "batch", SHORT, 0);
    cluster.submit("web", "service", "command='x'", 120);
    let common = cluster.jobs.job(&id("sim")).common_row();
    let rows = cluster.jobs.explainer().pending_rows(&id("sim"), &common, &crate::store::only(0));
    assert_eq!(rows[0].waiting, Some(WaitReason::Backoff));
    assert!(rows[0].awaits_outage);
    cluster.assert_explains("sim", "because hosts cannot look up users");
    cluster.assert_explains("web", "because hosts cannot look up users");
}

/// Returns a cluster after an outage, whose only agent is full with the first of two jobs that have waited.
fn full_cluster_after_an_outage() -> ModelCluster {
    const LONG: &str = "command='x';resources.cpus=4";
    let mut cluster = ModelCluster::new(1);
    cluster.submit("before", "batch", SHORT, 2);
    cluster.break_all(None);
    cluster.submit("first", "batch", LONG, 5);
    cluster.submit("second", "batch", LONG, 40);
    assert_eq!(cluster.jobs.faults.count_outages(), 2);
    cluster.launch_failure = None;
    cluster.run(30);
    assert_eq!(cluster.running.len(), 1);
    cluster
}

#[test]
fn outage_is_not_reported_for_a_job_that_only_waits_for_room() {
    let cluster = full_cluster_after_an_outage();
    assert_eq!(cluster.jobs.faults.count_outages(), 0);
    assert!(views::outages(&cluster.jobs, &|_| true).is_empty());
}

#[test]
fn wait_for_room_between_two_outages_does_not_use_up_the_patience() {
    let cluster = &mut full_cluster_after_an_outage();
    for _ in 0..2 * DOUBTFUL_PATIENCE.as_secs() / 60 {
        cluster.advance(Duration::from_secs(60));
    }
    cluster.break_all(None);
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.run(45);
    cluster.launch_failure = None;
    cluster.run(70);
    assert_eq!(cluster.running.len(), 1);
}

#[test]
fn waiting_jobs_of_one_team_do_not_delay_the_probes_of_another_with_the_same_user() {
    let cluster = &mut ModelCluster::new(1);
    cluster.break_all(Some(LaunchFault::UserLookup));
    for number in 0..200 {
        cluster.submit(&format!("job{number}@large"), "batch", SHORT, 0);
    }
    cluster.run(30);
    cluster.submit("job@small", "batch", SHORT, 10);
    assert!(cluster.jobs.faults.outage(&id("job@small")).is_some());
    let probe_at = cluster.jobs.faults.next_probe(&id("job@small"), cluster.now);
    assert!(probe_at <= Some(cluster.now + MAX_LAUNCH_PAUSE));
}

#[test]
fn two_members_of_one_team_do_not_make_the_new_job_of_another_team_wait() {
    for (second, result) in [("red", Some(Failed)), ("blue", None)] {
        let cluster = &mut ModelCluster::new(2);
        for round in ["before", "during"] {
            cluster.submit_for("eve", &format!("{round}1@red"), "");
            cluster.submit_for("ben", &format!("{round}2@{second}"), "");
            cluster.break_all(None);
        }
        cluster.submit_for("ann", "new@green", "");
        cluster.run(10);
        assert_eq!(cluster.result("new@green"), result);
    }
}

#[test]
fn host_with_another_release_is_named_and_not_expected_to_return() {
    let cluster = &mut ModelCluster::new(1);
    cluster.impair("old", ConditionKind::OtherRelease);
    assert_eq!(cluster.jobs.fleet.inventory().count(), 2);
    assert!(!cluster.jobs.fleet.expects_hosts(&cluster.jobs.tables));
    assert_eq!(cluster.jobs.tables.describe_closed_host(&"old".into()), "a fault");
}

#[test]
fn service_on_a_host_with_another_release_names_that_host() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("web", "service", "command='x'", 20);
    cluster.impair("a0", ConditionKind::OtherRelease);
    assert_eq!(cluster.jobs.job(&id("web")).upgrade_warning(), None);
    let key = cluster.jobs.tables.tasks.keys_of(&id("web")).remove(0);
    cluster.jobs.tables.tasks.edit_in_memory(&key).confirmed = false;
    assert!(cluster.jobs.job(&id("web")).upgrade_warning().unwrap().ends_with("a fault"));
}

#[test]
fn conditions_of_a_host_are_stored() {
    let cluster = &mut ModelCluster::new(2);
    cluster.impair("a0", ConditionKind::Overdue);
    assert_eq!(views::host_conditions(&cluster.jobs).len(), 1);
    assert_eq!(cluster.store.keys().filter(|key| key.starts_with("jobs/hosts/")).count(), 1);
}

#[test]
fn new_job_waits_only_if_the_jobs_of_two_other_users_fail_too() {
    for (second, result) in [("eve", Some(Failed)), ("ben", None)] {
        let cluster = &mut ModelCluster::new(2);
        for round in ["before", "during"] {
            cluster.submit_for("eve", &format!("{round}1"), "cwd='/one'");
            cluster.submit_for(second, &format!("{round}2"), "cwd='/two'");
            cluster.break_all(None);
        }
        cluster.submit_for("ann", "new", "");
        cluster.run(10);
        assert_eq!(cluster.result("new"), result);
    }
}

#[test]
fn mistyped_image_fails_soon_and_a_deleted_one_in_the_end() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit_for("ann", "before", "image='app:1'");
    cluster.break_all(None);
    cluster.submit_for("ann", "deleted", "image='app:1';array='1-20'");
    cluster.submit_for("ann", "mistyped", "image='ap:1'");
    cluster.run(10);
    assert_eq!([cluster.result("mistyped"), cluster.result("deleted")], [Some(Failed), None]);
    for _ in 0..DOUBTFUL_PATIENCE.as_secs() / 60 + 2 {
        cluster.advance(Duration::from_secs(60));
    }
    assert_eq!(cluster.result("deleted"), Some(Failed));
}

#[test]
fn fault_that_the_agent_admits_is_free_for_a_job_that_has_never_run() {
    for fault in [LaunchFault::UserLookup, LaunchFault::Overdue] {
        let cluster = &mut ModelCluster::new(1);
        cluster.break_all(Some(fault));
        cluster.submit("sim", "batch", SHORT, 900);
        cluster.launch_failure = None;
        cluster.run(70);
        assert_eq!(cluster.result("sim"), Some(Succeeded));
    }
}

#[test]
fn service_without_restarts_leaves_a_broken_host_but_ends_if_it_fails_everywhere() {
    for (broken, result) in [(1, None), (2, Some(Failed))] {
        let cluster = &mut ModelCluster::new(2);
        cluster.launch_failure = Some(NO_CONTAINER);
        cluster.broken = cluster.agents.keys().take(broken).cloned().collect();
        cluster.submit("web", "service", "command='x';restart.attempts=0;prefer=['hostname == a0']", 20);
        assert_eq!((cluster.result("web"), cluster.running.len()), (result, 2 - broken));
    }
}

#[test]
fn survivor_continues_unless_its_replacement_has_started() {
    for kind in ["batch", "service"] {
        for (is_slow, host) in [(true, "a0"), (false, "a1")] {
            let cluster = &mut ModelCluster::new(2);
            cluster.submit("job", kind, "command='x'", 2);
            cluster.pulls_hang = is_slow;
            let away = cluster.agents.pop_first();
            cluster.report_running(cluster.running_ids());
            cluster.run(5);
            cluster.agents.extend(away);
            cluster.run(5);
            cluster.fail_over();
            cluster.run(5);
            assert_eq!((cluster.hosts().as_str(), cluster.launched.len()), (host, 2), "{kind}");
            cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
            cluster.run(1);
            assert_eq!(cluster.result("job"), (kind == "batch").then_some(Succeeded));
        }
    }
}

#[test]
fn job_that_must_not_start_twice_waits_for_its_host() {
    for (seconds, result) in [(60, None), (NO_REQUEUE_PATIENCE.as_secs() + 5, Some(Failed))] {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("once", "batch", "command='x';queue.no_requeue=true", 2);
        cluster.partition("a0", |cluster| cluster.run(seconds));
        cluster.run(5);
        assert_eq!(cluster.result("once"), result);
    }
}

#[test]
fn unreachable_host_counts_with_its_condition_until_it_is_removed() {
    let cluster = &mut ModelCluster::new(2);
    cluster.agents.pop_first();
    cluster.impair("a0", ConditionKind::Unreachable);
    let conditions = views::host_conditions(&cluster.jobs);
    cluster.fail_over();
    cluster.submit("wide", "batch", "command='x';nodes=2", 700);
    assert_eq!(views::host_conditions(&cluster.jobs), conditions);
    cluster.assert_explains("wide", "waits for the host a0, which has been unreachable since");
    let version = JobVersion::clone(cluster.jobs.current(&id("wide")));
    assert!(cluster.jobs.queue_view().check_fit(version.clone()).is_ok());
    let nodes = cluster.jobs.queue_view().node_list(0, |_| Default::default()).nodes;
    assert_eq!(nodes[1].reason_since, Some(conditions[0].since));
    cluster.impaired.clear();
    cluster.run(1);
    assert!(cluster.jobs.queue_view().check_fit(version).is_err());
    assert!(cluster.jobs.tables.hosts.is_empty());
}

#[test]
fn host_is_not_down_while_it_has_the_usual_time_to_find_a_new_leader() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", "command='x';single=true;resources.cpus=1", 2);
    let (agent_id, info) = cluster.agents.pop_first().unwrap();
    let awaited = ImpairedHost { info: info.into(), is_registered: false, conditions: Vec::new() };
    cluster.impaired.insert(agent_id, Some(awaited));
    cluster.fail_over();
    cluster.run(1);
    let node = |cluster: &ModelCluster| {
        cluster.jobs.queue_view().node_list(0, |_| Default::default()).nodes.remove(0)
    };
    assert_eq!(node(cluster).state, NodeState::Mixed);
    assert_eq!(node(cluster).reason, None);
    cluster.impair("a0", ConditionKind::Disconnected);
    assert_eq!(node(cluster).state, NodeState::Down);
}

#[test]
fn host_in_maintenance_counts_until_it_has_a_new_agent_or_does_not_return() {
    for (hostname, ip, returns) in [("a0", "", true), ("", "10.0.0.0", false)] {
        let cluster = &mut ModelCluster::new(2);
        cluster.down_machines.push(DownMachine { hostname: hostname.to_owned(), ip: ip.to_owned() });
        let (_, info) = cluster.agents.pop_first().unwrap();
        cluster.submit("wide", "batch", "command='x';nodes=2", 2);
        cluster.fail_over();
        cluster.run(700);
        cluster.advance(RETURN_FROM_MAINTENANCE);
        cluster.assert_explains("wide", "waits for the host a0, which has been down for maintenance since");
        let version = JobVersion::clone(cluster.jobs.current(&id("wide")));
        cluster.down_machines.clear();
        cluster.run(60);
        assert!(cluster.jobs.queue_view().check_fit(version.clone()).is_ok());
        if returns {
            cluster.agents.insert("a9".into(), info);
            cluster.run(2);
        } else {
            cluster.advance(RETURN_FROM_MAINTENANCE);
        }
        assert!(cluster.jobs.tables.hosts.is_empty());
        assert_eq!(cluster.jobs.queue_view().check_fit(version).is_ok(), returns);
    }
}

#[test]
fn machine_that_is_down_by_its_address_holds_no_other_host_in_maintenance() {
    let cluster = &mut ModelCluster::new(3);
    cluster.run(2);
    for (hostname, ip) in [("", "10.0.0.0"), ("a1", "")] {
        cluster.down_machines.push(DownMachine { hostname: hostname.to_owned(), ip: ip.to_owned() });
        cluster.agents.pop_first();
    }
    cluster.run(2);
    cluster.fail_over();
    cluster.down_machines.pop();
    cluster.run(2);
    let kinds = |host: &str| -> Vec<ConditionKind> {
        cluster.jobs.tables.conditions_of(&AgentId::from(host)).iter().map(|one| one.kind).collect()
    };
    assert_eq!(kinds("a0"), [ConditionKind::Maintenance]);
    assert_eq!(kinds("a1"), [ConditionKind::Disconnected, ConditionKind::Maintenance]);
}

#[test]
fn host_with_an_overdue_step_is_used_last() {
    let cluster = &mut ModelCluster::new(2);
    cluster.impair("a0", ConditionKind::Overdue);
    for (name, hosts) in [("first", "a1"), ("second", "a0 a1")] {
        cluster.submit(name, "batch", "command='x';resources.cpus=4", 1);
        assert_eq!(cluster.hosts(), hosts);
    }
}

#[test]
fn slow_start_is_explained_with_the_step_that_hangs_on_its_host() {
    let cluster = &mut ModelCluster::new(1);
    cluster.pulls_hang = true;
    cluster.submit("slow", "batch", "command='x'", 5);
    assert_eq!(cluster.jobs.explainer().explain(&id("slow")), "");
    cluster.run(20);
    cluster.assert_explains("slow", "has been starting on a0 since");
    cluster.impair("a0", ConditionKind::Overdue);
    cluster.assert_explains("slow", "; on that host, a fault");
}

#[test]
fn attempt_after_a_hanging_launch_names_its_host_and_its_step_at_once() {
    for kind in ["batch", "service"] {
        let cluster = &mut ModelCluster::new(2);
        cluster.pulls_hang = true;
        // The model would answer a later reconciliation with a start.
        cluster.submit("slow", kind, "command='x'", 25);
        let host = cluster.hosts();
        cluster.report(&cluster.first_task(), TaskState::Failed, |status| {
            status.reason = Some(protocol::Reason::ContainerLaunchFailed);
            status.message = Some("/data does not answer".into());
            status.launch_fault = Some(LaunchFault::Overdue);
        });
        cluster.run(10);
        assert_eq!(cluster.launched.len(), 2, "{kind}: {}", cluster.jobs.explainer().explain(&id("slow")));
        cluster.assert_explains("slow", &format!("the previous launch hung on {host} for"));
        cluster.assert_explains("slow", "/data does not answer");
    }
}

#[test]
fn start_of_one_rank_does_not_speak_for_its_gang() {
    let cluster = &mut ModelCluster::new(2);
    cluster.launch_failure = Some(NO_CONTAINER);
    cluster.broken = ["a1".into()].into();
    cluster.submit("train", "batch", "command='x';nodes=2", 30);
    assert_eq!(cluster.result("train"), Some(Failed));
}

#[test]
fn sound_job_outlasts_a_broken_host_that_alone_has_room() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("hog", "batch", "command='x';resources.cpus=4;constraints=['hostname == a1']", 1);
    let reason = Some(protocol::Reason::CommandExecutorFailed);
    cluster.launch_failure = Some(super::LaunchFailure { reason, ..NO_CONTAINER });
    cluster.submit("sim", "batch", SHORT, 1800);
    cluster.jobs.stop(&id("hog"));
    cluster.run(70);
    assert_eq!(cluster.result("sim"), Some(Succeeded));
}

#[test]
fn instance_that_cannot_leave_its_host_reports_an_outage() {
    let cluster = &mut ModelCluster::new(3);
    cluster.submit("logs", "service", "command='x';every_agent=true", 5);
    cluster.break_all(Some(LaunchFault::UnknownUser));
    cluster.report(&cluster.running_ids()[1], TaskState::Failed, |_| {});
    cluster.run(30);
    assert_eq!(cluster.jobs.faults.count_outages(), 1);
}

#[test]
fn outage_does_not_drive_a_retry_back_to_the_host_of_its_failure() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("sim", "batch", "command='x';retries=1", 2);
    cluster.break_all(Some(LaunchFault::UnknownUser));
    cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
    cluster.run(120);
    assert!(cluster.launched[1..].iter().all(|task| task.agent_id != cluster.launched[0].agent_id));
}

#[test]
fn batch_job_on_silent_hosts_explains_the_wait() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("sim", "batch", "command='x'", 2);
    cluster.silent = cluster.agents.keys().map(|id| (id.clone(), Silence::Suspected)).collect();
    cluster.run(1);
    let message = views::details(&cluster.jobs, &id("sim")).summary.message;
    assert!(message.contains("2 hosts are silent"), "{message}");
}

#[test]
fn tasks_on_silent_hosts_are_not_counted_as_pending() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sweep", "batch", "command='x';resources.cpus=2;array='1-3'", 2);
    for (stage, expected) in [(Silence::Suspected, [2, 0, 1]), (Silence::Overdue, [0, 2, 1])] {
        cluster.silent.insert("a0".into(), stage);
        cluster.run(5);
        let job = views::details(&cluster.jobs, &id("sweep")).summary;
        assert_eq!([job.running, job.unreachable, job.pending], expected, "{stage:?}");
    }
}

#[test]
fn new_leader_shows_the_tasks_on_silent_hosts_neither_as_pending_nor_as_starting() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("sim", "batch", "command='x';array='0-1'", 30);
    cluster.agents.clear();
    cluster.running.clear();
    cluster.silent.insert("a0".into(), Silence::Suspected);
    cluster.fail_over();
    cluster.run(5);
    let job = views::details(&cluster.jobs, &id("sim")).summary;
    // Only the first start is stored, as a precedent.
    assert_eq!([job.running, job.unreachable, job.pending], [1, 1, 0]);
    assert!(job.message.contains("a0 does not respond"), "{}", job.message);
}

#[test]
fn retry_returns_in_the_end_if_the_only_other_host_is_broken() {
    let cluster = &mut ModelCluster::new(2);
    cluster.launch_failure = Some(NO_CONTAINER);
    cluster.broken = ["a1".into()].into();
    cluster.submit("sim", "batch", "command='x';retries=1", 2);
    cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
    cluster.run(RETRY_PATIENCE.as_secs() + 180);
    assert_eq!((cluster.result("sim"), cluster.hosts().as_str()), (None, "a0"));
}

#[test]
fn start_remains_a_precedent_if_its_host_dies_with_the_leader() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("before", "batch", "user='ann';command='work'", 2);
    let host = cluster.running[&cluster.first_task()].info.agent_id.clone();
    cluster.agents.remove(&host);
    cluster.running.clear();
    cluster.fail_over();
    cluster.break_all(Some(LaunchFault::UnknownUser));
    cluster.submit("new", "batch", &format!("user='ann';{SHORT}"), 120);
    cluster.launch_failure = None;
    cluster.run(80);
    assert_eq!(cluster.result("new"), Some(Succeeded));
}

#[test]
fn starts_in_the_ledgers_are_precedents_after_the_loss_of_all_records() {
    let cluster = &mut ModelCluster::new(2);
    let lines = "user='ann';command='work';array='0-1%1'";
    cluster.submit("sim", "batch", lines, 2);
    cluster.break_all(Some(LaunchFault::UnknownUser));
    cluster.report(&cluster.first_task(), TaskState::Finished, |_| {});
    cluster.run(20);
    // Unlike real agents, those of the model record a start for every task.
    for ledger in cluster.witnesses.ledgers.values_mut() {
        for entry in ledger.pages.values_mut().flat_map(|page| &mut page.entries) {
            entry.started_at.take_if(|_| entry.state == TaskState::Failed);
        }
    }
    cluster.restore(Default::default());
    cluster.submit("sim", "batch", lines, 2);
    cluster.confirm();
    cluster.run(120);
    cluster.assert_explains("sim", "hosts cannot look up users");
}
