//! One framework for all owners: its roles, and the shares within a role.

use protocol::container::retains_image_user;
use protocol::{Owner, Role, TaskState};

use super::{ModelCluster, Submission, command, id, submission};
use crate::Requester;
use crate::limits::{MAX_OWN_ROLES, MAX_ROLES};

/// Submits a batch job of a principal. Its command is its name.
fn submit_as(cluster: &mut ModelCluster, principal: &str, name: &str, lines: &str) {
    let job = submission(name, "batch", &format!("command='{name}';{lines}"));
    let job = Submission { principal: Some(principal.to_owned()), ..job };
    cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
}

fn roles(cluster: &ModelCluster) -> Vec<&str> {
    cluster.framework.roles.iter().map(Role::as_str).collect()
}

#[test]
fn tasks_of_all_owners_share_one_framework_and_name_their_owner() {
    let cluster = &mut ModelCluster::new(1);
    submit_as(cluster, "ann", "a", "role='one';user='ann'");
    cluster.run(2);
    submit_as(cluster, "bob", "b", "role='two';user='bob';image='alpine'");
    cluster.run(2);
    assert_eq!(cluster.jobs.tables.frameworks.len(), 1);
    assert_eq!(cluster.framework.principal, None);
    assert_eq!(cluster.launched.len(), 2);
    for (task, name) in cluster.launched.iter().zip(["ann", "bob"]) {
        assert_eq!(Owner::of(&task.labels, &cluster.framework).submitter.as_deref(), Some(name));
        assert_eq!(task.command.as_ref().unwrap().user.as_deref(), Some(name));
        assert_eq!(retains_image_user(task.command.as_ref().unwrap()), name == "bob");
    }
}

#[test]
fn roles_come_and_go_with_their_jobs() {
    let cluster = &mut ModelCluster::new(1);
    submit_as(cluster, "ann", "runs", "role='one'");
    submit_as(cluster, "bob", "waits", "role='two';resources.cpus=5");
    cluster.run(2);
    assert_eq!(roles(cluster), ["*", "one", "two"]);
    cluster.jobs.stop(&id("waits"));
    cluster.run(60);
    assert_eq!(roles(cluster), ["*", "one"]);
    assert!(cluster.revived.is_empty());
}

#[test]
fn role_that_the_master_does_not_list_delays_only_its_jobs() {
    let cluster = &mut ModelCluster::new(1);
    cluster.roles.listed = ["one".into()].into();
    submit_as(cluster, "ann", "a", "role='one'");
    submit_as(cluster, "bob", "b", "role='two'");
    cluster.run(2);
    assert_eq!(roles(cluster), ["*", "one"]);
    cluster.assert_explains("b", "--roles");
    cluster.roles.listed = [].into();
    cluster.run(2);
    assert_eq!(cluster.census(command), "a b");
}

#[test]
fn roles_of_teams_need_not_be_listed() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.set_policy(&access::AccessPolicy::default());
    cluster.roles.listed = ["one".into()].into();
    cluster.submit("a", "batch", "command='a';role='users/ann'", 2);
    assert_eq!(cluster.census(command), "a");
}

#[test]
fn numerous_roles_of_one_owner_leave_room_for_others() {
    let cluster = &mut ModelCluster::new(1);
    for number in 10..50 {
        submit_as(cluster, "eve", &format!("e{number}"), &format!("role='e/{number}';resources.cpus=5"));
    }
    cluster.run(1);
    submit_as(cluster, "ann", "a", "role='one'");
    cluster.run(1);
    assert_eq!(roles(cluster).len(), MAX_OWN_ROLES + 2);
    assert_eq!(cluster.census(command), "a");
    submit_as(cluster, "eve", "small", "role='e/small'");
    cluster.run(1);
    assert_eq!(cluster.census(command), "a small");
}

#[test]
fn jobs_start_and_reserve_although_more_roles_wait_than_the_framework_can_have() {
    let cluster = &mut ModelCluster::new(1);
    let job = |number| {
        submission(&format!("j{number}"), "batch", &format!("command='x';role='r{number}';resources.cpus=5"))
    };
    cluster.jobs.at(cluster.now).submit((0..=MAX_ROLES).map(job).collect(), Requester::SCHEDULER).unwrap();
    cluster.run(1);
    submit_as(cluster, "ann", "small", "role='z1';time_limit='1h'");
    cluster.run(1);
    submit_as(cluster, "bob", "large", "role='z2';resources.cpus=4");
    cluster.run(1);
    assert_eq!(cluster.census(command), "small");
    assert_eq!(cluster.reserved[0].role, Some("z2".into()));
}

#[test]
fn jobs_run_in_more_roles_than_the_framework_can_have() {
    let cluster = &mut ModelCluster::new(30);
    let job = |number| {
        submission(
            &format!("j{number}"),
            "batch",
            &format!("command='x';role='r{number}';resources={{cpus=0.1,mem=32}}"),
        )
    };
    cluster.jobs.at(cluster.now).submit((0..=MAX_ROLES).map(job).collect(), Requester::SCHEDULER).unwrap();
    cluster.run(4);
    assert_eq!(cluster.running.len(), MAX_ROLES + 1);
}

#[test]
fn description_with_the_most_and_longest_roles_is_valid() {
    let cluster = &mut ModelCluster::new(1);
    let job =
        |number| submission(&format!("j{number}"), "batch", &format!("command='x';role='{number:0255}'"));
    cluster.jobs.at(cluster.now).submit((0..=MAX_ROLES).map(job).collect(), Requester::SCHEDULER).unwrap();
    cluster.settle();
    assert_eq!(roles(cluster).len(), MAX_ROLES);
    protocol::validate::framework(&cluster.framework).unwrap();
}

#[test]
fn owners_in_a_role_get_equal_shares_whatever_their_priorities() {
    let cluster = &mut ModelCluster::new(1);
    submit_as(cluster, "eve", "e", "array='1-50';resources.cpus=1;priority=100");
    cluster.run(2);
    submit_as(cluster, "ann", "a", "array='1-50';resources.cpus=1");
    cluster.run(1);
    cluster.fail_over();
    for task_id in cluster.running_ids() {
        cluster.report(&task_id, TaskState::Finished, |_| {});
        cluster.run(1);
    }
    assert_eq!(cluster.census(command), "a a e e");
}

#[test]
fn large_descriptions_are_launched_a_few_at_a_time() {
    let cluster = &mut ModelCluster::new(1);
    let label = "x".repeat(200_000);
    submit_as(cluster, "eve", "e", &format!("array='1-60';resources.cpus=0.01;labels.a='{label}'"));
    cluster.settle();
    let count = cluster.launched.len();
    assert!((30..=42).contains(&count), "{count} tasks were placed at once");
}
