//! Tests of I/O limits and statistics, on a loop device that the test creates.

use std::path::{Path, PathBuf};
use std::process::Command;

use agent::core::Found;
use containerizer::isolation::cgroups::{CgroupSettings, IoLimit};

use super::harness::CgroupHarness;

const MB: u64 = 1 << 20;
/// Number of bytes that are read and written.
const READ: u64 = 3 * MB;
const WRITTEN: u64 = MB;
/// Files with the limits, in cgroup v1 and v2.
const LIMITS: [&str; 2] = ["blkio.throttle.read_bps_device", "io.max"];

/// A loop device, which is removed when this value is dropped.
struct ThrottledDisk {
    path: PathBuf,
    number: (u32, u32),
    _directory: tempfile::TempDir,
}

impl ThrottledDisk {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let blocks = directory.path().join("blocks");
        std::fs::File::create(&blocks).unwrap().set_len(8 * MB).unwrap();
        let output = Command::new("losetup").args(["--find", "--show"]).arg(&blocks).output().unwrap();
        assert!(output.status.success(), "cannot create a loop device: {output:?}");
        let path = PathBuf::from(String::from_utf8(output.stdout).unwrap().trim());
        let number = Path::new("/sys/block").join(path.file_name().unwrap()).join("dev");
        let number = std::fs::read_to_string(number).unwrap();
        let (major, minor) = number.trim().split_once(':').unwrap();
        let number = (major.parse().unwrap(), minor.parse().unwrap());
        Self { path, number, _directory: directory }
    }
}

impl Drop for ThrottledDisk {
    fn drop(&mut self) {
        let _ = Command::new("losetup").arg("--detach").arg(&self.path).status();
    }
}

fn with_limit(limit: IoLimit) -> CgroupSettings {
    CgroupSettings { io_limits: vec![limit], ..CgroupSettings::default() }
}

/// Returns a script that reads and writes without the page cache, and prints the time of each step. Uses the
/// uptime, because the clock of an emulated kernel may differ.
fn script(disk: &Path) -> String {
    let disk = disk.display();
    let reads = READ >> 16;
    let writes = WRITTEN >> 16;
    format!(
        "now() {{ cut -d' ' -f1 /proc/uptime; }}; a=$(now); \
         dd if={disk} of=/dev/null bs=64k count={reads} iflag=direct 2>/dev/null || exit 1; b=$(now); \
         dd if=/dev/zero of={disk} bs=64k count={writes} oflag=direct 2>/dev/null || exit 1; c=$(now); \
         echo took $a $b $c; echo done; exec sleep 1000"
    )
}

/// Returns the rates of reading and writing, in megabytes per second.
fn rates(stdout: &str) -> (f64, f64) {
    let line = stdout.lines().find_map(|line| line.strip_prefix("took ")).unwrap();
    let times: Vec<f64> = line.split(' ').map(|time| time.parse().unwrap()).collect();
    let rate = |bytes: u64, seconds: f64| (bytes / MB) as f64 / seconds.max(0.001);
    (rate(READ, times[1] - times[0]), rate(WRITTEN, times[2] - times[1]))
}

#[libactor::test]
#[ignore = "system test: needs root, cgroups and loop devices"]
async fn bandwidth_is_limited_and_counted() {
    let disk = ThrottledDisk::new();
    let limit = IoLimit {
        device: disk.number,
        read_bytes_per_sec: Some(MB),
        write_bytes_per_sec: Some(MB / 2),
        ..IoLimit::default()
    };
    for (limits, name) in [(with_limit(limit), "limited"), (CgroupSettings::default(), "free")] {
        let is_limited = !limits.io_limits.is_empty();
        let mut harness = CgroupHarness::new("cgroups/blkio", limits);
        let container = harness.start(name, "mem:64", &script(&disk.path)).await;
        harness.wait_for_line(&container.0, "done").await;
        let (read, written) = rates(&harness.stdout(&container.0));
        println!("{name}: {read:.2} MB/s read, {written:.2} MB/s written; the limits are 1 and 0.5");
        if is_limited {
            // The kernel does not limit the first tenth of a second.
            assert!(read <= 1.2 && written <= 0.7, "{read} {written}");
        }
        let usage = harness.usage(&container);
        let io = usage.io.iter().find(|io| io.device == disk.number);
        let io = io.unwrap_or_else(|| panic!("the device must be counted: {:?}", usage.io));
        assert_eq!((io.read_bytes, io.written_bytes), (READ, WRITTEN), "{io:?}");
        assert!(io.reads >= 1 && io.writes >= 1, "{io:?}");
        harness.destroy(&container.0).await;
        harness.close();
    }
}

#[libactor::test]
#[ignore = "system test: needs root, cgroups and loop devices"]
async fn operations_are_limited() {
    let disk = ThrottledDisk::new();
    let limit = IoLimit {
        device: disk.number,
        reads_per_sec: Some(20),
        writes_per_sec: Some(1000),
        ..IoLimit::default()
    };
    let mut harness = CgroupHarness::new("cgroups/blkio", with_limit(limit));
    let container = harness.start("operations", "mem:64", &script(&disk.path)).await;
    harness.wait_for_line(&container.0, "done").await;
    let (read, _) = rates(&harness.stdout(&container.0));
    // Each read has 64 KiB.
    let reads = read * 16.0;
    println!("{reads:.1} reads per second; the limit is 20");
    assert!(reads <= 25.0, "{reads}");
    harness.destroy(&container.0).await;
    harness.close();
}

/// The flags of the previous agent process no longer apply.
#[test]
#[ignore = "system test: needs root, cgroups and loop devices"]
fn limits_of_a_previous_run_are_removed() {
    let disk = ThrottledDisk::new();
    let (major, minor) = disk.number;
    let device = format!("{major}:{minor} ");
    let limit = IoLimit {
        device: disk.number,
        read_bytes_per_sec: Some(MB),
        writes_per_sec: Some(7),
        ..IoLimit::default()
    };
    let (directory, container) = libactor::run(async {
        let mut harness = CgroupHarness::new("cgroups/blkio", with_limit(limit));
        let container = harness.start("told", "mem:64", "echo ready; exec sleep 1000").await;
        harness.wait_for_line(&container.0, "ready").await;
        assert!(harness.read_cgroup_file(&container.0, &LIMITS).contains(&device));
        (harness.into_directory(), container)
    });
    libactor::run(async {
        let requested = vec![container.0.clone()];
        let other = IoLimit {
            read_bytes_per_sec: None,
            write_bytes_per_sec: Some(MB),
            writes_per_sec: None,
            ..limit
        };
        let (mut harness, found) =
            CgroupHarness::restart(directory, "cgroups/blkio", with_limit(other), requested).await;
        assert_eq!(found[&container.0], Found::Running(container.1));
        let content = harness.read_cgroup_file(&container.0, &LIMITS);
        // Cgroup v2 has all limits of a device in one line.
        assert!(
            !content.contains(&device) || content.contains("rbps=max wbps=1048576 riops=max wiops=max"),
            "{content}"
        );
        harness.destroy(&container.0).await;
        harness.close();
    });
}
