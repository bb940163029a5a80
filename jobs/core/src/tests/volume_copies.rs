//! The backups, restores and moves of volumes.

use api::volumes::ReplacementStep::{self, Cancel, Continue, Finish, Plan, Start};
use api::volumes::{
    ReplacementRequest, ReplacementStage, VolumeDestination, VolumeReplacement, VolumeSummary,
};
use protocol::TaskState;

use super::*;

const DATABASE: &str = "command='db';volumes=[{path='data',size=100,backup={every='1h',command='dump'}}]";

fn volumes(cluster: &ModelCluster) -> Vec<VolumeSummary> {
    cluster.jobs.volume_view().volumes_by_agent(None).flatten().collect()
}

fn take(
    cluster: &mut ModelCluster,
    volume: &VolumeSummary,
    step: ReplacementStep,
) -> Result<VolumeReplacement, Refusal> {
    let destination = VolumeDestination::Elsewhere;
    let request =
        ReplacementRequest { volume: volume.address.clone(), id: 7, growth_bytes: 0, destination, step };
    let state = cluster.jobs.at(cluster.now).replace_volume(volume, &request);
    cluster.run(3);
    state
}

/// Brings the replacement of the first volume to the stage in which files are copied.
fn prepare(cluster: &mut ModelCluster) -> VolumeSummary {
    let volume = volumes(cluster).remove(0);
    take(cluster, &volume, Start).unwrap();
    take(cluster, &volume, Continue).unwrap();
    assert_eq!(take(cluster, &volume, Continue).unwrap().stage, ReplacementStage::Copying);
    volume
}

#[test]
fn move_stops_only_the_instance_of_its_volume_and_respects_constraints() {
    let cluster = &mut ModelCluster::new(3);
    cluster.submit("db", "service", &format!("{DATABASE};instances=2;constraints=['hostname UNIQUE']"), 20);
    let volume = prepare(cluster);
    assert_eq!(cluster.running.len(), 1);
    cluster.assert_explains("db", "moved or restored");
    take(cluster, &volume, Finish).unwrap();
    cluster.run(10);
    assert_eq!(cluster.hosts(), "a1 a2");
    assert_eq!(volumes(cluster).len(), 2);
}

#[test]
fn interrupted_move_leaves_the_job_with_its_old_volume() {
    let interruptions: [fn(&mut ModelCluster, &VolumeSummary); 3] = [
        |cluster, volume| drop(take(cluster, volume, Cancel).unwrap()),
        |cluster, _| cluster.run(60),
        |cluster, _| cluster.fail_over(),
    ];
    for interrupt in interruptions {
        let cluster = &mut ModelCluster::new(2);
        cluster.submit("db", "service", DATABASE, 20);
        let volume = prepare(cluster);
        interrupt(cluster, &volume);
        assert!(take(cluster, &volume, Finish).is_err());
        assert_eq!(cluster.launched[1].resources, cluster.launched[0].resources);
    }
}

#[test]
fn volumes_that_a_chain_of_jobs_connects_move_together() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("shop/a", "service", "command='x';volumes=[{path='x',name='x'},{path='y',name='y'}]", 20);
    cluster.submit(
        "shop/b",
        "service",
        "command='x';volumes=[{path='y',name='y',multi_writer=true},{path='z',name='z',size=9}]",
        20,
    );
    let volume = prepare(cluster);
    assert_eq!(take(cluster, &volume, Finish).unwrap().volumes.len(), 3);
    cluster.run(10);
    assert_eq!(cluster.running.len(), 2);
    assert!(!cluster.hosts().contains(&volume.host));
    assert_eq!(volumes(cluster).iter().map(|one| one.unlimited).collect::<Vec<_>>(), [true, true, false]);
}

#[test]
fn lost_volume_is_replaced_only_after_its_task_is_known_to_have_ended() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 20);
    let volume = volumes(cluster).remove(0);
    cluster.agents.remove(&volume.address.agent_id);
    cluster.run(1);
    assert!(take(cluster, &volume, Plan).unwrap_err().to_string().contains("may still run"));
    cluster.running.clear();
    cluster.fates.insert(volume.address.agent_id.clone(), TaskState::GoneByOperator);
    cluster.run(70);
    prepare(cluster);
    assert_eq!(cluster.launched.len(), 1, "the database must not start on an empty volume");
    take(cluster, &volume, Finish).unwrap();
    assert_eq!(cluster.running.len(), 1);
}

#[test]
fn failed_backup_is_shown_and_repeated_and_the_schedule_survives_a_failover() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", "command='db';volumes=[{path='data',size=100}]", 20);
    cluster.submit("db", "service", DATABASE, 20);
    assert_eq!(cluster.launched.len(), 1, "a new schedule must not restart the task");
    let notice = |cluster: &ModelCluster| cluster.jobs.backup_notice(&id("db")).unwrap();
    let backup = cluster.jobs.due_backups().remove(0);
    cluster.jobs.at(cluster.now).record_backup(&backup, Some("no space"));
    assert!(notice(cluster).ends_with("has no backup yet; the last try has failed: no space"));
    assert!(cluster.jobs.due_backups().is_empty());
    cluster.run(300);
    let backup = cluster.jobs.due_backups().remove(0);
    cluster.jobs.at(cluster.now).record_backup(&backup, None);
    cluster.run(1);
    cluster.fail_over();
    cluster.run(600);
    assert_eq!(notice(cluster), "the volume data of instance 0 was backed up 10m ago");
    assert!(cluster.jobs.due_backups().is_empty());
    cluster.advance(std::time::Duration::from_secs(3000));
    assert_eq!(cluster.jobs.due_backups().len(), 1);
}

#[test]
fn backup_that_the_storage_has_lost_is_not_shown_and_is_repeated() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", DATABASE, 20);
    let backup = cluster.jobs.due_backups().remove(0);
    cluster.jobs.at(cluster.now).record_backup(&backup, None);
    cluster.run(600);
    cluster.jobs.verify_backups(None);
    assert!(cluster.jobs.backup_notice(&id("db")).unwrap().contains("may have no backup"));
    let at = backup.first_at;
    for (listed_at, newest, exists) in [
        (at, None, true),
        (at + 600, None, false),
        (at + 600, Some(at), true),
        (at + 600, Some(at - 1), false),
    ] {
        let stored = crate::StoredBackups { listed_at, newest: [(backup.series.clone(), newest)].into() };
        cluster.jobs.at(cluster.now).verify_backups(Some(&stored));
        assert_eq!(cluster.jobs.backup_notice(&id("db")).unwrap().contains("was backed up"), exists);
        assert_eq!(volumes(cluster)[0].backed_up_at.is_some(), exists);
        assert_eq!(cluster.jobs.due_backups().is_empty(), exists);
    }
}

#[test]
fn team_reads_its_volume_after_the_submitter_has_left() {
    let with_member = |name: &str| {
        let team =
            serde_json::json!({ "members": { name: "deploy" }, "roles": ["web"], "accounts": ["svc"] });
        let change = serde_json::json!({ "create_team": { "name": "web", "team": team } });
        let mut policy = access::AccessPolicy::default();
        policy.apply(&serde_json::from_value(change).unwrap()).unwrap();
        policy
    };
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.set_policy(&with_member("ben"));
    let job = submission("db@web", "service", &format!("{DATABASE};user='svc';role='web'"));
    let job = Submission { principal: Some("ben".to_owned()), ..job };
    cluster.jobs.at(cluster.now).submit(vec![job], Requester::SCHEDULER).unwrap();
    cluster.run(20);
    assert_eq!(cluster.jobs.due_backups()[0].subject.principal.as_deref(), Some("ben"));
    cluster.jobs.set_policy(&with_member("ann"));
    assert_eq!(cluster.jobs.due_backups()[0].subject, access::Subject::of_team(&"web".parse().unwrap()));
}

#[test]
fn copy_that_may_be_incomplete_is_adopted_only_after_a_warning() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 20);
    let volume = prepare(cluster);
    cluster.agents.remove(&volume.address.agent_id);
    cluster.restore(Default::default());
    cluster.submit("db", "service", DATABASE, 5);
    cluster.confirm();
    cluster.assert_explains("db", "from a move or a restore");
    assert!(cluster.running.is_empty());
    cluster.submit("db", "service", DATABASE, 20);
    assert_eq!(cluster.running.len(), 1);
    assert_eq!(volumes(cluster).len(), 1);
    assert_eq!(cluster.jobs.volume_view().backup_series().len(), 1, "its old backups must be retained");
}

#[test]
fn replaced_volume_is_soon_backed_up() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 20);
    let backup = cluster.jobs.due_backups().remove(0);
    cluster.jobs.at(cluster.now).record_backup(&backup, None);
    let volume = prepare(cluster);
    take(cluster, &volume, Finish).unwrap();
    cluster.run(300);
    assert_eq!(cluster.jobs.due_backups().len(), 1);
}

#[test]
fn plain_copy_does_not_take_the_turn_of_a_database_between_two_tasks() {
    let cluster = &mut ModelCluster::new(1);
    let file = |more: &str| {
        format!("command='x';volumes=[{{path='d',name='d',multi_writer=true,backup={{every='1h'{more}}}}}]")
    };
    cluster.submit("db", "service", &file(",command='dump'"), 20);
    cluster.submit("web", "service", &file(""), 20);
    cluster.report(&cluster.launched[0].task_id.clone(), TaskState::Failed, |_| {});
    cluster.draining = cluster.agents.keys().cloned().collect();
    cluster.run(1);
    assert!(!cluster.jobs.tables.tasks.has_any(&id("db")));
    assert!(cluster.jobs.due_backups().iter().all(|backup| backup.job == id("db")));
}

#[test]
fn backup_is_limited_by_its_volume_or_else_by_the_disks_of_the_agent() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db@ml", "service", DATABASE, 20);
    cluster.submit("web@ml", "service", "command='x';volumes=[{path='d',name='d',backup={every='1h'}}]", 20);
    let due = cluster.jobs.due_backups();
    let capacity = |name| due.iter().find(|backup| backup.job == id(name)).unwrap().capacity_bytes;
    assert_eq!(capacity("db@ml"), 100 << 20);
    let agent = &cluster.jobs.fleet.agent(&due[0].address.agent_id).unwrap().info;
    assert_eq!(capacity("web@ml"), api::volumes::to_bytes(agent.resources.disk()));
}
