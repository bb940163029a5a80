//! The variables that the scheduler sets for a task. `docs/services/services.md` and `docs/batch/batch.md` list them.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::output::{ATTACHED, MODE_VARIABLE};

use super::{Member, SCHEDULED_AT, TaskContext};
use crate::JobOrigin;
use crate::time::{format_time, parse_time};
use crate::usage::size_of_instance;

/// Labels with longer values get no variable. Source: Marathon.
const MAX_LABEL_BYTES: usize = 512;
/// Time after which `torchrun` kills the workers to which it has passed a signal. Source: PyTorch.
const TORCHRUN_GRACE: Duration = Duration::from_secs(30);
/// The user's own setting for that time, which `PET_SHUTDOWN_TIMEOUT` would override.
const TORCHRUN_GRACE_VARIABLE: &str = "TORCH_ELASTIC_SHUTDOWN_TIMEOUT";

#[derive(Default)]
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Sets several variables, whose names are separated by spaces.
    pub(super) fn set(&mut self, names: &str, value: impl ToString) {
        self.0.extend(names.split(' ').map(|name| (name.to_owned(), value.to_string())));
    }

    pub(super) fn set_optional(&mut self, names: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.set(names, value);
        }
    }
}

fn upper(name: &str) -> String {
    name.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

impl TaskContext<'_> {
    pub(super) fn variables(&self, member: Member<'_>) -> BTreeMap<String, String> {
        let spec = &self.version.spec;
        let mut all = Variables::default();
        all.set("MESETA_JOB", &spec.name);
        all.set("MESETA_JOB_NUMBER", self.version.number_at(self.task.position));
        all.set("MESETA_INDEX", spec.index(self.task.position));
        all.set("MESETA_ATTEMPT", self.attempt);
        all.set("MESETA_RESTART_COUNT", self.restarts);
        if self.restarts > 0 {
            // Scripts for Slurm test whether this variable is set.
            all.set("SLURM_RESTART_COUNT", self.restarts);
        }
        // Many images listen on $HOST and $PORT, and have their own values for both.
        if !member.runtime.docker_defaults {
            all.set("HOST", &self.task.host);
        }
        all.set("MESETA_HOST_IP", &self.task.ip);
        self.add_ports(member, &mut all);
        self.add_bound_peers(&mut all);
        if spec.service().is_some() && spec.task.joins_cluster_network() {
            let name = spec.name.base();
            all.set("MESETA_SERVICE_NAME", name.rsplit_once('/').map_or(name, |(_, last)| last));
        }
        if spec.service().is_some() && spec.task.is_stateful() {
            all.set("MESETA_FIRST_START", self.is_first_start);
        }
        if self.version.lease.is_some() {
            all.set(MODE_VARIABLE, ATTACHED);
        }
        if self.version.runs_workers() {
            // The script limits the threads of libraries with it, and does not know the default for tasks with GPUs.
            all.set("MESETA_WHOLE_CPUS", size_of_instance(spec, self.task).cpus().millis() / 1000);
        }
        if spec.array().is_some() {
            all.set("MESETA_ARRAY_NUMBER", self.version.job_number);
            all.set("SLURM_ARRAY_TASK_ID", spec.index(self.task.position));
            all.set("MESETA_COUNT SLURM_ARRAY_TASK_COUNT", spec.elements());
        }
        if spec.kill_grace() > TORCHRUN_GRACE && !member.fields.env.contains_key(TORCHRUN_GRACE_VARIABLE) {
            all.set("PET_SHUTDOWN_TIMEOUT", spec.kill_grace().as_millis().div_ceil(1000));
        }
        if let Some(peers) = self.peers {
            self.add_gang(&mut all, peers);
        }
        match &self.version.origin {
            JobOrigin::Native | JobOrigin::Metronome(_) => {}
            JobOrigin::App(_) | JobOrigin::Pod(_) => self.add_marathon(&mut all),
            JobOrigin::Chronos(_) => {
                let due =
                    spec.task.env.get(SCHEDULED_AT).and_then(|text| parse_time(text)).unwrap_or_default();
                all.set("CHRONOS_JOB_RUN_TIME", due.as_nanos() / 1_000_000);
                all.set("CHRONOS_JOB_RUN_ATTEMPT", self.attempt);
                all.set("mesos_task_id", &self.task.id);
            }
        }
        all.0
    }

    fn add_bound_peers(&self, all: &mut Variables) {
        for (index, address) in &self.bound_peers {
            all.set(&format!("MESETA_PEER_{index}"), address);
        }
        if !self.bound_peers.is_empty() {
            let addresses: Vec<&str> = self.bound_peers.values().map(String::as_str).collect();
            all.set("MESETA_PEERS", addresses.join(","));
        }
    }

    fn add_ports(&self, member: Member<'_>, all: &mut Variables) {
        let mut list = Vec::new();
        let spec = &self.version.spec;
        let numbers =
            if spec.task.joins_cluster_network() { self.inner_ports() } else { self.task.ports.clone() };
        for (position, (port, number)) in spec.task.ports.iter().zip(&numbers).enumerate() {
            all.set(
                &format!(
                    "PORT{position} PORT_{}",
                    port.container_port.or(port.service_port).unwrap_or(*number)
                ),
                number,
            );
            if let Some(name) = port.name.as_deref().map(upper) {
                all.set(&format!("PORT_{name}"), number);
                if matches!(self.version.origin, JobOrigin::Pod(_)) {
                    all.set(&format!("ENDPOINT_{name} EP_HOST_{name}"), number);
                    all.set(&format!("EP_CONTAINER_{name}"), port.container_port.unwrap_or(*number));
                }
            }
            list.push(number.to_string());
        }
        if let Some(first) = list.first().filter(|_| !member.runtime.docker_defaults) {
            all.set("PORT", first);
            all.set("PORTS", list.join(","));
        }
    }

    fn add_marathon(&self, all: &mut Variables) {
        let spec = &self.version.spec;
        let size = &spec.task.resources;
        all.set("MARATHON_APP_ID", format!("/{}", spec.name.base()));
        all.set("MARATHON_APP_VERSION", format_time(self.version.at));
        if let Some(image) = &spec.task.image {
            all.set("MARATHON_APP_DOCKER_IMAGE", image);
        }
        for (name, amount) in [("CPUS", *size.cpus), ("MEM", size.mem.amount()), ("DISK", size.disk.amount())]
        {
            all.set(&format!("MARATHON_APP_RESOURCE_{name}"), format!("{:?}", amount.as_f64()));
        }
        all.set("MARATHON_APP_RESOURCE_GPUS", size.gpus);
        let labels = spec.task.labels.iter().filter(|(_, value)| value.len() < MAX_LABEL_BYTES);
        all.set(
            "MARATHON_APP_LABELS",
            labels.clone().map(|(name, _)| upper(name)).collect::<Vec<_>>().join(" "),
        );
        for (name, value) in labels {
            all.set(&format!("MARATHON_APP_LABEL_{}", upper(name)), value);
        }
    }
}
