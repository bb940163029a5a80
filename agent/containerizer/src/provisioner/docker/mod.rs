//! The Docker containerizer: runs containers of type DOCKER through the API of Docker or Podman.
//!
//! The executor of such a container is an ordinary process of the host. In place of the task it starts a `proxy`, which
//! creates the container from a `description`. So kills, checks, output and recovery work as for other tasks, and the agent
//! needs the daemon only to pull images and to remove containers. Without this containerizer, `native` translates them.
//!
//! By default, exited containers are removed at once, unlike in Mesos: they hold secrets, and disk space that no task
//! is charged for.

pub(crate) mod api;
pub(crate) mod daemon;
mod daemon_paths;
pub(crate) mod description;
pub(super) mod error;
pub(super) mod native;
mod parameters;
mod proxy;
mod team_network;

pub use daemon::DockerSettings;
pub use proxy::proxy_main;
