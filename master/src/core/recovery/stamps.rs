//! Stamps, by which the masters recognize that somebody has replaced their state by an older one. They are signed, so
//! that a stolen agent cannot put a healthy cluster on hold.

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
