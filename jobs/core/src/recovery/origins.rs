//! The origin that each task carries, by which a restored scheduler recognizes that task.

use api::job_file::JobKind;
use protocol::recovery::{TaskGrants, TaskOrigin, Work};
use protocol::stable_hash;

use super::RecoveryMemory;
use crate::launch::{SCHEDULED_AT, fingerprint, fingerprint_without_image_mounts};
use crate::store::{Attempt, JobVersion, Tables, TaskKey};
use crate::time::parse_time;
use crate::volumes::named_keys;

/// Describes the origins of new tasks.
#[derive(Debug, Default)]
pub(crate) struct TaskOrigins {
    /// The version of the last launch, so that an array does not hash its description for each task.
    last_work: Work,
}

impl TaskOrigins {
    pub(crate) fn describe(
        &mut self,
        tables: &Tables,
        recovery: &RecoveryMemory,
        version: &JobVersion,
        key: &TaskKey,
        task: &Attempt,
    ) -> TaskOrigin {
        let job = &tables.jobs[&key.job];
        let mut work = Work {
            job: key.job.to_string(),
            tag: job.tag.clone(),
            version: version.number,
            template: version.template,
            fingerprint: self.last_work.fingerprint,
            submitted_at: protocol::UnixTime(job.submitted_at.as_nanos()),
            is_service: version.spec.kind() == JobKind::Service,
            epoch: recovery.epoch(),
            last_number: version.last_number(),
            scheduled_at: Default::default(),
            submitted_fingerprint: version.submitted_fingerprint,
        };
        if work.is_service {
            work.submitted_fingerprint = fingerprint_without_image_mounts(&version.spec);
        }
        let due = version.spec.task.env.get(SCHEDULED_AT).and_then(|text| parse_time(text));
        work.scheduled_at = due.map(|time| protocol::UnixTime(time.as_nanos()));
        if work != self.last_work {
            work.fingerprint = fingerprint(&version.spec);
            self.last_work = work.clone();
        }
        let claims = named_keys(&version.spec).into_iter().filter_map(|volume| tables.volumes.get(&volume));
        let secrets = job.inputs.iter().flat_map(|inputs| &inputs.secrets);
        let grants = TaskGrants {
            claims: claims.map(|claim| stable_hash(&claim.id)).collect(),
            secrets: secrets.map(|(name, stamp)| (stable_hash(name), *stamp)).collect(),
            ..TaskGrants::default()
        };
        TaskOrigin { work, position: task.position, serial: key.serial, ports: task.ports.clone(), grants }
    }
}
