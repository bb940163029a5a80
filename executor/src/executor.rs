//! The callbacks that a custom executor implements.

use bytes::Bytes;
use protocol::{AgentId, AgentInfo, ExecutorInfo, FrameworkInfo, KillPolicy, TaskId, TaskInfo};

use crate::ExecutorDriver;
use crate::core::Callback;

/// Runs the tasks of one framework on one agent. This is the [`ExecutorSubscriber`](crate::ExecutorSubscriber) for programs without actors.
///
/// The driver runs callbacks one at a time, on a thread of their own. A slow callback delays only the callbacks after
/// it. A panic in a callback ends the driver, if the program is built to unwind panics.
pub trait Executor: Send + 'static {
    /// The executor has subscribed with the agent. This is always the first callback.
    fn registered(
        &mut self,
        driver: &ExecutorDriver,
        executor: &ExecutorInfo,
        framework: &FrameworkInfo,
        agent_id: &AgentId,
        agent: &AgentInfo,
    ) {
        let _ = (driver, executor, framework, agent_id, agent);
    }

    /// The executor has subscribed again after a disconnection.
    fn reregistered(&mut self, driver: &ExecutorDriver, agent_id: &AgentId, agent: &AgentInfo) {
        let _ = (driver, agent_id, agent);
    }

    /// The agent does not respond, or its process has exited. Launches and kills that were on their way may still follow.
    /// If the framework does not checkpoint, an exit shuts the executor down instead.
    fn disconnected(&mut self, driver: &ExecutorDriver) {
        let _ = driver;
    }

    /// Launches a task: report TASK_STARTING or TASK_RUNNING, and later one terminal state. Do not wait for the task in
    /// this method.
    fn launch_task(&mut self, driver: &ExecutorDriver, task: TaskInfo);

    /// Kills a task: report TASK_KILLED when it has terminated. `kill_policy` overrides the task's own policy.
    fn kill_task(&mut self, driver: &ExecutorDriver, task_id: &TaskId, kill_policy: Option<KillPolicy>) {
        let _ = (driver, task_id, kill_policy);
    }

    /// The scheduler has sent a message.
    fn framework_message(&mut self, driver: &ExecutorDriver, data: Bytes) {
        let _ = (driver, data);
    }

    /// Kills all tasks and reports them. The driver ends when this method returns.
    ///
    /// If the process is still running `MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD` after the agent's request, it is killed
    /// with all its descendants.
    fn shutdown(&mut self, driver: &ExecutorDriver) {
        let _ = driver;
    }

    /// An error has aborted the driver. No other callback follows.
    fn error(&mut self, driver: &ExecutorDriver, message: &str) {
        let _ = (driver, message);
    }
}

pub(crate) fn run_callback(driver: &ExecutorDriver, executor: &mut dyn Executor, callback: Callback) {
    match callback {
        Callback::Registered { executor: info, framework, agent_id, agent } => {
            executor.registered(driver, &info, &framework, &agent_id, &agent);
        }
        Callback::Reregistered { agent_id, agent } => executor.reregistered(driver, &agent_id, &agent),
        Callback::Disconnected => executor.disconnected(driver),
        Callback::Launch(task) => executor.launch_task(driver, task),
        Callback::LaunchGroup(tasks) => {
            for task in tasks {
                executor.launch_task(driver, task);
            }
        }
        Callback::Kill { task_id, kill_policy } => executor.kill_task(driver, &task_id, kill_policy),
        Callback::Message(data) => executor.framework_message(driver, data),
        Callback::Shutdown => executor.shutdown(driver),
        Callback::Error(message) => executor.error(driver, &message),
    }
}
