//! Signalling all processes of a kind, even if they fork or exec to escape.
//!
//! Processes exit and leave children behind while `/proc` is read, and the kernel's lists of children can skip
//! entries while others are reaped. Process IDs are assigned in sequence, so a scan also visits every ID that was
//! assigned during it.

use std::collections::BTreeSet;
use std::io;

use super::table::{newest_pid, visit_new_ids};
use super::{Environment, ProcessTable, Stat, children, descendants, lists_children, processes};

/// How often to look for new and undetermined processes. An exec takes a few of these rounds.
const MAX_ROUNDS: usize = 200;

/// How often to look for new descendants until none appears. Each time takes microseconds.
const MAX_NEW_PROCESSES: usize = 100_000;

/// Processes that a caller selected from a [`ProcessTable`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matches {
    /// IDs of the matching processes.
    pub pids: BTreeSet<i32>,
    /// Processes whose environment was unavailable, so that they may match: ID and start time.
    pub undetermined: BTreeSet<(i32, u64)>,
    /// Whether processes started faster than they could be read, so that some may be missing.
    incomplete: bool,
}

impl Matches {
    pub fn of(pids: BTreeSet<i32>) -> Self {
        Self { pids, ..Self::default() }
    }

    /// Whether no process matches, for certain.
    pub fn is_empty(&self) -> bool {
        self.pids.is_empty() && self.undetermined.is_empty() && !self.incomplete
    }

    /// Adds a process if its environment matches, or if the environment is unavailable. Returns whether it was added.
    pub fn add(
        &mut self,
        process: &Stat,
        environment: Environment,
        matches: impl FnOnce(&Environment) -> bool,
    ) -> bool {
        if environment == Environment::Unavailable {
            return self.undetermined.insert((process.pid, process.start_time));
        }
        matches(&environment) && self.pids.insert(process.pid)
    }
}

/// A search for all processes of a kind. Its user repeats [`signal_all`](Self::signal_all) until no process matches.
///
/// On a host where processes start all the time, every scan of `/proc` meets some that are in an `exec` or have just exited, so
/// that their environment is unavailable. Another scan would only meet others. The search therefore keeps its table while nothing
/// matches, and reads only the undetermined processes again, and those that they may have started.
#[derive(Debug, Default)]
pub struct Search {
    /// The table of the previous call, if no process has matched in it.
    table: Option<ProcessTable>,
    /// IDs and start times of the processes in `table` that were undetermined.
    undetermined: BTreeSet<(i32, u64)>,
    scans: usize,
}

impl Search {
    /// Calls `signal` once for every process that `select` returns, including those that start meanwhile, until no new one appears.
    ///
    /// `signal` should stop or kill the process, so that it can't start others. Returns all processes that were signalled, and
    /// those that remain undetermined.
    ///
    /// # Errors
    /// `/proc` can't be read.
    pub fn signal_all(
        &mut self,
        mut select: impl FnMut(&ProcessTable) -> Matches,
        mut signal: impl FnMut(i32),
    ) -> io::Result<Matches> {
        let mut table = self.current_table()?;
        let mut all = Matches::default();
        for _ in 0..MAX_ROUNDS {
            let selected = select(&table);
            let before = all.pids.len();
            for pid in selected.pids {
                if all.pids.insert(pid) {
                    signal(pid);
                }
            }
            all.undetermined = selected.undetermined;
            all.incomplete = !table.is_complete();
            // Wait for undetermined processes only if others matched: without those, the caller decides whether to wait.
            if all.pids.len() == before && (all.pids.is_empty() || all.undetermined.is_empty()) {
                break;
            }
            table.refresh(all.undetermined.iter().map(|(pid, _)| *pid));
            table.update()?;
        }
        if all.pids.is_empty() {
            self.table = Some(table);
            self.undetermined.clone_from(&all.undetermined);
        }
        Ok(all)
    }

    /// Returns how often this search has read all processes of the host.
    pub fn scans(&self) -> usize {
        self.scans
    }

    fn current_table(&mut self) -> io::Result<ProcessTable> {
        let Some(mut table) = self.table.take() else {
            self.scans += 1;
            return ProcessTable::scan();
        };
        table.refresh(self.undetermined.iter().map(|(pid, _)| *pid));
        let is_running = |(pid, start_time): &(i32, u64)| {
            table.processes().get(pid).is_some_and(|stat| stat.is_alive() && stat.start_time == *start_time)
        };
        // A new process can only match if it descends from one that has matched, or whose environment was never read.
        if !table.is_complete() || !self.undetermined.iter().all(is_running) {
            table.update()?;
        }
        Ok(table)
    }
}

/// Calls `signal` once for every running descendant of a process, including those that start meanwhile, until no new one appears.
/// Returns them.
///
/// Processes that fork all the time are signalled as soon as they are read, before they can start a successor and exit. A process
/// that the kernel is just creating may be missing: repeat the call until it returns none.
///
/// # Errors
/// `/proc` can't be read.
pub fn signal_descendants(root: i32, mut signal: impl FnMut(i32)) -> io::Result<BTreeSet<i32>> {
    let mut newest = newest_pid()?;
    let mut found = BTreeSet::new();
    // Many containers may end at once: if each scanned all processes, that would take quadratic time.
    if lists_children() {
        signal_listed(root, &mut found, &mut signal);
    } else {
        let all = processes()?;
        found = descendants(&all, [root]);
        found.retain(|pid| all.get(pid).is_some_and(Stat::is_alive));
        found.iter().copied().for_each(&mut signal);
    }
    visit_new_ids(&mut newest, MAX_NEW_PROCESSES, |pid| {
        // The parent of a new process is the one that started it, or `root` if that has exited.
        let is_descendant = |stat: &Stat| stat.parent == root || found.contains(&stat.parent);
        if Stat::read(pid).is_some_and(|stat| stat.is_alive() && is_descendant(&stat)) && found.insert(pid) {
            signal(pid);
        }
    })?;
    Ok(found)
}

/// Signals the running descendants of a process that are in the kernel's lists of children, and adds them to `found`.
fn signal_listed(root: i32, found: &mut BTreeSet<i32>, signal: &mut impl FnMut(i32)) {
    let mut seen = BTreeSet::new();
    for _ in 0..MAX_ROUNDS {
        // The children of a process that exits meanwhile move to the list of `root`.
        let mut pending = children(root);
        pending.retain(|pid| !seen.contains(pid));
        if pending.is_empty() {
            return;
        }
        while let Some(pid) = pending.pop() {
            if seen.insert(pid) && Stat::read(pid).is_some_and(|stat| stat.is_alive()) {
                found.insert(pid);
                signal(pid);
                pending.extend(children(pid));
            }
        }
    }
}
