//! Sends new files to running tasks. An executor signals its command only if the content differs, so a new leader simply
//! sends the present files again.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::limits::MAX_TASK_BYTES;
use protocol::messages::Call;
use protocol::task_files::{FILES_EXECUTOR, FilesOrder, FilesReceipt, TemplateNeeds};
use protocol::{AgentId, ExecutorId, TaskId, TaskState};

use super::templates::address_bytes;
use crate::core::alarms::Alarm;
use crate::core::{Jobs, Output};
use crate::launch::json_hash;
use crate::limits::{INPUTS_INTERVAL, MAX_FILE_ORDERS, MAX_MESSAGE_CHARS};

/// The delivery of one state of a service's files.
#[derive(Debug, Default)]
pub(super) struct RewriteProgress {
    digest: u64,
    /// The tasks that have answered.
    answered: BTreeSet<TaskId>,
    /// The tasks whose answers are outstanding.
    ordered: BTreeSet<TaskId>,
    is_unfinished: bool,
    has_failed: bool,
}

impl Jobs {
    pub(super) fn send_files(&mut self, name: &JobId, needs: &TemplateNeeds) {
        let version = self.current(name).clone();
        let files = self.task_files(&version.spec, needs);
        let stamps: Vec<_> = needs
            .secrets
            .iter()
            .map(|secret| self.configuration.secrets.stamp(&version.owner(), secret))
            .collect();
        let digest = json_hash(&(&files, stamps, version.number));
        let running = self.tasks(name).filter(|task| {
            task.state == TaskState::Running && task.template == version.template && !task.is_stopping()
        });
        let reachable = running.filter(|task| {
            task.confirmed
                && self.subscription.reaches(task)
                && self.agent(&task.agent_id).is_some_and(|agent| agent.connected)
        });
        let tasks: BTreeMap<TaskId, AgentId> =
            reachable.map(|task| (task.id.clone(), task.agent_id.clone())).collect();
        let progress = &mut self.configuration.watches.entry(name.clone()).or_default().rewrite;
        if progress.digest != digest {
            *progress = RewriteProgress { digest, ..RewriteProgress::default() };
        }
        if address_bytes(&files) > MAX_TASK_BYTES {
            if !progress.has_failed {
                progress.has_failed = true;
                let failure = format!(
                    "the addresses have more than {MAX_TASK_BYTES} bytes; use service() instead of instances()"
                );
                self.report_failed_rewrite(name, &failure);
            }
            return;
        }
        progress.answered.retain(|id| tasks.contains_key(id));
        progress.is_unfinished = progress.answered.len() < tasks.len();
        for (task_id, agent_id) in tasks.into_iter().filter(|(id, _)| !progress.answered.contains(id)) {
            if progress.ordered.len() < MAX_FILE_ORDERS && progress.ordered.insert(task_id.clone()) {
                let signal = version.spec.on_change.signal().map(str::to_owned);
                let order = FilesOrder { task_id, digest, files: files.clone(), signal };
                let data = serde_json::to_vec(&order).expect("an order must have only textual keys").into();
                self.held.push(Output::Call(Call::Message {
                    agent_id,
                    executor_id: FILES_EXECUTOR.into(),
                    data,
                }));
                self.timers.set(Alarm::Inputs(name.clone()), self.now + INPUTS_INTERVAL);
            }
        }
    }

    fn report_failed_rewrite(&mut self, name: &JobId, failure: &str) {
        self.report_input_failure(
            name,
            format!("the new files were not applied: {failure:.MAX_MESSAGE_CHARS$}"),
        );
        self.tables.jobs.edit(name).inputs.get_or_insert_default().has_failed_rewrite = true;
    }

    /// Reviews a service again, and repeats the orders without an answer.
    pub(in crate::core) fn retry_inputs(&mut self, name: JobId) {
        let _focus = self.focus.on(&name);
        if let Some(watch) = self.configuration.watches.get_mut(&name) {
            watch.rewrite.ordered.clear();
        }
        self.stale.insert(name);
    }

    /// Reports whether running tasks of a service have yet to confirm its files.
    pub(in crate::core) fn awaits_files(&self, name: &JobId) -> bool {
        self.current(name).spec.on_change.rewrites()
            && self.configuration.watches.get(name).is_some_and(|watch| watch.rewrite.is_unfinished)
    }

    pub(in crate::core) fn files_reported(&mut self, executor_id: &ExecutorId, receipt: FilesReceipt) {
        let task_id = TaskId::from(executor_id.as_str());
        let Some(name) = self.tables.task_keys().get(&task_id).map(|key| key.job.clone()) else { return };
        let Some(progress) = self.configuration.watches.get_mut(&name).map(|watch| &mut watch.rewrite) else {
            return;
        };
        if progress.digest != receipt.files_digest || !progress.ordered.remove(&task_id) {
            return;
        }
        progress.answered.insert(task_id);
        self.stale.insert(name.clone());
        if progress.has_failed {
            return;
        }
        if let Some(failure) = receipt.failure {
            progress.has_failed = true;
            self.report_failed_rewrite(&name, &failure);
        } else if self.tables.jobs[&name].inputs.as_deref().is_some_and(|inputs| inputs.has_failed_rewrite) {
            let job = self.tables.jobs.edit(&name);
            job.inputs.get_or_insert_default().has_failed_rewrite = false;
            job.update_failure = None;
        }
    }
}
