//! Assignment of GPUs to containers.

use serde_json::{Value, json};

use super::fake_driver::{FakeDriver, uuid};
use super::harness::{GpuHarness, isolator_context, remove_cgroups};
use crate::isolation::gpu::isolator::create;
use crate::isolation::gpu::settings::GpuSettings;
use crate::isolation::isolator::NewContainer;
use crate::isolation::isolators::Isolators;
use crate::isolation::testing::spec;
use crate::plan::{LaunchPlan, Usage};

fn harness(gpus: u32) -> GpuHarness {
    GpuHarness::new(FakeDriver::with_gpus(gpus))
}

#[tokio::test]
async fn containers_get_exclusive_gpus() {
    let harness = harness(4);
    let (environment, state) = harness.prepare("a", "1").unwrap();
    assert_eq!(environment["NVIDIA_VISIBLE_DEVICES"], uuid(0));
    assert_eq!(environment["CUDA_VISIBLE_DEVICES"], "0");
    assert_eq!(state, json!({ "gpus": [uuid(0)] }));
    assert_eq!(harness.grants.of("a"), ["c 195:0 rwm", "c 195:255 rwm"]);
    // Not GPU 1, because 2 and 3 are closer to each other.
    let (environment, _) = harness.prepare("b", "2").unwrap();
    assert_eq!(environment["CUDA_VISIBLE_DEVICES"], "0,1");
    assert_eq!(environment["CUDA_DEVICE_ORDER"], "PCI_BUS_ID");
    assert_eq!(environment["MESETA_GPU_UUIDS"], format!("{},{}", uuid(2), uuid(3)));
    assert_eq!(harness.grants.of("b"), ["c 195:2 rwm", "c 195:3 rwm", "c 195:255 rwm"]);
    assert_eq!(
        harness.prepare("c", "2").unwrap_err(),
        "not enough GPUs: 2 more requested, 1 free and healthy"
    );
    harness.cleanup("c");
    assert_eq!(harness.prepare("d", "1").unwrap().1, json!({ "gpus": [uuid(1)] }));
    harness.cleanup("b");
    assert_eq!(harness.prepare("e", "2").unwrap().1, json!({ "gpus": [uuid(2), uuid(3)] }));
}

#[tokio::test]
async fn container_without_gpus_sees_none() {
    let harness = harness(1);
    let (environment, state) = harness.prepare("a", "0").unwrap();
    assert_eq!(environment["NVIDIA_VISIBLE_DEVICES"], "void");
    assert_eq!(environment["CUDA_VISIBLE_DEVICES"], "");
    assert_eq!(state, Value::Null);
    let halves = harness.prepare("b", "0.5").unwrap_err();
    assert_eq!(halves, "GPUs cannot be shared: 'gpus' must be a whole number, not 0.5");
}

#[tokio::test]
async fn assignments_survive_a_restart() {
    let harness = harness(4);
    let (_, one) = harness.prepare("a", "1").unwrap();
    let (_, two) = harness.prepare("b", "2").unwrap();
    let (_, none) = harness.prepare("c", "0").unwrap();
    let harness = harness.restart();
    harness.recover("b", "2", &two).unwrap();
    harness.recover("a", "1", &one).unwrap();
    harness.recover("c", "0", &none).unwrap();
    assert_eq!(harness.prepare("d", "1").unwrap().1, json!({ "gpus": [uuid(1)] }));
    assert!(harness.prepare("e", "1").is_err());
    assert!(harness.recover("f", "1", &one).unwrap_err().contains("belongs to container a"));
}

#[tokio::test]
async fn changed_assignments_survive_a_restart() {
    let harness = harness(4);
    let (_, state) = harness.prepare("a", "0").unwrap();
    harness.update("a", "3").unwrap();
    assert_eq!(harness.grants.of("a").len(), 4);
    harness.update("a", "1").unwrap();
    assert_eq!(harness.grants.of("a"), ["c 195:2 rwm", "c 195:255 rwm"], "returns a whole pair");
    harness.update("a", "2").unwrap();
    assert!(harness.update("a", "5").unwrap_err().contains("3 more requested, 2 free"));
    let harness = harness.restart();
    harness.recover("a", "2", &state).unwrap();
    assert_eq!(harness.grants.of("a"), ["c 195:2 rwm", "c 195:3 rwm", "c 195:255 rwm"], "granted again");
    assert_eq!(harness.prepare("b", "2").unwrap().1, json!({ "gpus": [uuid(0), uuid(1)] }));
    // The next container with this ID does not inherit the assignment.
    harness.cleanup("a");
    let harness = harness.restart();
    harness.recover("a", "0", &state).unwrap();
    assert!(harness.grants.of("a").is_empty());
}

#[tokio::test]
async fn container_is_killed_if_its_gpu_is_missing_after_a_restart() {
    let mut harness = harness(2);
    let (_, state) = harness.prepare("a", "2").unwrap();
    harness.fake.set(1, "rc", 15);
    let mut harness = harness.restart();
    assert_eq!(
        harness.context.settings.gpu.total.gpus().millis(),
        2000,
        "the agent registers with as many GPUs as its tasks use"
    );
    assert_eq!(harness.total().await, "cpus:4;gpus:1");
    let error = harness.recover("a", "2", &state).unwrap_err();
    // The reason depends on whether the previous process has noticed the loss.
    let expected = format!("the container has lost a GPU: GPU 1 (Fake_H200, {}): ", uuid(1));
    assert!(error.starts_with(&expected), "{error}");
    assert!(harness.prepare("b", "1").is_err(), "the other GPU stays assigned until the cleanup");
    harness.cleanup("a");
    assert!(harness.prepare("b", "1").is_ok());
    harness.fake.set(1, "rc", 0);
    assert_eq!(harness.total().await, "cpus:4;gpus:2", "the GPU is back");
    assert!(harness.prepare("c", "1").is_ok());
}

#[tokio::test]
async fn containers_with_gpus_are_killed_if_the_driver_is_missing_after_a_restart() {
    let harness = harness(1);
    let (_, state) = harness.prepare("a", "1").unwrap();
    let temp = harness.context.runtime_dir.clone();
    let mut gpu = GpuSettings::find(Some("/nowhere".as_ref()), "").unwrap();
    gpu.recover(&temp).unwrap();
    assert_eq!(gpu.devices.all.len(), 1);
    gpu.total = "cpus:4;gpus:1".parse().unwrap();
    let mut harness = harness.with_settings(gpu);
    assert_eq!(harness.total().await, "cpus:4");
    assert!(harness.recover("a", "1", &state).unwrap_err().contains("has lost a GPU"));
}

#[tokio::test]
async fn gpu_utilization_is_part_of_the_usage() {
    let mut harness = harness(2);
    harness.prepare("a", "1").unwrap();
    harness.fake.set(0, "util", 77);
    let mut usage = Usage::default();
    harness.isolator.usage(&"a".into(), &mut usage);
    let gpu = &usage.gpus[0];
    assert_eq!(
        (usage.gpus.len(), gpu.uuid.as_str(), gpu.utilization_percent),
        (1, uuid(0).as_str(), Some(77))
    );
    let mut usage = Usage::default();
    harness.isolator.usage(&"other".into(), &mut usage);
    assert_eq!(usage.gpus, []);
}

#[tokio::test]
async fn missing_driver_disables_the_isolator() {
    let temp = tempfile::tempdir().unwrap();
    let none = GpuSettings::find(Some("/nowhere/libnvidia-ml.so.1".as_ref()), "").unwrap();
    let (context, _limitations, _totals) = isolator_context(temp.path(), none);
    let isolators = Isolators::from_names("auto", &context).unwrap();
    let lines: Vec<_> = isolators.disabled().iter().filter(|(_, reason)| reason.contains("GPU")).collect();
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].1.starts_with("no GPUs: /nowhere/libnvidia-ml.so.1: "), "{lines:?}");
    assert!(!isolators.names().iter().any(|name| ["gpu/nvidia", "cgroups/devices"].contains(name)));
    remove_cgroups(&context);
    let error = Isolators::from_names("gpu", &context).unwrap_err().to_string();
    assert!(error.starts_with("isolator 'gpu/nvidia' is not supported on this host: no GPUs: "), "{error}");
}

#[test]
fn named_gpus_must_exist() {
    let mut fake = FakeDriver::with_gpus(3);
    let found = |filter: &str| {
        let settings = GpuSettings::find(Some(&fake.library()), filter).map_err(|error| error.to_string())?;
        Ok::<_, String>(settings.devices.all.iter().map(|device| device.index).collect::<Vec<_>>())
    };
    assert_eq!(found("0, 2"), Ok(vec![0, 2]));
    assert_eq!(found(&uuid(1)), Ok(vec![1]));
    let error = found("0,7").unwrap_err();
    assert!(
        error.starts_with(
            "--nvidia_gpu_devices names 7, which does not exist; available are: GPU 0 (Fake_H200"
        ),
        "{error}"
    );
    let error = GpuSettings::find(Some("/nowhere".as_ref()), "0").unwrap_err().to_string();
    assert!(
        error.starts_with("--nvidia_gpu_devices names GPUs, but none can be found: /nowhere: "),
        "{error}"
    );
    fake.set(1, "mig", 1);
    fake.add("instance gpu=1 index=0 uuid=MIG-a name=Fake gi=1 ci=0 mem=1");
    fake.add("instance gpu=1 index=1 uuid=MIG-b name=Fake gi=2 ci=0 mem=1");
    let named = |filter: &str| {
        let settings = GpuSettings::find(Some(&fake.library()), filter).unwrap();
        settings.devices.all.into_iter().map(|device| device.uuid).collect::<Vec<_>>()
    };
    assert_eq!(named("1"), ["MIG-a", "MIG-b"]);
    assert_eq!(named("MIG-b,0"), [uuid(0), "MIG-b".into()]);
    assert_eq!(named("").len(), 4);
}

#[tokio::test]
async fn without_device_isolation_gpus_have_the_numbers_of_the_host_unless_mig_disturbs_them() {
    let visible = |fake: &FakeDriver| {
        let temp = tempfile::tempdir().unwrap();
        let settings = GpuSettings::find(Some(&fake.library()), "1").unwrap();
        let (context, _limitations, _totals) = isolator_context(temp.path(), settings);
        let mut plan = LaunchPlan::default();
        let spec = spec("a", "gpus:1");
        create(&context)
            .unwrap()
            .prepare(&NewContainer { spec: &spec, sandbox: temp.path(), shares_network: true }, &mut plan)
            .unwrap();
        plan.environment.into_iter().find(|(name, _)| name == "CUDA_VISIBLE_DEVICES").unwrap().1
    };
    let mut fake = FakeDriver::with_gpus(2);
    assert_eq!(visible(&fake), "1");
    fake.set(0, "mig", 1);
    assert_eq!(visible(&fake), uuid(1));
}
