//! Restores the state of the machine from the records.

use std::collections::BTreeMap;

use libactor::Time;
use protocol::{FrameworkId, Reason, TaskId, TaskInfo, TaskSpec, TaskState};

use crate::core::checkpoint::{Record, RecordKey, Records, TaskRecord, UpdateRecord};
use crate::core::parts::Executor;
use crate::core::state::Agent;
use crate::core::status_updates::record_status;
use crate::core::termination::TaskTermination;

impl Agent {
    /// Restores the state from the records, and removes records that refer to missing ones.
    pub(super) fn restore(&mut self, now: Time, records: Records) {
        let mut tasks: Vec<TaskRecord> = Vec::new();
        let mut updates: BTreeMap<(FrameworkId, TaskId), Vec<UpdateRecord>> = BTreeMap::new();
        // Keys are ordered: frameworks before executors before tasks before updates.
        for (key, record) in records.0 {
            let has_framework = match &key {
                RecordKey::Agent
                | RecordKey::Drain
                | RecordKey::Framework(_)
                | RecordKey::Resources
                | RecordKey::Witness
                | RecordKey::LedgerPage(_)
                | RecordKey::Operation(_) => true,
                RecordKey::Executor(framework_id, _)
                | RecordKey::Task(framework_id, _)
                | RecordKey::Update(framework_id, ..) => self.frameworks().contains_key(framework_id),
            };
            match record {
                _ if !has_framework => self.checkpoint.remove(key),
                // Restored before, because an agent without an ID has it too.
                Record::Agent(_) | Record::Resources(_) => {}
                Record::Operation(result) => self.operation_results.restore(result),
                Record::Witness(record) => self.witness.restore(record),
                Record::LedgerPage(number, page) => self.witness.restore_page(number, page),
                Record::Drain(drain) => self.drain.restore(drain),
                Record::Framework(info) => {
                    let Some(framework_id) = info.id.clone() else { continue };
                    self.workloads.add_framework(&framework_id, info);
                }
                Record::Executor(record) => {
                    let timeout = self.config.executor_reregistration_timeout;
                    self.workloads.add_executor(&record.framework_id.clone(), Executor::new(record, timeout));
                }
                Record::Task(record) => tasks.push(record),
                Record::Update(record) => {
                    let key = (record.framework_id.clone(), record.status.task_id.clone());
                    updates.entry(key).or_default().push(record);
                }
            }
        }
        tasks.sort_by_key(|record| (record.order, record.group_position));
        let mut last_group = None;
        for record in tasks {
            self.checkpoint.restore_task_order(record.order);
            let key = (record.task.framework_id.clone(), record.task.task_id.clone());
            self.restore_task(now, record, updates.remove(&key).unwrap_or_default(), &mut last_group);
        }
        for update in updates.into_values().flatten() {
            self.checkpoint.remove(Record::Update(update).key());
        }
        for framework_id in self.frameworks().keys().cloned().collect::<Vec<_>>() {
            self.workloads.remove_framework_if_idle(&framework_id, &mut self.checkpoint, &mut Vec::new());
        }
    }

    /// Restores a task. `last_group` is the `order` of the task that was queued last, if that task is in a group.
    fn restore_task(
        &mut self,
        now: Time,
        record: TaskRecord,
        updates: Vec<UpdateRecord>,
        last_group: &mut Option<u64>,
    ) {
        let TaskRecord { mut task, info, group_position, order, held_end } = record;
        let framework_id = task.framework_id.clone();
        let task_id = task.task_id.clone();
        for update in &updates {
            task.state = update.status.state;
            record_status(&mut task, &update.status);
        }
        // The outstanding update may have been forwarded: the status reported to the master must not fall behind it.
        let outstanding = updates.iter().position(|update| !update.acknowledged);
        let reported = outstanding.or(updates.len().checked_sub(1)).map(|at| &updates[at].status);
        if let Some(reported) = reported {
            task.status_update_state = Some(reported.state);
            task.status_update_uuid = reported.uuid;
        }
        let unacknowledged = updates.iter().any(|update| !update.acknowledged);
        if task.state.is_terminal() && !unacknowledged {
            self.add_to_ledger(&task);
            self.checkpoint.remove(RecordKey::Task(framework_id, task_id));
            return updates
                .into_iter()
                .for_each(|update| self.checkpoint.remove(Record::Update(update).key()));
        }
        if !updates.is_empty() {
            let team = self.team_of(&framework_id, &task.labels);
            self.update_streams.restore(&task, team, updates);
        }
        let Some(framework) = self.workloads.framework_mut(&framework_id) else { return };
        let state = task.state;
        let executor_id = task.executor_id.clone();
        framework.insert_task(task);
        if state.is_terminal() {
            return;
        }
        let executor = framework.executors.get_mut(&executor_id);
        if let (Some(executor), Some(status)) = (&executor, held_end) {
            return self.update_streams.hold_end(&executor.container_id, *status);
        }
        match (executor, info, state) {
            (Some(executor), Some(info), TaskState::Staging) => {
                let group = group_position.map(|_| order);
                executor.restore_staging_task(info, group, *last_group);
                *last_group = group;
            }
            (Some(_), _, state) if state != TaskState::Staging => {}
            _ => {
                let message = "The agent's record of the executor is damaged";
                let termination = TaskTermination::new(TaskState::Lost, Reason::AgentRestarted, message);
                self.report_termination(now, &framework_id, &task_id, termination, &mut Vec::new());
            }
        }
    }
}

impl Executor {
    /// Restores a task that the executor has not reported yet. If the executor had subscribed, it may have the task
    /// already.
    fn restore_staging_task(&mut self, info: TaskInfo, group: Option<u64>, last_group: Option<u64>) {
        let queue = if self.subscribed { &mut self.delivered } else { &mut self.queued };
        if group.is_none() {
            return queue.push_back(info.into());
        }
        match queue.back_mut() {
            Some(task) if task.is_group() && group == last_group => task.push(info),
            _ => queue.push_back(TaskSpec::group(vec![info])),
        }
    }
}
