//! Sends new files to running tasks. An executor signals its command only if the content differs, so a new leader simply
//! sends the present files again.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use protocol::limits::MAX_TASK_BYTES;
use protocol::messages::Call;
use protocol::task_files::{FILES_EXECUTOR, FilesOrder, FilesReceipt, TaskFiles, TemplateNeeds};
use protocol::{AgentId, TaskId};

use super::ConfigurationMemory;
use super::templates::address_bytes;
use crate::launch::json_hash;
use crate::limits::MAX_FILE_ORDERS;
use crate::store::{JobVersion, Tables};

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

/// The files of a service cannot be sent.
#[derive(Debug, thiserror::Error)]
#[error("the addresses have more than {MAX_TASK_BYTES} bytes; use service() instead of instances()")]
pub(crate) struct TooManyAddresses;

/// The meaning of a task's answer to an order.
#[derive(PartialEq)]
pub(crate) enum RewriteAnswer {
    /// No such order is outstanding.
    Unexpected,
    /// The failure of these files was reported before.
    AfterFailure,
    /// The answer decides whether the rewrite counts as failed.
    Decisive,
}

impl ConfigurationMemory {
    /// Reports whether running tasks of a service have yet to confirm its files.
    pub(crate) fn awaits_files(&self, tables: &Tables, name: &JobId) -> bool {
        tables.current(name).spec.rewrites_files()
            && self.watches.get(name).is_some_and(|watch| watch.rewrite.is_unfinished)
    }

    /// Returns the next orders for the reachable tasks that have not confirmed these files. An error occurs only once.
    pub(crate) fn order_files(
        &mut self,
        version: &JobVersion,
        needs: &TemplateNeeds,
        files: &TaskFiles,
        tasks: BTreeMap<TaskId, AgentId>,
    ) -> Result<Vec<Call>, TooManyAddresses> {
        let owner = version.owner();
        let stamps: Vec<_> = needs.secrets.iter().map(|secret| self.secrets.stamp(&owner, secret)).collect();
        let versions: Vec<_> =
            needs.secrets.iter().map(|secret| self.secrets.version(&owner, secret)).collect();
        let digest = json_hash(&(files, stamps, versions, version.number));
        let progress = &mut self.watches.entry(version.spec.name.clone()).or_default().rewrite;
        if progress.digest != digest {
            *progress = RewriteProgress { digest, ..RewriteProgress::default() };
        }
        if address_bytes(files) > MAX_TASK_BYTES {
            let is_reported = std::mem::replace(&mut progress.has_failed, true);
            return if is_reported { Ok(Vec::new()) } else { Err(TooManyAddresses) };
        }
        progress.answered.retain(|id| tasks.contains_key(id));
        progress.is_unfinished = progress.answered.len() < tasks.len();
        let mut calls = Vec::new();
        for (task_id, agent_id) in tasks.into_iter().filter(|(id, _)| !progress.answered.contains(id)) {
            if progress.ordered.len() < MAX_FILE_ORDERS && progress.ordered.insert(task_id.clone()) {
                let signal =
                    version.spec.service().and_then(|service| service.on_change.signal()).map(str::to_owned);
                let order = FilesOrder { task_id, digest, files: files.clone(), signal };
                let data = serde_json::to_vec(&order).expect("an order must have only textual keys").into();
                calls.push(Call::Message { agent_id, executor_id: FILES_EXECUTOR.into(), data });
            }
        }
        Ok(calls)
    }

    /// Lets the next review repeat the orders without an answer.
    pub(crate) fn repeat_orders(&mut self, name: &JobId) {
        if let Some(watch) = self.watches.get_mut(name) {
            watch.rewrite.ordered.clear();
        }
    }

    pub(crate) fn record_answer(
        &mut self,
        name: &JobId,
        task_id: TaskId,
        receipt: &FilesReceipt,
    ) -> RewriteAnswer {
        let Some(progress) = self.watches.get_mut(name).map(|watch| &mut watch.rewrite) else {
            return RewriteAnswer::Unexpected;
        };
        if progress.digest != receipt.files_digest || !progress.ordered.remove(&task_id) {
            return RewriteAnswer::Unexpected;
        }
        progress.answered.insert(task_id);
        if progress.has_failed {
            return RewriteAnswer::AfterFailure;
        }
        progress.has_failed = receipt.failure.is_some();
        RewriteAnswer::Decisive
    }
}
