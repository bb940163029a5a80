//! Removes the networks of an agent that may never start again, such as one of `meseta local`.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;

use containerizer::host::os::kill_and_wait;
use containerizer::host::rootless::is_root_of_host;
use containerizer::network::cluster::ClusterKernel;
use containerizer::network::remove_shared_parts;
use containerizer::provisioner::disconnect_containers;
use nix::sys::socket::{getsockopt, sockopt};

use crate::files::NetworkFiles;
use crate::limits::REPLY_TIMEOUT;

/// Ends the network process, and removes all links, rules and namespaces. The agent and its tasks must have ended. Blocks.
///
/// # Errors
/// Something remains, and another call or the next start of the agent removes it.
pub fn tear_down(work_dir: &Path) -> io::Result<()> {
    let files = NetworkFiles::open(work_dir)?;
    if let Ok(stream) = UnixStream::connect(files.socket()) {
        kill_and_wait(getsockopt(&stream, sockopt::PeerCredentials)?.pid(), REPLY_TIMEOUT)?;
    }
    // Without root, everything was in namespaces that have ended with the agent.
    if is_root_of_host() {
        ClusterKernel::new(&files.path, None).remove()?;
        disconnect_containers(work_dir)?;
    }
    Ok(())
}

/// Does the same as [`tear_down`] for an agent that leaves its host for good. Also removes the bridges and the files in
/// `/run`, and switches forwarding off if Meseta has switched it on. Leaves what other agents or programs use. Needs root.
///
/// # Errors
/// Something remains, and another call removes it.
#[expect(clippy::disallowed_methods, reason = "only checks that a path exists, and opens nothing")]
pub fn remove_from_host(work_dir: &Path) -> io::Result<()> {
    if work_dir.try_exists()? {
        tear_down(work_dir)?;
    }
    Ok(remove_shared_parts()?)
}
