//! The kernel's settings for the container of a service.

use std::collections::BTreeMap;

use api::job_file::{UlimitBounds, Written};
use protocol::container_options::is_host_capability;

use super::ComposeService;
use super::resources::GPU_DEVICE_PREFIX;
use crate::key::ComposeKey;

/// The default of the agents' `--cgroups_pids_limit`. A higher `nproc` would need a grant, and gain nothing.
const USUAL_PROCESSES: u64 = 4096;

/// Returns the limits of processes by name.
pub(crate) fn ulimits(key: &ComposeKey<'_>) -> BTreeMap<String, Written<UlimitBounds>> {
    let mut limits = BTreeMap::new();
    for (name, limit) in key.entries() {
        let written = limit.short_or("soft").required().zip(limit.short_or("hard").required());
        if let Some(bounds) = written.and_then(|(soft, hard)| limit.convert(&format!("{soft}:{hard}"))) {
            limits.insert(name.to_owned(), bounds);
        }
    }
    limits
}

/// Returns an entry of `devices` in the notation of job files. GPUs are resources instead.
fn device(key: &ComposeKey<'_>) -> Option<String> {
    let target = key.long("target").text();
    let permissions = key.long("permissions").text();
    let source = key.short_or("source").required().filter(|name| !name.starts_with(GPU_DEVICE_PREFIX))?;
    let mut parts: Vec<&str> = source.split(':').chain(target).chain(permissions).collect();
    if parts.len() > 1
        && parts.pop_if(|last| !last.starts_with('/')).is_some_and(|rights| !rights.contains('w'))
    {
        return key.fail("cannot make a device read-only: remove the permissions to allow writing too");
    }
    Some(parts.join(":"))
}

impl ComposeService<'_> {
    pub(super) fn read_container(&mut self) {
        let key = self.key.clone();
        self.job.task.read_only = key.get("read_only").is_true();
        self.job.task.runtime.host_pid = self.shares_with_host("pid");
        self.job.task.runtime.host_ipc = self.shares_with_host("ipc");
        let runtime = &mut self.job.task.runtime;
        runtime.privileged = key.get("privileged").is_true();
        runtime.group_add = key.get("group_add").strings();
        runtime.ulimits = ulimits(&key.get("ulimits"));
        if runtime.ulimits.get("nproc").is_some_and(|bounds| bounds.soft > USUAL_PROCESSES) {
            runtime.ulimits.remove("nproc");
            key.get("ulimits").warn(&format!("has no effect for 'nproc': the agent's --cgroups_pids_limit applies, which is {USUAL_PROCESSES} by default"));
        }
        runtime.devices = key.get("devices").items().iter().filter_map(device).collect();
        if runtime.host_ipc {
            key.without_effect(&["shm_size"], "the service uses the shared memory of its agent");
        } else {
            runtime.shm_size = key.get("shm_size").size();
        }
        for (name, value) in key.get("sysctls").entries() {
            if let Some(value) = value.required().and_then(|text| value.convert(text)) {
                runtime.sysctls.insert(name.to_owned(), value);
            }
        }
        self.read_capabilities();
        self.read_security_options();
        self.job.task.runtime.init = key.get("init").is_true();
        key.without_effect(
            &["cgroup", "cgroup_parent", "userns_mode", "uts"],
            "the agent chooses the cgroups and these namespaces",
        );
        key.unsupported(&["device_cgroup_rules"], "list the device files in 'devices'");
    }

    fn shares_with_host(&self, namespace: &'static str) -> bool {
        let key = self.key.get(namespace);
        let mode = key.text().unwrap_or("private");
        if !["host", "private", "shareable"].contains(&mode) {
            key.refuse(&format!("cannot be '{mode}': write 'host', or run the programs in one service"));
        }
        mode == "host"
    }

    fn read_capabilities(&mut self) {
        self.job.task.runtime.cap_drop = self.key.get("cap_drop").strings();
        for item in self.key.get("cap_add").items() {
            let Some(name) = item.string() else { continue };
            if is_host_capability(&name) && !self.job.task.runtime.privileged {
                item.warn(&format!(
                    "has no effect for {name}, which concerns the whole host: it needs 'privileged: true'"
                ));
            } else {
                self.job.task.runtime.cap_add.push(name);
            }
        }
    }

    fn read_security_options(&mut self) {
        for item in self.key.get("security_opt").items() {
            let Some(text) = item.text() else { continue };
            match text.split_once([':', '=']).unwrap_or((text, "true")) {
                ("seccomp", "unconfined") => self.job.task.runtime.unconfined = true,
                // Every container runs like this.
                ("no-new-privileges", "true") | ("apparmor", "unconfined") | ("label", "disable") => {}
                _ => item.warn(&format!("has no effect for '{text}': the agent's own restrictions apply")),
            }
        }
    }
}
