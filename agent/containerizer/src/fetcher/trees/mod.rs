//! Unpacks the same uploads once for all containers of a team and a user.
//!
//! A *project* consists of the uploads at the start of a container's URIs. Its first container unpacks it in its sandbox,
//! because most projects run only once. The second one unpacks it into a *tree*, from which it and all later ones get copies.
//! When a container ends, its unchanged files become hard links to those of the other ended containers.
//!
//! Only the memory of the agent lists the trees. So no container gets a tree that a crash has left incomplete, and trees need
//! no sync.
//!
//! Jobs with sidecars share nothing. On XFS and Btrfs, the copies are reflinks, and take no space. When a container
//! ends, the agent *merges* its sandbox: it compares each file of the tree with the sandbox's copy, and replaces the
//! unchanged copies by hard links.
//!
//! A file that takes clearly more space than its original counts as changed. The agent does not merge a sandbox whose
//! cleanup has failed, because a process that has survived could write to a shared file. Without cgroups, the agent
//! may not detect such a process. The first sandbox is merged only when the next task ends, and retains its
//! modification time, which records the end of its run.
//!
//! A sandbox is thus an ordinary directory at every moment. Volumes, `fsync`, disk limits and the files API need no
//! knowledge of trees. An overlay on the tree would also save the copies of running tasks on ext4. But it must either
//! ignore `fsync` or sync the whole disk at the end of each task, it cannot hold the storage of a container engine,
//! and each reader on the host would have to merge two layers.
//!
//! No sandbox depends on its tree, so a tree is a cache. The agent retains idle trees up to `--fetcher_cache_size`,
//! removes them first when its disk gets full, and removes all trees when it starts. The size of a tree includes the
//! shared files, to which it has hard links. A task that outlives a restart of its agent therefore keeps its own
//! copy. The hard links never lead to the tree, so an edit in an ended sandbox reaches no later task.
//!
//! The disk ledger charges a running task with its copy, as without a tree. It charges the team once with the tree,
//! and once with the files that its ended sandboxes share.

mod tree;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use libactor::sync::lock;
use libactor::turns::Turns;
use linux::task_dir::TaskDir;
use protocol::upload::ChunkHash;
use protocol::{TeamName, Uri};

use super::fetch::{Fetch, FetchClient};
use super::message::FetchError;
use crate::host::account::PinnedAccount;
use crate::host::threads::on_thread;
use crate::host::{files, syscalls};
use crate::sandbox_gc::caches::{DiskCache, RoomTest};
use tree::{PREFIX, TreeDirectory, UploadTree};

/// Maximum number of projects that are listed although no container uses them. Not in Mesos.
const MAX_IDLE_PROJECTS: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ProjectKey {
    team: TeamName,
    /// Hash of the user, the URIs and their keys.
    digest: ChunkHash,
}

/// The action of the next container that finds no tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NextUse {
    /// It is the first one, and unpacks the project in its sandbox.
    #[default]
    First,
    UnpackTree,
    /// The last attempt has failed. Until one succeeds in its sandbox, containers do not wait for each other, or their
    /// timeouts would add up.
    AfterFailure,
    /// The project cannot have a tree.
    NeverShare,
}

#[derive(Debug, Default)]
struct CachedProject {
    /// Locked while the tree is unpacked.
    next_use: tokio::sync::Mutex<NextUse>,
    tree: Mutex<Option<Arc<UploadTree>>>,
    /// The last sandbox whose container has ended while there was no tree. It is merged together with the next one.
    unmerged: Mutex<Option<PathBuf>>,
}

impl CachedProject {
    fn tree(&self) -> Option<Arc<UploadTree>> {
        lock(&self.tree).clone()
    }
}

/// A container that has not ended.
struct ProjectUser {
    project: Arc<CachedProject>,
    client: FetchClient,
}

#[derive(Default)]
struct ProjectIndex {
    /// The least recently used project is the first.
    projects: Vec<(ProjectKey, Arc<CachedProject>)>,
    /// The users by their sandboxes.
    users: BTreeMap<PathBuf, ProjectUser>,
}

impl ProjectIndex {
    /// Returns the projects that no container uses, the least recently used one first.
    fn idle(&self) -> impl DoubleEndedIterator<Item = &Arc<CachedProject>> {
        self.projects.iter().map(|(_, project)| project).filter(|project| Arc::strong_count(project) == 1)
    }
}

/// The projects that this agent process has unpacked.
pub(super) struct TreeCache {
    directory: PathBuf,
    /// Maximum size of the trees that no container uses, in bytes. Zero disables all trees.
    capacity_bytes: u64,
    index: Mutex<ProjectIndex>,
}

impl std::fmt::Debug for TreeCache {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TreeCache").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// The part of a request that has already been fetched.
#[derive(Default)]
pub(super) struct FetchedPart {
    /// Number of URIs, from the first one on.
    pub(super) uris: usize,
    pub(super) bytes: u64,
}

impl TreeCache {
    /// Removes the trees of previous agent processes from the directory of the fetcher's cache. May block.
    pub(super) fn open(directory: PathBuf, work_dir: &Path, capacity_bytes: u64) -> io::Result<Self> {
        for name in files::names(&directory)?.iter().filter(|name| name.starts_with(PREFIX)) {
            files::remove(&directory.join(name))?;
        }
        // Hard links cannot cross mounts. Each tree would then only be a further copy.
        let mount_of = |path| syscalls::mount_id(TaskDir::open_trusted(path)?.as_fd());
        let can_link =
            mount_of(&directory).is_ok_and(|own| mount_of(work_dir).is_ok_and(|other| own == other));
        Ok(Self {
            directory,
            capacity_bytes: if can_link { capacity_bytes } else { 0 },
            index: Mutex::default(),
        })
    }

    fn add_user(&self, key: ProjectKey, sandbox: PathBuf, client: FetchClient) -> Arc<CachedProject> {
        let mut index = lock(&self.index);
        let position = index.projects.iter().position(|(other, _)| *other == key);
        let project = position.map_or_else(Arc::default, |position| index.projects.remove(position).1);
        index.projects.push((key, project.clone()));
        index.users.insert(sandbox, ProjectUser { project: project.clone(), client });
        project
    }

    /// Lets an ended container share its unchanged files. It takes a turn, so that merges keep up with the launches.
    pub(super) fn finish_run(
        self: &Arc<Self>,
        sandbox: PathBuf,
        may_merge: bool,
        turns: &Turns<FetchClient>,
    ) {
        let Some(ProjectUser { project, client }) = lock(&self.index).users.remove(&sandbox) else { return };
        if !may_merge {
            drop(project);
            self.trim();
            return;
        }
        let cache = self.clone();
        let turns = turns.clone();
        libactor::task::spawn(async move {
            if let Some(tree) = project.tree() {
                let _turn = turns.acquire(client).await;
                let earlier = lock(&project.unmerged).take();
                if let Some(earlier) = earlier {
                    run_merge(tree.clone(), earlier, UploadTree::merge_earlier).await;
                }
                run_merge(tree, sandbox, UploadTree::merge).await;
            } else {
                *lock(&project.unmerged) = Some(sandbox);
            }
            drop(project);
            cache.trim();
        });
    }

    /// Forgets the idle projects beyond the limits. Their trees are removed in the background.
    fn trim(&self) {
        let mut index = lock(&self.index);
        let mut idle_projects = 0;
        let mut idle_bytes = 0;
        for position in (0..index.projects.len()).rev() {
            let (_, project) = &index.projects[position];
            if Arc::strong_count(project) > 1 {
                continue;
            }
            let bytes = project.tree().map_or(0, |tree| tree.retained_bytes());
            if idle_projects == MAX_IDLE_PROJECTS || idle_bytes + bytes > self.capacity_bytes {
                index.projects.remove(position);
            } else {
                idle_projects += 1;
                idle_bytes += bytes;
            }
        }
    }
}

impl DiskCache for TreeCache {
    fn directory(&self) -> &Path {
        &self.directory
    }

    fn unused(&self) -> io::Result<Vec<PathBuf>> {
        // The removal of the shared files frees nothing while a sandbox has them.
        let index = lock(&self.index);
        Ok(index.idle().filter_map(|project| project.tree()).map(|tree| tree.directory.files()).collect())
    }

    fn evict(&self, is_enough: RoomTest) -> io::Result<bool> {
        let mut has_removed = false;
        while !is_enough() {
            let oldest = lock(&self.index).idle().find_map(|project| lock(&project.tree).take());
            let Some(tree) = oldest else { break };
            discard(tree)?;
            has_removed = true;
        }
        Ok(has_removed)
    }
}

async fn run_merge(tree: Arc<UploadTree>, sandbox: PathBuf, merge: fn(&UploadTree, &Path) -> io::Result<()>) {
    let path = sandbox.clone();
    if let Err(error) = on_thread(move || merge(&tree, &path)).await {
        tracing::warn!(sandbox = %sandbox.display(), %error, "cannot share the unchanged files of a sandbox");
    }
}

/// Removes a tree on the calling thread, or leaves that to the last thread that reads it.
fn discard(tree: Arc<UploadTree>) -> io::Result<()> {
    Arc::into_inner(tree).map_or(Ok(()), |tree| tree.directory.remove())
}

impl Fetch {
    /// Fetches the project, if the container can share it. Later uploads are not shared, because they replace the files
    /// of earlier URIs.
    pub(super) async fn fetch_project(&self, max_bytes: u64) -> Result<FetchedPart, FetchError> {
        let count =
            self.request.uris.iter().take_while(|uri| ChunkHash::in_uri(&uri.value).is_some()).count();
        let uris = &self.request.uris[..count];
        if uris.is_empty() || !self.request.shares_project || self.trees.capacity_bytes == 0 {
            return Ok(FetchedPart::default());
        }
        let key = self.project_key(uris).map_err(|error| FetchError::new(&uris[0], error))?;
        let project = self.trees.add_user(key, self.request.sandbox.clone(), self.client());
        let tree = self.find_tree(&project, uris, max_bytes).await?;
        // If the tree is too large for this container, the fetcher process reports that.
        if let Some(tree) = tree.filter(|tree| tree.bytes <= max_bytes) {
            let bytes = tree.bytes;
            match self.copy_tree(&project, tree).await {
                Ok(()) => return Ok(FetchedPart { uris: count, bytes }),
                Err(error) => tracing::warn!(%error, "cannot copy an unpacked project; unpacking it again"),
            }
        }
        let bytes = self.fetch_into(&self.request.sandbox, uris, max_bytes).await?;
        // A lock means that another container is unpacking the tree.
        if let Ok(mut next_use) = project.next_use.try_lock()
            && *next_use == NextUse::AfterFailure
        {
            *next_use = NextUse::UnpackTree;
        }
        Ok(FetchedPart { uris: count, bytes })
    }

    /// Returns the tree of a project, after unpacking it if that is due.
    async fn find_tree(
        &self,
        project: &CachedProject,
        uris: &[Uri],
        max_bytes: u64,
    ) -> Result<Option<Arc<UploadTree>>, FetchError> {
        let mut next_use = project.next_use.lock().await;
        if let Some(tree) = project.tree() {
            return Ok(Some(tree));
        }
        match *next_use {
            NextUse::NeverShare | NextUse::AfterFailure => return Ok(None),
            NextUse::First => {
                *next_use = NextUse::UnpackTree;
                return Ok(None);
            }
            NextUse::UnpackTree => *next_use = NextUse::AfterFailure,
        }
        let cache_dir = self.trees.directory.clone();
        let team = self.request.team.clone();
        let directory = match on_thread(move || TreeDirectory::create(&cache_dir, &team)).await {
            Ok(directory) => directory,
            Err(error) => {
                tracing::warn!(%error, "cannot create the directory for an unpacked project");
                return Ok(None);
            }
        };
        let bytes = self.fetch_into(&directory.files(), uris, max_bytes).await?;
        match on_thread(move || UploadTree::inspect(directory, bytes)).await {
            Ok(tree) => {
                *lock(&project.tree) = Some(Arc::new(tree));
                *next_use = NextUse::UnpackTree;
            }
            Err(error) => {
                tracing::info!(%error, "tasks cannot share a project");
                *next_use = NextUse::NeverShare;
            }
        }
        Ok(project.tree())
    }

    /// Copies a tree into the sandbox. If that fails, the tree is removed, because it may be damaged or take the needed space.
    async fn copy_tree(&self, project: &Arc<CachedProject>, tree: Arc<UploadTree>) -> io::Result<()> {
        let _turn = self.turns.acquire(self.client()).await;
        let waiting = Arc::new(());
        let waiter = Arc::downgrade(&waiting);
        let project = project.clone();
        let sandbox = self.request.sandbox.clone();
        let copy = move || {
            let is_wanted = || waiter.strong_count() > 0;
            let copied = tree.copy_to(&sandbox, &is_wanted);
            if copied.is_err() && is_wanted() {
                lock(&project.tree).take_if(|listed| Arc::ptr_eq(listed, &tree));
                discard(tree)?;
            }
            copied
        };
        on_thread(copy).await
    }

    fn project_key(&self, uris: &[Uri]) -> io::Result<ProjectKey> {
        let user = self.request.user.as_deref();
        let account = user.and_then(PinnedAccount::current).and_then(|pinned| pinned.account());
        let ids = account.map(|account| account.numbers());
        // A container that lacks the key of an upload must not get the files from another one.
        let keys = Vec::from_iter(
            uris.iter().map(|uri| self.request.variables.upload_key(ChunkHash::in_uri(&uri.value)?)),
        );
        let uris = Vec::from_iter(
            uris.iter().map(|uri| (&uri.value, &uri.output_file, uri.executable, uri.extract)),
        );
        let identity = serde_json::to_vec(&(user, ids, uris, keys))?;
        Ok(ProjectKey { team: self.request.team.clone(), digest: ChunkHash::of(&identity) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add_tree(cache: &TreeCache, name: &str, bytes: u64) -> PathBuf {
        let team = TeamName::personal("ann");
        let key = ProjectKey { team: team.clone(), digest: ChunkHash::of(name.as_bytes()) };
        let tree =
            UploadTree::inspect(TreeDirectory::create(&cache.directory, &team).unwrap(), bytes).unwrap();
        let files = tree.directory.files();
        *lock(&cache.add_user(key, name.into(), FetchClient::Team(team)).tree) = Some(Arc::new(tree));
        files
    }

    #[test]
    fn only_idle_trees_are_trimmed_and_evicted_and_a_restart_removes_all() {
        let directory = tempfile::tempdir().unwrap();
        let open = || TreeCache::open(directory.path().to_owned(), directory.path(), 100).unwrap();
        let cache = open();
        let [running, _, recent] = ["running", "old", "recent"].map(|name| add_tree(&cache, name, 60));
        lock(&cache.index).users.retain(|sandbox, _| sandbox == Path::new("running"));
        cache.trim();
        assert_eq!(cache.unused().unwrap(), std::slice::from_ref(&recent));
        assert!(cache.evict(Arc::new(|| false)).unwrap());
        assert!(running.exists() && !recent.exists());
        open();
        assert!(!running.exists());
    }
}
