//! What a new user does on a laptop, with an ordinary account, a registry server and default flags.

use std::process::Command;

const FLAGS: &str = include_str!("first_hour/flags.sh");
const COMPOSE: &str = include_str!("first_hour/compose.sh");
const SERVICES: &str = include_str!("first_hour/services.sh");
const BATCH: &str = include_str!("first_hour/batch.sh");

/// The commands whose examples install something, or manage a cluster of servers.
const OF_ADMINISTRATORS: [&str; 10] =
    ["agent", "auth", "cluster", "completion", "doctor", "host", "man", "master", "slurm", "team"];

fn run(script: &str) {
    let script = [include_str!("first_hour/common.sh"), script].concat();
    let mut sandbox = Command::new(manual::root().join("xtask/manual/sandbox/run.sh"));
    let output = sandbox.args([env!("CARGO_BIN_EXE_meseta"), &script, "newcomer"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "system test: needs root for its sandbox, a registry server, slirp4netns and PostgreSQL"]
fn row_survives_new_images_that_flags_name() {
    run(FLAGS);
}

#[test]
#[ignore = "system test: needs root for its sandbox, a registry server, slirp4netns, nginx and PostgreSQL"]
fn row_survives_new_images_in_a_compose_file() {
    run(COMPOSE);
}

#[test]
#[ignore = "system test: needs root for its sandbox, a registry server, slirp4netns and nginx"]
fn examples_for_services_have_their_effect() {
    run(SERVICES);
}

#[test]
#[ignore = "system test: needs root for its sandbox, a registry server, make, ssh and Python"]
fn examples_for_batch_jobs_have_their_effect() {
    run(BATCH);
}

#[test]
fn every_example_for_users_is_in_a_script() {
    let scripts = [FLAGS, COMPOSE, SERVICES, BATCH].concat();
    let reference = manual::read("docs/reference/commands.md").unwrap();
    let blocks = reference.split("```sh\n").skip(1);
    let mut examples: Vec<&str> =
        blocks.flat_map(|rest| rest.lines().take_while(|line| *line != "```")).collect();
    examples.retain(|example| !OF_ADMINISTRATORS.contains(&example.split(' ').nth(1).unwrap()));
    assert!(examples.contains(&"meseta up"), "{examples:?}");
    // These need a Rust program with actors, so `examples/tests/pools/` runs the commands.
    examples.retain(|example| !example.starts_with("meseta job actors "));
    examples.retain(|example| !example.starts_with("meseta job state "));
    examples.retain(|example| !example.starts_with("meseta job delete-state "));
    let ends = ["\n", " |", " 2>&1", "'"];
    examples.retain(|example| !ends.iter().any(|end| scripts.contains(&format!("{example}{end}"))));
    assert!(examples.is_empty(), "no script in first_hour/ runs these examples: {examples:#?}");
}
