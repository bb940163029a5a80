//! Flags and signals of `meseta run`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;

use super::Workplace;

#[test]
fn task_gets_files_a_directory_and_a_time_limit() {
    let place = Workplace::start();
    let script = place.path("script");
    let data = place.path("data");
    fs::write(&script, "#!/bin/sh\nwc -c <data; echo $A$B $1").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(&data, vec![255; 65536]).unwrap();
    assert_eq!(
        place.succeed(&format!("run --file {script} --file {data} -e A=1 -e B=2 ./script --version")),
        "65536\n12 --version"
    );
    fs::write(&data, vec![255; 65537]).unwrap();
    assert_eq!(place.succeed(&format!("run --file {data} wc -c data")), "65537 data");
    assert_eq!(place.succeed("run --cwd=/usr pwd"), "/usr");
    place.fail("run --cwd=/missing --command=pwd", 73, "/missing");
    place.fail("run --time_limit=0.2s sleep 1000", 124, "timed out");
}

#[test]
fn signals_are_forwarded() {
    let place = Workplace::start();
    let mut job = place.spawn("run --command", &["trap 'exit 9' USR1; echo ready; sleep 1000 & wait"]);
    job.wait_for("ready");
    job.signal(Signal::SIGUSR1);
    assert_eq!(job.wait().0.code(), Some(9));
}

#[test]
fn quota_is_named_as_the_reason_of_a_wait() {
    let place = Workplace::start();
    place.succeed("cluster quota set batch --limit=cpus:1");
    let mut limited = place.spawn("run --name=big --role=batch --cpus=2 true", &[]);
    place.spawn("run --gpus=1 true", &[]).wait_for("can never fit here: gpus: 1 needed, 0 available");
    limited.wait_for("the role 'batch'");
    let reason = place.succeed("job why big");
    assert!(reason.contains("the role 'batch'") && reason.contains("limit"), "{reason}");
    place.succeed("cluster quota rm batch");
    assert!(limited.wait().0.success());
    assert!(place.succeed("job why big").contains("succeeded"));
    assert!(place.succeed("job why big.0").contains("finished on node1"));
}

#[test]
fn run_and_submit_read_their_flags_in_the_same_way() {
    let place = Workplace::start();
    for command in ["run", "submit --wait"] {
        place.fail(&format!("{command} --timeout=5secs -- true"), 64, "--time_limit");
        place.succeed(&format!("{command} --mem=0.5GB --time_limit=1h30m -- true"));
        place.succeed(&format!("{command} --mem=64 --time_limit=2mins -- true"));
        assert_eq!(
            place.spawn(&format!("{command} --time_limit=0.2s -- sleep 1000"), &[]).wait().0.code(),
            Some(124)
        );
    }
    place.fail("run --instances=2 true", 64, "--array=");
    place.fail("run --publish=31000:80 true", 64, "--host_port=");
}

#[test]
fn commas_belong_to_the_values_of_flags() {
    let place = Workplace::start();
    for value in ["0,1", "cn=admin,dc=example", "-agentlib:jdwp=transport=dt_socket,server=y"] {
        assert_eq!(place.succeed(&format!("run -e V={value} printenv V")), value);
    }
    fs::write(place.path("a,b"), "content").unwrap();
    assert_eq!(place.succeed(&format!("run --file={} cat a,b", place.path("a,b"))), "content");
    let (status, _, stderr) =
        place.spawn("job plan", &["--constraint=hostname LIKE node[0-9]{1,2}", "--", "true"]).wait();
    assert!(status.success(), "{stderr:?}");
    let _job = place.task("host", "sleep 1000");
    assert_eq!(place.succeed("exec -e V=a=1,b=2 host printenv V"), "a=1,b=2");
}

#[test]
#[ignore = "system test: needs root"]
fn named_volume_keeps_its_data() {
    let place = Workplace::start();
    place.succeed("run -v pgdata:data touch data/table");
    assert_eq!(place.succeed("run -v pgdata:data ls data/table"), "data/table");
}

#[test]
fn image_in_place_of_the_program_leads_to_its_flag() {
    let place = Workplace::start();
    place.fail("run python:3.12", 73, "--image=python:3.12");
    place.fail("run grafana/grafana", 64, "--image=grafana/grafana");
}

#[test]
fn failure_shows_the_last_output_of_the_failed_task_and_the_next_command() {
    let place = Workplace::start();
    let script = "seq 100 199; echo index $MESETA_INDEX >&2; test $MESETA_INDEX != 1";
    let submission = place.spawn("submit --name=sim --array=0-2 --wait --command", &[script]).wait().2;
    let answers = ["status sim", "job why sim", "job why sim.1"].map(|line| place.succeed(line));
    for text in answers.into_iter().chain([submission.join("\n")]) {
        assert!(text.contains("  | 199\n  | index 1\n'meseta logs sim.1."), "{text}");
        assert!(!text.contains("| 189"), "{text}");
    }
}

#[test]
fn users_of_jobs_see_no_words_of_mesos() {
    let place = Workplace::start();
    let mut text = place.spawn("run --name=a /missing", &[]).wait().2.join("\n");
    assert!(text.contains(" failed on node1: "), "{text}");
    let of_task = format!("job why {}", place.task_id("a"));
    for line in [
        "status a",
        "task list -a",
        "job why a.0",
        &of_task,
        "submit --name=b --cpus=99 -- true",
        "job why b",
    ] {
        text += &place.succeed(line);
    }
    for word in ["task_", "reason_", "framework", "offer", "agent"] {
        assert!(!text.to_lowercase().contains(word), "{word}: {text}");
    }
}
