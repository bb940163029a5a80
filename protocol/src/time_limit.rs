//! Extensions of `max_completion_time` that the built-in executors understand. Not in Mesos.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::notation::Span;
use crate::validate::Invalid;

/// Default time between a warning and the time limit. Source: Slurm.
const DEFAULT_NOTICE: Duration = Duration::from_secs(60);

/// A signal that a task gets some time before its time limit, such as `USR1@120`. Source: Slurm's `--signal`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarningSignal {
    /// The signal to send.
    pub name: WarningName,
    /// The time between the signal and the limit.
    pub notice: Duration,
}

/// A signal that can serve as a warning. It is displayed without `SIG`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants are the signals of POSIX")]
pub enum WarningName {
    Usr1,
    Usr2,
    Term,
    Int,
    Hup,
    Quit,
    Urg,
    Xcpu,
}

impl WarningName {
    const ALL: [Self; 8] =
        [Self::Usr1, Self::Usr2, Self::Term, Self::Int, Self::Hup, Self::Quit, Self::Urg, Self::Xcpu];
}

impl fmt::Display for WarningName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_ascii_uppercase())
    }
}

impl FromStr for WarningSignal {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let invalid = || {
            let names = WarningName::ALL.map(|name| name.to_string()).join(", ");
            Invalid(format!("'{text}' is not a signal with a time, such as USR1@2m; the signals are {names}"))
        };
        let (name, notice) = match text.split_once('@') {
            Some((name, time)) => (name, Span::parse_or_seconds(time).map_err(|_| invalid())?.0),
            None => (text, DEFAULT_NOTICE),
        };
        let name = name.strip_prefix("SIG").unwrap_or(name);
        let known = WarningName::ALL.into_iter().find(|known| known.to_string() == name && !notice.is_zero());
        Ok(Self { name: known.ok_or_else(invalid)?, notice })
    }
}

/// An order that replaces the `max_completion_time` of an executor's tasks, except that of sidecars.
///
/// Messages can be lost, so the executor confirms the order, and the framework repeats it until then.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTimeLimit {
    /// Grows with each change, from 1. The executor ignores a change that a later one has overtaken.
    pub serial: u64,
    /// The time from the start of each task.
    pub limit: Duration,
}
