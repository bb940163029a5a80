//! The invariants notice planted faults. An agent misbehaves here because its records are changed while it is down.

use std::time::Duration;

use agent::core::checkpoint::{Change, Record, RecordKey, Records, UpdateRecord};
use cluster_sim::SimulatedCluster;
use cluster_sim::framework::Behavior;
use cluster_sim::history::Excuse;
use cluster_sim::teams::{Attack, OpenDoor};
use libactor::Random;
use libactor::sim::Fault;
use protocol::{Capability, FrameworkInfo, Reason, Source, TaskState, TaskStatus, Uuid};

/// A calm cluster with one master and one agent.
struct OneAgentCluster(SimulatedCluster);

impl OneAgentCluster {
    /// Starts a checkpointed task that never ends.
    fn with_task() -> Self {
        let mut cluster = SimulatedCluster::calm(1, 1);
        let mut random = Random::new(1);
        cluster.add_agent("cpus:4;mem:1024", &mut random);
        let info = FrameworkInfo {
            checkpoint: true,
            capabilities: [Capability::PartitionAware].into(),
            failover_timeout: Duration::from_secs(604_800),
            ..FrameworkInfo::new("")
        };
        cluster.add_framework(info, Behavior::Scripted, &mut random);
        let mut cluster = Self(cluster);
        cluster.run_for(20);
        assert_eq!(cluster.0.executors().count(), 1, "the task must run");
        cluster
    }

    fn run_for(&mut self, seconds: u64) {
        self.0.run_until(self.0.sim().now() + Duration::from_secs(seconds));
    }

    /// Crashes the agent, changes its records, and starts it again after some seconds.
    fn restart_agent(&mut self, seconds: u64, change: fn(&mut Records)) {
        let (pid, agent) = self.0.agents().next().expect("the agent must run");
        let process = pid.address();
        let disk = agent.disk().clone();
        self.0.inject(Fault::Crash { process });
        disk.tamper(change);
        self.run_for(seconds);
        self.0.inject(Fault::Restart { process });
        self.run_for(30);
    }

    /// Lets the agent stay away until its task is unreachable, but not so long that the executor gives up.
    fn become_unreachable_and_return(&mut self) {
        self.restart_agent(30, no_change);
        assert_eq!(self.0.excuses().uses(Excuse::AgentUnreachable), 1);
    }
}

fn no_change(_: &mut Records) {}

/// The agent kills the container, because it does not know it.
fn drop_task_and_executor(records: &mut Records) {
    records.0.retain(|key, _| *key == RecordKey::Agent);
}

/// The agent finds a command executor without a task, and ends it.
fn drop_task(records: &mut Records) {
    records.0.retain(|key, _| !matches!(key, RecordKey::Task(..) | RecordKey::Update(..)));
}

fn claim_failed_launch(records: &mut Records) {
    let task = records.0.values().find_map(|record| match record {
        Record::Task(record) => Some(record.task.clone()),
        _ => None,
    });
    let task = task.expect("the task must be stored");
    let mut status = TaskStatus::new(task.task_id, TaskState::Failed, Source::Agent)
        .because(Reason::ContainerLaunchFailed, "planted");
    status.agent_id = Some(task.agent_id);
    status.uuid = Some(Uuid::from_random(1));
    let update = UpdateRecord { framework_id: task.framework_id, number: 100, status, acknowledged: false };
    records.apply(Change::Put(Box::new(Record::Update(update))));
}

#[test]
fn task_survives_recoveries_and_unreachability_without_a_planted_fault() {
    let mut cluster = OneAgentCluster::with_task();
    cluster.restart_agent(1, no_change);
    cluster.restart_agent(1, no_change);
    cluster.become_unreachable_and_return();
    cluster.0.settle();
    assert_eq!(cluster.0.executors().count(), 1);
}

#[test]
#[should_panic(expected = "f1-0 is stopped without a cause")]
fn agent_that_drops_a_running_task_at_its_second_recovery_is_caught() {
    let mut cluster = OneAgentCluster::with_task();
    cluster.restart_agent(1, no_change);
    cluster.restart_agent(1, drop_task_and_executor);
}

#[test]
#[should_panic(expected = "f1-0 is stopped without a cause")]
fn agent_that_forgets_a_running_task_at_its_second_recovery_is_caught() {
    let mut cluster = OneAgentCluster::with_task();
    cluster.restart_agent(1, no_change);
    cluster.restart_agent(1, drop_task);
}

#[test]
#[should_panic(expected = "f1-0 is stopped without a cause")]
fn agent_that_drops_a_task_that_was_unreachable_before_is_caught() {
    let mut cluster = OneAgentCluster::with_task();
    cluster.become_unreachable_and_return();
    cluster.restart_agent(1, drop_task_and_executor);
}

#[test]
#[should_panic(expected = "f1-0 is stopped without a cause")]
fn agent_that_invents_a_failed_launch_is_caught() {
    OneAgentCluster::with_task().restart_agent(1, claim_failed_launch);
}

#[test]
#[should_panic(expected = "has lost its ID without a cause")]
fn agent_that_loses_its_id_is_caught() {
    let mut cluster = SimulatedCluster::calm(1, 1);
    cluster.add_agent("cpus:4;mem:1024", &mut Random::new(1));
    let mut cluster = OneAgentCluster(cluster);
    cluster.run_for(20);
    cluster.restart_agent(1, no_change);
    cluster.restart_agent(1, |records| records.0.clear());
}

#[test]
#[should_panic(expected = "crossing by")]
fn crossing_between_teams_is_noticed_with_the_permissions_of_mesos() {
    SimulatedCluster::with_teams(1, 0, Some(OpenDoor::MesosModel)).run();
}

#[test]
fn each_attack_on_a_team_is_noticed_if_nothing_checks_it() {
    for attack in Attack::ALL {
        let expected = match attack {
            Attack::ForgeOwner => "owner",
            Attack::UseRole => "role",
            Attack::UseAccount => "account",
            Attack::ChangeResources => "resources",
            Attack::Kill => "kill",
            Attack::Teardown => "teardown",
            Attack::TakeOver => "takeover",
            Attack::ChangeJob => "job",
            Attack::ClaimRoute => "route",
        };
        let run = || SimulatedCluster::with_teams(1, 0, Some(OpenDoor::Unchecked(attack))).run();
        let panic = std::panic::catch_unwind(run).expect_err(expected);
        let message = panic.downcast_ref::<String>().unwrap();
        assert!(message.starts_with(&format!("crossing by {expected}")), "{attack:?}: {message}");
    }
}
