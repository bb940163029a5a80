//! Charges everything on the disk of the work directory to its team.
//!
//! | what | charged to | covered by |
//! |---|---|---|
//! | sandbox of a container, its changes to its image, deleted files that it has open | its team | its `disk` |
//! | layers of images, and pulls in progress | each team that has pulled or uses them | the `disk` of a container that uses them |
//! | sandbox of a completed run or of an ended nested container, cached download, unpacked project | its team | nothing |
//! | volume | the team that has used it last | its size |
//!
//! The rest is a team's *excess*. A request for a share of the disk's bytes also covers that share of its inodes. The
//! team `default` is charged only for its sandboxes and changes, as on an agent without teams.
//!
//! `survey` measures the disk, and `balance` decides who pays. A measurement reads every file's status, so it happens only
//! when somebody is about to pay.

pub mod balance;
pub mod survey;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use libactor::sync::lock;
use libactor::{Clock, Time};
use protocol::TeamName;

use crate::host::disk_space::Shortage;
use crate::host::os::DiskSpace;
use balance::DiskBalance;
use survey::{Culprit, DiskAmount, DiskSurvey, DiskUsers, FixedSize};

/// A survey stays valid for this multiple of its duration, which limits surveys to a twentieth of a core. Not in Mesos.
const VALIDITY_FACTOR: u32 = 20;
/// A survey is outdated when the disk has filled by this share, in millionths. Not in Mesos.
const OUTDATING_MILLIONTHS: u64 = 10_000;
/// A team is not spared if it has grown by one part in this many of a tight disk. Not in Mesos.
const GROWTH_DIVISOR: u64 = 40;

/// Time for which a team is still charged with an excess that has disappeared. The kernel frees the files of a killed
/// container only after its processes are gone, and a task could delete its files just before each survey. Not in Mesos.
const PEAK_RETENTION: Duration = Duration::from_secs(10);

/// Lists the present users of the disk. May block.
type UserList = Box<dyn Fn() -> io::Result<DiskUsers> + Send + Sync>;

/// The teams' use of the disk. All methods may block, except [`Self::note_team`] and [`Self::has_teams`].
#[derive(Default)]
pub struct DiskLedger {
    users: OnceLock<UserList>,
    has_teams: AtomicBool,
    books: Mutex<Books>,
}

#[derive(Default)]
struct Books {
    latest: Option<DatedSurvey>,
    /// Sizes of the directories that no longer change: layers, and the sandboxes of completed runs.
    fixed_sizes: BTreeMap<PathBuf, FixedSize>,
    /// The surveys within [`PEAK_RETENTION`].
    recent: Vec<RecentExcess>,
    baseline: Option<Baseline>,
}

/// The use of each team when the disk became tight.
struct Baseline {
    excess: BTreeMap<TeamName, DiskAmount>,
    covered: BTreeMap<TeamName, DiskAmount>,
}

impl Baseline {
    /// Returns the new excess of a team. Files that only lose their cover, because their task ends, take no further space.
    fn growth(&self, team: &TeamName, survey: &DiskSurvey) -> DiskAmount {
        let of_team =
            |amounts: &BTreeMap<TeamName, DiskAmount>| amounts.get(team).copied().unwrap_or_default();
        let uncovered = of_team(&self.covered).beyond(of_team(&survey.covered));
        of_team(&survey.excess).beyond(of_team(&self.excess)).beyond(uncovered)
    }
}

struct RecentExcess {
    excess: BTreeMap<TeamName, DiskAmount>,
    expires: Time,
}

struct DatedSurvey {
    survey: DiskSurvey,
    expires: Time,
    used_millionths: u64,
}

impl DiskLedger {
    /// Names the source of the containers and images. Only the first call has an effect.
    pub fn connect(&self, users: impl Fn() -> io::Result<DiskUsers> + Send + Sync + 'static) {
        self.users.get_or_init(|| Box::new(users));
    }

    /// Notes that a team uses this agent.
    pub fn note_team(&self, team: &TeamName) {
        self.has_teams.fetch_or(!team.is_default(), Ordering::Relaxed);
    }

    /// Reports whether a team other than `default` uses this agent.
    pub fn has_teams(&self) -> bool {
        self.has_teams.load(Ordering::Relaxed)
    }

    /// Returns the balance of the scarcer resource. Without teams, it is empty and spares nobody.
    pub fn balance(&self, work_dir: &Path) -> io::Result<DiskBalance> {
        if !self.has_teams() {
            return Ok(DiskBalance::default());
        }
        let space = DiskSpace::at(work_dir)?;
        Ok(self.assess(space, space.scarcer())?.0)
    }

    /// Returns the balance of a resource, and the container that `choose` picks from those that exceed their requests.
    /// Only a new survey names a container, because it may have deleted its files since the latest one.
    pub fn find_culprit(
        &self,
        space: DiskSpace,
        shortage: Shortage,
        choose: impl Fn(&DiskBalance, Vec<Culprit>) -> Option<Culprit>,
    ) -> io::Result<(DiskBalance, Option<Culprit>)> {
        let (balance, culprits) = self.assess(space, shortage)?;
        if choose(&balance, culprits).is_none() {
            return Ok((balance, None));
        }
        self.outdate();
        let (balance, culprits) = self.assess(space, shortage)?;
        let culprit = choose(&balance, culprits);
        Ok((balance, culprit))
    }

    /// Returns the balance of a resource, and the containers that exceed their requests, the largest first.
    fn assess(&self, space: DiskSpace, shortage: Shortage) -> io::Result<(DiskBalance, Vec<Culprit>)> {
        let mut books = lock(&self.books);
        let Books { latest, fixed_sizes, recent, baseline } = &mut *books;
        let clock = Clock::real();
        let start = clock.now();
        let used_millionths = space.used_millionths();
        latest.take_if(|old| {
            start >= old.expires || used_millionths > old.used_millionths + OUTDATING_MILLIONTHS
        });
        let dated = match latest {
            Some(valid) => valid,
            None => {
                let users = self.users.get().ok_or(io::ErrorKind::NotConnected)?()?;
                let mut survey = DiskSurvey::take(&users, space, fixed_sizes);
                raise_to_peaks(&mut survey.excess, recent, start, clock.now());
                let expires = clock.now() + clock.now().since(start) * VALIDITY_FACTOR;
                latest.insert(DatedSurvey { survey, expires, used_millionths })
            }
        };
        let mut balance = dated.survey.balance(shortage);
        if let Some(baseline) = baseline {
            let growth = |team: &TeamName| baseline.growth(team, &dated.survey).of(shortage);
            let growing =
                balance.excess.keys().filter(|team| growth(team) > balance.capacity / GROWTH_DIVISOR);
            balance.growing = growing.cloned().collect();
        }
        Ok((balance, dated.survey.culprits(shortage)))
    }

    /// Starts to count growth from the latest survey on, unless that has begun before.
    pub fn start_counting_growth(&self) {
        let mut books = lock(&self.books);
        if books.baseline.is_none() {
            books.baseline = books.latest.as_ref().map(|DatedSurvey { survey, .. }| Baseline {
                excess: survey.excess.clone(),
                covered: survey.covered.clone(),
            });
        }
    }

    pub fn stop_counting_growth(&self) {
        lock(&self.books).baseline = None;
    }

    /// Credits a team with a sandbox that was removed.
    pub(crate) fn credit(&self, team: &TeamName, sandbox: &Path) {
        let mut books = lock(&self.books);
        let Some(size) = books.fixed_sizes.remove(sandbox) else {
            // Its container was running during the latest survey.
            books.latest = None;
            return;
        };
        let Books { latest, recent, .. } = &mut *books;
        let surveyed = latest.as_mut().and_then(|dated| dated.survey.excess.get_mut(team));
        for excess in
            surveyed.into_iter().chain(recent.iter_mut().filter_map(|survey| survey.excess.get_mut(team)))
        {
            *excess = excess.beyond(size.unshared());
        }
    }

    /// Discards the latest survey, because its containers or images have changed.
    pub fn outdate(&self) {
        lock(&self.books).latest = None;
    }
}

/// Raises the excess of each team to the highest one in the recent surveys, and adds this survey to those.
fn raise_to_peaks(
    excess: &mut BTreeMap<TeamName, DiskAmount>,
    recent: &mut Vec<RecentExcess>,
    start: Time,
    end: Time,
) {
    recent.retain(|earlier| start < earlier.expires);
    recent.push(RecentExcess { excess: excess.clone(), expires: end + PEAK_RETENTION });
    for (team, earlier) in recent.iter().flat_map(|survey| &survey.excess) {
        let amount = excess.entry(team.clone()).or_default();
        *amount = amount.plus(earlier.beyond(*amount));
    }
}

impl fmt::Debug for DiskLedger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiskLedger").field("has_teams", &self.has_teams).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use linux::task_dir::{MAX_OPEN_DEPTH, MAX_QUEUED_DIRECTORIES, TaskDir};
    use tempfile::TempDir;

    use super::survey::ContainerFiles;
    use super::*;
    use crate::host::disk_label::DiskLabel;
    use crate::host::os::Capacity;
    use crate::host::sandbox_end;
    use crate::host::shared_files::SharedFiles;

    const MB: u64 = 1 << 20;
    const SPACE: DiskSpace = DiskSpace {
        bytes: Capacity { free: 60 * MB, total: 100 * MB },
        inodes: Capacity { free: 0, total: 0 },
    };

    /// A work directory on which the teams `a` and `b` each run a container with a `disk` of 4 MB.
    struct TestDisk {
        work_dir: TempDir,
        running: Arc<Mutex<Vec<&'static str>>>,
        ledger: DiskLedger,
    }

    fn sandbox(work_dir: &Path, team: &str) -> PathBuf {
        work_dir.join("slaves/s/frameworks/f/executors/e/runs").join(team)
    }

    impl TestDisk {
        fn new() -> Self {
            let work_dir = tempfile::tempdir().unwrap();
            let running = Arc::new(Mutex::new(vec!["a", "b"]));
            for team in ["a", "b"] {
                fs::create_dir_all(sandbox(work_dir.path(), team)).unwrap();
                DiskLabel::of_team(&TeamName::personal(team)).write(&sandbox(work_dir.path(), team)).unwrap();
            }
            let ledger = DiskLedger::default();
            let path = work_dir.path().to_owned();
            let teams = running.clone();
            ledger.connect(move || {
                let describe = |team: &&str| ContainerFiles {
                    container_id: (*team).into(),
                    team: TeamName::personal(team),
                    requested_bytes: 4 * MB,
                    sandbox: sandbox(&path, team),
                    changes: Vec::new(),
                    layers: Vec::new(),
                    volumes: Vec::new(),
                    processes: Vec::new(),
                };
                let containers = lock(&teams).iter().map(describe).collect();
                let cache_dir = Some(path.join("fetch"));
                Ok(DiskUsers { work_dir: path.clone(), cache_dir, containers, ..DiskUsers::default() })
            });
            Self { work_dir, running, ledger }
        }

        fn write(&self, name: &str, megabytes: usize) {
            let path = sandbox(self.work_dir.path(), name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, vec![1; megabytes << 20]).unwrap();
        }

        fn measure(&self) -> (DiskBalance, Vec<Culprit>) {
            self.ledger.outdate();
            self.ledger.assess(SPACE, Shortage::Bytes).unwrap()
        }
    }

    #[test]
    fn end_of_a_task_is_no_growth_of_its_team() {
        let disk = TestDisk::new();
        disk.write("a/result", 3);
        disk.measure();
        disk.ledger.start_counting_growth();
        lock(&disk.running).retain(|team| *team != "a");
        disk.write("b/zeros", 8);
        let (balance, _) = disk.measure();
        assert_eq!(Vec::from_iter(balance.growing), [TeamName::personal("b")]);
    }

    #[test]
    fn files_that_ended_sandboxes_share_count_once_and_for_no_container() {
        let disk = TestDisk::new();
        let team = TeamName::personal("a");
        let path = |name| sandbox(disk.work_dir.path(), name);
        let shared = SharedFiles {
            group: "one".into(),
            group_bytes: 8 * MB,
            group_inodes: 1,
            bytes: 8 * MB,
            inodes: 1,
        };
        disk.write("a/project", 3);
        for name in ["first", "second", "third"] {
            disk.write(&format!("{name}/project"), 8);
            disk.write(&format!("{name}/result"), 1);
            DiskLabel::of_team(&team).write(&path(name)).unwrap();
            shared.write(&TaskDir::open(&path(name)).unwrap()).unwrap();
        }
        let (balance, culprits) = disk.measure();
        assert_eq!(balance.excess_of(&team) / MB, 11);
        assert!(culprits.is_empty(), "{culprits:?}");
        fs::remove_dir_all(path("first")).unwrap();
        disk.ledger.credit(&team, &path("first"));
        assert_eq!(disk.measure().0.excess_of(&team) / MB, 10);
    }

    #[test]
    fn shared_files_count_once_with_and_without_their_tree() {
        let disk = TestDisk::new();
        let team = TeamName::personal("a");
        // The tree enters the cache last, because the ledger still charges files that have just disappeared.
        let tree = disk.work_dir.path().join("aside/meseta-tree-1");
        fs::create_dir_all(&tree).unwrap();
        DiskLabel::of_team(&team).write(&tree).unwrap();
        for name in ["original", "shared"] {
            fs::write(tree.join(name), vec![1; 8 << 20]).unwrap();
        }
        let shared = SharedFiles {
            group: SharedFiles::group_of("meseta-tree-1", 1000),
            group_bytes: 8 * MB,
            group_inodes: 1,
            bytes: 8 * MB,
            inodes: 1,
        };
        for name in ["first", "second"] {
            let path = sandbox(disk.work_dir.path(), name);
            disk.write(&format!("{name}/result"), 1);
            fs::hard_link(tree.join("shared"), path.join("project")).unwrap();
            DiskLabel::of_team(&team).write(&path).unwrap();
            shared.write(&TaskDir::open(&path).unwrap()).unwrap();
        }
        assert_eq!(disk.measure().0.excess_of(&team) / MB, 10);
        fs::rename(tree.parent().unwrap(), disk.work_dir.path().join("fetch")).unwrap();
        assert_eq!(disk.measure().0.excess_of(&team) / MB, 18);
    }

    #[test]
    fn ended_nested_sandbox_counts_for_its_team_but_not_for_its_parent() {
        let disk = TestDisk::new();
        disk.write("a/containers/child/result", 8);
        assert_eq!(disk.measure().1.len(), 1);
        let child = TaskDir::open(&sandbox(disk.work_dir.path(), "a/containers/child")).unwrap();
        sandbox_end::record(&child, Some(Time::default())).unwrap();
        let (balance, culprits) = disk.measure();
        assert!(culprits.is_empty(), "{culprits:?}");
        assert_eq!(balance.excess_of(&TeamName::personal("a")) / MB, 8);
    }

    #[test]
    fn container_that_has_deleted_its_files_since_the_latest_survey_is_no_culprit() {
        let disk = TestDisk::new();
        disk.write("a/zeros", 8);
        disk.measure();
        lock(&disk.ledger.books).latest.as_mut().unwrap().expires =
            Clock::real().now() + Duration::from_secs(3600);
        disk.write("a/zeros", 0);
        disk.write("b/zeros", 8);
        let found =
            disk.ledger.find_culprit(SPACE, Shortage::Bytes, |_, culprits| culprits.into_iter().next());
        assert_eq!(found.unwrap().1.unwrap().team, TeamName::personal("b"));
    }

    #[test]
    fn tree_that_cannot_be_measured_is_charged_with_the_unexplained_space() {
        let disk = TestDisk::new();
        disk.write("a/zeros", 10);
        for number in 0..=MAX_QUEUED_DIRECTORIES {
            disk.write(&format!("b/{}{number}/below/empty", "d/".repeat(MAX_OPEN_DEPTH - 1)), 0);
        }
        // Of the 40 MB in use, `a` has 10, and the request of `b` covers 4.
        let excess = disk.measure().0.excess_of(&TeamName::personal("b"));
        assert!((25 * MB..=26 * MB).contains(&excess), "{excess}");
    }

    #[test]
    fn team_is_charged_for_a_while_with_files_that_have_just_disappeared() {
        let team = TeamName::personal("a");
        let mut recent = Vec::new();
        let mut charged_bytes = |seconds, bytes| {
            let now = Time::default() + Duration::from_secs(seconds);
            let mut excess = BTreeMap::from([(team.clone(), DiskAmount { bytes, inodes: 0 })]);
            raise_to_peaks(&mut excess, &mut recent, now, now);
            excess[&team].bytes
        };
        assert_eq!([charged_bytes(0, 100), charged_bytes(9, 1), charged_bytes(10, 0)], [100, 100, 1]);
    }
}
