//! Lets changes share expensive reviews, and divides the reviews of all jobs among turns.
//!
//! Some plans need all tasks of their job, such as that of an update. After such a review of a large job, the changes
//! during a pause share the next review. The queue never decides on outdated demands: a pass either waits for the postponed
//! reviews that concern it, or ends their pauses.
//!
//! A new leader reviews its waiting and ended batch jobs in portions, between which it serves requests. Before the
//! last waiting job, a pass starts only services, so no other job starts ahead of one that is not in the queue yet.
//!
//! # Expensive reviews
//! A review still visits all tasks of its job in these cases:
//!
//! - An agent of the job is drained, or the job is being stopped.
//! - A service is being updated. This includes its first start, scaling, and the wait for the promotion of canaries.
//! - A batch job gets a new time limit, or the late result of a task that was lost.
//! - A service rewrites the files of its tasks, or is named in a template.
//!
//! After a review with more than 2,000 visits, the job's next review waits for up to half a second. All changes
//! during this pause share that next review. A new version of the job ends the pause early, and so does a change that
//! removes the job's bookings.
//!
//! A pass needs current demands, so it waits for at most one pause, and then forces the postponed reviews. The update
//! of a very large service can thus limit all teams to one pass in each pause. A pass does not wait for an ordinary
//! service that cannot affect it: one that has no demand, has released no resources, and has no place to book for a
//! restarting instance.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::JobId;
use libactor::Time;

use crate::limits::{FIRST_REVIEWS_PER_TURN, FREE_REVIEW_VISITS, MAX_REVIEW_PAUSE, REVIEW_PAUSE_PER_VISIT};
use crate::store::Tables;

/// The reviews that are needed, but take place later.
#[derive(Debug, Default)]
pub(crate) struct ReviewPacing {
    /// The end of the pause of each job whose last review was expensive.
    pauses: BTreeMap<JobId, Time>,
    /// The jobs that have changed during their pauses.
    postponed: BTreeSet<JobId>,
    /// The time until which a pass waits for those jobs. Only a pass advances it, so reviews cannot starve the queue.
    pass_waits_until: Time,
    /// The unfinished jobs that wait for their portion.
    deferred_waiting: BTreeSet<JobId>,
    /// The part of those that has had tasks. They join the first portion, because a service may wait for their results.
    deferred_launched: BTreeSet<JobId>,
    /// The ended jobs that wait for their portion. They have no demands, and are last.
    deferred_ended: BTreeSet<JobId>,
}

impl ReviewPacing {
    pub(crate) fn defer(&mut self, name: JobId, has_ended: bool) {
        let deferred = if has_ended { &mut self.deferred_ended } else { &mut self.deferred_waiting };
        deferred.insert(name);
    }

    /// Defers the review of a job if it could depend on an encoded job. Returns whether it has done so.
    pub(crate) fn defer_while_decoding(&mut self, tables: &Tables, name: &JobId) -> bool {
        if tables.have_all_jobs() || tables.is_running_work(name) {
            return false;
        }
        let Some(job) = tables.jobs.get(name) else { return false };
        self.end_pause(name);
        self.defer(name.clone(), job.ended_at.is_some());
        if job.launched > 0 && job.ended_at.is_none() {
            self.deferred_launched.insert(name.clone());
        }
        true
    }

    pub(crate) fn has_deferred(&self) -> bool {
        !self.deferred_waiting.is_empty() || !self.deferred_ended.is_empty()
    }

    /// Reports whether a waiting job may be missing from the queue.
    pub(crate) fn is_queue_incomplete(&self, tables: &Tables) -> bool {
        !self.deferred_waiting.is_empty() || !tables.have_all_jobs()
    }

    /// Removes and returns the next portion of the deferred jobs.
    pub(crate) fn take_portion(&mut self) -> Vec<JobId> {
        let launched = std::mem::take(&mut self.deferred_launched);
        let next = || self.deferred_waiting.pop_first().or_else(|| self.deferred_ended.pop_first());
        std::iter::from_fn(next).take(FIRST_REVIEWS_PER_TURN).chain(launched).collect()
    }

    /// Postpones the review of a job that has a pause, and returns the end of that pause.
    pub(crate) fn postpone(&mut self, name: &JobId, now: Time) -> Option<Time> {
        let end = self.pauses.get(name).copied().filter(|end| now < *end)?;
        self.postponed.insert(name.clone());
        Some(end)
    }

    /// Records a review with the number of records and agents that it has visited.
    pub(crate) fn note_review(&mut self, name: &JobId, visits: u64, now: Time) {
        self.end_pause(name);
        self.deferred_waiting.remove(name);
        self.deferred_ended.remove(name);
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

    pub(crate) fn pass_waits_until(&self) -> Time {
        self.pass_waits_until
    }

    pub(crate) fn postponed(&self) -> impl Iterator<Item = &JobId> {
        self.postponed.iter()
    }

    /// Ends the pause of a job that the caller reviews.
    pub(crate) fn end_pause(&mut self, name: &JobId) {
        self.postponed.remove(name);
        self.pauses.remove(name);
    }

    /// Checks that the machine wakes up for each postponed review, given the time of its next alarm.
    pub(crate) fn check_pauses(&self, next_alarm: Option<Time>) {
        for name in &self.postponed {
            let times = next_alarm.zip(self.pauses.get(name));
            assert!(times.is_some_and(|(alarm, end)| alarm <= *end), "{name} must have a pause and an alarm");
        }
    }

    pub(crate) fn note_pass(&mut self, now: Time) {
        self.pauses.retain(|_, end| now < *end);
        self.pass_waits_until = self.pauses.values().max().copied().unwrap_or(now);
    }

    /// Ends all pauses. Returns the postponed jobs.
    pub(crate) fn end_pauses(&mut self) -> BTreeSet<JobId> {
        self.pauses.clear();
        self.pass_waits_until = Time::default();
        std::mem::take(&mut self.postponed)
    }
}
