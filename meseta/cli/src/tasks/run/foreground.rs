//! The jobs of `srun` and `salloc`, which last as long as these commands.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, ExitCode};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use api::jobs::exit_status::SIGNALED;
use api::jobs::{JobAction, JobSummary};
use client::Client;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol::interactive::SessionTool;
use slurm::ForegroundJob;

use super::attached::{Attachment, run_attached};
use super::default_lease;
use super::interactive::{InteractiveFlags, SESSION_LEASE};
use super::queue_wait::QueueWait;
use super::session::{JobSession, SessionEvent};
use super::signals::{JobSignals, SignalEffect};
use crate::exit;
use crate::output::print_note;
use crate::tasks::console::can_read_input;
use crate::tasks::container::ReachedContainer;
use crate::tasks::job::headline;

/// Time for each of the two ways to end an allocation.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs a job like `meseta run --quiet --interactive`.
pub(in crate::tasks) fn run_in_foreground(
    client: &Client,
    job: ForegroundJob<'_>,
    tty: bool,
) -> Result<ExitCode> {
    let ForegroundJob { mut request, patience, on_queued } = job;
    InteractiveFlags { interactive: can_read_input(), tty }.apply(&mut request.job, false)?;
    let lease = default_lease(&request.job);
    let attachment =
        Attachment { request, lease, all_states: false, queue: QueueWait::new(on_queued, patience) };
    crate::block_on(async { run_attached(client, attachment, JobSignals::listen()?).await })
}

/// Holds the resources of a job while a command runs on this host, and returns the status of that command.
pub(in crate::tasks) fn run_beside(
    client: &Client,
    job: ForegroundJob<'_>,
    command: &dyn Fn(u64) -> Result<Command>,
) -> Result<ExitCode> {
    let ForegroundJob { mut request, patience, on_queued } = job;
    // The job succeeds at the end of its input. A stop would be recorded as a cancellation.
    request.job.hold_for_client();
    crate::block_on(async {
        let mut signals = JobSignals::listen()?;
        signals.is_interactive = true;
        let session = JobSession::start(client, request, SESSION_LEASE)?;
        let mut held = HeldJob { client: client.clone(), session, is_released: false };
        let status = held.hold(QueueWait::new(on_queued, patience), command, &mut signals).await;
        held.stop(&mut signals).await;
        Ok(u8::try_from(status?).unwrap_or(exit::FAILED).into())
    })
}

struct HeldJob {
    client: Client,
    session: JobSession,
    /// Whether the job was rejected or has ended.
    is_released: bool,
}

impl HeldJob {
    async fn hold(
        &mut self,
        mut queue: QueueWait<'_>,
        command: &dyn Fn(u64) -> Result<Command>,
        signals: &mut JobSignals,
    ) -> Result<i32> {
        let clock = self.client.clock().clone();
        let job = loop {
            let job = tokio::select! {
                number = signals.next_interrupt() => return Ok(SIGNALED + number),
                Some(()) = queue.expired(&clock) => bail!(slurm::NodesBusy),
                job = self.next_update() => job?,
            };
            if self.is_released {
                bail!(revocation(&job));
            }
            if job.running >= job.desired.max(1) {
                break job;
            }
            queue.observe(&job, clock.now());
        };
        let status = self.supervise(command(job.number)?, signals).await?;
        if !self.is_released {
            tokio::select! {
                // After any failure, the caller stops the job.
                _ = self.complete(&job) => {}
                _ = signals.next_interrupt() => {}
                () = clock.sleep(RELEASE_TIMEOUT) => {}
            }
        }
        Ok(status)
    }

    async fn next_update(&mut self) -> Result<JobSummary> {
        loop {
            match self.session.next().await.context("the threads that watch the job have failed")? {
                SessionEvent::Submitted | SessionEvent::Stopping => {}
                SessionEvent::Note(note) => print_note(&note),
                SessionEvent::Update(update) => {
                    self.is_released = update.summary.state.has_ended();
                    return Ok(update.summary);
                }
                SessionEvent::Rejected(error) => {
                    self.is_released = true;
                    return Err(error.into());
                }
                SessionEvent::Failed(error) => return Err(error).context("cannot follow the job"),
            }
        }
    }

    /// Runs the local command. It survives the job, because it is often a shell with unsaved work.
    async fn supervise(&mut self, command: Command, signals: &mut JobSignals) -> Result<i32> {
        let failure = format!("cannot run {}", command.get_program().display());
        let mut child = tokio::process::Command::from(command).spawn().context(failure)?;
        let pid = Pid::from_raw(child.id().context("the command has no process")?.try_into()?);
        let mut is_watched = true;
        loop {
            tokio::select! {
                biased;
                effect = signals.next() => match effect {
                    SignalEffect::Interrupt(number) if number != Signal::SIGINT as i32 => {
                        kill(pid, Signal::SIGHUP).context("cannot end the command")?;
                        return Ok(SIGNALED + number);
                    }
                    // The terminal sends its signals to the command too.
                    SignalEffect::Interrupt(_) | SignalEffect::Forward(_) => {}
                },
                status = child.wait() => {
                    let status = status?;
                    return Ok(status.code().unwrap_or(SIGNALED + status.signal().unwrap_or_default()));
                }
                ended = self.ended(), if is_watched => {
                    is_watched = false;
                    print_note(&ended.map_or_else(|error| format!("{error:#}"), |job| revocation(&job)));
                }
            }
        }
    }

    async fn ended(&mut self) -> Result<JobSummary> {
        loop {
            let job = self.next_update().await?;
            if self.is_released {
                return Ok(job);
            }
        }
    }

    /// Ends the input of the job's command, and waits for the end of the job.
    async fn complete(&mut self, job: &JobSummary) -> Result<JobSummary> {
        let client = self.client.without_retries();
        let name = job.name.exact();
        let container =
            tokio::task::spawn_blocking(move || ReachedContainer::of_job(&client, &name)).await??;
        let streams = container.spawn(SessionTool::Input.to_command(), None).await?;
        streams.input.send(Vec::new()).await;
        self.ended().await
    }

    async fn stop(&mut self, signals: &mut JobSignals) {
        if self.is_released {
            return;
        }
        let clock = self.client.clock().clone();
        let is_requested = self.session.request(JobAction::Stop);
        tokio::select! {
            Ok(_) = self.ended(), if is_requested => return,
            _ = signals.next_interrupt() => {}
            () = clock.sleep(RELEASE_TIMEOUT) => {}
        }
        print_note("the job has not ended yet; the scheduler stops it when its lease expires, at the latest");
    }
}

fn revocation(job: &JobSummary) -> String {
    format!("Job allocation {} has been revoked. {}", job.number, headline(job))
}
