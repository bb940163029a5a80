//! The status updates that frameworks have not acknowledged, with their records and their retries.

mod stream;

use std::collections::BTreeMap;

use libactor::{Time, Timers};
use protocol::{ContainerId, FrameworkId, StatusUpdate, Task, TaskId, TaskState, TaskStatus, TeamName, Uuid};

use super::timer::Timer;
use crate::core::checkpoint::{CheckpointBarrier, Record, RecordKey, UpdateRecord};
use crate::core::limits::{MAX_UPDATE_RETRY, MIN_UPDATE_RETRY};

pub(crate) use stream::UpdateStream;

type StreamKey = (FrameworkId, TaskId);

/// One stream for each task that has had an update.
#[derive(Clone, Debug, Default)]
pub(crate) struct UpdateStreams {
    streams: BTreeMap<StreamKey, UpdateStream>,
    /// The terminal updates that wait until the network disk of their container is unmounted.
    held_ends: BTreeMap<ContainerId, TaskStatus>,
    team_bytes: TeamBytes,
}

/// Total size of the streams of each team that has some.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TeamBytes(BTreeMap<TeamName, usize>);

impl TeamBytes {
    /// Accounts for a stream whose size has changed.
    fn change(&mut self, team: &TeamName, before: usize, after: usize) {
        let total = self.0.entry(team.clone()).or_default();
        *total = *total + after - before;
        if *total == 0 {
            self.0.remove(team);
        }
    }
}

impl UpdateStreams {
    /// Returns the size of the updates that are retained for a team, acknowledged or not.
    pub(crate) fn bytes_of(&self, team: &TeamName) -> usize {
        self.team_bytes.0.get(team).copied().unwrap_or(0)
    }

    pub(crate) fn check_team_bytes(&self) {
        let mut expected = TeamBytes::default();
        for stream in self.streams.values() {
            expected.change(&stream.team, 0, stream.retained_bytes);
        }
        assert_eq!(self.team_bytes, expected, "the totals of the teams are up to date");
    }

    pub(crate) fn all(&self) -> &BTreeMap<StreamKey, UpdateStream> {
        &self.streams
    }

    pub(crate) fn get(&self, framework_id: &FrameworkId, task_id: &TaskId) -> Option<&UpdateStream> {
        self.streams.get(&(framework_id.clone(), task_id.clone()))
    }

    /// Restores the stream of a task from its records, which are ordered by number.
    pub(crate) fn restore(&mut self, task: &Task, team: TeamName, updates: Vec<UpdateRecord>) {
        let key = (task.framework_id.clone(), task.task_id.clone());
        let stream = UpdateStream::recovered(task.state, team, updates);
        self.team_bytes.change(&stream.team, 0, stream.retained_bytes);
        self.streams.insert(key, stream);
    }

    /// Adds a status to the stream of its task. `team` and `checkpointed` apply if the stream is new. Returns whether
    /// the status has replaced another one, because the stream is full.
    pub(crate) fn push(
        &mut self,
        framework_id: &FrameworkId,
        status: TaskStatus,
        team: TeamName,
        checkpointed: bool,
        checkpoint: &mut CheckpointBarrier,
    ) -> bool {
        let key = (framework_id.clone(), status.task_id.clone());
        let stream = self
            .streams
            .entry(key.clone())
            .or_insert_with(|| UpdateStream::new(status.state, team, checkpointed));
        let before = stream.retained_bytes;
        let pushed = stream.push(status.clone());
        self.team_bytes.change(&stream.team, before, stream.retained_bytes);
        let has_replaced = pushed.replaced.is_some();
        if stream.checkpointed {
            let record = UpdateRecord {
                framework_id: framework_id.clone(),
                number: pushed.number,
                status,
                acknowledged: false,
            };
            checkpoint.put(Record::Update(record));
            if let Some((number, replaced)) = pushed.replaced {
                checkpoint.put(acknowledged_record(&key, number, replaced));
            }
            if let Some(number) = pushed.evicted {
                checkpoint.remove(record_key(&key, number));
            }
        }
        has_replaced
    }

    /// Returns the outstanding update of a stream, and schedules its retry.
    pub(crate) fn forward(
        &mut self,
        now: Time,
        key: StreamKey,
        timers: &mut Timers<Timer>,
    ) -> Option<StatusUpdate> {
        let stream = self.streams.get_mut(&key)?;
        let status = stream.outstanding()?.clone();
        timers.set(retry_timer(&key), now + stream.retry_interval);
        stream.retry_interval = (stream.retry_interval * 2).min(MAX_UPDATE_RETRY);
        Some(StatusUpdate { framework_id: key.0, status, latest_state: stream.latest_state })
    }

    /// Removes the outstanding update if it has this uuid, and returns its state. A terminal update ends the stream.
    pub(crate) fn acknowledge(
        &mut self,
        key: &StreamKey,
        uuid: Uuid,
        timers: &mut Timers<Timer>,
        checkpoint: &mut CheckpointBarrier,
    ) -> Option<TaskState> {
        let stream = self.streams.get_mut(key)?;
        if stream.outstanding()?.uuid != Some(uuid) {
            return None;
        }
        timers.cancel(&retry_timer(key));
        stream.retry_interval = MIN_UPDATE_RETRY;
        let before = stream.retained_bytes;
        let (number, status, known) = stream.acknowledge()?;
        self.team_bytes.change(&stream.team, before, stream.retained_bytes);
        let state = status.state;
        if stream.checkpointed && known {
            checkpoint.put(acknowledged_record(key, number, status));
        } else if stream.checkpointed {
            checkpoint.remove(record_key(key, number));
        }
        if state.is_terminal() {
            self.remove(key, checkpoint);
        }
        Some(state)
    }

    /// Removes the acknowledged updates of a stream that only serve to recognize repetitions.
    pub(crate) fn trim(&mut self, key: &StreamKey, checkpoint: &mut CheckpointBarrier) {
        let Some(stream) = self.streams.get_mut(key) else { return };
        let before = stream.retained_bytes;
        let removed = stream.trim();
        self.team_bytes.change(&stream.team, before, stream.retained_bytes);
        if stream.checkpointed {
            for number in removed {
                checkpoint.remove(record_key(key, number));
            }
        }
    }

    /// Stops all retries until the agent is registered again.
    pub(crate) fn pause(&self, timers: &mut Timers<Timer>) {
        for key in self.streams.keys() {
            timers.cancel(&retry_timer(key));
        }
    }

    /// Resets the retry intervals of one framework or of all, and returns the streams concerned.
    pub(crate) fn reset_retries(&mut self, framework_id: Option<&FrameworkId>) -> Vec<StreamKey> {
        let keys =
            framework_id.map_or_else(|| self.streams.keys().cloned().collect(), |id| self.streams_of(id));
        for key in &keys {
            if let Some(stream) = self.streams.get_mut(key) {
                stream.retry_interval = MIN_UPDATE_RETRY;
            }
        }
        keys
    }

    /// Removes the streams of a framework that will not acknowledge them.
    pub(crate) fn remove_framework(
        &mut self,
        framework_id: &FrameworkId,
        timers: &mut Timers<Timer>,
        checkpoint: &mut CheckpointBarrier,
    ) {
        for key in self.streams_of(framework_id) {
            self.remove(&key, checkpoint);
            timers.cancel(&retry_timer(&key));
        }
    }

    fn streams_of(&self, framework_id: &FrameworkId) -> Vec<StreamKey> {
        let first = (framework_id.clone(), TaskId::from(""));
        let keys = self.streams.range(first..).map(|(key, _)| key);
        keys.take_while(|key| key.0 == *framework_id).cloned().collect()
    }

    fn remove(&mut self, key: &StreamKey, checkpoint: &mut CheckpointBarrier) {
        let Some(stream) = self.streams.remove(key) else { return };
        self.team_bytes.change(&stream.team, stream.retained_bytes, 0);
        if stream.checkpointed {
            for number in stream.persisted_numbers() {
                checkpoint.remove(record_key(key, number));
            }
        }
    }

    /// Returns the keys of the records that should exist.
    pub(crate) fn keys(&self) -> impl Iterator<Item = RecordKey> {
        let recorded = self.streams.iter().filter(|(_, stream)| stream.checkpointed);
        recorded
            .flat_map(|(key, stream)| stream.persisted_numbers().map(move |number| record_key(key, number)))
    }

    /// Holds back the first terminal update of a container.
    pub(crate) fn hold_end(&mut self, container_id: &ContainerId, status: TaskStatus) {
        self.held_ends.entry(container_id.clone()).or_insert(status);
    }

    pub(crate) fn held_end(&self, container_id: &ContainerId) -> Option<&TaskStatus> {
        self.held_ends.get(container_id)
    }

    pub(crate) fn release_end(&mut self, container_id: &ContainerId) -> Option<TaskStatus> {
        self.held_ends.remove(container_id)
    }
}

fn retry_timer((framework_id, task_id): &StreamKey) -> Timer {
    Timer::UpdateRetry(framework_id.clone(), task_id.clone())
}

fn record_key((framework_id, task_id): &StreamKey, number: u64) -> RecordKey {
    RecordKey::Update(framework_id.clone(), task_id.clone(), number)
}

/// Returns the record of an acknowledged update, which serves to recognize repetitions.
fn acknowledged_record((framework_id, _): &StreamKey, number: u64, status: TaskStatus) -> Record {
    let status = TaskStatus { data: Default::default(), ..status };
    Record::Update(UpdateRecord { framework_id: framework_id.clone(), number, status, acknowledged: true })
}
