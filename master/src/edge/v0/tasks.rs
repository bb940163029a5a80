//! JSON of tasks and their statuses.

use std::cmp::Ordering;

use protocol::wire::v0::V0Task;
use serde::ser::{Serialize, SerializeMap, Serializer};

use super::list::List;
use crate::edge::filter::Filter;
use crate::edge::snapshot::{FrameworkView, Snapshot, TaskView};

/// Content of `/tasks`: a selection of all tasks, including those of completed frameworks.
pub(crate) struct TasksPage<'a>(pub(crate) &'a Snapshot, pub(crate) &'a Filter);

impl Serialize for TasksPage<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(snapshot, filter) = self;
        let frameworks = snapshot.all_frameworks().filter(|framework| filter.framework(&framework.id));
        let mut tasks: Vec<&TaskView> = frameworks
            .flat_map(|one| all_tasks(one))
            .filter(|view| filter.task(&view.task.task_id))
            .collect();
        if filter.ascending {
            tasks.sort_by(|one, other| by_time(one, other));
        } else {
            tasks.sort_by(|one, other| by_time(other, one));
        }
        let mut map = serializer.serialize_map(None)?;
        let shown = || tasks.iter().skip(filter.offset).take(filter.limit).map(|view| task(view));
        map.serialize_entry("tasks", &List(shown))?;
        map.end()
    }
}

/// Returns all tasks of a framework, in any state.
pub(crate) fn all_tasks(framework: &FrameworkView) -> impl Iterator<Item = &TaskView> {
    let over = framework.unreachable_tasks.values().chain(framework.completed_tasks.values());
    framework.tasks.values().chain(over)
}

/// Returns the time of the first status as the sort key; tasks without one come first.
fn by_time(one: &TaskView, other: &TaskView) -> Ordering {
    let time = |view: &TaskView| view.task.statuses.first().map(|status| status.timestamp);
    time(one).cmp(&time(other))
}

/// Returns a task in the form that the older endpoints print.
pub(crate) fn task(view: &TaskView) -> V0Task<'_> {
    V0Task { task: &view.task, role: Some(&view.role) }
}
