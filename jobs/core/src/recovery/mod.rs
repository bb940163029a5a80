//! Jobs after the state of the cluster was restored.
//!
//! During the *hold*, jobs are not reviewed, so that they launch and kill nothing. The confirmation *settles* each job:
//! it corrects the records by the reports of the agents. A *stray* is a running task without a record.
//! This part only compares. `flows/settlement.rs` applies its findings.
//!
//! | module | content |
//! |---|---|
//! | `evidence` | the reports of the agents, by job |
//! | `findings` | their comparison with the records |
//! | `executions` | the choice among the batch jobs that have had one name |
//! | `identity` | the fingerprint of a job file, before the choices of the scheduler |
//! | `adoption` | the records for adopted tasks |
//! | `past_launches` | the ends that the records lack, in their order |
//! | `grants` | the disks, secrets and files that tasks have got since the restored state |
//! | `found_volumes` | volumes without a record |
//! | `report` | the sentences for operators and users |
//! | `origins` | the facts that each task carries for a later recovery |
//!
//! # The rules of a settlement
//! - Only a task of the current version releases a job, so an adoption cannot skip a migration.
//! - Services adopt their instances already during the hold, because load balancers need them. An instance of a lost
//!   version gets the template 0, and retains its hash. A submission with that hash claims it; any other submission
//!   replaces it as an update does.
//! - A service with such instances is not reviewed until its next submission. The alternative would start an old
//!   program on newer data.
//! - A resubmitted batch job continues the last execution of its name, if the job files have the same hash. Epochs
//!   and job numbers order the executions. If the last one has another hash, the latest submission of that epoch
//!   counts too, because an older copy assigns lower numbers to later jobs.
//! - A batch job, a scheduled job or a run has a second hash: that of the file as submitted, before the scheduler
//!   chooses a network or a size (`jobs/core/src/recovery/identity.rs`). A version records it if it differs from the
//!   plain hash of its description, and restarts, adjustments and runs inherit it. A chosen number of nodes is part
//!   of the hash, because it defines the positions. A mark in the hash shows that the scheduler has chosen the
//!   network `cluster`. Comparisons ignore the mark, and a resubmission during the hold joins that network again.
//!   Tasks report both hashes, and either identifies the file.
//! - A restored state assigns version numbers again, and a backup that is restored twice also assigns job numbers
//!   again. A task with the job's numbers therefore counts only if it also has the job's hash, or exactly its time of
//!   submission.
//! - A job that continues an execution inherits the time of its submission, and passes it on to its tasks. The next
//!   recovery finds all parts of the execution by that time and the hash. The time only moves back, so a lost leader
//!   whose clock was ahead of the resubmission breaks this link. The job is then held.
//! - A new batch job is held if the lost execution of its name has finished tasks that the job does not count.
//! - An element of an array whose last task has got a final kill is cancelled.
//! - Only the newest execution can supersede a job, and only if it started after the last confirmation in the
//!   restored state.
//! - A submission during a hold also counts in the next recovery, if the restored state lacks the confirmation and
//!   the job has launched nothing since.
//! - An older copy accepts submissions before its hold begins. Such a job also continues an earlier execution that
//!   the copy lacks. The job number of that execution proves this: the number is at least as high as that of the new
//!   job, or now belongs to another job. The execution must also have the earlier time of submission, which compares
//!   the clocks of two leaders. If the lost clock was ahead, the job may stop as superseded or be held, but it
//!   never gets the result of another file.
//! - An end is new if its serial number is beyond the job's count, or its task is still recorded as active. Only the
//!   end of a job with another tag is judged by its time of submission.
//! - The first job after a recovery skips a million job numbers beyond the highest reported one, which the lost state
//!   may have used.
//! - A restored job skips a million serial numbers, so that it reuses no ID of a task on a missing agent.
//! - In a cluster that was ever recovered, the scheduler kills a task without an active record only if it has given
//!   that task up itself.
//! - After the confirmation, a submission adopts only from agents that meet the job's constraints, since no operator
//!   reviews it.
//! - The scheduler has one framework. Whenever that has no tasks, also after the confirmation, the scheduler
//!   continues as the framework with the most surviving tasks.
//! - The scheduler cannot kill the tasks of another framework. Its response to `kill_unknown` lists them as
//!   `FRAMEWORK/TASK`, and the command kills them through the master.

mod adoption;
mod evidence;
mod executions;
mod findings;
mod found_volumes;
mod grants;
mod identity;
mod origins;
mod past_launches;
mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use access::AccessPolicy;
use api::job_file::JobId;
use api::recovery::Confirmation;
use libactor::Time;
use protocol::FrameworkId;
use protocol::recovery::RecoveryHold;

pub(super) use adoption::{AdoptedTask, UNKNOWN_TEMPLATE};
pub(super) use evidence::{RecoveryMemory, Stray};
pub(super) use executions::with_appended_output;
pub(super) use findings::{JobFate, JobFindings, LostRun, submitted_at};
pub(super) use found_volumes::ABSENT_VOLUME;
pub(super) use identity::JOINED_MARK;
pub(super) use origins::TaskOrigins;
pub(super) use past_launches::{PastLaunch, PastTask};

use super::answers::Refusal;
use super::fleet::Fleet;
use super::framework::Subscription;
use super::store::{JobRecovery, Tables};
use super::volumes::VolumeView;

/// Compares the records with the reports of the agents.
#[derive(Clone, Copy)]
pub struct RecoveryView<'v> {
    pub(super) memory: &'v RecoveryMemory,
    pub(super) tables: &'v Tables,
    /// The jobs by their first numbers.
    pub(super) job_numbers: &'v BTreeMap<u64, JobId>,
    pub(super) fleet: &'v Fleet,
    pub(super) volumes: VolumeView<'v>,
    pub(super) policy: &'v AccessPolicy,
    pub(super) subscription: &'v Subscription,
    /// The framework whose tasks the scheduler books itself.
    pub(super) framework: Option<&'v FrameworkId>,
    pub(super) now: Time,
}

impl RecoveryView<'_> {
    /// Returns the recovery that waits for its confirmation.
    pub fn hold(&self) -> Option<RecoveryHold> {
        self.memory.last.filter(|_| !self.tables.recoveries.contains_key(&self.memory.epoch.0))
    }

    pub(super) fn has_flag(&self, name: &JobId, flag: fn(&JobRecovery) -> bool) -> bool {
        let own = self.tables.jobs[name].recovery.as_ref();
        own.is_some_and(|own| own.epoch == self.memory.epoch && flag(own))
    }

    pub(super) fn blocker(&self, name: &JobId) -> Option<&str> {
        self.tables.jobs[name].recovery.as_ref()?.blocker.as_deref().filter(|_| self.tables.is_active(name))
    }

    /// Reports whether a job must neither launch nor kill tasks.
    pub(super) fn suspends(&self, name: &JobId) -> bool {
        (self.hold().is_some() && !self.has_flag(name, |own| own.is_exempt))
            || self.blocker(name).is_some()
            || self.memory.unsettled.contains(name)
    }

    /// Refuses a change that would build on a description which may be outdated.
    pub(super) fn require_recovered(&self, name: &JobId) -> Result<(), Refusal> {
        match self.explain_recovery(name) {
            Some(wait) => Err(Refusal::Conflict(format!("the job '{name}' {}", wait.message))),
            None => Ok(()),
        }
    }

    /// Checks that the hold can end.
    pub(super) fn check_confirmation(&self, choice: Confirmation) -> Result<(), Refusal> {
        if let Some(reason) = choice.objection(self.memory.missing_agents) {
            return Err(Refusal::Conflict(reason));
        }
        // A frozen job cannot be corrected, and would act on its outdated records once it is readable.
        let unreadable = self.tables.unreadable.jobs.keys();
        for name in unreadable.filter(|name| self.tables.is_frozen(name) && self.tables.is_active(name)) {
            self.tables.check_readable(name)?;
        }
        Ok(())
    }
}
