//! An agent with a custom QoS controller.

use std::time::Duration;

use agent::oversubscription::{self, AgentUsage, QosController};
use protocol::messages::AgentCall;
use protocol::{ContainerId, Reason, TaskInfo, TaskState};

use crate::test_cluster::{ContainerizerCall, TestCluster, next};

/// Selects every container that was measured.
struct KillAll;

impl QosController for KillAll {
    fn corrections(&mut self, usage: &AgentUsage) -> Vec<(ContainerId, String)> {
        usage.measured.keys().map(|id| (id.clone(), "too busy".to_owned())).collect()
    }
}

#[libactor::test]
async fn only_containers_with_revocable_resources_are_preempted() {
    let mut cluster = TestCluster::registered().await;
    cluster.run("F", TestCluster::task("guaranteed")).await;
    let resources = "cpus{REV}:1;mem:32".parse().unwrap();
    let revocable = cluster.run("F", TaskInfo { resources, ..TestCluster::task("revocable") }).await;
    let agent = cluster.agent.clone();
    let clock = cluster.agent_node.clock().clone();
    tokio::task::spawn_local(oversubscription::control(agent, clock, Duration::ZERO, Box::new(KillAll)));

    let call = next(&mut cluster.containerizer_calls).await;
    assert!(matches!(&call, ContainerizerCall::Destroy(id) if *id == revocable), "{call:?}");
    cluster.container_exits(revocable).await;
    let status = loop {
        if let AgentCall::Update(update) = next(&mut cluster.master_inbox).await.1 {
            break update.status;
        }
    };
    assert_eq!((status.state, status.reason), (TaskState::Lost, Some(Reason::ContainerPreempted)));
    assert_eq!((status.task_id.as_str(), status.message.as_deref()), ("revocable", Some("too busy")));
    assert!(cluster.containerizer_calls.is_empty());
}
