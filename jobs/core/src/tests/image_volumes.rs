//! The directories that the image of a service declares as a `VOLUME`.

use protocol::TaskState;

use super::*;

fn cluster_with(directories: &[&str]) -> ModelCluster {
    let mut cluster = ModelCluster::new(3);
    cluster.image_volumes = directories.iter().map(|path| (*path).to_owned()).collect();
    cluster
}

/// Submits a service as the API does.
fn deploy(cluster: &mut ModelCluster, lines: &str) {
    let mut job = submission("store", "service", lines);
    cluster.jobs.admission(Requester::SCHEDULER).retain_image_mounts(&mut job);
    cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
    cluster.run(20);
}

/// Returns the directories of named volumes that the running tasks have, each with the ID of its volume.
fn directories(cluster: &ModelCluster) -> Vec<String> {
    let mut all = Vec::new();
    for task in cluster.running.values() {
        let needs = &task.info.needs;
        for volume in &needs.borrowed_volumes {
            all.extend(needs.options.seeds.iter().map(|seed| format!("{} {}", volume.id, seed.directory)));
        }
    }
    all.sort();
    all
}

#[test]
fn directory_outlives_crashes_updates_and_the_leader() {
    let cluster = &mut cluster_with(&["/data"]);
    deploy(cluster, "image='store:1';restart.attempts=1");
    let first = directories(cluster);
    assert!(first.len() == 1 && first[0].ends_with("/_2f_data"), "{first:?}");
    assert_eq!(cluster.jobs.tables.jobs[&id("store")].tally.failed_attempts, 0);
    let versions = crate::views::details(&cluster.jobs, &id("store")).versions;
    assert!(versions.iter().all(|version| !version.replaces_previous), "--wait must accept the mount");

    deploy(cluster, "image='store:1';restart.attempts=1");
    assert_eq!(cluster.launched.len(), 2, "the same file must change nothing");
    cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
    cluster.run(10);
    assert_eq!(directories(cluster), first);
    cluster.fail_over();
    deploy(cluster, "image='store:2'");
    assert_eq!((directories(cluster), cluster.launched.len()), (first, 4));
}

#[test]
fn added_mount_does_not_count_as_another_deployment_of_a_compose_service() {
    let cluster = &mut cluster_with(&["/data"]);
    deploy(cluster, "image='store:1';runtime.docker_defaults=true;update.max_surge=0;update.min_healthy=0");
    let versions = crate::views::details(&cluster.jobs, &id("store")).versions;
    assert_eq!(Vec::from_iter(versions.iter().map(|version| version.replaces_previous)), [false; 2]);
}

#[test]
fn each_instance_has_its_own_directory() {
    let cluster = &mut cluster_with(&["/data"]);
    deploy(cluster, "image='store:1';instances=3");
    let all = directories(cluster);
    let subpaths = all.iter().map(|text| text.split_once('/').unwrap().1);
    assert_eq!(Vec::from_iter(subpaths), ["_2f_data", "instance-1/_2f_data", "instance-2/_2f_data"]);
    deploy(cluster, "image='store:2';instances=3");
    assert_eq!(directories(cluster), all);
    deploy(cluster, "image='store:2';instances=1");
    assert_eq!(directories(cluster), all[..1]);
}

#[test]
fn scratch_directories_and_batch_jobs_get_no_volume() {
    let cluster = &mut cluster_with(&["/data"]);
    deploy(cluster, "image='store:1';volumes=[{path='/data',scratch=true}]");
    cluster.submit("once", "batch", "image='store:1'", 5);
    assert_eq!((cluster.launched.len(), cluster.running.len()), (2, 2));
    assert!(cluster.jobs.tables.volumes.is_empty());
}

#[test]
fn service_that_cannot_have_the_volume_does_not_start() {
    for lines in [
        "every_agent=true",
        "update.max_surge=2",
        "update.min_healthy='100%'",
        "instances=2;constraints=['hostname UNIQUE']",
        "volumes=[{path='/a',size=1}]",
    ] {
        let cluster = &mut cluster_with(&["/data"]);
        deploy(cluster, &format!("image='store:1';{lines}"));
        let failure = cluster.jobs.tables.jobs[&id("store")].update_failure.clone().unwrap_or_default();
        assert!(failure.contains("/data") && failure.contains("scratch"), "{lines}: {failure}");
        assert!(cluster.running.is_empty(), "{lines}");
    }
}

#[test]
fn stored_service_gets_the_volume_only_with_a_new_description() {
    let cluster = &mut cluster_with(&[]);
    deploy(cluster, "image='store:1'");
    let stored = cluster.jobs.tables.versions.edit(&crate::store::VersionKey::new(&id("store"), 1));
    std::sync::Arc::make_mut(stored).requires_image_volumes = false;
    cluster.image_volumes.push("/data".to_owned());
    cluster.jobs.restart(&id("store"), Requester::SCHEDULER).unwrap();
    deploy(cluster, "image='store:1';instances=2");
    assert_eq!((cluster.running.len(), directories(cluster).len()), (2, 0));
    deploy(cluster, "image='store:2';instances=2");
    assert_eq!(directories(cluster).len(), 2);
}

#[test]
fn each_replica_has_its_own_directory_only_in_the_anonymous_volume_of_its_service() {
    let cluster = &mut cluster_with(&[]);
    let file = "image='store:1';volumes=[{path='/x',name='anonymous.store',subpath='x'}]";
    deploy(cluster, file);
    let first = directories(cluster).remove(0);
    deploy(cluster, &format!("{file};instances=2"));
    assert_eq!(directories(cluster), [first.replace("/x", "/instance-1/x"), first.clone()]);
    cluster.submit("borrower", "service", &(file.replace('}', ",multi_writer=true}") + ";instances=2"), 20);
    assert_eq!(directories(cluster).iter().filter(|directory| **directory == first).count(), 3);
}

#[test]
fn replicas_of_a_stored_service_get_their_own_directories_too() {
    let cluster = &mut cluster_with(&[]);
    let file = "image='store:1';volumes=[{path='/x',name='anonymous.store',subpath='x'}]";
    deploy(cluster, file);
    let first = directories(cluster).remove(0);
    let stored = cluster.jobs.tables.versions.edit(&crate::store::VersionKey::new(&id("store"), 1));
    std::sync::Arc::make_mut(stored).requires_image_volumes = false;
    deploy(cluster, &format!("{file};instances=2"));
    assert_eq!(directories(cluster), [first.replace("/x", "/instance-1/x"), first]);
}

#[test]
fn surge_of_a_compose_service_gives_way_to_the_volume_of_its_image() {
    let cluster = &mut cluster_with(&["/data"]);
    deploy(cluster, "image='store:1';update.max_surge=1;runtime.docker_defaults=true");
    assert_eq!(cluster.running.len(), 1);
}

#[test]
fn migration_runs_again_with_the_added_mount() {
    let cluster = &mut cluster_with(&["/data"]);
    deploy(cluster, "image='store:1';command='serve';before_update.command='exit 0'");
    assert_eq!(Vec::from_iter(cluster.launched.iter().map(command)), ["exit 0", "serve", "exit 0", "serve"]);
}

#[test]
fn resubmitted_service_continues_on_its_volume_after_the_loss_of_all_records() {
    for confirms_first in [false, true] {
        for next_file in [None, Some("image='store:2'")] {
            let cluster = &mut cluster_with(&["/data"]);
            deploy(cluster, "image='store:1'");
            let before = directories(cluster);
            let tasks = cluster.running_ids();
            cluster.restore(Default::default());
            if confirms_first {
                cluster.confirm();
            }
            deploy(cluster, "image='store:1'");
            assert_eq!(
                cluster.jobs.tables.volumes.values().count(),
                1,
                "the submission must adopt the volume"
            );
            cluster.confirm();
            assert_eq!((cluster.running_ids(), cluster.launched.len()), (tasks.clone(), 2));
            match next_file {
                Some(file) => deploy(cluster, file),
                None => cluster.report(&tasks[0], TaskState::Failed, |_| {}),
            }
            cluster.run(30);
            assert_ne!(cluster.running_ids(), tasks);
            assert_eq!(directories(cluster), before);
        }
    }
}

#[test]
fn submitter_who_may_not_create_volumes_gets_none() {
    let cluster = &mut cluster_with(&["/data"]);
    let acls = r#"{"create_volumes": [{"principals": {"values": ["ann"]}, "roles": {"type": "NONE"}}]}"#;
    cluster.jobs.set_policy(&access::AccessPolicy::mesos(acls.parse().unwrap()));
    let job =
        Submission { principal: Some("ann".to_owned()), ..submission("store", "service", "image='store:1'") };
    cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
    cluster.run(20);
    let failure = cluster.jobs.tables.jobs[&id("store")].update_failure.clone().unwrap_or_default();
    assert!(failure.contains("ann") && failure.contains("--scratch"), "{failure}");
    assert!(!cluster.jobs.current(&id("store")).spec.task.has_image_volume());
}

#[test]
fn volume_is_detached_only_for_another_mount() {
    for directory in ["/data", "/var/lib/postgresql/data"] {
        let cluster = &mut cluster_with(&[directory]);
        deploy(cluster, "image='store:1'");
        let mut requester = Requester::SCHEDULER.clone();
        requester.detached_volumes.push("image.store".to_owned());
        let mut detach = |lines: &str| {
            let mut job = submission("store", "service", &format!("image='store:1';{lines}"));
            cluster.jobs.admission(&requester).retain_image_mounts(&mut job);
            cluster.jobs.at(cluster.now).submit(vec![job], &requester)
        };
        let refusal = detach("").unwrap_err().to_string();
        assert!(refusal.contains("--scratch=/"), "{refusal}");
        detach(&format!("volumes=[{{path='{directory}',scratch=true}}]")).unwrap();
        cluster.run(60);
        assert_eq!(cluster.running.len(), 1);
        assert!(!cluster.jobs.current(&id("store")).spec.task.has_image_volume());
    }
}
