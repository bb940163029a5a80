//! Records and agents for the tests of single parts. No scheduler runs, and the state of the other parts stays empty.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use access::{AccessPolicy, Acls};
use api::job_file::JobId;
use libactor::Time;

use crate::attempts::LaunchFaults;
use crate::fleet::Fleet;
use crate::placement::{Roster, Sites};
use crate::queue::{JobQueue, QueueInputs, QueueView};
use crate::reconcile::{JobView, ReviewMemory, StateSnapshot};
use crate::routing::ClusterNetwork;
use crate::store::{Attempt, JobRecord, JobVersion, Tables, TaskKey};
use crate::volumes::{DiskMemory, VolumeView};

static POLICY: LazyLock<AccessPolicy> = LazyLock::new(|| AccessPolicy::mesos(Acls::default()));

/// The records of the job `sample` on a cluster of two agents. All other state is empty.
#[derive(Default)]
pub(crate) struct SampleState {
    pub(crate) tables: Tables,
    pub(crate) now: Time,
    pub(crate) fleet: Fleet,
    pub(crate) rosters: BTreeMap<JobId, Roster>,
    disks: DiskMemory,
    network: ClusterNetwork,
    faults: LaunchFaults,
    queue: JobQueue,
    reviews: ReviewMemory,
}

impl SampleState {
    pub(crate) fn new(lines: &str) -> Self {
        let tables = Tables::with_job(&JobVersion::sample(lines));
        let now = Time::default() + Duration::from_secs(86_400);
        let mut state = Self { tables, now, fleet: Fleet::sample(&[4, 4]), ..Self::default() };
        state.record().released = true;
        state
    }

    pub(crate) fn snapshot(&self) -> StateSnapshot<'_> {
        let Self { tables, fleet, rosters, disks, network, faults, queue, reviews, now } = self;
        let volumes = VolumeView { tables, fleet, disks, policy: &POLICY };
        let sites =
            Sites { tables, fleet, volumes, network, faults, rosters, default_partition: &[], salt: 0 };
        StateSnapshot { sites, queue, reviews, now: *now }
    }

    /// Lends the view of an empty queue to the test of a higher part.
    pub(crate) fn with_queue<T>(&self, test: impl FnOnce(QueueView<'_>, QueueInputs<'_>) -> T) -> T {
        let Self { faults, network, disks, rosters, .. } = self;
        let inputs = QueueInputs {
            now: self.now,
            policy: &POLICY,
            focus: &Default::default(),
            subscription: &Default::default(),
            faults,
            network,
            disks,
            rosters,
        };
        test(self.queue.view(&self.fleet, &self.tables, inputs), inputs)
    }

    pub(crate) fn job(&self) -> JobView<'_> {
        self.snapshot().job(&"sample".into())
    }

    pub(crate) fn record(&mut self) -> &mut JobRecord {
        self.tables.jobs.edit(&"sample".into())
    }

    /// Adds an attempt of the current version that has been ready for a day.
    pub(crate) fn run(&mut self, position: u32) -> TaskKey {
        self.record().launched += 1;
        let key = TaskKey { job: "sample".into(), serial: self.record().launched };
        let mut attempt = Attempt::sample(self.job().version);
        attempt.id = key.to_string().into();
        attempt.position = position;
        attempt.ready_since = Some(Time::default());
        self.tables.add_task(key.clone(), attempt);
        key
    }
}
