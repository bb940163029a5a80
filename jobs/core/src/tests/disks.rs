//! Network disks, with a model of a plugin that checks the order of its calls.

use std::collections::BTreeMap;

use libactor::Random;
use protocol::TaskState;
use serde_json::json;

use super::*;
use crate::limits::MAX_TEAM_DISK_CALLS;
use crate::{DiskCall, DiskReply, DiskStep, PluginVolume};

const DATABASE: &str = "command='db';volumes=[{path='data',size=100,profile='fenced'}]";

/// A cluster whose agents `a0` and `a1` are in one zone, and `a2` in another. `a3` lacks the plugin.
struct Cloud {
    cluster: ModelCluster,
    /// The node of each disk.
    disks: BTreeMap<String, Option<String>>,
}

fn disk_of(task: &TaskInfo) -> String {
    let source = task.details().container.unwrap().volumes.remove(0).source.unwrap();
    source.csi_volume.unwrap().static_provisioning.unwrap().volume_id
}

impl Cloud {
    fn new() -> Self {
        let mut cluster = ModelCluster::new(4);
        for ((id, agent), zone) in cluster.agents.iter_mut().zip(["x", "x", "y"]) {
            agent.attributes = format!("csi/cloud:{id};csi/cloud/zone:{zone}").parse().unwrap();
        }
        let profiles = json!({
            "fenced": { "plugin": "cloud", "controller": "", "team_quota": 300, "force_detach": true },
            "plain": { "plugin": "cloud", "controller": "", "team_quota": 300 },
            "private": { "plugin": "cloud", "controller": "", "team_quota": 300, "teams": ["ml"] },
        });
        cluster.disk_profiles = serde::Deserialize::deserialize(&profiles).unwrap();
        cluster.fail_over();
        cluster.run(1);
        Self { cluster, disks: BTreeMap::new() }
    }

    /// Starts the service `db` on `a0`.
    fn with_database(lines: &str) -> Self {
        let mut cloud = Self::new();
        cloud.cluster.draining = ["a1".into(), "a2".into()].into();
        cloud.cluster.submit("db", "service", lines, 1);
        cloud.run(5);
        cloud.cluster.draining.clear();
        assert_eq!(cloud.cluster.hosts(), "a0");
        cloud
    }

    fn apply(&mut self, call: &DiskCall) -> DiskReply {
        let id = call.disk_id.clone();
        match call.step.clone() {
            DiskStep::Create { zones, .. } => {
                self.disks.entry(id.clone()).or_default();
                DiskReply::Created(PluginVolume { id, ..PluginVolume::default() }, zones)
            }
            _ if !self.disks.contains_key(&id) => DiskReply::NotFound("no such disk".to_owned()),
            DiskStep::Attach { node, .. } => {
                let previous = self.disks.get_mut(&id).unwrap().replace(node.id.clone());
                assert!(previous.is_none_or(|previous| previous == node.id), "{id} has two nodes");
                DiskReply::Attached(BTreeMap::new())
            }
            DiskStep::Detach { node, .. } => {
                self.disks.get_mut(&id).unwrap().take_if(|current| *current == node.id);
                DiskReply::Detached
            }
            DiskStep::Delete { .. } => {
                assert_eq!(self.disks.remove(&id).flatten(), None, "{id} is deleted while it is attached");
                DiskReply::Deleted
            }
        }
    }

    /// Lets a second pass. `fault` may replace each reply.
    fn step(&mut self, mut fault: impl FnMut(DiskReply) -> DiskReply) {
        self.cluster.run(1);
        for call in std::mem::take(&mut self.cluster.disk_calls) {
            let reply = fault(self.apply(&call));
            self.cluster.inputs.push_back(Input::Disk(Box::new(call), reply));
        }
        let mut writers = std::collections::BTreeSet::new();
        for task in self.cluster.running.values().map(|task| &task.info) {
            let has_disk = self.disks.get(&disk_of(task)) == Some(&Some(task.agent_id.to_string()));
            assert!(
                has_disk || self.cluster.jobs.tables().task(&task.task_id).is_none(),
                "{} lacks its disk",
                task.task_id
            );
            assert!(!has_disk || writers.insert(disk_of(task)), "{} is a second writer", task.task_id);
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.step(|reply| reply);
        }
    }

    /// Replaces the scheduler, which loses the replies on their way. The master knows no task that was never sent.
    fn fail_over(&mut self) {
        let cluster = &mut self.cluster;
        cluster.inputs.retain(|input| !matches!(input, Input::Disk(..)));
        cluster.fail_over();
        for task in cluster.jobs.tables.tasks.values() {
            if !task.awaits_disk && !cluster.running.contains_key(&task.id) {
                let status =
                    protocol::TaskStatus::new(task.id.clone(), TaskState::Gone, protocol::Source::Master);
                cluster.inputs.push_back(Input::Driver(task.framework_id.clone(), Callback::Update(status)));
            }
        }
    }

    fn lose_agent(&mut self, name: &str) -> Option<(protocol::AgentId, protocol::AgentInfo)> {
        let away = self.cluster.agents.remove_entry(&protocol::AgentId::from(name));
        self.cluster.report_running(self.cluster.running_ids());
        away
    }
}

#[test]
fn disk_leaves_an_unreachable_agent_only_if_its_profile_allows_it() {
    for (lines, hosts) in [
        (DATABASE.to_owned(), "a0 a1"),
        (DATABASE.replace("fenced", "plain"), "a0"),
        (format!("{DATABASE};single=true"), "a0"),
        (format!("{DATABASE};replace_after='1h'"), "a0"),
    ] {
        let mut cloud = Cloud::with_database(&lines);
        cloud.lose_agent("a0");
        cloud.run(20);
        assert_eq!(cloud.cluster.hosts(), hosts, "{lines}");
        assert_eq!(cloud.disks.len(), 1);
    }
}

#[test]
fn disk_stays_in_its_zone_and_never_returns_to_a_replaced_task() {
    let mut cloud = Cloud::with_database(&DATABASE.replace("'db'", "'slow'"));
    cloud.lose_agent("a1");
    let away = cloud.lose_agent("a0");
    cloud.run(10);
    cloud.cluster.assert_explains("db", "another zone");
    cloud.cluster.agents.extend(away);
    cloud.run(10);
    assert_eq!(cloud.cluster.launched.len(), 1);
    cloud.cluster.report(&cloud.cluster.first_task(), TaskState::Killed, |_| {});
    cloud.run(10);
    assert_eq!(cloud.cluster.hosts(), "a0");
}

#[test]
fn profiles_limit_teams_and_existing_disks_cannot_change() {
    let mut cloud = Cloud::with_database(DATABASE);
    for (name, lines, part) in [
        ("new", DATABASE.replace("fenced", "private"), "choose one of: fenced, plain"),
        ("new", DATABASE.replace("100", "201"), "its quota is 300"),
        ("db", format!("{DATABASE};instances=4"), "its quota is 300"),
        ("db", DATABASE.replace("100", "101"), "cannot change"),
        ("db", "command='db'".to_owned(), "cannot change"),
    ] {
        let refusal = cloud.cluster.try_submit(name, "service", &lines).unwrap_err().to_string();
        assert!(refusal.contains(part), "{refusal}");
    }
    for name in ["one", "two", "three"] {
        cloud.cluster.try_submit(name, "service", DATABASE).unwrap();
    }
    cloud.run(10);
    assert_eq!(cloud.disks.len(), 3);
}

#[test]
fn failing_plugin_is_reported_and_does_not_delay_a_stop() {
    let mut cloud = Cloud::new();
    cloud.cluster.submit("db", "batch", DATABASE, 1);
    for _ in 0..5 {
        cloud.step(|_| DiskReply::Failed("no credentials".to_owned()));
    }
    cloud.cluster.assert_explains("db", "no credentials");
    cloud.cluster.jobs.stop(&id("db"));
    cloud.cluster.run(1);
    assert_eq!(cloud.cluster.result("db"), Some(JobResult::Stopped));
}

#[test]
fn runs_of_a_scheduled_job_have_the_same_disk() {
    let mut cloud = Cloud::new();
    let lines = DATABASE.replace("'db'", "'exit 0';schedule.cron='* * * * *'");
    cloud.cluster.submit("db", "scheduled", &lines, 1);
    cloud.run(150);
    assert_eq!(cloud.cluster.launched.len(), 2);
    assert_eq!(Vec::from_iter(cloud.disks.into_values()), [None]);
}

#[test]
fn adopted_task_keeps_a_disk_that_the_backup_lacks() {
    let mut cloud = Cloud::with_database(DATABASE);
    let original = disk_of(&cloud.cluster.launched[0]);
    cloud.cluster.restore(BTreeMap::new());
    cloud.cluster.confirm();
    cloud.cluster.submit("db", "service", DATABASE, 5);
    let task = cloud.cluster.first_task();
    cloud.cluster.jobs.kill_task(&task, false);
    for _ in 0..3 {
        cloud.step(|_| DiskReply::Rejected("too many requests".to_owned()));
    }
    cloud.run(30);
    assert_eq!(disk_of(&cloud.cluster.launched[1]), original);
    cloud.cluster.jobs.remove(&id("db"));
    cloud.run(20);
    assert!(cloud.disks.is_empty());
}

#[test]
fn adopted_task_holds_its_disk_before_the_confirmation() {
    let mut cloud = Cloud::with_database(DATABASE);
    let backup = cloud.cluster.store.clone();
    cloud.cluster.draining.insert("a0".into());
    let task = cloud.cluster.first_task();
    cloud.cluster.jobs.kill_task(&task, false);
    cloud.run(20);
    cloud.cluster.restore(backup);
    let disk = cloud.cluster.jobs.tables.disks.values().next().unwrap();
    assert_eq!(disk.task_id, Some(cloud.cluster.first_task()));
    assert_eq!(disk.node.as_ref().unwrap().id, "a1");
}

#[test]
fn unreachable_task_that_was_never_sent_does_not_cancel_a_detachment() {
    let mut cloud = Cloud::with_database(&format!("{DATABASE};replace_after='10s'"));
    cloud.lose_agent("a0");
    let cluster = &mut cloud.cluster;
    cluster.run(20);
    cluster.fail_over();
    let task = cluster.jobs.tables.tasks.values().next().unwrap().clone();
    assert_eq!(task.host, "a1");
    let status = protocol::TaskStatus::new(task.id, TaskState::Unreachable, protocol::Source::Master);
    cluster.inputs.push_back(Input::Driver(task.framework_id, Callback::Update(status)));
    for _ in 0..5 {
        for call in std::mem::take(&mut cluster.disk_calls) {
            cluster.inputs.push_back(Input::Disk(Box::new(call), DiskReply::Failed("busy".to_owned())));
        }
        cluster.run(1);
    }
    let disk = cluster.jobs.tables.disks.values().next().unwrap();
    assert_eq!(disk.node.as_ref().unwrap().id, "a0");
}

#[test]
fn restored_deletion_spares_the_successor_of_a_wiped_disk() {
    let mut cloud = Cloud::with_database(DATABASE);
    let task = cloud.cluster.first_task();
    cloud.cluster.jobs.kill_task(&task, true);
    cloud.cluster.run(1);
    let backup = cloud.cluster.store.clone();
    cloud.run(20);
    let successor = disk_of(&cloud.cluster.launched[1]);
    assert_ne!(successor, disk_of(&cloud.cluster.launched[0]));
    cloud.cluster.restore(backup);
    cloud.cluster.confirm();
    cloud.run(20);
    assert_eq!(Vec::from_iter(cloud.disks.into_keys()), [successor]);
}

#[test]
fn slow_calls_of_one_team_leave_room_for_other_teams() {
    let mut cloud = Cloud::new();
    let small = DATABASE.replace("100", "10");
    cloud.cluster.submit("many", "service", &format!("{small};instances=9"), 30);
    assert_eq!(cloud.cluster.disk_calls.len(), MAX_TEAM_DISK_CALLS);
    cloud.cluster.submit("db@ml", "service", &small, 5);
    assert_eq!(cloud.cluster.disk_calls.len(), MAX_TEAM_DISK_CALLS + 1);
    cloud.run(20);
    assert_eq!(cloud.cluster.running.len(), 10);
}

#[test]
fn exhausted_provider_after_a_lost_creation_leaks_no_disk() {
    let mut cloud = Cloud::new();
    cloud.cluster.submit("db", "service", DATABASE, 1);
    cloud.step(|_| DiskReply::Failed("lost".to_owned()));
    assert_eq!(cloud.disks.len(), 1);
    cloud.cluster.jobs.remove(&id("db"));
    for _ in 0..10 {
        cloud.step(|_| DiskReply::Exhausted("quota".to_owned()));
    }
    cloud.run(60);
    assert!(cloud.disks.is_empty());
}

#[test]
fn claim_of_a_deleted_disk_is_explained_and_can_be_removed() {
    let mut cloud = Cloud::with_database(DATABASE);
    let task = cloud.cluster.first_task();
    cloud.cluster.jobs.kill_task(&task, false);
    cloud.cluster.run(3);
    cloud.disks.clear();
    cloud.run(5);
    cloud.cluster.assert_explains("db", "meseta volume rm meseta-");
    cloud.cluster.jobs.stop(&id("db"));
    cloud.run(2);
    cloud.cluster.jobs.release_volumes(&id("db"));
    cloud.run(40);
    assert!(cloud.cluster.jobs.tables.disks.is_empty());
    cloud.cluster.submit("db", "service", DATABASE, 1);
    cloud.run(20);
    assert_eq!(cloud.cluster.running.len(), 1);
}

#[test]
fn random_faults_cause_neither_a_second_writer_nor_a_leaked_disk() {
    for seed in 0..20 {
        let mut random = Random::new(seed);
        let mut cloud = Cloud::new();
        let mut away = None;
        cloud.cluster.submit("db", "service", &format!("{DATABASE};instances=2"), 1);
        for _ in 0..120 {
            let task = cloud.cluster.jobs.tasks(&id("db")).next().map(|task| task.id.clone());
            match (random.below(20), task) {
                (0, _) => cloud.fail_over(),
                (1, Some(task)) => cloud.cluster.jobs.kill_task(&task, random.chance(300)),
                (2, _) => {
                    cloud.cluster.agents.extend(away);
                    away = cloud.lose_agent(&format!("a{}", random.below(4)));
                }
                _ => {}
            }
            cloud.step(|reply| if random.chance(200) { DiskReply::Failed("lost".to_owned()) } else { reply });
        }
        cloud.cluster.agents.extend(away);
        cloud.cluster.report_running(cloud.cluster.running_ids());
        cloud.run(100);
        assert_eq!(
            cloud.cluster.running.len(),
            2,
            "seed {seed}: {}",
            cloud.cluster.jobs.explainer().explain(&id("db"))
        );
        cloud.cluster.jobs.remove(&id("db"));
        cloud.run(20);
        assert!(cloud.disks.is_empty() && cloud.cluster.jobs.tables.disks.is_empty(), "seed {seed}");
    }
}

#[test]
fn job_without_records_gets_its_last_disk_also_when_it_is_idle_or_has_changed() {
    for stops in [false, true] {
        let mut cloud = Cloud::with_database(DATABASE);
        cloud.cluster.jobs.kill_task(&cloud.cluster.first_task(), true);
        cloud.run(30);
        if stops {
            cloud.cluster.jobs.stop(&id("db"));
            cloud.run(20);
        }
        cloud.cluster.restore(BTreeMap::new());
        cloud.cluster.confirm();
        cloud.cluster.submit("db", "service", &DATABASE.replace("'db'", "'newer'"), 1);
        cloud.run(40);
        assert_eq!(disk_of(&cloud.cluster.launched[2]), disk_of(&cloud.cluster.launched[1]));
    }
}

#[test]
fn schedule_without_records_gets_the_disk_of_its_last_run() {
    let mut cloud = Cloud::new();
    let lines = DATABASE.replace("'db'", "'exit 0';schedule.cron='* * * * *'");
    cloud.cluster.submit("db", "scheduled", &lines, 1);
    cloud.run(90);
    cloud.cluster.restore(BTreeMap::new());
    cloud.cluster.confirm();
    cloud.cluster.submit("db", "scheduled", &lines, 1);
    cloud.run(90);
    assert!(cloud.cluster.launched.len() > 1);
    assert_eq!(cloud.disks.len(), 1);
}

#[test]
fn disk_that_was_replaced_after_the_backup_stays_replaced() {
    let mut cloud = Cloud::with_database(DATABASE);
    let backup = cloud.cluster.store.clone();
    cloud.cluster.jobs.kill_task(&cloud.cluster.first_task(), true);
    cloud.run(30);
    cloud.cluster.restore(backup);
    assert_eq!(
        cloud.cluster.jobs.tables.disks.values().next().unwrap().id,
        disk_of(&cloud.cluster.launched[1])
    );
}

#[test]
fn unreadable_disk_freezes_its_job() {
    let cluster = &mut Cloud::with_database(DATABASE).cluster;
    cluster.store.values_mut().find(|entry| entry.key.starts_with("jobs/disks/")).unwrap().value = "{".into();
    cluster.fail_over_with_damage();
    cluster.run(5);
    cluster.assert_explains("db", "cannot be read");
    assert!(cluster.jobs.tables.has_volumes(&id("db")));
}

#[test]
fn disk_that_was_deleted_after_a_recovery_is_not_adopted_again() {
    let mut cloud = Cloud::with_database(DATABASE);
    cloud.cluster.restore(cloud.cluster.store.clone());
    cloud.cluster.confirm();
    cloud.cluster.jobs.stop(&id("db"));
    cloud.cluster.jobs.release_volumes(&id("db"));
    cloud.cluster.jobs.remove(&id("db"));
    cloud.run(40);
    assert!(cloud.cluster.jobs.tables.jobs.is_empty());
    cloud.cluster.submit("db", "service", DATABASE, 1);
    cloud.run(40);
    assert_ne!(disk_of(&cloud.cluster.launched[1]), disk_of(&cloud.cluster.launched[0]));
}

#[test]
fn task_of_a_late_agent_does_not_replace_the_recorded_disk() {
    let mut cloud = Cloud::with_database(DATABASE);
    let late_task = cloud.cluster.running.pop_first();
    let late_agent = cloud.cluster.agents.remove_entry(&cloud.cluster.launched[0].agent_id);
    cloud.cluster.restore(BTreeMap::new());
    cloud.cluster.confirm();
    cloud.cluster.submit("db", "service", DATABASE, 1);
    cloud.run(40);
    cloud.cluster.jobs.stop(&id("db"));
    cloud.run(20);
    cloud.cluster.running.extend(late_task);
    cloud.cluster.agents.extend(late_agent);
    cloud.cluster.run(2);
    cloud.cluster.submit("db", "service", DATABASE, 1);
    let recorded = cloud.cluster.jobs.tables.disks.values().next().unwrap();
    assert_ne!(recorded.id, disk_of(&cloud.cluster.launched[0]));
}

#[test]
fn drain_moves_instances_with_disks_one_at_a_time() {
    let mut cloud = Cloud::new();
    cloud.cluster.draining = ["a1".into(), "a2".into()].into();
    cloud.cluster.submit("db", "service", &format!("{DATABASE};instances=3"), 1);
    cloud.run(10);
    assert_eq!(cloud.cluster.hosts(), "a0 a0 a0");
    cloud.cluster.draining = ["a0".into()].into();
    for _ in 0..90 {
        cloud.run(1);
        assert!(cloud.cluster.running.len() >= 2, "{}", cloud.cluster.hosts());
    }
    assert_eq!(cloud.cluster.hosts(), "a1 a1 a1");
}
