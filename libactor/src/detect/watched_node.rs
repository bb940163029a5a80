//! State of one watched node.

use std::time::Duration;

use super::Address;
use crate::limits::{
    DETECT_ANSWER_MAX, DETECT_ANSWER_MIN, DETECT_REFRESH, DETECT_RETRY_MAX, DETECT_RETRY_MIN,
};
use crate::{Pid, Random, Time};

/// A node that the detector watches or tries to reach.
#[derive(Clone, Debug)]
pub(super) struct WatchedNode {
    pub(super) address: Address,
    /// Whether the node was configured. Others are forgotten when they are gone and not members.
    pub(super) configured: bool,
    pub(super) phase: WatchPhase,
    /// Address of the watched actor; remains when the actor is gone.
    pub(super) pid: Option<Pid>,
    /// Whether there is a link to the actor.
    pub(super) linked: bool,
    /// Whether the actor has responded since the link was made.
    pub(super) responsive: bool,
    /// Whether its last announcement has named a leader.
    pub(super) knows_leader: bool,
    /// Whether the last attempt has reached the host, but not the actor.
    pub(super) is_stopped: bool,
    /// Number of failed attempts in a row.
    pub(super) failures: u32,
    /// Number of attempts. A name may stand for several addresses, and each attempt uses the next one.
    pub(super) attempts: usize,
}

/// The event that the detector expects from a node, and its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WatchPhase {
    /// The next attempt.
    Waiting { until: Time },
    /// The address of the node.
    Resolving { until: Time },
    /// An announcement. At the deadline, the actor is watched again.
    Watching { until: Time },
}

impl WatchedNode {
    pub(super) fn new(address: Address, configured: bool, now: Time) -> Self {
        Self {
            address,
            configured,
            phase: WatchPhase::Waiting { until: now },
            pid: None,
            linked: false,
            responsive: false,
            knows_leader: false,
            is_stopped: false,
            failures: 0,
            attempts: 0,
        }
    }

    pub(super) fn until(&self) -> Time {
        match self.phase {
            WatchPhase::Waiting { until }
            | WatchPhase::Resolving { until }
            | WatchPhase::Watching { until } => until,
        }
    }

    /// Returns the actor to which there is a link.
    pub(super) fn watching(&self) -> Option<&Pid> {
        self.pid.as_ref().filter(|_| self.linked)
    }

    pub(super) fn watches(&self, pid: &Pid) -> bool {
        self.watching() == Some(pid)
    }

    /// Records a response of the actor.
    pub(super) fn responded(&mut self, now: Time, random: &mut Random) {
        self.responsive = true;
        self.is_stopped = false;
        self.failures = 0;
        self.phase = WatchPhase::Watching { until: now + jittered(DETECT_REFRESH, random) };
    }

    /// Records a failed attempt or the end of the actor, and schedules the next attempt.
    pub(super) fn failed(&mut self, now: Time, random: &mut Random) {
        self.linked = false;
        self.responsive = false;
        self.is_stopped = false;
        let wait = jittered(doubled(DETECT_RETRY_MIN, self.failures, DETECT_RETRY_MAX), random);
        self.failures = self.failures.saturating_add(1);
        self.phase = WatchPhase::Waiting { until: now + wait };
    }

    /// Records that the actor was watched, and schedules the repetition.
    pub(super) fn watched(&mut self, now: Time, random: &mut Random) {
        let wait = if self.responsive {
            DETECT_REFRESH
        } else {
            doubled(DETECT_ANSWER_MIN, self.failures, DETECT_ANSWER_MAX)
        };
        self.phase = WatchPhase::Watching { until: now + jittered(wait, random) };
    }
}

/// Returns a random duration between half of `longest` and all of it.
fn jittered(longest: Duration, random: &mut Random) -> Duration {
    let half = u64::try_from(longest.as_nanos() / 2).expect("the delays fit in 64 bits");
    Duration::from_nanos(half + random.below(half + 1))
}

/// Returns `first`, doubled `times` times, but at most `most`.
fn doubled(first: Duration, times: u32, most: Duration) -> Duration {
    first.saturating_mul(1 << times.min(20)).min(most)
}
