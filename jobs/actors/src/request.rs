//! The settings of a new pool, and its job file.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use api::actors::{PORT_NAME, WORKER_PORT_NAME};
use api::job_file::{JobFile, JobFileError, JobKind, PortSpec, RestartPolicy, TaskSize, ValueError, Written};
use futures_util::future::BoxFuture;
use protocol::notation::Span;

use crate::limits::{GRACE, LEASE, MAX_POOL_TASKS, MIN_LEASE, SILENCE};
use crate::owner::PoolOwner;
use crate::workers::WorkerSettings;
use crate::{Error, Pool};

/// The fields of a job file that a pool sets itself, or whose defaults it needs.
const RESERVED_FIELDS: &[&str] = &[
    "name",
    "type",
    "command",
    "args",
    "instances",
    "autoscale",
    "every_agent",
    "array",
    "nodes",
    "end_with_rank_0",
    "steps",
    "retries",
    "retry_on",
    "restart",
    "update",
    "before_update",
    "replace_after",
    "workplace",
    "docker",
    "network",
    "tty",
];

/// A pool that has not been started yet. Awaiting it submits the job, and returns when all tasks run.
///
/// While the tasks wait in the queue, the program prints the reason. The future fails if they could never fit, or keep
/// failing at their start. Dropping it stops the job.
#[must_use = "a pool starts only when it is awaited"]
pub struct PoolRequest {
    owner: Arc<PoolOwner>,
    settings: PoolSettings,
}

#[derive(Clone, Debug)]
pub(crate) struct PoolSettings {
    pub(crate) name: String,
    pub(crate) size: u32,
    pub(crate) resources: String,
    /// Fields of a job file, in TOML or JSON.
    pub(crate) fields: String,
    pub(crate) is_gang: bool,
    pub(crate) executable: Option<PathBuf>,
    pub(crate) lease: Duration,
    pub(crate) patience: Duration,
    /// Present if the tasks run the workers of a script instead of actors.
    pub(crate) workers: Option<WorkerSettings>,
}

impl PoolRequest {
    pub(crate) fn new(owner: Arc<PoolOwner>, name: &str, size: u32, resources: &str) -> Self {
        Self { owner, settings: PoolSettings::new(name, size, resources) }
    }

    /// Starts all tasks at the same moment, each on its own host, and restarts all if one is lost. The tasks get the
    /// variables of a job with `nodes`, such as `MASTER_ADDR`. Such a pool cannot change its size.
    /// [`Pool::supervise_ranks`] starts several ranks on each host.
    pub fn together(mut self) -> Self {
        self.settings.is_gang = true;
        self
    }

    /// Adds lines of a job file in TOML, such as `team = 'research'`, `class = 'scavenger'` or `image = 'debian:13'`.
    pub fn with(mut self, lines: &str) -> Self {
        self.settings.fields.extend([lines, "\n"]);
        self
    }

    /// Runs this build of the same program in the tasks, instead of the owner's own executable. An owner needs it if the
    /// agents have another processor, another operating system, or an older C library. Only the names of its actor
    /// types are compared with the owner's, so build it again after each change.
    pub fn executable(mut self, path: impl Into<PathBuf>) -> Self {
        self.settings.executable = Some(path.into());
        self
    }

    /// Sets the time after which the pool ends if its owner has vanished. The default is 60 seconds, and the minimum is 20.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.settings.lease = lease;
        self
    }

    /// Sets the time after which an unreachable task is replaced, so that its actors lose their state. The default is 15
    /// seconds. A connection that falls silent without being closed is never noticed sooner than that.
    ///
    /// The actors of a task pause shortly before this time has passed without their owner. If their task may still be
    /// running, they start elsewhere after five seconds at the earliest.
    pub fn give_up_after(mut self, patience: Duration) -> Self {
        self.settings.patience = patience;
        self
    }
}

impl IntoFuture for PoolRequest {
    type Output = Result<Pool, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.owner.start_pool(self.settings))
    }
}

pub(crate) fn check_size(size: u32) -> Result<(), Error> {
    if size > MAX_POOL_TASKS {
        return Err(Error::Invalid(format!(
            "a pool can have at most {MAX_POOL_TASKS} tasks; one task can run many actors"
        )));
    }
    Ok(())
}

fn set_resource(size: &mut TaskSize, name: &str, amount: &str) -> Result<(), ValueError> {
    match name {
        "cpus" => size.cpus = amount.parse()?,
        "mem" => size.mem = amount.parse()?,
        "disk" => size.disk = amount.parse()?,
        "gpus" => size.request_gpus(amount.parse()?),
        _ => drop(size.custom.insert(name.to_owned(), amount.parse()?)),
    }
    Ok(())
}

pub(crate) fn span(constant: &str) -> Written<Span> {
    constant.parse().expect("the constant must be a duration")
}

/// Reason why the lines or the resources of a pool or of a service are not valid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JobFieldsError {
    #[error(transparent)]
    Lines(#[from] JobFileError),
    #[error("it cannot have the field '{0}'; remove it")]
    Reserved(String),
    #[error("expected resources such as \"cpus:1;mem:256\", but got '{0}'")]
    NoResource(String),
    #[error("'{0}': {1}")]
    Amount(String, ValueError),
}

/// Returns a job with the user's lines and resources.
pub(crate) fn job_file_with(
    fields: &str,
    reserved: &[&str],
    resources: &str,
) -> Result<JobFile, JobFieldsError> {
    let mut file = JobFile::parse_incomplete(fields)?;
    let given = file.to_json();
    if let Some(field) = reserved.iter().find(|field| given.get(field).is_some()) {
        return Err(JobFieldsError::Reserved((*field).to_owned()));
    }
    for part in resources.split(';').filter(|part| !part.trim().is_empty()) {
        let (name, amount) =
            part.split_once(':').ok_or_else(|| JobFieldsError::NoResource(part.to_owned()))?;
        set_resource(&mut file.resources, name.trim(), amount.trim())
            .map_err(|error| JobFieldsError::Amount(part.to_owned(), error))?;
    }
    Ok(file)
}

impl PoolSettings {
    pub(crate) fn new(name: &str, size: u32, resources: &str) -> Self {
        Self {
            name: name.to_owned(),
            size,
            resources: resources.to_owned(),
            fields: String::new(),
            is_gang: false,
            executable: None,
            lease: LEASE,
            patience: SILENCE,
            workers: None,
        }
    }

    /// Returns the job of the pool, without its command. The suffix tells it from the pools of other programs.
    pub(crate) fn job_file(&self, suffix: u32) -> Result<JobFile, Error> {
        let invalid =
            |problem: String| Error::Invalid(format!("the pool '{}' is invalid: {problem}", self.name));
        check_size(self.size)?;
        if self.lease < MIN_LEASE {
            return Err(invalid(format!("its lease must last at least {MIN_LEASE:?}")));
        }
        // A script uploads its project itself.
        let reserved =
            RESERVED_FIELDS.iter().filter(|field| self.workers.is_none() || **field != "workplace");
        let reserved: Vec<&str> = reserved.copied().collect();
        let mut file = job_file_with(&self.fields, &reserved, &self.resources)
            .map_err(|error| invalid(error.to_string()))?;
        if file.team.is_none()
            && let Some(team) = crate::owner::variable("MESETA_TEAM")
        {
            file.team = Some(team.parse().map_err(|error| invalid(format!("MESETA_TEAM: {error}")))?);
        }
        file.name = format!("{}-{suffix:08x}", self.name).as_str().into();
        let port = if self.workers.is_some() { WORKER_PORT_NAME } else { PORT_NAME };
        file.ports.push(PortSpec { name: Some(port.to_owned()), ..PortSpec::default() });
        if self.workers.is_none() {
            file.env.entry("RUST_BACKTRACE".to_owned()).or_insert_with(|| "1".to_owned());
        }
        // A script limits the restarts of its workers itself.
        let max_delay = span(if self.workers.is_some() { "500ms" } else { "5s" });
        file.restart = RestartPolicy { delay: span("50ms"), max_delay, ..RestartPolicy::default() }.into();
        file.kill_grace.get_or_insert(span(GRACE));
        if self.is_gang {
            file.kind = Some(JobKind::Batch);
            file.nodes = Some(self.size);
            file.retries = u32::MAX;
        } else {
            file.kind = Some(JobKind::Service);
            file.instances = Some(self.size);
            file.shutdown_delay.get_or_insert(span("0s"));
            // A long wait in the queue is no failed update.
            file.update.deadline = span("52weeks");
            file.update.min_healthy_time = span("0s");
        }
        Ok(file)
    }
}
