//! The CPUs, the memory, the GPUs and the agents of a service.

use api::job_file::Written;
use protocol::Scalar;

use super::ComposeService;
use crate::key::ComposeKey;

/// Default period of `cpu_quota`, in microseconds. Source: Linux.
const CPU_PERIOD_MICROS: u32 = 100_000;
/// The start of the names of GPUs in `devices`. Source: the Container Device Interface.
pub(super) const GPU_DEVICE_PREFIX: &str = "nvidia.com/gpu=";

fn cpus(key: &ComposeKey<'_>) -> Option<Written<Scalar>> {
    key.parse::<Written<Scalar>>().filter(|amount| **amount > Scalar::ZERO)
}

/// Returns the number of GPUs of an entry of `gpus` or of `reservations.devices`.
fn gpu_count(device: &ComposeKey<'_>) -> u32 {
    let ids = device.long("device_ids").strings();
    let count = device.short_or("count");
    let is_nvidia = matches!(device.long("driver").text(), None | Some("nvidia" | "cdi"));
    if device.long("capabilities").strings().iter().any(|name| name == "tpu") || !is_nvidia {
        device.refuse("can only request GPUs of NVIDIA: list other device files in the service's 'devices'");
    }
    if device.is_map() {
        device.without_effect(&["options"], "the agent configures the driver");
    }
    if !ids.is_empty() {
        device.long("device_ids").warn("only sets the number of GPUs: the cluster chooses free ones");
        return ids.len().try_into().unwrap_or(u32::MAX);
    }
    if matches!(count.text(), None | Some("all" | "-1")) {
        device.warn("gets one GPU instead of all: set 'count' for more");
        return 1;
    }
    count.number().unwrap_or(1)
}

/// Returns the field of constraints for a property of a node of Docker Swarm.
fn agent_field(property: &str) -> Option<&str> {
    let label = property.strip_prefix("node.labels.").or(property.strip_prefix("engine.labels."));
    label.or((property == "node.hostname").then_some("hostname"))
}

impl ComposeService<'_> {
    pub(super) fn read_resources(&mut self) {
        let resources = self.key.get("deploy").get("resources");
        let limits = resources.get("limits");
        let reserved = resources.get("reservations");
        let quota = self.cpu_quota();
        let task = &mut self.job.task;
        task.limits.cpus = cpus(&limits.get("cpus").or(self.key.get("cpus"))).or(quota);
        task.limits.mem = limits.get("memory").or(self.key.get("mem_limit")).size();
        let pids = limits.get("pids").or(self.key.get("pids_limit")).number::<i32>();
        task.runtime.pids_limit = pids.filter(|count| *count > 0).map(i32::unsigned_abs);
        // Without a reservation, a task requests the default of job files, but never more than its limit.
        let low_limit = task.limits.cpus.clone().filter(|limit| **limit < *task.resources.cpus);
        if let Some(amount) = cpus(&reserved.get("cpus")).or(low_limit) {
            task.resources.cpus = amount;
        }
        let low_limit = task.limits.mem.clone().filter(|limit| limit.0 < task.resources.mem.0);
        if let Some(size) = reserved.get("memory").or(self.key.get("mem_reservation")).size().or(low_limit) {
            task.resources.mem = size;
        }
        self.read_devices(&reserved);
        self.read_placement();
        self.key.without_effect(
            &["cpu_shares", "cpuset"],
            "tasks share the CPUs by 'deploy.resources.reservations.cpus'",
        );
        self.key.without_effect(
            &["memswap_limit", "mem_swappiness", "oom_kill_disable", "oom_score_adj"],
            "the agent decides what happens when memory is short",
        );
        self.key.without_effect(&["blkio_config", "storage_opt"], "the agent manages the disks");
        self.key.unsupported(&["cpu_rt_period", "cpu_rt_runtime"], "remove it, and reserve whole CPUs");
    }

    fn cpu_quota(&self) -> Option<Written<Scalar>> {
        let period = self.key.get("cpu_period").number().filter(|period: &u32| *period > 0);
        let key = self.key.get("cpu_quota");
        let quota = key.number::<i32>().filter(|quota| *quota > 0)?.unsigned_abs();
        let millis = (u64::from(quota) * 1000).div_ceil(period.unwrap_or(CPU_PERIOD_MICROS).into());
        key.convert(&Scalar::from_millis(millis).to_string())
    }

    fn read_devices(&mut self, reserved: &ComposeKey<'_>) {
        let total = |key: ComposeKey<'_>| key.items().iter().map(gpu_count).fold(0, u32::saturating_add);
        let mut gpus = total(reserved.get("devices")).max(total(self.key.get("gpus")));
        for device in self.key.get("devices").items() {
            if device.short_or("source").text().is_some_and(|name| name.starts_with(GPU_DEVICE_PREFIX)) {
                device.warn("gets one GPU for this entry: the cluster chooses a free one");
                gpus = gpus.saturating_add(1);
            }
        }
        for item in reserved.get("generic_resources").items() {
            let resource = item.get("discrete_resource_spec");
            let value = resource.get("value");
            let Some(kind) = resource.get("kind").required() else { continue };
            if kind.to_lowercase().contains("gpu") {
                gpus = gpus.max(value.number().unwrap_or(1));
            } else if let Some(amount) = value.parse() {
                self.job.task.resources.custom.insert(kind.to_owned(), amount);
            }
        }
        match self.key.get("runtime").text() {
            None | Some("runc" | "crun") => {}
            Some("nvidia") => gpus = gpus.max(1),
            Some(_) => {
                self.key.unsupported(&["runtime"], "remove it to use the agent's own container runtime")
            }
        }
        self.job.task.resources.gpus = gpus.into();
    }

    fn read_placement(&mut self) {
        let placement = self.key.get("deploy").get("placement");
        for item in placement.get("constraints").items() {
            let Some(text) = item.text() else { continue };
            let operator = if text.contains("!=") { "!=" } else { "==" };
            let (property, value) = text.split_once(operator).unwrap_or_default();
            if let Some(field) = agent_field(property.trim()) {
                self.job
                    .placement
                    .constraints
                    .extend(item.convert(&format!("{field} {operator} {}", value.trim())));
            } else if property.trim() == "node.role" {
                item.warn("has no effect for node.role: all agents are workers");
            } else if text.replace(' ', "") != "node.platform.os==linux" {
                item.refuse(&format!(
                    "cannot select by '{text}': compare node.hostname, or node.labels.ATTRIBUTE"
                ));
            }
        }
        placement.without_effect(
            &["preferences"],
            "to spread the instances, set 'constraints: [ATTRIBUTE GROUP_BY]' in 'x-meseta'",
        );
        let maximum = placement.get("max_replicas_per_node");
        if let Some(count) =
            maximum.number::<u32>().filter(|count| *count > 0 && !self.job.is_on_every_agent())
        {
            self.job.placement.constraints.extend(maximum.convert(&format!("hostname MAX_PER {count}")));
        }
    }
}
