use std::sync::Arc;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use libactor::{Metrics, NodeConfig};

use super::caches::{DiskCache, RoomTest};
use super::work_dir::{prune, record_end};
use super::*;

const HOUR: Duration = Duration::from_secs(3600);

struct TestDir {
    directory: tempfile::TempDir,
    clock: Clock,
    collector: Collector,
    metrics: Metrics,
}

impl TestDir {
    /// Creates a collector for an empty work directory, with a manual clock and a constant disk usage.
    async fn new() -> Self {
        let settings = SandboxGcSettings {
            delay: 20 * HOUR,
            headroom_millionths: 0,
            interval: HOUR,
            ..Default::default()
        };
        // With half of the disk in use, sandboxes are kept for ten hours.
        Self::with(settings, |_| 500_000).await
    }

    async fn with(settings: SandboxGcSettings, usage: fn(&Path) -> Millionths) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let clock = Clock::manual(Clock::real().now());
        let node = Node::bind(NodeConfig { clock: clock.clone(), ..NodeConfig::default() }).await.unwrap();
        let work_dir = directory.path().to_owned();
        let collector = Collector::spawn_with_usage(&node, "sandbox-gc", settings, work_dir, usage).unwrap();
        Self { directory, clock, collector, metrics: node.metrics().clone() }
    }

    /// Makes room until the directory of an executor is removed, or without one, as much as possible.
    async fn make_room(&self, reclaimer: &Reclaimer, executor: Option<&str>) -> bool {
        let path =
            executor.map(|name| self.directory.path().join("slaves/S/frameworks/F/executors").join(name));
        let reclaimer = reclaimer.clone();
        let is_enough = move || path.as_ref().is_some_and(|path| !path.exists());
        let disk = self.directory.path().to_owned();
        tokio::task::spawn_blocking(move || reclaimer.make_room(&disk, is_enough)).await.unwrap()
    }

    fn run(&self, executor: &str, run: &str) -> PathBuf {
        let relative = PathBuf::from(format!("slaves/S/frameworks/F/executors/{executor}/runs/{run}"));
        let sandbox = self.directory.path().join(&relative);
        fs::create_dir_all(&sandbox).unwrap();
        fs::write(sandbox.join("stdout"), "output").unwrap();
        let latest = sandbox.with_file_name("latest");
        let _ = fs::remove_file(&latest);
        std::os::unix::fs::symlink(run, latest).unwrap();
        relative
    }

    fn exists(&self, relative: &str) -> bool {
        self.directory.path().join("slaves/S/frameworks/F/executors").join(relative).exists()
    }

    fn metric(&self, name: &str) -> f64 {
        self.metrics.snapshot()[name]
    }

    /// Advances the clock by an hour per check until a condition holds.
    async fn wait_until(&self, condition: impl Fn() -> bool) {
        let wait = async {
            while !condition() {
                self.clock.advance(HOUR);
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), wait).await.unwrap();
    }
}

#[libactor::test]
async fn sandboxes_of_completed_runs_are_removed() {
    let dir = TestDir::new().await;
    dir.run("old", "a");
    dir.run("old", "b");
    let long_ago = dir.clock.now();
    dir.clock.advance(5 * HOUR);
    let running = dir.run("new", "c");
    record_end(&dir.directory.path().join(&running), long_ago);
    dir.collector.run_started(&"c".into(), &TeamName::default(), &running);
    let recovered = dir.run("new", "d");
    record_end(&dir.directory.path().join(&recovered), long_ago);
    dir.collector.start(&["d".into()], &Reclaimer::default());
    dir.wait_until(|| dir.metric("gc/path_removals_succeeded") == 2.0).await;
    dir.wait_until(|| !dir.exists("old")).await;
    assert!(dir.exists("new/runs/c/stdout") && dir.exists("new/runs/d"));
    dir.collector.run_ended(&"c".into());
    dir.collector.run_ended(&"d".into());
    dir.wait_until(|| dir.metric("gc/path_removals_pending") == 2.0).await;
    dir.wait_until(|| dir.metric("gc/path_removals_pending") == 0.0).await;
    assert!(!dir.directory.path().join("slaves/S").exists());
    assert_eq!((dir.metric("gc/path_removals_succeeded"), dir.metric("gc/path_removals_failed")), (4.0, 0.0));
}

#[libactor::test]
async fn end_time_of_a_run_is_recorded_in_its_sandbox() {
    let dir = TestDir::new().await;
    let run = dir.run("e", "a");
    let sandbox = dir.directory.path().join(&run);
    dir.clock.advance(9 * HOUR);
    dir.collector.run_started(&"a".into(), &TeamName::default(), &run);
    dir.collector.run_ended(&"a".into());
    let ended = UNIX_EPOCH + Duration::from_nanos(dir.clock.now().as_nanos());
    dir.wait_until(|| fs::metadata(&sandbox).unwrap().modified().unwrap() == ended).await;
}

#[libactor::test]
async fn restarted_agent_removes_the_scratch_of_ended_runs_only() {
    let settings = SandboxGcSettings { delay: 1_000_000 * HOUR, ..Default::default() };
    let dir = TestDir::with(settings, |_| 0).await;
    let temporary = [".meseta-scratch", ".meseta-tmp/tmp", "containers/main/.meseta-scratch"];
    let [running, ended] = ["running", "ended"].map(|name| dir.directory.path().join(dir.run(name, name)));
    for path in temporary {
        fs::create_dir_all(running.join(path).join("data")).unwrap();
        fs::create_dir_all(ended.join(path).join("data")).unwrap();
    }
    std::os::unix::fs::symlink(&running, ended.join("containers/link")).unwrap();
    dir.clock.advance(9 * HOUR);
    let restart = UNIX_EPOCH + Duration::from_nanos(dir.clock.now().as_nanos());
    dir.collector.start(&["running".into()], &Reclaimer::default());
    dir.wait_until(|| fs::metadata(&ended).unwrap().modified().unwrap() >= restart).await;
    for path in temporary {
        assert!(running.join(path).join("data").exists() && !ended.join(path).exists(), "{path}");
    }
    assert!(ended.join("stdout").exists());
}

#[libactor::test]
async fn restarted_agent_makes_room_without_losing_results_or_output() {
    let dir = TestDir::new().await;
    let output = SandboxClaim { has_results: false, output_time: Some(1_000_000 * HOUR) };
    let claims =
        [("results", SandboxClaim { has_results: true, ..output }), ("loud", output), ("silent", output)];
    for (name, claim) in claims {
        let sandbox = dir.directory.path().join(dir.run(name, name));
        claim.write(&sandbox).unwrap();
        fs::create_dir(sandbox.join(".meseta-output")).unwrap();
        fs::write(sandbox.join("data"), "").unwrap();
        if name != "silent" {
            fs::write(sandbox.join(".meseta-output/stdout.0"), "output").unwrap();
        }
    }
    let pod = dir.directory.path().join(dir.run("pod", "pod"));
    output.write(&pod).unwrap();
    fs::create_dir_all(pod.join("containers/main")).unwrap();
    for name in ["stdout.1", "stdout.txt"] {
        fs::write(pod.join("containers/main").join(name), "").unwrap();
    }
    let reclaimer = Reclaimer::default();
    dir.collector.start(&[], &reclaimer);
    assert!(!dir.make_room(&reclaimer, None).await);
    assert!(dir.exists("results/runs/results/data") && !dir.exists("silent"));
    assert!(dir.exists("loud/runs/loud/.meseta-output/stdout.0") && !dir.exists("loud/runs/loud/data"));
    assert!(dir.exists("pod/runs/pod/containers/main/stdout.1"));
    assert!(!dir.exists("pod/runs/pod/containers/main/stdout.txt"));

    dir.collector.release("F".into(), "loud".into(), SandboxRelease::All);
    dir.wait_until(|| !dir.exists("loud")).await;
    assert!(dir.exists("results/runs/results/stdout"));

    let unfetched = || find_unfetched(dir.directory.path(), dir.clock.now());
    dir.collector.release("F".into(), "pod".into(), SandboxRelease::All);
    dir.wait_until(|| !dir.exists("pod")).await;
    assert!(unfetched().unwrap().ends_with("results"));
    dir.collector.release("F".into(), "results".into(), SandboxRelease::All);
    dir.wait_until(|| unfetched().is_none()).await;
}

#[test]
fn directories_of_a_starting_run_are_not_removed() {
    let directory = tempfile::tempdir().unwrap();
    let work_dir = directory.path();
    let runs = work_dir.join("slaves/S/frameworks/F/executors/e/runs");
    let reclaimer = Reclaimer::default();
    std::thread::scope(|scope| {
        reclaimer.while_creating(|| {
            fs::create_dir_all(&runs).unwrap();
            assert!(reclaimer.parents.try_write().is_err());
            scope.spawn(|| prune(work_dir, &runs, &reclaimer.parents));
            fs::create_dir(runs.join("a")).unwrap();
        });
    });
    fs::remove_dir(runs.join("a")).unwrap();
    prune(work_dir, &runs, &reclaimer.parents);
    assert!(!work_dir.join("slaves/S").exists() && work_dir.join("slaves").exists());
}

/// Completes a run of each of these executors, with a minute after each.
fn complete_runs(dir: &TestDir, executors: &[&str]) {
    for executor in executors {
        dir.collector.run_started(&(*executor).into(), &TeamName::default(), &dir.run(executor, executor));
        dir.collector.run_ended(&(*executor).into());
        dir.clock.advance(HOUR / 60);
    }
}

#[libactor::test]
async fn oldest_sandboxes_make_room_until_there_is_enough() {
    let dir = TestDir::new().await;
    let reclaimer = Reclaimer::default();
    dir.run("recovered", "r");
    complete_runs(&dir, &["c", "a", "b"]);
    assert!(!dir.make_room(&reclaimer, None).await);
    assert!(dir.exists("c") && dir.exists("recovered"), "the running containers are not known yet");
    dir.collector.start(&["r".into()], &reclaimer);
    assert!(dir.make_room(&reclaimer, Some("a")).await);
    assert_eq!(["c", "a", "b"].map(|executor| dir.exists(executor)), [false, false, true]);
    assert!(!dir.make_room(&reclaimer, None).await);
    assert!(!dir.exists("b") && dir.exists("recovered"));
}

#[libactor::test]
async fn headroom_is_restored_before_the_next_interval_but_new_output_stays_readable() {
    let dir = TestDir::with(Default::default(), |_| 950_000).await;
    let reclaimer = Reclaimer::default();
    reclaimer.connect(dir.collector.address.clone(), dir.directory.path().to_owned());
    complete_runs(&dir, &["old"]);
    dir.collector.run_started(&"new".into(), &TeamName::default(), &dir.run("new", "new"));
    dir.collector.run_ended(&"new".into());
    tokio::task::spawn_blocking(move || reclaimer.restore_headroom()).await.unwrap();
    assert!(!dir.exists("old") && dir.exists("new"));
}

/// A cache with the files in a directory.
#[derive(Debug)]
struct FileCache(PathBuf);

impl DiskCache for FileCache {
    fn directory(&self) -> &Path {
        &self.0
    }

    fn unused(&self) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(&self.0)?.map(|entry| Ok(entry?.path())).collect()
    }

    fn evict(&self, is_enough: RoomTest) -> io::Result<bool> {
        self.unused()?.iter().take_while(|_| !is_enough()).try_for_each(fs::remove_file)?;
        Ok(true)
    }
}

#[libactor::test]
async fn caches_make_room_before_any_sandbox() {
    fn cached_files(work_dir: &Path) -> u64 {
        fs::read_dir(work_dir.join("cache")).unwrap().count() as u64
    }
    let dir = TestDir::with(Default::default(), |work_dir| 50_000 + 100_000 * cached_files(work_dir)).await;
    let work_dir = dir.directory.path().to_owned();
    fs::create_dir(work_dir.join("cache")).unwrap();
    for number in 0..9 {
        fs::write(work_dir.join(format!("cache/{number}")), "").unwrap();
    }
    let reclaimer = Reclaimer::new(vec![Arc::new(FileCache(work_dir.join("cache")))]);
    complete_runs(&dir, &["failed"]);
    dir.collector.start(&[], &reclaimer);
    let collect = move || {
        reclaimer.restore_headroom();
        assert_eq!(cached_files(&work_dir), 8);
        let path = work_dir.clone();
        assert!(reclaimer.make_room(&work_dir, move || cached_files(&path) <= 2));
        assert_eq!(cached_files(&work_dir), 2);
    };
    tokio::task::spawn_blocking(collect).await.unwrap();
    assert!(dir.exists("failed"));
}
