//! Creates sandboxes, the working directories of executors.
#![expect(clippy::disallowed_methods, reason = "only the agent writes above the outermost sandbox")]

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Component, Path, PathBuf};

/// Access mode of a sandbox. Mesos lets the group read it, but on many hosts all people have the same group.
const SANDBOX_MODE: u32 = 0o700;
/// Access mode of the directories above sandboxes. Source: Mesos, with the usual umask.
const PARENT_MODE: u32 = 0o755;
/// Access mode of a framework's directory `executors`. Its entries have the names of the tasks of all teams.
const UNLISTED_MODE: u32 = 0o711;

/// Reason why a sandbox cannot be created.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SandboxError {
    #[error("'{0}' is not a path below the work directory")]
    Path(PathBuf),
    #[error("cannot create the sandbox {path}: {source}")]
    Create { path: PathBuf, source: io::Error },
}

/// Creates the sandbox of a run and points `runs/latest` at it. Returns its absolute path.
pub(crate) fn create(work_dir: &Path, relative: &Path) -> Result<PathBuf, SandboxError> {
    if !relative.components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(SandboxError::Path(relative.to_path_buf()));
    }
    let path = work_dir.join(relative);
    let failed = |source| SandboxError::Create { path: path.clone(), source };
    let is_first_run = create_parents(work_dir, relative).map_err(failed)?;
    match fs::create_dir(&path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(failed(error)),
        _ => {}
    }
    fs::set_permissions(&path, fs::Permissions::from_mode(SANDBOX_MODE)).map_err(failed)?;
    if let (Some(runs), Some(name)) = (path.parent(), path.file_name()) {
        let latest = runs.join("latest");
        if !is_first_run {
            // An earlier run may have closed it.
            fs::set_permissions(runs, fs::Permissions::from_mode(PARENT_MODE)).map_err(failed)?;
        }
        let linked = match symlink(name, &latest) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => replace_link(&latest, name),
            linked => linked,
        };
        linked.map_err(|source| SandboxError::Create { path: latest, source })?;
    }
    Ok(path)
}

/// Points `latest` at another run. It must exist at every moment, so a new link is renamed over it.
fn replace_link(latest: &Path, run: &OsStr) -> io::Result<()> {
    let new = latest.with_file_name(format!(".latest-{}", run.to_string_lossy()));
    match symlink(run, &new) {
        // A previous agent process exited between these two steps. Its link already has the right target.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        made => made?,
    }
    fs::rename(&new, latest)
}

/// Lets only the agent reach the sandbox of a run on the host. Its files get IDs that all images of the team share, and a task can take
/// those on through a set-user-ID program or a volume. The container itself has a mount of its sandbox.
pub(crate) fn close(sandbox: &Path) -> io::Result<()> {
    sandbox.parent().map_or(Ok(()), |runs| fs::set_permissions(runs, fs::Permissions::from_mode(0o700)))
}

/// Creates the directories above a sandbox. Users of tasks can pass them, whatever the agent's umask is, because
/// tasks use the absolute path of their sandbox. Returns whether the lowest one is new.
fn create_parents(work_dir: &Path, relative: &Path) -> io::Result<bool> {
    let Some(parent) = relative.parent().filter(|parent| *parent != Path::new("")) else {
        return fs::create_dir_all(work_dir).map(|()| false);
    };
    let directory = work_dir.join(parent);
    // Directories are created from the bottom up, because the upper ones usually exist.
    let created = fs::create_dir(&directory).or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => create_parents(work_dir, parent).and_then(|_| fs::create_dir(&directory)),
        _ => Err(error),
    });
    match created {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        created => {
            created?;
            let mode = if parent.ends_with("executors") { UNLISTED_MODE } else { PARENT_MODE };
            fs::set_permissions(&directory, fs::Permissions::from_mode(mode)).map(|()| true)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_points_at_the_newest_run() {
        let directory = tempfile::tempdir().unwrap();
        for run in ["one", "two"] {
            let path = create(directory.path(), Path::new("executors/e/runs").join(run).as_path()).unwrap();
            assert!(path.is_dir());
            let latest = fs::read_link(directory.path().join("executors/e/runs/latest")).unwrap();
            assert_eq!(latest, Path::new(run));
        }
    }

    #[test]
    fn other_users_cannot_access_a_sandbox() {
        let directory = tempfile::tempdir().unwrap();
        let path = create(directory.path(), Path::new("executors/e/runs/one")).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
    }

    #[test]
    fn users_of_tasks_can_reach_their_sandbox_by_its_path() {
        let directory = tempfile::tempdir().unwrap();
        let path = create(directory.path(), Path::new("executors/e/runs/one")).unwrap();
        for parent in path.ancestors().skip(1).take_while(|parent| *parent != directory.path()) {
            let mode = fs::metadata(parent).unwrap().permissions().mode() & 0o777;
            let expected = if parent.ends_with("executors") { 0o711 } else { 0o755 };
            assert_eq!(mode, expected, "{}", parent.display());
        }
    }

    #[test]
    fn partially_created_sandbox_is_completed() {
        let directory = tempfile::tempdir().unwrap();
        let runs = directory.path().join("executors/e/runs");
        fs::create_dir_all(runs.join("one")).unwrap();
        symlink("earlier", runs.join("latest")).unwrap();
        symlink("one", runs.join(".latest-one")).unwrap();
        create(directory.path(), Path::new("executors/e/runs/one")).unwrap();
        assert_eq!(fs::read_link(runs.join("latest")).unwrap(), Path::new("one"));
        assert!(!runs.join(".latest-one").is_symlink());
    }

    #[test]
    fn paths_outside_the_work_directory_are_rejected() {
        let directory = tempfile::tempdir().unwrap();
        for path in ["../x", "/etc/x", "a/../../x"] {
            assert!(
                matches!(create(directory.path(), Path::new(path)), Err(SandboxError::Path(_))),
                "{path}"
            );
        }
    }

    #[test]
    fn error_names_the_file_in_the_way() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("executors"), "").unwrap();
        let error = create(directory.path(), Path::new("executors/e")).unwrap_err();
        assert!(error.to_string().contains("executors/e"), "{error}");
    }
}
