//! The orderly end of runs.
//!
//! The owner sends all processes of the program a [`DrainOrder`] in rounds, and each responds with a [`DrainReport`]:
//!
//! 1. Callers pause. Their earlier messages still pass, and so do the calls that the ending actors need in order to finish.
//! 2. When no call is under way, the highest [`StopWave`] is closed to all callers. Its actors then empty their mailboxes,
//!    and stop. The lower waves follow.
//! 3. A run without actors gives the owner the messages that it could not send, and is released.
//!
//! The order covers all pools, because their actors may call one another. As the grace period passes, the [`Urgency`] rises.
//!
//! Pausing all callers of an ending task would block it: its actors may wait for actors elsewhere, which wait for
//! other ending actors. That is why the owner collects who waits for whom, and lets those calls pass.

mod caller;
mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use libactor::placement::UnsentCall;
use libactor::{ActorActivity, message};

pub(crate) use self::caller::CallerPolicy;
pub(crate) use self::plan::{DrainPlan, RoundReports};
use crate::messages::{ActorId, PoolId, RunFate, RunKey, StopWave};

/// How much a run gives up in order to end within its grace period.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    Patient,
    /// The timers of its actors wait, and so do the callers' earlier messages that a successor can handle.
    Quieting,
    /// Waves are closed although calls are under way, and the run's `send` calls no longer wait for room.
    Hurried,
    /// Only ending runs still reach the actors that have a successor. Lower waves no longer wait for actors that hang, or
    /// for runs with a much later deadline.
    Late,
    /// The closed waves drop their mailboxes, so that `stopped` and the lower waves can still run.
    Overdue,
    /// All actors stop after their current messages.
    Stopping,
    /// Handlers that still await are cancelled.
    Cancelling,
    /// The run is released with unfinished actors.
    Expired,
}

impl Urgency {
    /// The part of the grace period after which a run is overdue.
    const OVERDUE_SHARE: f64 = 0.8;
    /// The part of the grace period after which all actors of a run stop.
    const STOPPING_SHARE: f64 = 0.87;

    pub(crate) fn after(elapsed: Duration, grace: Duration) -> Self {
        match elapsed.div_duration_f64(grace) {
            ..0.04 => Self::Patient,
            ..0.3 => Self::Quieting,
            ..0.6 => Self::Hurried,
            ..Self::OVERDUE_SHARE => Self::Late,
            ..Self::STOPPING_SHARE => Self::Overdue,
            ..0.9 => Self::Stopping,
            ..0.95 => Self::Cancelling,
            _ => Self::Expired,
        }
    }

    /// Reports whether an actor counts as hanging at this stage of a grace period.
    pub(crate) fn gives_up_on(self, activity: &ActorActivity, grace: Duration) -> bool {
        let patience = match self {
            Self::Late if activity.handler.as_deref() != Some("stopped") => grace / 3,
            Self::Overdue => grace / 30,
            _ => return false,
        };
        activity.start_failure.is_some() || activity.running_for.is_some_and(|time| time >= patience)
    }
}

/// The progress of one ending run.
#[message]
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunOrder {
    pub(crate) pool: PoolId,
    /// A version of that pool's view that has the run.
    pub(crate) since: u64,
    pub(crate) fate: RunFate,
    pub(crate) urgency: Urgency,
    /// The lowest wave that takes no new calls.
    pub(crate) closed: Option<StopWave>,
    /// The lowest wave that must stop.
    pub(crate) finishing: Option<StopWave>,
    /// The lowest wave that must drop its messages.
    pub(crate) dropping: Option<StopWave>,
    pub(crate) grace: Duration,
    /// The time until the run is overdue.
    pub(crate) time_left: Duration,
}

impl RunOrder {
    fn has_closed(&self, wave: StopWave) -> bool {
        self.closed.is_some_and(|lowest| wave >= lowest)
    }
}

#[message(reply = DrainReport)]
#[derive(Clone, Debug, Default)]
pub(crate) struct DrainOrder {
    /// Grows with each round. After a broken connection, an order can arrive behind a later one.
    pub(crate) round: u64,
    pub(crate) runs: BTreeMap<RunKey, RunOrder>,
    /// The actors for which the ending ones wait, directly or through others.
    pub(crate) needed: BTreeSet<ActorId>,
    /// The actors of closed waves that must not stop yet, because earlier messages are on their way.
    pub(crate) receiving: BTreeSet<ActorId>,
    /// Whether ending actors owe replies, for which they may need their timers.
    pub(crate) owes_replies: bool,
}

/// The unfinished calls and actors of one process.
#[message]
#[derive(Clone, Debug, Default)]
pub(crate) struct DrainReport {
    /// Whether it has calls to ending actors under way, or is ending and waits for calls of its own.
    pub(crate) is_busy: bool,
    /// Whether it waits for replies of ending actors.
    pub(crate) awaits_replies: bool,
    /// The actors of closed waves that may not have handled all its messages.
    pub(crate) receiving: BTreeSet<ActorId>,
    /// Whether any of its messages wait for their turn.
    pub(crate) is_sending: bool,
    /// Whether any wait for an actor of another run to return. Its own successors could overtake them.
    pub(crate) is_holding: bool,
    /// The actors for which its ending or needed actors wait.
    pub(crate) awaited: BTreeSet<ActorId>,
    /// Whether it is ending, and still has actors.
    pub(crate) has_actors: bool,
    /// The highest wave of those actors, apart from the ones that hang.
    pub(crate) highest_wave: Option<StopWave>,
    /// The reason why an actor may not have saved its state, if the whole pool ends.
    pub(crate) failure: Option<String>,
}

/// Pauses the actors of a run for good, and requests the next part of its unsent messages. An empty response is the last one.
#[message(reply = Vec<UnsentCall>)]
pub(crate) struct ReleaseRun {
    /// Number of messages that the owner has received so far.
    pub(crate) received: usize,
}
