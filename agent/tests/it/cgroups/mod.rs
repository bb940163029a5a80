//! Tests of the cgroup isolators with real containers, on whichever version of cgroups this host has.

mod block_devices;
mod harness;
mod pure_v2;
mod swap;

use std::path::Path;
use std::time::Duration;

use agent::core::{ContainerEnd, Found};
use containerizer::isolation::DeviceRule;
use containerizer::isolation::cgroups::CgroupSettings;
use containerizer::{Containerizer, Usage};
use protocol::{Limit, Reason, ResourceLimits, Scalar};

use harness::CgroupHarness;

const MB: u64 = 1 << 20;
/// A container that uses no CPU.
const IDLE: &str = "echo ready; exec sleep 1000";
const BURN: &str = "while :; do :; done";

fn settings() -> CgroupSettings {
    CgroupSettings::default()
}

/// Returns the soft limit that the kernel reports after it was set. Recent kernels ignore that of cgroup v1.
fn soft_limit(bytes: u64) -> Option<u64> {
    let Ok(probe) = tempfile::tempdir_in("/sys/fs/cgroup/memory") else { return Some(bytes) };
    let probe = probe.keep();
    let file = probe.join("memory.soft_limit_in_bytes");
    std::fs::write(&file, bytes.to_string()).expect("a writable cgroup");
    let reported = std::fs::read_to_string(&file).expect("a readable cgroup");
    std::fs::remove_dir(probe).expect("an empty cgroup");
    (reported.trim() == bytes.to_string()).then_some(bytes)
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn limits_are_set_and_updated() {
    let cfs = CgroupSettings { enable_cfs: true, pids_limit: Some(77), ..settings() };
    let mut harness = CgroupHarness::new("cgroups/cpu,cgroups/mem,cgroups/pids", cfs);
    let container = harness.start("limits", "cpus:0.5;mem:64", IDLE).await;
    let usage = harness.usage(&container);
    assert_eq!(usage.cpus_limit, Some(0.5));
    assert_eq!((usage.mem_limit_bytes, usage.mem_soft_limit_bytes), (Some(64 * MB), soft_limit(64 * MB)));
    let pids = usage.pids.unwrap();
    assert_eq!((pids.limit, pids.refused), (Some(77), 0));
    assert!(pids.current >= 1 && usage.mem_total_bytes.unwrap() > 0, "{usage:?}");
    harness.containerizer.update(&container.0, &"cpus:1.5;mem:96".parse().unwrap());
    let limits = |usage: &Usage| (usage.cpus_limit, usage.mem_limit_bytes, usage.mem_soft_limit_bytes);
    let expected = (Some(1.5), Some(96 * MB), soft_limit(96 * MB));
    harness.wait_for_usage(&container, |usage| limits(usage) == expected).await;
    // Lower values are raised to the minimum.
    harness.containerizer.update(&container.0, &"cpus:0.001;mem:1".parse().unwrap());
    let minimum = (Some(0.01), Some(32 * MB), soft_limit(32 * MB));
    harness.wait_for_usage(&container, |usage| limits(usage) == minimum).await;
    harness.destroy(&container.0).await;
    harness.close();
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn tasks_may_use_more_than_they_request_up_to_their_limit() {
    const BOTH: &str = "cgroups/cpu,cgroups/mem";
    let amount = |units| Some(Limit::Amount(Scalar::from_units(units)));
    let limited = ResourceLimits { cpus: amount(2), mem: amount(128) };
    let infinite = ResourceLimits { cpus: Some(Limit::Infinite), mem: Some(Limit::Infinite) };
    let limits = |usage: &Usage| (usage.cpus_limit, usage.mem_limit_bytes, usage.mem_soft_limit_bytes);
    let expected = [(Some(2.0), Some(128 * MB), soft_limit(64 * MB)), (None, None, soft_limit(64 * MB))];
    let (directory, containers) = libactor::run(async {
        // With CFS, a container without limits of its own could use half a CPU.
        let mut harness = CgroupHarness::new(BOTH, CgroupSettings { enable_cfs: true, ..settings() });
        let mut containers = Vec::new();
        let mut found = Vec::new();
        for (name, limits_of_task) in [("limited", limited), ("infinite", infinite)] {
            let container = harness.start_with_limits(name, "cpus:0.5;mem:64", limits_of_task, IDLE).await;
            found.push(limits(&harness.usage(&container)));
            let score = std::fs::read_to_string(format!("/proc/{}/oom_score_adj", container.1)).unwrap();
            let score: i32 = score.trim().parse().unwrap();
            assert!((500..=1000).contains(&score), "tasks above their request are killed first: {score}");
            containers.push(container);
        }
        assert_eq!(found, expected);
        (harness.into_directory(), containers)
    });
    libactor::run(async {
        let requested = containers.iter().map(|container| container.0.clone()).collect();
        let (mut harness, _) = CgroupHarness::restart(directory, BOTH, settings(), requested).await;
        for (container, expected) in containers.iter().zip(expected) {
            assert_eq!(limits(&harness.usage(container)), expected, "after a restart of the agent");
            harness.destroy(&container.0).await;
        }
        harness.close();
    });
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn memory_limit_is_not_reduced_below_the_usage() {
    let cfs = CgroupSettings { enable_cfs: true, ..settings() };
    let mut harness = CgroupHarness::new("cgroups/cpu,cgroups/mem", cfs);
    // The kernel cannot reclaim the line without an end that `tail` buffers.
    let script = "exec 3>&1; (head -c 52000000 /dev/zero; echo ready >&3; exec sleep 1000) | tail >/dev/null";
    let container = harness.start("shrink", "cpus:3;mem:256", script).await;
    harness.wait_for_line(&container.0, "ready").await;
    // Once the second limit of CPUs is visible, all isolators have applied the first update.
    for cpus in [1.0, 2.0] {
        harness.containerizer.update(&container.0, &format!("cpus:{cpus};mem:32").parse().unwrap());
        harness.wait_for_usage(&container, |usage| usage.cpus_limit == Some(cpus)).await;
    }
    let usage = harness.usage(&container);
    assert_eq!(usage.mem_soft_limit_bytes, soft_limit(32 * MB));
    assert!(usage.mem_limit_bytes.unwrap() > 50_000_000, "{usage:?}");
    let end = harness.destroy(&container.0).await;
    assert_eq!(end.limitation, None);
    harness.close();
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn cpu_is_shared_by_weight() {
    let one_cpu = CgroupSettings { cpus: Some("0".to_owned()), ..settings() };
    // A host with one CPU needs no CPU set, and may not have the controller.
    let single = std::thread::available_parallelism().unwrap().get() == 1;
    let isolation = if single { "cgroups/cpu" } else { "cgroups/cpu,cgroups/cpuset" };
    let mut harness = CgroupHarness::new(isolation, one_cpu);
    let small = harness.start("small", "cpus:0.5;mem:32", BURN).await;
    let large = harness.start("large", "cpus:2;mem:32", BURN).await;
    let time = |usage: Usage| (usage.cpus_user + usage.cpus_system).as_secs_f64();
    let mut ratio = 0.0;
    // On a busy host a single measurement may be inaccurate.
    for _ in 0..3 {
        let before = (time(harness.usage(&small)), time(harness.usage(&large)));
        let target = before.1 + 1.5;
        let after = time(harness.wait_for_usage(&large, |usage| time(usage.clone()) >= target).await);
        let small_time = time(harness.usage(&small)) - before.0;
        let large_time = after - before.1;
        ratio = large_time / small_time;
        println!("CPU time: {small_time:.2} s and {large_time:.2} s, ratio {ratio:.2}; expected 4");
        if (2.8..5.6).contains(&ratio) {
            break;
        }
    }
    assert!((2.8..5.6).contains(&ratio), "{ratio}");
    for container in [&small, &large] {
        harness.destroy(&container.0).await;
    }
    harness.close();
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn cpu_quota_is_enforced_on_an_idle_host() {
    let cfs = CgroupSettings { enable_cfs: true, ..settings() };
    let mut harness = CgroupHarness::new("cgroups/cpu", cfs);
    let container = harness.start("quota", "cpus:0.2;mem:32", BURN).await;
    let usage = harness
        .wait_for_usage(&container, |usage| {
            usage.cpu_throttling.is_some_and(|throttling| throttling.throttled >= 8)
        })
        .await;
    let throttling = usage.cpu_throttling.unwrap();
    let used = (usage.cpus_user + usage.cpus_system).as_secs_f64();
    // A period is a tenth of a second. The container may have used its quota of the current period.
    let allowed = (throttling.periods + 2) as f64 * 0.1 * 0.2;
    println!(
        "{used:.2} s of CPU in {} periods, {} of them throttled",
        throttling.periods, throttling.throttled
    );
    assert!(used <= allowed * 1.5 + 0.1 && throttling.time > Duration::ZERO, "{used} {allowed} {usage:?}");
    harness.destroy(&container.0).await;
    harness.close();
}

/// Checks that a container was killed because of its memory limit. Returns the message.
fn assert_memory_limitation(end: &ContainerEnd) -> String {
    let limitation = end.limitation.clone().unwrap_or_else(|| panic!("{end:?}"));
    assert_eq!(limitation.reason, Reason::ContainerLimitationMemory);
    assert!(limitation.message.contains("Memory limit exceeded: limit: 64 MB"), "{limitation:?}");
    assert_eq!(limitation.resources.mem(), protocol::resources::Scalar::from_units(64), "{limitation:?}");
    limitation.message
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn container_that_exceeds_its_memory_limit_is_killed_alone() {
    let mut harness = CgroupHarness::new("cgroups/mem", settings());
    let neighbor = harness.start("neighbor", "mem:64", IDLE).await;
    // The kernel kills `tail`, not the main process.
    let script = "sleep 1000 & tail /dev/zero; echo survived; sleep 1000";
    let hog = harness.start("hog", "mem:64", script).await;
    let end = harness.exit(&hog.0).await;
    println!("{}", assert_memory_limitation(&end));
    // The kernel kills the main process.
    let hog = harness.start("alone", "mem:64", "exec tail /dev/zero").await;
    let end = harness.exit(&hog.0).await;
    assert_memory_limitation(&end);
    assert_eq!(end.status, Some(137));
    assert_eq!(harness.usage(&neighbor).processes, 2, "the task and its supervisor");
    harness.destroy(&neighbor.0).await;
    harness.close();
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn fork_bomb_is_limited_and_does_not_affect_others() {
    let few = CgroupSettings { pids_limit: Some(40), ..settings() };
    let mut harness = CgroupHarness::new("cgroups/pids", few);
    let script = "(while :; do sleep 1000 & done) 2>/dev/null; echo rejected; exec sleep 1000";
    let bomb = harness.start("bomb", "mem:64", script).await;
    harness.wait_for_line(&bomb.0, "rejected").await;
    let pids = harness.usage(&bomb).pids.unwrap();
    assert!(pids.refused >= 1 && pids.current <= 40 && pids.current >= 38, "{pids:?}");
    let neighbor =
        harness.start("neighbor", "mem:64", "for i in 1 2 3 4 5; do /bin/true; done; echo ready").await;
    assert_eq!(harness.exit(&neighbor.0).await, ContainerEnd::with_status(0));
    harness.destroy(&bomb.0).await;
    harness.close();
}

/// A device without a driver on this host. Opening it fails with ENXIO if access is permitted.
const DEVICE_WITHOUT_DRIVER: DeviceRule = DeviceRule { block: false, major: 195, minor: Some(7) };

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn device_files_are_denied_unless_allowed() {
    let allowed = CgroupSettings { allowed_devices: vec![DEVICE_WITHOUT_DRIVER], ..settings() };
    for (settings, error) in [(settings(), "Operation not permitted"), (allowed, "No such device or address")]
    {
        let mut harness = CgroupHarness::new("cgroups/devices", settings);
        let script = "head -c 1 /dev/zero >/dev/null && echo zero; while [ ! -e go ]; do sleep 0.1; done; cat node 2>&1; mknod other c 195 9 && echo made; exit 0";
        let (id, _) = harness.start("devices", "mem:64", script).await;
        let node = harness.sandbox(&id).join("node");
        let mknod = std::process::Command::new("mknod").arg(&node).args(["c", "195", "7"]).status().unwrap();
        assert!(mknod.success());
        std::fs::write(harness.sandbox(&id).join("go"), "").unwrap();
        assert_eq!(harness.exit(&id).await, ContainerEnd::with_status(0));
        let stdout = harness.stdout(&id);
        assert!(
            stdout.starts_with("zero\n") && stdout.contains(error) && !stdout.contains("made"),
            "{stdout}"
        );
        harness.close();
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn exited_containers_leave_no_open_files() {
    let mut harness = CgroupHarness::new("cgroups/cpu,cgroups/mem,cgroups/pids", settings());
    for number in 0..5 {
        let container = harness.start(&format!("files-{number}"), "cpus:0.1;mem:32", IDLE).await;
        // Reading the memory pressure opens files.
        harness.usage(&container);
        assert!(!harness.open().is_empty(), "waits for out-of-memory events");
        harness.destroy(&container.0).await;
    }
    let closing = async {
        while !harness.open().iter().all(|path| path.is_dir()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    if tokio::time::timeout(Duration::from_secs(60), closing).await.is_err() {
        panic!("still open: {:?}", harness.open());
    }
    harness.close();
}

#[libactor::test]
#[ignore = "system test: needs root, cgroups and two CPUs"]
async fn whole_cpus_are_exclusive_and_the_others_are_shared() {
    assert!(std::thread::available_parallelism().unwrap().get() >= 2, "this test needs two CPUs");
    let pin = CgroupSettings { pin: true, cpus: Some("0-1".to_owned()), ..settings() };
    let mut harness = CgroupHarness::new("cgroups/cpuset", pin);
    let allowed = |pid: u32| {
        let status =
            std::fs::read_to_string(Path::new("/proc").join(pid.to_string()).join("status")).unwrap();
        status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap().trim().to_owned()
    };
    let shared = harness.start("shared", "cpus:0.5;mem:32", IDLE).await;
    assert_eq!(allowed(shared.1), "0-1");
    let own = harness.start("own", "cpus:1;mem:32", IDLE).await;
    assert_eq!((allowed(own.1), allowed(shared.1)), ("0".to_owned(), "1".to_owned()));
    // The last CPU is never exclusive.
    let second = harness.start("second", "cpus:1;mem:32", IDLE).await;
    assert_eq!(allowed(second.1), "1");
    harness.destroy(&own.0).await;
    assert_eq!(allowed(shared.1), "0-1");
    for container in [&shared, &second] {
        harness.destroy(&container.0).await;
    }
    harness.close();
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn restarted_agent_restores_the_limits_of_its_containers() {
    const ALL: &str = "cgroups/cpu,cgroups/mem,cgroups/pids";
    let (directory, later, away, idle, go) = libactor::run(async {
        let mut harness = CgroupHarness::new(ALL, settings());
        let waits = "echo ready; while [ ! -e go ]; do sleep 0.1; done; tail /dev/zero; sleep 1000";
        let later = harness.start("later", "cpus:1;mem:64", waits).await;
        let away = harness.start("away", "cpus:1;mem:64", &waits.replace("; sleep 1000", "")).await;
        let idle = harness.start("idle", "cpus:1;mem:64", IDLE).await;
        for container in [&later, &away, &idle] {
            harness.wait_for_line(&container.0, "ready").await;
        }
        let go = harness.sandbox(&away.0).join("go");
        (harness.into_directory(), later, away, idle, go)
    });
    // The agent stops, with everything that it was doing.
    std::fs::write(go, "").unwrap();
    libactor::run(async {
        let exited = async {
            // Waits until the process is a zombie, which the previous agent process has not reaped.
            while std::fs::read_to_string(format!("/proc/{}/stat", away.1))
                .is_ok_and(|stat| !stat.contains(") Z"))
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), exited).await.unwrap();
        let changed = CgroupSettings { enable_cfs: true, pids_limit: Some(99), ..settings() };
        let requested = vec![later.0.clone(), away.0.clone(), idle.0.clone()];
        let (mut harness, found) = CgroupHarness::restart(directory, ALL, changed, requested).await;
        assert_eq!(found[&later.0], Found::Running(later.1));
        let Found::Ended(end) = &found[&away.0] else { panic!("{found:?}") };
        assert_memory_limitation(end);
        // The flags of the new agent process apply.
        let usage = harness.usage(&idle);
        assert_eq!((usage.cpus_limit, usage.pids.unwrap().limit), (Some(1.0), Some(99)));
        std::fs::write(harness.sandbox(&later.0).join("go"), "").unwrap();
        let end = harness.exit(&later.0).await;
        assert_memory_limitation(&end);
        harness.destroy(&idle.0).await;
        harness.close();
    });
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn revocable_cpus_have_a_low_priority() {
    for (revocable_low_priority, expected) in [(true, ["20", "2"]), (false, ["2048", "200"])] {
        let settings = CgroupSettings { revocable_low_priority, ..settings() };
        let mut harness = CgroupHarness::new("cgroups/cpu", settings);
        let container = harness.start("revocable", "cpus{REV}:2;mem:64", IDLE).await;
        let share = harness.read_cgroup_file(&container.0, &["cpu.shares", "cpu.weight"]);
        assert!(expected.contains(&share.as_str()), "{share}");
        harness.destroy(&container.0).await;
        harness.close();
    }
}
