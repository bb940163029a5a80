//! Runs the cgroup tests in other kernels that only have cgroup v2: user-mode Linux, which is a process of
//! this host, and an emulated machine with two CPUs.

use std::path::Path;
use std::process::Command;

/// Environment variable that is set for the tests in such a kernel.
const PURE_V2_VARIABLE: &str = "MESETA_PURE_V2";

/// Whether this test runs in such a kernel, which it may change at will.
pub(super) fn is_here() -> bool {
    std::env::var_os(PURE_V2_VARIABLE).is_some()
}

#[test]
#[ignore = "system test: needs root and user-mode Linux"]
fn cgroup_v2_only() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("pure_v2.sh");
    let own = std::env::current_exe().unwrap();
    // User-mode Linux has one slow CPU: runs one test at a time, and none that needs two CPUs.
    let run = Command::new(script)
        .arg(own)
        .args(["cgroups::", "--test-threads=1", "--nocapture", "--include-ignored"])
        .args(["--skip=whole_cpus", "--skip=pure_v2"])
        .env(PURE_V2_VARIABLE, "1")
        .output();
    let run = run.unwrap();
    let output = String::from_utf8_lossy(&run.stdout).into_owned() + &String::from_utf8_lossy(&run.stderr);
    println!("{output}");
    assert!(run.status.success(), "{}", run.status);
    let done = output.lines().find(|line| line.contains("test result: ok."));
    assert!(done.is_some_and(|line| !line.contains(" 0 passed")), "no test has run");
}

/// The tests of CPU sets, which need more CPUs than user-mode Linux has.
#[test]
#[ignore = "system test: needs qemu, cpio and a kernel in /boot"]
fn cgroup_v2_only_with_two_cpus() {
    let run = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("two_cpus_v2.sh"))
        .arg(env!("CARGO_BIN_EXE_agent-launch"))
        .arg("--")
        .arg(std::env::current_exe().unwrap())
        .args([
            "cgroups::whole_cpus",
            "cgroups::cpu_is_shared",
            "--test-threads=1",
            "--nocapture",
            "--ignored",
        ])
        .env(PURE_V2_VARIABLE, "1")
        .output();
    let run = run.unwrap();
    let output = String::from_utf8_lossy(&run.stdout).into_owned() + &String::from_utf8_lossy(&run.stderr);
    println!("{output}");
    let controllers = output.lines().find_map(|line| line.split_once("available controllers: "));
    assert!(
        controllers.is_some_and(|(_, controllers)| controllers.contains("cpuset")),
        "the kernel in /boot does not run in qemu, or has no CPU sets"
    );
    assert!(run.status.success(), "{}", run.status);
    assert!(output.contains("test result: ok. 2 passed"), "two tests must run");
}
