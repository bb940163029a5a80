//! Tests with killed processes, power failures and full disks: records that were reported as durable must
//! survive.

use std::fs;
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use libactor::Random;

use super::JournalUser;
use super::mounts::Mount;

/// Environment variable with the directory to which the writer process writes.
const DIRECTORY: &str = "JOURNAL_WRITER_DIRECTORY";
/// Environment variable that is set if the writer process must not remove records.
const KEEP_ALL: &str = "JOURNAL_WRITER_KEEP_ALL";

/// Writes as fast as possible, and prints the durable records, until the process is killed.
pub(crate) fn write<K: JournalUser>() {
    let directory = std::env::var_os(DIRECTORY).unwrap();
    let keep_all = std::env::var_os(KEEP_ALL).is_some();
    let open = K::open(Path::new(&directory)).unwrap();
    let mut output = std::io::stdout();
    writeln!(output, "\nstarted {}", K::check(K::contents(&open), keep_all)).unwrap();
    let why = K::write(open, keep_all, |number| writeln!(output, "durable {number}").unwrap());
    writeln!(output, "failed {why}").unwrap();
}

/// A writer process and its output so far.
struct WriterProcess {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
    started: Option<u64>,
    durable: Option<u64>,
    end: Option<String>,
}

impl WriterProcess {
    fn start<K: JournalUser>(directory: &Path, keep_all: bool) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .envs(keep_all.then_some((KEEP_ALL, "1")))
            .args(["--exact", K::WRITER_TEST, "--ignored", "--nocapture"])
            .env(DIRECTORY, directory)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines, started: None, durable: None, end: None }
    }

    /// Reads the output until `count` further records are durable. Returns whether there may be more output.
    fn read_until_durable(&mut self, count: u64) -> bool {
        let mut read = 0;
        while read < count {
            let Some(Ok(line)) = self.lines.next() else { return false };
            match line.split_once(' ') {
                Some(("durable", number)) => {
                    self.durable = Some(number.parse().unwrap());
                    read += 1;
                }
                Some(("started", number)) => self.started = Some(number.parse().unwrap()),
                Some(("failed", why)) => self.end = Some(why.to_owned()),
                _ => {}
            }
        }
        true
    }

    /// Kills the process and reads the rest of its output.
    fn kill(&mut self) {
        self.child.kill().unwrap();
        while self.read_until_durable(u64::MAX) {}
        self.child.wait().unwrap();
    }

    /// Asserts that all durable records exist as they were written. Returns the number of the newest one.
    fn verify<K: JournalUser>(&self, directory: &Path, keep_all: bool) -> u64 {
        let newest = K::check(K::contents(&K::open(directory).unwrap()), keep_all);
        let started = self.started.expect("the writer has started");
        let durable = self.durable.expect("a record is durable");
        assert!(newest >= durable, "record {durable} was durable, but the newest one is {newest}");
        assert!(newest > started, "the writer started at record {started}, and the newest one is {newest}");
        newest
    }
}

/// Returns the number of rounds, which `DISK_ROUNDS` overrides.
fn rounds(usual: u64) -> u64 {
    std::env::var("DISK_ROUNDS").map_or(usual, |rounds| rounds.parse().unwrap())
}

/// Kills the writer several times. Each run starts with the records of the last one.
pub(crate) fn killed_process<K: JournalUser>() {
    let root = tempfile::tempdir().unwrap();
    let mut last = None;
    for round in 0..rounds(4) {
        let mut writer = WriterProcess::start::<K>(root.path(), false);
        assert!(writer.read_until_durable(1 + Random::new(round).below(60)), "the writer ended by itself");
        writer.kill();
        assert!(
            last.is_none() || writer.started == last,
            "the journal had {last:?} at the end of the last run, and {:?} at the start of this one",
            writer.started
        );
        last = Some(writer.verify::<K>(root.path(), false));
    }
}

/// Creates an ext4 file system in a file.
fn image(root: &Path) -> PathBuf {
    let image = root.join("image");
    fs::File::create(&image).unwrap().set_len(96 << 20).unwrap();
    let output = Command::new("mkfs.ext4").args(["-q", "-F"]).arg(&image).output().unwrap();
    assert!(output.status.success(), "cannot create an ext4 file system: {output:?}");
    image
}

pub(crate) fn power_loss<K: JournalUser>() {
    let root = tempfile::tempdir().unwrap();
    let image = image(root.path());
    for round in 0..rounds(3) {
        let mount = Mount::new(root.path(), &["-o", "loop"], &image);
        let directory = mount.path().join(K::DIRECTORY);
        let mut writer = WriterProcess::start::<K>(&directory, false);
        assert!(writer.read_until_durable(1 + Random::new(round).below(60)), "the writer ended by itself");
        mount.lose_power();
        writer.kill();
        drop(mount);
        let mount = Mount::new(root.path(), &["-o", "loop"], &image);
        writer.verify::<K>(&mount.path().join(K::DIRECTORY), false);
    }
}

/// Fills a small file system. The writer must wait for space, continue when there is some, and lose nothing.
pub(crate) fn full_disk<K: JournalUser>() {
    let root = tempfile::tempdir().unwrap();
    let size = format!("size={}", K::FULL_DISK_SIZE);
    let mount = Mount::new(root.path(), &["-t", "tmpfs", "-o", &size], Path::new("tmpfs"));
    let directory = mount.path().join(K::DIRECTORY);
    let mut writer = WriterProcess::start::<K>(&directory, true);
    let count = AtomicU64::new(0);
    let larger = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            // The disk is full when nothing becomes durable for a while. If the writer was only slow, this test proves
            // less, but does not fail.
            let mut before = 0;
            let mut idle = 0;
            while idle < 10 {
                #[allow(clippy::disallowed_methods, reason = "polls a state that has no event")]
                std::thread::sleep(Duration::from_millis(100));
                let now = count.load(Ordering::Relaxed);
                idle = if now > 0 && now == before { idle + 1 } else { 0 };
                before = now;
            }
            mount.resize("64m");
            larger.store(true, Ordering::Relaxed);
        });
        let mut after = 0;
        while after < 20 {
            let end = writer.end.clone();
            assert!(writer.read_until_durable(1), "the writer ended: {end:?}");
            count.fetch_add(1, Ordering::Relaxed);
            after += u64::from(larger.load(Ordering::Relaxed));
        }
    });
    writer.kill();
    writer.verify::<K>(&directory, true);
}
