//! Runs a job to its end: prints its output and its states, and handles signals.

use std::io;
use std::process::ExitCode;
use std::time::Duration;

use libactor::{Clock, Time};
use protocol::output::Stream;
use protocol::{FrameworkId, Resources, Role, TaskState, TaskStatus};
use scheduler_driver::SchedulerDriver;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::output::{CopyOptions, OutputFollower, Reader, TaskEnd};
use super::reporter::{Reporter, print_note};
use super::scheduler::{SharedJob, reconcile};
use super::{JobEvent, JobHandle, exit_status, fit};
use crate::commands::CommandError;
use crate::commands::leader::post;
use crate::master_client::{MasterClient, Request, TaskSandbox};
use crate::output::{Progress, REFRESH_INTERVAL};
use crate::runtime::{HangupSignal, TerminationSignals};

/// Time without a master after which the reason is determined.
const PROBE_DELAY: Duration = Duration::from_millis(300);
/// Time without a master after which the user is told. The message is repeated at ten times this interval.
const NO_MASTER_DELAY: Duration = Duration::from_secs(3);
/// Time with a master but without a launched task after which the user is told why.
const NO_TASK_DELAY: Duration = Duration::from_secs(5);
/// Interval at which the reason is determined again, because agents come and go.
const EXPLANATION_INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which the master is asked for the states of the running tasks.
const RECONCILIATION_INTERVAL: Duration = Duration::from_secs(60);
/// Time for killed tasks to terminate before the framework is removed. It is longer than the default grace period of
/// `meseta run`.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// Time to copy the rest of the output after an interrupt.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);

/// Signals that a running job handles.
#[derive(Debug)]
pub struct JobSignals {
    pub terminate: TerminationSignals,
    pub hangup: HangupSignal,
}

impl JobSignals {
    /// Installs the handlers.
    ///
    /// # Errors
    /// A handler can't be installed.
    pub fn listen() -> io::Result<Self> {
        Ok(Self { terminate: TerminationSignals::listen()?, hangup: HangupSignal::listen()? })
    }

    /// Waits for a signal that ends the command, and returns its number. The job outlives the terminal from which it was
    /// started, as batch jobs do.
    async fn next(&mut self) -> i32 {
        loop {
            tokio::select! {
                biased;
                signal = self.terminate.next() => return signal,
                () = self.hangup.next() => if !self.hangup.is_ignored() {
                    let pid = std::process::id();
                    print_note(&format!("the terminal was closed (SIGHUP); the job continues, and 'kill {pid}' ends it"));
                },
            }
        }
    }
}

/// Cluster of a job, and what the user sees of it.
#[derive(Debug)]
pub struct JobOptions {
    /// Addresses of the masters as `host:port`.
    pub masters: Vec<String>,
    /// Time to find a leading master.
    pub master_timeout: Duration,
    pub reporter: Reporter,
}

/// Waits for the end of a job and returns its exit code. The first interrupt kills the tasks and waits for them, the second
/// one does not wait.
///
/// # Errors
/// The thread that copies the output can't be started.
pub async fn run_job(
    driver: &SchedulerDriver,
    job: JobHandle,
    mut signals: JobSignals,
    options: JobOptions,
) -> io::Result<ExitCode> {
    let has_prefix = job.job.lock().is_pod();
    let whole_lines = has_prefix || job.job.lock().spec().instances > 1;
    let copy = CopyOptions {
        streams: &Stream::ALL,
        since: None,
        whole_lines,
        has_prefix,
        has_timestamps: false,
        reader: Reader::Attached,
    };
    let output = OutputFollower::start(MasterClient::new(options.masters.clone(), Duration::ZERO), copy)?;
    forward_signals(&job.job, driver)?;
    let clock = Clock::real();
    let mut run = JobRun { driver, job, options, output, clock, framework_id: None, interrupted: None };
    let code = run.wait(&mut signals).await;
    // The sandboxes are served as long as the framework exists.
    let (clock, is_interrupted) = (run.clock.clone(), run.interrupted.is_some());
    let code = tokio::select! {
        biased;
        signal = signals.next() => exit_status::SIGNALED + signal,
        status = run.output.finish(&clock) => {
            if code == 0 && status != 0 { exit_status::OUTPUT_INCOMPLETE } else { code }
        }
        // The agent of an interrupted task may not answer.
        () = clock.sleep(OUTPUT_TIMEOUT), if is_interrupted => {
            print_note("not waiting for the rest of the output; 'meseta logs' shows it");
            code
        }
    };
    driver.stop(false);
    driver.ended().await;
    Ok(ExitCode::from(u8::try_from(code).unwrap_or(1)))
}

struct JobRun<'a> {
    driver: &'a SchedulerDriver,
    job: JobHandle,
    options: JobOptions,
    output: OutputFollower,
    clock: Clock,
    /// `None` until the framework has subscribed.
    framework_id: Option<FrameworkId>,
    /// Signal that has interrupted the job.
    interrupted: Option<i32>,
}

impl JobRun<'_> {
    /// Waits for the end of the job and returns its exit status.
    async fn wait(&mut self, signals: &mut JobSignals) -> i32 {
        let start = self.clock.now();
        let mut deadline = start + NO_MASTER_DELAY.min(self.options.master_timeout);
        let mut unreachable = Box::pin(report_unreachable(self.options.masters.clone()));
        let (mut progress, downloads) =
            (Progress::transient(), self.job.job.lock().spec().command.uris.len());
        loop {
            let waits_for_time = self.framework_id.is_none() || self.interrupted.is_some();
            tokio::select! {
                biased;
                signal = signals.next() => {
                    let repeated = self.interrupted.replace(signal).is_some();
                    if repeated || self.job.cancel(self.driver) || self.framework_id.is_none() {
                        if self.job.job.lock().running().next().is_some() {
                            print_note("not waiting for the end of the tasks; their agents kill them when they can");
                        }
                        return exit_status::SIGNALED + signal;
                    }
                    deadline = self.clock.now() + KILL_TIMEOUT;
                }
                // Passes on the requests that the copier had no room for. It ends only when it is told to.
                _ = self.output.ended(&self.clock) => return exit_status::INTERNAL,
                event = self.job.events.recv() => {
                    progress.erase();
                    if let Some(code) = self.handle(event) {
                        return self.interrupted.map_or(code, |signal| exit_status::SIGNALED + signal);
                    }
                }
                () = &mut unreachable, if self.framework_id.is_none() => {}
                () = self.clock.sleep(REFRESH_INTERVAL), if downloads > 0 && self.options.reporter.all_states => {
                    if self.job.job.lock().is_staging() {
                        progress.update("the agent is fetching the files of the task", 0, 0);
                    }
                }
                () = self.clock.sleep_until(deadline), if waits_for_time => {
                    if let Some(signal) = self.interrupted {
                        return exit_status::SIGNALED + signal;
                    }
                    match self.without_master(start) {
                        Some(next) => deadline = next,
                        None => return exit_status::NO_MASTER,
                    }
                }
            }
        }
    }

    /// Handles an event of the scheduler. Returns the exit status if it is the last one.
    fn handle(&mut self, event: Option<JobEvent>) -> Option<i32> {
        match event {
            Some(JobEvent::Subscribed(framework_id)) => {
                self.framework_id = Some(framework_id.clone());
                tokio::task::spawn_local(reconcile_regularly(
                    self.job.job.clone(),
                    self.driver.clone(),
                    self.clock.clone(),
                ));
                let masters = self.options.masters.clone();
                tokio::task::spawn_local(explain_waiting(
                    self.job.job.clone(),
                    framework_id,
                    masters,
                    self.clock.clone(),
                ));
            }
            Some(JobEvent::Disconnected) => print_note("lost connection to the master; reconnecting"),
            Some(JobEvent::Task(status)) => {
                self.options.reporter.state_changed(&status);
                self.copy_output(&status);
            }
            Some(JobEvent::Done(code)) => return Some(code),
            Some(JobEvent::Failed(message)) => {
                print_note(&format!("the master has rejected the job: {message}"));
                return Some(exit_status::REJECTED);
            }
            None => {
                let error = self.driver.error().unwrap_or_else(|| "the scheduler driver has stopped".into());
                print_note(&error);
                return Some(exit_status::INTERNAL);
            }
        }
        None
    }

    /// Copies the output of a task from its first state on. The sandbox exists then, unless the task could not be started.
    fn copy_output(&mut self, status: &TaskStatus) {
        let job = self.job.job.lock();
        let (Some(framework_id), Some((agent_id, agent))) = (&self.framework_id, job.agent(&status.task_id))
        else {
            return;
        };
        let executor_id = status.executor_id.as_ref().map_or(status.task_id.as_str(), |id| id.as_str());
        let below = if job.is_pod() { format!("/tasks/{}", status.task_id) } else { String::new() };
        let sandbox = TaskSandbox {
            framework_id: framework_id.to_string(),
            task_id: status.task_id.to_string(),
            agent_id: agent_id.to_string(),
            agent: Some(agent.to_owned()),
            path: format!("/frameworks/{framework_id}/executors/{executor_id}/runs/latest{below}"),
        };
        if !matches!(status.state, TaskState::Staging | TaskState::Unreachable) {
            self.output.follow(sandbox.clone(), None);
        }
        if status.state.is_terminal() {
            let end = match status.state {
                TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator => TaskEnd::Lost,
                TaskState::Finished => TaskEnd::AfterStart,
                _ => TaskEnd::MaybeBeforeStart,
            };
            self.output.terminated(sandbox, end);
        }
    }

    /// Tells the user that no master leads. Returns the time of the next check, or `None` if it was the last one.
    fn without_master(&self, start: Time) -> Option<Time> {
        let JobOptions { masters, master_timeout, .. } = &self.options;
        let (masters, now) = (masters.join(","), self.clock.now());
        if now.since(start) >= *master_timeout {
            print_note(&format!("no leading master at {masters} within {master_timeout:?}; giving up"));
            return None;
        }
        print_note(&format!("no leading master at {masters} yet; still trying"));
        Some((now + NO_MASTER_DELAY * 10).min(start + *master_timeout))
    }
}

/// Requests the states of the running tasks again and again, because a master does not answer while it waits for their agents.
async fn reconcile_regularly(job: SharedJob, driver: SchedulerDriver, clock: Clock) {
    loop {
        clock.sleep(RECONCILIATION_INTERVAL).await;
        reconcile(&driver, &job.lock());
    }
}

/// Tells the user why no task has been launched, and again when the reason changes.
async fn explain_waiting(job: SharedJob, framework_id: FrameworkId, masters: Vec<String>, clock: Clock) {
    let mut client = MasterClient::new(masters, Duration::ZERO);
    let mut previous = String::new();
    clock.sleep(NO_TASK_DELAY).await;
    while job.lock().is_waiting() {
        let (required, role) = {
            let job = job.lock();
            (job.spec().resources.clone(), job.spec().role.clone())
        };
        let explanation = explain(&mut client, &framework_id, &required, &role).await;
        let explanation = explanation.unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot explain why the job waits");
            format!("waiting for an offer of {required}")
        });
        if explanation != previous && job.lock().is_waiting() {
            print_note(&explanation);
            previous = explanation;
        }
        clock.sleep(EXPLANATION_INTERVAL).await;
    }
}

async fn explain(
    client: &mut MasterClient,
    framework_id: &FrameworkId,
    required: &Resources,
    role: &Role,
) -> Result<String, CommandError> {
    let page = client.ask_leader(&Request::Get("/slaves")).await?;
    if let Some(explanation) = fit::explain(&page.body, required, role)? {
        return Ok(explanation);
    }
    let question = json!({ "about": framework_id, "resources": required.to_string() });
    let answer = post(client, "/explain", &question, "no explanation").await?;
    Ok(format!("waiting for an offer of {required}. {}", fit::causes(&answer)))
}

/// Tells the user once why no master answers. The future never completes.
async fn report_unreachable(masters: Vec<String>) {
    let mut client = MasterClient::new(masters, Duration::ZERO);
    client.clock.sleep(PROBE_DELAY).await;
    if let Some(problem) = client.unreachable_reason().await {
        print_note(&problem.to_string());
    }
    std::future::pending().await
}

/// Starts to send the signals that programs use for their own purposes to the running tasks.
fn forward_signals(job: &SharedJob, driver: &SchedulerDriver) -> io::Result<()> {
    for (kind, name) in [
        (SignalKind::quit(), "SIGQUIT"),
        (SignalKind::user_defined1(), "SIGUSR1"),
        (SignalKind::user_defined2(), "SIGUSR2"),
    ] {
        let (mut signals, job, driver) = (signal(kind)?, job.clone(), driver.clone());
        tokio::task::spawn_local(async move {
            while signals.recv().await.is_some() {
                let job = job.lock();
                if job.is_pod() {
                    print_note(&format!(
                        "{name} is not forwarded to task groups; use 'meseta exec' to signal a task"
                    ));
                    continue;
                }
                for (task_id, (agent_id, _)) in job.running().filter_map(|id| Some((id, job.agent(id)?))) {
                    driver.send_framework_message(
                        &task_id.as_str().into(),
                        agent_id,
                        format!("signal {name}"),
                    );
                }
            }
        });
    }
    Ok(())
}
