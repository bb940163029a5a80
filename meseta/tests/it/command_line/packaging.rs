//! The scripts in `packaging/`, and the workflows that call them.

use std::process::Command;

use super::{PROGRAM, assert_installed};
use crate::support::installed_client;

/// Runs a line of shell in the root of the repository, and returns its output.
fn shell(line: &str, arguments: &[&str]) -> String {
    let output = Command::new("sh")
        .args(["-c", &format!("{line} \"$@\""), "sh"])
        .args(arguments)
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .env("MESETA_COMPRESSION", "1")
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{line}: {stdout}{}", String::from_utf8_lossy(&output.stderr));
    stdout.trim().to_owned()
}

fn build_and_test(kind: &str, test: &str, tools: &[&str]) {
    assert!(nix::unistd::geteuid().is_root(), "the tests of packages need root");
    for tool in tools {
        assert_installed(tool);
    }
    let directory = tempfile::tempdir().unwrap();
    let built = shell(&format!("packaging/build-{kind}.sh"), &[directory.path().to_str().unwrap(), PROGRAM]);
    shell(&format!("packaging/tests/{test}"), &[&built]);
}

#[test]
#[ignore = "system test: needs root, user-mode Linux, systemd and dpkg"]
fn cluster_is_set_up_and_upgraded_with_the_debian_package_under_systemd() {
    build_and_test("deb", "systemd.sh upgrade", &["dpkg-deb", "linux.uml", "systemctl"]);
}

#[test]
#[ignore = "nightly test: needs root, user-mode Linux, systemd and dpkg"]
fn second_host_joins_as_an_agent_and_as_a_master_under_systemd() {
    build_and_test("deb", "systemd.sh join", &["dpkg-deb", "linux.uml", "systemctl"]);
}

#[test]
#[ignore = "nightly test: needs root, user-mode Linux, systemd and rpm"]
fn cluster_is_set_up_and_upgraded_with_the_rpm_under_systemd() {
    build_and_test("rpm", "systemd.sh upgrade", &["rpmbuild", "linux.uml", "systemctl"]);
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn container_image_runs_a_task() {
    build_and_test("image", "image.sh", &["busybox", "skopeo", "umoci"]);
}

#[test]
#[ignore = "system test: needs curl and openssl"]
fn install_script_installs_only_a_verified_archive() {
    build_and_test("archive", "archive.sh", &["curl", "openssl"]);
}

#[test]
#[ignore = "system test: needs root"]
fn separate_symbols_add_line_numbers_to_backtraces() {
    shell("packaging/tests/symbols.sh", &[]);
}

#[test]
#[ignore = "system test: needs cargo's copies of the libraries"]
fn list_of_dependencies_has_the_linked_libraries_and_their_licenses() {
    let directory = tempfile::tempdir().unwrap();
    let paths = shell("packaging/build-dependencies.sh", &[directory.path().to_str().unwrap(), PROGRAM]);
    let (list, licenses) = paths.split_once('\n').unwrap();
    let list = std::fs::read_to_string(list).unwrap();
    assert!(list.lines().any(|line| line.starts_with("tokio\t1.") && line.contains("\tMIT\t")), "{list}");
    assert!(!list.contains("proptest") && !list.contains("meseta-cli"), "{list}");
    assert!(std::fs::read_to_string(licenses).unwrap().contains("Tokio Contributors"));
}

#[test]
#[ignore = "system test: needs binutils, and glibc 2.30 or newer"]
fn release_is_refused_if_it_needs_a_new_glibc_or_a_directory_of_its_build() {
    let directory = tempfile::tempdir().unwrap();
    let library = directory.path().join("sample.so");
    let library = library.to_str().unwrap();
    let build = |function: &str, flags: &str| {
        let source = format!("int {function}(void); int call(void) {{ return {function}(); }}");
        shell(&format!("echo '{source}' | cc -shared -fPIC {flags} -x c - -o"), &[library]);
    };
    let refusal = || shell("! packaging/check-portable.sh 2>&1", &[library]);

    build("getpid", "");
    shell("packaging/check-portable.sh", &[library]);
    build("gettid", "");
    assert!(refusal().contains("needs glibc 2.30"));
    build("getpid", "-Wl,-rpath=/tmp/build");
    assert!(refusal().contains("/tmp/build"));
}

#[test]
#[ignore = "system test: needs root and Python"]
fn task_runs_with_the_system_calls_of_red_hat_8() {
    let old_system = r#"xtask/old-kernel.py sh -ec 'umount --all --lazy --types=cgroup2; exec "$@"' sh"#;
    let output = shell(old_system, &[PROGRAM, "local", "--run", "echo $((6 * 7))"]);
    assert!(output.lines().any(|line| line == "42"), "{output}");
}

#[test]
#[ignore = "system test: needs shellcheck"]
fn packaging_scripts_pass_shellcheck() {
    shell(
        "shellcheck packaging/*.sh packaging/tests/*.sh packaging/tests/servers/*.sh packaging/debian/*",
        &[],
    );
}

#[test]
#[ignore = "nightly test: needs actionlint"]
fn workflows_pass_actionlint() {
    shell("exec", &[installed_client("actionlint").join("env/bin/actionlint").to_str().unwrap()]);
}

#[test]
#[ignore = "nightly test: needs a compiler for macOS"]
fn client_compiles_and_links_for_macos() {
    shell("packaging/tests/macos.sh", &[installed_client("macos-toolchain").to_str().unwrap()]);
}

#[test]
#[ignore = "system test: needs binutils"]
fn program_is_hardened() {
    assert_installed("readelf");
    let headers = shell("LC_ALL=C readelf --wide --segments --dynamic", &[PROGRAM]);
    for protection in ["PIE", "GNU_RELRO", "BIND_NOW"] {
        assert!(headers.contains(protection), "{protection} is missing: {headers}");
    }
}
