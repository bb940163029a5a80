//! Names the keys of a container that need a grant. The cluster alone decides whether the team has it.

use protocol::container_options::{DEFAULT_CAPABILITIES, is_harmless_sysctl};

use super::ComposeService;

impl ComposeService<'_> {
    pub(super) fn hint_at_grants(&self) {
        let runtime = &self.job.task.runtime;
        let needs =
            |name: &'static str, flags: &str| self.key.get(name).needs_grant(flags, "remove that setting");
        if let Some(image) = &self.job.task.image {
            self.key.get("image").hint(
                &format!("use the image '{image}'"),
                "is not allowed: choose an image that your team may use",
            );
        }
        for (name, limit) in self.key.get("ulimits").entries() {
            limit.hint(
                &format!("'RLMT_{}'", name.to_uppercase()),
                "needs the grant --privileges=raised_limits: without it, lower the limit",
            );
        }
        if runtime.privileged {
            return needs("privileged", "--privileges=privileged_containers,root");
        }
        for (name, is_used) in
            [("pid", runtime.host_pid), ("ipc", runtime.host_ipc), ("security_opt", runtime.unconfined)]
        {
            if is_used {
                needs(name, "--privileges=privileged_containers");
            }
        }
        for written in &runtime.cap_add {
            let name = written.to_uppercase().replace("CAP_", "");
            if name != "MKNOD" && !DEFAULT_CAPABILITIES.iter().any(|one| one.as_str_name() == name) {
                needs("cap_add", &format!("--capabilities={name}"));
            }
        }
        if !runtime.sysctls.keys().all(|name| is_harmless_sysctl(name)) {
            needs("sysctls", "--capabilities=NET_ADMIN");
        }
        for path in runtime.devices.iter().filter_map(|device| device.split(':').next()) {
            needs("devices", &format!("--host_paths={path} --privileges=devices"));
        }
    }
}
