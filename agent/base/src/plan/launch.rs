//! The specification from which the launcher starts a container, with the steps that the isolators and the
//! provisioner add to it.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

use protocol::Command;
use protocol::container::{ProcessLimit, TaskRuntime};
use protocol::interactive::SessionStart;
use protocol::wire::v1::r_limit_info::r_limit;
use serde::{Deserialize, Serialize};

use crate::output::settings::OutputSpec;

/// Directory with the mounts of cgroups, on the host and in an image.
pub const CGROUPS: &str = "/sys/fs/cgroup";

/// Returns the mount point of the hierarchy that contains a cgroup, if that is in [`CGROUPS`].
pub fn hierarchy(cgroup: &Path) -> Option<&Path> {
    cgroup.ancestors().find(|path| path.parent() == Some(Path::new(CGROUPS)))
}

/// Launch plan of a container, which the agent sends to the launcher as part of the launch specification.
/// Performed in the order of the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LaunchPlan {
    /// Directories of the cgroups to join.
    pub cgroups: Vec<PathBuf>,
    /// The cgroup v2 of the ancestor whose limits the container shares. Its own cgroup there has no files for limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_cgroup: Option<PathBuf>,
    /// Value for `/proc/self/oom_score_adj`: the kernel prefers to kill processes with a high one.
    pub oom_score_adjustment: i32,
    /// The file of a cgroup that counts the processes which the kernel has killed for lack of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_kills: Option<PathBuf>,
    /// New namespaces of the container.
    pub namespaces: Namespaces,
    /// Directory for the socket on which a built-in executor waits for a restarted agent.
    pub listener: Option<PathBuf>,
    /// Network namespace to join.
    pub network: Option<PathBuf>,
    /// Host name, in a new UTS namespace.
    pub hostname: Option<String>,
    /// Images that are sources of mounts.
    pub overlays: Vec<Overlay>,
    /// The image to enter. The targets of all mounts are then in it, and are created if they are missing.
    pub root: Option<RootFilesystem>,
    /// Device files of an image, besides those of every container.
    pub devices: Vec<DeviceFile>,
    /// Mounts in the container's mount namespace, in order.
    pub mounts: Vec<Mount>,
    /// Resource limits: number of the `RLIMIT_*` constant, soft and hard limit. Absent values mean no limit.
    pub rlimits: Vec<(u32, Option<u64>, Option<u64>)>,
    /// Capabilities. Absent to keep those that remain after the change of user.
    pub capabilities: Option<Capabilities>,
    /// Whether to set `PR_SET_NO_NEW_PRIVS`.
    pub no_new_privileges: bool,
    pub confinement: Confinement,
    /// Variables added to the executor's environment. They override those of the framework.
    pub environment: Vec<(String, String)>,
    /// The OCI runtime that runs the commands in the image.
    #[serde(default, skip_serializing_if = "is_default")]
    pub runtime: Option<PathBuf>,
    /// Further groups of a user of the host, which the device files of its GPUs require.
    #[serde(default, skip_serializing_if = "is_default")]
    pub device_groups: Vec<u32>,
    /// The group that replaces the primary one of a user of the host who is a member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_group: Option<u32>,
    /// The options of a container with an image.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tuning: KernelTuning,
    /// Changes to the files of the image, which precede all mounts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image_edits: ImageEdits,
    /// The NUMA node of each GPU, for the isolator that chooses CPUs. The launcher does not receive them.
    #[serde(skip)]
    pub gpu_nodes: Vec<u32>,
}

impl LaunchPlan {
    pub fn needs_mount_namespace(&self) -> bool {
        self.namespaces.mount || self.namespaces.pid || !self.mounts.is_empty()
    }

    /// Returns a resource limit, if the plan sets it.
    pub fn limit(&self, kind: r_limit::Type) -> Option<ProcessLimit> {
        let found = self.rlimits.iter().rfind(|(number, ..)| RLIMITS.get(*number as usize) == Some(&kind));
        found.map(|&(_, soft, hard)| ProcessLimit { soft, hard })
    }

    /// Replaces sources in the sandbox that lie in a volume by the source of that volume: the agent sees only its empty mount point.
    /// The container sees its sandbox at `inside`.
    ///
    /// # Errors
    /// The volume has no source.
    pub fn resolve_sandbox_sources(&mut self, sandbox: &Path, inside: &Path) -> Result<(), SourceInMemory> {
        let in_sandbox =
            |mount: &Mount| Some(inside.join(mount.source.as_ref()?.strip_prefix(sandbox).ok()?));
        let is_volume = |mount: &&Mount| in_sandbox(mount).is_none() && mount.target.starts_with(inside);
        let volumes: Vec<Mount> = self.mounts.iter().filter(is_volume).cloned().collect();
        for mount in &mut self.mounts {
            let Some(path) = in_sandbox(mount) else { continue };
            // Later mounts hide earlier ones.
            let found =
                volumes.iter().rev().find_map(|one| Some((one, path.strip_prefix(&one.target).ok()?)));
            let Some((volume, rest)) = found else { continue };
            if volume.kind.is_some() || volume.source.is_none() {
                let path = volume.target.strip_prefix(inside).unwrap_or(&volume.target);
                return Err(SourceInMemory(path.to_owned()));
            }
            *mount = Mount {
                target: mount.target.clone(),
                read_only: mount.read_only || volume.read_only,
                subpath: (rest != Path::new("")).then(|| rest.to_owned()),
                ..volume.clone()
            };
        }
        Ok(())
    }

    /// Returns the empty mount namespace that the container copies instead of the host's, if no step needs mounts of its own
    /// before it enters its image. Its main process is in the host's mount namespace until then.
    pub fn empty_mounts(&self) -> Option<&Path> {
        let needs_own = |mount: &Mount| {
            mount.maps_owners
                || mount.is_shared()
                || mount.content.is_some()
                || mount.parent_sandbox.is_some()
        };
        let namespace = self.root.as_ref()?.empty_mounts.as_deref();
        namespace.filter(|_| self.overlays.is_empty() && !self.mounts.iter().any(needs_own))
    }
}

/// A volume has its source in another volume, which has no directory on the host.
#[derive(Debug, thiserror::Error)]
#[error("'{0}' is in memory, and cannot be the source of another volume")]
pub struct SourceInMemory(PathBuf);

/// Changes that the launcher makes to a container's own copy of its image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageEdits {
    /// The targets of symbolic links, by their absolute paths. The links replace files of the image.
    pub links: BTreeMap<PathBuf, PathBuf>,
    /// Libraries to add to the cache of the dynamic linker, each under the name of its file.
    pub libraries: Vec<PathBuf>,
    /// The major version of NVIDIA's driver, if newer libraries for CUDA's forward compatibility may replace those of the driver.
    pub driver_major: Option<u32>,
    /// The account of the host as which the container runs.
    pub account: Option<NamedAccount>,
}

/// The entry of a container's user in `/etc/passwd`, besides its IDs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedAccount {
    pub name: String,
    pub home: String,
}

/// The options of a container that the launcher applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KernelTuning {
    /// Parameters of the container's own namespaces, by their names with dots.
    pub sysctls: BTreeMap<String, String>,
    /// Whether the container joins the user namespace that owns its network, instead of a new one.
    pub owns_network: bool,
    /// Whether `/proc` and `/sys` are complete and writable.
    pub privileged: bool,
    /// Whether all users of the container can read its secret files.
    pub public_secrets: bool,
    /// Whether the command of the task is process 1 of a PID namespace below that of its executor.
    pub command_is_init: bool,
}

/// New namespaces of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Namespaces {
    /// PID namespace: the main process has ID 1, and the kernel kills all others when it exits.
    pub pid: bool,
    /// Namespace of System V IPC objects and POSIX message queues.
    pub ipc: bool,
    /// Mount namespace. Implied by [`LaunchPlan::mounts`], and by `pid`, which needs its own `/proc`.
    pub mount: bool,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Path for a bind mount, otherwise any name. Symbolic links in the sandbox are not followed.
    pub source: Option<PathBuf>,
    /// Relative path of the part of the source to mount. Links are not followed, and the container's user creates missing directories.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subpath: Option<PathBuf>,
    /// Absolute path of the mount point. In the sandbox and below an earlier mount, symbolic links are not
    /// followed and missing components are created, the last one as a directory or file like the source. Any
    /// other path must exist.
    pub target: PathBuf,
    /// Type of the file system, such as `tmpfs`. Absent for a recursive bind mount of `source`.
    pub kind: Option<String>,
    /// Comma-separated options of `mount -o`.
    pub options: String,
    pub read_only: bool,
    /// Whether the source is a path of the host that the framework has chosen. The container's user must have access to
    /// it: to write, unless the mount is read-only.
    #[serde(default, skip_serializing_if = "is_default")]
    pub checks_access: bool,
    /// Whether the path of the source must not contain symbolic links.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rejects_links: bool,
    /// Whether the source has owners of the host, which must be mapped into a user namespace.
    #[serde(default, skip_serializing_if = "is_default")]
    pub maps_owners: bool,
    /// Sandbox of the parent container, if the source is a path in the mounts of that container.
    #[serde(default, skip_serializing_if = "is_default")]
    pub parent_sandbox: Option<PathBuf>,
    /// Content of a file in memory, which is mounted instead of a source. Only the container's user can read it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub content: Option<SecretContent>,
}

impl Mount {
    /// The option of a bind mount below which the container's own mounts also appear on the host.
    pub const SHARED: &str = "rshared";

    /// Returns whether the options include [`Self::SHARED`].
    pub fn is_shared(&self) -> bool {
        self.options.split(',').any(|option| option == Self::SHARED)
    }
}

/// An image as the root directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootFilesystem {
    pub overlay: Overlay,
    /// A mount namespace without the mounts of the host.
    pub empty_mounts: Option<PathBuf>,
    pub read_only: bool,
    /// Directories that are writable in any case.
    pub writable: Vec<PathBuf>,
    pub working_dir: PathBuf,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceFile {
    pub path: PathBuf,
    /// Whether this is a block device rather than a character device.
    pub block: bool,
    pub major: u32,
    pub minor: u32,
}

/// The user namespace of a container with an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum UserNamespace {
    /// The namespace of a session's parent.
    Existing(PathBuf),
    /// A namespace of its own, whose user 0 has this ID on the host.
    New { first_id: u32 },
}

/// Restrictions that every process of a container must take on with its credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confinement {
    /// User namespace to join. All other namespaces belong to that of the host.
    pub user_namespace: Option<UserNamespace>,
    /// User in the image, which replaces that of the host.
    pub user: Option<UserIds>,
    /// Filter of system calls. Implies [`LaunchPlan::no_new_privileges`].
    pub seccomp: Option<SeccompProfile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserIds {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeccompProfile {
    Default,
    /// A profile in Docker's format.
    File(PathBuf),
}

/// A secret that a file contains. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretContent(pub Vec<u8>);

impl fmt::Debug for SecretContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretContent(..)")
    }
}

/// Capability sets, by the numbers in `linux/capability.h`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capabilities {
    /// Effective, permitted, inheritable and ambient set. Absent to give root the whole bounding set, and
    /// other users none.
    pub effective: Option<Vec<u8>>,
    /// Bounding set, which limits all other sets.
    pub bounding: Vec<u8>,
}

/// `PATH` of executors, unless the framework sets it.
pub const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Launch specification, which the agent sends to the main process of a container.
#[derive(Debug, Serialize, Deserialize)]
pub struct LaunchSpec {
    /// Absolute path of an existing directory.
    pub sandbox: PathBuf,
    /// User to run as. Absent if that is the agent's own user.
    pub user: Option<String>,
    /// Command of a custom executor. Absent for the command executor.
    pub command: Option<Command>,
    /// Complete environment of the executor.
    pub environment: Vec<(String, String)>,
    /// Steps that the isolators have added.
    pub plan: LaunchPlan,
    /// Protocol version of the messages that the agent exchanges with a command executor over the socket.
    /// Absent if the agent does not use the socket for that.
    pub pipe: Option<u16>,
    /// Whether the container must adopt and kill its own orphans, unless it has a PID namespace.
    pub adopts_orphans: bool,
    /// Set for a session, which runs in the mounts of its parent: its working directory there.
    pub session_directory: Option<PathBuf>,
    /// Takes effect only in a session, after it has taken on its user.
    pub session_start: SessionStart,
    /// The way in which the command executor runs its task.
    pub task_runtime: TaskRuntime,
    /// ID on the host of user 0 of an image.
    pub first_id: u32,
    /// Set for the default executor: the directory with the agent's socket.
    pub agent_directory: Option<PathBuf>,
    /// Absent for a session, whose streams lead to the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<OutputSpec>,
}

impl LaunchSpec {
    /// Whether the executor is the child of an init process.
    pub fn has_init(&self) -> bool {
        let needs_logger = self.command.is_some() && self.output.is_some();
        // In a PID namespace, the command executor reaps orphans itself.
        needs_logger || (self.adopts_orphans && !self.plan.namespaces.pid)
    }
}

/// Returns whether an executor with these variables waits for the next agent process when its agent exits.
pub fn outlives_agent(environment: &[(String, String)]) -> bool {
    environment.iter().rfind(|(name, _)| name == "MESOS_CHECKPOINT").is_none_or(|(_, value)| value != "0")
}

/// Layers with a writable directory on top.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlay {
    /// Directory that contains all layers.
    pub store: PathBuf,
    /// Names of the layers, the lowest first. Empty if the writable directory has a copy of the whole image.
    pub layers: Vec<String>,
    /// The mount point. Has the temporary files of overlayfs, and by default the changes in `upper`.
    pub directory: PathBuf,
    /// Directory for the changes outside `directory`, on the same mount. Overlayfs then needs one directory less.
    pub changes: Option<PathBuf>,
    /// ID on the host of the image's user 0.
    pub first_id: u32,
    /// ID of that user in the stored layers, if their owners must be mapped.
    pub stored_first_id: Option<u32>,
}

/// Offset of the enum's numbers from those of the kernel. Source: Mesos.
pub const ENUM_OFFSET: i32 = 1000;

/// Permission to read, write and create one or more device files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeviceRule {
    /// Whether this is a block device rather than a character device.
    pub block: bool,
    pub major: u32,
    /// Minor number. Absent for all devices with this major number.
    pub minor: Option<u32>,
}

impl fmt::Display for DeviceRule {
    /// Formats the rule for `devices.allow`, such as `c 195:0 rwm`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.block { 'b' } else { 'c' };
        match self.minor {
            Some(minor) => write!(f, "{kind} {}:{minor} rwm", self.major),
            None => write!(f, "{kind} {}:* rwm", self.major),
        }
    }
}

/// The resource limits. The index of each is the value of the kernel's `RLIMIT_*` constant.
pub const RLIMITS: [r_limit::Type; 16] = [
    r_limit::Type::RlmtCpu,
    r_limit::Type::RlmtFsize,
    r_limit::Type::RlmtData,
    r_limit::Type::RlmtStack,
    r_limit::Type::RlmtCore,
    r_limit::Type::RlmtRss,
    r_limit::Type::RlmtNproc,
    r_limit::Type::RlmtNofile,
    r_limit::Type::RlmtMemlock,
    r_limit::Type::RlmtAs,
    r_limit::Type::RlmtLocks,
    r_limit::Type::RlmtSigpending,
    r_limit::Type::RlmtMsgqueue,
    r_limit::Type::RlmtNice,
    r_limit::Type::RlmtRtprio,
    r_limit::Type::RlmtRttime,
];
