//! The behavior of the commands of generated jobs, and the record that each run leaves.

use std::fmt;
use std::time::Duration;

use protocol::TaskId;
use serde::{Deserialize, Serialize};

use crate::HostNumber;

/// The variable that contains the [`Program`] of a container, in JSON.
pub const PROGRAM_VARIABLE: &str = "PROGRAM";
/// The variable in which a service gets its secret.
pub const SECRET_VARIABLE: &str = "PASSWORD";

/// The purpose of a program within its job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ProgramPart {
    /// The job's own command.
    #[default]
    Main,
    /// The task before an update.
    Migration,
    /// A sidecar or an init container.
    Companion,
}

/// The behavior of a command.
///
/// Every program writes half of its result file at its start, and the rest when its work is done. It appends one row to
/// its volume. The ranks of a gang work only while they are connected, and exit with 1 if their peer goes away. In a job
/// with steps, the script then continues with its next line, and exits with 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// The name of the job.
    pub job: String,
    /// Distinguishes the programs that are submitted under this name, from 1 on.
    pub release: u32,
    /// The purpose within the job.
    pub part: ProgramPart,
    /// The duration of the work. Without one, the program runs until it is stopped.
    pub work: Option<Duration>,
    /// The time that rank 1 of a gang needs after the common work, on its own, to complete its result.
    pub rank_1_delay: Duration,
    /// The exit status after the work, for the first element of an array. All others exit with 0.
    pub exit_status: i32,
    /// The time between SIGTERM and the exit. Connections close at once.
    pub time_to_stop: Duration,
    /// The host that lacks a directory, so that the program exits with 1 there.
    pub unfit_host: Option<HostNumber>,
}

/// The settings that a service has read. Both numbers rise with each change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The edition of its file, which contains this type in JSON; 0 without a file.
    pub text: u32,
    /// The value of its secret; 0 without a secret.
    pub secret: u32,
}

/// The settings that a program has read at its start, or after a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoadedConfiguration {
    /// The time of the reading.
    pub at: Duration,
    /// The settings at that time.
    pub content: Configuration,
}

/// The true reason for the end of a program, whatever the cluster reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// The work is done, with any exit status.
    Completed,
    /// The program has started on its [unfit host](Program::unfit_host).
    UnfitHost,
    /// Another rank has gone away.
    PeerLost,
    /// The workload has made the program crash.
    Crashed,
    /// The program has exited after SIGTERM.
    Stopped,
    /// The program was killed, or its host has lost power.
    Vanished,
}

/// The end of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProgramEnd {
    /// The time of the exit.
    pub at: Duration,
    /// The reason for the exit.
    pub how: Ending,
}

/// One execution of a program. Its times are those of [`Testbed::now`](crate::Testbed::now).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramRun {
    /// The behavior of the command.
    pub program: Program,
    /// The ID of its task.
    pub task: TaskId,
    /// The value of `MESETA_JOB`, which includes the number of a scheduled run.
    pub run_name: String,
    /// The value of `MESETA_SCHEDULED_AT`, in a run of a scheduled job.
    pub scheduled_at: Option<String>,
    /// The index in an array, or the number of an instance.
    pub element: u32,
    /// The rank in a gang, or else 0.
    pub rank: u32,
    /// The value of `MESETA_ATTEMPT`.
    pub retries_used: u32,
    /// The host of the process.
    pub host: HostNumber,
    /// The time of the start.
    pub started_at: Duration,
    /// Absent while the program runs.
    pub end: Option<ProgramEnd>,
    /// The time from which the program was suspended, if it has not run since.
    pub paused_at: Option<Duration>,
    /// Number of rows that its volume had at the start, if it has a volume.
    pub rows_found: Option<u32>,
    /// The settings that it has read, the oldest first.
    pub loads: Vec<LoadedConfiguration>,
}

impl ProgramRun {
    /// Reports whether the run has ended for this reason.
    pub fn has_ended(&self, how: Ending) -> bool {
        self.end.is_some_and(|end| end.how == how)
    }

    pub(crate) fn ended_at(&self) -> Duration {
        self.end.map_or(Duration::MAX, |end| end.at)
    }

    pub(crate) fn runs_at(&self, time: Duration) -> bool {
        (self.started_at..self.ended_at()).contains(&time)
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.started_at < other.ended_at() && other.started_at < self.ended_at()
    }
}

impl fmt::Display for ProgramRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { run_name, element, rank, host, program, .. } = self;
        let start = self.started_at.as_secs();
        write!(f, "{run_name}[{element}.{rank}] (release {}, on {host} since {start} s)", program.release)
    }
}
