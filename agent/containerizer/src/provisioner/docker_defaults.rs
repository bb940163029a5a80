//! Provides the variables and files that the entry points of images expect from Docker.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::Path;

use linux::if_present;
use linux::task_dir::{Create, TaskDir};
use protocol::container_options::data_directory;

use super::admit::Provision;
use super::seeds::tell_user;
use super::state::Provisioner;
use crate::host::context::{During, StepError};
use crate::plan::layout::NAME_FILES;
use crate::plan::{LaunchPlan, LaunchSpec, Mount, Overlay};

/// Maximum number of an image's volumes that are reported to the user.
const MAX_REPORTED_VOLUMES: usize = 24;

impl Provisioner {
    /// Completes the launch of a container with `docker_defaults`, whose plan has all mounts.
    pub(super) fn apply_docker_defaults(
        &self,
        provision: &Provision,
        launch: &mut LaunchSpec,
    ) -> Result<(), StepError> {
        if !provision.options.docker_defaults {
            return Ok(());
        }
        let of_host = nix::unistd::gethostname().during("cannot read the host name")?;
        let hostname = launch.plan.hostname.clone().unwrap_or_else(|| of_host.to_string_lossy().into_owned());
        // First, so that the image and the job can override it.
        launch.environment.insert(0, ("HOSTNAME".to_owned(), hostname));

        let volumes = provision.defaults.volumes.iter().flatten().map(|(path, _)| path.as_str());
        let notice = describe_unmounted(volumes, &launch.plan.mounts);
        if !notice.is_empty()
            && let Err(error) =
                TaskDir::open(&launch.sandbox).and_then(|sandbox| tell_user(&sandbox, &notice))
        {
            tracing::warn!(%error, "cannot write to the output of a task");
        }
        make_name_files_writable(&mut launch.plan, &self.directory(&provision.container_id))
            .during("cannot copy the files for name resolution")
    }
}

/// Returns a line for each volume of an image that is in no mount. Docker would retain its files across restarts.
fn describe_unmounted<'a>(volumes: impl Iterator<Item = &'a str>, mounts: &[Mount]) -> String {
    let is_mounted = |path: &str| mounts.iter().any(|mount| Path::new(path).starts_with(&mount.target));
    let mut notice = String::new();
    for path in volumes.filter_map(data_directory).filter(|path| !is_mounted(path)).take(MAX_REPORTED_VOLUMES)
    {
        let path = path.escape_debug().to_string();
        notice += &format!(
            "meseta: the image stores data in {path:.200}, which is lost at each restart: add that path to 'volumes' to \
             retain the data\n"
        );
    }
    notice
}

/// Replaces the mounts of the [`NAME_FILES`] in a directory by copies. Unlike a writable mount, a copy counts for the
/// disk limit of the container.
#[expect(clippy::disallowed_methods, reason = "only the agent writes to this directory")]
fn make_name_files_writable(plan: &mut LaunchPlan, directory: &Path) -> io::Result<()> {
    let Some(root) = &plan.root else { return Ok(()) };
    // Such a volume would hide the copies.
    if plan.mounts.iter().any(|mount| mount.target == Path::new("/etc")) {
        return Ok(());
    }
    for name in NAME_FILES {
        let source = directory.join(name);
        if let Some(index) = plan.mounts.iter().position(|mount| mount.source.as_ref() == Some(&source)) {
            write_in_etc(&root.overlay, name, &fs::read(&source)?)?;
            plan.mounts.remove(index);
        }
    }
    Ok(())
}

/// Writes a file of the image's root user into `/etc` of an overlay that is not mounted yet.
fn write_in_etc(overlay: &Overlay, name: &str, content: &[u8]) -> io::Result<()> {
    let upper = TaskDir::open(&overlay.create_upper()?)?;
    let etc = upper.resolve("etc", Create::Directories)?.into_directory()?;
    etc.set_mode(0o755)?;
    etc.set_owner(overlay.first_id, Some(overlay.first_id))?;
    // Only a copied image has the file here.
    if_present(etc.remove_file(name))?;
    let mut file = etc.create_file(name, 0o644)?;
    file.set_permissions(Permissions::from_mode(0o644))?;
    fchown(&file, Some(overlay.first_id), Some(overlay.first_id))?;
    file.write_all(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_of_an_image_is_reported_unless_a_mount_contains_it() {
        let mounts = [Mount { target: "/data".into(), ..Mount::default() }];
        let notice = describe_unmounted(
            ["/data/", "data/db", "/tmp", "/app/node_modules/", "/a/../database"].into_iter(),
            &mounts,
        );
        assert_eq!(notice.lines().count(), 1);
        assert!(notice.contains("in /database, which is lost"));
    }
}
