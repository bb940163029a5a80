//! Access to the host that the agent and all parts of the containerizer share: processes, users, files and system calls.
//!
//! | module | contents |
//! |---|---|
//! | [`account`], [`os`], `syscalls` | users of the host, and wrappers of system calls; only `syscalls` needs `unsafe` |
//! | `process_tree`, `owner` | finds and kills the processes of a container, and tells them from those of other agents |
//! | `process_descriptor`, `detached_mount` | watch a process and restrict a mount, also on old kernels |
//! | `cgroup_mounts`, `scope` | the part of cgroup v2 that belongs to the agent, in a container and under systemd |
//! | `usage` | reads the resource usage of processes and cgroups |
//! | `namespace`, `overlay`, `terminal` | namespaces without a process, mounts of image layers, and pseudo-terminals |
//! | [`rootless`] | the user namespace in which an ordinary user can run images |
//! | [`guests`], `socket_holders` | the processes of a local cluster that must log in, although they have the account of its owner |
//! | `files` | the agent's own records; for paths that a task controls, see [`linux::task_dir`] |
//! | [`sandbox_mounts`], `sandbox_user`, `sandbox_end`, `shared_files`, `disk_label` | extended attributes of sandboxes and volumes |
//! | [`volumes`], `volume_marker`, `volume_watch` | directories of persistent volumes, their identities, and their exports and imports in progress |
//! | `linker_cache` | the file in which the dynamic linker looks up libraries |
//! | `acl`, `quota`, `walk` | access control lists and project quotas of directory trees |
//! | [`disk_space`], `descriptors` | free space and free file descriptors |
//! | [`extension`], `child` | plug-ins that are programs, and the start and end of such programs |
//! | `actor`, `threads` | the mailboxes of actors, and threads for their blocking work |
//! | `context`, `watcher` | errors that name a step, and threads that scan containers |
//! | [`crash_points`] | named points at which tests crash the process |

pub mod account;
pub mod acl;
pub mod actor;
pub mod cgroup_mounts;
pub mod cgroup_names;
pub mod child;
pub mod context;
pub mod crash_points;
pub mod descriptors;
pub mod detached_mount;
pub mod devices;
pub mod disk_label;
pub mod disk_space;
pub mod extension;
pub mod files;
pub mod guests;
pub mod health_program;
#[cfg(test)]
pub(crate) mod kernel_layout;
pub mod linker_cache;
pub mod namespace;
pub mod os;
mod overlay;
pub mod owner;
pub mod process_descriptor;
pub mod process_tree;
pub mod quota;
pub mod rootless;
pub mod sandbox_end;
pub mod sandbox_mounts;
pub mod sandbox_user;
pub mod scope;
pub mod shared_files;
mod socket_holders;
pub mod syscalls;
pub mod terminal;
pub mod threads;
pub mod usage;
mod volume_marker;
pub(crate) mod volume_watch;
pub mod volumes;
mod walk;
pub mod watcher;

pub use actor::ActorStopped;
pub use context::StepError;
