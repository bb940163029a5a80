//! Runs the task of a command executor: launches it, reports its checks, kills it, and reports its end.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use libactor::{Clock, Time};
use protocol::container::TaskRuntime;
use protocol::idle::NOTICE_PREFIX;
use protocol::serving::WITHDRAW_MESSAGE;
use protocol::steps::ServerOrder;
use protocol::time_limit::NewTimeLimit;
use protocol::{Capability, CheckStatus, Reason, Source, TaskInfo, TaskState, TaskStatus};
use tokio::sync::{Notify, mpsc};

use super::config_files::WrittenFiles;
use super::launch::{LaunchContext, LaunchedProcess, TaskOutput, launch};
use super::setup::CommandPlace;
use crate::ExecutorDriver;
use crate::checks::{CheckReport, Checker, Prober, TaskChecks};
use crate::core::Callback;
use crate::countdown::Countdown;
use crate::process::{self, TaskScope};
use crate::serving::ServingReporter;

/// Runs one task.
pub(super) struct Runner {
    pub(super) driver: ExecutorDriver,
    /// The session's callbacks. Each must be answered with [`ExecutorDriver::callback_returned`].
    pub(super) callbacks: mpsc::Receiver<Callback>,
    /// Notified to kill the task at once and to end without further updates.
    pub(super) destroy: Arc<Notify>,
    pub(super) clock: Clock,
    pub(super) context: Arc<LaunchContext>,
    pub(super) scope: TaskScope,
    /// Time from the request to shut down to the kill of the executor. The task may use four fifths of it.
    pub(super) shutdown_grace: Duration,
    /// Whether the framework has the capability TASK_KILLING_STATE.
    pub(super) reports_killing: bool,
    pub(super) deferred: DeferredUpdate,
    pub(super) serving: ServingReporter,
}

/// Holds back check results while the agent restarts. Only the newest one is reported when it is back.
#[derive(Debug, Default)]
pub(super) struct DeferredUpdate {
    agent_disconnected: bool,
    newest: Option<TaskStatus>,
}

/// Why a task is terminated before its command exits by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TerminationReason {
    Killed,
    /// The health check failed too often, with this message.
    Unhealthy(String),
    MaxCompletionTime,
    Destroyed,
}

/// The termination of a task that is in progress.
struct Termination {
    reason: TerminationReason,
    /// When SIGTERM was sent.
    since: Time,
    /// When to send SIGKILL; absent if it was sent.
    kill_at: Option<Time>,
}

struct RunningTask {
    info: Arc<TaskInfo>,
    process: LaunchedProcess,
    files: WrittenFiles,
    countdown: Countdown,
    termination: Option<Termination>,
    checker: Option<Checker>,
    /// The last result of the health check.
    healthy: Option<bool>,
    /// The last result of the check.
    check: Option<CheckStatus>,
    /// Whether a shutdown callback is running. It returns when the task has ended.
    shutting_down: bool,
    /// The writer of the last notice.
    notice: Option<JoinHandle<std::io::Result<()>>>,
}

enum Event {
    Exited(std::io::Result<ExitStatus>),
    /// A callback, or `None` when the session is over.
    Callback(Option<Callback>),
    Check(CheckReport),
    Timer,
    Destroy,
}

impl Runner {
    /// Waits for the task, runs it, reports its end, and stops the driver.
    pub(super) async fn run(mut self) {
        let Some(mut info) = self.wait_for_launch().await else { return };
        let mut place = CommandPlace::default();
        let mut files = WrittenFiles::default();
        let prepared =
            files.prepare(&mut info, &self.context).and_then(|()| place.prepare(&mut info, &self.context));
        let info = Arc::new(info);
        self.serving.follow(&info, &self.clock);
        let checks = TaskChecks::from_task(&info);
        let check = checks.as_ref().ok().and_then(TaskChecks::initial_status);
        let checks = checks.and_then(|checks| checks.with_image_check(&self.context.runtime));
        let status =
            |state| with_check(TaskStatus::new(info.task_id.clone(), state, Source::Executor), check);
        self.update(status(TaskState::Starting));
        let mut launched =
            prepared.and(checks).and_then(|checks| Ok((launch(&info, &self.context, &place)?, checks)));
        if let Ok((LaunchedProcess { docker: Some(docker), .. }, _)) = &mut launched {
            launched = docker.wait_for_start().await.and(launched);
        }
        match launched {
            Err(error) => {
                let failed =
                    status(TaskState::Failed).because(Reason::CommandExecutorFailed, error.to_string());
                let failed = place.output.finish(failed).await;
                self.update(failed);
                self.driver.callback_returned();
            }
            Ok((process, checks)) => {
                tracing::info!(task_id = %info.task_id, pid = process.pid, "task running");
                let countdown = Countdown::start(&info, self.clock.now());
                let checker = Checker::start(checks, self.prober(&info));
                let task = RunningTask {
                    info,
                    process,
                    files,
                    countdown,
                    termination: None,
                    checker,
                    healthy: None,
                    check,
                    shutting_down: false,
                    notice: None,
                };
                self.update(task.status(TaskState::Running));
                self.driver.callback_returned();
                self.supervise(task, place).await;
            }
        }
        self.driver.stop();
        while let Some(callback) = self.callbacks.recv().await {
            self.reject(callback);
        }
    }

    fn prober(&self, task: &Arc<TaskInfo>) -> Prober {
        Prober {
            task: task.clone(),
            context: self.context.clone(),
            scope: self.scope.clone(),
            clock: self.clock.clone(),
        }
    }

    /// Waits until a task is launched. The launch callback is still running when it returns. Returns `None` if the
    /// executor ends before.
    async fn wait_for_launch(&mut self) -> Option<TaskInfo> {
        loop {
            let callback = tokio::select! {
                biased;
                () = self.destroy.notified() => {
                    self.driver.abort();
                    return None;
                }
                callback = self.callbacks.recv() => callback?,
            };
            match callback {
                Callback::Launch(task) => return Some(task),
                Callback::Registered { framework, .. } => {
                    self.reports_killing = framework.can(Capability::TaskKillingState);
                }
                Callback::Reregistered { .. }
                | Callback::Disconnected
                | Callback::LaunchGroup(_)
                | Callback::Kill { .. }
                | Callback::Message(_)
                | Callback::Shutdown
                | Callback::Error(_) => {}
            }
            self.driver.callback_returned();
        }
    }

    /// Supervises a running task until all its processes have exited, and reports its terminal state.
    async fn supervise(&mut self, mut task: RunningTask, place: CommandPlace) {
        let result = loop {
            let timer = match &task.termination {
                Some(termination) => termination.kill_at,
                None => task.countdown.deadline(),
            };
            let clock = self.clock.clone();
            let destroyed = task.is_destroyed();
            let event = tokio::select! {
                biased;
                status = task.process.wait() => Event::Exited(status),
                () = self.destroy.notified(), if !destroyed => Event::Destroy,
                callback = self.callbacks.recv(), if !task.shutting_down => Event::Callback(callback),
                () = async { clock.sleep_until(timer.expect("checked by the guard")).await },
                    if timer.is_some() => Event::Timer,
                report = next_report(&mut task.checker) => Event::Check(report),
            };
            match event {
                Event::Exited(result) => break result,
                Event::Destroy => self.destroy(&mut task).await,
                // The session has ended without a shutdown callback: the driver was aborted.
                Event::Callback(None) => {
                    task.shutting_down = true;
                    self.destroy(&mut task).await;
                }
                Event::Callback(Some(Callback::Message(line)))
                    if line.starts_with(NOTICE_PREFIX.as_bytes()) =>
                {
                    self.write_notice(&mut task, &place, &line);
                }
                Event::Callback(Some(callback)) => self.handle_callback(&mut task, callback),
                Event::Check(report) => self.handle_check(&mut task, report),
                Event::Timer => self.handle_timer(&mut task).await,
            }
        };
        self.serving.end();
        // Dropping the checker kills the commands of running checks.
        task.checker = None;
        process::kill_remaining(task.process.pid, &self.scope).await;
        if task.is_destroyed() {
            self.driver.abort();
            return;
        }
        let reason = task.termination.take().map(|termination| termination.reason);
        let mut status = terminal_status(task.status(TaskState::Running), &result, reason);
        if let Some(docker) = &mut task.process.docker {
            status = docker.finish(status).await;
        }
        status = place.output.finish(status).await;
        if matches!(self.context.output, TaskOutput::Inherited) {
            process::wait_for_stored_output().await;
        }
        self.update(status);
        if task.shutting_down {
            self.driver.callback_returned();
        }
    }

    /// Passes a warning of the scheduler to the user, unless nobody has read the previous one.
    fn write_notice(&self, task: &mut RunningTask, place: &CommandPlace, line: &[u8]) {
        if task.notice.as_ref().is_none_or(JoinHandle::is_finished) {
            match place.output.add_notice(line.to_vec(), &self.context.output) {
                Ok(thread) => task.notice = Some(thread),
                Err(error) => tracing::warn!(%error, "cannot add a notice to the output of the task"),
            }
        }
        self.driver.callback_returned();
    }

    fn handle_callback(&mut self, task: &mut RunningTask, callback: Callback) {
        let policy = task.info.kill_policy.unwrap_or_default();
        match callback {
            Callback::Kill { task_id, kill_policy } if task_id == task.info.task_id => {
                let grace = kill_policy.and_then(|policy| policy.grace_period);
                self.terminate(task, TerminationReason::Killed, grace.unwrap_or(policy.grace()));
            }
            Callback::Shutdown | Callback::Error(_) => {
                task.shutting_down = true;
                return self.shut_down(task, policy.grace().min(self.shutdown_grace * 4 / 5));
            }
            Callback::Disconnected => self.deferred.agent_disconnected = true,
            Callback::Reregistered { .. } => {
                self.deferred.agent_disconnected = false;
                if let Some(status) = self.deferred.newest.take() {
                    self.update(status);
                }
            }
            Callback::Launch(_) | Callback::LaunchGroup(_) => return self.reject(callback),
            Callback::Message(message) if message == WITHDRAW_MESSAGE => self.serving.withdraw(),
            Callback::Message(message) => match NewTimeLimit::from_message(&message) {
                Some(change) => {
                    task.countdown.change(change, self.clock.now());
                    self.driver.send_framework_message(message);
                }
                None => {
                    if let Ok(order) = serde_json::from_slice(&message) {
                        let receipt = task.files.rewrite(order, task.process.pid);
                        let json = serde_json::to_vec(&receipt).expect("a receipt must be valid JSON");
                        self.driver.send_framework_message(bytes::Bytes::from(json));
                    } else if let Some(order) = ServerOrder::from_message(&message) {
                        task.signal(order);
                    }
                }
            },
            Callback::Registered { .. } | Callback::Kill { .. } => {}
        }
        self.driver.callback_returned();
    }

    /// Reports the result of a check, or kills the task if its health check requires it.
    fn handle_check(&mut self, task: &mut RunningTask, report: CheckReport) {
        let (reason, message) = match report {
            CheckReport::Health { healthy, message } => {
                task.healthy = Some(healthy);
                (Reason::TaskHealthCheckStatusUpdated, Some(message))
            }
            CheckReport::Check(status) => {
                task.check = Some(status);
                (Reason::TaskCheckStatusUpdated, None)
            }
            CheckReport::Kill { message } => {
                tracing::warn!(task_id = %task.info.task_id, %message, "killing an unhealthy task");
                let grace = task.info.kill_policy.unwrap_or_default().grace();
                return self.terminate(task, TerminationReason::Unhealthy(message), grace);
            }
        };
        let status = TaskStatus { reason: Some(reason), message, ..task.status(TaskState::Running) };
        if self.deferred.agent_disconnected {
            self.serving.observe(&status);
            self.deferred.newest = Some(status);
        } else {
            self.update(status);
        }
    }

    /// Answers a callback that comes after the launch. Further tasks fail.
    fn reject(&self, callback: Callback) {
        if let Callback::Launch(task) = callback {
            let status = TaskStatus::new(task.task_id, TaskState::Failed, Source::Executor);
            self.update(
                status.because(Reason::CommandExecutorFailed, "a command executor can run only one task"),
            );
        }
        self.driver.callback_returned();
    }

    async fn handle_timer(&mut self, task: &mut RunningTask) {
        match &mut task.termination {
            Some(termination) => {
                tracing::warn!(task_id = %task.info.task_id, "killing a task that did not terminate in time");
                termination.kill_at = None;
                process::kill_tree(task.process.pid, &self.scope).await;
            }
            None => {
                if let Some(warning) = task.countdown.take_warning() {
                    return task.signal(ServerOrder::Warn(&format!("SIG{}", warning.name)));
                }
                let grace = task.info.kill_policy.unwrap_or_default().grace();
                self.terminate(task, TerminationReason::MaxCompletionTime, grace);
            }
        }
    }

    /// Sends SIGTERM and schedules SIGKILL. If the task is terminating already, the grace period counts from the first
    /// call, and can only become shorter.
    fn terminate(&mut self, task: &mut RunningTask, reason: TerminationReason, grace: Duration) {
        if let Some(Termination { since, kill_at: Some(kill_at), .. }) = &mut task.termination {
            *kill_at = (*kill_at).min(*since + grace);
        }
        if task.termination.is_some() {
            return;
        }
        if let Some(checker) = &mut task.checker {
            checker.stop();
        }
        self.serving.withdraw();
        // The terminal update carries the last check results.
        self.deferred.newest = None;
        if reason != TerminationReason::MaxCompletionTime && self.reports_killing {
            self.update(task.status(TaskState::Killing));
        }
        let order = if reason == TerminationReason::MaxCompletionTime {
            ServerOrder::Expire
        } else {
            ServerOrder::Stop
        };
        let since = self.clock.now();
        task.termination = Some(Termination { reason, since, kill_at: Some(since + grace) });
        if let Some(server) = &task.process.server {
            return server.send(order);
        }
        let pid = task.process.pid;
        match &self.context.runtime {
            TaskRuntime::Host => process::terminate(pid, &self.scope, None),
            TaskRuntime::Image(image) if task.info.needs.options.docker_defaults => {
                process::terminate_first(pid, image.stop_signal)
            }
            TaskRuntime::Image(image) => process::terminate(pid, &self.scope, image.stop_signal),
            // The proxy passes the signal on. Its descendants belong to the runtime, which must outlive the task.
            TaskRuntime::Docker { .. } => process::send_named_signal(pid, "SIGTERM"),
        }
    }

    /// Terminates the task within the grace period from now on, also if it is terminating already: the executor itself
    /// has no more time.
    fn shut_down(&mut self, task: &mut RunningTask, grace: Duration) {
        let deadline = self.clock.now() + grace;
        self.terminate(task, TerminationReason::Killed, grace);
        if let Some(Termination { kill_at: Some(kill_at), .. }) = &mut task.termination {
            *kill_at = (*kill_at).min(deadline);
        }
    }

    async fn destroy(&mut self, task: &mut RunningTask) {
        task.checker = None;
        let reason = TerminationReason::Destroyed;
        task.termination = Some(Termination { reason, since: self.clock.now(), kill_at: None });
        process::kill_tree(task.process.pid, &self.scope).await;
    }

    fn update(&self, status: TaskStatus) {
        self.serving.observe(&status);
        self.driver.send_status_update(status);
    }
}

impl RunningTask {
    /// Has the step server deliver a signal, or else sends it to the command's process group. Not in Mesos.
    fn signal(&self, order: ServerOrder<'_>) {
        if let Some(server) = &self.process.server {
            server.send(order);
        } else if let ServerOrder::SignalAll(name) | ServerOrder::Warn(name) = order {
            process::send_named_signal(self.process.pid, name);
        }
    }

    fn is_destroyed(&self) -> bool {
        matches!(&self.termination, Some(Termination { reason: TerminationReason::Destroyed, .. }))
    }

    /// Returns a status with the last check results.
    fn status(&self, state: TaskState) -> TaskStatus {
        let mut status = TaskStatus::new(self.info.task_id.clone(), state, Source::Executor);
        if let Some(docker) = &self.process.docker {
            docker.describe(&mut status);
        }
        TaskStatus { healthy: self.healthy, ..with_check(status, self.check) }
    }
}

fn with_check(status: TaskStatus, check: Option<CheckStatus>) -> TaskStatus {
    match check {
        Some(check) => status.with_check(check),
        None => status,
    }
}

async fn next_report(checker: &mut Option<Checker>) -> CheckReport {
    match checker {
        Some(checker) => checker.next().await,
        None => std::future::pending().await,
    }
}

/// Returns the terminal status of a task, based on its last status. As in Mesos, `healthy` is set only if the health
/// check ended the task.
pub(crate) fn terminal_status(
    status: TaskStatus,
    result: &std::io::Result<ExitStatus>,
    reason: Option<TerminationReason>,
) -> TaskStatus {
    let (exit_status, exit) = match result {
        Ok(status) => match (status.code(), status.signal()) {
            (Some(code), _) => (Some(code), format!("Command exited with status {code}")),
            (None, Some(signal)) => (
                Some(128 + signal),
                format!("Command terminated with signal {}", process::signal_name(signal)),
            ),
            (None, None) => (None, "Command terminated with an unknown status".to_owned()),
        },
        Err(error) => (None, format!("Failed to wait for the command: {error}")),
    };
    let (state, reason, healthy, message) = match reason {
        Some(TerminationReason::Killed | TerminationReason::Destroyed) => {
            (TaskState::Killed, None, None, exit)
        }
        Some(TerminationReason::Unhealthy(error)) => (
            TaskState::Killed,
            Some(Reason::TaskHealthCheckStatusUpdated),
            Some(false),
            format!("Task killed because it was unhealthy: {error}. {exit}"),
        ),
        Some(TerminationReason::MaxCompletionTime) => (
            TaskState::Failed,
            Some(Reason::MaxCompletionTimeReached),
            None,
            format!("Task exceeded its max_completion_time. {exit}"),
        ),
        None if exit_status == Some(0) => (TaskState::Finished, None, None, exit),
        None => (TaskState::Failed, None, None, exit),
    };
    TaskStatus { state, reason, healthy, message: Some(message), exit_status, ..status }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_status_and_termination_reason_determine_the_terminal_state() {
        let wait = |raw| Ok(ExitStatus::from_raw(raw));
        let running = || TaskStatus {
            healthy: Some(true),
            ..TaskStatus::new("t".into(), TaskState::Running, Source::Executor)
        };
        let killed = || Some(TerminationReason::Killed);
        for (raw, reason, state, exit, message) in [
            (0, None, TaskState::Finished, 0, "Command exited with status 0"),
            (7 << 8, None, TaskState::Failed, 7, "Command exited with status 7"),
            (9, None, TaskState::Failed, 137, "Command terminated with signal Killed"),
            (15, killed(), TaskState::Killed, 143, "Command terminated with signal Terminated"),
            (0, killed(), TaskState::Killed, 0, "Command exited with status 0"),
        ] {
            let status = terminal_status(running(), &wait(raw), reason);
            assert_eq!((status.state, status.exit_status), (state, Some(exit)));
            assert_eq!(status.message.as_deref(), Some(message));
        }
        let late = terminal_status(running(), &wait(15), Some(TerminationReason::MaxCompletionTime));
        assert_eq!((late.state, late.reason), (TaskState::Failed, Some(Reason::MaxCompletionTimeReached)));
        assert_eq!(late.healthy, None);
        let unhealthy = TerminationReason::Unhealthy("it failed once".to_owned());
        let unhealthy = terminal_status(running(), &wait(15), Some(unhealthy));
        assert_eq!((unhealthy.state, unhealthy.healthy), (TaskState::Killed, Some(false)));
        assert_eq!(unhealthy.reason, Some(Reason::TaskHealthCheckStatusUpdated));
        assert_eq!(
            unhealthy.message.as_deref(),
            Some(
                "Task killed because it was unhealthy: it failed once. Command terminated with signal Terminated"
            )
        );
    }
}
