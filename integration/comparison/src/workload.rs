//! Jobs, and the actions of their users.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use api::job_file::JobFile;
use api::jobs::exit_status::TIMED_OUT;
use serde_json::Value;

use crate::flags::flags_of;
use crate::{Program, ProgramPart, ProgramRun};

/// Number of runs of each scheduled job.
pub(crate) const SCHEDULED_RUNS: u32 = 3;
/// Time between the runs of a scheduled job.
pub(crate) const SCHEDULE_INTERVAL: Duration = Duration::from_secs(20);

/// A property of a job, or a way to use it, that must meet every fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobFeature {
    /// A batch job has several elements.
    Array,
    /// A batch job has two ranks that exchange data.
    Gang,
    /// A script runs a step on two nodes, and has a further line.
    Steps,
    /// The user copies the result files.
    Results,
    /// A batch task has further containers.
    BatchSidecars,
    /// The program exits with an error after its work.
    Failure,
    /// The program runs until its time limit.
    TimeLimit,
    /// The job has retries, and fails on one host.
    Retries,
    /// The job must not run again after a loss.
    NoRequeue,
    /// Each task needs a whole agent.
    Exclusive,
    /// The job runs at intervals.
    Schedule,
    /// Another job waits for the job.
    Dependency,
    /// The user removes the finished job while its follower waits.
    Removal,
    /// The user submits another program under the name of the finished job.
    NameReuse,
    /// A second job with the same title waits for the job.
    Singleton,
    /// A service has several instances.
    Replicas,
    /// An instance must never run twice at once.
    Single,
    /// A service runs on each agent.
    EveryAgent,
    /// Each instance has a persistent volume.
    Volume,
    /// A service has a named volume.
    NamedVolume,
    /// An instance has further containers.
    ServiceSidecars,
    /// A service has a health check and a readiness check.
    Checks,
    /// A service has a port in the network `cluster`.
    Network,
    /// A variable contains a secret, which the user changes.
    Secret,
    /// A service reloads a file with a secret. The user changes both.
    Template,
    /// The user submits another release of a service.
    Update,
    /// Each release has a task that must succeed first.
    Migration,
    /// Instances crash from time to time.
    Crashes,
    /// A service prefers one host, and ends with its first failure.
    NoRestarts,
}

impl JobFeature {
    pub(crate) const OF_BATCH_JOBS: &[Self] = &[
        Self::Array,
        Self::Gang,
        Self::Steps,
        Self::Results,
        Self::BatchSidecars,
        Self::Failure,
        Self::TimeLimit,
        Self::Retries,
        Self::NoRequeue,
        Self::Exclusive,
        Self::Schedule,
        Self::Dependency,
        Self::Removal,
        Self::NameReuse,
        Self::Singleton,
    ];
    pub(crate) const OF_SERVICES: &[Self] = &[
        Self::Replicas,
        Self::Single,
        Self::EveryAgent,
        Self::Volume,
        Self::NamedVolume,
        Self::ServiceSidecars,
        Self::Checks,
        Self::Network,
        Self::Secret,
        Self::Template,
        Self::Update,
        Self::Migration,
        Self::Crashes,
        Self::NoRestarts,
    ];

    pub(crate) fn all() -> Vec<Self> {
        [Self::OF_BATCH_JOBS, Self::OF_SERVICES].concat()
    }

    /// Returns the program that runs while the feature is in use.
    pub(crate) fn part(self) -> ProgramPart {
        if self == Self::Migration { ProgramPart::Migration } else { ProgramPart::Main }
    }
}

/// A job that another one waits for.
#[derive(Clone, Debug)]
pub(crate) struct Prerequisite {
    pub(crate) job: Rc<DrawnJob>,
    /// Whether each element waits only for the element with its index.
    pub(crate) is_by_element: bool,
}

/// One job file, with the facts from which the rules derive their expectations.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrawnJob {
    pub(crate) program: Program,
    pub(crate) features: BTreeSet<JobFeature>,
    pub(crate) is_service: bool,
    /// Number of instances, or of elements of an array.
    pub(crate) size: u32,
    /// The edition of the configuration file; 0 without one.
    pub(crate) text: u32,
    pub(crate) after: Vec<Prerequisite>,
    /// The scheduled job whose successful runs start those of this job.
    pub(crate) parent: Option<Rc<DrawnJob>>,
    /// The service whose first instance has the volume that this job mounts.
    pub(crate) lender: Option<Rc<DrawnJob>>,
    /// The job file as a user writes it, except for `after`.
    pub(crate) fields: Value,
    /// Whether the user has chosen that a gang ends with its rank 0.
    pub(crate) ends_with_rank_0: bool,
    /// Whether the user submits the job by flags, if all its fields have one.
    pub(crate) prefers_flags: bool,
}

impl DrawnJob {
    pub(crate) fn name(&self) -> &str {
        &self.program.job
    }

    pub(crate) fn has(&self, feature: JobFeature) -> bool {
        self.features.contains(&feature)
    }

    pub(crate) fn has_ranks(&self) -> bool {
        self.has(JobFeature::Gang) || self.has(JobFeature::Steps)
    }

    /// Reports whether an instance must never have two processes.
    pub(crate) fn is_single(&self) -> bool {
        self.has(JobFeature::Single) || self.has(JobFeature::Volume) || self.has(JobFeature::NamedVolume)
    }

    pub(crate) fn owns(&self, run: &ProgramRun) -> bool {
        run.program.job == self.program.job && run.program.release == self.program.release
    }

    /// Returns the exit status that the program gives a batch job.
    pub(crate) fn exit_status(&self) -> i32 {
        if self.has(JobFeature::TimeLimit) { TIMED_OUT } else { self.program.exit_status }
    }

    /// Returns the flags by which the user submits the job, if not by its file.
    pub(crate) fn flags(&self, exists: impl Fn(&Self) -> bool) -> Option<Vec<String>> {
        flags_of(&self.all_fields(exists)).filter(|_| self.prefers_flags)
    }

    /// Returns the job as the command line sends it. It waits only for the jobs that still exist.
    pub(crate) fn file(&self, exists: impl Fn(&Self) -> bool) -> JobFile {
        if let Some(words) = self.flags(&exists) {
            let job = cli::tasks::job_of_flags(&words);
            return job.unwrap_or_else(|error| panic!("{words:?} must be valid: {error:#}"));
        }
        let fields = self.all_fields(exists);
        JobFile::parse(&fields.to_string()).unwrap_or_else(|error| panic!("{fields} must be valid: {error}"))
    }

    fn all_fields(&self, exists: impl Fn(&Self) -> bool) -> Value {
        let mut fields = self.fields.clone();
        let mut after = Vec::new();
        let named = self.after.iter().filter(|one| exists(&one.job) && !self.has(JobFeature::Singleton));
        for Prerequisite { job, is_by_element } in named {
            let condition = match job.exit_status() {
                0 if *is_by_element => "each",
                0 => "ok",
                TIMED_OUT => "any",
                _ => "failed",
            };
            after.push(format!("{condition}:{}", job.name()));
        }
        fields["after"] = after.into();
        fields
    }
}

/// One step of a user.
#[derive(Clone, Debug)]
pub(crate) enum UserAction {
    Pause(Duration),
    Submit(Rc<DrawnJob>),
    /// Waits for the end of a batch job, or until all instances of a service are up to date.
    Await(Rc<DrawnJob>),
    Remove(Rc<DrawnJob>),
    /// Sets the secret that has the name of a service.
    SetSecret {
        service: String,
        value: u32,
    },
    /// Restarts a service, as the manual demands after a lost secret has got another value.
    Restart(Rc<DrawnJob>),
    Crash(Rc<DrawnJob>),
}

/// The actions of several users, who work independently.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrawnWorkload {
    pub(crate) scripts: Vec<Vec<UserAction>>,
}

impl DrawnWorkload {
    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Rc<DrawnJob>> {
        let actions = self.scripts.iter().flatten();
        actions.filter_map(|action| if let UserAction::Submit(job) = action { Some(job) } else { None })
    }

    /// Returns the job of a run, unless a fault has submitted that job.
    pub(crate) fn job_of(&self, run: &ProgramRun) -> Option<&Rc<DrawnJob>> {
        self.jobs().find(|job| job.owns(run))
    }
}
