//! Drops the large fields of what a team adds to the history, which is otherwise only limited by its number of entries.

use libactor::message_size;
use protocol::team::{SUBMITTER_LABEL, TEAM_LABEL};
use protocol::{CommandInfo, ExecutorInfo, FrameworkInfo, Label, Owner, Task};
use serde::Serialize;

use crate::core::limits::MAX_HISTORY_FIELD_BYTES;

/// Replaces a text that is dropped.
const DROPPED: &str = "(too large for the history of the agent)";

pub(super) fn task(framework: &FrameworkInfo, task: &mut Task) {
    if Owner::of(&task.labels, framework).team.is_default() {
        return;
    }
    labels(&mut task.labels);
    clear_if_large(&mut task.details);
    clear_if_large(&mut task.supervision);
    if is_large(&task.name) {
        task.name = DROPPED.to_owned();
    }
    if is_large(&task.statuses) {
        task.statuses = task.statuses.pop().into_iter().collect();
    }
    if let Some(last) = task.statuses.last_mut().filter(is_large) {
        last.message = Some(DROPPED.to_owned());
        last.data = Default::default();
        last.labels = Vec::new();
        last.images = Vec::new();
        clear_if_large(&mut last.details);
    }
}

pub(super) fn executor(framework: &FrameworkInfo, executor: &mut ExecutorInfo) {
    if Owner::of(&executor.labels, framework).team.is_default() {
        return;
    }
    labels(&mut executor.labels);
    clear_if_large(&mut executor.name);
    clear_if_large(&mut executor.data);
    clear_if_large(&mut executor.details);
    clear_if_large(&mut executor.details_secrets);
    if is_large(&executor.command) {
        // The user decides who may read the sandbox.
        executor.command = CommandInfo { user: executor.command.user.take(), ..CommandInfo::shell(DROPPED) };
    }
}

fn labels(labels: &mut Vec<Label>) {
    if is_large(labels) {
        let find = |key| labels.iter().find(|label| label.key == key).cloned();
        *labels = [TEAM_LABEL, SUBMITTER_LABEL].into_iter().filter_map(find).collect();
    }
}

fn clear_if_large<T: Default + Serialize>(field: &mut T) {
    if is_large(field) {
        *field = T::default();
    }
}

fn is_large(field: &impl Serialize) -> bool {
    message_size(field) > MAX_HISTORY_FIELD_BYTES
}
