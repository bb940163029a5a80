//! Finds the stored messages whose handlers end their tasks.
//!
//! A message that was due when a task was lost may have caused that loss. It gets a *trial*: a commit marks it before its
//! handler runs. If its next owner finds that mark and a later loss, it counts a fault. Each fault narrows the search:
//!
//! | faults | the message runs |
//! |---|---|
//! | 0 | with any number of others |
//! | 1 | with at most [`MAX_REPEATED_TRIALS`] that have a fault |
//! | 2 | with no other message that has a fault |
//! | [`MAX_FAULTS`] | no more; it is set aside |
//!
//! Without a loss, no message is marked. A trial does not change the order of the messages.
//! A message that has hung needs no trial, because the timeout and the watchdog name their culprit.
//!
//! A handler that ends its process cannot report that, and a write before each handler would halve the throughput. So
//! the layout records the time at which a task was last suspected or removed, and only messages that were due by then
//! get a trial. An owner counts no fault for a mark that it has written itself. Drains and upgrades cause no trials.
//! A message that was set aside because it hangs gets an ordinary trial only if a task was lost while it was due.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::activation::TurnContext;
use crate::service::limits::{
    ENTRY_OVERHEAD, FIRST_SET_ASIDE, MAX_COMMIT_BYTES, MAX_FAULTS, MAX_REPEATED_TRIALS, MAX_SET_ASIDE,
};
use crate::service::records::{HandlerFault, InboxSlot, ShardId, StoredMessage, TrialRecord, TrialStage};

impl StoredMessage {
    /// Decides whether a message from the store needs a trial, or must be set aside.
    pub(super) fn judge(&mut self, context: &TurnContext) {
        let running = |faults| {
            let stage = TrialStage::Running { last_loss: context.last_loss, origin: context.origin };
            Some(TrialRecord { faults, generation: context.generation, stage })
        };
        let is_suspected = self.message().is_some() && self.ready_since() <= context.last_loss;
        let Some(TrialRecord { faults, generation, stage }) = self.trial else {
            if is_suspected {
                self.trial = running(0);
            }
            return;
        };
        let may_be_fixed = generation < context.generation;
        match stage {
            // A process that finds its own mark has survived that trial, whose result a full store may have refused.
            TrialStage::Running { last_loss, origin }
                if last_loss >= context.last_loss || origin == context.origin =>
            {
                self.trial = running(faults)
            }
            TrialStage::Running { .. } if may_be_fixed || faults < MAX_FAULTS - 1 => {
                self.trial = running(faults.saturating_add(1));
            }
            TrialStage::Running { .. } => self.set_aside(HandlerFault::EndsTask, context),
            TrialStage::SetAside { until, .. } if !may_be_fixed && context.time < until => {}
            TrialStage::SetAside { fault: HandlerFault::EndsTask, .. } => self.trial = running(faults),
            // Its handler may end the task this time.
            TrialStage::SetAside { .. } | TrialStage::Unmarked if is_suspected => self.trial = running(0),
            TrialStage::SetAside { .. } | TrialStage::Unmarked => {
                self.trial = Some(TrialRecord { faults, generation, stage: TrialStage::Unmarked });
            }
        }
    }

    pub(super) fn set_aside(&mut self, fault: HandlerFault, context: &TurnContext) {
        let faults = self.trial.map_or(0, |trial| trial.faults).saturating_add(1).max(MAX_FAULTS);
        let period = (FIRST_SET_ASIDE * (1 << (faults - MAX_FAULTS).min(16))).min(MAX_SET_ASIDE);
        let stage = TrialStage::SetAside { until: context.time.after(period), fault };
        self.trial = Some(TrialRecord { faults, generation: context.generation, stage });
    }

    /// Returns the reason why the handler must not run.
    pub(super) fn fault(&self) -> Option<HandlerFault> {
        match self.trial?.stage {
            TrialStage::SetAside { fault, .. } => Some(fault),
            TrialStage::Running { .. } | TrialStage::Unmarked => None,
        }
    }

    /// Returns the part of [`MAX_REPEATED_TRIALS`] that the trial takes, if the message needs one.
    fn trial_weight(&self) -> Option<u32> {
        let faults = self.trial.filter(|trial| matches!(trial.stage, TrialStage::Running { .. }))?.faults;
        Some(if faults < MAX_FAULTS - 1 { faults } else { MAX_REPEATED_TRIALS })
    }

    fn queued_bytes(&self) -> usize {
        ENTRY_OVERHEAD + self.message().map_or(0, |message| message.body.len())
    }
}

#[derive(Debug)]
struct QueuedMessage {
    stored: StoredMessage,
    /// Whether the open commit has its mark.
    is_marked: bool,
}

/// The write that starts a trial.
#[derive(Debug)]
pub(super) struct TrialMark {
    pub(super) shard: ShardId,
    pub(super) key: String,
    pub(super) value: Bytes,
}

/// The messages that wait for their marks, and those behind them. They wait outside of their actors, so that calls overtake them.
#[derive(Debug, Default)]
pub(super) struct Trials {
    /// The first message of each queue needs a mark.
    queues: BTreeMap<ShardId, VecDeque<QueuedMessage>>,
    queued_bytes: usize,
    /// The weights of the repeated trials whose results are not stored yet.
    running: BTreeMap<(ShardId, InboxSlot), u32>,
}

impl Trials {
    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Returns the message if it need not wait.
    pub(super) fn pass(&mut self, shard: ShardId, stored: StoredMessage) -> Option<StoredMessage> {
        if stored.trial_weight().is_none() && !self.queues.contains_key(&shard) {
            return Some(stored);
        }
        self.queued_bytes += stored.queued_bytes();
        self.queues.entry(shard).or_default().push_back(QueuedMessage { stored, is_marked: false });
        None
    }

    /// Selects the trials that may start, for one commit.
    pub(super) fn start_marks(&mut self) -> Vec<TrialMark> {
        let mut marks = Vec::new();
        let mut taken: u32 = self.running.values().sum();
        let mut bytes = 0;
        for (shard, queue) in &mut self.queues {
            for queued in queue {
                let Some(weight) = queued.stored.trial_weight() else { continue };
                if taken + weight.max(1) > MAX_REPEATED_TRIALS {
                    break;
                }
                let value = queued.stored.encode();
                bytes += ENTRY_OVERHEAD + value.len();
                if bytes > MAX_COMMIT_BYTES {
                    return marks;
                }
                taken += weight;
                queued.is_marked = true;
                marks.push(TrialMark { shard: *shard, key: queued.stored.store_key(), value });
            }
        }
        marks
    }

    /// Returns the messages that have waited for the commit of [`Self::start_marks`].
    pub(super) fn finish_marks(&mut self) -> Vec<StoredMessage> {
        let mut ready = Vec::new();
        for (shard, queue) in &mut self.queues {
            let is_ready =
                |queued: &&QueuedMessage| queued.is_marked || queued.stored.trial_weight().is_none();
            let count = queue.iter().take_while(is_ready).count();
            for QueuedMessage { stored, .. } in queue.drain(..count) {
                self.queued_bytes -= stored.queued_bytes();
                if let Some(weight @ 1..) = stored.trial_weight() {
                    self.running.insert((*shard, stored.slot), weight);
                }
                ready.push(stored);
            }
        }
        self.queues.retain(|_, queue| !queue.is_empty());
        ready
    }

    /// Lets a later commit repeat the marks of a failed one.
    pub(super) fn cancel_marks(&mut self) {
        for queued in self.queues.values_mut().flatten() {
            queued.is_marked = false;
        }
    }

    /// Records that a message no longer runs.
    pub(super) fn end(&mut self, shard: ShardId, slot: InboxSlot) {
        self.running.remove(&(shard, slot));
    }

    /// Removes the waiting messages of a shard, and returns their slots.
    pub(super) fn withdraw(&mut self, shard: ShardId) -> Vec<InboxSlot> {
        let queue = self.queues.remove(&shard).unwrap_or_default();
        self.queued_bytes -= queue.iter().map(|queued| queued.stored.queued_bytes()).sum::<usize>();
        queue.into_iter().map(|queued| queued.stored.slot).collect()
    }

    pub(super) fn forget(&mut self, shard: ShardId) {
        self.withdraw(shard);
        self.running.retain(|(other, _), _| *other != shard);
    }
}
