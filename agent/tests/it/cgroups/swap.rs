//! Memory limits include swapped-out memory, unless the agent has `--no-cgroups_limit_swap`.

use std::path::PathBuf;
use std::process::Command;

use agent::core::Found;
use containerizer::Containerizer;
use containerizer::isolation::cgroups::{CgroupSettings, SwapLimit};
use protocol::{ContainerId, Reason};

use super::harness::CgroupHarness;
use super::pure_v2;

const MB: u64 = 1 << 20;
/// Files with the limits: memory and swap together in cgroup v1, swap alone in v2.
const LIMITS: [&str; 2] = ["memory.memsw.limit_in_bytes", "memory.swap.max"];

fn settings(limit_swap: bool) -> CgroupSettings {
    let swap = if limit_swap { SwapLimit::default() } else { SwapLimit::Off };
    CgroupSettings { swap, ..CgroupSettings::default() }
}

/// Whether a limit includes swap in this amount of memory.
fn is_limited_to(content: &str, bytes: u64) -> bool {
    content == "0" || content == bytes.to_string()
}

fn has_no_limit(content: &str) -> bool {
    content == "max" || content.parse::<u64>().is_ok_and(|bytes| bytes > 1 << 60)
}

/// The flag of the previous agent process no longer applies, and does not prevent a higher limit.
#[test]
#[ignore = "system test: needs root and cgroups"]
fn swap_limit_follows_the_flag_after_a_restart() {
    let (directory, container) = libactor::run(async {
        let mut harness = CgroupHarness::new("cgroups/mem", settings(true));
        let container = harness.start("swap", "mem:64", "echo ready; exec sleep 1000").await;
        harness.wait_for_line(&container.0, "ready").await;
        let content = harness.read_cgroup_file(&container.0, &LIMITS);
        assert!(is_limited_to(&content, 64 * MB), "{content}");
        for mem in [96, 80] {
            set_memory(&mut harness, &container, mem).await;
            let content = harness.read_cgroup_file(&container.0, &LIMITS);
            assert!(is_limited_to(&content, mem * MB), "{content}");
        }
        (harness.into_directory(), container)
    });
    let requested = || vec![container.0.clone()];
    let directory = libactor::run(async {
        let (mut harness, found) =
            CgroupHarness::restart(directory, "cgroups/mem", settings(false), requested()).await;
        assert_eq!(found[&container.0], Found::Running(container.1));
        let content = harness.read_cgroup_file(&container.0, &LIMITS);
        assert!(has_no_limit(&content), "{content}");
        set_memory(&mut harness, &container, 128).await;
        harness.into_directory()
    });
    libactor::run(async {
        let (mut harness, _) =
            CgroupHarness::restart(directory, "cgroups/mem", settings(true), requested()).await;
        let content = harness.read_cgroup_file(&container.0, &LIMITS);
        assert!(is_limited_to(&content, 128 * MB), "{content}");
        harness.destroy(&container.0).await;
        harness.close();
    });
}

async fn set_memory(harness: &mut CgroupHarness, container: &(ContainerId, u32), mem: u64) {
    harness.containerizer.update(&container.0, &format!("mem:{mem}").parse().unwrap());
    harness.wait_for_usage(container, |usage| usage.mem_limit_bytes == Some(mem * MB)).await;
}

/// Swap space in memory, which is removed when this value is dropped.
struct Swap {
    device: PathBuf,
    _directory: tempfile::TempDir,
}

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

impl Swap {
    fn create() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("swap");
        // Allocates all blocks at once. Otherwise swapping out a container's memory would charge it for new
        // ones.
        std::fs::write(&file, vec![0; 64 << 20]).unwrap();
        let device = run(Command::new("losetup").args(["--find", "--show"]).arg(&file)).trim().to_owned();
        run(Command::new("mkswap").arg(&device));
        run(Command::new("swapon").arg(&device));
        Self { device: device.into(), _directory: directory }
    }
}

impl Drop for Swap {
    fn drop(&mut self) {
        for words in [["swapoff"].as_slice(), &["losetup", "--detach"]] {
            let _ = Command::new(words[0]).args(&words[1..]).arg(&self.device).status();
        }
    }
}

/// Only runs in a separate kernel, because the swap space would be available to all processes of this host.
#[libactor::test]
#[ignore = "helper: cgroup_v2_only runs it in a kernel of its own"]
async fn swapped_out_memory_counts_toward_the_limit() {
    assert!(pure_v2::is_here(), "this test must not change the kernel of the host");
    let _swap = Swap::create();
    // Uses more memory than its limit.
    let hog = "exec 3>&1; (head -c 76000000 /dev/zero; echo held >&3; exec sleep 1000) | tail >/dev/null";
    let mut harness = CgroupHarness::new("cgroups/mem", settings(false));
    let container = harness.start("flees", "mem:64", hog).await;
    harness.wait_for_line(&container.0, "held").await;
    let swapped = harness.usage(&container).mem_swap_bytes.unwrap();
    assert!(swapped > 4 * MB, "{swapped}");
    harness.destroy(&container.0).await;
    harness.close();
    let mut harness = CgroupHarness::new("cgroups/mem", settings(true));
    let container = harness.start("stays", "mem:64", hog).await;
    let end = harness.exit(&container.0).await;
    assert_eq!(end.limitation.map(|limitation| limitation.reason), Some(Reason::ContainerLimitationMemory));
    harness.close();
}
