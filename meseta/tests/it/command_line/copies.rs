//! Files that come back from a sandbox as one stream.

use std::fs;
use std::io::Read as _;
use std::process::{Command, Stdio};

use super::{PROGRAM, Workplace};

const NO_RELAY: &str = r#"--firewall_rules={"disabled_endpoints": {"paths": ["/master/meseta/v1/sandbox/list", "/master/meseta/v1/sandbox/archive"]}}"#;
const ONLY_RELAY: &str = r#"--firewall_rules={"disabled_endpoints": {"paths": ["/slave(1)/files/list", "/slave(1)/files/archive"]}}"#;

fn run_to_end(place: &Workplace, name: &str, script: &str) {
    let (status, _, errors) = place
        .spawn(&format!("submit --cpus=0.1 --mem=256MB --wait --name={name} --command"), &[script])
        .wait();
    assert!(status.success(), "{errors:?}");
}

fn numbers(last: u32) -> String {
    (1..=last).map(|number| format!("{number}\n")).collect()
}

fn count_files(place: &Workplace, directory: &str) -> usize {
    fs::read_dir(place.path(directory)).unwrap().count()
}

#[test]
fn large_directory_comes_from_the_agent_that_has_forgotten_its_task() {
    let mut place = Workplace::start_with(&[NO_RELAY], &[]);
    run_to_end(&place, "many", "echo done >summary; mkdir out; cd out; seq 20001 | xargs touch");
    place.restart_agent(&[]);
    run_to_end(&place, "other", "true");

    place.fail("task files many", 77, "");
    place.succeed(&format!("job results many out summary --into={}", place.path("results")));
    assert_eq!(count_files(&place, "results/out"), 20_001);
    assert_eq!(fs::read_to_string(place.path("results/summary")).unwrap(), "done\n");
    place.succeed(&format!("task cp many:out/9999 {}", place.path("results")));
    assert_eq!(count_files(&place, "results"), 3);
}

#[test]
fn master_relays_a_tree_in_many_parts() {
    let place = Workplace::start_with(&[], &[ONLY_RELAY]);
    let script = "mkdir -p out/a/links data; seq 200000 >out/a/large; seq 1001 | split -l 1 -a 3 - data/
        ln -s ../data out/data; cd out/a/links; ln -s ../../../data/* .";
    run_to_end(&place, "tree", script);

    place.succeed(&format!("task cp tree:out {}", place.path("copy")));

    assert!(fs::read_to_string(place.path("copy/a/large")).unwrap() == numbers(200_000));
    assert_eq!(["copy/data", "copy/a/links"].map(|directory| count_files(&place, directory)), [1001; 2]);
    assert_eq!(fs::read_to_string(place.path("copy/a/links/bmm")).unwrap(), "1001\n");
}

#[test]
fn cycle_of_links_ends_a_copy_after_the_other_files() {
    let place = Workplace::start();
    run_to_end(&place, "cycle", "mkdir out; cd out; ln -s . a; ln -s . b; touch file");
    place.fail(&format!("task cp cycle:out {}", place.path("copy")), 1, "do links form a cycle?");
    assert!(fs::exists(place.path("copy/file")).unwrap());
}

#[test]
fn copy_continues_within_a_file_after_a_crash_of_the_agent() {
    let mut place = Workplace::start();
    // The file must not fit into the buffers of the connection.
    run_to_end(&place, "model", "for part in $(seq 40); do seq 150000; done >weights");
    let mut command = Command::new(PROGRAM);
    command.args(["task", "cp", "model:weights", "-"]).env_clear().env("XDG_CONFIG_HOME", place.path(""));
    let mut copy = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut output = copy.stdout.take().unwrap();
    let mut content = vec![0; 1000];
    output.read_exact(&mut content).unwrap();

    place.restart_agent(&[]);

    output.read_to_end(&mut content).unwrap();
    assert!(copy.wait().unwrap().success());
    assert!(content == numbers(150_000).repeat(40).as_bytes());
}
