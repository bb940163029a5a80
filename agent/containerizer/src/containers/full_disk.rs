//! Makes the team with the largest excess pay when the disk of the work directory runs out: see
//! [`disk_ledger`](crate::disk_ledger) and [`disk_space`].
//!
//! Unused images and old sandboxes go first. Then the container of that team which exceeds its request the most is killed, one
//! at a time. The end of a container frees nothing in a volume, so a team is stopped before the disk is full: a team whose
//! excess has made the disk *tight* is *overdrawn*, and cannot start containers. The same thread removes old nested sandboxes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libactor::sync::lock;
use libactor::{Clock, Time};
use protocol::{Reason, TeamName};

use super::family::retention;
use super::message::ContainerMessage;
use super::shared::ContainerParts;
use super::{disk_users, records};
use crate::disk_ledger::balance::DiskBalance;
use crate::disk_ledger::survey::{Culprit, DiskSurvey};
use crate::host::context::StepError;
use crate::host::disk_space::{self, Shortage};
use crate::host::os::DiskSpace;
use crate::host::owner::Owner;
use crate::host::process_tree::orphans;
use crate::host::watcher::Watcher;
use crate::plan::Limitation;

/// Interval between two looks at the free space. Not in Mesos.
const INTERVAL: Duration = Duration::from_secs(1);
/// Maximum part of `--gc_disk_headroom` that teams must leave to each other, in millionths of the disk. Not in Mesos.
const MAX_HEADROOM_MILLIONTHS: u64 = 100_000;

/// The disk and the containers that may fill it.
pub(super) struct DiskGuard {
    parts: Weak<ContainerParts>,
    /// Whether the disk was full at the last look.
    full: AtomicBool,
    /// Time of the last garbage collection of nested sandboxes.
    collected: Mutex<Time>,
}

impl DiskGuard {
    /// Starts a thread that watches the disk.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub(super) fn start(parts: Weak<ContainerParts>) -> Result<Watcher, StepError> {
        let guard = Arc::new(Self { parts, full: AtomicBool::new(false), collected: Mutex::default() });
        Watcher::start("disk-space", INTERVAL, guard, |guard, _| guard.check())
    }

    fn check(&self) {
        let Some(parts) = self.parts.upgrade() else { return };
        let work_dir = &parts.config.work_dir;
        if let Err(error) = stop_overdrawn_teams(&parts) {
            tracing::warn!(%error, "cannot determine the disk usage of the teams");
        }
        parts.reclaimer.restore_headroom();
        let is_low = !make_room(&parts);
        let now = Clock::real().now();
        let mut collected = lock(&self.collected);
        if is_low || now.since(*collected) >= parts.config.sandbox_gc.interval {
            *collected = now;
            retention::collect(&parts);
        }
        let shortage = disk_space::shortage(work_dir).unwrap_or_default();
        let was_full = self.full.swap(shortage.is_some(), Ordering::Relaxed);
        match shortage {
            None => disk_space::create_reserve(work_dir),
            Some(shortage) if was_full => {
                if let Err(error) = kill_largest(&parts, shortage) {
                    tracing::warn!(%error, "cannot determine the disk usage of the teams");
                }
            }
            Some(shortage) => {
                tracing::warn!(work_dir = %work_dir.display(), ?shortage, "the disk is full");
            }
        }
    }
}

/// Returns whether the disk of the work directory is low on bytes or inodes.
pub(super) fn is_low(work_dir: &Path) -> bool {
    DiskSpace::at(work_dir).is_ok_and(disk_space::is_low)
}

/// Empties the caches, and then removes old sandboxes, while the disk is low on space. Returns whether it has enough then. May block.
pub(super) fn make_room(parts: &ContainerParts) -> bool {
    let work_dir = parts.config.work_dir.clone();
    parts.reclaimer.make_room(&parts.config.work_dir, move || !is_low(&work_dir))
}

/// The share of the disk that should stay free, in millionths.
#[derive(Clone, Copy)]
struct Headroom(u64);

impl Headroom {
    fn is_lacking(self, space: DiskSpace) -> bool {
        space.used_millionths() + self.0 > 1_000_000
    }

    /// Reports whether less than half of the headroom is left.
    fn is_tight(self, space: DiskSpace) -> bool {
        Self(self.0 / 2).is_lacking(space)
    }

    /// Returns the paying teams without whose excess a tight disk would have all of its headroom.
    fn overdrawn_teams(self, space: DiskSpace, balance: &DiskBalance) -> BTreeSet<TeamName> {
        let missing = (space.used_millionths() + self.0).saturating_sub(1_000_000);
        let is_cause = |team: &TeamName| {
            u128::from(balance.excess_of(team)) * 1_000_000
                >= u128::from(missing) * u128::from(balance.capacity)
        };
        let payers = balance.payers().into_iter().filter(|_| self.is_tight(space));
        payers.filter(|team| !team.is_default() && is_cause(team)).cloned().collect()
    }
}

/// Finds the overdrawn teams, frees what they no longer use, and kills one of their containers if that is not enough.
fn stop_overdrawn_teams(parts: &ContainerParts) -> io::Result<()> {
    let ledger = &parts.reclaimer.ledger;
    if !ledger.has_teams() {
        return Ok(());
    }
    let work_dir = &parts.config.work_dir;
    let headroom = Headroom(parts.config.sandbox_gc.headroom_millionths.min(MAX_HEADROOM_MILLIONTHS));
    // The layers of abandoned pulls belong to no team, so the teams' sandboxes would pay for them.
    if headroom.is_lacking(DiskSpace::at(work_dir)?)
        && let Err(error) = parts.provisioner.store.remove_abandoned_pulls()
    {
        tracing::warn!(%error, "cannot remove the files of cancelled pulls");
    }
    let space = DiskSpace::at(work_dir)?;
    if !headroom.is_tight(space) {
        ledger.stop_counting_growth();
        lock(&parts.overdrawn_teams).clear();
        return Ok(());
    }
    let balance = ledger.balance(work_dir)?;
    ledger.start_counting_growth();
    if headroom.overdrawn_teams(space, &balance).is_empty() {
        lock(&parts.overdrawn_teams).clear();
        return Ok(());
    }
    let path = work_dir.clone();
    let has_headroom = move || !DiskSpace::at(&path).is_ok_and(|space| headroom.is_lacking(space));
    if let Err(error) = parts.reclaimer.caches.evict(work_dir, Arc::new(has_headroom)) {
        tracing::warn!(%error, "cannot make room by emptying the caches");
    }
    // The removed images may have been all of a team's excess.
    let overdrawn = headroom.overdrawn_teams(DiskSpace::at(work_dir)?, &ledger.balance(work_dir)?);
    let path = work_dir.clone();
    let is_enough = move || !DiskSpace::at(&path).is_ok_and(|space| headroom.is_tight(space));
    parts.reclaimer.make_room_from(overdrawn, is_enough);
    let space = DiskSpace::at(work_dir)?;
    let (balance, culprit) = ledger.find_culprit(space, space.scarcer(), |balance, mut culprits| {
        let overdrawn = headroom.overdrawn_teams(space, balance);
        culprits.retain(|culprit| overdrawn.contains(&culprit.team));
        first_to_pay(balance, culprits)
    })?;
    // The survey may have taken long.
    let overdrawn = headroom.overdrawn_teams(DiskSpace::at(work_dir)?, &balance);
    let earlier = std::mem::replace(&mut *lock(&parts.overdrawn_teams), overdrawn.clone());
    for team in overdrawn.difference(&earlier) {
        tracing::warn!(%team, shortage = ?space.scarcer(), excess = balance.excess_of(team), "a team has filled the disk; its containers cannot start");
    }
    if let Some(culprit) = culprit.filter(|culprit| overdrawn.contains(&culprit.team)) {
        kill(parts, culprit, space.scarcer());
    }
    Ok(())
}

fn kill_largest(parts: &ContainerParts, shortage: Shortage) -> io::Result<()> {
    let space = DiskSpace::at(&parts.config.work_dir)?;
    let (balance, culprit) = parts.reclaimer.ledger.find_culprit(space, shortage, first_to_pay)?;
    match culprit {
        // The survey may have taken long.
        Some(_) if disk_space::shortage(&parts.config.work_dir)?.is_none() => {}
        Some(culprit) => kill(parts, culprit, shortage),
        None => tracing::error!(
            ?shortage,
            largest_team = balance.payers().first().map(|team| team.as_str()),
            "the disk is full, and no container is to blame: make room, for example by removing a volume, or by fetching the results of jobs"
        ),
    }
    Ok(())
}

/// Returns the first culprit of the largest paying team that has one.
fn first_to_pay(balance: &DiskBalance, culprits: Vec<Culprit>) -> Option<Culprit> {
    let payers = balance.payers();
    let rank = |culprit: &Culprit| payers.iter().position(|team| **team == culprit.team);
    culprits.into_iter().filter(|culprit| rank(culprit).is_some()).min_by_key(rank)
}

fn kill(parts: &ContainerParts, culprit: Culprit, shortage: Shortage) {
    let Culprit { container_id, team, used, .. } = culprit;
    tracing::warn!(%container_id, %team, ?shortage, used, "the disk is full: killing the container that exceeds its request the most");
    let usage = match shortage {
        Shortage::Bytes => format!("it used {} MB", used >> 20),
        Shortage::Inodes => format!("it had {used} files, and the disk had run out of inodes"),
    };
    let message = format!(
        "The disk of the agent was full, and this container exceeded its 'disk' the most: {usage}. Request \
         more of the resource 'disk', give its volumes a size, or write less"
    );
    let limitation = Limitation::new(Reason::ContainerLimitationDisk, message);
    parts.actor.tell(ContainerMessage::Limit { container_id, limitation });
    parts.reclaimer.ledger.outdate();
}

/// Makes room for the agent before it starts, if the disk is full: releases the reserve, and kills the container
/// that exceeds its request the most, so that it does not take that space too.
pub fn make_room_to_start(work_dir: &Path, runtime_dir: &Path) {
    let Ok(Some(shortage)) = disk_space::shortage(work_dir) else { return };
    let users = disk_users::list_recorded(work_dir, records::read(runtime_dir).into_values());
    let survey = DiskSpace::at(work_dir).map(|space| DiskSurvey::take(&users, space, &mut BTreeMap::new()));
    if let Ok(survey) = survey
        && let Some(Culprit { container_id, used, .. }) =
            first_to_pay(&survey.balance(shortage), survey.culprits(shortage))
        && let Ok(owner) = Owner::of(work_dir)
    {
        let processes = orphans::kill(owner, |id| id.root() == container_id).killed.len();
        tracing::warn!(%container_id, ?shortage, used, processes, "the disk is full: killed the container that exceeds its request the most");
    }
    let released = disk_space::release_reserve(work_dir);
    tracing::warn!(work_dir = %work_dir.display(), ?shortage, released, "the disk is full: starting with the reserved space");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::os::Capacity;

    #[test]
    fn team_is_overdrawn_only_if_its_own_excess_has_made_the_disk_tight() {
        let is_overdrawn = |free, excess| {
            let space =
                DiskSpace { bytes: Capacity { free, total: 100 }, inodes: Capacity { free: 0, total: 0 } };
            !Headroom(100_000).overdrawn_teams(space, &DiskBalance::of(&[("a", excess)])).is_empty()
        };
        assert!(is_overdrawn(4, 6) && is_overdrawn(0, 90));
        assert!(!is_overdrawn(5, 90) && !is_overdrawn(4, 5));
    }
}
