//! The container of one task of a pod.

use std::io::{self, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::Arc;

use driver::seed;
use libactor::Clock;
use linux::task_dir::{Create, TaskDir};
use nix::sys::signal::Signal;
use protocol::task::StatusCause;
use protocol::time_limit::WarningSignal;
use protocol::wire::v1::agent::call::{self, Type};
use protocol::wire::v1::agent::response::WaitContainer;
use protocol::wire::v1::agent::{Call, ProcessIo, Response};
use protocol::wire::{self, Format, convert};
use protocol::{CommandInfo, ContainerId, TaskInfo};
use tokio::sync::{mpsc, watch};

use super::client::{AgentClient, BAD_GATEWAY, NOT_FOUND, RejectedCall};
use super::group::{MemberEvent, StopSignal};
use crate::checks::{Checker, ProbeResult, ProbeTarget, RunningProbe, TaskChecks, Timeout, command_result};
use crate::command::config_files::TaskFilesError;
use crate::error::LaunchFailure;

#[derive(Clone)]
pub(super) struct TaskContainer {
    pub(super) id: ContainerId,
    pub(super) agent: Arc<AgentClient>,
    pub(super) events: mpsc::Sender<(ContainerId, MemberEvent)>,
}

impl TaskContainer {
    /// Runs a task until its container has ended. `environment` precedes the variables of the task.
    pub(super) async fn run(
        self,
        task: Arc<TaskInfo>,
        environment: Vec<(String, String)>,
        signals: watch::Receiver<Option<StopSignal>>,
    ) {
        tokio::select! {
            end = Box::pin(self.supervise(&task, environment, signals.clone())) => self.report(end).await,
            () = Box::pin(self.send_signals(signals)) => {}
        }
    }

    async fn report(&self, event: MemberEvent) {
        // Fails only if the executor is exiting.
        let _ = self.events.send((self.id.clone(), event)).await;
    }

    /// Returns the last event of the task.
    async fn supervise(
        &self,
        task: &TaskInfo,
        environment: Vec<(String, String)>,
        mut signals: watch::Receiver<Option<StopSignal>>,
    ) -> MemberEvent {
        let checks = match self.launch(task, environment).await {
            Ok(checks) => checks,
            Err(LaunchFailure::Rejected { message, cause }) => {
                return MemberEvent::LaunchFailed { message, cause };
            }
            Err(error) => return MemberEvent::LaunchFailed { message: error.to_string(), cause: None },
        };
        self.report(MemberEvent::Launched).await;
        let checking = async {
            if let Some(mut checker) = Checker::start(checks, self.clone()) {
                loop {
                    let report = tokio::select! {
                        report = checker.next() => report,
                        _ = signals.changed() => break,
                    };
                    self.report(MemberEvent::Checked(report)).await;
                }
            }
            std::future::pending().await
        };
        let end = tokio::select! {
            end = self.wait(&self.id) => end,
            never = checking => never,
        };
        MemberEvent::Exited(
            end.unwrap_or_else(|rejected| WaitContainer {
                message: Some(rejected.text),
                ..Default::default()
            }),
        )
    }

    async fn launch(
        &self,
        task: &TaskInfo,
        mut environment: Vec<(String, String)>,
    ) -> Result<TaskChecks, LaunchFailure> {
        task.check_secret_values()?;
        let checks = TaskChecks::from_task(task)?;
        self.link_sandbox(task).map_err(LaunchFailure::LinkSandbox)?;
        let mut command = task.command.clone().ok_or(LaunchFailure::NoCommand)?;
        if protocol::container::retains_image_user(&command) {
            command.user = None;
        }
        environment.push(("MESOS_TASK_ID".to_owned(), task.task_id.to_string()));
        environment.push(("MESOS_TASK_NAME".to_owned(), task.name.clone()));
        command.environment.0.splice(..0, environment);
        let mut fields = task.details();
        if let Some(files) = task.files.as_deref() {
            fill_files(files, &command, fields.container.get_or_insert_default())?;
        }
        let launch_container = Some(call::LaunchContainer {
            container_id: (&self.id).into(),
            command: Some(convert::command_to_wire(&command)),
            resources: convert::resources_to_wire(&task.resources, None, true),
            container: fields.container,
            limits: task.limits.to_wire(),
        });
        let launched = self.agent.call(Call { launch_container, ..of_type(Type::LaunchContainer) }).await;
        launched.map(|_| checks).map_err(|rejected| LaunchFailure::Rejected {
            message: rejected.text,
            cause: (rejected.status == BAD_GATEWAY).then_some(StatusCause::TemporaryError),
        })
    }

    /// Makes the sandbox of a task available as `tasks/<task ID>` in that of the executor. Source: Mesos.
    fn link_sandbox(&self, task: &TaskInfo) -> io::Result<()> {
        // The executor may be root, and its tasks may share its sandbox.
        let tasks = TaskDir::open(Path::new("."))?.resolve("tasks", Create::Directories)?.into_directory()?;
        let name = task.task_id.as_str();
        // An earlier task may have had the same ID.
        if tasks.read_link(name).is_ok() {
            tasks.remove_file(name)?;
        }
        tasks.create_symlink(name, &Path::new("../containers").join(self.id.name()))
    }

    async fn wait(&self, id: &ContainerId) -> Result<WaitContainer, RejectedCall> {
        let wait_container = Some(call::WaitContainer { container_id: id.into() });
        let (body, _) = self.agent.call(Call { wait_container, ..of_type(Type::WaitContainer) }).await?;
        let response = wire::decode::<Response>(Format::Protobuf, &body);
        let response = response.map_err(|error| RejectedCall { status: 500, text: error.to_string() })?;
        Ok(response.wait_container.unwrap_or_default())
    }

    async fn signal(&self, signal: Option<i32>) -> Result<(), RejectedCall> {
        let kill_container = Some(call::KillContainer { container_id: (&self.id).into(), signal });
        self.agent.call(Call { kill_container, ..of_type(Type::KillContainer) }).await.map(drop)
    }

    /// Sends the signal that precedes the time limit. Waits for an agent that restarts.
    pub(super) async fn warn(self, warning: WarningSignal) {
        let signal: Signal = format!("SIG{}", warning.name).parse().expect("a warning must name a signal");
        if let Err(rejected) = self.signal(Some(signal as i32)).await {
            tracing::warn!(container_id = %self.id, %signal, reason = rejected.text, "cannot warn a task");
        }
    }

    async fn send_signals(&self, mut signals: watch::Receiver<Option<StopSignal>>) {
        while signals.changed().await.is_ok() {
            let signal = signals.borrow_and_update().map(|signal| signal as i32);
            // The call may overtake the launch.
            if self.signal(signal).await.is_err() {
                self.agent.pause().await;
                signals.mark_changed();
            }
        }
    }

    /// Runs the command of a check in a session. Its output goes to the executor's standard error.
    async fn run_check(&self, info: &CommandInfo, timeout: &Timeout) -> Result<ProbeResult, RejectedCall> {
        let id = self.id.child(&format!("check-{:016x}", seed()));
        let launch_nested_container_session = Some(call::LaunchNestedContainerSession {
            container_id: (&id).into(),
            command: Some(convert::command_to_wire(info)),
            container: None,
        });
        let launch = Call { launch_nested_container_session, ..of_type(Type::LaunchNestedContainerSession) };
        let (_, mut records) = self.agent.call(launch).await?;
        let copy_output = async {
            while let Some(record) = records.next().await {
                let output =
                    wire::decode::<ProcessIo>(Format::Protobuf, &record).ok().and_then(|io| io.data?.data);
                // A full disk must not fail the check.
                let _ = io::stderr().write_all(&output.unwrap_or_default());
            }
        };
        tokio::select! {
            biased;
            () = copy_output => {}
            () = timeout.elapsed() => return Ok(timeout.result()),
        }
        let status = self.wait(&id).await?.exit_status.map(ExitStatus::from_raw);
        Ok(command_result(status))
    }
}

impl ProbeTarget for TaskContainer {
    fn clock(&self) -> &Clock {
        &self.agent.clock
    }

    fn run_command(&self, info: CommandInfo, timeout: Timeout) -> RunningProbe {
        let container = self.clone();
        Box::pin(async move {
            loop {
                match container.run_check(&info, &timeout).await {
                    Ok(result) => return result,
                    // The agent has restarted, or the task is ending. Neither is a result of the check.
                    Err(RejectedCall { status: NOT_FOUND, .. }) => container.agent.pause().await,
                    Err(rejected) => return ProbeResult::Failed(rejected.text),
                }
            }
        })
    }
}

/// Renders the configuration files of a task into the empty secrets that its container has for them.
fn fill_files(
    files: &protocol::task_files::TaskFiles,
    command: &CommandInfo,
    container: &mut wire::v1::ContainerInfo,
) -> Result<(), TaskFilesError> {
    for volume in &mut container.volumes {
        if let Some(file) = files.files.iter().find(|file| file.path == volume.container_path)
            && let Some(secret) = volume.source.as_mut().and_then(|source| source.secret.as_mut())
        {
            secret.value.get_or_insert_default().data = files.render(file, &command.environment.0)?.into();
        }
    }
    Ok(())
}

fn of_type(kind: Type) -> Call {
    Call { r#type: Some(kind.into()), ..Default::default() }
}
