//! The conversions between a [`JobFile`] and a [`JobSpec`]. They name every group, so the compiler points out a new one.

use std::mem::take;

use super::fields::{FieldGroup, FieldGroups, GangFields, HeaderFields, ScaleFields};
use super::validate::{self, Validity, require};
use super::{
    BatchSpec, Gang, JobFile, JobFileError, JobKind, JobSpec, Scale, ServiceSpec, SpecError, Workload,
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

    /// Does the same as [`Self::validate`], and returns the job.
    ///
    /// # Errors
    /// As for that method.
    pub fn convert(&self) -> Result<JobSpec, SpecError> {
        let groups = FieldGroups::from(self.clone());
        let fit = groups.check_kind();
        let mut job = groups.into_spec();
        job.settle_network();
        job.validate_name()?;
        fit?;
        job.validate_values()?;
        Ok(job)
    }
}

impl FieldGroups {
    /// Rejects each field for which [`Self::into_spec`] has no place.
    fn check_kind(&self) -> Validity {
        let Self { header, task, placement: _, lifecycle: _, scale, service, gang, retry, batch } = self;
        require(
            header.kind.is_some(),
            "type",
            "is missing: set it to \"service\", \"batch\" or \"scheduled\"",
        )?;
        let is_service = header.kind == Some(JobKind::Service);
        let foreign_field = if is_service {
            let time_limit = batch.time_limit.clone().filter(|_| !task.has_pool_port());
            gang.first_set().or(retry.first_set()).or(BatchSpec { time_limit, ..batch.clone() }.first_set())
        } else {
            scale.first_set().or(service.first_set())
        };
        if let Some(field) = foreign_field {
            let problem = match field {
                "discovery" => validate::ONLY_IN_CLUSTER_NETWORK,
                "ingress" => validate::ONLY_FOR_INGRESS,
                "streams" => "is not for services: remove it, and use 'meseta logs'",
                "results" => "is not for services: use 'meseta task cp'",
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
        if scale.autoscale.is_some() {
            require(scale.instances.is_none(), "instances", validate::CHOSEN_BY_AUTOSCALE)?;
            let problem = "and 'every_agent' both choose the number of instances: remove one";
            require(!scale.every_agent, "autoscale", problem)?;
        }
        require(!scale.every_agent || scale.instances.is_none(), "instances", validate::NOT_ON_EVERY_AGENT)?;
        if gang.nodes.is_none() {
            let problem = "has no effect without nodes: remove it, or set 'nodes'";
            require(!gang.end_with_rank_0, "end_with_rank_0", problem)?;
            require(gang.steps.is_none(), "steps", "needs a number of nodes: add a line such as nodes = 1")?;
        }
        Ok(())
    }

    fn into_spec(self) -> JobSpec {
        let Self { header, task, placement, lifecycle, scale, service, gang, retry, batch } = self;
        let HeaderFields { name, title, team, application, kind, notify, schedule } = header;
        let GangFields { nodes, end_with_rank_0, steps } = gang;
        let gang = nodes.map(|nodes| Gang { nodes, end_with_rank_0, steps });
        let batch = BatchSpec { gang, retry, ..batch };
        let workload = match kind.unwrap_or_default() {
            JobKind::Service => {
                let time_limit = batch.time_limit.filter(|_| task.has_pool_port());
                Workload::Service(ServiceSpec { scale: scale.into(), time_limit, ..service })
            }
            JobKind::Batch => Workload::Batch(batch),
            JobKind::Scheduled => Workload::Scheduled { schedule: schedule.unwrap_or_default(), run: batch },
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
        let mut job = JobFile::parse(text)?.into_draft();
        job.settle_network();
        Ok(job)
    }

    /// Returns the file that describes the job.
    pub fn to_file(&self) -> JobFile {
        self.clone().into_file()
    }

    /// Does the same as [`Self::to_file`] without a copy.
    pub fn into_file(self) -> JobFile {
        let kind = Some(self.kind());
        let Self { name, title, team, application, notify, task, placement, lifecycle, workload } = self;
        let (mut service, mut batch, schedule) = match workload {
            Workload::Service(mut service) => {
                let batch = BatchSpec { time_limit: service.time_limit.take(), ..BatchSpec::default() };
                (service, batch, None)
            }
            Workload::Batch(batch) => (ServiceSpec::default(), batch, None),
            Workload::Scheduled { schedule, run } => (ServiceSpec::default(), run, Some(schedule)),
        };
        let header = HeaderFields { name, title, team, application, kind, notify, schedule };
        let scale = take(&mut service.scale).into();
        let gang = batch.gang.take().map(GangFields::from).unwrap_or_default();
        let retry = take(&mut batch.retry);
        FieldGroups { header, task, placement, lifecycle, scale, service, gang, retry, batch }.into()
    }
}

impl From<ScaleFields> for Scale {
    fn from(ScaleFields { instances, autoscale, every_agent }: ScaleFields) -> Self {
        match autoscale {
            Some(rules) => Self::Auto(rules),
            None if every_agent && instances.is_none() => Self::EveryAgent,
            None => Self::Fixed(instances),
        }
    }
}

impl From<Scale> for ScaleFields {
    fn from(scale: Scale) -> Self {
        match scale {
            Scale::Fixed(instances) => Self { instances, ..Self::default() },
            Scale::Auto(rules) => Self { autoscale: Some(rules), ..Self::default() },
            Scale::EveryAgent => Self { every_agent: true, ..Self::default() },
        }
    }
}

impl From<Gang> for GangFields {
    fn from(Gang { nodes, end_with_rank_0, steps }: Gang) -> Self {
        Self { nodes: Some(nodes), end_with_rank_0, steps }
    }
}
