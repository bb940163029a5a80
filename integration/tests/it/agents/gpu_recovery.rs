//! A GPU that fails while a task uses it and recovers later, as seen by the framework, the master and the
//! next task.

use std::fs;

use libactor::Clock;
use protocol::{Reason, TaskState};

use super::gpus::{FakeGpus, gpu_script, read_visible_gpus};
use super::test_cluster::{TestCluster, poll_delay};
use super::test_framework::TestFramework;
use crate::http::{Connection, TIMEOUT};

const ONE_GPU: &str = "cpus:0.1;mem:32;gpus:1";

/// Waits until the master shows this number of GPUs for the only agent.
fn wait_for_gpus(cluster: &TestCluster, gpus: f64) {
    let clock = Clock::real();
    let start = clock.now();
    loop {
        let page = Connection::open(cluster.address).request("GET", "/slaves", &[], b"").json();
        let offered = page["slaves"][0]["resources"]["gpus"].as_f64().unwrap_or_default();
        if offered == gpus {
            return;
        }
        assert!(clock.now().since(start) < TIMEOUT, "the agent has {offered} GPUs instead of {gpus}");
        poll_delay();
    }
}

/// Resets the failed GPU. The agent detects the reset because the GPU's energy counter decreases.
fn reset(gpus: &mut FakeGpus) {
    for line in gpus.lines.iter_mut().filter(|line| line.starts_with("gpu index=1 ")) {
        *line = line.replace("energy=1000", "energy=1");
    }
    gpus.write();
}

fn finish(cluster: &TestCluster, framework: &TestFramework, id: &str) {
    fs::write(cluster.shared_dir().join(format!("exit-{id}")), "").unwrap();
    let history = framework.wait_terminated(id);
    assert_eq!(history.states().last(), Some(&TaskState::Finished), "{history:#?}");
}

#[test]
fn recovered_gpu_is_offered_again_and_runs_a_new_task() {
    let mut gpus = FakeGpus::new();
    let mut cluster = TestCluster::start_with(&[&gpus.flag()]);
    let framework = TestFramework::start(&cluster, "heals", true);
    wait_for_gpus(&cluster, 2.0);
    for (id, expected) in [("stays", "GPU-0/GPU-0"), ("ends", "GPU-1/GPU-1")] {
        let (visible, script) = gpu_script(&cluster, id);
        framework.launch_with(id, ONE_GPU, &script);
        framework.wait_running(id);
        assert_eq!(read_visible_gpus(&visible), expected);
    }
    // The GPU still responds, but has an uncorrectable memory error.
    gpus.lines.push("event seq=1 gpu=1 type=8 data=48".into());
    gpus.write();
    let history = framework.wait_terminated("ends");
    let last = history.statuses.last().unwrap();
    assert_eq!(
        (last.state, last.reason),
        (TaskState::Failed, Some(Reason::ContainerLimitation)),
        "{last:#?}"
    );
    let message = last.message.clone().unwrap_or_default();
    let reason = "GPU 1 (Fake, GPU-1), which the container owns, is unhealthy: XID 48";
    assert!(message.contains(reason), "{message}");
    wait_for_gpus(&cluster, 1.0);
    // The task on the other GPU continues, and tasks without GPUs still start.
    let (visible, script) = gpu_script(&cluster, "other");
    framework.launch_with("other", "cpus:0.1;mem:32", &script);
    framework.wait_running("other");
    assert_eq!(read_visible_gpus(&visible), "void/");
    assert!(!framework.history("stays").is_terminated());
    reset(&mut gpus);
    cluster.agent().wait_for("is healthy again");
    wait_for_gpus(&cluster, 2.0);
    let (visible, script) = gpu_script(&cluster, "new");
    framework.launch_with("new", ONE_GPU, &script);
    framework.wait_running("new");
    assert_eq!(read_visible_gpus(&visible), "GPU-1/GPU-1");
    for id in ["stays", "other", "new"] {
        finish(&cluster, &framework, id);
    }
    assert_eq!(framework.violations(), [""; 0]);
    cluster.wait_until_clean();
}
