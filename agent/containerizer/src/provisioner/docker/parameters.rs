//! `DockerInfo.parameters`: options of `docker run`, translated to fields of Docker's API.

use std::collections::BTreeMap;

use super::api::{CreateRequest, DeviceMapping, Ulimit};
use super::error::DockerError;

/// Selects a field of the request that creates a container.
type Select<T> = fn(&mut CreateRequest) -> &mut Option<T>;

/// The field that an option sets, with the format of its value.
#[derive(Clone, Copy)]
enum Field {
    Text(Select<String>),
    Switch(Select<bool>),
    /// A whole number, with an optional unit such as `m` for sizes.
    Number(Select<i64>),
    /// An element of a list.
    Item(Select<Vec<String>>),
    /// An entry of a map, with this separator.
    Entry(char, Select<BTreeMap<String, String>>),
    Ulimit,
    Device,
}

/// The supported options by name.
const OPTIONS: &[(&str, Field)] = &[
    ("add-host", Field::Item(|body| &mut body.host_config.extra_hosts)),
    ("cap-add", Field::Item(|body| &mut body.host_config.cap_add)),
    ("cap-drop", Field::Item(|body| &mut body.host_config.cap_drop)),
    ("cgroup-parent", Field::Text(|body| &mut body.host_config.cgroup_parent)),
    ("cpu-period", Field::Number(|body| &mut body.host_config.cpu_period)),
    ("cpu-quota", Field::Number(|body| &mut body.host_config.limits.cpu_quota)),
    ("cpu-shares", Field::Number(|body| &mut body.host_config.limits.cpu_shares)),
    ("cpuset-cpus", Field::Text(|body| &mut body.host_config.cpuset_cpus)),
    ("device", Field::Device),
    ("dns", Field::Item(|body| &mut body.host_config.dns)),
    ("dns-option", Field::Item(|body| &mut body.host_config.dns_options)),
    ("dns-search", Field::Item(|body| &mut body.host_config.dns_search)),
    ("entrypoint", Field::Item(|body| &mut body.entrypoint)),
    ("env", Field::Item(|body| &mut body.env)),
    ("group-add", Field::Item(|body| &mut body.host_config.group_add)),
    ("hostname", Field::Text(|body| &mut body.hostname)),
    ("init", Field::Switch(|body| &mut body.host_config.init)),
    ("ipc", Field::Text(|body| &mut body.host_config.ipc_mode)),
    ("label", Field::Entry('=', |body| &mut body.labels)),
    ("log-driver", Field::Text(|body| &mut body.host_config.log_config.get_or_insert_default().driver)),
    ("log-opt", Field::Entry('=', |body| &mut body.host_config.log_config.get_or_insert_default().config)),
    ("memory-swap", Field::Number(|body| &mut body.host_config.limits.memory_swap)),
    ("memory-swappiness", Field::Number(|body| &mut body.host_config.memory_swappiness)),
    ("net", Field::Text(|body| &mut body.host_config.network_mode)),
    ("network", Field::Text(|body| &mut body.host_config.network_mode)),
    ("oom-kill-disable", Field::Switch(|body| &mut body.host_config.oom_kill_disable)),
    ("pid", Field::Text(|body| &mut body.host_config.pid_mode)),
    ("pids-limit", Field::Number(|body| &mut body.host_config.limits.pids_limit)),
    ("read-only", Field::Switch(|body| &mut body.host_config.readonly_rootfs)),
    ("runtime", Field::Text(|body| &mut body.host_config.runtime)),
    ("security-opt", Field::Item(|body| &mut body.host_config.security_opt)),
    ("shm-size", Field::Number(|body| &mut body.host_config.shm_size)),
    ("stop-signal", Field::Text(|body| &mut body.stop_signal)),
    ("sysctl", Field::Entry('=', |body| &mut body.host_config.sysctls)),
    ("tmpfs", Field::Entry(':', |body| &mut body.host_config.tmpfs)),
    ("ulimit", Field::Ulimit),
    ("user", Field::Text(|body| &mut body.user)),
    ("userns", Field::Text(|body| &mut body.host_config.userns_mode)),
    ("uts", Field::Text(|body| &mut body.host_config.uts_mode)),
    ("volume", Field::Item(|body| &mut body.host_config.binds)),
    ("volume-driver", Field::Text(|body| &mut body.host_config.volume_driver)),
    ("workdir", Field::Text(|body| &mut body.working_dir)),
];

pub(super) fn number(text: &str) -> Option<i64> {
    let text = text.to_ascii_lowercase();
    let text = text.trim_end_matches('b');
    let scaled = [('k', 10), ('m', 20), ('g', 30)]
        .into_iter()
        .find_map(|(unit, shift)| Some((text.strip_suffix(unit)?, shift)));
    let (digits, shift) = scaled.unwrap_or((text, 0));
    digits.parse::<i64>().ok()?.checked_mul(1 << shift)
}

/// Applies an option to the body of a request that creates a container.
pub(super) fn apply(body: &mut CreateRequest, key: &str, value: &str) -> Result<(), DockerError> {
    let Some((_, field)) = OPTIONS.iter().find(|(name, ..)| *name == key) else {
        let names: Vec<&str> = OPTIONS.iter().map(|(name, ..)| *name).collect();
        return Err(DockerError::UnknownParameter { supported: names.join(", "), key: key.to_string() });
    };

    set(body, *field, value).ok_or_else(|| DockerError::InvalidParameter { key: key.to_string() })
}

fn set(body: &mut CreateRequest, field: Field, value: &str) -> Option<()> {
    match field {
        Field::Text(select) => *select(body) = Some(value.to_owned()),
        Field::Switch(select) => *select(body) = Some(value.is_empty() || value.parse().ok()?),
        Field::Number(select) => *select(body) = Some(number(value)?),
        Field::Item(select) => select(body).get_or_insert_default().push(value.to_owned()),
        Field::Entry(separator, select) => {
            let (name, value) = value.split_once(separator).unwrap_or((value, ""));
            select(body).get_or_insert_default().insert(name.to_owned(), value.to_owned());
        }
        Field::Ulimit => {
            let (name, limits) = value.split_once('=')?;
            let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
            let limit = Ulimit { name: name.to_owned(), soft: number(soft)?, hard: number(hard)? };
            body.host_config.ulimits.get_or_insert_default().push(limit);
        }
        Field::Device => {
            let mut parts = value.split(':').peekable();
            let on_host = parts.next()?;
            let inside = parts.next_if(|part| part.starts_with('/')).unwrap_or(on_host);
            body.host_config.devices.get_or_insert_default().push(DeviceMapping {
                path_on_host: on_host.to_owned(),
                path_in_container: inside.to_owned(),
                cgroup_permissions: parts.next().unwrap_or("rwm").to_owned(),
            });
        }
    }
    Some(())
}
