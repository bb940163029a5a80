//! Finds the jobs that ask for much more than they use.

use std::collections::BTreeMap;

use api::job_file::JobId;
use api::usage::{EndedTask, MeasuredResource, OversizedJob};

use crate::limits::{MAX_GROUPS, MAX_OVERSIZED};
use crate::report::{MB_PER_GB, ResourceUse, SECONDS_PER_HOUR};

/// A job is oversized if no task has used this part of its request.
const MIN_USED_PART: f64 = 0.25;
/// Shorter tasks consist mostly of their launch.
const MIN_SECONDS: f64 = 1.0;

/// Returns the smallest request that is worth a remark.
fn min_request(resource: MeasuredResource) -> f64 {
    match resource {
        MeasuredResource::Cpus | MeasuredResource::Gpus => 1.0,
        MeasuredResource::Mem => MB_PER_GB,
    }
}

/// Returns the cost of a job's unused resources, in hours of a CPU. The ratios are about those of cloud prices.
fn waste(job: &OversizedJob) -> f64 {
    let price = match job.resource {
        MeasuredResource::Cpus => 1.0,
        MeasuredResource::Mem => 1.0 / (8.0 * MB_PER_GB),
        MeasuredResource::Gpus => 32.0,
    };
    (job.requested - job.used) * job.hours * price
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct JobResource {
    job: JobId,
    resource: MeasuredResource,
}

/// The use of each job since the last change of its request.
#[derive(Debug, Default)]
pub(crate) struct OversizedJobs(BTreeMap<JobResource, OversizedJob>);

impl OversizedJobs {
    /// Adds the task that has ended next.
    pub(crate) fn add(&mut self, job: &JobId, task: &EndedTask) {
        for resource in [MeasuredResource::Cpus, MeasuredResource::Mem, MeasuredResource::Gpus] {
            let ResourceUse { requested, used } = ResourceUse::of(task, resource);
            let key = JobResource { job: job.clone(), resource };
            if self.0.get(&key).is_some_and(|earlier| earlier.requested != requested) {
                self.0.remove(&key);
            }
            let Some(used) = used.filter(|_| requested >= min_request(resource)) else { continue };
            let first = || OversizedJob { job: job.clone(), resource, requested, used, hours: 0.0 };
            let sums = self.0.entry(key).or_insert_with(first);
            sums.used = sums.used.max(used);
            // A task that has crashed does not show how little the job needs.
            if !task.failed && task.seconds() >= MIN_SECONDS {
                sums.hours += task.seconds() / SECONDS_PER_HOUR;
            }
        }
        if self.0.len() > MAX_GROUPS {
            for sums in self.take_by_waste().into_iter().take(MAX_GROUPS / 2) {
                self.0.insert(JobResource { job: sums.job.clone(), resource: sums.resource }, sums);
            }
        }
    }

    fn take_by_waste(&mut self) -> Vec<OversizedJob> {
        let mut jobs: Vec<_> = std::mem::take(&mut self.0).into_values().collect();
        jobs.sort_by(|first, second| waste(second).total_cmp(&waste(first)));
        jobs
    }

    pub(crate) fn finish(mut self) -> Vec<OversizedJob> {
        self.0.retain(|_, job| job.hours > 0.0 && job.used < MIN_USED_PART * job.requested);
        self.take_by_waste().into_iter().take(MAX_OVERSIZED).collect()
    }
}
