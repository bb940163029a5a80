//! Decides which of the tasks with one name `meseta logs` shows.

use std::collections::BTreeSet;

use api::job_file::JobKind;

use crate::tasks::lookup::{NamedTasks, TaskEntry};

/// The tasks that the user has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// All tasks of a batch job, the active tasks of a service with the last crashed one of each instance, or
    /// the last run of a scheduled job. Without a job: the active tasks, or else all.
    Current,
    /// `--previous`: for each instance, the task before the newest one.
    Previous,
    /// `--all`: every task with the name.
    All,
}

/// Returns the wanted tasks, ordered by their index and then by their start. `job` is the kind of the job
/// that has the name.
pub(super) fn select(tasks: &NamedTasks, wanted: Wanted, job: Option<JobKind>) -> Vec<&TaskEntry> {
    let mut selected = match wanted {
        Wanted::All => tasks.all.iter().collect(),
        // Of tasks with the same ID, the newest one counts.
        Wanted::Current if tasks.is_id() => tasks.current().into_iter().take(1).collect(),
        Wanted::Current if job == Some(JobKind::Service) => without_old_crashes(tasks.current()),
        Wanted::Current => tasks.current(),
        Wanted::Previous => previous(&tasks.all),
    };
    selected.reverse();
    selected
        .sort_by_key(|entry| (entry.slot().index, entry.history.is_none().then(|| entry.task.id.clone())));
    selected
}

/// A service may have ended many tasks. Only the last crash of each instance explains its present state.
fn without_old_crashes(tasks: Vec<&TaskEntry>) -> Vec<&TaskEntry> {
    let has_active = tasks.iter().any(|entry| entry.is_active());
    let has_failed = |entry: &TaskEntry| entry.history.is_some_and(|history| history.failed);
    let mut crashed = BTreeSet::new();
    tasks
        .into_iter()
        .filter(|entry| {
            entry.is_active() || ((has_failed(entry) || !has_active) && crashed.insert(entry.slot()))
        })
        .collect()
}

fn previous(tasks: &[TaskEntry]) -> Vec<&TaskEntry> {
    let mut newest = BTreeSet::new();
    let mut before_newest = BTreeSet::new();
    tasks.iter().filter(|entry| !newest.insert(entry.slot()) && before_newest.insert(entry.slot())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tasks::lookup::tests::{ids, named};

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
            assert_eq!(ids(&select(&named("job", all), wanted, job)), expected, "{all} {wanted:?} {job:?}");
        }
    }
}
