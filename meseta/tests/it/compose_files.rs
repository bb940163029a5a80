//! Compose files, from the command line to real containers.

use std::process::Command;

const PROGRAM: &str = env!("CARGO_BIN_EXE_meseta");

#[test]
fn a_converted_file_means_the_same_and_contains_no_secret() {
    let directory = tempfile::tempdir().unwrap();
    let convert = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        let output = Command::new(PROGRAM)
            .args(["job", "convert"])
            .arg(path)
            .env("KEY", "swordfish")
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let compose = "services: {web: {image: nginx, ports: ['81:80'], secrets: [key]}}\nsecrets: {key: {environment: KEY}}";
    let converted = convert("compose.yaml", compose);
    assert!(converted.contains("service_port = 81") && !converted.contains("swordfish"), "{converted}");
    assert_eq!(convert("meseta.toml", &converted), converted);
}

#[test]
#[ignore = "nightly test: needs root, buildah, nft and curl"]
fn a_project_is_built_and_updated_and_retains_its_data() {
    let mut sandbox = Command::new(manual::root().join("xtask/manual/sandbox/run.sh"));
    let output = sandbox.args([PROGRAM, include_str!("compose_files/project.sh"), "0"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

/// Returns the error of a command in a directory with this `app.yaml`. No master can be reached.
fn error_in_project(file: &str, arguments: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("app.yaml"), file).unwrap();
    let mut command = Command::new(PROGRAM);
    command.args(arguments.split(' ')).current_dir(directory.path());
    let output = command.env_clear().env("MESOS_MASTER", "127.0.0.1:1").output().unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn yaml_file_among_the_arguments_of_a_program_is_no_application() {
    let error = error_in_project("rate: 1", "submit python train.py app.yaml");
    assert!(error.contains("-- <PROGRAM>"), "{error}");
}

#[test]
fn down_does_not_guess_a_name_whose_variables_are_missing() {
    for (file, flags, expected) in [
        ("name: shop-${STAGE:?}", "--volumes", "STAGE is required"),
        ("x-meseta:\n  team: ${TEAM:?}", "--volumes", "TEAM is required"),
        ("name: ${STAGE:-production}", "--env_file=typo.env", "typo.env: cannot read"),
        ("services:\n  web:\n    image: ${IMAGE:?}", "--volumes", "no master"),
    ] {
        let error = error_in_project(file, &format!("down app.yaml {flags}"));
        assert!(error.contains(expected), "{file}: {error}");
    }
}

#[test]
fn error_of_a_plan_names_that_command() {
    let error = error_in_project("services:\n  web:\n    imag: a", "job plan app.yaml");
    assert!(error.contains("meseta job plan: "), "{error}");
}

#[test]
#[ignore = "nightly test: needs root, Docker and Docker Compose"]
fn histories_differ_from_those_of_docker_compose_only_as_listed() {
    let script = manual::root().join("meseta/tests/compose_comparison/compare.py");
    let compose = crate::support::installed_client("compose").join("env/bin/docker-compose");
    let output = Command::new("python3").arg("-B").arg(script).arg(PROGRAM).arg(compose).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
