//! Finds GPUs without their driver, to tell a host that has none from one whose driver is not ready.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::fs;
use std::path::Path;

use crate::host::files;

const NVIDIA: &str = "0x10de";
const AMD: &str = "0x1002";
/// The PCI class of display controllers.
const DISPLAY: &str = "0x03";
/// The PCI class of cards with an output for a monitor, which may only serve the console.
const VGA: &str = "0x0300";
/// The PCI class of processing accelerators.
const ACCELERATOR: &str = "0x12";

/// Starts of the device IDs of the Instinct MI50 to MI250, which have the class of integrated GPUs. Source: `amdgpu_drv.c`.
/// The Radeon VII and the Radeon Pro VII have such IDs too, but the class [`VGA`].
const INSTINCT_DEVICES: [&str; 3] = ["0x66a", "0x738", "0x740"];

/// The signs of GPUs on a host. Cards of other drivers, such as `nouveau` and `vfio-pci`, do not count.
#[derive(Debug, Default)]
pub struct HostCards {
    /// Whether there is a card for NVIDIA's driver, or a device file of one.
    pub has_nvidia: bool,
    /// The PCI address of a card of NVIDIA that serves only for computations, and has no driver.
    pub idle_nvidia: Option<String>,
    /// The PCI address of an accelerator of AMD whose driver is missing or still starting.
    pub idle_amd: Option<String>,
}

impl HostCards {
    /// Scans `sys` and `dev` below a root directory.
    pub fn scan(root: &Path) -> Self {
        let mut cards = Self { has_nvidia: root.join("dev/nvidia0").exists(), ..Self::default() };
        let bus = root.join("sys/bus/pci/devices");
        // Some containers and virtual machines show no bus.
        for address in files::names(&bus).unwrap_or_default() {
            let directory = bus.join(&address);
            let read = |name| fs::read_to_string(directory.join(name)).unwrap_or_default();
            let class = read("class");
            if !class.starts_with(DISPLAY) && !class.starts_with(ACCELERATOR) {
                continue;
            }
            let driver = fs::read_link(directory.join("driver")).ok();
            match read("vendor").trim() {
                NVIDIA => {
                    let idle = (driver.is_none() && !class.starts_with(VGA)).then_some(address);
                    cards.has_nvidia |= driver.is_none_or(|driver| driver.ends_with("nvidia"));
                    cards.idle_nvidia = cards.idle_nvidia.or(idle);
                }
                AMD if class.starts_with(ACCELERATOR)
                    || (!class.starts_with(VGA)
                        && INSTINCT_DEVICES.iter().any(|id| read("device").starts_with(id))) =>
                {
                    // The kernel creates the link to a driver before that has initialized the card.
                    let nodes = files::names(&directory.join("drm")).unwrap_or_default();
                    let is_ready = nodes.iter().any(|name| name.starts_with("renderD"));
                    if !is_ready && driver.is_none_or(|driver| driver.ends_with("amdgpu")) {
                        cards.idle_amd.get_or_insert(address);
                    }
                }
                _ => {}
            }
        }
        cards
    }
}
