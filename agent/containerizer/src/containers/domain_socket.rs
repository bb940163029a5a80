//! The Unix socket through which custom executors reach the agent's HTTP API from any network.
//!
//! Containers with images mount the directory of the socket, so that they also find the socket of the next agent
//! process. The directory must contain nothing else, which is why the operator's own location is only a link.
//!
//! Clients of this socket get no rights from their Unix user and must log in, because root in a container may be a
//! task.
#![expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt, symlink};
use std::os::unix::net::SocketAddr;
use std::path::{Path, PathBuf};

use tokio::net::UnixListener;

use crate::host::terminal::with_short_path;
use crate::plan::{LaunchSpec, Mount};

const FILE_NAME: &str = "agent.sock";
/// Mount point of the socket's directory in an image.
const DIRECTORY_IN_IMAGE: &str = "/run/meseta-agent";
/// Variable with the path of the socket. Source: Mesos.
const VARIABLE: &str = "MESOS_DOMAIN_SOCKET";

/// The paths of the socket for executors.
#[derive(Clone, Debug)]
pub struct DomainSocket {
    directory: PathBuf,
    /// Path for executors without an image.
    location: PathBuf,
}

impl DomainSocket {
    /// Chooses the paths. `location` is the value of `--domain_socket_location`.
    ///
    /// # Errors
    /// The path is too long for clients to connect to it.
    pub fn new(work_dir: &Path, location: Option<&Path>) -> io::Result<Self> {
        let directory = std::path::absolute(work_dir.join("socket"))?;
        let location = std::path::absolute(location.unwrap_or(&directory.join(FILE_NAME)))?;
        SocketAddr::from_pathname(&location)?;
        Ok(Self { directory, location })
    }

    /// Opens the socket for all users, in place of that of a previous agent process.
    ///
    /// # Errors
    /// A file cannot be created, or the location has a file that is neither a socket nor a link.
    pub fn listen(&self) -> io::Result<UnixListener> {
        fs::create_dir_all(&self.directory)?;
        fs::set_permissions(&self.directory, Permissions::from_mode(0o755))?;
        let path = self.directory.join(FILE_NAME);
        for old in [&path, &self.location] {
            if fs::symlink_metadata(old).is_ok_and(|file| file.is_symlink() || file.file_type().is_socket()) {
                fs::remove_file(old)?;
            }
        }
        let listener = with_short_path(&path, UnixListener::bind)?;
        fs::set_permissions(&path, Permissions::from_mode(0o666))?;
        if self.location != path {
            symlink(&path, &self.location)?;
        }
        Ok(listener)
    }

    /// Makes the socket available to an executor.
    pub(super) fn expose(&self, launch: &mut LaunchSpec, has_image: bool) {
        let mut path = self.location.clone();
        if has_image {
            let source = Some(self.directory.clone());
            let target = PathBuf::from(DIRECTORY_IN_IMAGE);
            path = target.join(FILE_NAME);
            launch.plan.mounts.push(Mount { source, target, read_only: true, ..Mount::default() });
        }
        launch.environment.push((VARIABLE.to_owned(), path.to_string_lossy().into_owned()));
    }
}
