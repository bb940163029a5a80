//! Charges the records of tasks and executors to their teams. A record can have a megabyte, and a team can have many thousands.
//!
//! The records are counted again whenever they have grown by a fixed part, so the cost per task is constant. A team
//! above its limit first loses the details of its own history. If that is not enough, it cannot launch tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use libactor::Time;
use protocol::team::{SUBMITTER_LABEL, TEAM_LABEL};
use protocol::validate::{Invalid, executor_size, task_record_size};
use protocol::{ExecutorInfo, FrameworkId, FrameworkInfo, Owner, Task, TeamName};

use super::Permissions;
use crate::core::Change;
use crate::core::agents::table::Agents;
use crate::core::frameworks::Framework;
use crate::core::frameworks::table::Frameworks;
use crate::core::limits::{
    LARGE_TASK_BYTES, MIN_UNCOUNTED_TASK_BYTES, REVIEW_INTERVAL, TASK_BYTES_PER_STORED_BYTE,
};
use crate::core::turn::Turn;

/// Part of their size by which the records can grow before they are counted again.
const UNCOUNTED_PART: u64 = 8;
/// Replaces the messages in a shortened record. The framework has received the complete ones.
const SHORTENED: &str =
    "The master has dropped the details, because the team's tasks need too much of its memory";

/// The result of the last count.
#[derive(Debug, Default)]
pub(super) struct TaskMemory {
    counted_at: Time,
    counted_bytes: u64,
    /// Size of the records that were added or changed since.
    uncounted_bytes: u64,
    /// The teams that may not launch tasks.
    full: BTreeSet<TeamName>,
}

impl TaskMemory {
    /// Checks that a team has room for further tasks.
    pub(super) fn check_room(&self, team: &TeamName) -> Result<(), Invalid> {
        if !self.full.contains(team) {
            return Ok(());
        }
        Err(Invalid(format!(
            "The tasks of the team '{team}' need too much of the master's memory; acknowledge their ends, use \
             shorter labels, or ask an administrator to raise --max_stored"
        )))
    }
}

impl Permissions {
    /// Counts the records if that is due, and applies the limits.
    pub(in crate::core) fn limit_task_memory(
        &mut self,
        frameworks: &mut Frameworks,
        agents: &Agents,
        turn: &mut Turn<'_>,
    ) {
        let memory = &self.task_memory;
        let has_grown =
            memory.uncounted_bytes > MIN_UNCOUNTED_TASK_BYTES.max(memory.counted_bytes / UNCOUNTED_PART);
        let may_have_room = !memory.full.is_empty() && turn.now.since(memory.counted_at) >= REVIEW_INTERVAL;
        if !(has_grown || may_have_room) || !self.policy.separates_teams() {
            return;
        }
        self.count_task_memory(frameworks, agents, turn.now);
        let full = std::mem::take(&mut self.task_memory.full);
        if full.is_empty() {
            return;
        }
        tracing::warn!(teams = ?full, "records of tasks exceed the limit of their team; dropping details");
        let completed = frameworks
            .completed()
            .iter()
            .map(|(_, one)| one)
            .filter(|one| full.contains(&Owner::of_framework(&one.info).team));
        let forgotten: BTreeSet<FrameworkId> = completed.map(|framework| framework.id.clone()).collect();
        for id in forgotten {
            frameworks.forget(&id);
            turn.changed(Change::FrameworkForgotten(id));
        }
        for framework in frameworks.all_mut() {
            shorten_large_records(turn, framework, &full);
        }
        self.count_task_memory(frameworks, agents, turn.now);
    }

    fn count_task_memory(&mut self, frameworks: &Frameworks, agents: &Agents, now: Time) {
        let mut by_team: BTreeMap<TeamName, u64> = BTreeMap::new();
        for framework in frameworks.all().values().chain(frameworks.completed().iter().map(|(_, one)| one)) {
            for task in records(framework) {
                let team = Owner::of(&task.labels, &framework.info).team;
                *by_team.entry(team).or_default() += task_record_size(task) as u64;
            }
        }
        for ((framework_id, _), executor) in agents.registered().values().flat_map(|agent| &agent.executors) {
            if let Some(framework) = frameworks.get(framework_id) {
                let team = Owner::of(&executor.info.labels, &framework.info).team;
                *by_team.entry(team).or_default() += executor_size(&executor.info) as u64;
            }
        }
        let counted_bytes = by_team.values().sum();
        by_team.retain(|team, bytes| {
            let stored_bytes = self.policy.directory.team(team).limits.stored_bytes;
            !team.is_default() && *bytes > stored_bytes.saturating_mul(TASK_BYTES_PER_STORED_BYTE)
        });
        let full = by_team.into_keys().collect();
        self.task_memory = TaskMemory { counted_at: now, counted_bytes, uncounted_bytes: 0, full };
    }

    /// Notes a new executor.
    pub(in crate::core) fn charge_executor(&mut self, executor: &ExecutorInfo) {
        self.task_memory.uncounted_bytes += executor_size(executor) as u64;
    }

    /// Notes a new or changed record.
    pub(in crate::core) fn charge_record(&mut self, framework: &FrameworkInfo, task: &Task) {
        if !Owner::of(&task.labels, framework).team.is_default() {
            self.task_memory.uncounted_bytes += task_record_size(task) as u64;
        }
    }
}

/// Returns the active and completed tasks of a framework.
fn records(framework: &Framework) -> impl Iterator<Item = &Arc<Task>> {
    framework
        .tasks
        .values()
        .map(|record| &record.task)
        .chain(framework.completed.iter().map(|(_, task)| task))
}

/// Drops what only pages show. States and UUIDs stay, because they decide about late updates.
fn shorten_large_records(turn: &mut Turn<'_>, framework: &mut Framework, teams: &BTreeSet<TeamName>) {
    let is_large = |task: &Task| {
        task_record_size(task) > LARGE_TASK_BYTES
            && teams.contains(&Owner::of(&task.labels, &framework.info).team)
    };
    let ids: BTreeSet<_> =
        records(framework).filter(|task| is_large(task)).map(|task| task.task_id.clone()).collect();
    for id in ids {
        if let Some(record) = framework.tasks.get_mut(&id).filter(|record| is_large(&record.task)) {
            shorten_statuses(Arc::make_mut(&mut record.task));
        }
        if let Some(task) = framework.completed.get_mut(&id).filter(|task| is_large(task)) {
            let task = Arc::make_mut(task);
            shorten_statuses(task);
            task.name = id.to_string();
            task.details = None;
            task.supervision = Default::default();
            task.labels.retain(|label| [TEAM_LABEL, SUBMITTER_LABEL].contains(&label.key.as_str()));
            task.labels.shrink_to_fit();
        }
        turn.changed(Change::TaskMoved(framework.id.clone(), id));
    }
}

fn shorten_statuses(task: &mut Task) {
    for status in &mut task.statuses {
        status.message = Some(SHORTENED.to_owned());
        status.labels = Vec::new();
        status.images = Vec::new();
        status.omit_steps();
        status.details = None;
    }
}
