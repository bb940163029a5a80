//! The signals that clients send to jobs.

use std::str::FromStr;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::job_file::ValueError;

/// The signals that a client can send to the tasks of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum TaskSignal {
    /// Reports a closed terminal, or asks a server to reload.
    #[serde(rename = "SIGHUP")]
    Hangup,
    /// Interrupts a program, as Ctrl-C does.
    #[serde(rename = "SIGINT")]
    Interrupt,
    /// Asks a program to quit, or a Java program to print its threads.
    #[serde(rename = "SIGQUIT")]
    Quit,
    /// Aborts a program with a core dump.
    #[serde(rename = "SIGABRT")]
    Abort,
    /// Ends a program at once.
    #[serde(rename = "SIGKILL")]
    Kill,
    /// The first signal whose meaning the program defines.
    #[serde(rename = "SIGUSR1")]
    User1,
    /// The second signal whose meaning the program defines.
    #[serde(rename = "SIGUSR2")]
    User2,
    /// Reports an expired timer.
    #[serde(rename = "SIGALRM")]
    Alarm,
    /// Asks a program to end.
    #[serde(rename = "SIGTERM")]
    Terminate,
    /// Resumes a suspended program.
    #[serde(rename = "SIGCONT")]
    Continue,
    /// Suspends a program.
    #[serde(rename = "SIGSTOP")]
    Stop,
    /// Asks a program to suspend itself, as Ctrl-Z does.
    #[serde(rename = "SIGTSTP")]
    TerminalStop,
    /// Reports an urgent condition. Programs ignore it by default.
    #[serde(rename = "SIGURG")]
    Urgent,
    /// Reports that the CPU time is used up.
    #[serde(rename = "SIGXCPU")]
    CpuLimit,
    /// Reports a new size of the terminal.
    #[serde(rename = "SIGWINCH")]
    WindowChange,
}

impl TaskSignal {
    /// Reports whether the proxy of a Docker container passes the signal on. Other signals would affect the proxy itself.
    pub fn reaches_docker(self) -> bool {
        use TaskSignal::{CpuLimit, Hangup, Interrupt, Quit, Terminate, Urgent, User1, User2};
        matches!(self, Terminate | Interrupt | Hangup | Quit | User1 | User2 | Urgent | CpuLimit)
    }
}

/// Writes the name of the signal, such as `SIGUSR1`.
impl std::fmt::Display for TaskSignal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

/// Reads a name with or without `SIG`, or the number that the signal has on Linux.
impl FromStr for TaskSignal {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        let upper = text.to_ascii_uppercase();
        Ok(match upper.strip_prefix("SIG").unwrap_or(&upper) {
            "HUP" | "1" => Self::Hangup,
            "INT" | "2" => Self::Interrupt,
            "QUIT" | "3" => Self::Quit,
            "ABRT" | "6" => Self::Abort,
            "KILL" | "9" => Self::Kill,
            "USR1" | "10" => Self::User1,
            "USR2" | "12" => Self::User2,
            "ALRM" | "14" => Self::Alarm,
            "TERM" | "15" => Self::Terminate,
            "CONT" | "18" => Self::Continue,
            "STOP" | "19" => Self::Stop,
            "TSTP" | "20" => Self::TerminalStop,
            "URG" | "23" => Self::Urgent,
            "XCPU" | "24" => Self::CpuLimit,
            "WINCH" | "28" => Self::WindowChange,
            _ => return Err(ValueError::SignalName(text.to_owned())),
        })
    }
}

/// The processes of a job with `steps` that get a signal. In other jobs, the command of each task gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SignalScope {
    /// The tasks of all steps.
    Steps,
    /// Only the job's script.
    Script,
    /// The script with its child processes, and the steps.
    All,
}
