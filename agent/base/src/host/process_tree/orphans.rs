//! Kills processes that a previous agent process has left behind. They are found by the [mark](Owner::mark) in their
//! environment, which no process of another agent has.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::time::Duration;

use linux::procfs::{Environment, Matches, ProcessTable, Search, Stat};
use protocol::ContainerId;

use crate::host::os;
use crate::host::owner::Owner;

/// Maximum number of searches until no orphan is found. A killed process disappears after a few, unless the kernel blocks it.
/// Not in Mesos.
const MAX_SEARCHES: usize = 20;
/// Pause after the first search, for killed processes to exit and others to finish their `exec`. Doubled each time. Not in Mesos.
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// Maximum of that pause. All pauses together take less than three seconds. Not in Mesos.
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// Result of a search for orphans.
#[derive(Debug, Default)]
pub struct Orphans {
    /// IDs of the processes that were killed.
    pub killed: BTreeSet<i32>,
    /// How often all processes of the host were read.
    pub scans: usize,
}

/// Kills the containers of a stopped agent without reading its records. `work_dir` must be canonical. May block.
///
/// # Errors
/// The directory cannot be inspected.
pub fn kill_containers(work_dir: &Path) -> io::Result<()> {
    kill(Owner::of(work_dir)?, |_| true);
    Ok(())
}

/// Kills the processes of all containers of this owner that are `unwanted`. May block.
pub fn kill(owner: Owner, unwanted: impl Fn(&ContainerId) -> bool) -> Orphans {
    let is_orphan =
        |environment: &Environment| owner.container_of(environment).is_some_and(|id| unwanted(&id));
    let mut orphans = Orphans::default();
    match kill_all(is_orphan, &mut orphans) {
        Ok(remaining) if remaining.is_empty() => {}
        Ok(Matches { pids, undetermined, .. }) if pids.is_empty() => {
            tracing::warn!(
                ?undetermined,
                "cannot determine whether some processes belong to terminated containers"
            );
        }
        Ok(Matches { pids, .. }) => {
            tracing::error!(
                ?pids,
                "processes of terminated containers do not exit after SIGKILL; the kernel blocks them"
            );
        }
        Err(error) => {
            tracing::error!(%error, "cannot search /proc for processes of the previous agent process")
        }
    }
    orphans
}

/// Kills all processes with a matching environment. Returns those that remain.
fn kill_all(is_orphan: impl Fn(&Environment) -> bool, orphans: &mut Orphans) -> io::Result<Matches> {
    let mut search = Search::default();
    let mut others = BTreeMap::new();
    let mut remaining = Matches::default();
    let mut pause = FIRST_PAUSE;
    for _ in 0..MAX_SEARCHES {
        // Processes are stopped first, so that they cannot fork while the rest is searched.
        remaining = search.signal_all(|scan| find(scan, &is_orphan, &mut others), os::stop)?;
        orphans.scans = search.scans();
        if remaining.is_empty() {
            break;
        }
        remaining.pids.iter().copied().for_each(os::kill);
        orphans.killed.extend(&remaining.pids);
        // No event announces the end of an `exec`, or the exit of a process that is not a child.
        #[allow(clippy::disallowed_methods, reason = "the kernel has no event for this")]
        std::thread::sleep(pause);
        pause = MAX_PAUSE.min(pause * 2);
    }
    Ok(remaining)
}

/// Returns the processes with a matching environment. Stores the start times of all others in `others`, so
/// that their environment is read only once.
fn find(
    scan: &ProcessTable,
    is_orphan: impl Fn(&Environment) -> bool,
    others: &mut BTreeMap<i32, u64>,
) -> Matches {
    let mut found = Matches::default();
    let own = std::process::id().cast_signed();
    let is_new =
        |stat: &&Stat| stat.is_alive() && stat.pid != own && others.get(&stat.pid) != Some(&stat.start_time);
    let new: Vec<&Stat> = scan.processes().values().filter(is_new).collect();
    for stat in new {
        if !found.add(stat, Environment::read(stat), &is_orphan) {
            others.insert(stat.pid, stat.start_time);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command, Stdio};

    use super::*;

    /// Starts a process of a container. It exits when its standard input is closed.
    fn start(owner: Owner, container_id: &str) -> Child {
        Command::new("cat").envs([owner.mark(&container_id.into())]).stdin(Stdio::piped()).spawn().unwrap()
    }

    #[test]
    fn only_unwanted_processes_of_this_agent_are_killed() {
        let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [own, other] = directories.each_ref().map(|directory| Owner::of(directory.path()).unwrap());
        let mut children = [start(own, "ended"), start(own, "running"), start(other, "ended")];
        let orphans = kill(own, |id| id.as_str() == "ended");
        assert_eq!(orphans.killed, [children[0].id().cast_signed()].into());
        assert_eq!(children.each_mut().map(|child| child.wait().unwrap().code()), [None, Some(0), Some(0)]);
    }

    #[test]
    fn processes_that_start_and_exit_all_the_time_cause_no_further_scan() {
        let directory = tempfile::tempdir().unwrap();
        let owner = Owner::of(directory.path()).unwrap();
        let mut first = start(owner, "running");
        // Each time the search reads a process of the container, another one exits before the search has reached it.
        let short_lived = std::cell::RefCell::new(Vec::from_iter((0..5).map(|_| start(owner, "running"))));
        let orphans = kill(owner, |_| {
            if let Some(mut child) = short_lived.borrow_mut().pop() {
                child.wait().unwrap();
            }
            false
        });
        assert!(orphans.killed.is_empty());
        assert_eq!(orphans.scans, 1);
        for child in short_lived.borrow_mut().iter_mut().chain([&mut first]) {
            child.wait().unwrap();
        }
    }

    #[test]
    fn containers_without_records_are_killed() {
        let directory = tempfile::tempdir().unwrap();
        let mut child = start(Owner::of(directory.path()).unwrap(), "unrecorded");
        kill_containers(directory.path()).unwrap();
        assert_eq!(child.wait().unwrap().code(), None);
    }
}
