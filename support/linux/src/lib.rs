//! The interfaces of Linux that several of Meseta's crates use.
//!
//! | module | content |
//! |---|---|
//! | [`cpus`] | sets of CPUs, with their cores and NUMA nodes |
//! | [`durable`] | writes that survive a crash or a power failure |
//! | [`held_variables`] | variables that one process holds in memory for another |
//! | `netlink` | requests that read or change the network, with the feature `netlink` |
//! | [`oom_score`] | makes the kernel prefer a command to its supervisor when memory runs out |
//! | [`own_files`] | keeps a helper's program and memory from the task that it serves |
//! | [`procfs`] | the processes of this host, read from `/proc` |
//! | [`rates`] | the limits of the traffic of a network namespace |
//! | [`reaping`] | the children of this process that have exited |
//! | [`task_dir`] | safe access to directories whose contents a task controls |

pub mod cpus;
pub mod durable;
pub mod held_variables;
#[cfg(feature = "netlink")]
pub mod netlink;
pub mod oom_score;
pub mod own_files;
pub mod procfs;
pub mod rates;
pub mod reaping;
pub mod task_dir;

use std::io;

/// Turns the error for a missing file into `None`.
///
/// # Errors
/// Any other error.
pub fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
