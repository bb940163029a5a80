//! The marker of a hold, and the record of the last recovery.

use std::time::Duration;

use libactor::Time;
use protocol::recovery::{Epoch, RecoveryHold};
use registry::{RecoveryRecord, State};

/// Time after a restore in which jobs that are submitted again can use the results of their earlier tasks.
const LEDGER_RETENTION: Duration = Duration::from_secs(7 * 86_400);

/// The hold and the record as this master applies them.
#[derive(Debug, Default)]
pub(super) struct HoldMarker {
    /// A new hold applies before it is committed.
    hold: Option<RecoveryHold>,
    /// Whether the registry has yet to commit the hold.
    pub(super) is_marking: bool,
    record: Option<RecoveryRecord>,
}

impl HoldMarker {
    pub(super) fn load(registry: &State) -> Self {
        Self { hold: registry.recovery_hold(), is_marking: false, record: registry.recovery_record() }
    }

    pub(super) fn hold(&self) -> Option<RecoveryHold> {
        self.hold
    }

    pub(super) fn record(&self) -> Option<RecoveryRecord> {
        self.record
    }

    pub(super) fn last(&self) -> Option<RecoveryHold> {
        self.hold.or(self.record.and_then(|record| record.confirmed))
    }

    /// Returns the present epoch. It is derived from the time, so that two restores of one backup get different ones.
    pub(super) fn epoch(&self) -> Epoch {
        let record = self.record.unwrap_or_default();
        match self.hold.filter(|hold| record.confirmed != Some(*hold)) {
            Some(hold) => Epoch(hold.restored_at.0.max(record.epoch.0.saturating_add(1))),
            None => record.epoch,
        }
    }

    pub(super) fn needs_ledgers(&self, now: Time) -> bool {
        self.hold.is_some()
            || self.last().is_some_and(|last| now < Time::from_nanos(last.restored_at.0) + LEDGER_RETENTION)
    }

    /// Starts a hold that has been proposed to the registry.
    pub(super) fn start(&mut self, hold: RecoveryHold) {
        self.hold = Some(hold);
        self.is_marking = true;
    }

    /// Applies a committed change. Returns whether it ends the hold.
    pub(super) fn update(&mut self, registry: &State) -> bool {
        self.record = registry.recovery_record();
        if registry.recovery_hold().is_some() {
            self.is_marking = false;
            return false;
        }
        !self.is_marking && self.hold.take().is_some()
    }
}
