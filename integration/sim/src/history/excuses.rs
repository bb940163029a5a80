//! Reasons for which an invariant tolerates a loss, and how often it has done so.

use std::collections::BTreeMap;
use std::fmt;

macro_rules! excuses {
    ($($name:ident: $text:literal,)+) => {
        /// A reason for which an invariant tolerates a loss. Each one must end with its cause.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Excuse {
            $(#[doc = $text] $name,)+
        }

        impl Excuse {
            const ALL: &[Self] = &[$(Self::$name,)+];

            fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)+
                }
            }
        }
    };
}

excuses! {
    TaskCompleted: "a task has finished or failed by itself",
    TaskKilled: "a framework has killed the task, or its group before the start",
    FrameworkRemoved: "the task's framework was removed",
    AgentRemoved: "the task's agent was removed or marked gone",
    AgentDrained: "the task's agent was drained",
    AgentUnreachable: "a master reports the task while its agent is unreachable",
    AgentExited: "the agent of a task without checkpointing has exited",
    AgentStayedAway: "the task's executor has waited for its agent in vain",
    HostRebooted: "the task's host has rebooted",
    ExecutorCrashed: "the task's executor has crashed",
    ExecutorShutDown: "the task's executor was shut down, or has lost its stream without checkpointing",
    ExecutorIdle: "before the start: a kill has left the task's executor without work",
    ExecutorNotLaunched: "before the start: the containerizer has failed to launch the executor",
    ExecutorLaunchNotSent: "before the start: the executor's launch has not reached the agent",
    LaunchInterruptedTwice: "before the start: the agent has exited twice during the launch",
    OperationDropped: "before the start: the operation that the task needs was dropped",
    TaskNotDelivered: "before the start: an outage has kept the task from its agent",
    TaskIgnored: "before the start: the agent did not follow the task's master",
    TaskNotStored: "before the start: the agent has exited before it had stored the task",
    TaskRevived: "an update is missing, because a new leader does not know that its task was declared lost",
    TooFewAgentsForGangs: "gangs do not run, because the operator has deactivated too many agents",
    NoAgentForJobs: "jobs do not run, because the operator has deactivated all agents",
}

/// Number of uses of each excuse. Printed as a table that also has the unused ones.
#[derive(Clone, Debug, Default)]
pub struct ExcuseCounts(BTreeMap<Excuse, u64>);

impl ExcuseCounts {
    pub fn record(&mut self, excuse: Excuse) {
        *self.0.entry(excuse).or_default() += 1;
    }

    pub fn uses(&self, excuse: Excuse) -> u64 {
        self.0.get(&excuse).copied().unwrap_or_default()
    }

    /// Adds the uses in another run.
    pub fn add(&mut self, other: &Self) {
        for (excuse, uses) in &other.0 {
            *self.0.entry(*excuse).or_default() += uses;
        }
    }
}

impl fmt::Display for ExcuseCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "   uses  excuse")?;
        for excuse in Excuse::ALL {
            writeln!(f, "{:7}  {excuse:?}: {}", self.uses(*excuse), excuse.text())?;
        }
        Ok(())
    }
}
