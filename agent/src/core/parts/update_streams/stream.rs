//! The stream of status updates of one task.

use std::collections::VecDeque;
use std::time::Duration;

use libactor::message_size;
use protocol::{TaskState, TaskStatus, TeamName, Uuid};

use crate::core::checkpoint::UpdateRecord;
use crate::core::limits::{MAX_PENDING_UPDATES, MAX_REMEMBERED_UUIDS, MAX_TRIMMED_UUIDS, MIN_UPDATE_RETRY};

/// The status updates of one task that are not acknowledged by the framework, in order.
#[derive(Clone, Debug)]
pub(crate) struct UpdateStream {
    /// Unacknowledged updates with their numbers. The first one is outstanding: it has been forwarded.
    pending: VecDeque<(u64, TaskStatus)>,
    /// The team that is charged for the stream.
    pub(super) team: TeamName,
    /// Total size of the unacknowledged updates, and of the acknowledged ones in `known_uuids`.
    pub(super) retained_bytes: usize,
    /// State of the newest update.
    pub(super) latest_state: TaskState,
    /// Time between the next attempt to forward the outstanding update and the one after that.
    pub(super) retry_interval: Duration,
    /// The latest updates, oldest first, to recognize repetitions.
    known_uuids: VecDeque<KnownUpdate>,
    /// The latest updates that [`Self::trim`] has removed, oldest first.
    trimmed_uuids: VecDeque<Uuid>,
    next_number: u64,
    /// Whether the updates are recorded, so that they survive a restart of the agent.
    pub(super) checkpointed: bool,
}

/// An update whose repetition is recognized.
#[derive(Clone, Copy, Debug)]
struct KnownUpdate {
    number: u64,
    uuid: Uuid,
    state: TaskState,
    /// Size of what its record and its task retain. Absent while the update is pending.
    acknowledged_bytes: Option<usize>,
}

/// Effects of [`UpdateStream::push`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct PushOutcome {
    /// Number of the new update.
    pub(super) number: u64,
    /// The pending update that was replaced by the new one.
    pub(super) replaced: Option<(u64, TaskStatus)>,
    /// Number of an acknowledged update that would no longer be recognized, so that its record can be removed.
    pub(super) evicted: Option<u64>,
}

impl UpdateStream {
    pub(super) fn new(state: TaskState, team: TeamName, checkpointed: bool) -> Self {
        Self {
            pending: VecDeque::new(),
            team,
            retained_bytes: 0,
            latest_state: state,
            retry_interval: MIN_UPDATE_RETRY,
            known_uuids: VecDeque::new(),
            trimmed_uuids: VecDeque::new(),
            next_number: 0,
            checkpointed,
        }
    }

    /// Returns the bytes that are charged for a pending update.
    pub(crate) fn size_of(status: &TaskStatus) -> usize {
        size_of::<TaskStatus>() + message_size(status)
    }

    /// Restores a stream from its records, which are ordered by number. `state` is the state of the task.
    pub(super) fn recovered(state: TaskState, team: TeamName, updates: Vec<UpdateRecord>) -> Self {
        let mut stream = Self::new(state, team, true);
        for update in updates {
            stream.next_number = update.number + 1;
            stream.add(update.number, &update.status);
            if update.acknowledged {
                stream.settle(update.number, &update.status);
            } else {
                stream.latest_state = update.status.state;
                stream.pending.push_back((update.number, update.status));
            }
        }
        stream
    }

    /// Charges a new update, and recognizes its repetitions from now on.
    fn add(&mut self, number: u64, status: &TaskStatus) {
        self.retained_bytes += Self::size_of(status);
        if let Some(uuid) = status.uuid {
            self.known_uuids.push_back(KnownUpdate {
                number,
                uuid,
                state: status.state,
                acknowledged_bytes: None,
            });
        }
    }

    /// Reduces the charge of an update that is no longer pending. Returns whether a repetition would be recognized.
    fn settle(&mut self, number: u64, status: &TaskStatus) -> bool {
        let bytes = Self::size_of(status);
        self.retained_bytes -= bytes;
        let Some(known) = self.known_uuids.iter_mut().rfind(|known| known.number == number) else {
            return false;
        };
        let remaining = bytes - status.data.len();
        known.acknowledged_bytes = Some(remaining);
        self.retained_bytes += remaining;
        true
    }

    /// Removes the acknowledged updates that a newer one of the same state follows. Returns their numbers.
    pub(super) fn trim(&mut self) -> Vec<u64> {
        let mut removed = Vec::new();
        let mut all = std::mem::take(&mut self.known_uuids).into_iter().peekable();
        while let Some(known) = all.next() {
            let is_superseded = all.peek().is_some_and(|next| next.state == known.state);
            if let Some(bytes) = known.acknowledged_bytes.filter(|_| is_superseded) {
                self.retained_bytes -= bytes;
                removed.push(known.number);
                if self.trimmed_uuids.len() == MAX_TRIMMED_UUIDS {
                    self.trimmed_uuids.pop_front();
                }
                self.trimmed_uuids.push_back(known.uuid);
            } else {
                self.known_uuids.push_back(known);
            }
        }
        removed
    }

    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn is_known(&self, uuid: Uuid) -> bool {
        self.known_uuids.iter().any(|known| known.uuid == uuid) || self.trimmed_uuids.contains(&uuid)
    }

    /// Returns the update that has been forwarded and is not acknowledged.
    pub(crate) fn outstanding(&self) -> Option<&TaskStatus> {
        self.pending.front().map(|(_, status)| status)
    }

    /// Adds an update to the end. If the stream is full, it replaces the last update if that has the same state.
    pub(super) fn push(&mut self, status: TaskStatus) -> PushOutcome {
        let number = self.next_number;
        self.next_number += 1;
        self.latest_state = status.state;
        let mut evicted = None;
        self.add(number, &status);
        if self.known_uuids.len() > MAX_REMEMBERED_UUIDS
            && let Some(oldest) = self.known_uuids.pop_front()
        {
            self.retained_bytes -= oldest.acknowledged_bytes.unwrap_or(0);
            evicted = Some(oldest.number);
        }
        // States never repeat after a change, so only the last update can have the same state. In a full stream, the
        // last update is never the outstanding one.
        let full = self.pending.len() >= MAX_PENDING_UPDATES && !status.state.is_terminal();
        let replaced = match self.pending.back() {
            Some((_, last)) if full && last.state == status.state => self.pending.pop_back(),
            _ => None,
        };
        if let Some((number, replaced)) = &replaced {
            self.settle(*number, replaced);
        }
        self.pending.push_back((number, status));
        let is_pending = |number: &u64| self.pending.iter().any(|(pending, _)| pending == number);
        PushOutcome { number, replaced, evicted: evicted.filter(|number| !is_pending(number)) }
    }

    /// Removes the outstanding update, which is acknowledged. Also returns whether a repetition of it would be
    /// recognized.
    pub(super) fn acknowledge(&mut self) -> Option<(u64, TaskStatus, bool)> {
        let (number, status) = self.pending.pop_front()?;
        let known = self.settle(number, &status);
        Some((number, status, known))
    }

    /// Numbers of the updates that have a record.
    pub(super) fn persisted_numbers(&self) -> impl Iterator<Item = u64> {
        let known = self.known_uuids.iter().map(|known| known.number);
        let pending = self.pending.iter().map(|(number, _)| *number);
        let is_known = |number: &u64| self.known_uuids.iter().any(|known| known.number == *number);
        known.chain(pending.filter(move |number| !is_known(number)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn check_order(&self) {
        // Beyond the limit there may be one update for each of the four non-terminal states, and the terminal one.
        assert!(self.pending.len() <= MAX_PENDING_UPDATES + 5, "a stream is bounded");
        let pending: usize = self.pending.iter().map(|(_, status)| Self::size_of(status)).sum();
        let acknowledged: usize = self.known_uuids.iter().filter_map(|known| known.acknowledged_bytes).sum();
        assert_eq!(self.retained_bytes, pending + acknowledged, "the size of a stream is up to date");
        assert!(self.pending.iter().is_sorted_by_key(|(number, _)| *number), "numbers increase");
        let mut states = self.pending.iter().map(|(_, status)| status.state);
        if let Some(mut before) = states.next() {
            for state in states {
                assert!(before.may_become(state), "{before} cannot be followed by {state}");
                before = state;
            }
            assert_eq!(before, self.latest_state, "the latest state is that of the last update");
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{Source, TaskId};

    use super::*;

    fn status(state: TaskState, number: u128) -> TaskStatus {
        let mut status = TaskStatus::new(TaskId::from("t"), state, Source::Executor);
        status.uuid = Some(Uuid(number.to_be_bytes()));
        status
    }

    #[test]
    fn a_full_stream_coalesces_equal_states_and_keeps_the_terminal_update() {
        let mut stream = UpdateStream::new(TaskState::Running, TeamName::default(), true);
        for number in 0..MAX_PENDING_UPDATES as u128 {
            assert_eq!(stream.push(status(TaskState::Running, number)).replaced, None);
        }
        let mut replaces = |state, number| stream.push(status(state, number)).replaced.is_some();
        assert!(replaces(TaskState::Running, 1000));
        assert!(!replaces(TaskState::Killing, 1001));
        assert!(replaces(TaskState::Killing, 1002));
        assert!(!replaces(TaskState::Killed, 1003));
        stream.check_order();
        assert_eq!(stream.outstanding().and_then(|first| first.uuid), Some(Uuid(0u128.to_be_bytes())));
        assert_eq!(stream.pending.back().map(|(_, last)| last.state), Some(TaskState::Killed));
        assert!(stream.is_known(Uuid(1000u128.to_be_bytes())));
    }

    #[test]
    fn records_of_pending_updates_are_kept() {
        let mut stream = UpdateStream::new(TaskState::Running, TeamName::default(), true);
        let mut recorded = std::collections::BTreeSet::new();
        for number in 0..3 * MAX_REMEMBERED_UUIDS as u128 {
            let pushed = stream.push(status(TaskState::Running, number));
            recorded.insert(pushed.number);
            if let Some(number) = pushed.evicted {
                assert!(recorded.remove(&number), "an evicted update has a record");
            }
            // A replaced update keeps its record, as acknowledged.
            assert_eq!(recorded, stream.persisted_numbers().collect());
        }
        while let Some((number, _, known)) = stream.acknowledge() {
            assert!(known || recorded.remove(&number));
        }
        assert_eq!(recorded, stream.persisted_numbers().collect());
    }
}
