//! The conversions between a [`JobFile`] and a [`JobSpec`]. They name every field, so the compiler points out a new one.

use super::fields::{BatchFields, FieldGroup, FieldGroups, HeaderFields, ServiceFields};
use super::validate::{self, Validity, require};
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
        FieldGroups::from(self).into_spec()
    }

    /// Checks everything that does not depend on the cluster or on other jobs.
    ///
    /// # Errors
    /// The first field that is invalid, or contradicts the kind of the job.
    pub fn validate(&self) -> Result<(), SpecError> {
        self.convert().map(drop)
    }

    pub(super) fn convert(&self) -> Result<JobSpec, SpecError> {
        let groups = FieldGroups::from(self.clone());
        let fit = groups.check_kind();
        let job = groups.into_spec();
        job.validate_name()?;
        fit?;
        job.validate_values()?;
        Ok(job)
    }
}

impl FieldGroups {
    /// Rejects each field for which [`Self::into_spec`] has no place.
    fn check_kind(&self) -> Validity {
        let Self { header, service, batch, .. } = self;
        require(
            header.kind.is_some(),
            "type",
            "is missing: set it to \"service\", \"batch\" or \"scheduled\"",
        )?;
        let is_service = header.kind == Some(JobKind::Service);
        let foreign_field = if is_service { batch.first_set() } else { service.first_set() };
        if let Some(field) = foreign_field {
            let problem = match field {
                "discovery" => validate::ONLY_IN_CLUSTER_NETWORK,
                "ingress" => validate::ONLY_FOR_INGRESS,
                "streams" => validate::NO_WORKPLACE_FOR_SERVICES,
                "results" => "is not for services: use 'meseta cp'",
                _ if is_service => validate::NOT_FOR_SERVICES,
                _ => validate::ONLY_FOR_SERVICES,
            };
            return require(false, field, problem);
        }
        let is_scheduled = header.kind == Some(JobKind::Scheduled);
        require(
            header.schedule.is_some() == is_scheduled,
            "schedule",
            "and the type \"scheduled\" need each other",
        )?;
        if service.autoscale.is_some() {
            require(service.instances.is_none(), "instances", validate::CHOSEN_BY_AUTOSCALE)?;
            let problem = "and 'every_agent' both choose the number of instances: remove one";
            require(!service.every_agent, "autoscale", problem)?;
        }
        require(
            !service.every_agent || service.instances.is_none(),
            "instances",
            validate::NOT_ON_EVERY_AGENT,
        )?;
        if batch.nodes.is_none() {
            let problem = "has no effect without nodes: remove it, or set 'nodes'";
            require(!batch.end_with_rank_0, "end_with_rank_0", problem)?;
            require(batch.steps.is_none(), "steps", "needs a number of nodes: add a line such as nodes = 1")?;
        }
        Ok(())
    }

    fn into_spec(self) -> JobSpec {
        let Self { header, task, placement, lifecycle, service, batch } = self;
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

    /// Returns the oldest protocol version that knows all fields that the job sets.
    pub fn required_protocol(&self) -> u32 {
        protocol::version::required_protocol(&self.to_file())
    }

    /// Returns the file that describes the job.
    pub fn to_file(&self) -> JobFile {
        self.clone().into_file()
    }

    /// Does the same as [`Self::to_file`] without a copy.
    pub fn into_file(self) -> JobFile {
        let kind = Some(self.kind());
        let Self { name, title, team, application, notify, task, placement, lifecycle, workload } = self;
        let (service, batch, schedule) = match workload {
            Workload::Service(service) => (service.into(), BatchFields::default(), None),
            Workload::Batch(batch) => (ServiceFields::default(), batch.into(), None),
            Workload::Scheduled { schedule, run } => (ServiceFields::default(), run.into(), Some(schedule)),
        };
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
