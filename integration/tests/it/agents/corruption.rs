//! Corrupted checkpoints and replicas. A daemon either starts or explains how to continue, and never crashes.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use agent::checkpoint::{DiskStore, directory};
use agent::core::checkpoint::{Batch, Change, Record};
use libactor::{Clock, Random};
use nix::sys::signal::Signal;
use protocol::FrameworkInfo;

use super::test_cluster::{TestCluster, poll_delay};
use crate::daemons::{DaemonExit, Meseta};
use crate::http::TIMEOUT;

/// Number of corruptions in an ordinary run; `MESETA_CORRUPTIONS` overrides it.
const CORRUPTIONS: u64 = 24;

/// Writes a checkpoint with some history, in the state that a killed agent leaves.
fn write_checkpoint(path: &Path) {
    let open = path.with_extension("open");
    let mut disk = DiskStore::open(&open, true).unwrap();
    let record = |number: u64| {
        let id = format!("F-{number}");
        let info = FrameworkInfo { id: Some(id.as_str().into()), ..FrameworkInfo::new("f".repeat(3_000)) };
        Record::Framework(info)
    };
    for number in 0..150 {
        let mut changes = vec![Change::Put(Box::new(record(number)))];
        changes.extend(number.checked_sub(10).map(|older| Change::Remove(record(older).key())));
        disk.store.write(Batch { number: number + 1, changes });
    }
    drop(disk);
    copy(&open, path);
    fs::remove_file(path.join("closed")).unwrap();
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for path in fs::read_dir(from).unwrap().map(|entry| entry.unwrap().path()) {
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy(&path, &target);
        } else {
            fs::copy(&path, target).unwrap();
        }
    }
}

fn files(directory: &Path, found: &mut Vec<PathBuf>) {
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files(&path, found);
        } else if fs::metadata(&path).unwrap().len() > 0 {
            found.push(path);
        }
    }
    found.sort();
}

/// Corrupts one file, and returns a description.
fn corrupt(directory: &Path, random: &mut Random) -> String {
    let mut below = |bound: usize| usize::try_from(random.below(bound as u64)).unwrap();
    let mut found = Vec::new();
    files(directory, &mut found);
    let journal = directory.join("journal/db");
    let path = if below(2) > 0 { &journal } else { &found[below(found.len())] };
    let name = path.strip_prefix(directory).unwrap().display();
    let file = File::options().write(true).open(path).unwrap();
    let mut bytes = fs::read(path).unwrap();
    let length = bytes.len();
    // Choose a byte that is in use.
    let from = below(length);
    let at = (from..length).chain(0..from).find(|at| bytes[*at] != 0).unwrap();
    match below(8) {
        6 => {
            // Copy a part of the file to another position, like a misdirected write.
            let from = below(length);
            let size = 1 << (9 + below(10));
            let from = from / 512 * 512;
            let to = at / 512 * 512;
            let piece = bytes[from..length.min(from + size)].to_vec();
            file.write_all_at(&piece, to as u64).unwrap();
            format!("{name}: {} bytes copied from {from} to {to}", piece.len())
        }
        7 => {
            // Clear the end of the file, as if it had never been written.
            let end = length / 512 * 512;
            let from = below(end + 1) / 512 * 512;
            file.write_all_at(&vec![0; length - from], from as u64).unwrap();
            format!("{name}: zeros from byte {from} to the end at {length}")
        }
        0 => {
            file.set_len(at as u64).unwrap();
            format!("{name}: truncated from {length} to {at} bytes")
        }
        1 => {
            let end = length.min(at + 4096);
            file.write_all_at(&vec![0; end - at], at as u64).unwrap();
            format!("{name}: zeros from byte {at} to {end} of {length}")
        }
        2 => {
            let end = length.min(at + 8);
            file.write_all_at(&vec![0xff; end - at], at as u64).unwrap();
            format!("{name}: ones from byte {at} to {end} of {length}")
        }
        _ => {
            bytes[at] ^= 1 << below(8);
            file.write_all_at(&bytes[at..=at], at as u64).unwrap();
            format!("{name}: a flipped bit in byte {at} of {length}")
        }
    }
}

/// Waits until a daemon listens. Returns `false` if it exits instead.
fn wait_until_listening(daemon: &mut Meseta, context: &str) -> bool {
    let clock = Clock::real();
    let start = clock.now();
    loop {
        let exited = daemon.has_exited();
        if daemon.log().iter().any(|line| line.contains("listening on")) {
            return true;
        } else if exited {
            return false;
        }
        assert!(clock.now().since(start) < TIMEOUT, "{context}: {:#?}", daemon.log());
        poll_delay();
    }
}

/// Returns the last log line of a daemon that could not start.
fn failure_message(exit: &DaemonExit, context: &str) -> String {
    assert_eq!((exit.code, exit.signal), (Some(1), None), "{context}: {exit:#?}");
    exit.log.last().cloned().unwrap_or_default()
}

/// Starts the agent. Returns its error message if it exits before it listens.
fn try_start(cluster: &mut TestCluster, strict: bool, context: &str) -> Option<String> {
    cluster.spawn_agent(&[&format!("--strict={strict}")], &[]);
    if wait_until_listening(cluster.agent(), context) {
        None
    } else {
        Some(failure_message(&cluster.wait_for_agent_exit(), context))
    }
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn agents_explain_corrupted_checkpoints_and_start_without_strict() {
    let mut cluster = TestCluster::start();
    cluster.kill_agent();
    let path = directory(&cluster.work_dir());
    let intact = cluster.shared_dir().join("intact");
    write_checkpoint(&intact);
    let trials = std::env::var("MESETA_CORRUPTIONS").map_or(CORRUPTIONS, |text| text.parse().unwrap());
    let mut explained = 0;
    let mut panics = 0;
    for seed in 0..trials {
        let mut random = Random::new(seed);
        fs::remove_dir_all(&path).unwrap();
        copy(&intact, &path);
        let context = format!("seed {seed}: {}", corrupt(&path, &mut random));
        let Some(last) = try_start(&mut cluster, true, &context) else {
            cluster.kill_agent();
            continue;
        };
        explained += 1;
        panics += u64::from(last.contains("sled panicked"));
        assert!(last.contains("is damaged") && last.contains("--strict=false"), "{context}: {last}");
        assert_eq!(try_start(&mut cluster, false, &context), None, "{context}: {last}");
        let aside = path.with_extension("damaged-1");
        let line = format!("backup={}", aside.display());
        assert!(cluster.agent().log().iter().any(|logged| logged.contains(&line)), "{context}: {last}");
        cluster.kill_agent();
        fs::remove_dir_all(aside).unwrap();
        // The new checkpoint must be intact.
        assert_eq!(try_start(&mut cluster, true, &context), None, "{context}: {last}");
        cluster.kill_agent();
    }
    println!("{explained} of {trials} corruptions prevent a start, {panics} of them with a panic of sled");
    assert!(explained > 0, "no corruption has prevented a start");
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn masters_explain_corrupted_replicas() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("master/replica");
    let work_dir = format!("--work_dir={}", root.path().join("master").display());
    let start = || Meseta::start_with(&["master", &work_dir, "--ip=127.0.0.1", "--port=0"], &[]);
    let mut master = start();
    assert!(wait_until_listening(&mut master, "intact"));
    master.signal(Signal::SIGKILL);
    master.wait_for_exit();
    let intact = root.path().join("intact");
    copy(&path, &intact);
    let trials = std::env::var("MESETA_CORRUPTIONS").map_or(CORRUPTIONS, |text| text.parse().unwrap());
    let mut explained = 0;
    let mut panics = 0;
    for seed in 0..trials {
        fs::remove_dir_all(&path).unwrap();
        copy(&intact, &path);
        let context = format!("seed {seed}: {}", corrupt(&path, &mut Random::new(seed)));
        let mut master = start();
        if wait_until_listening(&mut master, &context) {
            master.signal(Signal::SIGKILL);
            master.wait_for_exit();
            continue;
        }
        let last = failure_message(&master.wait_for_exit(), &context);
        explained += 1;
        panics += u64::from(last.contains("sled panicked"));
        assert!(
            last.contains("is damaged") && last.contains("meseta cluster master repair"),
            "{context}: {last}"
        );
    }
    println!("{explained} of {trials} corruptions prevent a start, {panics} of them with a panic of sled");
    assert!(explained > 0, "no corruption has prevented a start");
}

#[test]
fn checkpoint_is_closed_when_the_agent_exits_but_not_when_it_is_killed() {
    let mut cluster = TestCluster::start();
    let closed = directory(&cluster.work_dir()).join("closed");
    assert!(!closed.exists());
    cluster.agent().signal(Signal::SIGTERM);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    assert!(closed.exists());
    cluster.start_agent(&[], &[]);
    assert!(!closed.exists());
    cluster.kill_agent();
    assert!(!closed.exists());
    cluster.start_agent(&[], &[]);
}
