//! Signals that daemons must survive.

use nix::sys::signal::Signal;

use crate::support::{Meseta, get, start_agent, start_master_with, wait_until};

#[test]
fn sighup_reopens_the_log_file_of_a_master() {
    let directory = tempfile::tempdir().unwrap();
    let logs = directory.path().join("logs");
    let work_dir = format!("--work_dir={}", directory.path().join("master").display());
    let log_dir = format!("--log_dir={}", logs.display());
    let master = Meseta::start(&["master", &work_dir, "--ip=127.0.0.1", "--port=0", &log_dir]);
    let path = logs.join("master.log");
    let old = logs.join("master.log.1");
    let contains = |path: &std::path::Path, text: &str| {
        std::fs::read_to_string(path).is_ok_and(|log| log.contains(text))
    };
    wait_until("the master does not start", || contains(&path, "listening on "));
    std::fs::rename(&path, &old).unwrap();
    master.signal(Signal::SIGHUP);
    wait_until("there is no new log file", || contains(&path, "reopened the log file"));
    master.signal(Signal::SIGTERM);
    let (status, ..) = master.wait();
    assert_eq!(status.code(), Some(0));
    assert!(contains(&path, "shutting down") && !contains(&old, "shutting down"));
}

#[test]
fn daemons_survive_signals_that_are_not_for_them() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, address) = start_master_with(directory.path(), &[]);
    let mut agent = start_agent(directory.path(), &address);
    master.signal(Signal::SIGPIPE);
    for signal in [Signal::SIGHUP, Signal::SIGUSR1, Signal::SIGUSR2] {
        master.signal(signal);
        master.wait_for(&format!("received {signal}"));
    }
    for signal in [Signal::SIGHUP, Signal::SIGUSR2, Signal::SIGPIPE] {
        agent.signal(signal);
    }
    agent.wait_for("received SIG");
    assert!(get(&address, "/health").starts_with("HTTP/1.1 200 "));
    for daemon in [agent, master] {
        daemon.signal(Signal::SIGTERM);
        let (status, ..) = daemon.wait();
        assert_eq!(status.code(), Some(0));
    }
}
