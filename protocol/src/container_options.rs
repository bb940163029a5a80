//! Options of a container with an image that Mesos's messages cannot express. Not in Mesos.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::UnixTime;
use crate::invalid::Invalid;
use crate::wire::v1::capability_info::Capability;

/// Stands for every capability in a list.
pub const ALL_CAPABILITIES: &str = "ALL";
/// Stands for the address of the agent in [`ContainerOptions::extra_hosts`]. Source: Docker.
pub const HOST_GATEWAY: &str = "host-gateway";
/// Maximum number of entries in each list of the options.
const MAX_ENTRIES: usize = 64;
/// Maximum length of a name or a value in the options, in bytes.
const MAX_TEXT_BYTES: usize = 255;

/// Capabilities of root in an image. Source: Docker, without MKNOD and NET_RAW.
pub const DEFAULT_CAPABILITIES: [Capability; 12] = {
    use Capability::*;
    [
        AuditWrite,
        Chown,
        DacOverride,
        Fowner,
        Fsetid,
        Kill,
        NetBindService,
        Setfcap,
        Setgid,
        Setpcap,
        Setuid,
        SysChroot,
    ]
};

/// Kernel parameters that affect only the processes of one container, by the start of their names.
const HARMLESS_SYSCTLS: &str = "fs.mqueue. kernel.msg kernel.sem kernel.shm net.core.somaxconn \
    net.ipv4.ip_local_port_range net.ipv4.ip_local_reserved_ports net.ipv4.ip_unprivileged_port_start \
    net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_ net.ipv4.tcp_max_syn_backlog net.ipv4.tcp_rmem \
    net.ipv4.tcp_syncookies net.ipv4.tcp_tw_reuse net.ipv4.tcp_wmem net.ipv6.conf.all.disable_ipv6 \
    net.ipv6.conf.default.disable_ipv6 net.ipv6.conf.lo.disable_ipv6";

/// The options of a container with an image. The table `runtime` of the job file describes most fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerOptions {
    /// Whether Docker's defaults apply to arguments, the working directory, secret files and host paths.
    pub docker_defaults: bool,
    /// Whether Meseta stays process 1 in spite of Docker's defaults.
    pub init: bool,
    /// Whether the container has all rights of the host's root.
    pub privileged: bool,
    /// Names of further capabilities.
    pub cap_add: Vec<String>,
    /// Names of the default capabilities to remove.
    pub cap_drop: Vec<String>,
    /// Parameters of the container's network and IPC namespaces.
    pub sysctls: BTreeMap<String, String>,
    /// The host's device files or directories of them, by their paths in the container.
    pub devices: BTreeMap<String, String>,
    /// Addresses for `/etc/hosts`, by name.
    pub extra_hosts: BTreeMap<String, String>,
    /// Addresses of name servers.
    pub dns: Vec<String>,
    /// Domains in which short names are searched.
    pub dns_search: Vec<String>,
    /// Further groups in the image, as names or numbers.
    pub group_add: Vec<String>,
    /// The name of the signal that replaces the image's `STOPSIGNAL`.
    pub stop_signal: Option<String>,
    /// Maximum number of the task's processes and threads.
    pub pids_limit: Option<u32>,
    /// Directories that get their first content before the container starts.
    pub seeds: Vec<VolumeSeed>,
}

/// The first content of an empty directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSeed {
    /// The directory, relative to the sandbox. It may be in a named volume that is mounted there.
    pub directory: String,
    /// The origin of the content.
    pub source: SeedSource,
    /// The treatment of a source in the sandbox if the directory has files already.
    #[serde(default)]
    pub upload: UploadTerms,
}

/// The conditions under which uploaded files are merged into a named volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadTerms {
    /// Whether the unchanged files of earlier uploads are deleted if this one lacks them.
    pub prune: bool,
    /// The time at which the job has got these files. They never replace those of a later time.
    pub uploaded_at: UnixTime,
    /// Whether the container must not start without all of these files, because its success would vouch for them.
    #[serde(default)]
    pub must_apply: bool,
}

/// The origin of the first content of a directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SeedSource {
    /// The directory stays empty, and belongs to the container's user.
    Nothing,
    /// This directory of the image, with its owners.
    Image(String),
    /// This directory or file of the sandbox. The copy belongs to the container's user.
    Sandbox(String),
}

/// Reports whether a directory has installed packages, which must follow the image instead of outliving it.
pub fn is_package_directory(path: &str) -> bool {
    ["/node_modules", "/.next", "/.venv", "/vendor"].iter().any(|name| path.ends_with(name))
}

/// Returns the simplest absolute form of an image's `VOLUME`, unless such a directory holds no data.
pub fn data_directory(declared: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in declared.split('/').filter(|name| !["", "."].contains(name)) {
        if name == ".." {
            names.pop();
        } else {
            names.push(name);
        }
    }
    let path = format!("/{}", names.join("/"));
    let is_temporary =
        matches!(names[..], [] | ["tmp" | "run"] | ["var", "run"] | ["dev" | "proc" | "sys", ..]);
    (!is_temporary && !is_package_directory(&path)).then_some(path)
}

/// Returns the capabilities for a name such as `NET_ADMIN`, `cap_net_admin` or `ALL`; none for an unknown name.
pub fn named_capabilities(name: &str) -> Vec<Capability> {
    let name = name.to_ascii_uppercase();
    let name = name.trim_start_matches("CAP_");
    let all = (Capability::Chown as i32..).map_while(|number| Capability::try_from(number).ok());
    all.filter(|one| name == ALL_CAPABILITIES || name == one.as_str_name()).collect()
}

/// Reports whether a capability concerns only the whole host, so that it has no effect in a user namespace.
pub fn is_host_capability(name: &str) -> bool {
    use Capability::*;
    matches!(
        named_capabilities(name)[..],
        [AuditControl
            | AuditRead
            | BlockSuspend
            | LinuxImmutable
            | MacAdmin
            | MacOverride
            | SysBoot
            | SysModule
            | SysPacct
            | SysRawio
            | SysTime
            | Syslog
            | WakeAlarm]
    )
}

/// Reports whether a kernel parameter belongs to a network namespace.
pub fn is_network_sysctl(name: &str) -> bool {
    name.starts_with("net.")
}

/// Reports whether every team may set a kernel parameter. The others of a network need the right to NET_ADMIN.
pub fn is_harmless_sysctl(name: &str) -> bool {
    HARMLESS_SYSCTLS.split(' ').any(|start| name.starts_with(start))
}

fn is_dotted_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    name.len() <= MAX_TEXT_BYTES
        && name.split('.').all(|part| !part.is_empty() && part.bytes().all(is_allowed))
}

fn is_device_path(path: &str) -> bool {
    let is_name = |name: &str| !["", ".", ".."].contains(&name);
    path.strip_prefix("/dev/").is_some_and(|rest| rest.trim_end_matches('/').split('/').all(is_name))
}

fn check_list<'a>(
    field: &str,
    entries: impl IntoIterator<Item = &'a String>,
    is_valid: impl Fn(&str) -> bool,
    expected: &str,
) -> Result<(), Invalid> {
    for (index, entry) in entries.into_iter().enumerate() {
        if index >= MAX_ENTRIES {
            return Err(Invalid(format!("'{field}' can have at most {MAX_ENTRIES} entries")));
        }
        if entry.len() > MAX_TEXT_BYTES || entry.contains(['\0', '\n']) || !is_valid(entry) {
            return Err(Invalid(format!("'{entry:.100}' in '{field}' is not {expected}")));
        }
    }
    Ok(())
}

impl ContainerOptions {
    /// Checks everything that does not depend on the rest of the container.
    ///
    /// # Errors
    /// The first invalid entry.
    pub fn validate(&self) -> Result<(), Invalid> {
        let is_capability = |name: &str| !named_capabilities(name).is_empty();
        check_list("cap_add", &self.cap_add, is_capability, "a capability such as NET_ADMIN")?;
        check_list("cap_drop", &self.cap_drop, is_capability, "a capability such as NET_RAW, or ALL")?;
        check_list(
            "cap_add",
            &self.cap_add,
            |name| self.privileged || !is_host_capability(name),
            "effective in a user namespace; remove it, or set 'privileged'",
        )?;
        check_list(
            "sysctls",
            self.sysctls.keys(),
            |name| is_dotted_name(name) && (is_network_sysctl(name) || is_harmless_sysctl(name)),
            "a parameter of a single container; ask an administrator to set it on the agents",
        )?;
        check_list("sysctls", self.sysctls.values(), |value| !value.is_empty(), "a short value")?;
        check_list("devices", self.devices.keys(), is_device_path, "a path below /dev")?;
        check_list("devices", self.devices.values(), is_device_path, "a path below /dev")?;
        let is_address = |text: &str| text.parse::<IpAddr>().is_ok();
        let is_target = |text: &str| text == HOST_GATEWAY || is_address(text);
        check_list("extra_hosts", self.extra_hosts.keys(), is_dotted_name, "a host name")?;
        check_list("extra_hosts", self.extra_hosts.values(), is_target, "an IP address or host-gateway")?;
        check_list("dns", &self.dns, is_address, "an IP address")?;
        check_list("dns_search", &self.dns_search, |name| name == "." || is_dotted_name(name), "a domain")?;
        check_list("group_add", &self.group_add, is_dotted_name, "the name or the number of a group")?;
        let is_inside = |path: &str| path.split('/').all(|name| !["", ".", ".."].contains(&name));
        check_list("seeds", self.seeds.iter().map(|seed| &seed.directory), is_inside, "a short relative path")
    }

    /// Returns the capabilities that `cap_add` names and `cap_drop` leaves. A single name overrides `ALL`.
    pub fn added_capabilities(&self) -> BTreeSet<Capability> {
        let dropped = self.dropped_capabilities();
        let mut added = BTreeSet::new();
        for name in &self.cap_add {
            let named = named_capabilities(name);
            added.extend(named.iter().filter(|one| named.len() == 1 || !dropped.contains(one)));
        }
        added
    }

    /// Returns the capabilities that `cap_drop` names.
    pub fn dropped_capabilities(&self) -> BTreeSet<Capability> {
        self.cap_drop.iter().flat_map(|name| named_capabilities(name)).collect()
    }

    /// Reports whether the container's user namespace must own its network, so that its capabilities apply there.
    pub fn administers_network(&self) -> bool {
        let added = self.added_capabilities();
        !self.privileged && (added.contains(&Capability::NetAdmin) || added.contains(&Capability::NetRaw))
    }

    /// Reports whether the options apply to cgroups, which the container then cannot share with the others of its pod.
    pub fn needs_own_cgroups(&self) -> bool {
        self.privileged || self.pids_limit.is_some() || !self.devices.is_empty()
    }

    /// Reports whether the container needs its own `/etc/hosts` and `/etc/resolv.conf`.
    pub fn changes_name_files(&self) -> bool {
        !(self.extra_hosts.is_empty() && self.dns.is_empty() && self.dns_search.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<ContainerOptions, Invalid> {
        let options: ContainerOptions = serde_json::from_str(json).unwrap();
        options.validate().map(|()| options)
    }

    #[test]
    fn options_that_reach_beyond_the_container_are_rejected() {
        for json in [
            r#"{"sysctls": {"kernel.core_pattern": "|/x"}}"#,
            r#"{"sysctls": {"net./../kernel/core_pattern": "|/x"}}"#,
            r#"{"devices": {"/dev/../etc/x": "/dev/null"}}"#,
            r#"{"extra_hosts": {"a b": "10.0.0.1"}}"#,
            r#"{"seeds": [{"directory": "../x", "source": "nothing"}]}"#,
        ] {
            assert!(read(json).unwrap_err().0.contains(" is not "), "{json}");
        }
    }

    #[test]
    fn single_capability_overrides_all() {
        let added = |json| read(json).unwrap().added_capabilities();
        assert_eq!(added(r#"{"cap_add": ["cap_chown"], "cap_drop": ["ALL"]}"#), [Capability::Chown].into());
        assert!(!added(r#"{"cap_add": ["ALL"], "cap_drop": ["CHOWN"]}"#).contains(&Capability::Chown));
    }
}
