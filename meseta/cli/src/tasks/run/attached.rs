//! Follows an attached job to its end: prints its output and its states, and handles signals.

use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use api::jobs::exit_status::{LOST, REJECTED, SIGNALED};
use api::jobs::{JobAction, JobId, JobState, JobSummary, JobUpdate, SubmitRequest, TaskReport, WaitReason};
use client::{Client, ClientError};
use libactor::{Clock, Time};
use nix::sys::signal::Signal;
use protocol::TaskState;
use protocol::notation::Span;
use protocol::output::Stream;

use super::interactive::TaskConnection;
use super::queue_wait::QueueWait;
use super::session::{JobSession, SessionEvent};
use super::signals::{JobSignals, SignalEffect};
use super::states::ContainerStates;
use crate::exit::{self, ExitError};
use crate::output::streams::for_stderr;
use crate::output::{Progress, REFRESH_INTERVAL, print_note, printable};
use crate::tasks::follower::{CopyOptions, OutputFollower, Reader, TaskEnd};
use crate::tasks::job::{culprit, last_output, network_advice};
use crate::tasks::project::fetch_in_background;

/// Exit status if the tasks have succeeded, but some of their output could not be delivered.
const OUTPUT_INCOMPLETE: i32 = exit::INCOMPLETE as i32;
/// Time for the tasks of an interrupted job to end, besides their grace period.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after an interrupt at which the user learns why the command still waits.
const GRACE_NOTE_DELAY: Duration = Duration::from_secs(2);
/// Time for the request to stop the job, if the command does not wait for the tasks.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Time to copy the rest of the output after an interrupt.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(3);

/// A job to attach to, and what the user sees of it.
pub(super) struct Attachment<'a> {
    pub(super) queue: QueueWait<'a>,
    pub(super) request: SubmitRequest,
    /// Time for which the job survives this process.
    pub(super) lease: Duration,
    /// Whether all states of the tasks are printed, or only their problems.
    pub(super) all_states: bool,
}

/// Submits a job and returns its exit status. The first interrupt stops the job and waits for its tasks; the
/// second one does not wait.
///
/// # Errors
/// The job is rejected, or cannot be followed.
pub(super) async fn run_attached(
    client: &Client,
    Attachment { request, lease, all_states, queue }: Attachment<'_>,
    mut signals: JobSignals,
) -> anyhow::Result<ExitCode> {
    let spec = request.job.draft();
    let has_results = !request.job.results.is_empty();
    signals.is_interactive = request.job.session.is_some();
    let is_pod = !request.job.sidecars.is_empty();
    let copy = CopyOptions {
        streams: &Stream::ALL,
        since: None,
        whole_lines: is_pod || spec.size() > 1,
        has_prefix: is_pod,
        has_timestamps: false,
        reader: Reader::Attached,
    };
    let mut job = AttachedJob {
        queue,
        output: OutputFollower::start(client.without_retries(), copy)?,
        clock: client.clock().clone(),
        all_states,
        has_downloads: !request.job.fetch.is_empty() || request.job.project.is_some(),
        has_steps: request.job.steps.is_some(),
        kill_grace: spec.kill_grace(),
        note_grace_at: None,
        connection: TaskConnection::new(client, &request.job),
        session: JobSession::start(client, request, lease)?,
        states: ContainerStates::default(),
        stage: JobStage::Submitting,
        submitted_at: None,
        ended: None,
        abort: None,
    };
    let status = job.wait(&mut signals).await?;
    let status = job.finish_connection(status, &mut signals).await;
    let mut status = job.finish_output(status, &mut signals).await;
    let has_failed = status != 0 && status != LOST && job.abort.is_none();
    if let Some(name) = job.ended.clone().filter(|_| has_failed && spec.gang().is_none()) {
        tokio::select! {
            number = signals.next_interrupt() => status = SIGNALED + number,
            advice = find_advice(client.without_retries(), name) => if let Some(advice) = advice {
                print_note(&advice);
            },
            () = job.clock.sleep(OUTPUT_TIMEOUT) => {}
        }
    }
    if let Some(name) = job.ended.take().filter(|_| has_results) {
        status = finish_results(client, name, status, &mut signals).await?;
    }
    Ok(u8::try_from(status).unwrap_or(1).into())
}

/// Returns the [`network_advice`] for a failed job. Its requests run on a thread that does not delay the exit.
async fn find_advice(client: Client, name: JobId) -> Option<String> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let search = move || {
        let job = client.job(&name).ok()?;
        let task = culprit(&client, &job)?;
        sender.send(network_advice(&job, || last_output(&client, &task))?).ok()
    };
    std::thread::Builder::new().name("advice".into()).spawn(search).ok()?;
    receiver.await.ok()
}

/// Copies the results of an ended job, and returns the exit status of the command.
async fn finish_results(
    client: &Client,
    name: JobId,
    status: i32,
    signals: &mut JobSignals,
) -> anyhow::Result<i32> {
    tokio::select! {
        number = signals.next_interrupt() => {
            print_note(&format!("not waiting for the results; 'meseta job results {name}' copies them"));
            Ok(SIGNALED + number)
        }
        is_complete = fetch_in_background(client.clone(), name.clone()) => {
            Ok(if !is_complete? && status == 0 { OUTPUT_INCOMPLETE } else { status })
        }
    }
}

/// How far the scheduler has got with the requests of this command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JobStage {
    Submitting,
    Submitted,
    Stopping,
}

/// The decision of this command to stop its job.
#[derive(Clone, Copy, Debug)]
struct Abort {
    exit_status: i32,
    /// Whether the command waits for the end of the tasks, or only until the scheduler has the request.
    waits_for_tasks: bool,
    deadline: Time,
}

struct AttachedJob<'a> {
    queue: QueueWait<'a>,
    session: JobSession,
    output: OutputFollower,
    connection: TaskConnection,
    clock: Clock,
    all_states: bool,
    has_downloads: bool,
    has_steps: bool,
    kill_grace: Duration,
    /// The time at which the grace period is explained to a user who has interrupted the job.
    note_grace_at: Option<Time>,
    states: ContainerStates,
    stage: JobStage,
    /// The time that the first update has reported. A later time is that of another job with the same name.
    submitted_at: Option<f64>,
    /// The name of the job, once it has ended after starting a task.
    ended: Option<JobId>,
    abort: Option<Abort>,
}

impl AttachedJob<'_> {
    /// Waits for the end of the job and returns its exit status.
    async fn wait(&mut self, signals: &mut JobSignals) -> anyhow::Result<i32> {
        let mut progress = Progress::transient();
        loop {
            if let Some(abort) = self.abort.filter(|abort| self.is_done_waiting(abort)) {
                return Ok(self.leave(abort));
            }
            let deadline = self.abort.map(|abort| abort.deadline);
            let shows_downloads =
                self.has_downloads && self.all_states && self.states.are_all(TaskState::Staging);
            tokio::select! {
                biased;
                effect = signals.next() => self.handle_signal(effect),
                // This passes on the requests that the copier had no room for. It ends only when it is told
                // to.
                _ = self.output.ended() => bail!("the thread that copies the output has failed"),
                Some(()) = self.queue.expired(&self.clock), if self.abort.is_none() => {
                    print_note(&slurm::NodesBusy.to_string());
                    self.stop(slurm::NodesBusy::exit_status().into());
                }
                Some(ended) = self.connection.ended() => self.handle_disconnection(ended),
                event = self.session.next() => {
                    progress.erase();
                    if let Some(status) = self.handle(event.context("the threads that watch the job have failed")?)? {
                        return Ok(self.abort.map_or(status, |abort| abort.exit_status));
                    }
                }
                () = self.clock.sleep(REFRESH_INTERVAL), if shows_downloads => {
                    progress.update("the host is fetching the files of the task", 0, 0);
                }
                () = self.clock.sleep_until_some(self.note_grace_at) => {
                    self.note_grace_at = None;
                    let grace = Span(self.kill_grace);
                    print_note(&format!("the tasks have {grace} to end; press Ctrl-C again to stop waiting"));
                }
                () = self.clock.sleep_until_some(deadline) => {}
            }
        }
    }

    fn handle_disconnection(&mut self, result: anyhow::Result<()>) {
        if let Err(error) = result
            && self.abort.is_none()
        {
            print_note(&format!("{error:#}; stopping the job"));
            self.stop(OUTPUT_INCOMPLETE);
        }
    }

    /// Shows the rest of a terminal's output, and returns the exit status of the command.
    async fn finish_connection(&mut self, mut status: i32, signals: &mut JobSignals) -> i32 {
        if self.connection.has_terminal() {
            tokio::select! {
                number = signals.next_interrupt() => status = SIGNALED + number,
                ended = self.connection.ended() => if let Some(Err(error)) = ended {
                    print_note(&format!("{error:#}"));
                    status = if status == 0 { OUTPUT_INCOMPLETE } else { status };
                },
                () = self.clock.sleep(OUTPUT_TIMEOUT), if self.abort.is_some() || status == LOST => {}
            }
        }
        self.connection.close().await;
        if let Some(sandbox) =
            self.connection.missed_task().filter(|_| self.abort.is_none() && status != LOST)
        {
            self.output.follow(sandbox.clone(), None);
            self.output.terminated(sandbox, TaskEnd::AfterStart);
        }
        status
    }

    fn handle_signal(&mut self, effect: SignalEffect) {
        match effect {
            SignalEffect::Interrupt(number) => self.stop(SIGNALED + number),
            SignalEffect::Forward(signal) => {
                if !self.session.request(JobAction::Signal(signal)) {
                    print_note(&format!("{signal} is not forwarded: the scheduler does not answer"));
                }
            }
        }
    }

    fn stop(&mut self, exit_status: i32) {
        let is_requested = self.abort.is_none() && self.session.request(JobAction::Stop);
        let waits_for_tasks = is_requested && self.stage == JobStage::Submitted;
        let deadline =
            self.clock.now() + if waits_for_tasks { self.kill_grace + KILL_TIMEOUT } else { STOP_TIMEOUT };
        self.note_grace_at = waits_for_tasks.then(|| self.clock.now() + GRACE_NOTE_DELAY);
        self.abort = Some(Abort { exit_status, waits_for_tasks, deadline });
    }

    fn is_done_waiting(&self, abort: &Abort) -> bool {
        // A task on an unreachable agent cannot be killed before that agent returns.
        let waits_for_tasks = abort.waits_for_tasks && !self.states.are_all(TaskState::Unreachable);
        self.clock.now() >= abort.deadline || (self.stage == JobStage::Stopping && !waits_for_tasks)
    }

    /// Reports what becomes of a job that has not ended, and returns the exit status.
    fn leave(&self, abort: Abort) -> i32 {
        match self.stage {
            JobStage::Submitting => {}
            JobStage::Submitted => {
                print_note("the scheduler does not answer; it stops the job when the lease expires");
            }
            JobStage::Stopping if self.states.is_empty() => {}
            JobStage::Stopping => {
                print_note("not waiting for the end of the tasks; their hosts kill them when they can");
            }
        }
        abort.exit_status
    }

    /// Handles an event of the session. Returns the exit status if it is the last one.
    fn handle(&mut self, event: SessionEvent) -> anyhow::Result<Option<i32>> {
        match event {
            SessionEvent::Submitted if self.stage == JobStage::Submitting => self.stage = JobStage::Submitted,
            // The other thread of the session has overtaken this event.
            SessionEvent::Submitted => {}
            SessionEvent::Stopping => self.stage = JobStage::Stopping,
            SessionEvent::Note(note) => print_note(&note),
            SessionEvent::Update(update) => return self.update(&update),
            SessionEvent::Rejected(error) => return Err(rejection(error)),
            SessionEvent::Failed(error) => return Err(error).context("cannot follow the job"),
        }
        Ok(None)
    }

    fn update(&mut self, JobUpdate { summary: job, tasks, .. }: &JobUpdate) -> anyhow::Result<Option<i32>> {
        if job.submitted_at > *self.submitted_at.get_or_insert(job.submitted_at) {
            bail!(
                "the job {} has ended, and was submitted again before this command saw its result",
                job.name
            );
        }
        self.queue.observe(job, self.clock.now());
        for report in tasks {
            self.update_task(report);
        }
        if job.waiting == Some(WaitReason::FrameworkRejected)
            && self.states.is_empty()
            && self.abort.is_none()
        {
            print_note(&job.message);
            self.stop(REJECTED);
        }
        self.ended = (job.state.has_ended() && !self.states.is_empty()).then(|| job.name.exact());
        Ok(job.state.has_ended().then(|| self.result(job)))
    }

    fn update_task(&mut self, report: &TaskReport) {
        let is_connected = report.rank == 0 && report.started_at.is_some();
        let has_terminal = self.connection.has_terminal();
        for change in self.states.update(report) {
            // In a job with steps, this is how the other nodes always end.
            let is_released = self.has_steps && report.rank > 0 && change.is_plain_kill();
            // srun names its failed tasks, and a shell only passes on the status of its last command.
            let is_repetition =
                change.is_plain_exit() && (has_terminal || (self.has_steps && !self.all_states));
            // A terminal shows by itself that its task runs.
            if !is_released
                && !is_repetition
                && change.is_shown(self.all_states && !(has_terminal && change.may_have_output()))
            {
                // The job continues if nobody reads its states.
                let _ =
                    io::stderr().lock().write_all(for_stderr(&printable(&format!("{change}\n"))).as_bytes());
            }
            if is_connected && change.sandbox.task_id == report.id {
                self.connection.start(&change.sandbox);
            }
            if has_terminal {
                continue;
            }
            if change.may_have_output() {
                self.output.follow(change.sandbox.clone(), None);
            }
            if let Some(end) = change.end {
                self.output.terminated(change.sandbox, end);
            }
        }
    }

    /// Returns the exit status of a job that has ended, and explains it unless the states of its tasks have.
    fn result(&self, job: &JobSummary) -> i32 {
        let is_explained = self.abort.is_some() || (job.state == JobState::Failed && job.failed > 0);
        // The message of a successful job names the ranks that had to be stopped.
        if (job.state != JobState::Succeeded || !job.message.is_empty()) && !is_explained {
            print_note(&crate::tasks::job::headline(job));
        }
        let missed = (job.succeeded + job.failed).saturating_sub(self.states.ended_tasks());
        if missed > 0 {
            print_note(&format!("the output of {missed} tasks is missing: the job no longer lists them"));
        }
        match job.state {
            JobState::Succeeded if missed > 0 => OUTPUT_INCOMPLETE,
            JobState::Succeeded => 0,
            JobState::Stopped => SIGNALED + Signal::SIGTERM as i32,
            _ => job.exit_status.max(1),
        }
    }

    /// Copies the rest of the output, and returns the exit status of the command.
    async fn finish_output(&mut self, status: i32, signals: &mut JobSignals) -> i32 {
        tokio::select! {
            biased;
            number = signals.next_interrupt() => SIGNALED + number,
            of_output = self.output.finish() => {
                if status == 0 && of_output != 0 { OUTPUT_INCOMPLETE } else { status }
            }
            // The agent of an interrupted task may not answer.
            () = self.clock.sleep(OUTPUT_TIMEOUT), if self.abort.is_some() => {
                print_note("not waiting for the rest of the output; 'meseta logs' shows it");
                status
            }
        }
    }
}

/// Returns the error for a job that was not submitted.
pub(super) fn rejection(error: ClientError) -> anyhow::Error {
    if error.is_denied() || !matches!(error, ClientError::Rejected(_)) || error.is_unreachable() {
        return error.into();
    }
    ExitError::new(REJECTED as u8, error).into()
}
