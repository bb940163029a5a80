//! Stamps, by which the masters recognize that somebody has replaced their state by an older one. They are signed, so
//! that a stolen agent cannot put a healthy cluster on hold.
//!
//! A copy of the work directories has no marker. But the leader sends all agents a stamp after the scheduler has
//! written, at most twice a second and at most 100 messages a second. The master sets the marker if a returning agent
//! has a stamp that is newer than the state with which the term began.
//!
//! No launch or kill is possible before an agent has returned, and that agent is admitted only after the marker is
//! committed. The same transaction changes the scheduler's fence. Every launch, and every kill of an unknown task,
//! needs a write first. That write now fails, and the next scheduler starts with the hold.
//!
//! The signing key is in the registry. Masters that have never had both a job and an agent have no key. They believe
//! any stamp, which is how wholly new masters detect their situation.
//!
//! A copy stays undetected until an agent with a newer stamp returns. An idle agent that has restarted may have an
//! older one. The copy stays undetected for good if it has more writes than were lost, and then a failover, before
//! any such agent returns. A cluster without jobs has no stamps.

use std::collections::BTreeMap;
use std::time::Duration;

use access::login::JwtKey;
use libactor::{Time, Timers};
use protocol::MasterId;
use protocol::recovery::{Epoch, HoldCause, StateStamp};
use registry::{Operation, RecoveryRecord};

use super::marker::HoldMarker;
use crate::core::Timer;
use crate::core::turn::Turn;

/// Minimum time between two stamps.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// Time between two stamps for each agent, which limits a master to 100 such messages in a second.
const INTERVAL_PER_AGENT: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub(super) struct Stamper {
    /// The key for a cluster that has none yet.
    pub(super) new_key: Option<[u8; 16]>,
    is_key_proposed: bool,
    /// The scheduler's revision at the start of this term.
    pub(super) first_revision: u64,
    pub(super) revision: u64,
    next_at: Time,
}

/// The age of a state. A newer one is greater.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct StateAge {
    epoch: Epoch,
    revision: u64,
}

fn stored_key(marker: &HoldMarker) -> Option<JwtKey> {
    Some(JwtKey::new(&marker.record()?.stamp_key?))
}

impl Stamper {
    /// Returns the record that confirms the present hold.
    pub(super) fn confirming_record(&self, marker: &HoldMarker) -> RecoveryRecord {
        let stamp_key = marker.record().and_then(|record| record.stamp_key).or(self.new_key);
        RecoveryRecord { stamp_key, epoch: marker.epoch(), confirmed: marker.hold() }
    }

    /// Delays the next stamps after all agents have received one.
    pub(super) fn record_round(&mut self, now: Time, agent_count: usize) {
        self.next_at = now + MIN_INTERVAL.max(INTERVAL_PER_AGENT * agent_count as u32);
    }

    pub(super) fn schedule(&self, timers: &mut Timers<Timer>, now: Time) {
        if self.revision > 0 && !timers.is_set(&Timer::Stamps) {
            timers.set(Timer::Stamps, self.next_at.max(now));
        }
    }

    /// Returns a stamp of the present state. The first attempt in a cluster stores the key instead.
    pub(super) fn issue(
        &mut self,
        marker: &HoldMarker,
        master: &MasterId,
        turn: &mut Turn<'_>,
    ) -> Option<StateStamp> {
        if marker.hold().is_some() || self.revision == 0 {
            return None;
        }
        let Some(key) = stored_key(marker) else {
            let stamp_key = Some(self.new_key?);
            if !std::mem::replace(&mut self.is_key_proposed, true) {
                let record = RecoveryRecord { stamp_key, ..marker.record().unwrap_or_default() };
                turn.propose(Operation::set_recovery_record(&record));
            }
            return None;
        };
        Some(StateStamp(key.sign(&BTreeMap::from([
            ("master".to_owned(), master.to_string()),
            ("epoch".to_owned(), marker.epoch().0.to_string()),
            ("revision".to_owned(), self.revision.to_string()),
        ]))))
    }

    /// Returns the way in which a stamp contradicts the state, if it does. `is_known`: the state has its agent.
    pub(super) fn contradiction(
        &self,
        marker: &HoldMarker,
        master: &MasterId,
        stamp: &StateStamp,
        is_known: bool,
    ) -> Option<HoldCause> {
        if marker.record().is_none() {
            // Nothing can be verified, but a cluster that has never run a job loses nothing by a hold.
            return Some(if is_known { HoldCause::OlderCopy } else { HoldCause::NoState });
        }
        let claims = stored_key(marker)?.verify(&stamp.0)?;
        let number = |name: &str| claims.get(name)?.parse().ok();
        let witnessed = StateAge { epoch: Epoch(number("epoch")?), revision: number("revision")? };
        let own = StateAge { epoch: marker.epoch(), revision: self.first_revision };
        (claims.get("master")? != master.as_str() && witnessed > own).then_some(HoldCause::OlderCopy)
    }
}
