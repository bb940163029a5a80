//! Host paths on file systems that cannot map the owners of files, such as NFS.
//!
//! A file server sees the ID that a process has on the host, which in a user namespace belongs to no account. A container
//! that needs the rights of its account there thus runs as that account, without a user namespace.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use linux::task_dir::{FileKind, TaskFile};
use protocol::container::image_user;
use protocol::wire::v1::volume::Mode;

use super::admit::{Provision, host_user};
use super::state::Provisioner;
use crate::host::account::Account;
use crate::host::context::{During, StepError};
use crate::host::{files, rootless, syscalls};
use crate::isolation::filesystem::requested_host_path;
use crate::plan::{ContainerSpec, UserNamespace};

/// The bits of a mode that let every user read, and read and write.
const OTHERS_READ: u32 = 0o004;
const OTHERS_WRITE: u32 = 0o006;

impl Provisioner {
    /// Reports whether a container with an image can use one of its host paths only as its ordinary account. May block.
    pub(super) fn needs_own_account(
        &self,
        provision: &Provision,
        spec: &ContainerSpec,
    ) -> Result<bool, StepError> {
        let settings = self.settings();
        let options = &provision.options;
        let agent_decides =
            settings.user_namespaces.is_some() || settings.oci_runtime.is_some() || rootless::is_active();
        let needs_namespace = image_user(&spec.executor.command).is_some_and(|user| !user.is_empty())
            || options.docker_defaults
            || !options.cap_add.is_empty()
            || !options.group_add.is_empty()
            || !options.sysctls.is_empty()
            || provision.has_seeds();
        if agent_decides || needs_namespace || provision.info.volumes.is_empty() {
            return Ok(false);
        }
        // A user that only the image knows has no account.
        let Ok(Some(account)) = host_user(spec.user.as_deref()) else { return Ok(false) };
        let working_dir = provision.info.mesos.as_ref().and_then(|mesos| mesos.working_dir.as_deref());
        for volume in &provision.info.volumes {
            let Some(path) = requested_host_path(volume).filter(|path| path.is_absolute()) else { continue };
            // The isolator creates a missing path, or reports why it is unusable.
            let Ok(source) = Account::inspect(Some(&account), || files::locate(path)) else { continue };
            let step = format!("cannot inspect the host path '{}'", path.display());
            let status = source.status().during(&step)?;
            let is_writable = volume.mode() != Mode::Ro;
            let wanted = if is_writable { OTHERS_WRITE } else { OTHERS_READ };
            let is_workplace =
                working_dir.is_some_and(|path| Path::new(path).starts_with(&volume.container_path));
            let needs_rights = (is_writable && is_workplace) || status.mode & wanted != wanted;
            if status.kind == FileKind::Directory
                && needs_rights
                && !can_map_owners(&source, settings.first_id).during(&step)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn can_map_owners(source: &TaskFile, first_id: u32) -> io::Result<bool> {
    let namespace = UserNamespace::New { first_id }.open()?;
    let copy = syscalls::clone_mount(source.as_fd())?;
    match syscalls::map_mount(copy.as_fd(), namespace.as_fd()) {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput || syscalls::is_missing(&error) => {
            Ok(false)
        }
        mapped => mapped.map(|()| true),
    }
}
