//! Reads real GPUs.

use std::ops::ControlFlow;
use std::time::Duration;

use crate::isolation::gpu::driver::Driver;
use crate::isolation::gpu::settings::GpuSettings;

#[test]
#[ignore = "GPU test: needs an NVIDIA GPU and its driver"]
fn real_gpus_are_found() {
    let driver = Driver::open(None).unwrap();
    let inventory = driver.inventory().unwrap();
    assert!(!inventory.gpus.is_empty() && !inventory.driver.is_empty(), "{inventory:#?}");
    assert_eq!(inventory.failures, [""; 0]);
    for gpu in inventory.gpus.iter().map(|gpu| &gpu.whole) {
        assert!(
            gpu.uuid.starts_with("GPU-") && gpu.memory_bytes > Some(0) && gpu.pci_bus_id.is_some(),
            "{gpu:#?}"
        );
    }
    let uuids: Vec<String> = inventory.gpus.iter().map(|gpu| gpu.whole.uuid.clone()).collect();
    for health in driver.health(uuids.clone()).unwrap() {
        assert_eq!(health.problem, None);
    }
    for usage in driver.usage(uuids.clone()).unwrap() {
        assert!(usage.memory_total_bytes > Some(0) && usage.temperature_celsius > Some(0), "{usage:#?}");
    }
    let mut timeouts = 0;
    let watched = driver.watch(
        &uuids,
        || Duration::from_millis(50),
        |event| {
            timeouts += u32::from(event.is_none());
            ControlFlow::Break(())
        },
    );
    assert_eq!((watched, timeouts), (Ok(()), 1));
    let settings = GpuSettings::find(None, "0").unwrap();
    assert!(settings.devices.all.iter().all(|device| device.index == 0));
}
