//! The services that Meseta's own command line provides, so that Slurm's commands share its logins and sessions.

use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::Result;
use api::job_file::JobSpec;
use api::jobs::{Export, JobId, SubmitRequest};
use client::Client;
use protocol::CommandInfo;

/// A new state of a node, in Slurm's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// The node gets no further jobs, and its jobs continue.
    Drain,
    /// The node gets no further jobs, and its jobs are stopped.
    Down,
    /// The node gets jobs again.
    Resume,
}

/// A job that lasts only as long as this process.
pub struct ForegroundJob<'a> {
    /// The submission, without a lease.
    pub request: SubmitRequest,
    /// The time after which a job that still waits for resources is given up. Default: never.
    pub patience: Option<Duration>,
    /// Receives the job's number if the job has to wait.
    pub on_queued: &'a dyn Fn(u64),
}

/// The program around Slurm's commands. All errors are messages for the user.
pub trait Frontend {
    /// Returns a client with the user's cluster, login and team.
    fn connect(&self) -> Result<Client>;

    /// Returns the request for a job with the account, the directory and the environment of this process.
    fn submission(&self, job: JobSpec, export: &Export) -> Result<SubmitRequest>;

    /// Waits for the end of a job, and returns its exit status.
    fn wait(&self, client: &Client, job: &JobId) -> Result<ExitCode>;

    /// Runs a job with the standard streams and the signals of this process, and returns its exit status.
    fn run_attached(&self, client: &Client, job: ForegroundJob<'_>, has_terminal: bool) -> Result<ExitCode>;

    /// Holds the resources of a job while a command runs on this host, and returns the command's exit status.
    /// `command` receives the job's number as soon as the job runs.
    fn run_beside(
        &self,
        client: &Client,
        job: ForegroundJob<'_>,
        command: &dyn Fn(u64) -> Result<Command>,
    ) -> Result<ExitCode>;

    /// Runs a command in the first container of a job, with the standard streams and the signals of this process.
    fn enter(
        &self,
        client: &Client,
        job: &JobId,
        command: &CommandInfo,
        has_terminal: bool,
    ) -> Result<ExitCode>;

    /// Changes the agents with these host names.
    fn change_nodes(&self, client: &Client, hosts: &[String], change: NodeChange) -> Result<()>;
}
