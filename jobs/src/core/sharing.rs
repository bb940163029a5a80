//! Divides the ordinary offers of a role between its lanes.

use std::collections::{BTreeSet, VecDeque, btree_set};
use std::sync::Arc;

use protocol::{Resources, Role, Scalar};

use super::lanes::{Lane, LaneKind, ReservedAgent};
use super::placement::{Placement, Placer, Vacancy};
use super::review::{Demand, Rank};
use super::{JobVersion, Jobs, VersionKey};
use crate::limits::{LAUNCH_BYTES_PER_TURN, TASKS_PER_TURN};

/// Number of offered agents for each task that a lane places before the shares are compared again. Each step sorts the
/// agents, so steps of single tasks would be too slow on a large cluster.
const AGENTS_PER_TASK_OF_STEP: usize = 16;

/// An instance of a job that the offers have room for.
pub(super) struct PlannedLaunch {
    pub(super) version: Arc<JobVersion>,
    pub(super) placement: Placement,
}

/// The offers of a role, and the tasks that are placed on them so far.
struct Division<'a> {
    jobs: &'a Jobs,
    vacancies: Vec<Vacancy<'a>>,
    placed: Vec<PlannedLaunch>,
    /// The size of the descriptions of the placed tasks.
    bytes: u64,
    /// Sizes of tasks for which no vacancy is large enough.
    too_large: BTreeSet<&'a Resources>,
}

/// The progress through the waiting jobs of a lane.
struct LaneCursor<'a> {
    lane: &'a Lane,
    /// The resources of the active and the placed tasks.
    used: Resources,
    later: btree_set::Iter<'a, Rank>,
    current: Option<JobCursor<'a>>,
    /// The lane's reservation, once a job for which it was made has lacked resources.
    withheld: Option<&'a ReservedAgent>,
}

/// The progress through the waiting tasks of a job.
struct JobCursor<'a> {
    priority: i32,
    demand: &'a Demand,
    placer: Placer<'a>,
    positions: VecDeque<u32>,
}

impl LaneCursor<'_> {
    fn note_shortage(&mut self, priority: i32) {
        let reserved = self.lane.reserved.as_ref().filter(|reserved| reserved.min_priority == priority);
        self.withheld = self.withheld.or(reserved);
    }
}

impl<'a> Division<'a> {
    fn is_finished(&self) -> bool {
        self.placed.len() >= TASKS_PER_TURN
            || self.bytes >= LAUNCH_BYTES_PER_TURN
            || (!self.placed.is_empty()
                && self.vacancies.iter().all(|vacancy| vacancy.free.cpus() == Scalar::ZERO))
    }

    /// Returns the next job of a lane that may fit.
    fn next_job(&mut self, cursor: &mut LaneCursor<'a>) -> Option<JobCursor<'a>> {
        let jobs = self.jobs;
        loop {
            let rank = cursor.later.next()?;
            let demand = &jobs.demands[&rank.job];
            let is_large_enough = |vacancy: &Vacancy<'_>| {
                demand.size.iter().all(|one| vacancy.free.scalar(&one.name) >= demand.size.scalar(&one.name))
            };
            if self.too_large.contains(&demand.size) || !self.vacancies.iter().any(is_large_enough) {
                self.too_large.insert(&demand.size);
            } else if !jobs.has_uncounted_tasks(&rank.job) {
                let placer = Placer::new(jobs, &demand.wanted.version, jobs.tasks(&rank.job));
                let positions = demand.wanted.positions().take(TASKS_PER_TURN).collect();
                return Some(JobCursor { priority: rank.priority(), demand, placer, positions });
            }
            cursor.note_shortage(rank.priority());
        }
    }

    /// Places at most `step` tasks of a lane's first job. Returns false if no job is left.
    fn advance(&mut self, cursor: &mut LaneCursor<'a>, step: usize) -> bool {
        let Some(mut job) = cursor.current.take().or_else(|| self.next_job(cursor)) else { return false };
        let version = &job.demand.wanted.version;
        let bytes = self.jobs.launch_bytes(version);
        let room = LAUNCH_BYTES_PER_TURN.saturating_sub(self.bytes).div_ceil(bytes) as usize;
        let count = step.min(room).min(job.positions.len()).min(TASKS_PER_TURN - self.placed.len());
        let reserved = cursor.withheld.filter(|reserved| job.priority < reserved.min_priority);
        let hidden = reserved
            .and_then(|reserved| self.vacancies.iter().position(|one| *one.agent_id == reserved.agent_id))
            .map(|index| (index, std::mem::take(&mut self.vacancies[index].free)));
        let placements = job.placer.place(&mut self.vacancies, job.positions.drain(..count));
        if let Some((index, free)) = hidden {
            self.vacancies[index].free = free;
        }
        let is_short = placements.len() < count;
        for placement in placements {
            cursor.used += &job.demand.size;
            self.bytes += bytes;
            self.placed.push(PlannedLaunch { version: version.clone(), placement });
        }
        if is_short {
            cursor.note_shortage(job.priority);
        }
        // Instances with volumes are bound to different agents, so a later one may still fit.
        if !job.positions.is_empty() && (!is_short || version.spec.has_data()) {
            cursor.current = Some(job);
        }
        true
    }
}

impl Jobs {
    /// Estimates the size of the launch of one instance, which is never zero. Each container repeats parts of the job.
    pub(super) fn launch_bytes(&self, version: &JobVersion) -> u64 {
        let stored = self.tables.versions.bytes_of(&VersionKey::new(&version.spec.name, version.number));
        stored.max(1) * (1 + version.spec.sidecars.len() as u64)
    }

    /// Places the waiting tasks of a role. Each step serves the lane with the lowest share.
    pub(super) fn place_lanes<'a>(&'a self, role: &Role, vacancies: Vec<Vacancy<'a>>) -> Vec<PlannedLaunch> {
        let mut cursors = Vec::new();
        for (_, lane) in self.lanes.waiting_in(role, LaneKind::Tasks) {
            let used = lane.used.clone();
            cursors.push(LaneCursor {
                lane,
                used,
                later: lane.waiting.iter(),
                current: None,
                withheld: None,
            });
        }
        cursors.sort_by_key(|cursor| cursor.lane.last_turn);
        let is_contested = cursors.len() > 1;
        let share =
            |cursor: &LaneCursor<'_>| is_contested.then(|| self.cluster_size().dominant_share(&cursor.used));
        let mut order: BTreeSet<_> = cursors.iter().map(share).zip(0_usize..).collect();
        let contested_step = 1 + vacancies.len() / AGENTS_PER_TASK_OF_STEP;
        let mut division =
            Division { jobs: self, vacancies, placed: Vec::new(), bytes: 0, too_large: BTreeSet::new() };
        while !division.is_finished()
            && let Some((_, index)) = order.pop_first()
        {
            let step = if order.is_empty() { TASKS_PER_TURN } else { contested_step };
            if division.advance(&mut cursors[index], step) {
                order.insert((share(&cursors[index]), index));
            }
        }
        division.placed
    }
}
