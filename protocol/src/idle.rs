//! The framework messages about idleness and load. Agents measure, and the scheduler of jobs decides. Not in Mesos.

use std::fmt;
use std::time::Duration;

/// Longest interval between two samples of an agent, and between its reports about an idle task.
pub const MAX_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// Start of a message whose rest the command executor adds to the standard error of its task.
pub const NOTICE_PREFIX: &str = "meseta: ";

/// The times for which an agent has observed a task to be idle. The agent sends them in the name of the executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdleReport {
    /// Time without input, and without work on CPUs or GPUs.
    pub session: Duration,
    /// Time without work on any of the task's GPUs. Zero if it has none, or their utilization is unknown.
    pub gpus: Duration,
}

impl IdleReport {
    /// Reads a message of the form `idle MILLISECONDS MILLISECONDS`. Returns `None` for other messages.
    pub fn from_message(message: &[u8]) -> Option<Self> {
        let (session, gpus) = str::from_utf8(message).ok()?.strip_prefix("idle ")?.split_once(' ')?;
        let read = |text: &str| text.parse().ok().map(Duration::from_millis);
        Some(Self { session: read(session)?, gpus: read(gpus)? })
    }
}

impl fmt::Display for IdleReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "idle {} {}", self.session.as_millis(), self.gpus.as_millis())
    }
}

/// The load of a task since its previous sample. The agent sends it in the name of the executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadSample {
    /// The used CPUs, in thousandths.
    pub cpu_millis: u32,
    /// The average utilization of the task's GPUs. Absent if it has none, or their utilization is unknown.
    pub gpu_percent: Option<u32>,
}

impl LoadSample {
    /// Reads a message of the form `load THOUSANDTHS [PERCENT]`. Returns `None` for other messages.
    pub fn from_message(message: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(message).ok()?.strip_prefix("load ")?.split(' ');
        let cpu_millis = words.next()?.parse().ok()?;
        Some(Self { cpu_millis, gpu_percent: words.next().and_then(|word| word.parse().ok()) })
    }
}

impl fmt::Display for LoadSample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "load {}", self.cpu_millis)?;
        self.gpu_percent.map_or(Ok(()), |percent| write!(f, " {percent}"))
    }
}
