//! Submits the job of a service, and follows its update.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use api::actors::{AWAITS_STOP_STATUS, MAX_SERVICE_TASKS, SERVICE_PORT_NAME, UNSUITABLE_STATUS};
use api::job_file::{CheckSpec, CommandLine, JobFile, JobKind, PortSpec, RestartPolicy, RouteSpec};
use api::jobs::{
    JobAction, JobId, JobReceipt, JobState, JobSummary, JobUpdate, SubmitRequest, TaskReport, WaitReason,
    WatchQuery,
};
use client::Client;
use futures_util::future::BoxFuture;
use protocol::actor_store::{LOCATION_KEY, check_service_name};

use super::client::{ServiceAccess, service_job};
use super::limits::{IDLE_AFTER, KEY_LIFETIME, MAX_KEY_LIFETIME, MIN_KEY_LIFETIME};
use super::store::{MastersStore, reset_stopped_service};
use super::task::{
    HTTP_PORT_NAME, HTTP_TOKEN_VARIABLE, POSTGRES_VARIABLE, SERVICE_ARGUMENT, ServiceSettings,
};
use crate::limits::{GRACE, MAX_FAILED_STARTS, WATCH_INTERVAL};
use crate::notes::{flush_notes, note};
use crate::owner::{
    BUILD_ADVICE, CANNOT_EXECUTE, attach_executable, blocking, default_user, program_command,
};
use crate::request::{job_file_with, span};
use crate::{ActorService, ActorTypes, Error};

/// The fields of a job file that a service sets itself.
const RESERVED_FIELDS: &[&str] = &[
    "name",
    "type",
    "command",
    "args",
    "instances",
    "every_agent",
    "ports",
    "network",
    "readiness",
    "workplace",
    "docker",
    "tty",
];

/// A service that has not been deployed yet. Awaiting it submits the job, and returns a connection when all tasks are ready.
///
/// If the service runs already, its tasks are replaced one after another, and no call fails. If the new version cannot read
/// the state or keeps failing at its start, the future rolls the service back, and fails with the reason.
#[must_use = "a service is deployed only when it is awaited"]
pub struct Deployment {
    access: ServiceAccess,
    types: ActorTypes,
    name: String,
    size: u32,
    resources: String,
    /// Fields of a job file, in TOML.
    fields: String,
    executable: Option<PathBuf>,
    idle_after: Duration,
    key_lifetime: Duration,
    postgres_secret: Option<String>,
    http_token_secret: Option<String>,
    hosts: Vec<String>,
    is_open_to_everybody: bool,
    allows_plain_http: bool,
}

impl Deployment {
    pub(crate) fn new(
        access: ServiceAccess,
        types: ActorTypes,
        name: &str,
        size: u32,
        resources: &str,
    ) -> Self {
        Self {
            access,
            types,
            name: name.to_owned(),
            size,
            resources: resources.to_owned(),
            fields: String::new(),
            executable: None,
            idle_after: IDLE_AFTER,
            key_lifetime: KEY_LIFETIME,
            postgres_secret: None,
            http_token_secret: None,
            hosts: Vec::new(),
            is_open_to_everybody: false,
            allows_plain_http: false,
        }
    }

    /// Adds lines of a job file in TOML, such as `team = 'shop'` or `autoscale = { max = 8, cpu_percent = 60 }`.
    pub fn with(mut self, lines: &str) -> Self {
        self.fields.extend([lines, "\n"]);
        self
    }

    /// Runs this build of the same program in the tasks, as [`PoolRequest::executable`](crate::PoolRequest::executable) does.
    pub fn executable(mut self, path: impl Into<PathBuf>) -> Self {
        self.executable = Some(path.into());
        self
    }

    /// Sets the time without messages after which an actor leaves memory. The default is five minutes.
    pub fn idle_after(mut self, idle: Duration) -> Self {
        self.idle_after = idle;
        self
    }

    /// Sets the time for which an actor remembers an [idempotency key](crate::ServiceActor::with_idempotency_key), from
    /// one minute to 30 days. The default is ten minutes. Each key takes about 25 bytes of the store, and its reply.
    pub fn key_lifetime(mut self, lifetime: Duration) -> Self {
        self.key_lifetime = lifetime;
        self
    }

    /// Stores the state in PostgreSQL. The team's secret with this name contains an address such as
    /// `postgres://bank:password@db.example.com/bank?sslmode=verify-full`.
    ///
    /// If the state is in the masters' store, the deployment tries the database, stops the service, and moves the state.
    /// Calls wait meanwhile.
    #[cfg(feature = "postgres")]
    pub fn postgres(mut self, secret: &str) -> Self {
        self.postgres_secret = Some(secret.to_owned());
        self
    }

    /// Accepts the messages of [`ActorTypes::http`] from those who send the value of this secret as a bearer token. It
    /// also needs [`Self::publish`] or [`Self::allow_plain_http`].
    pub fn http_token(mut self, secret: &str) -> Self {
        self.http_token_secret = Some(secret.to_owned());
        self
    }

    /// Lets the ingress serve the messages of [`ActorTypes::http`] under a host name. It also needs
    /// [`Self::http_token`] or [`Self::open_to_everybody`].
    pub fn publish(mut self, host: &str) -> Self {
        self.hosts.push(host.to_owned());
        self
    }

    /// Lets everybody who reaches the ingress send the [published](Self::publish) messages without a token.
    pub fn open_to_everybody(mut self) -> Self {
        self.is_open_to_everybody = true;
        self
    }

    /// Lets clients send the [token](Self::http_token) and their messages straight to the tasks, without encryption.
    pub fn allow_plain_http(mut self) -> Self {
        self.allows_plain_http = true;
        self
    }

    fn invalid(&self, problem: impl std::fmt::Display) -> Error {
        Error::Invalid(format!("the service '{}' is invalid: {problem}", self.name))
    }

    /// Returns the job without its program.
    fn job_file(&self) -> Result<JobFile, Error> {
        let mut file = job_file_with(&self.fields, RESERVED_FIELDS, &self.resources)
            .map_err(|problem| self.invalid(problem))?;
        let given = file.to_json();
        file.name = self.name.as_str().into();
        if file.name.named_team().is_none() && file.team.is_none() {
            file.name = service_job(&self.name)?;
        }
        if self.types.keyed.is_empty() {
            return Err(self.invalid(
                "it has no actors; add `.durable::<..>()` or `.in_memory::<..>()` to the `ActorTypes`",
            ));
        }
        check_service_name(file.name.base()).map_err(|problem| self.invalid(problem))?;
        if !(1..=MAX_SERVICE_TASKS).contains(&self.size) {
            return Err(self.invalid(format!("it needs 1 to {MAX_SERVICE_TASKS} tasks")));
        }
        if !(MIN_KEY_LIFETIME..=MAX_KEY_LIFETIME).contains(&self.key_lifetime) {
            return Err(self.invalid("its `.key_lifetime(..)` must be between one minute and 30 days"));
        }
        file.kind = Some(JobKind::Service);
        file.instances = given.get("autoscale").is_none().then_some(self.size);
        file.network = Some("host".into());
        file.kill_grace.get_or_insert(span(GRACE));
        if given.get("restart").is_none() {
            file.restart =
                RestartPolicy { delay: span("200ms"), max_delay: span("5s"), ..RestartPolicy::default() }
                    .into();
        }
        file.env.entry("RUST_BACKTRACE".to_owned()).or_insert_with(|| "1".to_owned());
        let secrets =
            [(POSTGRES_VARIABLE, &self.postgres_secret), (HTTP_TOKEN_VARIABLE, &self.http_token_secret)];
        file.secrets.extend(
            secrets.into_iter().filter_map(|(name, secret)| Some((name.to_owned(), secret.clone()?))),
        );
        file.ports.push(PortSpec { name: Some(SERVICE_PORT_NAME.to_owned()), ..PortSpec::default() });
        let http_port = self.http_port(sets_variable(&file, HTTP_TOKEN_VARIABLE))?;
        file.ports.extend(http_port);
        let hosts = self.access.hosts.as_ref();
        let command =
            hosts.map_or_else(|| program_command(SERVICE_ARGUMENT), |hosts| hosts.service_placeholder());
        file.command = Some(CommandLine::Shell(command));
        // Without a command, the check connects to the first port.
        let command = hosts.map(|hosts| hosts.readiness_command());
        let readiness = CheckSpec {
            command,
            interval: span("10s"),
            unready_interval: Some(span("200ms")),
            ..CheckSpec::default()
        };
        file.readiness = Some(readiness.into());
        Ok(file)
    }

    /// Returns the port for HTTP, if the deployment has any setting for such clients.
    fn http_port(&self, has_token: bool) -> Result<Option<PortSpec>, Error> {
        let is_published = !self.hosts.is_empty();
        if !(has_token || is_published || self.is_open_to_everybody || self.allows_plain_http) {
            return Ok(None);
        }
        if self.types.http.is_empty() {
            return Err(self.invalid(
                "it offers no message over HTTP; add `.http::<Actor, Message>()` to the `ActorTypes`",
            ));
        }
        if has_token == self.is_open_to_everybody {
            return Err(
                self.invalid("its HTTP clients need either `.http_token(secret)` or `.open_to_everybody()`")
            );
        }
        if !is_published && !self.allows_plain_http {
            return Err(self.invalid(
                "its own port for HTTP has no TLS; add `.publish(host)` for HTTPS, or `.allow_plain_http()`",
            ));
        }
        let route =
            is_published.then(|| RouteSpec { hosts: self.hosts.clone(), ..RouteSpec::default() }.into());
        Ok(Some(PortSpec { name: Some(HTTP_PORT_NAME.to_owned()), route, ..PortSpec::default() }))
    }

    /// Uploads the program. Blocks.
    fn prepare(&self) -> Result<SubmitRequest, Error> {
        let file = self.job_file()?;
        let mut request =
            SubmitRequest { default_user: default_user(), require_fit: true, ..SubmitRequest::new(file) };
        let build = match &self.access.hosts {
            Some(hosts) => {
                let types = &self.types;
                let description = format!(
                    "{} {} {:?}",
                    types.describe_keyed(),
                    types.http.len(),
                    types.providers.identity()
                );
                let build = format!("{:016x}", protocol::stable_hash(&description));
                hosts.add_service_build(&build, self.types.clone());
                build
            }
            None => attach_executable(&self.access.login.client(), &mut request, self.executable.as_deref())?
                .to_string(),
        };
        let resources = &request.job.resources;
        let settings = ServiceSettings {
            build,
            variables_hash: protocol::stable_hash(&format!(
                "{:?} {:?}",
                request.job.env, request.job.secrets
            )),
            key_lifetime_ms: self.key_lifetime.as_millis() as u64,
            threads: (resources.cpus.as_f64().ceil() as usize).clamp(1, libactor::limits::MAX_WORKERS),
            memory_bytes: resources.mem.bytes() as usize,
            idle_after_ms: self.idle_after.as_millis().try_into().unwrap_or(u64::MAX),
            hosts: self.hosts.clone(),
        };
        request.job.env.extend(settings.into_variables());
        Ok(request)
    }

    async fn run(self) -> Result<ActorService, Error> {
        let access = self.access.clone();
        let request = blocking(move || self.prepare()).await?;
        let job =
            request.job.team.as_ref().map_or(request.job.name.clone(), |team| request.job.name.or_team(team));
        let update = Update {
            client: access.login.client(),
            store: MastersStore::patient(access.login.client(), job.clone()),
            is_quiet: access.hosts.is_some(),
        };
        let result = update.perform(request).await;
        flush_notes();
        access.connect_to(result?).await
    }
}

fn sets_variable(file: &JobFile, name: &str) -> bool {
    file.secrets.contains_key(name) || file.env.contains_key(name)
}

impl IntoFuture for Deployment {
    type Output = Result<ActorService, Error>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl std::fmt::Debug for Deployment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Deployment({})", self.name)
    }
}

/// The submission of one version.
struct Update {
    client: Client,
    store: MastersStore,
    is_quiet: bool,
}

impl Update {
    async fn ask<T: Send + 'static>(
        &self,
        request: impl FnOnce(Client) -> Result<T, client::ClientError> + Send + 'static,
    ) -> Result<T, Error> {
        let client = self.client.clone();
        Ok(blocking(move || request(client)).await?)
    }

    fn note(&self, text: impl std::fmt::Display) {
        if !self.is_quiet {
            note(format_args!("{}: {text}", self.store.job()));
        }
    }

    /// Returns the job when it is ready.
    async fn perform(&self, request: SubmitRequest) -> Result<JobId, Error> {
        let planned = request.clone();
        let job = self.ask(move |client| client.plan_job(planned)).await?.name.exact();
        let name = job.clone();
        let earlier = self.ask(move |client| client::if_found(client.job(&name))).await?;
        let earlier = earlier.filter(|earlier| !earlier.summary.state.has_ended());
        if earlier.as_ref().is_some_and(|earlier| !earlier.spec.task.serves_actors()) {
            return Err(Error::Invalid(format!(
                "the job '{job}' is no actor service; stop it, or choose another name"
            )));
        }
        let location = self.store.read_keys(&[LOCATION_KEY]).await?;
        if earlier.is_none() && location.entry(0).is_some() {
            self.reset_stopped(&job, location.version(0)).await?;
        }
        let mut receipt = self.submit(request.clone()).await?;
        let mut result = self.await_version(&job, &receipt).await?;
        // Only a task can read the address of the database, so only a task can try it.
        if matches!(&result, Err(UpdateFailure::Task(task)) if task.exit_status == Some(AWAITS_STOP_STATUS)) {
            self.note("stopping the service to move its state to PostgreSQL; if this is interrupted, deploy it again");
            self.change(&job, JobAction::Stop).await?;
            self.watch(&job, |update| update.summary.state.has_ended().then_some(())).await?;
            self.reset_stopped(&job, self.store.read_keys(&[LOCATION_KEY]).await?.version(0)).await?;
            receipt = self.submit(request).await?;
            result = self.await_version(&job, &receipt).await?;
        }
        let reason = match result {
            Ok(()) => return Ok(job),
            Err(UpdateFailure::Ended(reason)) => reason,
            Err(UpdateFailure::Task(task)) if !receipt.changed => self.explain(&job, &task).await?,
            Err(UpdateFailure::Task(task)) => {
                let reason = self.explain(&job, &task).await?;
                let outcome = if let Some(outcome) = self.follow_scheduler(&job, &receipt, &task).await? {
                    outcome
                } else {
                    let has_moved =
                        self.store.read_keys(&[LOCATION_KEY]).await?.version(0) != location.version(0);
                    self.undo(&job, earlier.map(|earlier| earlier.summary), has_moved).await?
                };
                format!("{reason}; {outcome}")
            }
        };
        Err(Error::FailedStart(format!("cannot deploy {}: {reason}", receipt.name)))
    }

    async fn submit(&self, request: SubmitRequest) -> Result<JobReceipt, Error> {
        let receipt = self.ask(|client| client.submit_job(request)).await?;
        self.note(format_args!("waiting for the tasks of version {}", receipt.version));
        Ok(receipt)
    }

    async fn reset_stopped(&self, job: &JobId, location_version: u64) -> Result<(), Error> {
        let renewed = reset_stopped_service(&self.store, location_version).await;
        renewed.map_err(|error| Error::FailedStart(format!("cannot deploy {job}: {error}")))
    }

    /// Describes the scheduler's reaction to a failed task. Returns `None` if it leaves the failed version in place: it
    /// has no ready version to return to, or it retries the task until the deadline of the update.
    async fn follow_scheduler(
        &self,
        job: &JobId,
        receipt: &JobReceipt,
        task: &TaskReport,
    ) -> Result<Option<&'static str>, Error> {
        let fails_update = task.exit_status == Some(UNSUITABLE_STATUS);
        let decided = |JobUpdate { summary, .. }| {
            (!fails_update || progress_of(&summary, receipt.version).is_some()).then_some(summary)
        };
        let summary = self.watch(job, decided).await?;
        Ok(if summary.state == JobState::Stopping || summary.state.has_ended() {
            Some("the service was stopped")
        } else if summary.version == receipt.version {
            (summary.overdue && summary.state == JobState::Paused)
                .then_some("the update is paused; 'meseta rollback' undoes it")
        } else if summary.update_failure.is_some() {
            let rollback = JobReceipt { version: summary.version, ..receipt.clone() };
            Some(self.await_rollback(job, &rollback).await?)
        } else {
            Some("another change has replaced this version")
        })
    }

    /// Undoes a failed deployment that the scheduler leaves in place, as far as possible, and describes the result.
    async fn undo(
        &self,
        job: &JobId,
        earlier: Option<JobSummary>,
        has_moved: bool,
    ) -> Result<&'static str, Error> {
        let Some(earlier) = earlier else {
            self.change(job, JobAction::Stop).await?;
            return Ok("the service was stopped");
        };
        if has_moved {
            return Ok("the state is in PostgreSQL now, so the earlier version cannot return");
        }
        let receipt = self.change(job, JobAction::Rollback { version: Some(earlier.version) }).await?;
        self.await_rollback(job, &receipt).await
    }

    async fn await_rollback(&self, job: &JobId, receipt: &JobReceipt) -> Result<&'static str, Error> {
        Ok(match self.await_version(job, receipt).await? {
            Ok(()) => "the service was rolled back",
            Err(_) => "the rollback has failed too; see 'meseta status'",
        })
    }

    async fn change(&self, job: &JobId, action: JobAction) -> Result<JobReceipt, Error> {
        let job = job.clone();
        self.ask(move |client| client.change_job(&job, action)).await
    }

    /// Passes each change of a job to a function, until that returns a result.
    async fn watch<T>(
        &self,
        job: &JobId,
        mut decide: impl FnMut(JobUpdate) -> Option<T>,
    ) -> Result<T, Error> {
        let mut after = None;
        loop {
            let query = WatchQuery {
                name: job.clone(),
                after,
                timeout_ms: WATCH_INTERVAL.as_millis() as u64,
                tasks: true,
            };
            let update = self.ask(move |client| client.watch_job(&query)).await?;
            after = Some(update.revision.clone());
            if let Some(result) = decide(update) {
                return Ok(result);
            }
        }
    }

    async fn await_version(
        &self,
        job: &JobId,
        receipt: &JobReceipt,
    ) -> Result<Result<(), UpdateFailure>, Error> {
        let mut failed_starts: BTreeMap<u32, BTreeSet<_>> = BTreeMap::new();
        let mut is_first = true;
        let mut shown = String::new();
        self.watch(job, |JobUpdate { summary, tasks, .. }| {
            // The first response also lists the failures from before an unchanged submission.
            let counts_failures = receipt.changed || !std::mem::take(&mut is_first);
            for task in tasks
                .into_iter()
                .filter(|task| counts_failures && task.version == receipt.version && task.failed)
            {
                let of_index = failed_starts.entry(task.index).or_default();
                of_index.insert(task.id.clone());
                if matches!(task.exit_status, Some(UNSUITABLE_STATUS | AWAITS_STOP_STATUS))
                    || of_index.len() >= MAX_FAILED_STARTS as usize
                {
                    return Some(Err(UpdateFailure::Task(task.into())));
                }
            }
            if summary
                .waiting
                .is_some_and(|reason| !matches!(reason, WaitReason::Starting | WaitReason::Backoff))
                && shown != summary.message
            {
                shown.clone_from(&summary.message);
                self.note(&shown);
            }
            progress_of(&summary, receipt.version)
        })
        .await
    }

    async fn explain(&self, job: &JobId, task: &TaskReport) -> Result<String, Error> {
        let service = job.clone();
        let version = task.version;
        if let Some(reason) = self.ask(move |client| client.actor_service_failure(&service, version)).await? {
            return Ok(reason);
        }
        let mut reason = format!(
            "its tasks keep failing ({}); 'meseta logs {}' shows their output",
            task.message, task.id
        );
        if task.exit_status.is_some_and(|status| CANNOT_EXECUTE.contains(&status)) {
            reason += &format!("; if {} has another processor or other libraries, {BUILD_ADVICE}", task.host);
        }
        Ok(reason)
    }
}

enum UpdateFailure {
    /// The scheduler or another user has ended the update, for this reason.
    Ended(String),
    /// This task shows that the version does not work.
    Task(Box<TaskReport>),
}

fn progress_of(summary: &JobSummary, version: u64) -> Option<Result<(), UpdateFailure>> {
    if summary.state == JobState::Running && summary.version == version && summary.healthy >= summary.desired
    {
        return Some(Ok(()));
    }
    let reason = if summary.version != version || summary.overdue {
        summary
            .update_failure
            .clone()
            .unwrap_or_else(|| "another change has replaced this version".to_owned())
    } else if summary.state == JobState::Paused {
        format!("the update is paused; 'meseta job promote {}' continues it", summary.name)
    } else if summary.state == JobState::Stopping || summary.state.has_ended() {
        "the service was stopped".to_owned()
    } else {
        return None;
    };
    Some(Err(UpdateFailure::Ended(reason)))
}
