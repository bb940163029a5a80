//! Measures what each team has on the disk of the work directory.
#![expect(
    clippy::disallowed_methods,
    reason = "only the agent and the kernel write above the measured trees"
)]

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use linux::task_dir::{TaskDir, TreeUsage};
use protocol::{ContainerId, TeamName};

use super::balance::DiskBalance;
use crate::host::disk_label::DiskLabel;
use crate::host::disk_space::Shortage;
use crate::host::os::DiskSpace;
use crate::host::shared_files::SharedFiles;
use crate::host::{files, sandbox_end, volumes};
use crate::plan::layout::executor_directories;

/// Containers that exceed their request by less are no culprits, in bytes. Not in Mesos.
const MIN_EXCESS_BYTES: u64 = 1 << 20;
/// The same for inodes: a hundredth of those of the disk, but at least this number. Not in Mesos.
const MIN_EXCESS_INODES: u64 = 64;

/// An amount of both resources of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskAmount {
    pub bytes: u64,
    pub inodes: u64,
}

impl DiskAmount {
    pub fn of(self, shortage: Shortage) -> u64 {
        match shortage {
            Shortage::Bytes => self.bytes,
            Shortage::Inodes => self.inodes,
        }
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            inodes: self.inodes.saturating_add(other.inodes),
        }
    }

    pub(super) fn beyond(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(other.bytes),
            inodes: self.inodes.saturating_sub(other.inodes),
        }
    }
}

/// The size of a directory that no longer changes.
pub struct FixedSize {
    amount: DiskAmount,
    /// The part of `amount` that other sandboxes have too.
    shared: DiskAmount,
    /// A run that starts during a survey looks completed. Its real end sets this time of its sandbox.
    modified: SystemTime,
}

impl FixedSize {
    /// Returns the amount that the removal of the directory frees at least.
    pub(super) fn unshared(&self) -> DiskAmount {
        self.amount.beyond(self.shared)
    }
}

/// The users of the disk that its files do not name.
#[derive(Debug, Default)]
pub struct DiskUsers {
    pub work_dir: PathBuf,
    /// The directory of the fetcher's cache.
    pub cache_dir: Option<PathBuf>,
    pub containers: Vec<ContainerFiles>,
    /// The layers of the images that each team has pulled or uses.
    pub layers: BTreeMap<TeamName, BTreeSet<PathBuf>>,
    /// The files with the downloads of layers, including those that an earlier pull has left.
    pub downloads: Vec<(TeamName, PathBuf)>,
    /// The amounts that the running pulls have written besides those files.
    pub pulls: Vec<(TeamName, DiskAmount)>,
}

/// An outermost container that is starting or running, together with the containers in it.
#[derive(Debug)]
pub struct ContainerFiles {
    pub container_id: ContainerId,
    pub team: TeamName,
    pub requested_bytes: u64,
    pub sandbox: PathBuf,
    /// The directories with the changes to its images.
    pub changes: Vec<PathBuf>,
    pub layers: Vec<PathBuf>,
    /// The volumes to which it can write.
    pub volumes: Vec<PathBuf>,
    pub processes: Vec<i32>,
}

/// A container that uses more of the disk than it has requested. The amounts are bytes or inodes.
#[derive(Debug)]
pub struct Culprit {
    pub container_id: ContainerId,
    pub team: TeamName,
    pub used: u64,
    excess: u64,
}

struct MeasuredContainer {
    container_id: ContainerId,
    team: TeamName,
    used: DiskAmount,
    excess: DiskAmount,
}

/// The result of one measurement.
pub struct DiskSurvey {
    capacity: DiskAmount,
    pub(super) excess: BTreeMap<TeamName, DiskAmount>,
    /// The use of each team that the requests of its containers cover.
    pub(super) covered: BTreeMap<TeamName, DiskAmount>,
    containers: Vec<MeasuredContainer>,
}

impl DiskSurvey {
    /// Measures the disk. `fixed_sizes` spares later surveys the directories that no longer change. May take long.
    pub fn take(users: &DiskUsers, space: DiskSpace, fixed_sizes: &mut BTreeMap<PathBuf, FixedSize>) -> Self {
        let capacity = DiskAmount { bytes: space.bytes.total, inodes: space.inodes.total };
        let device = fs::metadata(&users.work_dir).map(|about| about.dev()).ok();
        let mut scale = Scale {
            capacity,
            device,
            earlier: std::mem::take(fixed_sizes),
            fixed_sizes,
            measured: DiskAmount::default(),
            incomplete_trees: 0,
            surcharge: DiskAmount::default(),
        };
        let survey = Self::take_with(users, &mut scale);
        let Some(trees) = NonZeroU64::new(scale.incomplete_trees) else { return survey };
        // A task could hide its files in deep directories, so such trees share the space that nothing else explains.
        let free = DiskAmount { bytes: space.bytes.free, inodes: space.inodes.free };
        let unexplained = capacity.beyond(free).beyond(scale.measured);
        scale.surcharge = DiskAmount { bytes: unexplained.bytes / trees, inodes: unexplained.inodes / trees };
        Self::take_with(users, &mut scale)
    }

    fn take_with(users: &DiskUsers, scale: &mut Scale<'_>) -> Self {
        let mut survey = Self {
            capacity: scale.capacity,
            excess: BTreeMap::new(),
            covered: BTreeMap::new(),
            containers: Vec::new(),
        };
        let mut excess_of_volumes = BTreeMap::new();
        for path in volumes::directories_in(&users.work_dir).chain(cached_files(users)) {
            let Some(DiskLabel { team, requested_bytes }) = DiskLabel::read(&path) else { continue };
            let excess = scale.weigh(&path).beyond(scale.allowance(requested_bytes));
            survey.charge(&team, excess);
            excess_of_volumes.insert(path, excess);
        }
        let mut charged_layers = BTreeSet::new();
        for container in &users.containers {
            let ContainerFiles { container_id, team, .. } = container;
            let SandboxSize { own, of_ended } = scale.weigh_sandbox(&container.sandbox);
            survey.charge(team, of_ended);
            let mut used = own.plus(scale.weigh_deleted_files(&container.processes));
            used = container.changes.iter().fold(used, |sum, path| sum.plus(scale.weigh(path)));
            let new_layers = container.layers.iter().filter(|layer| charged_layers.insert((team, *layer)));
            used = new_layers.fold(used, |sum, layer| sum.plus(scale.weigh_fixed(layer)));
            let excess = used.beyond(scale.allowance(container.requested_bytes));
            survey.charge(team, excess);
            let covered = survey.covered.entry(team.clone()).or_default();
            *covered = covered.plus(used.beyond(excess));
            let volumes = container.volumes.iter().filter_map(|path| excess_of_volumes.get(path).copied());
            let in_volumes = volumes.fold(DiskAmount::default(), DiskAmount::plus);
            survey.containers.push(MeasuredContainer {
                container_id: container_id.clone(),
                team: team.clone(),
                used: used.plus(in_volumes),
                excess: excess.plus(in_volumes),
            });
        }
        for (team, layers) in &users.layers {
            for layer in layers.iter().filter(|layer| !charged_layers.contains(&(team, *layer))) {
                survey.charge(team, scale.weigh_fixed(layer));
            }
        }
        for (team, download) in &users.downloads {
            survey.charge(team, scale.weigh(download));
        }
        for (team, written) in &users.pulls {
            survey.charge(team, scale.count(*written));
        }
        survey.charge_completed_runs(users, scale, |path| excess_of_volumes.contains_key(path));
        survey
    }

    /// Charges the sandboxes of completed runs. The files that several of them share count once, and not at all if
    /// they have been charged with their tree in the fetcher's cache.
    fn charge_completed_runs(
        &mut self,
        users: &DiskUsers,
        scale: &mut Scale<'_>,
        is_charged: impl Fn(&Path) -> bool,
    ) {
        let running = BTreeSet::from_iter(users.containers.iter().map(|container| &container.sandbox));
        let runs =
            executor_directories(&users.work_dir).flat_map(|one| files::directories(&one.join("runs")));
        let mut uncharged_of_groups = BTreeMap::new();
        for sandbox in runs.filter(|sandbox| !running.contains(sandbox)) {
            let team = DiskLabel::read(&sandbox).unwrap_or_default().team;
            let mut amount = scale.weigh_fixed(&sandbox);
            if let Some(files) = TaskDir::open(&sandbox).ok().and_then(|sandbox| SharedFiles::read(&sandbox))
            {
                let shared = DiskAmount { bytes: files.bytes, inodes: files.inodes };
                let tree =
                    users.cache_dir.as_ref().zip(files.tree_name()).map(|(cache, name)| cache.join(name));
                let whole = if tree.is_some_and(|tree| is_charged(&tree)) {
                    DiskAmount::default()
                } else {
                    DiskAmount { bytes: files.group_bytes, inodes: files.group_inodes }
                };
                let uncharged = uncharged_of_groups.entry((team.clone(), files.group)).or_insert(whole);
                let repeated = shared.beyond(*uncharged);
                *uncharged = uncharged.beyond(shared);
                amount = amount.beyond(repeated);
                scale.measured = scale.measured.beyond(repeated);
                if let Some(size) = scale.fixed_sizes.get_mut(&sandbox) {
                    size.shared = shared;
                }
            }
            self.charge(&team, amount);
        }
    }

    fn charge(&mut self, team: &TeamName, amount: DiskAmount) {
        let excess = self.excess.entry(team.clone()).or_default();
        *excess = excess.plus(amount);
    }

    pub fn balance(&self, shortage: Shortage) -> DiskBalance {
        let excess = self.excess.iter().map(|(team, excess)| (team.clone(), excess.of(shortage))).collect();
        DiskBalance { excess, growing: BTreeSet::new(), capacity: self.capacity.of(shortage) }
    }

    /// Returns the containers that exceed their requests, the largest first.
    pub fn culprits(&self, shortage: Shortage) -> Vec<Culprit> {
        let least =
            DiskAmount { bytes: MIN_EXCESS_BYTES, inodes: MIN_EXCESS_INODES.max(self.capacity.inodes / 100) };
        let exceeding = self.containers.iter().filter(|one| one.excess.of(shortage) >= least.of(shortage));
        let mut culprits = Vec::from_iter(exceeding.map(|one| Culprit {
            container_id: one.container_id.clone(),
            team: one.team.clone(),
            used: one.used.of(shortage),
            excess: one.excess.of(shortage),
        }));
        culprits.sort_by_key(|culprit| Reverse(culprit.excess));
        culprits
    }
}

fn cached_files(users: &DiskUsers) -> impl Iterator<Item = PathBuf> {
    let entries = users.cache_dir.iter().flat_map(fs::read_dir).flatten();
    entries.flatten().map(|entry| entry.path())
}

/// The size of the sandbox of a running container.
#[derive(Default)]
struct SandboxSize {
    own: DiskAmount,
    /// The sandboxes of its nested containers that have ended.
    of_ended: DiskAmount,
}

/// Measures files on one disk.
struct Scale<'a> {
    capacity: DiskAmount,
    device: Option<u64>,
    /// The fixed sizes of the previous survey. Those that this survey does not need are dropped with it.
    earlier: BTreeMap<PathBuf, FixedSize>,
    fixed_sizes: &'a mut BTreeMap<PathBuf, FixedSize>,
    /// The sum of all measurements.
    measured: DiskAmount,
    /// Number of the trees that were too deep to be measured completely.
    incomplete_trees: u64,
    /// The amount that is added to each such tree.
    surcharge: DiskAmount,
}

impl Scale<'_> {
    fn allowance(&self, requested_bytes: u64) -> DiskAmount {
        let inodes = u128::from(requested_bytes) * u128::from(self.capacity.inodes);
        let inodes = inodes / u128::from(self.capacity.bytes.max(1));
        DiskAmount { bytes: requested_bytes, inodes: u64::try_from(inodes).unwrap_or(u64::MAX) }
    }

    fn count(&mut self, amount: DiskAmount) -> DiskAmount {
        self.measured = self.measured.plus(amount);
        amount
    }

    /// Returns the status of a file, unless it is missing or on another disk.
    fn status(&self, path: &Path) -> Option<fs::Metadata> {
        fs::symlink_metadata(path).ok().filter(|about| Some(about.dev()) == self.device)
    }

    /// Measures a file or a tree. One that is missing or on another disk has no size.
    fn weigh(&mut self, path: &Path) -> DiskAmount {
        match self.status(path) {
            None => DiskAmount::default(),
            Some(about) if about.is_dir() => {
                self.count_tree(path, TaskDir::open(path).and_then(|tree| measure_all(&tree)))
            }
            Some(about) => self.count(size_of_file(&about)),
        }
    }

    fn weigh_sandbox(&mut self, path: &Path) -> SandboxSize {
        if self.status(path).is_none() {
            return SandboxSize::default();
        }
        let ended = RefCell::new(Vec::new());
        let set_aside = |directory: &TaskDir| {
            let has_ended = sandbox_end::read(directory).is_some();
            if has_ended {
                ended.borrow_mut().push(measure_all(directory));
            }
            has_ended
        };
        let own = TaskDir::open(path).and_then(|tree| tree.measure(&set_aside, &mut || true));
        let ended = ended.into_inner().into_iter().map(|usage| self.count_tree(path, usage));
        let of_ended = ended.fold(DiskAmount::default(), DiskAmount::plus);
        SandboxSize { own: self.count_tree(path, own), of_ended }
    }

    fn count_tree(&mut self, path: &Path, usage: io::Result<TreeUsage>) -> DiskAmount {
        match usage {
            Ok(TreeUsage { bytes, inodes, incomplete }) => {
                let amount = self.count(DiskAmount { bytes, inodes });
                self.incomplete_trees += u64::from(incomplete);
                if incomplete { amount.plus(self.surcharge) } else { amount }
            }
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(path = %path.display(), %error, "cannot measure the disk usage of a directory");
                }
                DiskAmount::default()
            }
        }
    }

    fn weigh_fixed(&mut self, path: &Path) -> DiskAmount {
        let Ok(modified) = fs::symlink_metadata(path).and_then(|about| about.modified()) else {
            return DiskAmount::default();
        };
        let is_current = |size: &&FixedSize| size.modified == modified;
        // Teams share layers, which take their space only once.
        if let Some(size) = self.fixed_sizes.get(path).filter(is_current) {
            return size.amount;
        }
        let incomplete_trees = self.incomplete_trees;
        let amount = match self.earlier.get(path).filter(is_current) {
            Some(size) => self.count(size.amount),
            None => self.weigh(path),
        };
        // The surcharge differs between surveys.
        if self.incomplete_trees == incomplete_trees {
            self.fixed_sizes
                .insert(path.to_owned(), FixedSize { amount, shared: DiskAmount::default(), modified });
        }
        amount
    }

    /// Measures the files that processes have deleted, but still have open or mapped. No directory lists them.
    fn weigh_deleted_files(&mut self, processes: &[i32]) -> DiskAmount {
        let lists =
            processes.iter().flat_map(|pid| ["fd", "map_files"].map(|list| format!("/proc/{pid}/{list}")));
        // Processes exit, and close their files, at any moment.
        let links = lists.flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
        let mut sizes = BTreeMap::new();
        for link in links.filter(|link| is_deleted(link)) {
            let Ok(about) = fs::metadata(&link) else { continue };
            // An overlay has a device of its own, but reports the capacity of the disk with its changes.
            let is_in_overlay =
                || DiskSpace::at(&link).is_ok_and(|disk| disk.bytes.total == self.capacity.bytes);
            if about.is_file() && (Some(about.dev()) == self.device || is_in_overlay()) {
                sizes.insert((about.dev(), about.ino()), size_of_file(&about));
            }
        }
        self.count(sizes.into_values().fold(DiskAmount::default(), DiskAmount::plus))
    }
}

pub(crate) fn measure_all(tree: &TaskDir) -> io::Result<TreeUsage> {
    tree.measure(&|_| false, &mut || true)
}

fn is_deleted(link: &Path) -> bool {
    // The path of a very deep file cannot be read.
    let is_marked =
        fs::read_link(link).map_or(true, |path| path.as_os_str().as_encoded_bytes().ends_with(b" (deleted)"));
    is_marked && fs::metadata(link).is_ok_and(|about| about.nlink() == 0)
}

pub(crate) fn size_of_file(about: &fs::Metadata) -> DiskAmount {
    DiskAmount { bytes: about.blocks().saturating_mul(512), inodes: 1 }
}
