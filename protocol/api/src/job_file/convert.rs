//! The conversions between a [`JobFile`] and a [`JobSpec`]. They name every field, so the compiler points out a new one.

use super::fields::{BatchFields, FieldGroups, HeaderFields, ServiceFields};
use super::{
    BatchSpec, Gang, JobFile, JobFileError, JobKind, JobSpec, RetryPolicy, Scale, ServiceSpec, SpecError,
    Workload,
};

impl JobFile {
    /// Returns the job that the file describes so far. It lacks the fields that contradict the kind of the job, so
    /// a job to submit must come from [`Self::to_spec`].
    pub fn draft(&self) -> JobSpec {
        self.clone().into_draft()
    }

    pub(super) fn into_draft(self) -> JobSpec {
        let FieldGroups { header, task, placement, lifecycle, service, batch } = self.into();
        let HeaderFields { name, title, team, application, kind, notify, schedule } = header;
        let workload = match kind.unwrap_or_default() {
            JobKind::Service => Workload::Service(service.into()),
            JobKind::Batch => Workload::Batch(batch.into()),
            JobKind::Scheduled => {
                Workload::Scheduled { schedule: schedule.unwrap_or_default(), run: batch.into() }
            }
        };
        JobSpec { name, title, team, application, notify, task, placement, lifecycle, workload }
    }
}

impl JobSpec {
    /// Reads and converts a job file.
    ///
    /// # Errors
    /// As for [`JobFile::parse`].
    pub fn parse(text: &str) -> Result<Self, JobFileError> {
        JobFile::parse(text).map(JobFile::into_draft)
    }

    /// Checks the values of a job that a program has built or changed.
    ///
    /// # Errors
    /// As for [`JobFile::validate`].
    pub fn validate(&self) -> Result<(), SpecError> {
        self.to_file().check(self)
    }

    /// Returns the file that describes the job.
    pub fn to_file(&self) -> JobFile {
        let Self { name, title, team, application, notify, task, placement, lifecycle, workload } =
            self.clone();
        let (service, batch, schedule) = match workload {
            Workload::Service(service) => (service.into(), BatchFields::default(), None),
            Workload::Batch(batch) => (ServiceFields::default(), batch.into(), None),
            Workload::Scheduled { schedule, run } => (ServiceFields::default(), run.into(), Some(schedule)),
        };
        let kind = Some(self.kind());
        let header = HeaderFields { name, title, team, application, kind, notify, schedule };
        FieldGroups { header, task, placement, lifecycle, service, batch }.into()
    }
}

impl From<ServiceFields> for ServiceSpec {
    fn from(fields: ServiceFields) -> Self {
        let ServiceFields {
            instances,
            autoscale,
            every_agent,
            update,
            before_update,
            readiness,
            shutdown_delay,
            on_change,
            discovery,
            ingress,
        } = fields;
        let scale = match autoscale {
            Some(rules) => Scale::Auto(rules),
            None if every_agent && instances.is_none() => Scale::EveryAgent,
            None => Scale::Fixed(instances),
        };
        Self { scale, update, before_update, readiness, shutdown_delay, on_change, discovery, ingress }
    }
}

impl From<ServiceSpec> for ServiceFields {
    fn from(service: ServiceSpec) -> Self {
        let ServiceSpec {
            scale,
            update,
            before_update,
            readiness,
            shutdown_delay,
            on_change,
            discovery,
            ingress,
        } = service;
        let (instances, autoscale, every_agent) = match scale {
            Scale::Fixed(instances) => (instances, None, false),
            Scale::Auto(rules) => (None, Some(rules), false),
            Scale::EveryAgent => (None, None, true),
        };
        Self {
            instances,
            autoscale,
            every_agent,
            update,
            before_update,
            readiness,
            shutdown_delay,
            on_change,
            discovery,
            ingress,
        }
    }
}

impl From<BatchFields> for BatchSpec {
    fn from(fields: BatchFields) -> Self {
        let BatchFields {
            array,
            nodes,
            end_with_rank_0,
            steps,
            retries,
            retry_on,
            time_limit,
            signal,
            results,
            streams,
        } = fields;
        let gang = nodes.map(|nodes| Gang { nodes, end_with_rank_0, steps });
        Self { array, gang, retry: RetryPolicy { retries, retry_on }, time_limit, signal, results, streams }
    }
}

impl From<BatchSpec> for BatchFields {
    fn from(batch: BatchSpec) -> Self {
        let BatchSpec { array, gang, retry, time_limit, signal, results, streams } = batch;
        let RetryPolicy { retries, retry_on } = retry;
        let nodes = gang.as_ref().map(|gang| gang.nodes);
        let Gang { nodes: _, end_with_rank_0, steps } = gang.unwrap_or_default();
        Self { array, nodes, end_with_rank_0, steps, retries, retry_on, time_limit, signal, results, streams }
    }
}
