//! The interface between a trial and its cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use api::jobs::{AgentNotices, JobDetails, TaskReport};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Ending, ProgramRun};

/// The resources of each agent: enough for two batch tasks beside all services.
pub const AGENT_RESOURCES: &str = "cpus:16;mem:16384;disk:4096;ports:[31000-31099]";

/// One of the hosts with an agent. It is displayed as its host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostNumber(pub u8);

impl HostNumber {
    /// The hosts of every cluster.
    pub const ALL: [Self; 3] = [Self(1), Self(2), Self(3)];
}

impl fmt::Display for HostNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "h{}", self.0)
    }
}

/// The reason why a request has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestFailure {
    /// The request may have had its effect or not.
    #[error("no leader has responded")]
    Unavailable,
    /// The job does not exist.
    #[error("not found")]
    NotFound,
    /// The cluster has refused the request with this message.
    #[error("refused: {0}")]
    Refused(String),
}

/// A change of a cluster from outside the API of jobs. It can be repeated after a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intervention {
    /// Kill the agent's process, but not its tasks.
    KillAgent(HostNumber),
    /// Start the agent again.
    StartAgent(HostNumber),
    /// End all processes of a host, without closing their connections.
    PowerOff(HostNumber),
    /// Boot the host again.
    PowerOn(HostNumber),
    /// Drop all packets from and to a host.
    Disconnect(HostNumber),
    /// Deliver its packets again.
    Reconnect(HostNumber),
    /// Let every launch on an agent fail.
    BreakAgent(HostNumber),
    /// Let its launches succeed again.
    RepairAgent(HostNumber),
    /// Let every launch on an agent hang until its deadline.
    HangLaunches(HostNumber),
    /// Let its launches continue.
    ResumeLaunches(HostNumber),
    /// Let all hosts deny that the users exist.
    StopDirectory,
    /// Let the hosts find the users again.
    StartDirectory,
    /// Run `meseta host drain`.
    Drain(HostNumber),
    /// Repeat that command with `--max_grace_period=1secs`, for services that have no other host.
    ForceDrain(HostNumber),
    /// Run `meseta host reactivate` if the agent is deactivated or in quarantine.
    Reactivate(HostNumber),
    /// Run `meseta host gone` for a host without power, and erase the agent's disk.
    MarkGone(HostNumber),
    /// Transfer the leadership to the master of a host.
    MoveLeader(HostNumber),
    /// Kill the leading master, and start it again.
    RestartLeader,
    /// Make a backup of the cluster.
    BackUp,
    /// Replace all masters with `meseta cluster master recover` from the last backup.
    RestoreBackup,
    /// Stop the masters, copy their work directories, and start them again.
    CopyMasters,
    /// Restart the masters with the last copies.
    RestoreCopies,
    /// Restart the masters with empty work directories, and let the agents trust them.
    EraseMasters,
    /// Restart the masters with a new authority, which cannot read the stored secrets.
    EraseKeys,
    /// Run `meseta cluster recovery confirm`.
    ConfirmRecovery,
    /// Run `meseta secret set`.
    SetSecret {
        /// The name of the secret.
        name: String,
        /// Its value, to be stored as decimal text.
        value: u32,
    },
    /// Let one running instance of the service with this name exit with 1.
    CrashService(String),
}

/// The file that `meseta job results` has copied from one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ResultFile {
    /// The index in the array, or else 0.
    pub element: u32,
    /// The rank in the gang, or else 0.
    pub rank: u32,
    /// Whether the program has written the whole file.
    pub is_complete: bool,
}

/// Returns the attempts whose sandboxes `meseta job results` reads.
pub fn chosen_attempts(job: &JobDetails) -> Vec<&TaskReport> {
    let mut attempts = BTreeMap::new();
    for task in job.tasks.iter().filter(|task| !task.earlier && !task.superseded) {
        attempts.entry([task.index, task.rank]).or_insert(task);
    }
    attempts.into_values().collect()
}

/// Returns the files that the [chosen attempts](chosen_attempts) have written, according to the record of their runs.
pub fn recorded_results(job: &JobDetails, runs: &[ProgramRun]) -> Vec<ResultFile> {
    let attempts = chosen_attempts(job);
    let chosen = runs.iter().filter(|run| attempts.iter().any(|task| task.id == run.task));
    let file = |run: &ProgramRun| ResultFile {
        element: run.element,
        rank: run.rank,
        is_complete: run.has_ended(Ending::Completed),
    };
    chosen.map(file).collect()
}

/// A running cluster with default settings, whose tasks execute [`Program`](crate::Program)s.
/// Requests come from an administrator, and return within a few seconds.
pub trait Testbed {
    /// Returns the time since the start of the cluster.
    fn now(&self) -> Duration;

    /// Returns the time of the cluster's clocks, since the Unix epoch.
    fn unix_time(&self) -> Duration;

    /// Lets some time pass.
    fn wait(&mut self, time: Duration);

    /// Sends a request to the API of jobs.
    fn post(&mut self, path: &'static str, body: Value) -> Result<(), RequestFailure>;

    /// Returns the data of `meseta status JOB`.
    fn status(&self, job: &str) -> Result<JobDetails, RequestFailure>;

    /// Returns the files that `meseta job results` copies.
    fn results(&self, job: &JobDetails) -> Vec<ResultFile>;

    /// Changes the cluster.
    fn intervene(&mut self, intervention: &Intervention) -> Result<(), RequestFailure>;

    /// Returns the host of the leading master, if that host has an agent too.
    fn leader(&self) -> Option<HostNumber>;

    /// Reports whether the agents of all hosts are connected to a leader.
    fn has_all_agents(&self) -> bool;

    /// Returns the conditions and the outages from which `meseta doctor` makes its findings.
    fn notices(&self) -> Result<AgentNotices, RequestFailure>;

    /// Returns the times at which launches have met a stopped directory or a hanging host.
    fn hindered_launches(&self) -> Vec<Duration> {
        Vec::new()
    }

    /// Returns all runs so far, in the order of their starts.
    fn runs(&self) -> Vec<ProgramRun>;
}
