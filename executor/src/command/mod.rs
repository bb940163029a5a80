//! The command executor: runs one command as one task.
//!
//! It reports TASK_STARTING and TASK_RUNNING after the launch. The exit of the command's first process determines the
//! terminal state:
//!
//! | cause | state | message |
//! |---|---|---|
//! | exit status 0 | TASK_FINISHED | `Command exited with status 0` |
//! | exit status N | TASK_FAILED | `Command exited with status N` |
//! | signal | TASK_FAILED | `Command terminated with signal Killed` |
//! | kill or shutdown | TASK_KILLED | as above |
//! | failed health check | TASK_KILLED, `healthy` false, REASON_TASK_HEALTH_CHECK_STATUS_UPDATED | the check, the number of failures and the last error, then as above |
//! | `max_completion_time` | TASK_FAILED, REASON_MAX_COMPLETION_TIME_REACHED | as above |
//! | launch failure | TASK_FAILED, REASON_COMMAND_EXECUTOR_FAILED | the error |
//!
//! A kill sends SIGTERM to the processes of the task, and SIGKILL when the grace period is over. No process of the task
//! is running when the terminal state is reported, not even one that has forked twice and left its session.
//!
//! While the task is running, further TASK_RUNNING updates report the results of its health check (`healthy`) and its
//! check (`check_status`).

mod client_input;
pub(crate) mod config_files;
mod credential_mask;
mod docker;
pub(crate) mod launch;
mod output_files;
pub(crate) mod runner;
pub(crate) mod setup;
mod spawner;
mod step_server;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::Arc;

use driver::{Calls, Outcome, seed, with_node};
use libactor::{Clock, Node};
use protocol::container::TaskRuntime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;
use tokio::task::LocalSet;

pub use launch::TaskOutput;

use crate::core::{Input, Session, SessionConfig};
use crate::edge::{self, Callbacks, Watchdog};
use crate::error::ExecutorFailure;
use crate::piped::{self, PipeEnd};
use crate::process::{self, AwaitedChildren, TaskScope};
use crate::serving::ServingReporter;
use crate::{ExecutorDriver, Status};
use launch::LaunchContext;
use runner::{DeferredUpdate, Runner};

/// The configuration of a command executor that shares its process with others, as in test clusters.
#[derive(Debug)]
pub struct CommandConfig {
    /// The configuration of the session, which an agent would pass in environment variables.
    pub session: SessionConfig,
    /// The environment of the task. Variables of the task itself override it.
    pub environment: Vec<(String, String)>,
    /// The working directory of the task.
    pub sandbox: PathBuf,
    /// The destination of the task's output.
    pub output: TaskOutput,
}

/// The handle of a running command executor. Clones refer to the same executor; dropping them has no effect.
#[derive(Clone, Debug)]
pub struct CommandExecutor {
    driver: ExecutorDriver,
    destroy: Arc<Notify>,
}

impl CommandExecutor {
    /// Waits until the executor has ended and all processes of its task have exited.
    pub async fn ended(&self) -> Status {
        self.driver.ended().await
    }

    /// Kills all processes of the task at once, and ends the executor without further updates.
    pub fn destroy(&self) {
        self.destroy.notify_one();
    }
}

/// Starts a command executor on a node. Call it on the node's thread.
///
/// The executor recognizes the processes of its task by their process group, their ancestors, and `MESOS_CONTAINER_ID`
/// in their environment. A process that changes all three escapes.
pub fn start(node: &Node, config: CommandConfig) -> CommandExecutor {
    let mark = ("MESOS_CONTAINER_ID".to_owned(), config.session.container_id.to_string());
    let scope = TaskScope::Marked(format!("{}={}", mark.0, mark.1));
    let environment = config
        .environment
        .into_iter()
        .chain([mark])
        .map(|(name, value)| (name.into(), value.into()))
        .collect();
    let context = LaunchContext {
        environment,
        sandbox: Some(config.sandbox),
        output: config.output,
        awaited: AwaitedChildren::default(),
        runtime: TaskRuntime::Host,
        spawner: None,
    };
    let transport = Transport::SharedNode(node.clone());
    let (executor, run) = prepare(transport, node.clock().clone(), config.session, context, scope);
    libactor::task::spawn_local(run);
    executor
}

/// The environment and the socket that the agent passes to the process of a command executor.
#[derive(Debug)]
pub struct ProcessContext {
    /// The environment of the process: the configuration of the session, and the environment of the task.
    pub environment: Vec<(String, String)>,
    /// A socket to the agent, for messages of [`libactor::pipe::VERSION`]. Without it, the executor connects to the
    /// agent's address.
    pub pipe: Option<UnixStream>,
    /// A socket to which a restarted agent connects, for executors that cannot reach the agent's address.
    pub listener: Option<UnixListener>,
    /// A socket to the process that starts the command as process 1, and the checks beside it.
    pub spawner: Option<UnixStream>,
}

impl ProcessContext {
    /// Returns the environment of this process, without a socket.
    pub fn current() -> Self {
        Self { environment: std::env::vars().collect(), pipe: None, listener: None, spawner: None }
    }
}

/// Runs a command executor as the only work of this process, and returns the exit status of the process. The task
/// inherits standard output and standard error.
#[allow(clippy::print_stderr, reason = "users look for errors in the sandbox's stderr")]
pub fn main(context: ProcessContext) -> u8 {
    match run(context) {
        Ok(()) => 0,
        Err(message) => {
            eprintln!("command executor failed: {message}");
            1
        }
    }
}

fn run(context: ProcessContext) -> Result<(), ExecutorFailure> {
    let ProcessContext { mut environment, pipe, listener, spawner } = context;
    let variable =
        |wanted: &str| environment.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.clone());
    let session = SessionConfig::from_variables(variable, seed())?;
    let runtime = variable(TaskRuntime::VARIABLE).map(|text| serde_json::from_str(&text)).transpose();
    let runtime = runtime.map_err(ExecutorFailure::TaskRuntime)?.unwrap_or_default();
    environment.retain(|(name, _)| name != TaskRuntime::VARIABLE);
    process::become_subreaper().map_err(ExecutorFailure::Subreaper)?;
    let environment = environment.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
    let awaited = AwaitedChildren::default();
    let context = LaunchContext {
        environment,
        sandbox: None,
        output: TaskOutput::Inherited,
        awaited: awaited.clone(),
        runtime,
        spawner,
    };
    let work = async {
        let orphans = awaited.reap_orphans();
        let transport = pipe.map_or(Transport::OwnNode, |pipe| Transport::Pipe(pipe, listener));
        let (executor, run) = prepare(transport, Clock::real(), session, context, TaskScope::AllDescendants);
        let signals = shut_down_on_signals(executor.driver.clone())?;
        tokio::select! {
            () = run => {}
            () = signals => {}
            Err(error) = orphans => return Err(ExecutorFailure::Orphans(error)),
        }
        executor.driver.error().map(ExecutorFailure::Session).map_or(Ok(()), Err)
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(ExecutorFailure::Runtime)?;
    let result = runtime.block_on(work);
    // The process exits now: the kernel releases everything faster than destructors do.
    std::mem::forget(runtime);
    result
}

/// Shuts the executor down on SIGTERM and SIGINT, as if the agent had requested it. The future never completes. SIGHUP is
/// ignored: operators send it to all processes of the program to reopen log files.
pub(crate) fn shut_down_on_signals(
    driver: ExecutorDriver,
) -> Result<impl Future<Output = ()>, ExecutorFailure> {
    let listen = |kind| signal(kind).map_err(ExecutorFailure::Signals);
    let mut term = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut hangup = listen(SignalKind::hangup())?;
    Ok(async move {
        loop {
            tokio::select! {
                _ = hangup.recv() => continue,
                _ = term.recv() => {}
                _ = interrupt.recv() => {}
            }
            driver.shut_down();
        }
    })
}

/// The connection between an executor and its agent.
pub(crate) enum Transport {
    /// A node that other actors use too.
    SharedNode(Node),
    /// A node of its own. The process belongs to the executor.
    OwnNode,
    /// The socket that the agent passed to the process, and the listener or a node when the socket is closed.
    Pipe(UnixStream, Option<UnixListener>),
}

/// Creates an executor, and the future that runs it until it has ended.
fn prepare(
    transport: Transport,
    clock: Clock,
    session: SessionConfig,
    context: LaunchContext,
    scope: TaskScope,
) -> (CommandExecutor, impl Future<Output = ()>) {
    let (driver, calls) = ExecutorDriver::without_thread();
    let handle = driver.handle().clone();
    handle.start();
    let destroy = Arc::new(Notify::new());
    let (callbacks, receiver) = Callbacks::channel(handle.clone());
    let runner = Runner {
        driver: driver.clone(),
        callbacks: receiver,
        destroy: destroy.clone(),
        clock: clock.clone(),
        context: Arc::new(context),
        scope,
        shutdown_grace: session.shutdown_grace,
        reports_killing: false,
        deferred: DeferredUpdate::default(),
        serving: ServingReporter::default(),
    };
    let watchdog = match transport {
        Transport::SharedNode(_) => Watchdog::Disabled,
        Transport::OwnNode | Transport::Pipe(..) => Watchdog::Enabled,
    };
    let run = async move {
        let session = run_session(transport, &clock, Session::new(session), callbacks, watchdog, calls);
        let (outcome, ()) = tokio::join!(session, Box::pin(runner.run()));
        handle.terminate(outcome);
    };
    (CommandExecutor { driver, destroy }, run)
}

/// Runs a session until it is over.
pub(crate) async fn run_session(
    transport: Transport,
    clock: &Clock,
    session: Session,
    callbacks: Callbacks,
    watchdog: Watchdog,
    mut calls: Calls<Input>,
) -> Outcome {
    let (session, first) = match transport {
        Transport::SharedNode(node) => {
            let run = edge::run_session(&node, session, Input::Start, callbacks, watchdog, &mut calls);
            return Box::pin(run).await;
        }
        Transport::OwnNode => (session, Input::Start),
        Transport::Pipe(stream, listener) => {
            match piped::run_session(stream, listener, session, &callbacks, watchdog, clock, &mut calls).await
            {
                Err(error) => return Outcome::aborted(format!("cannot poll the agent's socket: {error}")),
                Ok(PipeEnd::Terminated(outcome)) => return outcome,
                Ok(PipeEnd::Disconnected(session)) => {
                    let pid = session.config().agent.clone();
                    (*session, Input::Exited { pid })
                }
            }
        }
    };
    let on_node = with_node(edge::node_config(session.config()), async |node| {
        edge::run_session(node, session, first, callbacks, watchdog, &mut calls).await
    });
    // Boxed, because most executors never get here, and should not need the stack for it.
    Box::pin(LocalSet::new().run_until(on_node)).await
}

/// Environment variables, as `std::process` takes them.
type Variables = Vec<(OsString, OsString)>;
