//! Process trees without cgroups, found by session, parent and environment.
//!
//! The main process of a container is an init process, which adopts all orphans of the container: see
//! the containerizer's module `launch`. So every process of a container descends from the main process,
//! whatever it does. This module kills all others; the main process then exits when the kernel has no children of it
//! any more, which no scan of `/proc` can tell for certain. The init process has the agent's privileges: if the agent
//! is root, other users cannot kill it.
//!
//! If the init process is killed nevertheless, its orphans become children of the agent, which is a subreaper
//! too. It finds them by their session, and by the container's [mark](Owner::mark) in their environment.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use libactor::sync::lock;
use linux::procfs::{Environment, Matches, ProcessTable, Stat};
use protocol::ContainerId;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::frozen;
use crate::host::owner::Owner;
use crate::host::{descriptors, os, syscalls};

/// Environment variable with the ID of a container. Other agents may have containers with the same ID.
const CONTAINER_ID_VARIABLE: &str = "MESOS_CONTAINER_ID";
/// Interval between scans while killed processes exit. Needed because SIGCHLD announces only the exit of
/// children.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between scans while a process is in the middle of an `exec`, which takes about this long.
const EXEC_SCAN_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum number of scans that wait for a process whose container cannot be determined. Far longer than an
/// `exec` takes on a busy host; a process that takes longer is exiting and blocked in the kernel. Not in
/// Mesos.
const MAX_UNDECIDED_SCANS: usize = 2_000;

/// Child processes that are waited for elsewhere, and that must therefore not be reaped as orphans. Shared by
/// all agents in this process.
static AWAITED: Mutex<BTreeSet<i32>> = Mutex::new(BTreeSet::new());

/// Finds the processes of containers in `/proc`.
#[derive(Clone, Debug)]
pub struct Sessions {
    owner: Owner,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// Containers of a previous agent process. This process has not adopted their orphans.
    recovered: BTreeMap<ContainerId, Recovered>,
    /// IDs and start times of processes whose container could not be determined. They are not waited for
    /// again.
    given_up: BTreeSet<(i32, u64)>,
}

/// State in which this process has found a container of a previous agent process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Recovered {
    WithMainProcess,
    /// The main process has exited at an unknown time. An unrelated daemon may have got its ID since, started a session with that
    /// ID, and exited too.
    WithoutMainProcess,
}

/// Search for the remaining processes of one container, over several scans.
struct Search<'a> {
    owner: Owner,
    container_id: &'a ContainerId,
    /// Process ID of the main process, which has been reaped: a running process with its ID is another one.
    main: i32,
    /// Start time of the main process, if the first scan found it. `None` before that scan.
    main_start: Option<Option<u64>>,
    recovered: bool,
    /// Whether the session with the ID `main` is known to be that of the container.
    owns_session: bool,
    /// Start times of processes whose environment names another container. Valid until processes are killed.
    others: BTreeMap<i32, u64>,
}

impl Sessions {
    /// Makes this process the subreaper of its descendants.
    pub fn new(owner: Owner) -> io::Result<Self> {
        os::adopt_orphans()?;
        Ok(Self { owner, state: Arc::default() })
    }

    /// Registers a container of a previous agent process.
    pub fn recover(&self, container_id: &ContainerId, main: i32) {
        let found = if Stat::read(main).is_some() {
            Recovered::WithMainProcess
        } else {
            Recovered::WithoutMainProcess
        };
        lock(&self.state).recovered.insert(container_id.clone(), found);
    }

    /// Records that the main process of a container has exited by itself. It has ended all others before.
    pub fn exited(&self, container_id: &ContainerId) {
        lock(&self.state).recovered.remove(container_id);
    }

    /// Removes a container whose main process has been reaped, and reaps its orphans.
    pub fn remove(&self, container_id: &ContainerId, main: i32) {
        lock(&self.state).recovered.remove(container_id);
        remove_awaited(main);
        reap_orphans();
    }

    /// Kills all processes of a container, including the main process, and waits until none is left.
    pub async fn kill(&self, main: i32) -> io::Result<()> {
        // Subscribed before the first scan, so that no exit is missed.
        let mut exited = signal(SignalKind::child())?;
        descriptors::wait_until_free().await;
        let mut killed = BTreeSet::new();
        let mut was_alone = false;
        while Stat::read(main).is_some_and(|stat| stat.is_alive()) {
            // A stopped process cannot fork, so stop processes until no new one appears, then kill them all. On a busy
            // host, processes that fork all the time would otherwise always be faster.
            let found = syscalls::with_priority(|| linux::procfs::signal_descendants(main, os::stop))?;
            let is_alone = found.is_empty();
            for pid in found {
                os::kill(pid);
                if !killed.insert(pid) {
                    frozen::thaw(pid);
                }
            }
            // An init process exits by itself when it has no children left. Others are the executor itself.
            if is_alone && was_alone {
                os::kill(main);
                frozen::thaw(main);
            }
            was_alone = is_alone;
            let _ = tokio::time::timeout(SCAN_INTERVAL, exited.recv()).await;
        }
        Ok(())
    }

    /// Kills the remaining processes of a container whose main process has been reaped, and waits until none
    /// is left.
    pub async fn kill_remaining(&self, container_id: &ContainerId, main: i32) -> io::Result<()> {
        // Subscribed before the first scan, so that no exit is missed.
        let mut exited = signal(SignalKind::child())?;
        let recovered = lock(&self.state).recovered.get(container_id).copied();
        if recovered.is_none() && has_no_orphans() {
            return Ok(());
        }
        let mut search = Search {
            owner: self.owner,
            container_id,
            main,
            main_start: None,
            recovered: recovered.is_some(),
            owns_session: recovered != Some(Recovered::WithoutMainProcess),
            others: BTreeMap::new(),
        };
        let mut processes = linux::procfs::Search::default();
        let mut undecided_scans = 0;
        loop {
            let mut found =
                syscalls::with_priority(|| processes.signal_all(|scan| search.find(scan), os::stop))?;
            reap_orphans();
            found.undetermined =
                found.undetermined.difference(&lock(&self.state).given_up).copied().collect();
            if found.is_empty() {
                return Ok(());
            }
            if !found.pids.is_empty() {
                undecided_scans = 0;
                search.others.clear();
                found.pids.into_iter().for_each(os::kill);
                let _ = tokio::time::timeout(SCAN_INTERVAL, exited.recv()).await;
                continue;
            }
            undecided_scans += 1;
            if undecided_scans > MAX_UNDECIDED_SCANS {
                self.give_up(container_id, found.undetermined);
                return Ok(());
            }
            // No signal announces the end of an `exec`.
            let _ = tokio::time::timeout(EXEC_SCAN_INTERVAL, exited.recv()).await;
        }
    }

    fn give_up(&self, container_id: &ContainerId, undecided: BTreeSet<(i32, u64)>) {
        tracing::warn!(
            %container_id,
            ?undecided,
            "cannot determine whether these processes belong to a terminated container; they may still be running"
        );
        let mut state = lock(&self.state);
        state.given_up.retain(|(pid, began)| Stat::read(*pid).is_some_and(|stat| stat.start_time == *began));
        state.given_up.extend(undecided);
    }
}

impl Search<'_> {
    /// Returns the container's processes among those of a scan.
    fn find(&mut self, scan: &ProcessTable) -> Matches {
        let all = scan.processes();
        let main = all.get(&self.main);
        let main_start = *self
            .main_start
            .get_or_insert_with(|| main.filter(|stat| !stat.is_alive()).map(|stat| stat.start_time));
        // The kernel does not reuse the ID of a session while any of its processes is running.
        let id_reused = main.is_some_and(|stat| Some(stat.start_time) != main_start);
        let mut found = Matches::default();
        let own = std::process::id().cast_signed();
        let adopted: BTreeSet<i32> = orphans(all).map(|stat| stat.pid).collect();
        let in_session = |stat: &Stat| !id_reused && (stat.pid == self.main || stat.session == self.main);
        for stat in all.values().filter(|stat| stat.is_alive() && stat.pid != own) {
            if self.owns_session && in_session(stat) {
                continue;
            }
            let is_orphan = self.recovered || adopted.contains(&stat.pid);
            let is_candidate = is_orphan || scan.started().contains(&stat.pid);
            if !is_candidate || self.others.get(&stat.pid) == Some(&stat.start_time) {
                continue;
            }
            let environment = Environment::read(stat);
            // Until a process is orphaned, its parent determines its container.
            let decided_by_parent = environment == Environment::Unavailable && !is_orphan;
            let is_marked = |environment: &Environment| {
                self.owner.container_of(environment).as_ref() == Some(self.container_id)
            };
            if !decided_by_parent && !found.add(stat, environment, is_marked) {
                self.others.insert(stat.pid, stat.start_time);
            }
        }
        let session = Vec::from_iter(all.values().filter(|stat| in_session(stat)).map(|stat| stat.pid));
        self.owns_session |= session.iter().any(|pid| found.pids.contains(pid));
        if self.owns_session {
            found.pids.extend(session);
        }
        found.pids = with_descendants(all, found.pids);
        found
    }
}

/// Starts a process that the caller will wait for, so that it is not reaped as an orphan however soon it
/// exits. `start` returns a value and the ID of the new process.
pub fn start_awaited<T, E>(start: impl FnOnce() -> Result<(T, i32), E>) -> Result<T, E> {
    // Locked until the ID is known: `reap_orphans` must not run in between.
    let mut awaited = lock(&AWAITED);
    let (value, pid) = start()?;
    awaited.insert(pid);
    Ok(value)
}

/// Spawns a command with [`start_awaited`].
pub fn spawn_awaited(command: &mut std::process::Command) -> io::Result<std::process::Child> {
    start_awaited(|| {
        let child = command.spawn()?;
        let pid = child.id().cast_signed();
        Ok((child, pid))
    })
}

/// Registers a process that a previous agent process has started and that the caller will wait for.
pub(crate) fn add_awaited(pid: i32) {
    lock(&AWAITED).insert(pid);
}

/// Removes a process that has been waited for.
pub fn remove_awaited(pid: i32) {
    lock(&AWAITED).remove(&pid);
}

/// Reaps orphans as they exit. Runs as long as the containerizer.
pub(crate) async fn reap_forever() {
    let Ok(mut exited) = signal(SignalKind::child()) else { return };
    while Signal::recv(&mut exited).await.is_some() {
        reap_orphans();
    }
}

/// Reaps orphans that have exited. An orphan is a child that this process has not started, which its session
/// shows: all descendants of the launcher are in sessions of their own.
fn reap_orphans() {
    let own = own_session();
    while let Some(pid) = linux::reaping::first_exited() {
        if awaited().contains(&pid) || Stat::read(pid).map(|stat| stat.session) == own {
            return; // Its waiter reaps it. This function runs again when the next child exits.
        }
        os::reap(pid);
    }
}

/// Returns whether this process certainly has no adopted children. Then nothing is left of a container whose main process it has
/// reaped. This is much cheaper than a scan.
fn has_no_orphans() -> bool {
    let own = std::process::id().cast_signed();
    let session = own_session();
    let first = linux::procfs::children(own);
    let second = BTreeSet::from_iter(linux::procfs::children(own));
    // The first list is complete if none of its processes was reaped while it was read.
    let is_complete = linux::procfs::lists_children() && first.iter().all(|pid| second.contains(pid));
    let others = &second - &*awaited();
    is_complete
        && others.into_iter().all(|pid| Stat::read(pid).is_some_and(|stat| Some(stat.session) == session))
}

fn awaited() -> MutexGuard<'static, BTreeSet<i32>> {
    lock(&AWAITED)
}

fn own_session() -> Option<i32> {
    Stat::read(std::process::id().cast_signed()).map(|stat| stat.session)
}

/// Returns the running processes of a container with the given main process.
pub fn processes_of(all: &BTreeMap<i32, Stat>, container_id: &ContainerId, main: i32) -> Vec<i32> {
    let in_session = all.values().filter(|stat| stat.pid == main || stat.session == main);
    let orphaned = orphans(all).filter(|stat| has_id(&Environment::read(stat), container_id));
    let found = in_session.chain(orphaned).map(|stat| stat.pid).collect();
    with_descendants(all, found).into_iter().collect()
}

/// Adds all descendants of the given processes. Leaves out this process and those that have exited.
fn with_descendants(all: &BTreeMap<i32, Stat>, mut found: BTreeSet<i32>) -> BTreeSet<i32> {
    let descendants = linux::procfs::descendants(all, found.iter().copied());
    found.extend(descendants);
    found.remove(&std::process::id().cast_signed());
    found.retain(|pid| all.get(pid).is_some_and(Stat::is_alive));
    found
}

/// Returns the running processes that this process has adopted: its children that it has not started.
fn orphans(all: &BTreeMap<i32, Stat>) -> impl Iterator<Item = &Stat> {
    let own = std::process::id().cast_signed();
    let awaited = awaited().clone();
    let session = all.get(&own).map(|stat| stat.session);
    all.values().filter(move |stat| {
        stat.parent == own && stat.is_alive() && Some(stat.session) != session && !awaited.contains(&stat.pid)
    })
}

fn has_id(environment: &Environment, container_id: &ContainerId) -> bool {
    environment.value(CONTAINER_ID_VARIABLE) == Some(container_id.as_str().as_bytes())
}

#[cfg(test)]
mod tests {
    use std::process::{Child, Command, Stdio};

    use super::*;

    fn sessions() -> Sessions {
        Sessions { owner: Owner::of("/".as_ref()).unwrap(), state: Arc::default() }
    }

    /// Starts a process that no other test reaps as an orphan.
    fn spawn(command: &mut Command) -> Child {
        spawn_awaited(command).unwrap()
    }

    /// A daemon in a session whose leader has exited. Killed when the test ends.
    struct Daemon(Stat);

    impl Daemon {
        fn start(variables: Vec<(String, String)>) -> Self {
            let script = "sleep 1000 >/dev/null 2>&1 & echo $!";
            let mut command = Command::new("setsid");
            let leader = spawn(command.args(["sh", "-c", script]).envs(variables).stdout(Stdio::piped()));
            let leader_pid = leader.id().cast_signed();
            let output = leader.wait_with_output().unwrap();
            remove_awaited(leader_pid);
            let pid = str::from_utf8(&output.stdout).unwrap().trim().parse().unwrap();
            Self(Stat::read(pid).unwrap())
        }

        fn is_running(&self) -> bool {
            crate::host::process_tree::identity::is_running(self.0.pid, self.0.start_time)
        }
    }

    impl Drop for Daemon {
        fn drop(&mut self) {
            if self.is_running() {
                os::kill(self.0.pid);
            }
        }
    }

    /// Tears down a container whose main process had the ID of the daemon's session, and has exited while no agent ran.
    async fn tear_down_recovered(container_id: &ContainerId, daemon: &Daemon) {
        let sessions = sessions();
        sessions.recover(container_id, daemon.0.session);
        sessions.kill_remaining(container_id, daemon.0.session).await.unwrap();
    }

    #[tokio::test]
    async fn session_with_the_id_of_a_long_exited_main_process_is_killed_only_with_a_mark() {
        let container_id = ContainerId::from(format!("reused-{}", std::process::id()));
        let unrelated = Daemon::start(Vec::new());
        tear_down_recovered(&container_id, &unrelated).await;
        assert!(unrelated.is_running());
        let own = Daemon::start(vec![sessions().owner.mark(&container_id)]);
        tear_down_recovered(&container_id, &own).await;
        assert!(!own.is_running());
    }

    #[tokio::test]
    async fn container_of_another_agent_with_the_same_id_survives() {
        let container_id = ContainerId::from(format!("same-{}", std::process::id()));
        let other_agent = Owner::of("/proc".as_ref()).unwrap();
        let id_variable = (CONTAINER_ID_VARIABLE.to_owned(), container_id.to_string());
        let foreign = Daemon::start(vec![other_agent.mark(&container_id), id_variable]);
        tear_down_recovered(&container_id, &foreign).await;
        assert!(foreign.is_running());
    }

    #[test]
    fn container_includes_its_session_and_all_descendants() {
        let process =
            |pid, parent, session| (pid, Stat { pid, parent, session, state: b'S', ..Stat::default() });
        let all = BTreeMap::from([
            process(10, 1, 10),
            process(11, 10, 10),
            process(12, 11, 12),
            process(13, 12, 12),
            process(14, 1, 10),
            process(20, 1, 20),
        ]);
        assert_eq!(processes_of(&all, &"none".into(), 10), [10, 11, 12, 13, 14]);
    }

    /// The kernel may reuse the ID of a main process before its container has been torn down.
    #[tokio::test]
    async fn process_that_reuses_the_id_of_a_reaped_main_process_survives() {
        let mut other = spawn(Command::new("setsid").args(["sleep", "1000"]));
        let pid = other.id().cast_signed();
        let sessions = sessions();
        sessions.kill_remaining(&"none".into(), pid).await.unwrap();
        assert!(Stat::read(pid).unwrap().is_alive());
        assert_eq!(other.try_wait().unwrap(), None);
        sessions.kill(pid).await.unwrap();
        assert_eq!(other.wait().unwrap().code(), None, "`kill` includes the main process");
        remove_awaited(pid);
    }
}
