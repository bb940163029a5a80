//! Flags and signals of `meseta run`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;

use super::Workplace;

#[test]
fn task_gets_files_a_directory_and_a_time_limit() {
    let place = Workplace::start();
    let (script, data) = (place.path("script"), place.path("data"));
    fs::write(&script, "#!/bin/sh\nwc -c <data; echo $A$B $1").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(&data, vec![255; 65536]).unwrap();
    assert_eq!(
        place.succeed(&format!("run --file {script} --file {data} -e A=1 -e B=2 ./script --version")),
        "65536\n12 --version"
    );
    fs::write(&data, vec![255; 65537]).unwrap();
    place.fail(&format!("run --file {data} true"), 64, "larger than 64KB");
    assert_eq!(place.succeed("run --cwd=/usr pwd"), "/usr");
    place.fail("run --cwd=/missing --command=pwd", 73, "/missing");
    place.fail("run --timeout=0.2s sleep 1000", 124, "max_completion_time");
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
    place.succeed("quota set batch --limit=cpus:1");
    let mut limited = place.spawn("run --name=big --role=batch --cpus=2 true", &[]);
    place.spawn("run --gpus=1 true", &[]).wait_for("no agent has any gpus");
    limited.wait_for("The role 'batch' would exceed the limit of its quota");
    assert!(place.succeed("why big").contains("limit of its quota"));
    place.succeed("quota rm batch");
    assert!(limited.wait().0.success());
    assert!(place.succeed("why big").contains("TASK_FINISHED"));
}
