//! Named volumes, mounts of local files and the table `runtime`, in real containers.

use std::process::Command;

/// Runs a script with a cluster of its own, in a private network.
fn run(script: &str, user: &str) {
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../xtask/manual/sandbox/run.sh"))
        .args([
            env!("CARGO_BIN_EXE_meseta"),
            &[include_str!("container_options/start.sh"), script].concat(),
            user,
        ])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn volumes_are_filled_and_shared_and_options_are_applied() {
    let scripts =
        [include_str!("container_options/volumes.sh"), include_str!("container_options/runtime.sh")];
    run(&scripts.concat(), "root");
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn volumes_are_filled_and_shared_on_an_agent_without_root() {
    run(include_str!("container_options/volumes.sh"), "nobody");
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn stop_signal_reaches_only_the_first_process_with_the_defaults_of_docker() {
    run(include_str!("container_options/stop.sh"), "root");
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn command_is_process_1_with_the_defaults_of_docker() {
    run(include_str!("container_options/process_1.sh"), "root");
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn command_is_process_1_on_an_agent_without_root() {
    run(include_str!("container_options/process_1.sh"), "nobody");
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn compose_service_waits_for_the_healthcheck_of_an_image() {
    run(include_str!("container_options/image_check.sh"), "root");
}

#[test]
#[ignore = "system test: needs root and BusyBox"]
fn entry_point_has_its_host_name_reaches_the_host_and_changes_hosts_dev_and_stdout() {
    run(include_str!("container_options/entry_point.sh"), "root");
}
