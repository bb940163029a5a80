//! Tags that move. The builds of an image are named by a hexadecimal digit.

use protocol::TaskId;

use super::{JobResult, ModelCluster, id, image};
use crate::Requester;
use crate::limits::DIGEST_WAIT;

/// Returns the build that each task since the last call has requested, or `-` for the tag.
fn requests(cluster: &mut ModelCluster) -> String {
    let names = cluster.launched.drain(..).map(|task| image(&task).unwrap());
    names.map(|name| if name.contains('@') { name.chars().next_back().unwrap() } else { '-' }).collect()
}

fn cluster_with_build(build: char) -> ModelCluster {
    ModelCluster { build: Some(build), ..ModelCluster::new(3) }
}

#[test]
fn version_retains_its_build_through_scaling_failovers_and_updates() {
    for runtime in ["", "docker={}"] {
        let cluster = &mut cluster_with_build('a');
        cluster.submit("web", "service", &format!("image='app';instances=3;{runtime}"), 9);
        assert_eq!(requests(cluster), "-aa");
        cluster.build = Some('b');
        cluster.fail_over();
        cluster.jobs.scale(&id("web"), 4, Requester::SCHEDULER).unwrap();
        cluster.run(9);
        assert_eq!(requests(cluster), "a");
        cluster.submit("web", "service", &format!("image='app';instances=2;env.A='1';{runtime}"), 30);
        cluster.jobs.restart(&id("web"), Requester::SCHEDULER).unwrap();
        cluster.run(30);
        assert_eq!(requests(cluster), "aaaa");
        cluster.submit("web", "service", &format!("image='app:2';instances=2;{runtime}"), 30);
        assert_eq!(requests(cluster), "-b");
    }
}

#[test]
fn force_pull_gets_a_new_build_at_a_restart_and_a_rollback_returns_to_the_old_one() {
    let cluster = &mut cluster_with_build('a');
    cluster.submit("web", "service", "image='app';force_pull=true;instances=2", 9);
    cluster.build = Some('b');
    cluster.jobs.scale(&id("web"), 3, Requester::SCHEDULER).unwrap();
    cluster.run(9);
    let pinned = cluster.launched[2].details().container.unwrap().mesos.unwrap().image.unwrap();
    assert!(pinned.cached(), "a pinned build needs no registry");
    assert_eq!(requests(cluster), "-aa");
    cluster.jobs.restart(&id("web"), Requester::SCHEDULER).unwrap();
    cluster.run(30);
    assert_eq!(requests(cluster), "-bb");
    cluster.jobs.roll_back(&id("web"), None, Requester::SCHEDULER).unwrap();
    cluster.run(30);
    assert_eq!(requests(cluster), "aaa");
}

#[test]
fn failed_update_gets_the_repaired_build_when_it_is_submitted_again() {
    for auto_rollback in [true, false] {
        let file = |command: &str| {
            format!(
                "image='app';force_pull=true;command='{command}';health.command='x';update={{deadline=9,auto_rollback={auto_rollback}}}"
            )
        };
        let cluster = &mut cluster_with_build('a');
        cluster.submit("web", "service", &file("serve"), 9);
        cluster.build = Some('b');
        cluster.submit("web", "service", &file("sick"), 20);
        let survivor = cluster.first_task();
        cluster.jobs.kill_task(&survivor, false);
        cluster.run(5);
        assert_eq!(requests(cluster), "--a");
        cluster.submit("web", "service", &file("sick"), 3);
        assert_eq!(requests(cluster), "-");
    }
}

#[test]
fn tasks_wait_for_the_first_digest_only_for_a_limited_time() {
    let cluster = &mut cluster_with_build('a');
    cluster.pulls_hang = true;
    cluster.submit("web", "service", "image='app';instances=3", DIGEST_WAIT.as_secs() - 5);
    cluster.assert_explains("web", "waits until its first task reports the digest");
    assert_eq!(requests(cluster), "-");
    cluster.run(10);
    assert_eq!(requests(cluster), "--");
    cluster.pulls_hang = false;
    let ids: Vec<TaskId> = cluster.running.keys().cloned().collect();
    for (id, build) in ids.iter().zip("aba".chars()) {
        cluster.build = Some(build);
        cluster.report_start(id);
    }
    cluster.run(9);
    assert_eq!(requests(cluster), "a");
    assert!(!cluster.running.contains_key(&ids[1]));
}

#[test]
fn gang_whose_members_get_different_builds_starts_again_with_one() {
    let cluster = &mut cluster_with_build('a');
    cluster.pulls_hang = true;
    cluster.submit("gang", "batch", "image='app';nodes=2", 3);
    assert_eq!(requests(cluster), "--");
    cluster.pulls_hang = false;
    let ids: Vec<TaskId> = cluster.running.keys().cloned().collect();
    cluster.report_start(&ids[0]);
    cluster.build = Some('b');
    cluster.report_start(&ids[1]);
    cluster.run(9);
    assert_eq!(requests(cluster), "aa");
    assert_eq!(cluster.result("gang"), None);
}

#[test]
fn arrays_run_one_build_and_need_no_digest() {
    for (build, expected) in [(Some('a'), "-aaaaaaaa"), (None, "---------")] {
        let cluster = &mut ModelCluster { build, ..ModelCluster::new(3) };
        cluster.submit("sim", "batch", "image='app';command='exit 0';array='0-8'", 4);
        assert_eq!(cluster.result("sim"), Some(JobResult::Succeeded));
        assert_eq!(requests(cluster), expected);
    }
}

#[test]
fn scheduled_runs_share_a_build_unless_they_force_a_pull() {
    for (force_pull, expected) in [(false, "-aa"), (true, "---")] {
        let cluster = &mut cluster_with_build('a');
        let file = format!("image='app';command='exit 0';force_pull={force_pull};schedule.interval='1m'");
        cluster.submit("report", "scheduled", &file, 30);
        cluster.build = Some('b');
        cluster.run(120);
        assert_eq!(requests(cluster), expected);
    }
}

#[test]
fn first_gang_of_an_array_chooses_the_build() {
    let cluster = &mut cluster_with_build('a');
    cluster.submit("sim", "batch", "image='app';command='exit 0';array='0-2';nodes=2", 4);
    assert_eq!(requests(cluster), "--aaaa");
}
