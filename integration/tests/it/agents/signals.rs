//! Signals that arrive while an agent or a master starts.

use std::fs::File;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use libactor::{Clock, Random};
use nix::sys::signal::Signal;
use protocol::TaskState;

use super::test_cluster::{TestCluster, poll_delay, sleep};
use super::test_framework::TestFramework;
use crate::daemons::{DaemonExit, Meseta};
use crate::http::TIMEOUT;

/// Number of agents that receive a signal at a random time of their start.
const TRIALS: u64 = 12;

/// Upper limit for the duration of an agent's start, also in debug builds.
const START_MILLIS: u64 = 200;

/// The value of a flag that is read from a named pipe. A daemon reads its flags early, and blocks until there
/// is a value.
struct PipedFlag(PathBuf);

impl PipedFlag {
    fn new(directory: &Path, name: &str) -> Self {
        let path = directory.join(name);
        assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
        Self(path)
    }

    fn flag(&self, name: &str) -> String {
        format!("--{name}=file://{}", self.0.display())
    }

    /// Waits until a process reads the flag.
    fn wait_for_reader(&self) -> File {
        const O_NONBLOCK: i32 = 0o4000;
        let clock = Clock::real();
        let start = clock.now();
        loop {
            match File::options().write(true).custom_flags(O_NONBLOCK).open(&self.0) {
                Ok(file) => return file,
                // Without a reader the error is ENXIO, which has no `ErrorKind`.
                Err(error) => assert_ne!(error.kind(), ErrorKind::NotFound, "{error}"),
            }
            assert!(clock.now().since(start) < TIMEOUT, "no process reads {}", self.0.display());
            poll_delay();
        }
    }
}

/// Starts an agent, and sends it a signal while it reads its flags.
fn signal_during_start(cluster: &mut TestCluster, signal: Signal) -> DaemonExit {
    let piped_flag = PipedFlag::new(&cluster.shared_dir(), signal.as_str());
    cluster.spawn_agent(&[&piped_flag.flag("attributes")], &[]);
    let mut value = piped_flag.wait_for_reader();
    cluster.agent().signal(signal);
    value.write_all(b"rack:r1").unwrap();
    drop(value);
    cluster.wait_for_agent_exit()
}

#[test]
fn sigusr1_during_the_start_of_an_agent_terminates_its_tasks() {
    let mut cluster = TestCluster::start();
    let framework = TestFramework::start(&cluster, "early", true);
    framework.launch("runs", "exec sleep 100000");
    framework.wait_running("runs");
    cluster.kill_agent();
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        let exit = signal_during_start(&mut cluster, signal);
        assert_eq!((exit.code, exit.signal), (Some(0), None), "{signal}: {:#?}", exit.log);
        assert!(!cluster.processes().is_empty(), "{signal}: the tasks must continue");
    }
    let exit = signal_during_start(&mut cluster, Signal::SIGUSR1);
    assert_eq!((exit.code, exit.signal), (Some(0), None), "{:#?}", exit.log);
    cluster.wait_until_clean();
    cluster.start_agent(&[], &[]);
    let history = framework.wait_terminated("runs");
    assert_ne!(history.states().last(), Some(&TaskState::Finished), "{history:#?}");
    assert_eq!(framework.violations(), [""; 0]);
}

#[test]
fn signals_during_the_start_of_a_master_stop_it() {
    let root = tempfile::tempdir().unwrap();
    let work_dir = format!("--work_dir={}", root.path().join("master").display());
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        let piped_flag = PipedFlag::new(root.path(), signal.as_str());
        let master =
            Meseta::start(&["master", &work_dir, "--ip=127.0.0.1", "--port=0", &piped_flag.flag("hostname")]);
        let mut value = piped_flag.wait_for_reader();
        master.signal(signal);
        value.write_all(b"localhost").unwrap();
        drop(value);
        let exit = master.wait_for_exit();
        assert_eq!((exit.code, exit.signal), (Some(0), None), "{signal}: {:#?}", exit.log);
    }
}

#[test]
fn signals_at_any_time_of_the_start_stop_an_agent() {
    let mut cluster = TestCluster::start();
    cluster.agent().signal(Signal::SIGUSR1);
    assert_eq!(cluster.wait_for_agent_exit().code, Some(0));
    let mut random = Random::new(1);
    let mut handled = 0;
    for trial in 0..TRIALS {
        // An agent creates this file when it opens its work directory.
        let lock = cluster.work_dir().join("agent.lock");
        std::fs::remove_file(&lock).unwrap_or_default();
        let signals = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGUSR1];
        let signal = signals[usize::try_from(random.below(3)).unwrap()];
        cluster.spawn_agent(&[], &[]);
        sleep(Duration::from_millis(random.below(START_MILLIS)));
        cluster.agent().signal(signal);
        let exit = cluster.wait_for_agent_exit();
        match exit.code {
            Some(0) => handled += 1,
            // The signal arrived before the agent had installed its handlers.
            None => assert!(!lock.exists(), "{trial}, {signal}: {exit:#?}"),
            Some(_) => panic!("{trial}, {signal}: {exit:#?}"),
        }
    }
    println!("{handled} of {TRIALS} agents have handled the signal");
    cluster.wait_until_clean();
}
