//! Detection of GPUs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use containerizer::ProcessConfig;
use containerizer::isolation::gpu::GpuSettings;
use containerizer::isolation::gpu::cards::HostCards;
use containerizer::isolation::gpu::vendor::VendorDriver;
use libactor::Clock;
use protocol::Attributes;

use crate::flags::invalid;
use crate::flags::parsers::items;

/// Interval between two attempts to find the GPUs.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Number of attempts after which the agent exits. Each call that hangs in the driver leaves a thread behind.
const MAX_ATTEMPTS: u32 = 120;
/// Number of attempts after which an agent with running executors starts without its GPUs.
const MAX_URGENT_ATTEMPTS: u32 = 3;

/// The GPUs with which an agent starts.
pub(super) struct DetectedGpus {
    pub(super) settings: GpuSettings,
    /// Why the agent must not accept tasks: its host has GPUs that it can neither offer nor hide.
    pub(super) problem: Option<String>,
}

/// Flags that select the GPUs of an agent.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "GPUs")]
pub struct GpuFlags {
    /// GPUs to offer, as indices or as UUIDs of GPUs and MIG devices (default: all).
    #[arg(long, value_name = "GPU,...")]
    nvidia_gpu_devices: Option<String>,
    /// AMD GPUs to offer, as indices or UUIDs (default: all with more than 4GB, unless the host has NVIDIA GPUs).
    #[arg(long, value_name = "GPU,...")]
    amd_gpu_devices: Option<String>,
    /// For tests with fake GPUs: the directory that contains their dev, proc and sys (default: /).
    #[arg(long, value_name = "DIR")]
    gpu_root: Option<PathBuf>,
    /// Add the model, memory, MIG profile and topology of the GPUs to the agent's attributes.
    #[arg(long)]
    gpu_attributes: bool,
    /// Path of the NVIDIA Management Library (default: libnvidia-ml.so.1, if it is installed).
    #[arg(long, value_name = "PATH")]
    nvml_library: Option<PathBuf>,
}

/// Reports whether `--isolation` enables the isolator for GPUs, with this name for their vendor.
fn enables(isolation: &str, own: &str) -> bool {
    let is_excluded = items(isolation).any(|name| ["-gpu", "-gpu/nvidia", "-gpu/amd"].contains(&name));
    items(isolation).any(|name| ["gpu", own].contains(&name) || (name == "auto" && !is_excluded))
}

impl GpuFlags {
    /// Waits until the driver reports the GPUs of this host. With `max_delay`, executors may be running, which would
    /// give up on the agent: there are only a few attempts, and none begins after that time.
    ///
    /// # Errors
    /// A selected GPU cannot be used, or the driver does not recover.
    pub(super) async fn wait_for_driver(
        &self,
        containers: &ProcessConfig,
        max_delay: Option<Duration>,
        clock: &Clock,
    ) -> Result<DetectedGpus> {
        let isolation = &containers.isolation;
        let start = clock.now();
        let mut attempts = 0;
        loop {
            let mut settings = self.detect(isolation)?;
            // Otherwise the agent would offer recorded GPUs that nothing isolates.
            if max_delay.is_some() || enables(isolation, "gpu/nvidia") || enables(isolation, "gpu/amd") {
                settings.recover(&containers.runtime_dir)?;
            }
            let Some(fault) = self.fault(isolation, &settings) else {
                return Ok(DetectedGpus { settings, problem: None });
            };
            attempts += 1;
            if let Some(delay) = max_delay
                && (attempts == MAX_URGENT_ATTEMPTS || clock.now() + RETRY_INTERVAL > start + delay)
            {
                let problem =
                    format!("cannot use the GPUs: {fault}; repair the driver, and restart the agent");
                return Ok(DetectedGpus { settings, problem: Some(problem) });
            }
            let advice = "Repair the driver, name the working GPUs in --nvidia_gpu_devices, or run without GPUs with \
                          --isolation=auto,-gpu";
            if attempts == MAX_ATTEMPTS {
                bail!("cannot use the GPUs of this host: {fault}. {advice}");
            }
            if attempts.is_power_of_two() {
                tracing::warn!(
                    "waiting for the GPUs of this host before joining the cluster: {fault}. {advice}"
                );
            }
            clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns why the host has GPUs that are missing in `found`.
    fn fault(&self, isolation: &str, found: &GpuSettings) -> Option<String> {
        let is_selected = self.nvidia_gpu_devices.is_some() || self.amd_gpu_devices.is_some();
        // The monitor offers a GPU that an earlier agent process has recorded as soon as it returns.
        let is_monitored = found.driver.is_some() && !found.missing_devices.is_empty();
        if (is_selected && found.has_gpus()) || is_monitored {
            return None;
        }
        let cards = HostCards::scan(self.gpu_root.as_deref().unwrap_or(Path::new("/")));
        // Many hosts without GPUs have the library, because they share their image with those that have some.
        let expects_nvidia = cards.has_nvidia || found.has_gpus() || self.nvml_library.is_some();
        if let Some(failure) = found.failure.as_ref().filter(|_| expects_nvidia) {
            return Some(failure.clone());
        }
        let uses_nvidia = matches!(found.driver, Some(VendorDriver::Nvidia(_)));
        let nvidia = cards.idle_nvidia.filter(|_| uses_nvidia);
        let amd =
            cards.idle_amd.filter(|_| enables(isolation, "gpu/amd") && !(uses_nvidia && found.has_gpus()));
        nvidia.or(amd).map(|address| format!("no driver is ready for the GPU at the PCI address {address}"))
    }

    /// Returns the GPUs that the agent offers. There are none if their isolator is disabled,
    /// because containers could then use each other's GPUs.
    ///
    /// # Errors
    /// A selected GPU cannot be used.
    fn detect(&self, isolation: &str) -> Result<GpuSettings> {
        let root = self.gpu_root.as_deref().unwrap_or(Path::new("/"));
        let enables = |own: &str| enables(isolation, own);
        let nvidia = self.nvidia_gpu_devices.as_deref().unwrap_or_default();
        let amd = self.amd_gpu_devices.as_deref().unwrap_or_default();
        if !nvidia.is_empty() && !enables("gpu/nvidia") {
            return Err(invalid("nvidia_gpu_devices", "GPUs need 'gpu/nvidia' in --isolation").into());
        }
        if !amd.is_empty() && !enables("gpu/amd") {
            return Err(invalid("amd_gpu_devices", "GPUs need 'gpu/amd' in --isolation").into());
        }
        if !amd.is_empty() && !nvidia.is_empty() {
            return Err(invalid(
                "amd_gpu_devices",
                "an agent offers the GPUs of one vendor: remove --nvidia_gpu_devices",
            )
            .into());
        }
        let mut found = if enables("gpu/nvidia") && amd.is_empty() {
            GpuSettings::find(self.nvml_library.as_deref(), nvidia)?
        } else if enables("gpu/amd") {
            GpuSettings::none("/dev/kfd is missing, or its driver reports none")
        } else {
            GpuSettings::none("--isolation does not name gpu/nvidia or gpu/amd")
        };
        if enables("gpu/amd") && !found.has_gpus() {
            found = GpuSettings::find_amd(root, amd)?.unwrap_or(found);
        }
        Ok(GpuSettings { dev: root.join("dev"), proc: root.join("proc"), ..found })
    }

    /// Returns the given attributes, and with `--gpu_attributes` those of the GPUs that have other names.
    pub fn attributes(&self, given: Option<&Attributes>, gpus: &GpuSettings) -> Attributes {
        let mut attributes = given.map(|given| given.0.to_vec()).unwrap_or_default();
        for detected in gpus.attributes.iter().filter(|_| self.gpu_attributes) {
            if attributes.iter().all(|given| given.name != detected.name) {
                attributes.push(detected.clone());
            }
        }
        attributes.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::pin::pin;
    use std::task::{Context, Waker};

    use containerizer::isolation::gpu::device::Device;

    use super::*;

    fn add_card(root: &Path, vendor: &str, class: &str, driver: Option<&str>) {
        let card = root.join("sys/bus/pci/devices/0000:01:00.0");
        fs::create_dir_all(&card).unwrap();
        fs::write(card.join("vendor"), format!("{vendor}\n")).unwrap();
        fs::write(card.join("class"), format!("{class}\n")).unwrap();
        if let Some(driver) = driver {
            std::os::unix::fs::symlink(format!("../drivers/{driver}"), card.join("driver")).unwrap();
        }
    }

    fn flags(root: &Path) -> GpuFlags {
        GpuFlags {
            nvidia_gpu_devices: None,
            amd_gpu_devices: None,
            gpu_root: Some(root.to_owned()),
            gpu_attributes: false,
            nvml_library: None,
        }
    }

    fn containers(root: &Path, isolation: &str) -> ProcessConfig {
        let defaults = ProcessConfig::new(root.to_owned()).unwrap();
        ProcessConfig { runtime_dir: root.to_owned(), isolation: isolation.to_owned(), ..defaults }
    }

    #[tokio::test]
    async fn agent_without_the_isolator_recovers_gpus_only_for_running_executors() {
        let root = tempfile::tempdir().unwrap();
        let mut previous = GpuSettings::default();
        previous.devices.all.push(Device::default());
        previous.recover(root.path()).unwrap();
        let (flags, containers) = (flags(root.path()), containers(root.path(), "auto,-gpu"));
        for max_delay in [None, Some(Duration::ZERO)] {
            let detected = flags.wait_for_driver(&containers, max_delay, &Clock::real()).await.unwrap();
            assert_eq!(detected.settings.has_gpus(), max_delay.is_some());
        }
    }

    #[tokio::test]
    async fn agent_with_running_executors_makes_a_few_attempts() {
        let root = tempfile::tempdir().unwrap();
        add_card(root.path(), "0x1002", "0x120000", None);
        let (flags, containers) = (flags(root.path()), containers(root.path(), "gpu/amd"));
        let clock = Clock::manual(Clock::real().now());
        let mut context = Context::from_waker(Waker::noop());
        for (seconds, retries) in [(0, 0), (7, 1), (225, 2)] {
            let mut wait =
                pin!(flags.wait_for_driver(&containers, Some(Duration::from_secs(seconds)), &clock));
            for _ in 0..retries {
                assert!(wait.as_mut().poll(&mut context).is_pending());
                clock.advance(RETRY_INTERVAL);
            }
            assert!(wait.poll(&mut context).is_ready());
        }
    }

    #[test]
    fn accelerator_is_ready_once_it_has_a_render_node() {
        let root = tempfile::tempdir().unwrap();
        add_card(root.path(), "0x1002", "0x120000", Some("amdgpu"));
        fs::create_dir_all(root.path().join("sys/bus/pci/devices/0000:01:00.0/drm/renderD128")).unwrap();
        assert_eq!(HostCards::scan(root.path()).idle_amd, None);
    }

    #[test]
    fn older_instinct_is_awaited_although_it_has_the_class_of_a_display() {
        let root = tempfile::tempdir().unwrap();
        add_card(root.path(), "0x1002", "0x038000", None);
        fs::write(root.path().join("sys/bus/pci/devices/0000:01:00.0/device"), "0x740f\n").unwrap();
        assert!(HostCards::scan(root.path()).idle_amd.is_some());
    }

    #[test]
    fn radeon_with_the_chip_of_an_instinct_is_not_awaited() {
        let root = tempfile::tempdir().unwrap();
        add_card(root.path(), "0x1002", "0x030000", None);
        fs::write(root.path().join("sys/bus/pci/devices/0000:01:00.0/device"), "0x66af\n").unwrap();
        assert_eq!(HostCards::scan(root.path()).idle_amd, None);
    }

    #[test]
    fn agent_waits_only_for_gpus_that_its_host_has() {
        for (vendor, class, driver, library_fails, isolation, waits) in [
            ("0x10de", "0x030200", Some("nvidia"), true, "auto", true),
            ("0x10de", "0x030000", None, true, "auto", true),
            ("0x10de", "0x030200", None, false, "auto", false),
            ("0x1002", "0x120000", None, false, "auto", true),
            ("0x1002", "0x120000", Some("amdgpu"), false, "auto", true),
            ("0x1002", "0x120000", Some("vfio-pci"), false, "auto", false),
            ("0x1002", "0x120000", None, false, "auto,-gpu", false),
            ("0x1002", "0x038000", None, false, "auto", false),
            ("0x10de", "0x030200", Some("vfio-pci"), true, "auto", false),
            ("0x1002", "0x030000", None, false, "auto", false),
            ("0x8086", "0x030000", None, true, "auto", false),
        ] {
            let root = tempfile::tempdir().unwrap();
            add_card(root.path(), vendor, class, driver);
            let flags = flags(root.path());
            let failure = library_fails.then(|| "not loaded".to_owned());
            let fault = flags.fault(isolation, &GpuSettings { failure, ..GpuSettings::default() });
            assert_eq!(fault.is_some(), waits, "{vendor} {class} {driver:?} {isolation}");
        }
    }
}
