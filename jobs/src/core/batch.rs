//! Batch jobs: arrays, gangs and retries.

use protocol::{Ranges, Reason};

use super::records::Tally;
use super::review::{Wanted, free_positions};
use super::{Instance, JobResult, Jobs};
use crate::limits::{MAX_ENDED_TASKS, MAX_INSTANCES, MAX_RETRYING};

/// The exit status of a task that has exceeded its time limit. Source: timeout(1).
pub(super) const TIMED_OUT: i32 = 124;

fn only(number: u32) -> Ranges {
    [(number.into(), number.into())].into_iter().collect()
}

impl Jobs {
    pub(super) fn review_batch(&mut self, name: &str) -> Option<Wanted> {
        let (job, version) = (&self.tables.jobs[name], self.current(name).clone());
        let (size, active) = (version.spec.size(), self.tasks(name).count());
        if job.tally.done.count() == u64::from(size) {
            let last = self.tables.ended.of(name).rev().find(|(_, task)| task.failed);
            let last = last.map(|(_, task)| task.message.clone()).unwrap_or_default();
            match job.tally.failed {
                0 => self.decide(name, JobResult::Succeeded, String::new()),
                _ if size == 1 => self.decide(name, JobResult::Failed, last),
                failed => self.decide(
                    name,
                    JobResult::Failed,
                    format!("{failed} of {size} tasks failed, the last with: {last}"),
                ),
            }
            return None;
        }
        if job.pause.is_some_and(|pause| pause.at > self.now) {
            return None;
        }
        let delayed =
            job.retries.iter().filter(|(_, retry)| retry.at > self.now).map(|(position, _)| *position as u32);
        if version.spec.nodes.is_some() {
            let may_start = active == 0 && delayed.count() == 0;
            return may_start.then(|| Wanted {
                version,
                positions: free_positions(size, [].into_iter()),
                count: size as usize,
            });
        }
        let mut positions = free_positions(size, self.tasks(name).map(|task| task.position).chain(delayed));
        positions.subtract(&job.tally.done);
        if job.retries.len() >= MAX_RETRYING {
            positions =
                positions.intersection(&job.retries.keys().map(|position| (*position, *position)).collect());
        }
        let mut limit =
            version.spec.array.as_ref().and_then(|array| array.limit).unwrap_or(u32::MAX).min(MAX_INSTANCES)
                as usize;
        if version.spec.retries > 0 {
            // Each active task may add a retry to the job's record, which must fit into a value of the store.
            limit = limit.min(8 * MAX_RETRYING);
        }
        Some(Wanted {
            count: limit.saturating_sub(active).min(positions.count() as usize),
            positions,
            version,
        })
    }

    /// Counts the end of a task. One that was lost with its agent runs again without using up a retry.
    pub(super) fn count_batch_task(&mut self, name: &str, task: &Instance, reason: Option<Reason>) {
        let (version, now) = (self.current(name).clone(), self.now);
        let (spec, is_gang) = (&version.spec, version.spec.nodes.is_some());
        let job = self.tables.jobs.edit(name);
        if job.tally.done.contains(&only(task.position)) {
            return;
        }
        if is_gang && task.kill_at.is_some() {
            return self.abort_gang(name);
        }
        let succeeded = task.state == protocol::TaskState::Finished && task.kill_at.is_none();
        let mut is_final = succeeded || task.kill_at.is_some();
        if task.failed {
            let retry = job.retries.entry(if is_gang { 0 } else { task.position.into() }).or_default();
            retry.failures = retry.failures.saturating_add(1);
            retry.delay = spec.restart.delay_after(retry.delay).max(task.min_delay());
            retry.at = now + retry.delay;
            let is_listed = task.exit_status.is_some_and(|status| spec.retry_on.contains(&status));
            let may_retry =
                is_listed || (spec.retry_on.is_empty() && reason != Some(Reason::MaxCompletionTimeReached));
            is_final = !may_retry || retry.failures > spec.retries;
        }
        if task.launch_failed && !is_final {
            job.extend_pause(now);
        } else if !task.launch_failed && !is_gang {
            job.shorten_pause(now);
        }
        if is_final {
            job.tally.add(task, spec.index(task.position), succeeded);
        }
        match (is_gang, is_final) {
            (false, true) => drop(job.retries.remove(&task.position.into())),
            (true, true) if !succeeded => {
                self.decide(name, JobResult::Failed, format!("rank {}: {}", task.position, task.message))
            }
            (true, false) => self.abort_gang(name),
            _ => {}
        }
    }

    /// Stops the remaining members of a gang, so that all start again.
    fn abort_gang(&mut self, name: &str) {
        self.tables.jobs.edit(name).tally = Tally::default();
        self.stop_tasks(name);
    }
}

impl Tally {
    fn add(&mut self, task: &Instance, index: u32, succeeded: bool) {
        self.done.add(&only(task.position));
        if succeeded {
            self.succeeded += 1;
            return;
        }
        self.failed += 1;
        self.exit_status = self.exit_status.max(task.exit_status.unwrap_or(1));
        if self.failed_indices.len() < MAX_ENDED_TASKS {
            self.failed_indices.add(&only(index));
        }
    }
}
