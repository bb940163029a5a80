//! The work directory in which an agent lives.
//!
//! A work directory contains the ID of its agent. If somebody copies the directory, only one of the two may
//! continue as that agent: the one that is in use, otherwise the one that is started first. The other starts
//! as a new agent.
//!
//! | work directory | agent |
//! |---|---|
//! | copied while its agent runs | the copy starts as a new agent, also at the same path in another mount namespace |
//! | copied while its agent is stopped | the first one to start continues, the other starts as a new agent |
//! | moved, mounted elsewhere, or restored from a backup | continues, unless executors still run at the previous path |

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use agent::checkpoint;
use anyhow::{Result, anyhow, bail};
use containerizer::{has_running_containers, provisioner};

use crate::migrations::StateKind;
use crate::process::random_seed;
use crate::process::work_dir::{WorkDir, WorkDirError};

/// Name of the file in the work directory.
const FILE_NAME: &str = "identity";
/// Name of the file with the process ID of the agent that was last started in the work directory.
const PROCESS_FILE_NAME: &str = "agent.pid";
/// Name of the file that [`WorkDir::lock`] locks for an agent.
const LOCK_FILE_NAME: &str = "agent.lock";

/// Content of the file: the ID in the first line, then the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
struct WorkDirOwner {
    /// Random ID that a work directory shares with its copies.
    id: String,
    /// The work directory in which the agent was last started.
    directory: PathBuf,
}

impl WorkDirOwner {
    /// Reads the identity in a work directory. Returns `None` if there is none.
    fn read(work_dir: &Path) -> Option<Self> {
        let bytes = fs::read(work_dir.join(FILE_NAME)).ok()?;
        let end = bytes.iter().position(|byte| *byte == b'\n')?;
        let id = std::str::from_utf8(&bytes[..end]).ok()?.to_owned();
        Some(Self { id, directory: OsStr::from_bytes(&bytes[end + 1..]).into() })
    }

    /// Replaces the identity in a work directory. There is a complete file at every moment.
    fn write(&self, work_dir: &Path) -> io::Result<()> {
        let new = work_dir.join(FILE_NAME).with_extension("new");
        fs::write(&new, [self.id.as_bytes(), b"\n", self.directory.as_os_str().as_bytes()].concat())?;
        fs::rename(new, work_dir.join(FILE_NAME))
    }
}

/// The identity that an agent uses from now on.
pub(super) struct Claim {
    identity: WorkDirOwner,
    /// The previous path of the work directory, if it has another one now.
    pub(super) moved_from: Option<PathBuf>,
    /// The directory that this one was copied from, locked until the claim is recorded. No agent uses it.
    original: Option<WorkDir>,
}

impl Claim {
    /// Records the claim, so that an agent in another copy of the work directory starts as a new one.
    ///
    /// # Errors
    /// The work directory cannot be written.
    pub(super) fn record(&self) -> Result<()> {
        for directory in self.original.iter().map(WorkDir::path).chain([&*self.identity.directory]) {
            let written = self.identity.write(directory);
            written.map_err(|error| anyhow!("cannot write to {}: {error}", directory.display()))?;
        }
        let path = self.identity.directory.join(PROCESS_FILE_NAME);
        let written = fs::write(&path, std::process::id().to_string());
        written.map_err(|error| anyhow!("cannot write {}: {error}", path.display()))
    }

    /// Locks the runtime directory for this agent, which would otherwise kill the containers of another one
    /// that uses it. The lock ends with the returned value.
    ///
    /// # Errors
    /// Another agent uses the directory or has running containers in it, or it cannot be written.
    pub(super) fn lock_runtime_dir(&self, path: &Path) -> Result<File> {
        let lock = lock_directory("runtime_dir", path)?;
        // The other agent may only be restarting. If its work directory is gone, it cannot return.
        let is_other_agent = |user: &WorkDirOwner| {
            user.id != self.identity.id && WorkDirOwner::read(&user.directory).as_ref() == Some(user)
        };
        if let Some(other) = WorkDirOwner::read(path).filter(is_other_agent)
            && has_running_containers(path)
        {
            bail!(
                "--runtime_dir {} has running containers of the agent with the work directory {}; choose another one",
                path.display(),
                other.directory.display()
            );
        }
        StateKind::Runtime.record(path)?;
        let written = self.identity.write(path);
        written.map_err(|error| anyhow!("cannot write to {}: {error}", path.display()))?;
        Ok(lock)
    }
}

/// Decides whether the agent continues as the one that has left its state in this work directory, which this
/// process has locked. If not, its state is set aside.
///
/// # Errors
/// The state cannot be set aside.
pub(super) fn claim(work_dir: &Path, runtime_dir: &Path) -> Result<Claim> {
    let directory = work_dir.to_owned();
    let new = || random_seed().map(|seed| format!("{seed:016x}"));
    let Some(WorkDirOwner { id, directory: previous }) = WorkDirOwner::read(work_dir) else {
        return Ok(Claim {
            identity: WorkDirOwner { id: new()?, directory },
            moved_from: None,
            original: None,
        });
    };
    let mut claim = Claim { identity: WorkDirOwner { id, directory }, moved_from: None, original: None };
    match lock_original(&claim.identity.id, &previous, work_dir) {
        Original::InUse => {
            let backups = set_aside(work_dir, runtime_dir)?;
            tracing::warn!(
                work_dir = %work_dir.display(),
                original = %previous.display(),
                ?backups,
                "this work directory is a copy, and another agent uses the original: starting as a new agent"
            );
            claim.identity.id = new()?;
        }
        Original::Unused(original) => {
            claim.moved_from = Some(previous);
            claim.original = Some(original);
        }
        Original::Missing => claim.moved_from = Some(previous).filter(|previous| previous != work_dir),
    }
    Ok(claim)
}

/// The directory in which an identity was last used.
enum Original {
    InUse,
    Unused(WorkDir),
    /// It does not exist any more, is used by another agent, or is this very directory.
    Missing,
}

fn lock_original(id: &str, original: &Path, work_dir: &Path) -> Original {
    let inode = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino())).ok();
    // The same directory may be mounted at two paths.
    let is_original = |path: &Path| {
        inode(path) != inode(work_dir) && WorkDirOwner::read(path).is_some_and(|other| other.id == id)
    };
    if !is_original(original) {
        let is_used = path_in_previous_process(original, work_dir)
            .is_some_and(|original| is_original(&original) && is_locked(&original));
        return if is_used { Original::InUse } else { Original::Missing };
    }
    match WorkDir::lock(original, StateKind::Agent) {
        Ok(lock) => Original::Unused(lock),
        Err(WorkDirError::InUse { .. }) => Original::InUse,
        Err(error) => {
            let original = original.display();
            tracing::warn!(%original, "do not start an agent in the original of this work directory: {error}");
            Original::Missing
        }
    }
}

/// Returns a path as the agent sees it that was last started in the work directory, or in its original. That
/// agent may have another mount namespace.
fn path_in_previous_process(path: &Path, work_dir: &Path) -> Option<PathBuf> {
    let pid: u32 = fs::read_to_string(work_dir.join(PROCESS_FILE_NAME)).ok()?.parse().ok()?;
    Some(Path::new(&format!("/proc/{pid}/root")).join(path.strip_prefix("/").ok()?))
}

fn is_locked(directory: &Path) -> bool {
    File::open(directory.join(LOCK_FILE_NAME))
        .is_ok_and(|file| matches!(journal::lock(&file), Err(TryLockError::WouldBlock)))
}

/// Renames the state of another agent. Returns the new names.
fn set_aside(work_dir: &Path, runtime_dir: &Path) -> Result<Vec<PathBuf>> {
    // With the records of the provisioner, this agent would remove the networks, volumes and Docker
    // containers of the other one.
    let copied = [checkpoint::directory(work_dir), runtime_dir.to_owned(), provisioner::records(work_dir)];
    let mut backups = Vec::new();
    for path in copied.iter().filter(|path| path.starts_with(work_dir) && path.exists()) {
        let names = (1..).map(|number| path.with_extension(format!("copied-{number}")));
        let backup = names.into_iter().find(|name| !name.exists()).expect("there are unlimited numbers");
        // It has the environments of tasks, and may have been copied with other permissions.
        let private = fs::set_permissions(path, fs::Permissions::from_mode(0o700));
        let renamed = private.and_then(|()| fs::rename(path, &backup));
        renamed.map_err(|error| anyhow!("cannot set {} aside: {error}", path.display()))?;
        backups.push(backup);
    }
    Ok(backups)
}

/// Locks the directory that a flag names, because this agent cannot share it with another one. The lock ends
/// with the returned value.
///
/// # Errors
/// Another agent uses the directory, or it cannot be written.
pub(super) fn lock_directory(flag: &str, path: &Path) -> Result<File> {
    let failed = |error: io::Error| anyhow!("cannot use --{flag} {}: {error}", path.display());
    fs::create_dir_all(path).map_err(failed)?;
    let lock =
        File::options().create(true).truncate(false).write(true).open(path.join(format!(".{flag}.lock")));
    let lock = lock.map_err(failed)?;
    match journal::lock(&lock) {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => {
            let path = path.display();
            bail!("--{flag} {path} is in use by another agent; choose another one")
        }
        Err(TryLockError::Error(error)) => Err(failed(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts an agent in a directory. Returns its lock and whether it has found its previous state.
    fn start(work_dir: &Path) -> (WorkDir, bool) {
        let lock = WorkDir::lock(work_dir, StateKind::Agent).unwrap();
        claim(lock.path(), &lock.path().join("run")).unwrap().record().unwrap();
        let state = checkpoint::directory(lock.path());
        let found = state.exists();
        fs::create_dir_all(state).unwrap();
        fs::create_dir_all(lock.path().join("run")).unwrap();
        (lock, found)
    }

    fn copy(from: &Path, to: &Path) {
        assert!(std::process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
    }

    #[test]
    fn copy_of_a_used_work_directory_starts_as_a_new_agent() {
        let root = tempfile::tempdir().unwrap();
        let [original, first, second] = ["original", "first", "second"].map(|name| root.path().join(name));
        let (running, found) = start(&original);
        assert!(!found);
        copy(&original, &first);
        let (copied, found) = start(&first);
        assert!(!found && first.join("checkpoint.copied-1").exists() && first.join("run.copied-1").exists());
        drop((running, copied));
        // Now they are two agents.
        assert!(start(&first).1);
        let (_running, found) = start(&original);
        assert!(found);
        copy(&original, &second);
        assert!(!start(&second).1);
    }

    #[test]
    fn moved_work_directory_keeps_its_agent() {
        let root = tempfile::tempdir().unwrap();
        let [old, new] = ["old", "new"].map(|name| root.path().join(name));
        drop(start(&old));
        fs::rename(&old, &new).unwrap();
        assert!(start(&new).1);
        // For example on another disk that is then mounted at the same path.
        copy(&new, &old);
        fs::remove_dir_all(&new).unwrap();
        fs::rename(&old, &new).unwrap();
        assert!(start(&new).1);
    }

    #[test]
    fn original_starts_as_a_new_agent_after_its_copy() {
        let root = tempfile::tempdir().unwrap();
        let [original, moved] = ["original", "moved"].map(|name| root.path().join(name));
        drop(start(&original));
        copy(&original, &moved);
        let (running, found) = start(&moved);
        assert!(found);
        assert!(!start(&original).1);
        drop(running);
        assert!(start(&moved).1);
    }

    #[test]
    fn runtime_directory_is_used_by_one_agent() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("run");
        let claim = claim(root.path(), &path).unwrap();
        let lock = claim.lock_runtime_dir(&path).unwrap();
        assert!(claim.lock_runtime_dir(&path).unwrap_err().to_string().contains("in use by another agent"));
        drop(lock);
        claim.lock_runtime_dir(&path).unwrap();
    }
}
