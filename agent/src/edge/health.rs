//! Runs the health program at intervals, and passes its results to the machine.

use std::path::PathBuf;
use std::time::Duration;

use agent_base::host::health_program::{self, HealthError};
use libactor::Clock;

use crate::core::Input;
use crate::shell::AgentHandle;

/// A program of the operator that fails while the host should get no tasks.
#[derive(Clone, Debug)]
pub struct HealthProgram {
    /// The executable file.
    pub path: PathBuf,
    /// Time between the end of a run and the next one.
    pub interval: Duration,
    /// Time after which a run counts as failed.
    pub timeout: Duration,
}

impl HealthProgram {
    /// Runs the program until the agent terminates. The agent accepts no tasks before the first success.
    pub async fn repeat(self, agent: AgentHandle, clock: Clock) {
        report(&agent, Some("the first run of the health program has not ended".to_owned())).await;
        loop {
            let path = self.path.clone();
            let timeout = self.timeout;
            let mut run = tokio::task::spawn_blocking(move || health_program::run(&path, timeout));
            let joined = tokio::select! {
                joined = &mut run => joined,
                // A program that waits for a dead file server may survive its kill. No further one starts meanwhile.
                () = clock.sleep(timeout) => {
                    report(&agent, Some(HealthError::TimedOut(timeout).to_string())).await;
                    run.await
                }
            };
            let result = joined.unwrap_or_else(|error| Err(HealthError::Io(error.into())));
            report(&agent, result.err().map(|error| error.to_string())).await;
            tokio::select! {
                () = clock.sleep(self.interval) => {}
                _ = agent.exited() => return,
            }
        }
    }
}

async fn report(agent: &AgentHandle, problem: Option<String>) {
    // An error means that the agent has terminated.
    let _ = agent.shell.feed(Input::HealthChecked { problem }).await;
}
