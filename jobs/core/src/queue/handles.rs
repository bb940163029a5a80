//! The two handles of the queue: one for questions, and one for changes.

use std::collections::BTreeMap;

use access::AccessPolicy;
use api::job_file::JobId;
use libactor::Time;

use super::JobQueue;
use crate::attempts::LaunchFaults;
use crate::fleet::Fleet;
use crate::focus::JobFocus;
use crate::framework::Subscription;
use crate::placement::{Roster, Sites};
use crate::routing::ClusterNetwork;
use crate::store::Tables;
use crate::volumes::{DiskMemory, VolumeView};

/// The lower parts, which the queue only reads.
#[derive(Clone, Copy)]
pub(crate) struct QueueInputs<'v> {
    pub(crate) now: Time,
    pub(crate) policy: &'v AccessPolicy,
    pub(crate) focus: &'v JobFocus,
    pub(crate) subscription: &'v Subscription,
    pub(crate) faults: &'v LaunchFaults,
    pub(crate) network: &'v ClusterNetwork,
    pub(crate) disks: &'v DiskMemory,
    pub(crate) rosters: &'v BTreeMap<JobId, Roster>,
}

/// Answers questions about waiting jobs. It can change nothing.
#[derive(Clone, Copy)]
pub struct QueueView<'v> {
    pub(super) queue: &'v JobQueue,
    pub(super) fleet: &'v Fleet,
    pub(super) tables: &'v Tables,
    pub(crate) sites: Sites<'v>,
    pub(super) now: Time,
    pub(super) policy: &'v AccessPolicy,
    pub(super) focus: &'v JobFocus,
    pub(super) subscription: &'v Subscription,
}

/// Changes demands and bookings. Of the records, it writes only the shares and `JobRecord::reserved_since`.
pub(crate) struct QueueEditor<'v> {
    pub(super) queue: &'v mut JobQueue,
    pub(super) fleet: &'v mut Fleet,
    pub(super) tables: &'v mut Tables,
    pub(super) inputs: QueueInputs<'v>,
}

impl JobQueue {
    pub(crate) fn view<'v>(
        &'v self,
        fleet: &'v Fleet,
        tables: &'v Tables,
        inputs: QueueInputs<'v>,
    ) -> QueueView<'v> {
        let QueueInputs { now, policy, focus, subscription, faults, network, disks, rosters } = inputs;
        let volumes = VolumeView { tables, fleet, disks, policy };
        let default_partition = self.default_partition.as_slice();
        let sites =
            Sites { tables, fleet, volumes, network, faults, rosters, default_partition, salt: self.salt };
        QueueView { queue: self, fleet, tables, sites, now, policy, focus, subscription }
    }

    pub(crate) fn editor<'v>(
        &'v mut self,
        fleet: &'v mut Fleet,
        tables: &'v mut Tables,
        inputs: QueueInputs<'v>,
    ) -> QueueEditor<'v> {
        QueueEditor { queue: self, fleet, tables, inputs }
    }
}

impl QueueEditor<'_> {
    pub(super) fn view(&self) -> QueueView<'_> {
        self.queue.view(self.fleet, self.tables, self.inputs)
    }
}
