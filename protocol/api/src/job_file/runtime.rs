//! The table `runtime`: the kernel's settings for the container of a job.

use std::collections::BTreeMap;

use protocol::container_options::{ContainerOptions, is_network_sysctl};
use protocol::notation::ByteSize;
use protocol::upload::{ChunkHash, URI_PREFIX};
use protocol::wire::v1::r_limit_info::r_limit;
use serde::{Deserialize, Serialize};

use super::validate::{Validity, require};
use super::{Notation, SpecError, TaskTemplate, ValueError, Written, is_default};
use crate::jobs::TaskSignal;

crate::share_defaults!(RuntimeSpec);

/// Settings for the container of a job with an image.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RuntimeSpec {
    /// Use Docker's defaults: only `limits` restrict CPU and memory, `args` replace the image's whole CMD, the
    /// working directory is that of the image or "/", every user of the container can read its secret files, and
    /// missing host paths are created.
    #[serde(skip_serializing_if = "is_default")]
    pub docker_defaults: bool,
    /// Run the command below an init process that reaps orphans, as every job without `docker_defaults` does. With
    /// `docker_defaults` alone, the command is process 1.
    #[serde(skip_serializing_if = "is_default")]
    pub init: bool,
    /// The user inside the image, as "USER" or "UID:GID". Unlike the job's `user`, it needs no account on the agents.
    #[serde(skip_serializing_if = "is_default")]
    pub image_user: Option<String>,
    /// Additional groups of the user, as numbers or as names in the image.
    #[serde(skip_serializing_if = "is_default")]
    pub group_add: Vec<String>,
    /// The size of /dev/shm, such as "256MB". Its content counts as memory of the task.
    #[serde(skip_serializing_if = "is_default")]
    pub shm_size: Option<Written<ByteSize>>,
    /// Kernel parameters of the container's own network and IPC namespaces, such as "net.core.somaxconn".
    #[serde(skip_serializing_if = "is_default")]
    pub sysctls: BTreeMap<String, Written<String>>,
    /// Limits of each process by name, such as nofile = 4096. Write "SOFT:HARD" for two values, and -1 for no limit.
    #[serde(skip_serializing_if = "is_default")]
    pub ulimits: BTreeMap<String, Written<UlimitBounds>>,
    /// The maximum number of processes and threads.
    #[serde(skip_serializing_if = "is_default")]
    pub pids_limit: Option<u32>,
    /// Additional capabilities, such as "NET_ADMIN". The team needs the right to each one.
    #[serde(skip_serializing_if = "is_default")]
    pub cap_add: Vec<String>,
    /// Default capabilities to remove, or "ALL".
    #[serde(skip_serializing_if = "is_default")]
    pub cap_drop: Vec<String>,
    /// Give the container all rights of the host's root, and all devices.
    #[serde(skip_serializing_if = "is_default")]
    pub privileged: bool,
    /// Allow the system calls that the default seccomp profile denies.
    #[serde(skip_serializing_if = "is_default")]
    pub unconfined: bool,
    /// Show the processes of the host in the container.
    #[serde(skip_serializing_if = "is_default")]
    pub host_pid: bool,
    /// Use the shared memory and the message queues of the host.
    #[serde(skip_serializing_if = "is_default")]
    pub host_ipc: bool,
    /// Device files of the agent or directories of them, each written as "PATH" or "HOST_PATH:PATH".
    #[serde(skip_serializing_if = "is_default")]
    pub devices: Vec<String>,
    /// Additional entries of /etc/hosts. Maps each name to an address, or to "host-gateway" for that of the agent.
    #[serde(skip_serializing_if = "is_default")]
    pub extra_hosts: BTreeMap<String, String>,
    /// The addresses of the name servers to use instead of the agent's.
    #[serde(skip_serializing_if = "is_default")]
    pub dns: Vec<String>,
    /// The domains in which short names are searched.
    #[serde(skip_serializing_if = "is_default")]
    pub dns_search: Vec<String>,
    /// The signal that asks the task to stop, such as "SIGINT". Default: the image's STOPSIGNAL, or SIGTERM.
    #[serde(skip_serializing_if = "is_default")]
    pub stop_signal: Option<String>,
}

/// The two values of a limit of a process. [`u64::MAX`] means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UlimitBounds {
    /// The limit in effect.
    pub soft: u64,
    /// The value to which a process may raise its limit.
    pub hard: u64,
}

impl Notation for UlimitBounds {
    fn read(text: &str) -> Result<Self, ValueError> {
        let invalid = || ValueError::Ulimit(text.to_owned());
        let bound =
            |part: &str| if part == "-1" { Ok(u64::MAX) } else { part.parse().map_err(|_| invalid()) };
        let (soft, hard) = text.split_once(':').unwrap_or((text, text));
        let bounds = Self { soft: bound(soft)?, hard: bound(hard)? };
        if bounds.soft <= bounds.hard { Ok(bounds) } else { Err(invalid()) }
    }
}

/// Returns the limit with a name such as `nofile`.
pub fn ulimit_type(name: &str) -> Option<r_limit::Type> {
    r_limit::Type::from_str_name(&format!("RLMT_{}", name.to_ascii_uppercase()))
}

impl RuntimeSpec {
    /// Returns the fields that travel in a label of the task.
    pub fn options(&self) -> ContainerOptions {
        let mut devices = BTreeMap::new();
        for text in &self.devices {
            let (on_host, inside) = text.split_once(":/").unwrap_or((text, text));
            devices.insert(format!("/{}", inside.trim_start_matches('/')), on_host.to_owned());
        }
        let signal = self.stop_signal.as_ref().and_then(|name| name.parse::<TaskSignal>().ok());
        ContainerOptions {
            docker_defaults: self.docker_defaults,
            init: self.init,
            privileged: self.privileged,
            cap_add: self.cap_add.clone(),
            cap_drop: self.cap_drop.clone(),
            sysctls: self.sysctls.iter().map(|(name, value)| (name.clone(), value.to_string())).collect(),
            devices,
            extra_hosts: self.extra_hosts.clone(),
            dns: self.dns.clone(),
            dns_search: self.dns_search.clone(),
            group_add: self.group_add.clone(),
            stop_signal: signal.map(|signal| signal.to_string()),
            pids_limit: self.pids_limit,
            seeds: Vec::new(),
        }
    }

    fn validate_values(&self) -> Validity {
        require(
            self.ulimits.keys().all(|name| ulimit_type(name).is_some() && *name == name.to_lowercase()),
            "runtime.ulimits",
            "must have names such as nofile, nproc, memlock, stack and core",
        )?;
        require(
            self.stop_signal.as_ref().is_none_or(|name| name.parse::<TaskSignal>().is_ok()),
            "runtime.stop_signal",
            "must be a signal such as SIGINT or SIGQUIT",
        )?;
        require(
            self.image_user.as_ref().is_none_or(|user| protocol::validate::user_in_image(user).is_ok()),
            "runtime.image_user",
            "must be USER or USER:GROUP",
        )?;
        require(self.pids_limit != Some(0), "runtime.pids_limit", "must be above zero")?;
        let has_ipc_settings =
            self.shm_size.is_some() || self.sysctls.keys().any(|name| !is_network_sysctl(name));
        require(
            !self.host_ipc || !has_ipc_settings,
            "runtime.host_ipc",
            "excludes 'shm_size' and the sysctls for IPC, which would change the host: remove one of them",
        )
    }
}

impl TaskTemplate {
    /// Reports whether an image of the job comes from the upload store.
    pub fn has_uploaded_image(&self) -> bool {
        self.images().any(|name| name.starts_with(URI_PREFIX))
    }

    pub(super) fn validate_runtime(&self) -> Validity {
        for name in self.images().filter(|name| name.starts_with(URI_PREFIX)) {
            require(
                ChunkHash::in_uri(name).is_some(),
                "image",
                "needs the hash of an upload after upload://",
            )?;
        }
        let runtime: &RuntimeSpec = &self.runtime;
        if runtime == &RuntimeSpec::default() {
            return Ok(());
        }
        require(self.image.is_some(), "runtime", "needs an image")?;
        runtime.validate_values()?;
        let options = runtime.options();
        options.validate().map_err(|invalid| SpecError {
            field: "runtime".to_owned(),
            problem: format!("is invalid: {invalid}"),
        })?;
        require(
            self.network.is_some() || !options.sysctls.keys().any(|name| is_network_sysctl(name)),
            "runtime.sysctls",
            "would change the network of the host: remove those that start with 'net.', or set 'network'",
        )?;
        require(
            self.network.is_some() || !options.administers_network(),
            "runtime.cap_add",
            "has NET_ADMIN or NET_RAW, which do not apply to the host's network: set 'network' or 'privileged'",
        )
    }
}
