//! A job as the scheduler stores and reads it. Each kind of job has only its own settings.

use protocol::TeamName;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::validate::{CHOSEN_BY_AUTOSCALE, NOT_FOR_SERVICES, NOT_ON_EVERY_AGENT, ONLY_FOR_SERVICES};
use super::{
    Array, AutoscaleSpec, BatchSpec, ChangeReaction, CheckSpec, IngressSpec, JobFile, JobId, JobKind,
    LifecycleSpec, PlacementSpec, RetryPolicy, Schedule, ServiceSpec, Sparse, SpecError, StepsSpec,
    StreamFiles, TaskTemplate, Written,
};
use crate::notifications::NotifyRule;

/// The description of a job. Its serialized form is its [file](JobFile) without the defaults.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JobSpec {
    /// The name, which is unique in the cluster.
    pub name: JobId,
    /// A free text that several jobs may share.
    pub title: Option<String>,
    /// The requested team, until [`Self::settle_team`] moves it into the name.
    pub team: Option<TeamName>,
    /// The application that the job belongs to.
    pub application: Option<String>,
    /// The recipients of events, in addition to those of the team.
    pub notify: Sparse<Vec<NotifyRule>>,
    /// What each task runs.
    pub task: TaskTemplate,
    /// Where the tasks run.
    pub placement: PlacementSpec,
    /// When the tasks start, and when they are replaced.
    pub lifecycle: LifecycleSpec,
    /// Which tasks the job has.
    pub workload: Workload,
}

impl Serialize for JobSpec {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_file().serialize_briefly(serializer)
    }
}

/// Reads a stored job. It is not validated, because it must load even if the rules have become stricter.
impl<'de> Deserialize<'de> for JobSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        JobFile::deserialize_shared(deserializer).map(JobFile::into_draft)
    }
}

/// The kind of a job, with the settings that only this kind has.
#[derive(Clone, Debug, PartialEq)]
pub enum Workload {
    /// Runs until it is stopped.
    Service(ServiceSpec),
    /// Runs to completion.
    Batch(BatchSpec),
    /// Starts batch runs on a schedule.
    Scheduled {
        /// When the runs start.
        schedule: Box<Schedule>,
        /// The settings of each run.
        run: BatchSpec,
    },
}

impl Default for Workload {
    fn default() -> Self {
        Self::Batch(BatchSpec::default())
    }
}

/// What decides the number of a service's instances.
#[derive(Clone, Debug, PartialEq)]
pub enum Scale {
    /// The user chooses it. A service without a number has one instance.
    Fixed(Option<u32>),
    /// The load of the instances, within these rules.
    Auto(Box<AutoscaleSpec>),
    /// The number of agents that meet the constraints.
    EveryAgent,
}

impl Default for Scale {
    fn default() -> Self {
        Self::Fixed(None)
    }
}

/// Tasks that start together, each on its own agent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Gang {
    /// The number of agents.
    pub nodes: u32,
    /// Whether the success of the first task stops the others.
    pub end_with_rank_0: bool,
    /// Present if only the first task runs the command, which starts steps on all nodes.
    pub steps: Option<Box<StepsSpec>>,
}

impl RetryPolicy {
    /// Reports whether a number of failures, and the exit status of the last one, allow a retry.
    pub fn allows(&self, failures: u32, exit_status: Option<i32>) -> bool {
        let is_listed = exit_status.is_some_and(|status| self.retry_on.contains(&status));
        failures <= self.retries && (self.retry_on.is_empty() || is_listed)
    }
}

impl ServiceSpec {
    /// Resets the settings that can change while the tasks continue.
    pub(super) fn clear_live_fields(&mut self) {
        self.scale = match &self.scale {
            // Tasks depend only on whether their agents measure them.
            Scale::Auto(rules) if rules.needs_samples() => Scale::Auto(Box::default()),
            Scale::Auto(_) | Scale::Fixed(_) => Scale::default(),
            Scale::EveryAgent => Scale::EveryAgent,
        };
        self.update = Sparse::default();
        self.shutdown_delay = None;
        self.time_limit = None;
        self.on_change = ChangeReaction::default();
        self.discovery = Sparse::default();
        self.ingress = self.ingress.is_some().then(Box::default);
    }
}

impl BatchSpec {
    /// Resets the settings that can change while the tasks continue.
    pub(super) fn clear_live_fields(&mut self) {
        self.array = self.array.as_ref().and_then(|array| array.with_limit(None).ok());
        self.retry = RetryPolicy::default();
        self.time_limit = None;
        self.results.clear();
    }
}

impl JobSpec {
    /// Returns the kind of the job without its settings.
    pub fn kind(&self) -> JobKind {
        match self.workload {
            Workload::Service(_) => JobKind::Service,
            Workload::Batch(_) => JobKind::Batch,
            Workload::Scheduled { .. } => JobKind::Scheduled,
        }
    }

    /// Returns the settings of a service.
    pub fn service(&self) -> Option<&ServiceSpec> {
        if let Workload::Service(service) = &self.workload { Some(service) } else { None }
    }

    /// Returns the settings of a batch job, or of the runs of a scheduled job.
    pub fn batch(&self) -> Option<&BatchSpec> {
        match &self.workload {
            Workload::Service(_) => None,
            Workload::Batch(batch) | Workload::Scheduled { run: batch, .. } => Some(batch),
        }
    }

    /// Returns the schedule of a scheduled job.
    pub fn schedule(&self) -> Option<&Schedule> {
        if let Workload::Scheduled { schedule, .. } = &self.workload { Some(schedule) } else { None }
    }

    /// Returns the indices of an array.
    pub fn array(&self) -> Option<&Written<Array>> {
        self.batch()?.array.as_ref()
    }

    /// Returns the settings of a job on several nodes.
    pub fn gang(&self) -> Option<&Gang> {
        self.batch()?.gang.as_ref()
    }

    /// Returns the settings of a gang with steps.
    pub fn steps(&self) -> Option<&StepsSpec> {
        self.gang()?.steps.as_deref()
    }

    /// Returns the files for the input and output of a batch task.
    pub fn streams(&self) -> Option<&StreamFiles> {
        self.batch()?.streams.as_deref()
    }

    /// Returns the files to bring back from the sandboxes of a batch job.
    pub fn results(&self) -> &[String] {
        self.batch().map_or(&[], |batch| &batch.results)
    }

    /// Returns the readiness check of a service.
    pub fn readiness(&self) -> Option<&CheckSpec> {
        self.service()?.readiness.as_deref()
    }

    /// Returns the rules of a service that scales by its load.
    pub fn autoscale(&self) -> Option<&AutoscaleSpec> {
        if let Scale::Auto(rules) = &self.service()?.scale { Some(rules) } else { None }
    }

    /// Returns the settings of the service that runs the ingress.
    pub fn ingress(&self) -> Option<&IngressSpec> {
        self.service()?.ingress.as_deref()
    }

    /// Reports whether the job is a service with one instance on every agent.
    pub fn is_on_every_agent(&self) -> bool {
        self.service().is_some_and(|service| service.scale == Scale::EveryAgent)
    }

    /// Returns [`Self::batch`] for a request that changes a field of the job file.
    ///
    /// # Errors
    /// The job is a service. The error names that field.
    pub fn edit_batch(&mut self, field: &str) -> Result<&mut BatchSpec, SpecError> {
        self.batch_mut()
            .ok_or_else(|| SpecError { field: field.to_owned(), problem: NOT_FOR_SERVICES.to_owned() })
    }

    /// Returns [`Self::batch`] for a change.
    pub fn batch_mut(&mut self) -> Option<&mut BatchSpec> {
        match &mut self.workload {
            Workload::Service(_) => None,
            Workload::Batch(batch) | Workload::Scheduled { run: batch, .. } => Some(batch),
        }
    }

    /// Changes the fixed number of a service's instances.
    ///
    /// # Errors
    /// The job has no such number.
    pub fn scale_to(&mut self, instances: u32) -> Result<(), SpecError> {
        let problem = match &mut self.workload {
            Workload::Service(ServiceSpec { scale: Scale::Fixed(count), .. }) => {
                *count = Some(instances);
                return Ok(());
            }
            Workload::Service(ServiceSpec { scale: Scale::Auto(_), .. }) => CHOSEN_BY_AUTOSCALE,
            Workload::Service(ServiceSpec { scale: Scale::EveryAgent, .. }) => NOT_ON_EVERY_AGENT,
            Workload::Batch(_) | Workload::Scheduled { .. } => ONLY_FOR_SERVICES,
        };
        Err(SpecError { field: "instances".to_owned(), problem: problem.to_owned() })
    }
}
