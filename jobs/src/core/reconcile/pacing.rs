//! Bounds the part of the time that reviews take.
//!
//! Some plans need all tasks of their job, such as that of an update. After such a review of a large job, the changes
//! during a pause share the next review. The queue never decides on outdated demands: a pass either waits for the postponed
//! reviews, or ends their pauses.
//!
//! A new leader reviews its waiting and ended batch jobs in portions, between which it serves requests. No pass runs
//! before the last portion, so no job starts ahead of one that is not in the queue yet.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use api::job_file::JobId;
use libactor::Time;

use crate::limits::{FIRST_REVIEWS_PER_TURN, FREE_REVIEW_VISITS, MAX_REVIEW_PAUSE, REVIEW_PAUSE_PER_VISIT};

/// The reviews that are needed, but take place later.
#[derive(Debug, Default)]
pub(in crate::core) struct ReviewPacing {
    /// The end of the pause of each job whose last review was expensive.
    pauses: BTreeMap<JobId, Time>,
    /// The jobs that have changed during their pauses.
    postponed: BTreeSet<JobId>,
    /// The time until which a pass waits for those jobs. Only a pass advances it, so reviews cannot starve the queue.
    pass_waits_until: Time,
    /// The stored jobs whose first review in this term is outstanding.
    unreviewed: VecDeque<JobId>,
}

impl ReviewPacing {
    pub(crate) fn defer_first_review(&mut self, name: &JobId) {
        self.unreviewed.push_back(name.clone());
    }

    pub(crate) fn has_unreviewed(&self) -> bool {
        !self.unreviewed.is_empty()
    }

    /// Removes and returns the next portion of those jobs.
    pub(crate) fn take_first_reviews(&mut self) -> Vec<JobId> {
        if self.unreviewed.len() <= FIRST_REVIEWS_PER_TURN {
            return std::mem::take(&mut self.unreviewed).into();
        }
        self.unreviewed.drain(..FIRST_REVIEWS_PER_TURN).collect()
    }

    /// Postpones the review of a job that has a pause, and returns the end of that pause.
    pub(crate) fn postpone(&mut self, name: &JobId, now: Time) -> Option<Time> {
        let end = self.pauses.get(name).copied().filter(|end| now < *end)?;
        self.postponed.insert(name.clone());
        Some(end)
    }

    /// Records a review with the number of records and agents that it has visited.
    pub(crate) fn note_review(&mut self, name: &JobId, visits: u64, now: Time) {
        self.postponed.remove(name);
        self.pauses.remove(name);
        if visits > FREE_REVIEW_VISITS {
            let pause = REVIEW_PAUSE_PER_VISIT * u32::try_from(visits).unwrap_or(u32::MAX);
            self.pauses.insert(name.clone(), now + pause.min(MAX_REVIEW_PAUSE));
        }
    }

    pub(crate) fn is_postponed(&self, name: &JobId) -> bool {
        self.postponed.contains(name)
    }

    /// Returns the time of the first postponed review.
    pub(crate) fn next_review(&self) -> Option<Time> {
        self.postponed.iter().filter_map(|name| self.pauses.get(name)).min().copied()
    }

    pub(crate) fn delays_pass(&self, now: Time) -> bool {
        self.has_unreviewed() || (!self.postponed.is_empty() && now < self.pass_waits_until)
    }

    /// Ends the pauses of the postponed jobs, and returns these jobs.
    pub(crate) fn take_postponed(&mut self) -> BTreeSet<JobId> {
        self.pauses.retain(|name, _| !self.postponed.contains(name));
        std::mem::take(&mut self.postponed)
    }

    pub(crate) fn note_pass(&mut self, now: Time) {
        self.pauses.retain(|_, end| now < *end);
        self.pass_waits_until = self.pauses.values().max().copied().unwrap_or(now);
    }

    /// Ends all pauses, after the clock was set. Returns the postponed jobs.
    pub(crate) fn end_pauses(&mut self) -> BTreeSet<JobId> {
        self.pauses.clear();
        self.pass_waits_until = Time::default();
        self.take_postponed()
    }
}
