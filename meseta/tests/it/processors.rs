//! The program uses no instruction that a virtual server may lack.
#![cfg(target_arch = "x86_64")]

use std::process::Command;

use crate::support::{Meseta, get, wait_until};

#[test]
#[ignore = "system test: needs QEMU's emulator for programs"]
fn master_runs_on_the_default_processor_of_qemu() {
    let directory = tempfile::tempdir().unwrap();
    let work_dir = format!("--work_dir={}", directory.path().join("master").display());
    let mut emulator = Command::new("qemu-x86_64");
    emulator.args(["-cpu", "qemu64", env!("CARGO_BIN_EXE_meseta")]);
    let mut master =
        Meseta::start_as(emulator, &["master", &work_dir, "--ip=127.0.0.1", "--port=0"], &[]).slow();
    let address = master.wait_for("listening on master@");
    // A master is ready only after it has written to its disk.
    wait_until("the master is not ready", || get(&address, "/ready").starts_with("HTTP/1.1 200"));
}
