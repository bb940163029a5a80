//! Types, parts and the load of GPUs, with a fake of the files of AMD's driver.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::process::Command;

use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use tempfile::TempDir;

use super::{JobsUser, TidyAgent};
use crate::support::{Meseta, get, start_agent_with, start_master, wait_until};

/// A major number that is reserved for examples, so no driver answers.
const KFD_MAJOR: u64 = 42;
/// The minor number of the first render node. Those of a real host are lower.
const FIRST_MINOR: u64 = 180;
/// The owner of the device files, which has no members.
const RENDER_GROUP: u32 = 4711;

/// The root directory of a host with one Radeon and three Instinct cards, of which the first and the last are linked.
struct FakeAmdHost(TempDir);

impl FakeAmdHost {
    fn new() -> Self {
        let host = Self(tempfile::tempdir().unwrap());
        fs::set_permissions(host.0.path(), fs::Permissions::from_mode(0o755)).unwrap();
        host.write("dev/kfd", "");
        host.write("sys/class/kfd/kfd/dev", &format!("{KFD_MAJOR}:0"));
        host.write("sys/class/kfd/kfd/topology/nodes/0/properties", "cpu_cores_count 8\nsimd_count 0");
        host.add_gpu(0, "Radeon PRO W7800", 32);
        (1..4).for_each(|index| host.add_gpu(index, "AMD Instinct MI210", 64));
        host.link(1, 3);
        host.link(3, 1);
        // The graphics of the processor, which the agent must not offer.
        host.add_gpu(4, "", 2);
        host
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn set(&self, index: u64, file: &str, value: impl std::fmt::Display) {
        self.write(
            &format!("sys/class/drm/renderD{}/device/{file}", FIRST_MINOR + index),
            &value.to_string(),
        );
    }

    fn add_gpu(&self, index: u64, name: &str, gigabytes: u64) {
        let node = index + 1;
        let minor = FIRST_MINOR + index;
        let properties =
            format!("simd_count 416\ndrm_render_minor {minor}\nunique_id {node}\nlocation_id {}", node << 8);
        self.write(&format!("sys/class/kfd/kfd/topology/nodes/{node}/properties"), &properties);
        self.write(&format!("dev/dri/renderD{minor}"), "");
        self.set(index, "product_name", name);
        self.set(index, "mem_info_vram_total", gigabytes << 30);
        self.set(index, "mem_info_vram_used", 1 << 30);
        self.set(index, "gpu_busy_percent", 0);
    }

    fn link(&self, from: u64, to: u64) {
        let path = format!("sys/class/kfd/kfd/topology/nodes/{}/io_links/1/properties", from + 1);
        self.write(&path, &format!("type 11\nnode_to {}", to + 1));
    }

    /// Replaces a plain file by a device file that only its group may open.
    fn make_device(&self, path: &str, major: u64, minor: u64) {
        let path = self.0.path().join(path);
        fs::remove_file(&path).unwrap();
        mknod(&path, SFlag::S_IFCHR, Mode::empty(), makedev(major, minor)).unwrap();
        chown(&path, None, Some(RENDER_GROUP)).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o660)).unwrap();
    }

    /// Replaces the files of all GPUs by device files.
    fn make_devices(&self) {
        self.make_device("dev/kfd", KFD_MAJOR, 0);
        for minor in FIRST_MINOR..FIRST_MINOR + 5 {
            self.make_device(&format!("dev/dri/renderD{minor}"), 226, minor);
        }
    }

    fn start_agent(&self, master: &str, isolation: &str) -> Meseta {
        self.start_agent_with(master, isolation, &[])
    }

    fn start_agent_with(&self, master: &str, isolation: &str, further_flags: &[&str]) -> Meseta {
        // The agent finds its images in this directory, and so contacts no registry.
        let registry = format!("--docker_registry={}", self.0.path().display());
        let root = format!("--gpu_root={}", self.0.path().display());
        let isolation = format!("--isolation={isolation}");
        let flags = [
            root.as_str(),
            isolation.as_str(),
            registry.as_str(),
            "--resources=cpus:8;mem:8192;disk:1024",
            "--gc_disk_headroom=0",
        ];
        start_agent_with(self.0.path(), master, &[&flags, further_flags].concat(), &[])
    }
}

#[test]
fn jobs_get_their_models_and_parts_also_after_a_crash_of_the_agent() {
    let host = FakeAmdHost::new();
    let (_master, address) = start_master(host.0.path());
    let mut agent = TidyAgent(Some(host.start_agent(&address, "gpu/amd")));
    let user = JobsUser::of(&address);
    let show = "echo got $ROCR_VISIBLE_DEVICES/$CUDA_VISIBLE_DEVICES/$MESETA_GPU_MEM_MB.";
    let expect = |gpus: &str, output: &str| user.expect(&["run", gpus, "--", "sh", "-c", show], 0, output);
    expect("--gpus=mi210:2", "got 1,3/0,1/.");
    user.expect(&["job", "plan", "--gpus=5", "--", "true"], 1, "gpus: 5 needed, 4 available");
    user.expect(
        &["job", "plan", "--gpus=1", "--gpu_mem=80GB", "--", "true"],
        1,
        "AMD Instinct MI210 with 64GB",
    );

    user.expect(&["submit", "--name=part", "--gpus=mi210:0.25", "--array=1-2", "--", "sleep", "600"], 0, "");
    let job = user.until("part", |job| (0..2).all(|index| job["tasks"][index]["state"] == "TASK_RUNNING"));
    drop(agent.0.take());
    agent.0 = Some(host.start_agent(&address, "gpu/amd"));
    expect("--gpus=0.5", "got 2/0/32768.");
    expect("--gpus=3", "got 0,1,3/0,1,2/.");
    user.expect(
        &["exec", job["tasks"][0]["id"].as_str().unwrap(), "--", "sh", "-c", show],
        0,
        "got 2/0/16384.",
    );

    host.set(2, "gpu_busy_percent", 73);
    let top = user.expect(&["cluster", "top", "tasks"], 0, "73%");
    assert_eq!(top.lines().filter(|line| line.trim_end().ends_with("512MB")).count(), 2, "{top}");
}

#[test]
fn job_with_a_sidecar_gets_its_part_of_a_gpu() {
    let host = FakeAmdHost::new();
    let (_master, address) = start_master(host.0.path());
    let _agent = TidyAgent(Some(host.start_agent(&address, "gpu/amd")));
    let lines = [
        "name = 'pod'",
        "type = 'batch'",
        "command = 'test $ROCR_VISIBLE_DEVICES/$MESETA_GPU_PART = 2/0.5'",
        "resources = { gpus = 0.5, gpu_type = 'mi210' }",
        "sidecars = [{ name = 'proxy', command = 'sleep 600' }]",
    ];
    host.write("pod.toml", &lines.join("\n"));
    let file = host.0.path().join("pod.toml");
    JobsUser::of(&address).expect(&["submit", "--wait", file.to_str().unwrap()], 0, "succeeded");
}

#[test]
fn job_waits_for_a_gpu_that_a_foreign_process_has_filled() {
    let host = FakeAmdHost::new();
    let (_master, address) = start_master(host.0.path());
    let _agent = TidyAgent(Some(host.start_agent(&address, "gpu/amd")));
    let user = JobsUser::of(&address);
    user.expect(&["run", "--gpus=4", "--", "true"], 0, "");
    // The scheduler does not know this yet, so the first launch usually fails.
    host.set(1, "mem_info_vram_used", 60_u64 << 30);
    user.expect(&["submit", "--name=all", "--gpus=4", "--", "true"], 0, "");
    wait_until("the host must be degraded", || {
        let list = get(&address, "/metrics");
        list.contains("meseta_hosts_with_condition{condition=\"degraded\"} 1")
    });
    let others = "GPU-0000000000000003,GPU-0000000000000004";
    user.expect(&["run", "--gpus=mi210:2", "--", "printenv", "MESETA_GPU_UUIDS"], 0, others);
    assert_ne!(user.json(&["status", "all", "-o", "json"])["state"], "succeeded");
    host.set(1, "mem_info_vram_used", 0);
    user.expect(&["wait", "all"], 0, "succeeded");
}

#[test]
fn doctor_names_gpus_that_are_out_of_service_and_does_not_wait_for_a_drained_host() {
    let host = FakeAmdHost::new();
    let (_master, address) = start_master(host.0.path());
    let _agent = TidyAgent(Some(host.start_agent(&address, "gpu/amd")));
    let user = JobsUser::of(&address);
    host.set(1, "mem_info_vram_used", 60_u64 << 30);
    wait_until("the host must be degraded", || {
        get(&address, "/metrics").contains("meseta_hosts_with_condition{condition=\"degraded\"} 1")
    });
    user.expect(&["host", "drain", "S0", "--wait"], 0, "");
    let output = user.expect(&["doctor", "--gpus"], 1, "the host accepts no test jobs");
    assert!(output.contains("not all GPUs were tested: 1 of 4 GPUs out of service"), "{output}");
}

#[test]
#[ignore = "system test: needs root, cgroups and Python"]
fn doctor_finds_out_whether_tasks_can_open_only_their_own_gpus() {
    let host = FakeAmdHost::new();
    host.make_devices();
    let (_master, address) = start_master(host.0.path());
    let user = JobsUser::of(&address);
    let agent = TidyAgent(Some(host.start_agent(&address, "cgroups/devices,gpu/amd")));
    let script = "echo got $ROCR_VISIBLE_DEVICES; LC_ALL=C cat $MESETA_GPU_FILES";
    let output =
        user.expect(&["run", "--user=nobody", "--gpus=mi210", "--", "sh", "-c", script], 1, "No such device");
    assert!(output.contains("got 0"), "{output}");
    let output = user.expect(&["doctor", "--gpus"], 0, "the GPUs are fakes");
    for expected in ["tested 4 GPUs", "no image was tested", "No gang was tested"] {
        assert!(output.contains(expected), "{output}");
    }

    drop(agent);
    wait_until("the agent must leave", || {
        let (status, nodes, _) =
            Meseta::start_with(&["sinfo", "-hNo", "%N"], &[("MESOS_MASTER", &address)]).wait();
        status.success() && nodes.is_empty()
    });
    user.expect(&["doctor", "--gpus"], 1, "no agent offers GPUs");
    let _agent = TidyAgent(Some(host.start_agent(&address, "gpu/amd")));
    user.expect(&["run", "true"], 0, "");
    user.expect(&["doctor", "--gpus"], 1, "which is not assigned to it");
}

#[test]
#[ignore = "system test: needs root, cgroups, BusyBox, psycopg2 and Python"]
fn doctor_tests_an_image_and_a_gang_and_prints_a_report() {
    let hosts = [FakeAmdHost::new(), FakeAmdHost::new()];
    let images = manual::root().join("xtask/manual/sandbox/images.sh");
    let (_master, address) = start_master(hosts[0].0.path());
    let mut agents = Vec::new();
    for (host, name) in hosts.iter().zip(["--hostname=127.0.0.1", "--hostname=127.0.0.2"]) {
        host.make_devices();
        assert!(Command::new(&images).arg("python").current_dir(&host.0).status().unwrap().success());
        let isolation = "cgroups/devices,filesystem/linux,docker/runtime,gpu/amd";
        let flags = [name, "--image_providers=docker"];
        agents.push(TidyAgent(Some(host.start_agent_with(&address, isolation, &flags))));
    }
    let user = JobsUser::of(&address);
    user.expect(&["submit", "--wait", "--nodes=2", "--", "true"], 0, "succeeded");

    let output = user.expect(&["doctor", "--gpus=127.0.0.2"], 0, "127.0.0.2: 4 of 4 GPUs tested");
    for expected in ["127.0.0.2 and 127.0.0.1: ", "MB/s over TCP", "NCCL was not tested"] {
        assert!(output.contains(expected), "{output}");
    }
    // The directory of the fake devices exists only on the host.
    let rest = output.replace("in the image, the fakes have no device files", "");
    assert!(!rest.contains("no image was tested") && !rest.contains("in the image, "), "{output}");
    user.expect(&["doctor", "--gpus=127.0.0.1", "--image=missing"], 1, "failed to run in the image");
}
