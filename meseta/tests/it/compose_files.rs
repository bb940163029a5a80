//! Compose files, from the command line to real containers.

use std::process::Command;

const PROGRAM: &str = env!("CARGO_BIN_EXE_meseta");

#[test]
fn a_converted_file_means_the_same_and_contains_no_secret() {
    let directory = tempfile::tempdir().unwrap();
    let convert = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        let output = Command::new(PROGRAM).arg("convert").arg(path).env("KEY", "swordfish").output().unwrap();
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
    let mut sandbox = Command::new(manual::root().join("manual/sandbox/run.sh"));
    let output = sandbox.args([PROGRAM, include_str!("compose_files/project.sh"), "0"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
