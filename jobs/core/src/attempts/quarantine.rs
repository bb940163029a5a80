//! The quarantine of agents on which launches keep failing. `flows/faults.rs` applies these transitions.
//!
//! ```text
//!   usable ── enough evidence ──► in quarantine ── time is over ──► on probation ── a task starts ──► usable
//!                                       ▲                                │
//!                                       └── evidence: twice as long ─────┘
//! ```
//!
//! Only launches of jobs that have then started elsewhere are evidence. A user can make a launch fail on an agent of
//! their choice, so the evidence must come from two users, or from an administrator.

use libactor::Time;
use protocol::AgentId;

use super::LaunchFaults;
use super::failed_launches::FailedLaunches;
use crate::limits::{MAX_QUARANTINE, MIN_QUARANTINE, REPEATED_FAILURES};
use crate::store::{JobVersion, Quarantine, Table};

/// The evidence against an agent.
#[derive(Debug, Default)]
pub(crate) struct Suspicion {
    failures: u32,
    last_at: Time,
    first_submitter: Option<String>,
    is_credible: bool,
}

impl LaunchFaults {
    /// Adds evidence against an agent, and returns its quarantine if that is enough.
    pub(crate) fn suspect(
        &mut self,
        quarantines: &Table<AgentId, Quarantine>,
        now: Time,
        id: &AgentId,
        version: &JobVersion,
        failed: FailedLaunches,
    ) -> Option<Quarantine> {
        let previous = quarantines.get(id);
        if previous.is_some_and(|quarantine| !quarantine.is_probation) {
            return None;
        }
        let suspicion = self.suspects.entry(id.clone()).or_default();
        suspicion.failures = suspicion.failures.saturating_add(failed.unproven);
        suspicion.last_at = now;
        suspicion.is_credible |= version.principal.as_ref().is_none_or(|submitter| {
            suspicion.first_submitter.get_or_insert_with(|| submitter.clone()) != submitter
        });
        let is_enough =
            suspicion.is_credible && (suspicion.failures >= REPEATED_FAILURES || previous.is_some());

        let length = previous.map_or(MIN_QUARANTINE, |previous| (2 * previous.length).min(MAX_QUARANTINE));

        let job = version.spec.name.clone();
        is_enough.then_some(Quarantine {
            until: now + length,
            length,
            job,
            message: failed.message,
            is_probation: false,
        })
    }

    pub(crate) fn expire_suspicions(&mut self, quarantines: &mut Table<AgentId, Quarantine>, now: Time) {
        self.suspects.retain(|_, suspicion| now < suspicion.last_at + MAX_QUARANTINE);
        quarantines.retain(|one| !one.is_probation || now < one.until + MAX_QUARANTINE);
    }

    pub(crate) fn clear_suspicion(&mut self, id: &AgentId) {
        self.suspects.remove(id);
    }
}
