//! Finds the container of a running task, and starts sessions in it.

use api::tasks::FoundTask;
use clap::{Args, ValueEnum};
use client::session::{OpenConsole, RemoteConsole, RemoteStreams, Tunnel, call_of};
use client::{Client, ClientError, ContainerEndpoint};
use protocol::interactive::SessionTool;
use protocol::wire::v1;
use protocol::wire::v1::agent::Call;
use protocol::wire::v1::agent::call::{self, Type};
use protocol::{CommandInfo, TaskState};

use super::lookup::{FrameworkArg, NamedTasks, is_active, short_state};
use super::scheduler::SchedulerArgs;
use crate::exit::{ExitError, not_found};

/// Exit status if the command cannot be started. Source: POSIX shells.
const NOT_STARTED: u8 = 127;
/// Maximum number of further lookups, half a second apart, until the master knows the container of a new task.
const CONTAINER_LOOKUPS: usize = 20;

/// The flags that select a task of a job, and the way to it.
#[derive(Clone, Debug, Args)]
pub(super) struct ContainerFlags {
    /// Node of a job that has several, counted from 0 (default: 0)
    #[arg(long, value_name = "N")]
    pub(super) rank: Option<u32>,
    #[command(flatten)]
    framework: FrameworkArg,
    /// How to connect (default: directly to the agent, falling back to the master)
    #[arg(long, value_enum)]
    via: Option<Via>,
    #[command(flatten)]
    connection: SchedulerArgs,
}

/// The server that a session connects to.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Via {
    Agent,
    Master,
}

impl ContainerFlags {
    /// Connects to the running task that a name stands for.
    pub(super) fn reach(&self, name: &str) -> anyhow::Result<ReachedContainer> {
        let client = self.connection.connect()?;
        let tasks = NamedTasks::find(&client, name, self.framework.framework.as_deref())?;
        ReachedContainer::of(&client, &tasks.of_rank(self.rank)?.task, self.via)
    }

    /// Finds the present way to the same task. Returns `None` if the task has ended.
    pub(super) fn reach_again(&self, known: &ReachedContainer) -> anyhow::Result<Option<ReachedContainer>> {
        let ReachedContainer { client, task, .. } = known;
        let tasks = NamedTasks::find(client, task.id.as_str(), Some(task.framework_id.as_str()))?;
        let entry = tasks.only()?;
        entry.is_active().then(|| ReachedContainer::of(client, &entry.task, self.via)).transpose()
    }
}

/// A running task, and the way to its container.
#[derive(Clone)]
pub(super) struct ReachedContainer {
    pub(super) client: Client,
    pub(super) task: FoundTask,
    endpoint: ContainerEndpoint,
    id: v1::ContainerId,
}

impl ReachedContainer {
    /// Connects to the first task of a job.
    pub(super) fn of_job(client: &Client, job: &api::jobs::JobId) -> anyhow::Result<Self> {
        let tasks = NamedTasks::find(client, &job.to_string(), None)?;
        Self::of(client, &tasks.of_rank(None)?.task, None)
    }

    pub(super) fn of(client: &Client, task: &FoundTask, via: Option<Via>) -> anyhow::Result<Self> {
        let task = with_container(task.clone(), || {
            client.pause();
            let tasks = NamedTasks::find(client, task.id.as_str(), Some(task.framework_id.as_str()))?;
            Ok(tasks.only()?.task.clone())
        })?;
        let not_running = || {
            not_found(format!(
                "task {0} is not running: its state is {1}; see 'meseta logs {0}'",
                task.id,
                short_state(task.state)
            ))
        };
        let running = task.container_id.as_ref().filter(|_| is_active(task.state));
        let id: v1::ContainerId = running.ok_or_else(not_running)?.into();
        let address = task.agent_address.as_ref().ok_or_else(not_running)?;
        let direct = || ContainerEndpoint::direct(client, address, &task.agent_id, &id.clone().into());
        let through_master = || ContainerEndpoint::through_master(client, &task.agent_id);
        let endpoint = match via {
            Some(Via::Master) => through_master()?,
            Some(Via::Agent) => match direct() {
                Err(error) if error.is_denied() && client.log_in_at(std::slice::from_ref(address)) => {
                    direct()?
                }
                result => result?,
            },
            None => direct().or_else(|_| through_master())?,
        };
        Ok(Self { client: client.clone(), task, endpoint, id })
    }

    /// Connects to the output of the task itself.
    pub(super) fn attach(&self) -> anyhow::Result<OpenConsole> {
        let attach_container_output = Some(call::AttachContainerOutput { container_id: self.id.clone() });
        let output =
            self.endpoint.call(&Call { attach_container_output, ..call_of(Type::AttachContainerOutput) })?;
        let console = RemoteConsole {
            endpoint: self.endpoint.clone(),
            container_id: self.id.clone(),
            has_input: false,
            has_terminal: true,
            is_session: false,
        };
        Ok(OpenConsole { console, output: Box::new(output) })
    }

    /// Starts a command in the container. The command ends with the connection.
    pub(super) fn launch(
        &self,
        command: &CommandInfo,
        tty_info: Option<v1::TtyInfo>,
    ) -> anyhow::Result<OpenConsole> {
        self.endpoint.launch(self.id.clone(), command, tty_info).map_err(|error| launch_error(error, command))
    }

    /// Starts a command like [`Self::launch`], but does not block.
    pub(super) async fn spawn(
        &self,
        command: CommandInfo,
        tty_info: Option<v1::TtyInfo>,
    ) -> anyhow::Result<RemoteStreams> {
        let container = self.clone();
        let open = tokio::task::spawn_blocking(move || container.launch(&command, tty_info)).await??;
        Ok(open.into_streams()?)
    }

    /// Runs a tool that connects, and waits until it has succeeded.
    pub(super) async fn open_tunnel(&self, tool: &SessionTool) -> anyhow::Result<Tunnel> {
        Ok(Tunnel::open(self.spawn(tool.to_command(), None).await?).await?)
    }
}

fn launch_error(error: ClientError, command: &CommandInfo) -> anyhow::Error {
    if error.is_not_found() || error.is_denied() || error.is_unreachable() {
        return error.into();
    }
    let is_tool = SessionTool::of(&command.command).is_some();
    let advice = if is_tool { "; if the agent belongs to Apache Mesos, use 'meseta exec'" } else { "" };
    ExitError::new(NOT_STARTED, format!("{error}{advice}")).into()
}

/// Repeats a lookup while a task is starting. Its state can be known before the status that names its container.
fn with_container(
    mut task: FoundTask,
    look_up: impl Fn() -> anyhow::Result<FoundTask>,
) -> anyhow::Result<FoundTask> {
    for _ in 0..CONTAINER_LOOKUPS {
        let expects_container =
            matches!(task.state, TaskState::Staging | TaskState::Starting | TaskState::Running);
        if task.container_id.is_some() || !expects_container {
            return Ok(task);
        }
        task = look_up()?;
    }
    if task.container_id.is_none() && task.state == TaskState::Running {
        return Err(not_found(format!(
            "the master does not know the container of task {} yet; try again",
            task.id
        )));
    }
    Ok(task)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tasks::lookup::tests::named;

    #[test]
    fn running_task_is_looked_up_until_its_container_is_known() {
        let early = named("a", "a:0:running").all.remove(0).task;
        let id = v1::ContainerId { value: "c".to_owned(), parent: None };
        let complete = FoundTask { container_id: Some((&id).into()), ..early.clone() };
        assert!(with_container(early.clone(), || Ok(complete.clone())).unwrap().container_id.is_some());
        assert!(with_container(early.clone(), || Ok(early.clone())).is_err());
    }
}
