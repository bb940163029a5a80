//! The scripts in `packaging/`.

use std::process::Command;

use super::{PROGRAM, assert_installed};

fn build_and_test(kind: &str, tools: &[&str]) {
    assert!(nix::unistd::geteuid().is_root(), "the tests of packages need root");
    for tool in tools {
        assert_installed(tool);
    }
    let run = |script: String, arguments: &[&str]| {
        let output = Command::new(format!("{}/../packaging/{script}", env!("CARGO_MANIFEST_DIR")))
            .args(arguments)
            .output()
            .unwrap();
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
        assert!(output.status.success(), "{script}: {stdout}{stderr}");
        stdout
    };
    let directory = tempfile::tempdir().unwrap();
    let built = run(format!("build-{kind}.sh"), &[directory.path().to_str().unwrap(), PROGRAM]);
    run(format!("tests/{kind}.sh"), &[built.trim()]);
}

#[test]
#[ignore = "system test: needs root, user-mode Linux, systemd and dpkg-dev"]
fn task_survives_an_upgrade_of_the_debian_package_under_systemd() {
    build_and_test("deb", &["dpkg-shlibdeps", "linux.uml", "systemctl"]);
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn container_image_runs_a_task() {
    build_and_test("image", &["busybox", "skopeo", "umoci"]);
}
