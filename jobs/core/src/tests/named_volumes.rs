//! Volumes that the jobs of an application share by name.

use std::collections::BTreeSet;

use api::application::DownRequest;
use api::volumes::{VolumeAction, VolumeState, VolumeSummary};

use super::*;

fn mounting(names: &[&str]) -> String {
    let volumes: Vec<_> = names.iter().map(|name| format!("{{path='{name}',name='{name}'}}")).collect();
    format!("command='serve';volumes=[{}]", volumes.join(","))
}

fn sharing(names: &[&str]) -> String {
    mounting(names).replace('}', ",multi_writer=true}")
}

#[track_caller]
fn assert_second_writer(outcome: Result<(), Refusal>) {
    let refusal = outcome.unwrap_err().to_string();
    assert!(refusal.contains("multi_writer"), "{refusal}");
}

fn volumes(cluster: &ModelCluster) -> Vec<VolumeSummary> {
    cluster.jobs.volume_view().volumes_by_agent(None).flatten().collect()
}

fn used_agents(cluster: &ModelCluster) -> usize {
    cluster.launched.iter().map(|task| &task.agent_id).collect::<BTreeSet<_>>().len()
}

#[test]
fn jobs_with_overlapping_volumes_get_one_agent_that_suits_all() {
    let cluster = &mut ModelCluster::new(3);
    let host = cluster.agents.values().last().unwrap().hostname.clone();
    cluster.try_submit("shop/a", "service", &(sharing(&["x"]) + ";instances=2")).unwrap();
    cluster.try_submit("shop/b", "service", &mounting(&["y"])).unwrap();
    let file =
        format!("{};after=['shop/a','shop/b'];constraints=['hostname == {host}']", sharing(&["x", "y"]));
    cluster.submit("shop/c", "batch", &file, 30);
    assert_eq!(cluster.launched.len(), 4);
    assert_eq!(used_agents(cluster), 1);
    assert_eq!(volumes(cluster).len(), 2);
}

#[test]
fn job_with_volumes_on_two_agents_is_refused() {
    let cluster = &mut ModelCluster::new(2);
    for (name, agent) in ["x", "y"].into_iter().zip(cluster.agents.clone().into_values()) {
        let file = format!("{};constraints=['hostname == {}']", mounting(&[name]), agent.hostname);
        cluster.submit(name, "service", &file, 3);
    }
    let refusal = cluster.try_submit("both", "batch", &mounting(&["x", "y"])).unwrap_err().to_string();
    assert!(refusal.contains("a task runs on one host"), "{refusal}");
}

#[test]
fn volume_outlives_updates_its_job_and_the_leader_until_it_is_released() {
    let cluster = &mut ModelCluster::new(3);
    let empty = cluster.agents.clone();
    cluster.submit("shop/db", "service", &mounting(&["data"]), 3);
    cluster.submit("shop/db", "service", &(mounting(&["data"]) + ";env.A='b'"), 10);
    let volume = volumes(cluster).remove(0);
    assert_eq!(volume.name, Some(id("shop/data")));
    assert!(cluster.jobs.change_volume(&volume, VolumeAction::Remove { together_with: Vec::new() }).is_err());
    cluster.jobs.release_application_volumes(&DownRequest { name: id("shop"), volumes: true, only: None });
    cluster.jobs.remove(&id("shop/db"));
    cluster.run(5);
    cluster.fail_over();
    cluster.run(3);
    assert_eq!(volumes(cluster)[0].state, VolumeState::Idle);
    cluster.submit("shop/postgres", "service", &mounting(&["data"]), 5);
    assert_eq!(cluster.launched.len(), 3);
    for task in &cluster.launched {
        assert_eq!(task.needs.borrowed_volumes[0].id, volume.address.volume_id);
    }
    cluster.jobs.remove(&id("shop/postgres"));
    cluster.jobs.release_application_volumes(&DownRequest { name: id("shop"), volumes: true, only: None });
    cluster.run(10);
    assert_eq!(cluster.agents, empty);
}

#[test]
fn renamed_service_waits_for_the_end_of_its_former_task() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("shop/db", "service", &mounting(&["data"]), 3);
    cluster.jobs.remove(&id("shop/db"));
    cluster.try_submit("shop/postgres", "service", &mounting(&["data"])).unwrap();
    let wait = cluster
        .jobs
        .volume_view()
        .explain_named_volumes(&cluster.jobs.current(&id("shop/postgres")).spec)
        .unwrap();
    assert!(wait.contains("'shop/db' has stopped using"), "{wait}");
    cluster.run(10);
    assert_eq!(cluster.launched.len(), 2);
}

#[test]
fn random_changes_and_failovers_neither_duplicate_a_volume_nor_block_a_service() {
    for seed in 0..4 {
        let random = &mut libactor::Random::new(seed);
        let cluster = &mut ModelCluster::new(3);
        let chain: [&[&str]; 4] = [&["x"], &["z"], &["x", "y"], &["y", "z"]];
        for step in 0..30 {
            let index = if step < chain.len() { step } else { random.below(4) as usize };
            let file =
                format!("{};instances={};env.STEP='{step}'", sharing(chain[index]), 1 + random.below(2));
            cluster.try_submit(&format!("shop/s{index}"), "service", &file).unwrap();
            if step >= chain.len() {
                cluster.run(1);
                if random.below(4) == 0 {
                    cluster.fail_over();
                    cluster.run(1);
                }
            }
        }
        cluster.run(60);
        assert_eq!((volumes(cluster).len(), used_agents(cluster)), (3, 1), "seed {seed}");
        assert_eq!(cluster.jobs.queue.waiting_jobs().len(), 0, "seed {seed}");
    }
}

#[test]
fn volume_remains_while_an_update_can_return_to_it() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("shop/db", "service", &mounting(&["old"]), 10);
    cluster.pulls_hang = true;
    let mut requester = Requester::SCHEDULER.clone();
    requester.detached_volumes.push("old".to_owned());
    let update = submission("shop/db", "service", &mounting(&["new"]));
    cluster.jobs.at(cluster.now).submit(vec![update], &requester).unwrap();
    cluster.run(10);
    let old = volumes(cluster).into_iter().find(|volume| volume.name == Some(id("shop/old"))).unwrap();
    assert!(cluster.jobs.change_volume(&old, VolumeAction::Remove { together_with: Vec::new() }).is_err());
}

#[test]
fn batch_job_with_a_named_volume_fails_if_its_image_is_mistyped() {
    let cluster = &mut ModelCluster::new(2);
    cluster.broken = cluster.agents.keys().cloned().collect();
    let reason = Some(protocol::Reason::ContainerLaunchFailed);
    cluster.launch_failure =
        Some(LaunchFailure { starts: false, state: protocol::TaskState::Failed, reason });
    cluster.submit("shop/migrate", "batch", &(mounting(&["data"]) + ";image='mistyped'"), 60);
    assert_eq!(cluster.result("shop/migrate"), Some(JobResult::Failed));
}

#[test]
fn service_with_data_gets_time_to_save_it() {
    for (lines, seconds) in [
        ("volumes=[{path='d',name='d'}]", 30),
        ("volumes=[{path='d',size=1}]", 30),
        ("volumes=[{path='/d',host_path='/srv/d'}]", 30),
        ("volumes=[{path='d',name='d'}];kill_grace='5s'", 5),
        ("volumes=[{path='d',name='d',read_only=true},{path='/t',tmpfs=true,size=1}]", 3),
    ] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("db", "service", &format!("command='x';{lines}"), 3);
        let grace = cluster.launched[0].kill_policy.as_ref().unwrap().grace_period;
        assert_eq!(grace, Some(std::time::Duration::from_secs(seconds)), "{lines}");
    }
}

#[test]
fn parallel_tasks_write_to_one_volume_only_if_it_is_marked() {
    for (kind, lines) in [
        ("service", "instances=2"),
        ("service", "autoscale={min=1,max=2,cpu_percent=50}"),
        ("batch", "array='1-2'"),
        ("scheduled", "schedule={cron='0 0 * * *',overlap='allow'}"),
    ] {
        let cluster = &mut ModelCluster::new(1);
        assert_second_writer(cluster.try_submit("a", kind, &format!("{};{lines}", mounting(&["data"]))));
        cluster.try_submit("a", kind, &format!("{};{lines}", sharing(&["data"]))).unwrap();
    }
}

#[test]
fn service_scales_only_after_its_volume_is_marked() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", &mounting(&["data"]), 5);
    assert_second_writer(cluster.jobs.scale(&id("db"), 2, Requester::SCHEDULER));
    cluster.submit("db", "service", &sharing(&["data"]), 5);
    assert_eq!(cluster.launched.len(), 1, "the mark must not restart the task");
    cluster.jobs.scale(&id("db"), 2, Requester::SCHEDULER).unwrap();
    assert_second_writer(cluster.try_submit("db", "service", &(mounting(&["data"]) + ";instances=2")));
}

#[test]
fn update_never_runs_two_writers() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", &mounting(&["data"]), 5);
    cluster.submit("db", "service", &(mounting(&["data"]) + ";env.A='b'"), 10);
    assert_eq!((cluster.launched.len(), cluster.max_running), (2, 1));
}

#[test]
fn second_job_cannot_write_to_the_same_files_unless_a_mount_is_marked() {
    let file = |fields: &str| format!("command='x';volumes=[{{path='d',name='d',{fields}}}]");
    for kind in ["service", "batch"] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("db", "service", &file("subpath='a'"), 5);
        for fields in ["subpath='a'", "subpath='a/b'", "read_only=false"] {
            assert_second_writer(cluster.try_submit("other", kind, &file(fields)));
        }
        cluster.try_submit("neighbor", kind, &file("subpath='ab'")).unwrap();
        cluster.try_submit("reader", kind, &file("read_only=true")).unwrap();
        cluster.try_submit("partner", kind, &file("multi_writer=true")).unwrap();
        cluster.jobs.stop(&id("db"));
        cluster.submit("successor", kind, &file("subpath='a'"), 10);
        assert_second_writer(cluster.jobs.restart(&id("db"), Requester::SCHEDULER));
    }
}

#[test]
fn jobs_that_wait_for_each_other_write_to_one_volume() {
    let cluster = &mut ModelCluster::new(1);
    let after = |job: &str| format!("{};after=['{job}']", mounting(&["data"]));
    cluster.try_submit("fetch", "batch", &mounting(&["data"])).unwrap();
    assert_second_writer(cluster.try_submit("convert", "batch", &after("started:fetch")));
    cluster.try_submit("convert", "batch", &(after("fetch") + ";array='1-9%1'")).unwrap();
    cluster.try_submit("db", "service", &after("convert")).unwrap();
    assert_second_writer(cluster.try_submit("report", "batch", &after("db")));
}

#[test]
fn stored_service_with_several_writers_can_change_but_not_grow() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("web", "service", &(sharing(&["data"]) + ";instances=3"), 5);
    let stored = cluster.jobs.tables.versions.edit(&crate::store::VersionKey::new(&id("web"), 1));
    std::sync::Arc::make_mut(stored).spec.task.volumes[0].multi_writer = false;
    cluster.jobs.restart(&id("web"), Requester::SCHEDULER).unwrap();
    cluster.jobs.scale(&id("web"), 2, Requester::SCHEDULER).unwrap();
    assert_second_writer(cluster.jobs.scale(&id("web"), 3, Requester::SCHEDULER));
}

#[test]
fn finished_job_does_not_run_again_beside_the_service_that_has_waited_for_it() {
    let cluster = &mut ModelCluster::new(1);
    let fetch = mounting(&["data"]).replace("serve", "exit 0");
    let db = mounting(&["data"]) + ";after=['fetch']";
    cluster.try_submit("fetch", "batch", &fetch).unwrap();
    cluster.submit("db", "service", &db, 20);
    assert_eq!((cluster.result("fetch"), cluster.running.len()), (Some(JobResult::Succeeded), 1));
    assert_second_writer(cluster.jobs.restart(&id("fetch"), Requester::SCHEDULER));
    assert_second_writer(cluster.try_submit("fetch", "batch", &fetch));
    let both = vec![submission("fetch", "batch", &fetch), submission("db", "service", &(db + ";env.A='b'"))];
    cluster.jobs.submit(both, Requester::SCHEDULER).unwrap();
}

#[test]
fn writer_cannot_widen_its_mount_to_the_files_of_another_one() {
    let file = |more: &str| format!("command='x';volumes=[{{path='a',name='d',subpath='a'}}{more}]");
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("one", "service", &file(""), 5);
    cluster.submit("other", "service", &file("").replace("'a'", "'b'"), 5);
    assert_second_writer(cluster.try_submit("one", "service", &file(",{path='all',name='d'}")));
}

#[test]
fn waiting_writer_cannot_drop_its_dependency() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("fetch", "batch", &mounting(&["data"]), 5);
    cluster.submit("db", "service", &(mounting(&["data"]) + ";after=['fetch']"), 5);
    assert_second_writer(cluster.try_submit("db", "service", &mounting(&["data"])));
}

#[test]
fn stored_jobs_that_write_to_the_same_files_can_change() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("web", "service", &sharing(&["data"]), 5);
    cluster.submit("db", "service", &mounting(&["data"]), 5);
    let stored = cluster.jobs.tables.versions.edit(&crate::store::VersionKey::new(&id("web"), 1));
    std::sync::Arc::make_mut(stored).spec.task.volumes[0].multi_writer = false;
    cluster.try_submit("db", "service", &(mounting(&["data"]) + ";env.A='b'")).unwrap();
}

#[test]
fn only_new_files_and_the_rollback_of_their_last_service_make_an_upload_the_latest() {
    let cluster = &mut ModelCluster { build: Some('a'), ..ModelCluster::new(1) };
    let submit = |cluster: &mut ModelCluster, name: &str, content: &str| {
        let hash = protocol::upload::ChunkHash::of(content.as_bytes());
        let volume = format!("{{path='/app',name='code',local='.',upload='{hash}',multi_writer=true}}");
        cluster.submit(name, "service", &format!("image='app';volumes=[{volume}]"), 30);
    };
    let last_upload = |cluster: &mut ModelCluster| {
        cluster.run(30);
        cluster.launched.last().unwrap().needs.options.seeds[0].upload.uploaded_at
    };
    submit(cluster, "shop/web", "1");
    submit(cluster, "shop/worker", "1");
    let first = last_upload(cluster);
    submit(cluster, "shop/web", "2");
    let second = last_upload(cluster);
    assert!(first < second);
    cluster.jobs.restart(&id("shop/worker"), crate::Requester::SCHEDULER).unwrap();
    assert_eq!(last_upload(cluster), first);
    submit(cluster, "shop/worker", "2");
    let third = last_upload(cluster);
    cluster.jobs.roll_back(&id("shop/web"), None, crate::Requester::SCHEDULER).unwrap();
    assert!(last_upload(cluster) < second);
    cluster.jobs.roll_back(&id("shop/worker"), None, crate::Requester::SCHEDULER).unwrap();
    assert!(last_upload(cluster) > third);
}

#[test]
fn rollback_of_a_repeated_update_reverts_no_files_of_another_service() {
    let submit = |cluster: &mut ModelCluster, name: &str, content: &str, seconds| {
        let hash = protocol::upload::ChunkHash::of(content.as_bytes());
        let volume = format!("{{path='/app',name='code',local='.',upload='{hash}',multi_writer=true}}");
        cluster.submit(name, "service", &format!("image='app';volumes=[{volume}]"), seconds);
    };
    // The worker has either the same archive, or one with other mount points from the same moment.
    for (of_worker, delay) in [("2", 30), ("2 with mount points", 0)] {
        let cluster = &mut ModelCluster { build: Some('a'), ..ModelCluster::new(1) };
        submit(cluster, "shop/web", "1", 30);
        submit(cluster, "shop/worker", of_worker, delay);
        for attempt in 1..=2 {
            submit(cluster, "shop/web", "2", 30);
            cluster.jobs.roll_back(&id("shop/web"), None, crate::Requester::SCHEDULER).unwrap();
            cluster.run(30);
            let upload = cluster.launched.last().unwrap().needs.options.seeds[0].upload;
            assert_eq!(upload.uploaded_at, protocol::UnixTime::default(), "{of_worker}, attempt {attempt}");
        }
    }
}
