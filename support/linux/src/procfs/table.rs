//! A table of all processes that misses none.
//!
//! While `/proc` is read, a process can fork a child behind the position that the scan has reached, and exit. The kernel assigns
//! process IDs in ascending order, so the newest ID tells which processes have started since.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;

use super::stat::Stat;

/// If more IDs than this were assigned, list `/proc` to find those in use instead of trying each ID.
const MAX_NEW_IDS: i32 = 1_000;
/// Maximum number of IDs that are tried or listed to catch up with new processes. Takes about a second.
const MAX_VISITED_IDS: usize = 100_000;
/// How often to look for new processes until there are none. Usually takes two rounds, or three if many processes start.
const MAX_ROUNDS: usize = 1_000;
/// How often to look up the new parents of orphans until no parent exits meanwhile.
const MAX_PARENT_ROUNDS: usize = 10;

/// All processes that are visible to this one.
///
/// When [`scan`](Self::scan) or [`update`](Self::update) returns, every living process is in the table or descends from a living
/// process that is. The parent of each process was alive when the table recorded it.
#[derive(Clone, Debug, Default)]
pub struct ProcessTable {
    processes: BTreeMap<i32, Stat>,
    started: BTreeSet<i32>,
    newest: i32,
    complete: bool,
}

impl ProcessTable {
    /// Reads all processes.
    ///
    /// # Errors
    /// `/proc` can't be read.
    pub fn scan() -> io::Result<Self> {
        let mut table = Self { newest: newest_pid()?, ..Self::default() };
        table.processes = processes()?;
        table.update()?;
        table.started.clear();
        Ok(table)
    }

    /// Returns the processes by ID.
    pub fn processes(&self) -> &BTreeMap<i32, Stat> {
        &self.processes
    }

    /// Returns the IDs of the processes that have started since the scan, as of the last update.
    pub fn started(&self) -> &BTreeSet<i32> {
        &self.started
    }

    /// Whether the last update caught up with all new processes. False if they start faster than they can be read.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// Reads these processes again, and removes those that no longer exist.
    pub fn refresh(&mut self, pids: impl IntoIterator<Item = i32>) {
        for pid in pids {
            match Stat::read(pid) {
                Some(stat) => self.processes.insert(pid, stat),
                None => self.processes.remove(&pid),
            };
        }
    }

    /// Adds the processes that have started since the last update. Much cheaper than another scan.
    ///
    /// # Errors
    /// `/proc` can't be read.
    pub fn update(&mut self) -> io::Result<()> {
        let mut newest = self.newest;
        self.complete = visit_new_ids(&mut newest, MAX_ROUNDS, |pid| {
            self.started.insert(pid);
            self.refresh([pid]);
        })?;
        self.newest = newest;
        self.refresh_orphans();
        Ok(())
    }

    /// Reads processes again whose parent is dead or missing: it has exited since, and they have a new parent now.
    fn refresh_orphans(&mut self) {
        for _ in 0..MAX_PARENT_ROUNDS {
            let is_orphan = |stat: &&Stat| {
                let parent = self.processes.get(&stat.parent);
                stat.is_alive() && stat.parent != 0 && !parent.is_some_and(Stat::is_alive)
            };
            let orphans: Vec<Stat> = self.processes.values().filter(is_orphan).copied().collect();
            self.refresh(orphans.iter().map(|stat| stat.pid));
            // A parent that this user can't see (`hidepid`) stays missing.
            let unchanged =
                |stat: &Stat| self.processes.get(&stat.pid).is_some_and(|now| now.parent == stat.parent);
            if orphans.iter().all(unchanged) {
                return;
            }
        }
    }
}

/// Returns the descendants of some processes, without these processes. Includes those that have exited.
pub fn descendants(processes: &BTreeMap<i32, Stat>, roots: impl IntoIterator<Item = i32>) -> BTreeSet<i32> {
    let mut children: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
    for stat in processes.values() {
        children.entry(stat.parent).or_default().push(stat.pid);
    }
    let mut found = BTreeSet::new();
    let mut pending = Vec::from_iter(roots);
    while let Some(parent) = pending.pop() {
        for pid in children.get(&parent).into_iter().flatten() {
            if found.insert(*pid) {
                pending.push(*pid);
            }
        }
    }
    found
}

/// Reads the processes listed in `/proc`, by ID. May miss those that start or exit meanwhile: see [`ProcessTable`].
///
/// # Errors
/// `/proc` can't be read.
pub fn processes() -> io::Result<BTreeMap<i32, Stat>> {
    Ok(listed_ids()?.into_iter().filter_map(|pid| Some((pid, Stat::read(pid)?))).collect())
}

/// Reads the processes that have one of the latest IDs, the youngest first, each at the moment when it is requested.
pub fn newest(count: usize) -> impl Iterator<Item = Stat> {
    newest_pid().into_iter().flat_map(move |last| (1..=last).rev().take(count)).filter_map(Stat::read)
}

fn listed_ids() -> io::Result<Vec<i32>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir("/proc")? {
        ids.extend(entry?.file_name().to_str().and_then(|name| name.parse::<i32>().ok()));
    }
    Ok(ids)
}

/// Visits the IDs that were assigned after `newest`, which it advances, until no further one is assigned meanwhile. Returns false
/// if it gives up before that, because processes start faster than they can be read.
pub(super) fn visit_new_ids(
    newest: &mut i32,
    max_rounds: usize,
    mut visit: impl FnMut(i32),
) -> io::Result<bool> {
    let mut visited = 0;
    for _ in 0..max_rounds {
        let before = std::mem::replace(newest, newest_pid()?);
        if *newest == before {
            return Ok(true);
        }
        if (0..=MAX_NEW_IDS).contains(&(*newest - before)) {
            visited += newest.abs_diff(before) as usize;
            (before + 1..=*newest).for_each(&mut visit);
        } else {
            let listed = listed_ids()?;
            visited += listed.len();
            listed.into_iter().filter(|pid| was_assigned_between(*pid, before, *newest)).for_each(&mut visit);
        }
        if visited > MAX_VISITED_IDS {
            break;
        }
    }
    Ok(false)
}

/// Whether an ID comes after `before` and not after `newest`. The kernel starts again with low IDs when it reaches its maximum.
pub(super) fn was_assigned_between(pid: i32, before: i32, newest: i32) -> bool {
    if before <= newest { before < pid && pid <= newest } else { before < pid || pid <= newest }
}

/// Returns the process ID that was assigned last.
pub(super) fn newest_pid() -> io::Result<i32> {
    // `loadavg` exists on every kernel, but some container runtimes fake its contents.
    let text = fs::read_to_string("/proc/sys/kernel/ns_last_pid")
        .or_else(|_| fs::read_to_string("/proc/loadavg"))?;
    let last = text.split_ascii_whitespace().next_back().and_then(|last| last.parse().ok());
    last.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "cannot parse the newest process ID"))
}
