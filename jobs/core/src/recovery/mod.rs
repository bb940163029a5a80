//! Jobs after the state of the cluster was restored. `docs/internals/recovery.md` has the design.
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
