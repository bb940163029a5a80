//! Asks the servers that a launch depends on, before the launch has a turn, a device or a process.
//!
//! A call to a directory server or a file server can hang, and its thread cannot be interrupted. These calls change
//! nothing, so a launch can leave them behind.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use libactor::turns::Turns;
use nix::errno::Errno;
use nix::sys::statvfs::statvfs;
use protocol::conditions::{MAX_MOUNT_DEPTH, PathMark};
use protocol::container::image_name;
use protocol::{Carried, TeamName};

use super::control::Control;
use super::error::StartError;
use super::steps::{ContainerStep, PendingSteps};
use crate::host::account::{AccountError, PinnedAccount};
use crate::host::threads::on_thread;
use crate::isolation::filesystem::requested_host_path;
use crate::plan::ContainerSpec;

/// Maximum number of threads that ask about the same user or path. Not in Mesos.
const MAX_THREADS_OF_OBJECT: usize = 8;
/// Maximum number of threads that ask about the users of a team, and about its paths. Not in Mesos.
const MAX_THREADS_OF_TEAM: usize = 256;
/// Number of threads from which on each further team gets only one. Not in Mesos.
const SHARED_THREADS: usize = 1024;
/// More than the number of containers, so that a call never waits for the place of another user or path.
const OBJECT_PLACES: usize = 1 << 24;
/// The errors of a mount whose server is gone.
const SERVER_ERRORS: [Errno; 5] =
    [Errno::EIO, Errno::ESTALE, Errno::ENOTCONN, Errno::EHOSTDOWN, Errno::ETIMEDOUT];

/// Limits the threads that wait for servers.
pub(super) struct LookupTurns {
    of_objects: Turns<(TeamName, String)>,
    of_teams: Turns<(TeamName, ContainerStep)>,
}

impl Default for LookupTurns {
    fn default() -> Self {
        Self {
            of_objects: Turns::new(MAX_THREADS_OF_OBJECT, OBJECT_PLACES),
            of_teams: Turns::new(MAX_THREADS_OF_TEAM, SHARED_THREADS),
        }
    }
}

/// The calls of one launch.
pub(super) struct HostLookups<'a> {
    pub(super) turns: &'a LookupTurns,
    pub(super) steps: &'a PendingSteps,
    pub(super) spec: &'a ContainerSpec,
    pub(super) control: &'a Control,
}

impl HostLookups<'_> {
    /// Looks up the user once for all steps of the launch. Returns `None` if the container may not need its account.
    pub(super) async fn pin_user(&self) -> Result<Option<PinnedAccount>, StartError> {
        let Some(user) = &self.spec.user else { return Ok(None) };
        let name = user.clone();
        match self.call(ContainerStep::FindUser, user, move || PinnedAccount::find(name)).await? {
            Ok(account) => Ok(Some(account)),
            Err(AccountError::Rootless { .. }) => Ok(None),
            // Without its account, a task in an image would start, but lose the access to its files.
            Err(AccountError::Unknown { .. })
                if self.may_have_image_user() && !PinnedAccount::was_found(user) =>
            {
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn may_have_image_user(&self) -> bool {
        self.spec.has_image()
            || self.spec.needs.shares_image_user
            || self.spec.container_id.parent().is_some()
    }

    /// Waits until the file system of each path has answered. Returns whether the agent has found all paths. Later steps
    /// report those that are unusable.
    pub(super) async fn inspect_paths(&self) -> Result<bool, StartError> {
        let mut has_found_all = true;
        for path in self.paths() {
            let name = path.display().to_string();
            // The client of a network file system caches the status of files, but not that of the file system.
            let error =
                self.call(ContainerStep::InspectHostPaths, &name, move || statvfs(&path).err()).await?;
            if let Some(source) = error.filter(|error| SERVER_ERRORS.contains(error)) {
                return Err(StartError::FileServer { path: name, source });
            }
            has_found_all &= error.is_none();
        }
        Ok(has_found_all)
    }

    /// Returns the mark of the missing path that is closest to the root. A framework can read that mark, so the search has
    /// only the rights of the user, whom [`Self::pin_user`] has found.
    pub(super) async fn find_missing_path(
        &self,
        pinned: Option<&PinnedAccount>,
    ) -> Result<Option<PathMark>, StartError> {
        let mut paths = Vec::from_iter(self.paths());
        paths.sort_by_key(|path| path.components().count());
        let has_rights = pinned.is_some() || self.spec.user.is_none();
        let Some(deepest) = paths.last().filter(|_| has_rights) else { return Ok(None) };
        let name = deepest.display().to_string();
        let account = pinned.and_then(PinnedAccount::account);
        let search = move || match account {
            Some(account) => account.on_own_thread(|| Ok(mark_first_missing(&paths))),
            None => Ok(mark_first_missing(&paths)),
        };
        let found = self.call(ContainerStep::InspectHostPaths, &name, search).await?;
        Ok(found.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot search for missing paths with the rights of the user");
            None
        }))
    }

    /// Returns the paths after their ancestors, so that all launches that need a hanging mount wait at its mount point.
    fn paths(&self) -> BTreeSet<PathBuf> {
        let info = self.spec.container.as_ref().map(Carried::read).unwrap_or_default();
        let mut paths = Vec::from_iter(info.volumes.iter().filter_map(requested_host_path));
        for uri in &self.spec.executor.command.uris {
            paths.push(Path::new(uri.value.strip_prefix("file://").unwrap_or(&uri.value)));
        }
        if image_name(&info).is_none() {
            paths.extend(self.spec.command_paths.iter().map(PathBuf::as_path));
        }
        let mut all = BTreeSet::new();
        for path in paths.into_iter().filter(|path| path.is_absolute()) {
            all.insert(path.to_owned());
            let top = PathBuf::from_iter(path.components().take(MAX_MOUNT_DEPTH));
            all.extend(top.ancestors().filter(|part| part.parent().is_some()).map(Path::to_owned));
        }
        all
    }

    /// Makes a call about a user or a path on a thread of its own.
    async fn call<T: Send + 'static>(
        &self,
        step: ContainerStep,
        object: &str,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, StartError> {
        let team = &self.spec.team;
        let work = async {
            let of_object = self.turns.of_objects.acquire((team.clone(), object.to_owned())).await;
            let of_team = self.turns.of_teams.acquire((team.clone(), step)).await;
            let tracked = self.steps.track_thread(step);
            on_thread(move || {
                let answer = call();
                drop((tracked, of_team, of_object));
                Ok(answer)
            })
            .await
        };
        self.steps.run(&self.spec.container_id, step, object, self.control, work).await
    }
}

/// Returns the most general fact that the first missing path disproves. May block.
#[expect(clippy::disallowed_methods, reason = "the caller has only the rights of the user")]
fn mark_first_missing(paths: &[PathBuf]) -> Option<PathMark> {
    let missing = paths.iter().find(|path| statvfs(*path).err() == Some(Errno::ENOENT))?;
    let is_empty = |directory: &&Path| directory.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    Some(missing.parent().filter(is_empty).map_or_else(|| PathMark::exists(missing), PathMark::has_entries))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use libactor::{Clock, Time};
    use protocol::conditions::LaunchFault;
    use tokio::sync::RwLock;

    use super::*;
    use crate::containers::steps::STEP_TIMEOUT;
    use crate::isolation::testing;

    #[tokio::test]
    async fn hanging_path_fails_only_its_own_launches_and_is_reported_until_it_answers() {
        let clock = Clock::manual(Time::default());
        let steps = PendingSteps::new(STEP_TIMEOUT, clock.clone());
        let spec = testing::spec("a", "cpus:1");
        let lookups = HostLookups {
            turns: &LookupTurns::default(),
            steps: &steps,
            spec: &spec,
            control: &Control::default(),
        };
        let step = ContainerStep::InspectHostPaths;
        let server = Arc::new(RwLock::new(()));
        let outage = server.write().await;
        for _ in 0..3 * MAX_THREADS_OF_OBJECT {
            let server = server.clone();
            let call = lookups.call(step, "/nfs", move || drop(server.blocking_read()));
            let (outcome, ()) = tokio::join!(call, async { clock.advance(STEP_TIMEOUT) });
            assert_eq!(outcome.unwrap_err().fault(), Some(LaunchFault::Overdue));
        }
        assert_eq!(Arc::strong_count(&server), 1 + MAX_THREADS_OF_OBJECT, "each thread has a reference");
        lookups.call(step, "/local", || ()).await.unwrap();
        steps.finish(&spec.container_id);
        clock.advance(10 * STEP_TIMEOUT);
        assert!(steps.overdue().unwrap().starts_with("the access to a mounted file system"));

        drop(outage);
        let mut places = Vec::new();
        for _ in 0..MAX_THREADS_OF_OBJECT {
            places.push(lookups.turns.of_objects.acquire((spec.team.clone(), "/nfs".to_owned())).await);
        }
        assert_eq!(steps.overdue(), None);
    }

    #[tokio::test]
    async fn missing_path_is_traced_to_its_first_missing_name_or_to_an_empty_mount_point() {
        let mount_point = tempfile::tempdir().unwrap();
        let home = mount_point.path().join("ann");
        let mut spec = testing::spec("a", "cpus:1");
        spec.user = None;
        spec.command_paths = vec![home.join("run/out.txt"), home.join("run")];
        let lookups = HostLookups {
            turns: &LookupTurns::default(),
            steps: &PendingSteps::new(STEP_TIMEOUT, Clock::manual(Time::default())),
            spec: &spec,
            control: &Control::default(),
        };
        assert_eq!(
            lookups.find_missing_path(None).await.unwrap(),
            Some(PathMark::has_entries(mount_point.path()))
        );
        std::fs::create_dir(mount_point.path().join("bob")).unwrap();
        assert_eq!(lookups.find_missing_path(None).await.unwrap(), Some(PathMark::exists(&home)));
        assert!(!lookups.inspect_paths().await.unwrap());
        std::fs::create_dir_all(home.join("run/out.txt")).unwrap();
        assert!(lookups.inspect_paths().await.unwrap());
        assert_eq!(lookups.find_missing_path(None).await.unwrap(), None);
    }
}
