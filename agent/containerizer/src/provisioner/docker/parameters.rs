//! `DockerInfo.parameters`: options of `docker run`, translated to fields of Docker's API.

use serde_json::{Value, json};

use super::error::DockerError;

/// Format of the value of an option.
#[derive(Clone, Copy)]
enum Syntax {
    Text,
    Switch,
    /// A whole number, with an optional unit such as `m` for sizes.
    Number,
    /// An element of a list.
    Item,
    /// An entry of a map, with this separator.
    Entry(char),
    Ulimit,
    Device,
}

/// Name of an option, path of its field, and its syntax.
const OPTIONS: &[(&str, &str, Syntax)] = &[
    ("add-host", "HostConfig.ExtraHosts", Syntax::Item),
    ("cap-add", "HostConfig.CapAdd", Syntax::Item),
    ("cap-drop", "HostConfig.CapDrop", Syntax::Item),
    ("cgroup-parent", "HostConfig.CgroupParent", Syntax::Text),
    ("cpu-period", "HostConfig.CpuPeriod", Syntax::Number),
    ("cpu-quota", "HostConfig.CpuQuota", Syntax::Number),
    ("cpu-shares", "HostConfig.CpuShares", Syntax::Number),
    ("cpuset-cpus", "HostConfig.CpusetCpus", Syntax::Text),
    ("device", "HostConfig.Devices", Syntax::Device),
    ("dns", "HostConfig.Dns", Syntax::Item),
    ("dns-option", "HostConfig.DnsOptions", Syntax::Item),
    ("dns-search", "HostConfig.DnsSearch", Syntax::Item),
    ("entrypoint", "Entrypoint", Syntax::Item),
    ("env", "Env", Syntax::Item),
    ("group-add", "HostConfig.GroupAdd", Syntax::Item),
    ("hostname", "Hostname", Syntax::Text),
    ("init", "HostConfig.Init", Syntax::Switch),
    ("ipc", "HostConfig.IpcMode", Syntax::Text),
    ("label", "Labels", Syntax::Entry('=')),
    ("log-driver", "HostConfig.LogConfig.Type", Syntax::Text),
    ("log-opt", "HostConfig.LogConfig.Config", Syntax::Entry('=')),
    ("memory-swap", "HostConfig.MemorySwap", Syntax::Number),
    ("memory-swappiness", "HostConfig.MemorySwappiness", Syntax::Number),
    ("net", "HostConfig.NetworkMode", Syntax::Text),
    ("network", "HostConfig.NetworkMode", Syntax::Text),
    ("oom-kill-disable", "HostConfig.OomKillDisable", Syntax::Switch),
    ("pid", "HostConfig.PidMode", Syntax::Text),
    ("pids-limit", "HostConfig.PidsLimit", Syntax::Number),
    ("read-only", "HostConfig.ReadonlyRootfs", Syntax::Switch),
    ("runtime", "HostConfig.Runtime", Syntax::Text),
    ("security-opt", "HostConfig.SecurityOpt", Syntax::Item),
    ("shm-size", "HostConfig.ShmSize", Syntax::Number),
    ("stop-signal", "StopSignal", Syntax::Text),
    ("sysctl", "HostConfig.Sysctls", Syntax::Entry('=')),
    ("tmpfs", "HostConfig.Tmpfs", Syntax::Entry(':')),
    ("ulimit", "HostConfig.Ulimits", Syntax::Ulimit),
    ("user", "User", Syntax::Text),
    ("userns", "HostConfig.UsernsMode", Syntax::Text),
    ("uts", "HostConfig.UTSMode", Syntax::Text),
    ("volume", "HostConfig.Binds", Syntax::Item),
    ("volume-driver", "HostConfig.VolumeDriver", Syntax::Text),
    ("workdir", "WorkingDir", Syntax::Text),
];

/// Appends to a list, which may be missing.
pub(super) fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        _ => *list = json!([item]),
    }
}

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
pub(super) fn apply(body: &mut Value, key: &str, value: &str) -> Result<(), DockerError> {
    let Some((_, path, syntax)) = OPTIONS.iter().find(|(name, ..)| *name == key) else {
        let names: Vec<&str> = OPTIONS.iter().map(|(name, ..)| *name).collect();
        return Err(DockerError::UnknownParameter { supported: names.join(", "), key: key.to_string() });
    };
    let field = path.split('.').fold(body, |object, name| &mut object[name]);
    set(field, *syntax, value).ok_or_else(|| DockerError::InvalidParameter { key: key.to_string() })
}

fn set(field: &mut Value, syntax: Syntax, value: &str) -> Option<()> {
    match syntax {
        Syntax::Text => *field = value.into(),
        Syntax::Switch => *field = (value.is_empty() || value.parse().ok()?).into(),
        Syntax::Number => *field = number(value)?.into(),
        Syntax::Item => push(field, value.into()),
        Syntax::Entry(separator) => {
            let (name, value) = value.split_once(separator).unwrap_or((value, ""));
            field[name] = value.into();
        }
        Syntax::Ulimit => {
            let (name, limits) = value.split_once('=')?;
            let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
            push(field, json!({"Name": name, "Soft": number(soft)?, "Hard": number(hard)?}));
        }
        Syntax::Device => {
            let mut parts = value.split(':').peekable();
            let on_host = parts.next()?;
            let inside = parts.next_if(|part| part.starts_with('/')).unwrap_or(on_host);
            push(
                field,
                json!({"PathOnHost": on_host, "PathInContainer": inside, "CgroupPermissions": parts.next().unwrap_or("rwm")}),
            );
        }
    }
    Some(())
}
