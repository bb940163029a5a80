//! Launches a container of a pod through the agent, and relays the messages of its supervisor.
//!
//! The supervisor gets one end of a socket with the launch, so signals and checks continue while the agent restarts.
//! The end of a task waits for the agent, which releases its container.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;

use libactor::Clock;
use linux::task_dir::{Create, TaskDir};
use protocol::pod::MemberLaunch;
use protocol::wire::convert;
use protocol::wire::v1::agent::call::LaunchContainer;
use protocol::{ContainerId, TaskInfo};

use super::client::AgentClient;
use crate::container::end::CommandEnd;
use crate::container::link::{CommandEvent, CommandOrder, ExecutorLink, LinkSocket};
use crate::error::LaunchFailure;
use crate::limits::{OUTPUT_FILE_TIMEOUT, SUPERVISOR_KILL_TIMEOUT};

/// Variables of the executor that its tasks do not inherit.
const OWN_VARIABLES: [&str; 5] =
    ["HOME", "MESOS_DIRECTORY", "MESOS_SANDBOX", "MESOS_CONTAINER_ID", "MESOS_EXECUTOR_AUTHENTICATION_TOKEN"];

/// The container of a default executor, in which the containers of its tasks are nested.
pub(super) struct PodSite {
    agent: AgentClient,
    clock: Clock,
    /// Variables that all tasks inherit.
    environment: Vec<(String, String)>,
}

impl PodSite {
    pub(super) fn new(
        agent_directory: OwnedFd,
        mut environment: Vec<(String, String)>,
        clock: Clock,
    ) -> Self {
        environment.retain(|(name, _)| !OWN_VARIABLES.contains(&name.as_str()));
        Self { agent: AgentClient::new(agent_directory, clock.clone()), clock, environment }
    }

    pub(super) fn container(self: &Arc<Self>, id: ContainerId) -> NestedContainer {
        NestedContainer { id, pod: self.clone() }
    }
}

pub(super) struct NestedContainer {
    id: ContainerId,
    pod: Arc<PodSite>,
}

impl NestedContainer {
    /// Runs a task until the agent has removed its container, or the executor has abandoned it.
    pub(super) async fn run(self, task: Box<TaskInfo>, mut link: impl ExecutorLink) {
        if let Some(last) = Box::pin(self.supervise(*task, &mut link)).await {
            link.report(last).await;
        }
    }

    /// Returns the last event of the task.
    async fn supervise(&self, task: TaskInfo, link: &mut impl ExecutorLink) -> Option<CommandEvent> {
        let mut is_stopped = false;
        let mut is_paused = false;
        let interrupt = async {
            // Before the start, every other order is a stop. The agent may receive the kill before the launch.
            is_stopped = loop {
                match link.next_order().await {
                    Some(CommandOrder::Pause) => is_paused = true,
                    Some(CommandOrder::Continue) => is_paused = false,
                    other => break other.is_some(),
                }
            };
            if is_stopped {
                unless_abandoned(link, self.pod.agent.kill_repeatedly(&self.id)).await;
            }
        };
        let launched = tokio::select! {
            launched = self.launch(&task) => launched,
            () = interrupt => return None,
        };
        if is_paused && !is_stopped && launched.is_ok() {
            is_stopped = !matches!(link.next_order().await?, CommandOrder::Continue);
        }
        let reported = match launched {
            Err(LaunchFailure::Rejected { message, cause }) => {
                return Some(CommandEvent::NotStarted { message, cause });
            }
            Err(error) => return Some(CommandEvent::NotStarted { message: error.to_string(), cause: None }),
            Ok(socket) if is_stopped => {
                // The supervisor exits when its socket is closed.
                drop(socket);
                Some(CommandEvent::NotStarted { message: "the task was stopped".to_owned(), cause: None })
            }
            Ok(mut socket) => {
                let setup = task.execution.setup.as_ref();
                let has_files = setup.is_some_and(|setup| setup.stdout.is_some() || setup.stderr.is_some());
                socket.queue(&TaskInfo { executor: None, ..task });
                self.relay(socket, link, has_files).await
            }
        };
        unless_abandoned(link, self.wait(reported)).await
    }

    /// Launches the container, whose supervisor then waits for its task.
    async fn launch(&self, task: &TaskInfo) -> Result<LinkSocket, LaunchFailure> {
        task.check_secret_values()?;
        self.link_sandbox(task).map_err(LaunchFailure::LinkSandbox)?;
        let mut command = task.command.clone().ok_or(LaunchFailure::NoCommand)?;
        if protocol::container::retains_image_user(&command) {
            command.user = None;
        }
        let mut environment = self.pod.environment.clone();
        environment.push(("MESOS_TASK_NAME".to_owned(), task.name.clone()));
        let member =
            MemberLaunch { task_id: task.task_id.clone(), needs: task.needs.of_member(), environment };
        let call = LaunchContainer {
            container_id: (&self.id).into(),
            command: Some(convert::command_to_wire(&command)),
            resources: convert::resources_to_wire(&task.resources, None, true),
            container: task.details().container,
            limits: task.limits.to_wire(),
        };
        let (own, remote) = UnixStream::pair().map_err(LaunchFailure::Socket)?;
        let socket = LinkSocket::new(own).map_err(LaunchFailure::Socket)?;
        self.pod.agent.launch(call, &member, remote.as_fd()).await?;
        Ok(socket)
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

    /// Passes orders and events on until the supervisor exits or ignores a kill. Holds back its last event, and returns it.
    async fn relay(
        &self,
        mut socket: LinkSocket,
        link: &mut impl ExecutorLink,
        has_output_files: bool,
    ) -> Option<CommandEvent> {
        let clock = &self.pod.clock;
        let mut last = None;
        let mut deadline: Option<libactor::Time> = None;
        loop {
            tokio::select! {
                event = socket.next() => match event {
                    Some(event @ (CommandEvent::NotStarted { .. } | CommandEvent::Ended(_))) => return Some(event),
                    Some(CommandEvent::Exited { wait_status }) if last.is_none() => {
                        last = Some(CommandEvent::Ended(Box::new(CommandEnd::unconfirmed(wait_status.clone()))));
                        if has_output_files || deadline.is_none() {
                            // The supervisor reads no orders while it completes the files.
                            deadline = Some(clock.now() + OUTPUT_FILE_TIMEOUT + SUPERVISOR_KILL_TIMEOUT);
                        }
                        link.report(CommandEvent::Exited { wait_status }).await;
                    }
                    Some(event) => link.report(event).await,
                    None => return last,
                },
                order = link.next_order() => {
                    let order = order?;
                    let completes_files = has_output_files && last.is_some();
                    if matches!(order, CommandOrder::Kill) && !completes_files {
                        deadline = deadline.into_iter().chain([clock.now() + SUPERVISOR_KILL_TIMEOUT]).min();
                    }
                    socket.queue(&order);
                }
                () = clock.sleep_until_some(deadline) => return last,
            }
        }
    }

    /// Waits until the agent has released the volumes and cgroups of the container, and completes its last event.
    async fn wait(&self, reported: Option<CommandEvent>) -> CommandEvent {
        // The task has the rights of its supervisor, and may have stopped it.
        let enforce_end = async {
            self.pod.clock.sleep(SUPERVISOR_KILL_TIMEOUT).await;
            self.pod.agent.kill_repeatedly(&self.id).await
        };
        let result = tokio::select! {
            result = self.pod.agent.wait(&self.id) => result,
            never = enforce_end => match never {},
        };
        let message = result.message.unwrap_or_else(|| "its status is unknown".to_owned());
        let mut end = match reported {
            // Only the agent may blame the cluster.
            Some(CommandEvent::NotStarted { message, .. }) => {
                return CommandEvent::NotStarted { message, cause: None };
            }
            Some(CommandEvent::Ended(end)) => end,
            _ => Box::new(CommandEnd::new(result.wait_status.ok_or(message))),
        };
        end.limitation = result.limitation;
        CommandEvent::Ended(end)
    }
}

/// Ignores orders while it waits for a result. Returns `None` if the executor abandons the container first.
async fn unless_abandoned<T>(link: &mut impl ExecutorLink, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        result = work => Some(result),
        () = async { while link.next_order().await.is_some() {} } => None,
    }
}

#[cfg(test)]
mod tests {
    use protocol::{Source, TaskState, TaskStatus};

    use super::*;

    /// An executor that orders a kill when the command has exited.
    struct LateKill(Option<CommandOrder>);

    impl ExecutorLink for LateKill {
        async fn next_order(&mut self) -> Option<CommandOrder> {
            if self.0.is_none() {
                std::future::pending::<()>().await;
            }
            self.0.take()
        }

        async fn report(&mut self, _: CommandEvent) {
            self.0 = Some(CommandOrder::Kill);
        }
    }

    #[tokio::test]
    async fn containers_of_a_pod_inherit_the_path_but_not_the_home() {
        let variables = ["PATH", "HOME"].map(|name| (name.to_owned(), "/opt/site".to_owned()));
        let pod = PodSite::new(tempfile::tempfile().unwrap().into(), variables.to_vec(), Clock::real());
        assert_eq!(pod.environment, variables[..1]);
    }

    #[tokio::test]
    async fn kill_after_the_exit_leaves_time_for_the_output_files() {
        for (has_files, delay, exit_status) in [
            (true, OUTPUT_FILE_TIMEOUT, 0),
            (true, OUTPUT_FILE_TIMEOUT * 2, 74),
            (false, SUPERVISOR_KILL_TIMEOUT, 74),
        ] {
            let clock = Clock::manual(Clock::real().now());
            let pod = Arc::new(PodSite::new(tempfile::tempfile().unwrap().into(), Vec::new(), clock.clone()));
            let container = pod.container("pod.a".into());
            let (own, remote) = UnixStream::pair().unwrap();
            let mut remote = LinkSocket::new(remote).unwrap();
            let supervisor = async {
                remote.queue(&CommandEvent::Exited { wait_status: Ok(0) });
                assert!(matches!(remote.next().await, Some(CommandOrder::Kill)));
                clock.advance(delay);
                tokio::task::yield_now().await;
                if exit_status == 0 {
                    remote.queue(&CommandEvent::Ended(Box::new(CommandEnd::new(Ok(0)))));
                    remote.flush().await;
                }
            };
            let mut link = LateKill(None);
            let (last, ()) = tokio::join!(
                container.relay(LinkSocket::new(own).unwrap(), &mut link, has_files),
                supervisor
            );
            let Some(CommandEvent::Ended(end)) = last else { panic!("{last:?}") };
            let running = TaskStatus::new("a".into(), TaskState::Running, Source::Executor);
            assert_eq!(end.terminal_status(running, None).exit_status, Some(exit_status));
        }
    }
}
