//! AMD's GPUs, as the kernel's driver describes them in sysfs. Source: the topology of amdkfd, and the files of amdgpu.
#![expect(clippy::disallowed_methods, reason = "the kernel controls these paths")]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::device::{CommonAncestor, Device, Gpu, Inventory, Proximity};
use super::driver::HealthStatus;
use crate::host::files;
use crate::isolation::error::IsolationError;
use crate::plan::{DeviceFile, GpuUsage};

const KFD: &str = "sys/class/kfd/kfd";
/// The names of products by their PCI device and revision, from libdrm.
const PRODUCT_NAMES: &str = "usr/share/libdrm/amdgpu.ids";
/// Major number of `/dev/dri/*`. Source: the kernel's `devices.txt`.
pub(super) const DRM_MAJOR: u32 = 226;
/// The type of an Infinity Fabric link. Source: `CRAT_IOLINK_TYPE_XGMI`.
const XGMI_LINK: u64 = 11;

fn read_text(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok().map(|text| text.trim().to_owned()).filter(|text| !text.is_empty())
}

/// A file with a name and a number in each line. A missing value counts as 0.
struct NumberTable(BTreeMap<String, u64>);

impl NumberTable {
    fn read(path: &Path) -> Self {
        let text = read_text(path).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once(' '));
        Self(pairs.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect())
    }

    fn number(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }
}

/// A GPU in the topology.
struct KfdNode {
    number: u64,
    path: PathBuf,
    properties: NumberTable,
}

impl KfdNode {
    fn minor(&self) -> u32 {
        self.properties.number("drm_render_minor") as u32
    }

    fn pci_bus_id(&self) -> String {
        let location = self.properties.number("location_id");
        let domain = self.properties.number("domain");
        format!("{domain:08X}:{:02X}:{:02X}.{}", (location >> 8) & 0xff, (location >> 3) & 0x1f, location & 7)
    }

    /// Returns the nodes to which Infinity Fabric connects this one.
    fn linked_nodes(&self) -> Vec<u64> {
        let directory = self.path.join("io_links");
        let names = files::names(&directory).unwrap_or_default();
        let links = names.iter().map(|name| NumberTable::read(&directory.join(name).join("properties")));
        links.filter(|link| link.number("type") == XGMI_LINK).map(|link| link.number("node_to")).collect()
    }
}

/// Access to the files of the driver.
#[derive(Clone, Debug)]
pub struct AmdDriver {
    /// The directory with `sys` and `dev`: `/` outside tests.
    root: PathBuf,
}

impl AmdDriver {
    /// Returns the driver, if the host has its device for computations.
    pub(super) fn open(root: &Path) -> Option<Self> {
        root.join("dev/kfd").exists().then(|| Self { root: root.to_owned() })
    }

    /// Returns the GPUs in the order in which ROCm numbers them.
    fn nodes(&self) -> Vec<KfdNode> {
        let directory = self.root.join(KFD).join("topology/nodes");
        let mut nodes = Vec::new();
        for name in files::names(&directory).unwrap_or_default() {
            let Ok(number) = name.parse() else { continue };
            let path = directory.join(name);
            let properties = NumberTable::read(&path.join("properties"));
            // The other nodes are processors.
            if properties.number("simd_count") > 0 && properties.number("drm_render_minor") > 0 {
                nodes.push(KfdNode { number, path, properties });
            }
        }
        nodes.sort_by_key(|node| node.number);
        nodes
    }

    fn directory(&self, minor: u32) -> PathBuf {
        self.root.join(format!("sys/class/drm/renderD{minor}/device"))
    }

    fn value<T: std::str::FromStr>(&self, minor: u32, file: &str) -> Option<T> {
        read_text(&self.directory(minor).join(file))?.parse().ok()
    }

    fn listed_name(&self, minor: u32) -> Option<String> {
        let id =
            |file| Some(self.value::<String>(minor, file)?.trim_start_matches("0x").to_ascii_uppercase());
        let start = format!("{},\t{},\t", id("device")?, id("revision")?);
        let list = read_text(&self.root.join(PRODUCT_NAMES))?;
        list.lines().find_map(|line| line.strip_prefix(start.as_str())).map(str::to_owned)
    }

    /// Returns a name such as `AMD Instinct MI210 gfx90a`. Many cards report only their architecture.
    fn name(&self, node: &KfdNode) -> String {
        let product = self
            .listed_name(node.minor())
            .or_else(|| self.value(node.minor(), "product_name"))
            .unwrap_or_default();
        let version = node.properties.number("gfx_target_version");
        let architecture = format!("gfx{}{:x}{:x}", version / 10_000, version / 100 % 100, version % 100);
        let mut words = vec!["AMD"];
        words.extend(product.split_whitespace().filter(|word| *word != "AMD"));
        words.extend((version > 0).then_some(architecture.as_str()));
        words.join(" ")
    }

    fn devices(&self, nodes: &[KfdNode]) -> Vec<Device> {
        let mut devices = Vec::new();
        for (node, index) in nodes.iter().zip(0..) {
            let minor = node.minor();
            // Some cards have no serial number, and the partitions of one card may all have the same.
            let serial = node.properties.number("unique_id");
            let is_unique =
                nodes.iter().filter(|other| other.properties.number("unique_id") == serial).count() == 1;
            let bank = NumberTable::read(&node.path.join("mem_banks/0/properties")).number("size_in_bytes");
            let of_card = self.value(minor, "mem_info_vram_total").filter(|bytes| *bytes > 0_u64);
            devices.push(Device {
                uuid: if serial != 0 && is_unique {
                    format!("GPU-{serial:016x}")
                } else {
                    format!("GPU-renderD{minor}")
                },
                index,
                minor,
                name: self.name(node),
                // A partition has less than its card, and the bank of an integrated GPU may be the host's memory.
                memory_bytes: of_card.into_iter().chain((bank > 0).then_some(bank)).min(),
                pci_bus_id: Some(node.pci_bus_id()),
                numa_node: self.value(minor, "numa_node"),
                ecc: None,
                mig: None,
            });
        }
        devices
    }

    /// Compares the places of two devices in the tree of PCI bridges, which their paths in sysfs spell out.
    fn common_ancestor(&self, one: &Device, other: &Device) -> CommonAncestor {
        let route = |device: &Device| -> Vec<String> {
            let path = fs::canonicalize(self.directory(device.minor)).unwrap_or_default();
            let names = path.iter().map(|name| name.to_string_lossy().into_owned());
            names.skip_while(|name| !name.starts_with("pci")).collect()
        };
        match route(one).into_iter().zip(route(other)).take_while(|(a, b)| a == b).count() {
            0 if one.numa_node == other.numa_node => CommonAncestor::Node,
            0 => CommonAncestor::System,
            1 => CommonAncestor::HostBridge,
            2 | 3 => CommonAncestor::Bridges,
            _ => CommonAncestor::Bridge,
        }
    }

    /// Returns all GPUs. A link of Infinity Fabric counts like one of NVLink.
    pub(super) fn inventory(&self) -> Inventory {
        let nodes = self.nodes();
        let devices = self.devices(&nodes);
        let mut proximity = Vec::new();
        for (node, device) in nodes.iter().zip(&devices) {
            let linked = node.linked_nodes();
            let row = nodes.iter().zip(&devices).map(|(other_node, other)| Proximity {
                ancestor: self.common_ancestor(device, other),
                nvlinks: linked.contains(&other_node.number).into(),
            });
            proximity.push(row.collect());
        }
        Inventory {
            driver: read_text(&self.root.join("sys/module/amdgpu/version")).unwrap_or_default(),
            gpus: devices.into_iter().map(|whole| Gpu { whole, ..Gpu::default() }).collect(),
            failures: Vec::new(),
            proximity,
        }
    }

    /// Returns the health of the GPUs with these UUIDs, in the same order.
    pub(super) fn health(&self, uuids: &[String]) -> Vec<HealthStatus> {
        let devices = self.devices(&self.nodes());
        let status = |uuid: &String| {
            let Some(device) = devices.iter().find(|device| device.uuid == *uuid) else {
                return HealthStatus {
                    problem: Some("the driver no longer lists it".to_owned()),
                    ..HealthStatus::default()
                };
            };
            let counts = NumberTable::read(&self.directory(device.minor).join("ras/umc_err_count"));
            HealthStatus { uncorrected_errors: counts.0.get("ue:").copied(), ..HealthStatus::default() }
        };
        uuids.iter().map(status).collect()
    }

    pub(super) fn usage(&self, device: &Device) -> GpuUsage {
        // A GPU that sleeps refuses to report its load.
        let power: Option<String> = self.value(device.minor, "power/runtime_status");
        let is_asleep = power.as_deref() == Some("suspended");
        GpuUsage {
            uuid: device.uuid.clone(),
            name: Some(device.name.clone()),
            utilization_percent: if is_asleep {
                Some(0)
            } else {
                self.value(device.minor, "gpu_busy_percent")
            },
            memory_used_bytes: self.value(device.minor, "mem_info_vram_used"),
            memory_total_bytes: device.memory_bytes,
            ..GpuUsage::default()
        }
    }

    /// Returns the device files for these GPUs. Through `/dev/kfd`, a process reaches only those GPUs whose render nodes its
    /// cgroup permits.
    pub(super) fn device_files(&self, devices: &[Device]) -> Result<Vec<DeviceFile>, IsolationError> {
        if devices.is_empty() {
            return Ok(Vec::new());
        }
        let path = self.root.join(KFD).join("dev");
        let major = read_text(&path).and_then(|text| text.split_once(':')?.0.parse().ok());
        let major = major.ok_or_else(|| {
            IsolationError(format!("cannot read {}: load the module amdgpu", path.display()))
        })?;
        let mut all = vec![DeviceFile { path: "/dev/kfd".into(), block: false, major, minor: 0 }];
        all.extend(devices.iter().map(|device| DeviceFile {
            path: Path::new("/dev").join(render_node(device)),
            block: false,
            major: DRM_MAJOR,
            minor: device.minor,
        }));
        Ok(all)
    }
}

/// Returns the path of a GPU's device file within `/dev`.
pub(super) fn render_node(device: &Device) -> String {
    format!("dri/renderD{}", device.minor)
}
