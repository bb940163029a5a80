//! Effects of an unhealthy GPU on its container and on the others.

use protocol::Reason;
use protocol::task::StatusCause;

use super::fake_driver::{FakeDriver, uuid};
use super::harness::GpuHarness;

#[tokio::test]
async fn unhealthy_gpu_kills_only_its_container() {
    let fake = FakeDriver::with_gpus(2);
    let mut harness = GpuHarness::new(fake);
    harness.prepare("a", "1").unwrap();
    harness.prepare("b", "1").unwrap();
    // The first event is an application error, which is not reported.
    harness.fake.add("event seq=1 gpu=0 type=8 data=31");
    harness.fake.add("event seq=2 gpu=1 type=8 data=79");
    let (killed, limitation) = harness.killed().await;
    assert_eq!(killed, "b");
    assert_eq!(limitation.reason, Reason::ContainerLimitation);
    assert_eq!(limitation.cause, Some(StatusCause::GpuFailure));
    let gpu = format!("GPU 1 (Fake_H200, {})", uuid(1));
    let expected =
        format!("{gpu}, which the container owns, is unhealthy: XID 79 (the GPU has fallen off the bus)");
    assert_eq!(limitation.message, expected);
    assert_eq!(limitation.resources.to_string(), "gpus:1");
    assert_eq!(harness.total().await, "cpus:4;gpus:1");
    assert_eq!(
        harness.isolator.limitation(&"b".into()),
        Some(limitation),
        "also available if the container exits by itself"
    );
    assert_eq!(harness.isolator.limitation(&"a".into()), None);
    harness.cleanup("b");
    assert_eq!(harness.isolator.limitation(&"b".into()), None);
    assert!(harness.prepare("c", "1").is_err(), "unhealthy GPUs are not assigned");
    // After a reset the energy counter restarts.
    harness.fake.set(1, "energy", 1);
    assert_eq!(harness.total().await, "cpus:4;gpus:2");
    assert!(harness.prepare("c", "1").is_ok());
    assert!(harness.has_no_reports());
}

#[tokio::test]
async fn lost_gpu_is_detected_without_events_and_can_recover() {
    let mut fake = FakeDriver::with_gpus(2);
    fake.add("fail symbol=nvmlEventSetCreate rc=3");
    let mut harness = GpuHarness::new(fake);
    harness.prepare("a", "1").unwrap();
    harness.prepare("b", "1").unwrap();
    harness.fake.set(0, "rc", 15);
    let (killed, limitation) = harness.killed().await;
    assert_eq!(killed, "a");
    assert!(limitation.message.contains("fell off the bus"), "{}", limitation.message);
    assert_eq!(harness.total().await, "cpus:4;gpus:1");
    harness.fake.set(0, "rc", 0);
    assert_eq!(harness.total().await, "cpus:4;gpus:2");
    harness.fake.set(1, "dbe", 3);
    let (killed, limitation) = harness.killed().await;
    assert_eq!(killed, "b");
    assert!(limitation.message.ends_with("3 uncorrected memory errors (double-bit ECC)"));
    assert_eq!(harness.total().await, "cpus:4;gpus:1");
}

#[tokio::test]
async fn error_of_a_mig_instance_does_not_affect_others() {
    let mut fake = FakeDriver::with_gpus(1);
    fake.set(0, "mig", 1);
    fake.add("instance gpu=0 index=0 uuid=MIG-a name=Fake_1g gi=1 ci=0 mem=100");
    fake.add("instance gpu=0 index=1 uuid=MIG-b name=Fake_1g gi=2 ci=0 mem=100");
    let mut harness = GpuHarness::new(fake);
    capabilities(&harness, &[(1, 10), (2, 20)]);
    let (environment, _) = harness.prepare("a", "1").unwrap();
    assert_eq!(environment["CUDA_VISIBLE_DEVICES"], "0");
    assert_eq!(environment["MESETA_GPU_UUIDS"], "MIG-a");
    harness.prepare("b", "1").unwrap();
    assert_eq!(harness.grants.of("a"), ["c 195:0 rwm", "c 195:255 rwm", "c 237:10 rwm", "c 237:11 rwm"]);
    assert_eq!(harness.grants.of("b"), ["c 195:0 rwm", "c 195:255 rwm", "c 237:20 rwm", "c 237:21 rwm"]);
    harness.fake.add("event seq=1 gpu=0 type=8 data=95 gi=2");
    let (killed, limitation) = harness.killed().await;
    assert_eq!(killed, "b");
    assert!(
        limitation.message.starts_with("instance 2/0 of GPU 0 (Fake_1g, MIG-b)"),
        "{}",
        limitation.message
    );
    assert_eq!(harness.total().await, "cpus:4;gpus:1");
    assert!(harness.has_no_reports());
}

#[tokio::test]
async fn changed_mig_instances_change_the_total() {
    let mut fake = FakeDriver::with_gpus(1);
    fake.set(0, "mig", 1);
    fake.add("instance gpu=0 index=0 uuid=MIG-a name=Fake_1g gi=1 ci=0 mem=100");
    let mut harness = GpuHarness::new(fake);
    capabilities(&harness, &[(1, 10), (2, 20), (3, 30)]);
    harness.prepare("a", "1").unwrap();
    for (index, gi) in [(1, 2), (2, 3)] {
        harness
            .fake
            .add(&format!("instance gpu=0 index={index} uuid=MIG-{gi} name=Fake_1g gi={gi} ci=0 mem=100"));
    }
    harness.fake.add("event seq=1 gpu=0 type=256");
    assert_eq!(harness.total().await, "cpus:4;gpus:3");
    harness.prepare("b", "2").unwrap();
    harness.fake.remove("instance gpu=0 index=0");
    harness.fake.add("event seq=2 gpu=0 type=256");
    let (killed, limitation) = harness.killed().await;
    assert_eq!(killed, "a");
    assert!(limitation.message.ends_with("no longer exists: the MIG instances of its GPU have changed"));
    assert_eq!(harness.total().await, "cpus:4;gpus:2");
    assert!(harness.has_no_reports());
}

/// Creates the kernel's files for MIG instances of the first GPU, given as GPU instance and device number.
/// The compute instance has the next number.
fn capabilities(harness: &GpuHarness, instances: &[(u32, u32)]) {
    let proc = &harness.context.settings.gpu.proc;
    for (instance, number) in instances {
        let directory = proc.join(format!("driver/nvidia/capabilities/gpu0/mig/gi{instance}"));
        std::fs::create_dir_all(directory.join("ci0")).unwrap();
        std::fs::write(directory.join("access"), format!("DeviceFileMinor: {number}\n")).unwrap();
        std::fs::write(directory.join("ci0/access"), format!("DeviceFileMinor: {}\n", number + 1)).unwrap();
    }
    std::fs::write(proc.join("devices"), "Character devices:\n237 nvidia-caps\n").unwrap();
}
