//! The evidence with which an agent helps masters that have lost their state: the last stamp of that state, and the
//! ledger of ended tasks.
//!
//! `protocol/src/recovery/mod.rs` has the design.

use protocol::Task;
use protocol::recovery::{Epoch, Ledger, LedgerChange, LedgerPage, StateStamp};

use crate::core::checkpoint::{CheckpointBarrier, Record, RecordKey, WitnessRecord};

/// The evidence of an agent.
#[derive(Clone, Debug, Default)]
pub(crate) struct Witness {
    stamp: Option<StateStamp>,
    ledger: Ledger,
    /// The record on the disk.
    stored: WitnessRecord,
    /// Whether a task has started or ended since the last stamp.
    has_worked: bool,
}

impl Witness {
    pub(crate) fn restore(&mut self, record: WitnessRecord) {
        self.stamp.clone_from(&record.stamp);
        self.ledger.dropped_until = record.dropped_until;
        self.stored = record;
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = RecordKey> {
        let own = (self.stored != WitnessRecord::default()).then_some(RecordKey::Witness);
        own.into_iter().chain(self.ledger.pages.keys().copied().map(RecordKey::LedgerPage))
    }

    pub(crate) fn restore_page(&mut self, number: u64, page: LedgerPage) {
        self.ledger.pages.insert(number, page);
    }

    pub(crate) fn stamp(&self) -> Option<&StateStamp> {
        self.stamp.as_ref()
    }

    /// Accepts a stamp. An idle agent stores only its first one, so that the work of others causes no writes here.
    pub(crate) fn stamp_received(&mut self, stamp: StateStamp, checkpoint: &mut CheckpointBarrier) {
        let is_first = self.stamp.replace(stamp).is_none();
        if std::mem::take(&mut self.has_worked) || is_first {
            self.persist(checkpoint);
        }
    }

    /// Stores the present stamp, and also the next one, which covers the start or the end of a task.
    pub(crate) fn record_work(&mut self, checkpoint: &mut CheckpointBarrier) {
        self.has_worked = true;
        self.persist(checkpoint);
    }

    fn persist(&mut self, checkpoint: &mut CheckpointBarrier) {
        let record = WitnessRecord { stamp: self.stamp.clone(), dropped_until: self.ledger.dropped_until };
        if record != self.stored {
            self.stored = record.clone();
            checkpoint.put(Record::Witness(record));
        }
    }

    /// Adds a task of the built-in scheduler to the ledger, in the batch that removes the task's own record.
    pub(crate) fn add_to_ledger(&mut self, task: &Task, checkpoint: &mut CheckpointBarrier) {
        let Some(LedgerChange { written, dropped }) = self.ledger.record(task) else { return };
        for number in dropped {
            checkpoint.remove(RecordKey::LedgerPage(number));
        }
        checkpoint.put(Record::LedgerPage(written, self.ledger.pages[&written].clone()));
        self.record_work(checkpoint);
    }

    /// Returns the ended tasks that were not launched in this epoch, including those among `present`.
    pub(crate) fn report<'a>(&self, epoch: Epoch, present: impl Iterator<Item = &'a Task>) -> Ledger {
        let mut ledger = self.ledger.clone();
        for task in present {
            ledger.record(task);
        }
        ledger.pages.retain(|_, page| page.work.epoch != epoch);
        ledger
    }
}
