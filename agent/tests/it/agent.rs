//! Lifecycle of a task, from the agent's registration to the agent's shutdown.

use agent::core::ContainerEnd;
use agent::shell::AgentExit;
use containerizer::ContainerEvent;
use protocol::messages::{AgentCall, AgentEvent, ExecutorCall, ExecutorCallKind, ExecutorEvent};
use protocol::{CommandInfo, FrameworkInfo, Source, TaskInfo, TaskState, TaskStatus, Uuid};
use tokio::task::LocalSet;

use crate::test_cluster::{ContainerizerCall, TIMEOUT, TestCluster, next};

#[tokio::test]
async fn a_task_runs_from_registration_to_completion() {
    LocalSet::new().run_until(run_a_task()).await;
}

async fn run_a_task() {
    let mut cluster = TestCluster::new().await;
    let (from, call) = next(&mut cluster.master_inbox).await;
    assert_eq!(&from, cluster.agent.pid());
    assert!(matches!(call, AgentCall::Register { .. }), "{call:?}");
    cluster.send_from_master(AgentEvent::Registered { agent_id: "S0".into(), ping_timeout: TIMEOUT });
    let mut framework = FrameworkInfo::new("f");
    framework.id = Some("F".into());
    let task = TaskInfo::command("T", "S0".into(), "cpus:1".parse().unwrap(), CommandInfo::shell("true"));
    cluster.send_from_master(AgentEvent::RunTask { framework, task: task.into(), launch_executor: true });
    let ContainerizerCall::Launch(spec) = next(&mut cluster.containerizer_calls).await else {
        panic!("expected a launch")
    };
    let container_id = spec.container_id.clone();
    cluster
        .containers
        .send(ContainerEvent::Launched { container_id: container_id.clone(), result: Ok(7) })
        .await
        .unwrap();
    let call = |call| ExecutorCall {
        framework_id: "F".into(),
        executor_id: "T".into(),
        container_id: container_id.clone(),
        call,
    };
    cluster.send_from(
        &cluster.executor,
        call(ExecutorCallKind::Subscribe { tasks: Vec::new(), updates: Vec::new() }),
    );
    assert!(matches!(next(&mut cluster.executor_inbox).await.1, ExecutorEvent::Subscribed { .. }));
    assert!(matches!(next(&mut cluster.executor_inbox).await.1, ExecutorEvent::Launch(_)));

    let snapshot = cluster.agent.snapshot().await.unwrap();
    let views = snapshot.framework_views();
    let run = &views[0].runs[0];
    let sandbox = format!("slaves/S0/frameworks/F/executors/T/runs/{container_id}");
    assert_eq!(run.sandbox, std::path::Path::new(&sandbox));
    assert_eq!(run.launched[0].state, TaskState::Staging);
    assert_eq!(cluster.agent_node.metrics().snapshot()["slave/executors_running"], 1.0);

    let mut status = TaskStatus::new("T".into(), TaskState::Finished, Source::Executor);
    status.uuid = Some(Uuid([1; 16]));
    cluster.send_from(&cluster.executor, call(ExecutorCallKind::Update(status)));
    assert!(matches!(next(&mut cluster.executor_inbox).await.1, ExecutorEvent::Acknowledged { .. }));
    let (_, AgentCall::Update(update)) = next(&mut cluster.master_inbox).await else {
        panic!("expected an update")
    };
    assert_eq!((update.status.state, update.latest_state), (TaskState::Finished, TaskState::Finished));

    cluster.agent.shutdown().await;
    cluster.agent.shutdown().await;
    let ContainerizerCall::Destroy(destroyed) = next(&mut cluster.containerizer_calls).await else {
        panic!("expected a kill")
    };
    assert_eq!(destroyed, container_id);
    let end = ContainerEnd::with_status(137);
    cluster.containers.send(ContainerEvent::Exited { container_id, end }).await.unwrap();
    assert!(matches!(next(&mut cluster.master_inbox).await.1, AgentCall::Unregister));
    let expected = AgentExit { message: "shutdown requested by the operator".into(), failed: false };
    assert_eq!(cluster.agent.exited().await, expected);
    cluster.agent_node.shutdown().await;
    cluster.other_node.shutdown().await;
}
