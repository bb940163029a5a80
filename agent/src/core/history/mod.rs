//! Completed tasks for a new master, which has no other record of them.

use std::collections::BTreeMap;

use protocol::messages::AgentCall;
use protocol::recovery::Epoch;
use protocol::validate::task_record_size;
use protocol::{FrameworkId, FrameworkInfo, Task, UnixTime};

use crate::core::Output;
use crate::core::limits::{MAX_REPORTED_TASKS, REPORT_BYTES};
use crate::core::state::Agent;

impl Agent {
    /// Reports the newest completed tasks to the master.
    pub(in crate::core) fn report_history(&self, out: &mut Vec<Output>) {
        let mut tasks = self.workloads.completed_tasks();
        tasks.sort_by_key(|(_, task)| terminated_at(task));
        let excess = tasks.len().saturating_sub(MAX_REPORTED_TASKS);
        let mut part = HistoryPart::default();
        for (framework, task) in tasks.into_iter().skip(excess) {
            part.add(framework, task);
            if part.bytes >= REPORT_BYTES {
                self.registration.send(std::mem::take(&mut part).into_call(), out);
            }
        }
        if !part.tasks.is_empty() {
            self.registration.send(part.into_call(), out);
        }
    }

    /// Adds an ended task to the ledger, if it belongs to the built-in scheduler.
    pub(super) fn add_to_ledger(&mut self, task: &Task) {
        if self.frameworks().get(&task.framework_id).is_some_and(|framework| framework.info.is_built_in()) {
            self.witness.add_to_ledger(task, &mut self.checkpoint);
        }
    }

    pub(super) fn report_ledger(&self, epoch: Epoch, out: &mut Vec<Output>) {
        let built_in = self.frameworks().values().filter(|framework| framework.info.is_built_in());
        let present = built_in.flat_map(|framework| framework.tasks.values());
        self.registration.send(AgentCall::Ledger(self.witness.report(epoch, present)), out);
    }
}

fn terminated_at(task: &Task) -> Option<UnixTime> {
    task.statuses.last().and_then(|status| status.timestamp)
}

/// Tasks for one message.
#[derive(Default)]
struct HistoryPart {
    frameworks: BTreeMap<FrameworkId, FrameworkInfo>,
    tasks: Vec<Task>,
    bytes: usize,
}

impl HistoryPart {
    fn add(&mut self, framework: &FrameworkInfo, task: &Task) {
        self.bytes += task_record_size(task);
        self.frameworks.entry(task.framework_id.clone()).or_insert_with(|| framework.clone());
        self.tasks.push(task.clone());
    }

    fn into_call(self) -> AgentCall {
        AgentCall::History { frameworks: self.frameworks.into_values().collect(), tasks: self.tasks }
    }
}

#[cfg(test)]
pub(super) mod tests;
