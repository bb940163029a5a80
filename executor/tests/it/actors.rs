//! Drivers whose subscriber is an actor.

use executor::ExecutorSubscriber;
use executor::events::{KillTask, Shutdown};
use libactor::{Context, actor};

use super::*;

struct Worker {
    driver: ExecutorDriver,
    after_shutdown: fn(&mut Context<Worker>),
}

#[actor]
impl Worker {
    fn launch(&mut self, task: TaskInfo) {
        self.driver.report(&task.task_id, TaskState::Running);
    }

    fn kill(&mut self, kill: KillTask) {
        self.driver.report(&kill.task_id, TaskState::Killing);
    }

    fn shutdown(&mut self, _: Shutdown, ctx: &mut Context<Self>) {
        self.driver.report(&"t".into(), TaskState::Killed);
        (self.after_shutdown)(ctx);
    }
}

/// Launches a task, kills it and shuts the executor down. Returns the driver's error.
async fn kill_and_shut_down(after_shutdown: fn(&mut Context<Worker>)) -> Option<String> {
    let mut agent = Agent::start().await;
    let subscriber = ExecutorSubscriber::actor(move |driver| Worker { driver, after_shutdown });
    let driver = ExecutorDriver::with_config(subscriber, agent.session());
    driver.start();
    let pid = agent.launch("").await;
    assert_eq!(agent.update().await.state, TaskState::Running);
    agent.tell(&pid, ExecutorEvent::Kill { task_id: "t".into(), kill_policy: None });
    assert_eq!(agent.update().await.state, TaskState::Killing);
    agent.tell(&pid, ExecutorEvent::Shutdown);
    assert_eq!(agent.update().await.state, TaskState::Killed);
    assert_eq!(driver.ended().await, Status::Aborted);
    driver.error()
}

#[libactor::test]
async fn actor_handles_a_kill_and_a_shutdown() {
    assert_eq!(kill_and_shut_down(|_| {}).await, None);
}

#[libactor::test]
async fn actor_may_stop_in_its_shutdown_handler() {
    assert_eq!(kill_and_shut_down(Context::stop).await, None);
}

#[libactor::test]
async fn panic_in_the_shutdown_handler_is_the_drivers_error() {
    let error = kill_and_shut_down(|_| panic!("requested by the test")).await.unwrap();
    assert!(error.contains("requested by the test"), "{error}");
}
