//! An ingress with a changing load, and a user who rotates a secret.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use api::job_file::JobId;
use api::scaling::ServiceTraffic;
use jobs::core::{Jobs, SecretIndex};
use libactor::Random;
use protocol::TeamName;

/// The service that scales by its requests, one per second for each instance, and that uses the secret `token`.
pub(super) const ELASTIC: &str = "elastic";

/// The surroundings of the service during one second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ServiceSecond {
    pub(super) requests: u32,
    pub(super) secret_stamp: u64,
}

/// The size that one scheduler has chosen for one version.
#[derive(Clone, Copy, Debug)]
struct ChosenSize {
    term: u64,
    version: u64,
    size: u32,
}

/// The planned inputs. They advance only while a scheduler runs, and the last one lasts.
#[derive(Debug, Default)]
pub struct ServiceInputs {
    pub(super) remaining: VecDeque<ServiceSecond>,
    pub(super) present: ServiceSecond,
    pub(super) resizes: u64,
    chosen: Option<ChosenSize>,
}

impl ServiceInputs {
    pub(super) fn new(random: &mut Random) -> Self {
        let mut inputs = Self::default();
        let mut secret_stamp = 1;
        for _ in 0..6 {
            secret_stamp += u64::from(random.chance(400));
            let second = ServiceSecond { requests: random.below(4) as u32, secret_stamp };
            inputs.remaining.extend(std::iter::repeat_n(second, 1 + random.below(40) as usize));
        }
        inputs
    }

    /// Reports the next second to the scheduler.
    pub(super) fn act(&mut self, jobs: &mut Jobs, term: u64) {
        let job = JobId::from(ELASTIC);
        if let Some(size) = jobs.tables().scaled_size(&job) {
            self.check_size(ChosenSize { term, version: jobs.current(&job).number, size });
        }
        self.present = self.remaining.pop_front().unwrap_or(self.present);
        let mut secrets = SecretIndex::default();
        secrets.insert(TeamName::default(), "token", self.present.secret_stamp, BTreeSet::new());
        jobs.set_secrets(Arc::new(secrets));
        let requests_per_minute = self.present.requests * 60;
        jobs.traffic_reported(
            "lb",
            &[ServiceTraffic { job, requests_per_minute, ..ServiceTraffic::default() }],
        );
    }

    /// A failover can lose the last decision, and an update drops the instances that have found no room.
    fn check_size(&mut self, new: ChosenSize) {
        let previous = self.chosen.replace(new);
        let Some(old) = previous.filter(|old| old.term == new.term && old.version == new.version) else {
            return;
        };
        self.resizes += u64::from(old.size != new.size);
        assert!(new.size >= old.size.min(self.present.requests), "a service shrinks below its load");
    }
}
