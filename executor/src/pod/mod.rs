//! The default executor: runs task groups (pods), each task in a container that is nested in the executor's own.
//!
//! | module | purpose |
//! |---|---|
//! | `group` | decides when the tasks of a group start and stop, and which states they report, as plain data |
//! | `runner` | runs the groups of an executor with the clock, the session and the containers |
//! | `container` | launches, checks, signals and awaits the container of one task |
//! | `client` | calls of the agent's API |
//!
//! The executor starts no process itself. It exits when its last group has ended, as in Mesos.

mod client;
mod container;
mod group;
mod runner;
#[cfg(test)]
mod tests;

use std::os::fd::OwnedFd;
use std::sync::Arc;

use driver::seed;
use libactor::Clock;

use crate::ExecutorDriver;
use crate::command::{ProcessContext, Transport, run_session, shut_down_on_signals};
use crate::core::{Session, SessionConfig};
use crate::edge::{Callbacks, Watchdog};
use crate::error::ExecutorFailure;
use client::AgentClient;
use runner::PodRunner;

/// Variables of the executor that its tasks do not inherit.
const OWN_VARIABLES: [&str; 6] = [
    "PATH",
    "HOME",
    "MESOS_DIRECTORY",
    "MESOS_SANDBOX",
    "MESOS_CONTAINER_ID",
    "MESOS_EXECUTOR_AUTHENTICATION_TOKEN",
];

/// Runs a default executor as the only work of this process, and returns the exit status of the process.
/// `agent_directory` contains the agent's [socket](protocol::pod::EXECUTOR_SOCKET).
#[allow(clippy::print_stderr, reason = "users look for errors in the sandbox's stderr")]
pub fn main(context: ProcessContext, agent_directory: OwnedFd) -> u8 {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    // The process exits afterwards: the kernel releases everything faster than destructors do.
    let runtime = runtime.map(std::mem::ManuallyDrop::new).map_err(ExecutorFailure::Runtime);
    match runtime.and_then(|runtime| runtime.block_on(Box::pin(run(context, agent_directory)))) {
        Ok(()) => 0,
        Err(message) => {
            eprintln!("default executor failed: {message}");
            1
        }
    }
}

async fn run(context: ProcessContext, agent_directory: OwnedFd) -> Result<(), ExecutorFailure> {
    let ProcessContext { mut environment, pipe, listener, .. } = context;
    let variable =
        |wanted: &str| environment.iter().rfind(|(name, _)| name == wanted).map(|(_, value)| value.clone());
    let config = SessionConfig::from_variables(variable, seed())?;
    environment.retain(|(name, _)| !OWN_VARIABLES.contains(&name.as_str()));

    let clock = Clock::real();
    let (driver, calls) = ExecutorDriver::without_thread();
    driver.handle().start();
    let (callbacks, receiver) = Callbacks::channel(driver.handle().clone());
    let agent = Arc::new(AgentClient::new(agent_directory, clock.clone()));
    let runner = PodRunner::new(driver.clone(), agent, &config, environment);
    let transport = pipe.map_or(Transport::OwnNode, |pipe| Transport::Pipe(pipe, listener));
    let session = run_session(transport, &clock, Session::new(config), callbacks, Watchdog::Enabled, calls);
    let signals = shut_down_on_signals(driver.clone())?;
    // As the first process of a PID namespace, the executor adopts the orphans of tasks that share it.
    if std::process::id() == 1 {
        libactor::task::spawn(crate::process::AwaitedChildren::default().reap_orphans());
    }
    libactor::task::spawn(runner.run(receiver));
    tokio::select! {
        outcome = session => driver.handle().terminate(outcome),
        () = signals => {}
    }
    driver.error().map(ExecutorFailure::Session).map_or(Ok(()), Err)
}
