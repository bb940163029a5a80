//! The list of volumes, their changes, and the volumes of batch jobs.

use api::volumes::{VolumeAction, VolumeState, VolumeSummary};
use protocol::{Resources, TaskState};

use super::*;
use crate::Requester;

const DATABASE: &str = "command='db';volumes=[{path='data',size=100}]";
const BACKUP: &str = "command='dump';volumes=[{path='db',from.job='db',read_only=true},{path='out',size=10}]";
const REMOVE: VolumeAction = VolumeAction::Remove { together_with: Vec::new() };

fn grow(megabytes: u64) -> VolumeAction {
    VolumeAction::Grow { size_bytes: megabytes << 20 }
}

fn volumes(cluster: &ModelCluster) -> Vec<VolumeSummary> {
    cluster.jobs.volume_view().volumes_by_agent(None).flatten().collect()
}

/// Requests a change of the first volume twice, as a client does that has missed the response.
fn change(cluster: &mut ModelCluster, action: VolumeAction) -> Result<(), Refusal> {
    for _ in 0..2 {
        let volume = volumes(cluster).remove(0);
        cluster.jobs.at(cluster.now).change_volume(&volume, action.clone())?;
    }
    cluster.run(8);
    Ok(())
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Refusal>, part: &str) {
    let refusal = result.unwrap_err().to_string();
    assert!(refusal.contains(part), "{refusal}");
}

#[test]
fn instances_with_volumes_learn_the_addresses_of_their_peers() {
    let cluster = &mut ModelCluster::new(3);
    cluster.submit("db", "service", &format!("{DATABASE};instances=3;constraints=['hostname UNIQUE']"), 3);
    let first = cluster.launched.clone();
    let addresses: Vec<_> = first.iter().map(|task| variable(task, "MESETA_HOST_IP")).collect();
    assert_eq!(cluster.census(|task| variable(task, "MESETA_HOST_IP")), "10.0.0.0 10.0.0.1 10.0.0.2");
    for (index, task) in first.iter().enumerate() {
        assert_eq!(variable(task, "MESETA_PEERS"), addresses[..=index].join(","));
    }
    cluster.fail_over();
    cluster.run(1);
    cluster.partition(first[2].agent_id.as_str(), |cluster| {
        cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
        cluster.run(5);
    });
    assert_eq!(variable(&cluster.launched[3], "MESETA_PEERS"), addresses.join(","));
    assert_eq!(variable(&cluster.launched[3], "MESETA_PEER_2"), addresses[2]);
}

fn first_start(cluster: &ModelCluster) -> String {
    cluster.census(|task| variable(task, "MESETA_FIRST_START"))
}

#[test]
fn first_start_lasts_until_an_instance_has_been_ready() {
    let cluster = &mut ModelCluster::new(1);
    let healthy = format!("{DATABASE};ports=[{{}}];readiness={{}}");
    let sick = healthy.replace("'db'", "'sick'");
    cluster.submit("db", "service", &sick, 3);
    cluster.report(&cluster.first_task(), TaskState::Failed, |_| {});
    cluster.run(5);
    assert_eq!(cluster.launched.len(), 2);
    assert_eq!(first_start(cluster), "true");

    cluster.fail_over();
    cluster.submit("db", "service", &healthy, 10);
    assert_eq!(cluster.census(command), "db");
    assert_eq!(first_start(cluster), "true");

    cluster.fail_over();
    cluster.submit("db", "service", &sick, 10);
    assert_eq!(cluster.census(command), "sick");
    assert_eq!(first_start(cluster), "false");
}

#[test]
fn replacement_of_a_lost_volume_is_no_first_start() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 15);
    let agent = cluster.launched[0].agent_id.clone();
    cluster.report(&cluster.first_task(), TaskState::GoneByOperator, |_| {});
    cluster.agents.remove(&agent);
    cluster.fates.insert(agent, TaskState::GoneByOperator);
    cluster.run(60);
    cluster.jobs.replace_lost_volumes(&id("db"), Requester::SCHEDULER).unwrap();
    cluster.run(5);
    assert_eq!(first_start(cluster), "false");
}

#[test]
fn service_that_is_submitted_during_its_removal_starts_over() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", DATABASE, 15);
    cluster.jobs.remove(&id("db"));
    cluster.submit("db", "service", DATABASE, 60);
    assert_eq!(cluster.launched.len(), 2);
    assert_eq!(first_start(cluster), "true");
}

#[test]
fn service_has_its_first_start_when_it_gets_volumes() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", "command='db'", 5);
    cluster.submit("db", "service", DATABASE, 15);
    assert_eq!(first_start(cluster), "true");
}

#[test]
fn list_of_peers_is_limited() {
    let cluster = &mut ModelCluster::new(3);
    cluster.submit("db", "service", "command='db';volumes=[{path='data',size=1}];instances=20", 3);
    assert_eq!(variable(&cluster.launched[19], "MESETA_PEERS").split(',').count(), 16);
}

#[test]
fn volume_grows_under_its_running_task_and_is_removed_with_its_addition() {
    let cluster = &mut ModelCluster::new(1);
    let empty = cluster.agents.clone();
    cluster.submit("db", "service", DATABASE, 3);
    let larger = DATABASE.replace("100", "150");
    assert_refused(cluster.try_submit("db", "service", &larger), "meseta volume grow");
    assert_refused(change(cluster, grow(99)), "cannot shrink");
    assert_refused(change(cluster, grow(1 << 40)), "does not have free");
    assert_refused(change(cluster, REMOVE), "stop that job first");
    change(cluster, grow(120)).unwrap();
    change(cluster, grow(150)).unwrap();
    cluster.fail_over();
    cluster.run(3);
    assert_eq!(cluster.launched.len(), 1);
    cluster.submit("db", "service", &larger, 5);
    assert_eq!((volumes(cluster)[0].size_bytes, volumes(cluster)[0].state), (150 << 20, VolumeState::InUse));
    cluster.jobs.stop(&id("db"));
    cluster.run(3);
    assert_eq!(volumes(cluster)[0].state, VolumeState::Idle);
    change(cluster, REMOVE).unwrap();
    assert_eq!(cluster.agents, empty);
}

#[test]
fn unclaimed_volume_grows_and_is_removed_in_a_cluster_without_jobs() {
    let cluster = &mut ModelCluster::new(1);
    let empty = cluster.agents.clone();
    let total = &mut cluster.agents.values_mut().next().unwrap().resources;
    *total -= &"disk:10".parse::<Resources>().unwrap();
    *total += "disk(old, DYNAMIC)[rows:data]:10".parse::<Resources>().unwrap();
    cluster.list_agents();
    cluster.run(1);
    change(cluster, grow(30)).unwrap();
    assert_eq!(
        (volumes(cluster)[0].size_bytes, volumes(cluster)[0].state),
        (30 << 20, VolumeState::Unclaimed)
    );
    change(cluster, REMOVE).unwrap();
    assert_eq!(cluster.agents, empty);
}

#[test]
fn volumes_of_an_absent_agent_are_listed_and_removed_only_together() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("db", "service", "command='db';volumes=[{path='a',size=1},{path='b',size=1}]", 3);
    cluster.jobs.stop(&id("db"));
    cluster.run(3);
    cluster.agents.clear();
    cluster.run(3);
    assert_eq!(
        volumes(cluster).iter().map(|one| one.state).collect::<Vec<_>>(),
        [VolumeState::Unreachable; 2]
    );
    assert_refused(change(cluster, grow(2)), "is away");
    assert_refused(change(cluster, REMOVE), "only be removed together");
}

#[test]
fn runs_share_their_own_volume_and_borrow_that_of_a_running_service() {
    let cluster = &mut ModelCluster::new(3);
    cluster.submit("db", "service", &format!("{DATABASE};instances=3"), 3);
    let file =
        format!("{};schedule.cron='0 3 1 6 *'", BACKUP.replace("read_only", "from.instance=2,read_only"));
    cluster.submit("backup", "scheduled", &file, 1);
    let lent = volumes(cluster).into_iter().find(|one| one.instance == Some(2)).unwrap().address;
    for _ in 0..2 {
        let run = cluster.jobs.start_run(&id("backup"), cluster.now, "", Requester::SCHEDULER).unwrap();
        assert_refused(
            cluster.jobs.start_run(&id("backup"), cluster.now, "", Requester::SCHEDULER),
            "too many active runs",
        );
        cluster.run(3);
        let task = cluster.launched.last().unwrap().clone();
        assert_eq!(task.agent_id, lent.agent_id);
        assert_eq!(task.needs.borrowed_volumes[0].id, lent.volume_id);
        assert_eq!(volumes(cluster).iter().filter(|one| one.used_by.contains(&run)).count(), 2);
        cluster.report(&task.task_id, TaskState::Finished, |_| {});
        cluster.jobs.remove(&run);
        cluster.run(3);
        cluster.fail_over();
    }
    assert_eq!(cluster.launched[3].resources, cluster.launched[4].resources);
}

#[test]
fn borrower_waits_for_the_volume_and_delays_its_destruction() {
    let cluster = &mut ModelCluster::new(1);
    assert_refused(cluster.try_submit("backup", "batch", BACKUP), "does not exist");
    cluster.submit("db", "service", &format!("{DATABASE};resources.cpus=1000"), 3);
    assert_refused(cluster.try_submit("backup", "batch", &format!("{BACKUP};role='x'")), "needs the role");
    let mut foreign = submission("backup", "batch", BACKUP);
    foreign.spec.task.volumes[0].from.as_mut().unwrap().job = "db@ml".to_owned();
    assert_refused(cluster.jobs.submit(vec![foreign], Requester::SCHEDULER), "same team");
    cluster.submit("backup", "batch", BACKUP, 3);
    cluster.submit("late", "batch", &format!("{BACKUP};resources.cpus=1000"), 3);
    cluster.assert_explains("backup", "waits until 'db' has created its volume");
    cluster.submit("db", "service", DATABASE, 5);
    assert_eq!(cluster.census(command), "db dump");
    cluster.jobs.remove(&id("db"));
    cluster.run(70);
    assert_eq!(cluster.result("late"), Some(JobResult::Failed));
    assert_eq!(volumes(cluster)[1].state, VolumeState::Removing);
    cluster.jobs.stop(&id("backup"));
    cluster.run(10);
    assert_eq!(volumes(cluster).len(), 1);
}

/// Ends the only task, and removes its agent. Returns the description of that agent, which includes the volumes.
fn remove_agent(cluster: &mut ModelCluster, fate: TaskState) -> protocol::AgentInfo {
    let agent = cluster.launched[0].agent_id.clone();
    cluster.report(&cluster.first_task(), TaskState::Gone, |_| {});
    let info = cluster.agents.remove(&agent).unwrap();
    cluster.fates.insert(agent, fate);
    cluster.advance(std::time::Duration::ZERO);
    info
}

#[test]
fn service_resumes_with_its_volume_when_its_host_joins_as_a_new_agent() {
    for file in [DATABASE, "command='db';volumes=[{path='data',name='data'}]"] {
        for (fate, downtime) in [(TaskState::Unknown, 1), (TaskState::GoneByOperator, 70)] {
            let cluster = &mut ModelCluster::new(2);
            cluster.submit("db", "service", file, 15);
            let volume_id = volumes(cluster).remove(0).address.volume_id;
            let info = remove_agent(cluster, fate);
            cluster.run(downtime);
            cluster.agents.insert("a9".into(), info);
            cluster.run(70);
            assert_eq!(cluster.hosts(), "a9", "{file} {fate}");
            cluster.fail_over();
            cluster.run(1);
            let listed: Vec<_> =
                volumes(cluster).into_iter().map(|one| (one.address.volume_id, one.state)).collect();
            assert_eq!(listed, [(volume_id, VolumeState::InUse)], "{file} {fate}");
        }
    }
}

#[test]
fn volume_on_a_new_agent_is_ignored_if_it_may_be_a_copy() {
    for (fate, suffix, agents) in [
        (TaskState::Unreachable, "", &["a8"][..]),
        (TaskState::Unknown, "-clone", &["a8"][..]),
        (TaskState::Unknown, "", &["a8", "a9"][..]),
    ] {
        let cluster = &mut ModelCluster::new(1);
        cluster.submit("db", "service", DATABASE, 15);
        let mut info = remove_agent(cluster, fate);
        info.hostname.push_str(suffix);
        for agent in agents {
            cluster.agents.insert((*agent).into(), info.clone());
        }
        cluster.run(70);
        assert!(cluster.running.is_empty(), "{fate} {suffix} {agents:?}");
    }
}

#[test]
fn volume_that_was_given_up_stays_unclaimed_on_a_new_agent() {
    let cluster = &mut ModelCluster::new(2);
    cluster.submit("db", "service", DATABASE, 15);
    let info = remove_agent(cluster, TaskState::Unknown);
    cluster.run(70);
    cluster.jobs.replace_lost_volumes(&id("db"), Requester::SCHEDULER).unwrap();
    cluster.run(5);
    let running = cluster.running_ids();
    cluster.agents.insert("a9".into(), info);
    cluster.run(70);
    assert_eq!(cluster.running_ids(), running);
    let states: Vec<_> = volumes(cluster).iter().map(|one| one.state).collect();
    assert_eq!(states, [VolumeState::InUse, VolumeState::Unclaimed]);
}
