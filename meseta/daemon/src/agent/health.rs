//! Flags for the program that checks the host.

use std::path::PathBuf;
use std::time::Duration;

use agent::edge::health::HealthProgram;
use agent::shell::AgentHandle;
use clap::Args;
use libactor::Clock;

use crate::flags::parsers::positive_duration;

/// Flags that select the health program.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Health")]
pub struct HealthFlags {
    /// Program that checks this host's health; the agent gets no new tasks while the check is failing (default:
    /// none).
    #[arg(long, value_name = "PATH")]
    health_program: Option<PathBuf>,
    /// How often to run the health program.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = positive_duration)]
    health_interval: Duration,
    /// How long the health program may run before it is killed and the check fails.
    #[arg(long, value_name = "DURATION", default_value = "1mins", value_parser = positive_duration)]
    health_timeout: Duration,
}

impl HealthFlags {
    /// Starts to run the health program, if there is one.
    pub fn start(&self, agent: &AgentHandle, clock: &Clock) {
        let Some(path) = self.health_program.clone() else { return };
        let program = HealthProgram { path, interval: self.health_interval, timeout: self.health_timeout };
        libactor::task::spawn_local(program.repeat(agent.clone(), clock.clone()));
    }
}
