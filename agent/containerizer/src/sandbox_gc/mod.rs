//! Garbage collection of sandboxes: those of completed runs are kept for a while and then removed, earlier if the disk
//! is full. Source: Mesos.
//!
//! | module | contents |
//! |---|---|
//! | `policy` | decides which sandbox is removed, and when |
//! | `reclaim` | removes sandboxes at once, for work that needs their space |
//! | `remove` | removes a directory tree whose contents are not trusted |

mod policy;
pub(crate) mod reclaim;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use libactor::sync::lock;
use libactor::{Clock, Metrics, Time};
use protocol::ContainerId;
use tokio::sync::Notify;

use crate::host::nofollow;
use crate::host::os::DiskSpace;
use policy::{Millionths, Policy, Removal};

pub use reclaim::Reclaimer;

/// Settings, with the defaults of their flags.
#[derive(Clone, Copy, Debug)]
pub struct SandboxGcSettings {
    /// `--gc_delay`: maximum age of the sandbox of a completed run.
    pub delay: Duration,
    /// `--gc_disk_headroom`: share of the disk that should stay free, in millionths.
    pub headroom_millionths: u64,
    /// `--disk_watch_interval`: interval between two checks of the disk usage.
    pub interval: Duration,
    /// `--gc_non_executor_container_sandboxes`: whether sandboxes of nested containers are removed while their parents run.
    pub includes_nested: bool,
}

impl SandboxGcSettings {
    /// Returns how long a sandbox is kept at the current usage of the disk.
    pub(crate) fn max_age(&self, work_dir: &Path) -> Duration {
        Policy::new(self.delay, self.headroom_millionths).max_age(usage(work_dir))
    }
}

impl Default for SandboxGcSettings {
    fn default() -> Self {
        Self {
            delay: Duration::from_secs(7 * 24 * 3600),
            headroom_millionths: 100_000,
            interval: Duration::from_secs(60),
            includes_nested: true,
        }
    }
}

/// Removes sandboxes until it is dropped.
#[derive(Debug)]
pub struct Collector(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    work_dir: PathBuf,
    clock: Clock,
    /// Measures the used share of the disk; replaced in tests.
    usage: fn(&Path) -> Millionths,
    settings: SandboxGcSettings,
    policy: Mutex<Policy>,
    /// Locked by the thread that scans for sandboxes or removes one.
    removing: Mutex<()>,
    /// Whether the work directory must be scanned for sandboxes that are missing in the policy.
    rescan: AtomicBool,
    /// Completed runs and their end times, which a thread writes to the modification times of their sandboxes.
    completed: Mutex<Vec<(PathBuf, Time)>>,
    wake: Notify,
    stopped: AtomicBool,
    succeeded: AtomicU64,
    failed: AtomicU64,
    max_age_secs: AtomicU64,
}

impl Collector {
    /// Creates a collector that removes nothing until [`Collector::start`].
    pub fn new(settings: SandboxGcSettings, work_dir: PathBuf, clock: Clock) -> Self {
        Self::with_usage(settings, work_dir, clock, usage)
    }

    fn with_usage(
        settings: SandboxGcSettings,
        work_dir: PathBuf,
        clock: Clock,
        usage: fn(&Path) -> Millionths,
    ) -> Self {
        let policy = Policy::new(settings.delay, settings.headroom_millionths);
        Self(Arc::new(Inner {
            work_dir,
            clock,
            usage,
            settings,
            max_age_secs: AtomicU64::new(policy.max_age(0).as_secs()),
            policy: Mutex::new(policy),
            removing: Mutex::default(),
            rescan: AtomicBool::new(true),
            completed: Mutex::default(),
            wake: Notify::new(),
            stopped: AtomicBool::new(false),
            succeeded: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }))
    }

    /// Registers the metrics, under Mesos's names.
    pub fn register_metrics(&self, metrics: &Metrics) {
        type Read = fn(&Inner) -> u64;
        let gauges: [(&str, Read); 4] = [
            ("gc/path_removals_succeeded", |inner| inner.succeeded.load(Ordering::Relaxed)),
            ("gc/path_removals_failed", |inner| inner.failed.load(Ordering::Relaxed)),
            ("gc/path_removals_pending", |inner| inner.policy().pending() as u64),
            ("slave/executor_directory_max_allowed_age_secs", |inner| {
                inner.max_age_secs.load(Ordering::Relaxed)
            }),
        ];
        for (name, read) in gauges {
            let inner = self.0.clone();
            metrics.pulled(name, move || read(&inner) as f64);
        }
    }

    /// Starts the collection. `running` lists the recovered containers, which may still be running; all other sandboxes
    /// belong to completed runs. From now on, the `reclaimer` can remove them too. Must be called on a tokio runtime.
    pub fn start(&self, running: &[ContainerId], reclaimer: &Reclaimer) {
        let mut policy = self.0.policy();
        running.iter().for_each(|container_id| policy.run_started(container_id.clone(), None));
        drop(policy);
        reclaimer.connect(&self.0);
        tokio::spawn(collect(self.0.clone()));
    }

    /// Marks a run as running. Must be called before its sandbox is created. `sandbox` is relative to the work
    /// directory.
    pub fn run_started(&self, container_id: &ContainerId, sandbox: &Path) {
        let sandbox = self.0.work_dir.join(sandbox);
        self.0.policy().run_started(container_id.clone(), Some(sandbox));
    }

    /// Marks a run as completed, because all of its processes have exited. Must be called on a tokio runtime.
    pub fn run_ended(&self, container_id: &ContainerId) {
        let now = self.0.clock.now();
        match self.0.policy().run_ended(container_id.clone(), now) {
            // A restarted agent reads the end time from the sandbox.
            Some(sandbox) => {
                let mut completed = self.0.completed();
                completed.push((sandbox, now));
                // Runs that end at about the same time share a thread.
                if completed.len() == 1 {
                    let inner = self.0.clone();
                    drop(tokio::task::spawn_blocking(move || inner.record_ends()));
                }
            }
            None => self.0.rescan.store(true, Ordering::Relaxed),
        }
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.0.stopped.store(true, Ordering::Relaxed);
        self.0.wake.notify_one();
    }
}

impl Inner {
    fn policy(&self) -> MutexGuard<'_, Policy> {
        self.policy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn completed(&self) -> MutexGuard<'_, Vec<(PathBuf, Time)>> {
        self.completed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the end times of all completed runs.
    fn record_ends(&self) {
        let mut done = 0;
        loop {
            let mut completed = self.completed();
            completed.drain(..done);
            if completed.is_empty() {
                return;
            }
            let batch = completed.clone();
            drop(completed);
            batch.iter().for_each(|(sandbox, at)| record_end(sandbox, *at));
            done = batch.len();
        }
    }

    fn stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }
}

/// Checks the disk periodically. The blocking work is done on another thread, one sandbox after the other.
async fn collect(inner: Arc<Inner>) {
    while !inner.stopped() {
        let thread_inner = inner.clone();
        if tokio::task::spawn_blocking(move || collect_due(&thread_inner)).await.is_err() {
            tracing::error!("sandbox garbage collection has stopped after a panic");
            return;
        }
        tokio::select! {
            () = inner.clock.sleep(inner.settings.interval) => {}
            () = inner.wake.notified() => {}
        }
    }
}

/// Removes all sandboxes that exceed the maximum age for the current disk usage.
fn collect_due(inner: &Inner) {
    remove_each(inner, || {
        let usage = (inner.usage)(&inner.work_dir);
        let policy = inner.policy();
        inner.max_age_secs.store(policy.max_age(usage).as_secs(), Ordering::Relaxed);
        policy.due(inner.clock.now(), usage)
    });
}

/// Removes sandboxes as long as `next` returns one. Several threads may do so at the same time; they take turns.
fn remove_each(inner: &Inner, mut next: impl FnMut() -> Option<Removal>) {
    let mut failed = BTreeSet::new();
    while !inner.stopped() {
        let _turn = lock(&inner.removing);
        if inner.rescan.swap(false, Ordering::Relaxed) {
            scan_sandboxes(inner);
        }
        // A sandbox that cannot be removed is retried at the next check, however full the disk is.
        let Some(Removal { container_id, sandbox }) =
            next().filter(|next| !failed.contains(&next.container_id))
        else {
            return;
        };
        match remove::remove(&sandbox, &mut || !inner.stopped()) {
            Ok(()) => {
                tracing::info!(sandbox = %sandbox.display(), "sandbox removed");
                inner.succeeded.fetch_add(1, Ordering::Relaxed);
                inner.policy().removed(&container_id);
                sandbox.parent().into_iter().for_each(|runs| prune(inner, runs));
            }
            Err(_) if inner.stopped() => return,
            Err(error) => {
                tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove sandbox");
                inner.failed.fetch_add(1, Ordering::Relaxed);
                inner.policy().removal_failed(&container_id, inner.clock.now());
                failed.insert(container_id);
            }
        }
    }
}

/// Returns the used share of the disk's bytes or inodes, whichever is larger.
fn usage(work_dir: &Path) -> Millionths {
    DiskSpace::at(work_dir).map(DiskSpace::used_millionths).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot determine the disk usage");
        0
    })
}

/// Scans the work directory for sandboxes: `slaves/*/frameworks/*/executors/*/runs/*`.
fn scan_sandboxes(inner: &Inner) {
    let agents = directories(&inner.work_dir.join("slaves"));
    let frameworks = agents.flat_map(|agent| directories(&agent.join("frameworks")));
    let executors = frameworks.flat_map(|framework| directories(&framework.join("executors")));
    for executor in executors {
        let runs = executor.join("runs");
        let mut has_runs = false;
        for run in directories(&runs) {
            let Some(name) = run.file_name().and_then(|name| name.to_str()) else { continue };
            has_runs = true;
            let modified = fs::symlink_metadata(&run).and_then(|metadata| metadata.modified());
            let since_epoch =
                modified.ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
            let modified = Time::default() + since_epoch;
            inner.policy().sandbox_found(name.into(), run.clone(), modified, inner.clock.now());
        }
        if !has_runs {
            prune(inner, &runs);
        }
    }
}

fn directories(path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path())
}

/// Removes a `runs` directory that contains no run any more, and its parents that are then empty.
fn prune(inner: &Inner, runs: &Path) {
    // The lock is held until the end, so that a new run cannot start to use one of these directories in the meantime.
    let policy = inner.policy();
    let latest = runs.join("latest");
    if !policy.in_use(runs) && latest.is_symlink() && !latest.exists() {
        // If this fails, the directory is not empty and stays too.
        let _ = fs::remove_file(latest);
    }
    let slaves = inner.work_dir.join("slaves");
    for directory in runs.ancestors().take_while(|directory| **directory != slaves) {
        // Fails if the directory is not empty.
        if policy.in_use(directory) || fs::remove_dir(directory).is_err() {
            return;
        }
    }
}

fn record_end(sandbox: &Path, now: Time) {
    let opened = nofollow::open_real_directory(sandbox);
    let at = UNIX_EPOCH + Duration::from_nanos(now.as_nanos());
    match opened.and_then(|directory| directory.set_modified(at)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::debug!(sandbox = %sandbox.display(), %error, "cannot record the end of a run in its sandbox");
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests;
