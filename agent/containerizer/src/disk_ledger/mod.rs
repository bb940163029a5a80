//! Charges everything on the disk of the work directory to its team.
//!
//! | what | charged to | covered by |
//! |---|---|---|
//! | sandbox of a container, its changes to its image, deleted files that it has open | its team | its `disk` |
//! | layers of images, and pulls in progress | each team that has pulled or uses them | the `disk` of a container that uses them |
//! | sandbox of a completed run, cached download | its team | nothing |
//! | volume | the team that has used it last | its size |
//!
//! The rest is a team's *excess*. A request for a share of the disk's bytes also covers that share of its inodes. The
//! team `default` is charged only for its sandboxes and changes, as on an agent without teams.
//!
//! `survey` measures the disk, and `balance` decides who pays. A measurement reads every file's status, so it happens only
//! when somebody is about to pay.

pub(crate) mod balance;
pub(crate) mod survey;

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
pub(crate) struct DiskLedger {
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
    /// The excess of each team when the disk became tight.
    baseline: Option<BTreeMap<TeamName, DiskAmount>>,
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
    pub(crate) fn connect(&self, users: impl Fn() -> io::Result<DiskUsers> + Send + Sync + 'static) {
        self.users.get_or_init(|| Box::new(users));
    }

    /// Notes that a team uses this agent.
    pub(crate) fn note_team(&self, team: &TeamName) {
        self.has_teams.fetch_or(!team.is_default(), Ordering::Relaxed);
    }

    /// Reports whether a team other than `default` uses this agent.
    pub(crate) fn has_teams(&self) -> bool {
        self.has_teams.load(Ordering::Relaxed)
    }

    /// Returns the balance of the scarcer resource. Without teams, it is empty and spares nobody.
    pub(crate) fn balance(&self, work_dir: &Path) -> io::Result<DiskBalance> {
        if !self.has_teams() {
            return Ok(DiskBalance::default());
        }
        let space = DiskSpace::at(work_dir)?;
        Ok(self.assess(space, space.scarcer())?.0)
    }

    /// Returns the balance of a resource, and the containers that exceed their requests, the largest first.
    pub(crate) fn assess(
        &self,
        space: DiskSpace,
        shortage: Shortage,
    ) -> io::Result<(DiskBalance, Vec<Culprit>)> {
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
            let growth = |team: &TeamName| {
                balance
                    .excess_of(team)
                    .saturating_sub(baseline.get(team).map_or(0, |before| before.of(shortage)))
            };
            let growing =
                balance.excess.keys().filter(|team| growth(team) > balance.capacity / GROWTH_DIVISOR);
            balance.growing = growing.cloned().collect();
        }
        Ok((balance, dated.survey.culprits(shortage)))
    }

    /// Starts to count growth from the latest survey on, unless that has begun before.
    pub(crate) fn start_counting_growth(&self) {
        let mut books = lock(&self.books);
        if books.baseline.is_none() {
            books.baseline = books.latest.as_ref().map(|dated| dated.survey.excess.clone());
        }
    }

    pub(crate) fn stop_counting_growth(&self) {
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
            *excess = excess.beyond(size.amount);
        }
    }

    /// Discards the latest survey, because its containers or images have changed.
    pub(crate) fn outdate(&self) {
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
    use super::*;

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
