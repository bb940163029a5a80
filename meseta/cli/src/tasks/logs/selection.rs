//! Decides which of the tasks with one name `meseta logs` shows.

use std::collections::BTreeSet;

use jobs::spec::JobKind;

use crate::tasks::TaskEntry;

/// The tasks that the user has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// All tasks of a batch job, the active tasks of a service with the last crashed one of each instance, or the last run of
    /// a scheduled job. Without a job: the active tasks, or else all.
    Current,
    /// `--previous`: for each instance, the task before the newest one.
    Previous,
    /// `--all`: every task with the name.
    All,
}

/// Returns the wanted tasks, ordered by their index and then by their start. `tasks` has the newest first. `job` is the kind
/// of the job that has the name.
pub(super) fn select(tasks: &[TaskEntry], wanted: Wanted, job: Option<JobKind>) -> Vec<TaskEntry> {
    let mut selected = match wanted {
        Wanted::All => tasks.iter().collect(),
        Wanted::Current => current(tasks, job),
        Wanted::Previous => previous(tasks),
    };
    selected.reverse();
    selected.sort_by_key(|task| match &task.history {
        Some(history) => (history.index, ""),
        None => (0, task.id.as_str()),
    });
    selected.into_iter().cloned().collect()
}

fn current(tasks: &[TaskEntry], job: Option<JobKind>) -> Vec<&TaskEntry> {
    let has_history = job.is_some() || tasks.iter().any(|task| task.history.is_some());
    let has_active = tasks.iter().any(TaskEntry::is_active);
    let mut selected: Vec<&TaskEntry> = tasks.iter().collect();
    if !has_history {
        selected.retain(|task| task.is_active() || !has_active);
        return selected;
    }
    selected.retain(|task| task.is_active() || task.is_of_current_job());
    if job == Some(JobKind::Service) {
        let mut crashed = BTreeSet::new();
        selected.retain(|task| match &task.history {
            Some(history) if !task.is_active() => {
                (history.failed || !has_active) && crashed.insert(task.instance())
            }
            _ => true,
        });
    }
    selected
}

fn previous(tasks: &[TaskEntry]) -> Vec<&TaskEntry> {
    let mut newest = BTreeSet::new();
    let mut before_newest = BTreeSet::new();
    tasks
        .iter()
        .filter(|task| !newest.insert(task.instance()) && before_newest.insert(task.instance()))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tasks::TaskHistory;

    /// Parses tasks such as `a:0:running`, the newest first: the ID, the index and the state.
    fn tasks(text: &str) -> Vec<TaskEntry> {
        let parse = |word: &str| {
            let [id, index, state] = word.split(':').collect::<Vec<_>>()[..] else { panic!("{word}") };
            let name = if state == "running" { "TASK_RUNNING" } else { "TASK_KILLED" };
            let mut task: TaskEntry = serde_json::from_value(json!({
                "id": id, "state": name, "framework_id": "F", "executor_id": id, "agent_id": "A", "container_id": null,
                "sandbox": id,
            }))
            .unwrap();
            let history =
                |index| TaskHistory { index, failed: state == "failed", is_current: state != "earlier" };
            task.history = index.parse().ok().map(history);
            task
        };
        text.split(' ').map(parse).collect()
    }

    #[test]
    fn tasks_are_selected_by_the_kind_of_their_job() {
        let batch = Some(JobKind::Batch);
        let service = Some(JobKind::Service);
        let history = "e:1:running d:0:ended c:1:failed b:1:failed a:0:earlier";
        for (all, wanted, job, expected) in [
            (history, Wanted::Current, batch, "d b c e"),
            (history, Wanted::Current, service, "c e"),
            (history, Wanted::Previous, service, "a c"),
            (history, Wanted::All, batch, "a d b c e"),
            ("b:0:ended a:0:ended", Wanted::Current, service, "b"),
            // A job that was removed has left tasks with the same name at the master.
            ("b:0:ended a:-:ended", Wanted::Current, batch, "b"),
            ("a:0:earlier", Wanted::Current, batch, ""),
            ("b:-:running a:-:ended", Wanted::Current, None, "b"),
            ("b:-:ended a:-:ended", Wanted::Current, None, "a b"),
        ] {
            let ids: Vec<String> = select(&tasks(all), wanted, job).into_iter().map(|task| task.id).collect();
            assert_eq!(ids.join(" "), expected, "{all} {wanted:?} {job:?}");
        }
    }
}
