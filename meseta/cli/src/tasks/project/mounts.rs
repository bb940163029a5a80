//! The local files of a volume.

use std::path::{Path, PathBuf};

use api::job_file::VolumeSpec;
use protocol::notation::ByteSize;
use tar::EntryType;

use super::{FileTree, ReadPermission, TreeKind};
use crate::exit::usage;

/// Lists the `local` files of a volume, with the mount points of the other volumes inside it.
///
/// # Errors
/// The files are missing, too large, or not for this job file to read.
pub(in crate::tasks) fn scan_mount(
    permission: &ReadPermission,
    volume: &VolumeSpec,
    all: &[VolumeSpec],
    limit: ByteSize,
) -> anyhow::Result<FileTree> {
    let local = volume.local.as_deref().unwrap_or_default();
    let base = permission.directory();
    let path = match base.join(local).canonicalize() {
        Ok(path) => path,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && volume.name.is_some() => {
            let mut tree = FileTree::empty(PathBuf::new(), TreeKind::Mount);
            tree.add_placeholder(Path::new(""), EntryType::Directory);
            return Ok(tree);
        }
        Err(error) => return Err(usage(format!("cannot mount '{local}' from {}: {error}", base.display()))),
    };
    permission.check_path(&path)?;
    if !path.is_dir() && ((volume.name.is_some() && volume.subpath.is_none()) || !path.is_file()) {
        return Err(usage(format!(
            "cannot mount '{local}': it must be a directory, or a regular file with a subpath or without a name"
        )));
    }
    let mut tree = FileTree::scan(&path, TreeKind::Mount, limit)?;
    // The agent cannot create a mount point in a read-only volume.
    for other in all {
        let Ok(inside) = Path::new(&other.path).strip_prefix(&volume.path) else { continue };
        let source = other.local.as_deref().or(other.host_path.as_deref());
        let is_file = other.secret.is_some() || source.is_some_and(|source| base.join(source).is_file());
        tree.add_placeholder(inside, if is_file { EntryType::Regular } else { EntryType::Directory });
    }
    Ok(tree)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn archive(directory: &Path, local: &str) -> anyhow::Result<Vec<u8>> {
        let volume = VolumeSpec { local: Some(local.to_owned()), ..VolumeSpec::default() };
        let mut bytes = Vec::new();
        let permission = ReadPermission::new(directory, None)?;
        scan_mount(&permission, &volume, &[], ByteSize(1000))?.write_archive(Path::new("x"), &mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn archive_depends_on_the_content_and_not_on_the_time_or_the_umask() {
        let project = tempfile::tempdir().unwrap();
        let path = project.path().join("conf");
        fs::write(&path, "a").unwrap();
        let first = archive(project.path(), "conf").unwrap();
        File::open(&path).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o664)).unwrap();
        assert_eq!(archive(project.path(), "conf").unwrap(), first);
        fs::write(&path, "b").unwrap();
        assert_ne!(archive(project.path(), "conf").unwrap(), first);
    }

    #[test]
    fn link_cannot_collect_a_file_from_outside_of_the_project() {
        let project = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("/etc/passwd", project.path().join("conf")).unwrap();
        assert!(archive(project.path(), "conf").unwrap_err().to_string().contains("outside of the project"));
    }
}
