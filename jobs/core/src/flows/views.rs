//! Lends each part the lower parts that it reads.

use api::job_file::JobId;

use crate::Jobs;
use crate::admission::{Admission, JobCatalog, Requester, Retention};
use crate::events::{EventConditions, EventWriter};
use crate::inputs::{ScalingView, TemplateView};
use crate::limits::MAX_STORED_BYTES;
use crate::placement::Sites;
use crate::queue::{JobQueue, QueueEditor, QueueInputs, QueueView};
use crate::reconcile::{JobView, StateSnapshot};
use crate::recovery::RecoveryView;
use crate::routing::IngressView;
use crate::status::Explainer;
use crate::volumes::VolumeView;

impl Jobs {
    /// Returns the indexes of the jobs.
    pub fn catalog(&self) -> &JobCatalog {
        &self.indexes.catalog
    }

    /// Returns the means to log events, and to change their receivers.
    pub fn event_writer(&mut self) -> EventWriter<'_> {
        let conditions = EventConditions {
            now: self.clock.now(),
            trusts_clock: self.clock.is_trusted(),
            is_store_full: self.stored_bytes > MAX_STORED_BYTES,
        };
        self.events.writer(&mut self.tables, &mut self.timers, &mut self.random, conditions)
    }

    /// Returns the answers about the jobs that wait for resources.
    pub fn queue_view(&self) -> QueueView<'_> {
        let Self { policy, focus, subscription, faults, rosters, .. } = self;
        let now = self.clock.now();
        let network = &self.routing.network;
        let disks = &self.volumes.disks;
        let inputs = QueueInputs { now, policy, focus, subscription, faults, network, disks, rosters };
        self.queue.view(&self.fleet, &self.tables, inputs)
    }

    /// Returns the demands and the reservations.
    pub fn queue(&self) -> &JobQueue {
        &self.queue
    }

    pub(crate) fn queue_editor(&mut self) -> QueueEditor<'_> {
        let Self { policy, focus, subscription, faults, rosters, .. } = self;
        let now = self.clock.now();
        let network = &self.routing.network;
        let disks = &self.volumes.disks;
        let inputs = QueueInputs { now, policy, focus, subscription, faults, network, disks, rosters };
        self.queue.editor(&mut self.fleet, &mut self.tables, inputs)
    }

    pub(super) fn sites(&self) -> Sites<'_> {
        self.queue_view().sites
    }

    /// Returns the answers about the load balancers and their addresses.
    pub fn ingress_view(&self) -> IngressView<'_> {
        self.routing.ingress.view(&self.tables, self.clock.now(), self.clock.reading())
    }

    /// Returns the answers about volumes and network disks.
    pub fn volume_view(&self) -> VolumeView<'_> {
        let Self { tables, fleet, policy, .. } = self;
        VolumeView { tables, fleet, disks: &self.volumes.disks, policy }
    }

    pub(crate) fn snapshot(&self) -> StateSnapshot<'_> {
        StateSnapshot {
            sites: self.sites(),
            queue: &self.queue,
            reviews: &self.reviews,
            now: self.clock.now(),
        }
    }

    /// Returns an existing job with its attempts.
    pub fn job(&self, name: &JobId) -> JobView<'_> {
        self.snapshot().job(name)
    }

    /// Returns the answers about a recovery of the cluster.
    pub fn recovery(&self) -> RecoveryView<'_> {
        RecoveryView {
            memory: &self.recovery,
            tables: &self.tables,
            job_numbers: self.indexes.catalog.numbers(),
            fleet: &self.fleet,
            volumes: self.volume_view(),
            policy: &self.policy,
            subscription: &self.subscription,
            framework: self.own_framework(),
            now: self.clock.now(),
        }
    }

    pub(super) fn scaling(&self, name: &JobId) -> ScalingView<'_> {
        let may_scale = !self.tables.is_frozen(name) && self.recovery().require_recovered(name).is_ok();
        let reading = self.clock.reading();
        ScalingView { job: self.job(name), queue: self.queue_view(), may_scale, reading }
    }

    pub(crate) fn templates(&self) -> TemplateView<'_> {
        let masters = &self.inputs.issuer.contact.masters;
        TemplateView { tables: &self.tables, fleet: &self.fleet, network: &self.routing.network, masters }
    }

    pub(crate) fn retention(&self) -> Retention<'_> {
        let Self { tables, policy, .. } = self;
        let history_index = &self.indexes.history;
        Retention {
            tables,
            history_index,
            policy,
            stored_bytes: self.stored_bytes,
            output_time: self.settings.output_time,
            now: self.clock.now(),
        }
    }

    /// Returns the checks for the changes that a caller requests.
    pub fn admission<'v>(&'v self, requester: &'v Requester) -> Admission<'v> {
        Admission {
            tables: &self.tables,
            policy: &self.policy,
            catalog: &self.indexes.catalog,
            claims: &self.indexes.claims,
            recent_panics: &self.panics.recent,
            retention: self.retention(),
            snapshot: self.snapshot(),
            queue: self.queue_view(),
            recovery: self.recovery(),
            ingress: self.ingress_view(),
            masters: &self.inputs.issuer.contact.masters,
            requester,
            grants_exception: false,
            leaving: Default::default(),
            now: self.clock.now(),
        }
    }

    /// Returns the reasons why jobs wait.
    pub fn explainer(&self) -> Explainer<'_> {
        Explainer {
            tables: &self.tables,
            snapshot: self.snapshot(),
            queue: self.queue_view(),
            recovery: self.recovery(),
            catalog: &self.indexes.catalog,
            policy: &self.policy,
            focus: &self.focus,
        }
    }
}
