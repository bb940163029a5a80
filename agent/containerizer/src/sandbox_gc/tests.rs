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
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let clock = Clock::manual(Clock::real().now());
        let collector = Self::collector(&directory, &clock);
        let metrics = Metrics::default();
        collector.register_metrics(&metrics);
        Self { directory, clock, collector, metrics }
    }

    fn collector(directory: &tempfile::TempDir, clock: &Clock) -> Collector {
        let settings = SandboxGcSettings {
            delay: 20 * HOUR,
            headroom_millionths: 0,
            interval: HOUR,
            ..Default::default()
        };
        // With half of the disk in use, sandboxes are kept for ten hours.
        Collector::with_usage(settings, directory.path().to_owned(), clock.clone(), |_| 500_000)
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

#[tokio::test]
async fn sandboxes_of_completed_runs_are_removed() {
    let dir = TestDir::new();
    dir.run("old", "a");
    dir.run("old", "b");
    let long_ago = dir.clock.now();
    dir.clock.advance(5 * HOUR);
    let running = dir.run("new", "c");
    record_end(&dir.directory.path().join(&running), long_ago);
    dir.collector.run_started(&"c".into(), &running);
    let recovered = dir.run("new", "d");
    record_end(&dir.directory.path().join(&recovered), long_ago);
    dir.collector.start(&["d".into()], &Reclaimer::default());
    dir.wait_until(|| dir.metric("gc/path_removals_succeeded") == 2.0).await;
    dir.wait_until(|| !dir.exists("old")).await;
    assert!(dir.exists("new/runs/c/stdout") && dir.exists("new/runs/d"));
    dir.collector.run_ended(&"c".into());
    dir.collector.run_ended(&"d".into());
    assert_eq!(dir.metric("gc/path_removals_pending"), 2.0);
    dir.wait_until(|| !dir.directory.path().join("slaves/S").exists()).await;
    assert_eq!((dir.metric("gc/path_removals_succeeded"), dir.metric("gc/path_removals_failed")), (4.0, 0.0));
}

#[tokio::test]
async fn end_time_of_a_run_is_recorded_in_its_sandbox() {
    let dir = TestDir::new();
    let run = dir.run("e", "a");
    let sandbox = dir.directory.path().join(&run);
    dir.clock.advance(9 * HOUR);
    dir.collector.run_started(&"a".into(), &run);
    dir.collector.run_ended(&"a".into());
    let ended = UNIX_EPOCH + Duration::from_nanos(dir.clock.now().as_nanos());
    dir.wait_until(|| fs::metadata(&sandbox).unwrap().modified().unwrap() == ended).await;
}

#[test]
fn directories_of_a_starting_run_are_not_removed() {
    let dir = TestDir::new();
    let runs = dir.directory.path().join("slaves/S/frameworks/F/executors/e/runs");
    fs::create_dir_all(&runs).unwrap();
    dir.collector.run_started(&"a".into(), Path::new("slaves/S/frameworks/F/executors/e/runs/a"));
    prune(&dir.collector.0, &runs);
    assert!(runs.exists());
    let sandbox = dir.collector.0.policy().run_ended("a".into(), dir.clock.now());
    assert!(sandbox.is_some());
    prune(&dir.collector.0, &runs);
    assert!(!dir.directory.path().join("slaves/S").exists() && dir.directory.path().join("slaves").exists());
}

/// Completes a run of each of these executors, with a minute after each.
fn complete_runs(dir: &TestDir, executors: &[&str]) {
    for executor in executors {
        dir.collector.run_started(&(*executor).into(), &dir.run(executor, executor));
        dir.collector.run_ended(&(*executor).into());
        dir.clock.advance(HOUR / 60);
    }
}

#[tokio::test]
async fn oldest_sandboxes_make_room_until_there_is_enough() {
    let dir = TestDir::new();
    let reclaimer = Reclaimer::default();
    dir.run("recovered", "r");
    complete_runs(&dir, &["c", "a", "b"]);
    assert!(!reclaimer.make_room(|| false));
    assert!(dir.exists("c") && dir.exists("recovered"), "the running containers are not known yet");
    dir.collector.start(&["r".into()], &reclaimer);
    assert!(reclaimer.make_room(|| !dir.exists("a")));
    assert_eq!(["c", "a", "b"].map(|executor| dir.exists(executor)), [false, false, true]);
    assert!(!reclaimer.make_room(|| false));
    assert!(!dir.exists("b") && dir.exists("recovered"));
}

#[tokio::test]
async fn headroom_is_restored_before_the_next_interval_but_new_output_stays_readable() {
    let mut dir = TestDir::new();
    let work_dir = dir.directory.path().to_owned();
    dir.collector = Collector::with_usage(Default::default(), work_dir, dir.clock.clone(), |_| 950_000);
    let reclaimer = Reclaimer::default();
    reclaimer.connect(&dir.collector.0);
    complete_runs(&dir, &["old"]);
    dir.collector.run_started(&"new".into(), &dir.run("new", "new"));
    dir.collector.run_ended(&"new".into());
    reclaimer.restore_headroom();
    assert!(!dir.exists("old") && dir.exists("new"));
}
