//! Waits until an application is ready, and explains why it is not.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api::application::{ApplicationReceipt, ApplicationStatus, MemberChange, MemberEffect};
use api::ingress::AddressState;
use api::job_file::JobKind;
use api::jobs::{JobId, JobState, JobSummary, WaitReason};
use client::{Client, SandboxClient};

use super::notices::{print_notices, unapplied_edits};
use super::status::{address_lines, services};
use crate::output::{Progress, print, print_progress};
use crate::tasks::ingress::await_addresses;
use crate::tasks::job::{
    JobReportArgs, culprit_of_version, exit_status, headline, print_last_output, replacement_of,
    rollback_advice,
};

/// Time for which jobs may keep failing or lack agents while no other job makes progress. Many programs crash until
/// their database is up.
const PATIENCE: Duration = Duration::from_secs(20);
/// Time after which the command prints why a job is still starting.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);

/// The meaning of a job's state for the wait. The highest value of all jobs decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum MemberProgress {
    Done,
    AwaitsOthers,
    Stuck,
    Advancing,
    Failed,
}

fn progress_of(job: &JobSummary, change: &MemberChange) -> MemberProgress {
    if matches!(change.effect, MemberEffect::Stopped | MemberEffect::Removed) {
        let is_leaving = job.state == JobState::Stopping && job.waiting.is_none();
        return if is_leaving { MemberProgress::Advancing } else { MemberProgress::Done };
    }
    let mut job = job.clone();
    // The file describes the version to which an earlier update was rolled back.
    if job.version == change.version && !job.overdue {
        job.update_failure = None;
    }
    match exit_status(&job) {
        Some(0) => MemberProgress::Done,
        Some(_) => MemberProgress::Failed,
        None if job.kind == JobKind::Scheduled => MemberProgress::Done,
        None if job.state == JobState::Failing => MemberProgress::Stuck,
        None => match job.waiting {
            Some(WaitReason::Dependency) => MemberProgress::AwaitsOthers,
            Some(WaitReason::NeverFits | WaitReason::NoAgents | WaitReason::FrameworkRejected) => {
                MemberProgress::Stuck
            }
            // Without an update, no deadline ends the wait of a service.
            Some(_) if job.kind == JobKind::Service && job.state == JobState::Running => {
                MemberProgress::Stuck
            }
            Some(_) | None => MemberProgress::Advancing,
        },
    }
}

/// The facts about a job whose change is worth a line.
#[derive(PartialEq)]
struct MemberMilestone {
    is_done: bool,
    waiting: Option<WaitReason>,
}

/// The wait for the jobs that the scheduler has accepted.
pub(super) struct ApplicationWait<'a> {
    pub(super) client: &'a Client,
    pub(super) receipt: &'a ApplicationReceipt,
    pub(super) report: &'a JobReportArgs,
}

impl ApplicationWait<'_> {
    /// Waits, and prints the addresses of the application or the output of its failed job.
    pub(super) fn run(&self, timeout: Option<Duration>) -> anyhow::Result<ExitCode> {
        let status = self.follow(timeout)?;
        let name = &status.name;
        let document = self.report.format().structured(&status);
        if let Some(text) = &document {
            print(text);
        }
        let unfinished = status.jobs.iter().filter(|job| self.progress(job) != MemberProgress::Done);
        if let Some(job) = unfinished.max_by_key(|job| self.progress(job)) {
            if document.is_none()
                && let Err(error) = self.show_output(job)
            {
                print_progress("up", &format!("cannot show the output of {}: {error:#}", job.name));
            }
            print_progress("up", &headline(job));
            bail!(
                "the application {name} has not come up as described; correct it, and run 'meseta up' again"
            );
        }
        for job in &status.jobs {
            if let Some(change) = self.change_of(&job.name)
                && !matches!(change.effect, MemberEffect::Stopped | MemberEffect::Removed)
                && let Some(problem) = replacement_of(self.client, job, change.version)?
            {
                bail!(problem);
            }
        }
        self.check_edits(&status)?;
        self.show_notices();
        let routes = await_addresses(self.client, &services(&status))?;
        if let Some(route) = routes.iter().find(|route| route.state != AddressState::Works) {
            bail!("the jobs of {name} are ready, but {route}");
        }
        if document.is_none() {
            print(&format!("application {name} is ready\n"));
            for line in address_lines(self.client, &status)? {
                print(&format!("{line}\n"));
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Fails if a job runs with other files than those that were uploaded for it.
    fn check_edits(&self, status: &ApplicationStatus) -> anyhow::Result<()> {
        let mut sandboxes = SandboxClient::new(self.client.clone());
        let mut is_complete = true;
        for job in &status.jobs {
            let is_checked = match self.change_of(&job.name).map(|change| change.effect) {
                Some(MemberEffect::Started | MemberEffect::Updated) => job.kind != JobKind::Scheduled,
                Some(MemberEffect::Unchanged) => job.kind == JobKind::Service,
                Some(MemberEffect::Stopped | MemberEffect::Removed) | None => false,
            };
            if !is_checked {
                continue;
            }
            let reasons = unapplied_edits(self.client, &mut sandboxes, &job.name)
                .with_context(|| format!("cannot check that your edits have reached {}", job.name))?;
            for reason in reasons {
                is_complete = false;
                print_progress("up", &format!("{}: {reason}", job.name));
            }
        }
        ensure!(is_complete, "the application {} runs, but without some of your edits", status.name);
        Ok(())
    }

    fn show_notices(&self) {
        let mut sandboxes = SandboxClient::new(self.client.clone());
        for change in &self.receipt.jobs {
            if matches!(change.effect, MemberEffect::Started | MemberEffect::Updated)
                && let Err(error) = print_notices(self.client, &mut sandboxes, &change.name)
            {
                tracing::debug!(job = %change.name, %error, "cannot read the start of the output");
            }
        }
    }

    fn change_of(&self, name: &JobId) -> Option<&MemberChange> {
        self.receipt.jobs.iter().find(|change| change.name == *name)
    }

    fn progress(&self, job: &JobSummary) -> MemberProgress {
        self.change_of(&job.name).map_or(MemberProgress::Done, |change| progress_of(job, change))
    }

    /// Returns the first state for which further waiting is pointless.
    fn follow(&self, timeout: Option<Duration>) -> anyhow::Result<ApplicationStatus> {
        let start = self.client.clock().now();
        let mut hopeful_at = start;
        let mut bar = Progress::transient();
        let mut shown = BTreeMap::new();
        loop {
            let now = self.client.clock().now();
            let is_late = timeout.is_some_and(|timeout| now.since(start) >= timeout);
            let status = match self.client.find_application(&self.receipt.name.exact()) {
                // The jobs continue without a master, so the command waits for the next one.
                Err(error) if error.is_unreachable() && !is_late => {
                    bar.update(&error.to_string(), 0, 0);
                    self.client.pause();
                    continue;
                }
                result => result?.context("the application was removed")?,
            };
            for job in &status.jobs {
                if self.has_news(job, &mut shown, now.since(start)) {
                    bar.erase();
                    print_progress("up", &headline(job));
                }
            }
            let slowest =
                status.jobs.iter().max_by_key(|job| self.progress(job)).context("the jobs were removed")?;
            match self.progress(slowest) {
                MemberProgress::Done | MemberProgress::Failed => return Ok(status),
                MemberProgress::AwaitsOthers | MemberProgress::Advancing => hopeful_at = now,
                MemberProgress::Stuck => {}
            }
            if is_late || now.since(hopeful_at) >= PATIENCE {
                return Ok(status);
            }
            let done = status.jobs.iter().filter(|job| self.progress(job) == MemberProgress::Done).count();
            bar.update(&headline(slowest), done as u64, status.jobs.len() as u64);
            self.client.pause();
        }
    }

    /// Reports whether a job has become ready or has another reason to wait, and remembers its state.
    fn has_news(
        &self,
        job: &JobSummary,
        shown: &mut BTreeMap<JobId, MemberMilestone>,
        waited: Duration,
    ) -> bool {
        let is_done = self.progress(job) == MemberProgress::Done;
        let is_ordinary = match job.waiting {
            Some(WaitReason::Starting) => waited < EXPLAIN_AFTER,
            Some(WaitReason::Offer | WaitReason::ImageDigest) | None => true,
            Some(_) => false,
        };
        let milestone = MemberMilestone { is_done, waiting: job.waiting };
        if self.progress(job) == MemberProgress::Failed
            || (!is_done && is_ordinary)
            || shown.get(&job.name) == Some(&milestone)
        {
            return false;
        }
        let is_new =
            |change: &MemberChange| matches!(change.effect, MemberEffect::Started | MemberEffect::Updated);
        let was_shown = shown.insert(job.name.clone(), milestone).is_some();
        was_shown || !is_done || self.change_of(&job.name).is_some_and(is_new)
    }

    /// Prints the last lines of the task that best explains a failure, and the way back to a working version.
    fn show_output(&self, job: &JobSummary) -> anyhow::Result<()> {
        let Some(change) = self.change_of(&job.name) else { return Ok(()) };
        let details = self.client.job(&job.name.exact())?;
        if let Some(task) = culprit_of_version(self.client, &details, change.version) {
            print_last_output("up", self.client, &task);
        }
        if let Some(advice) = rollback_advice(&details, change.version) {
            print_progress("up", &advice);
        }
        Ok(())
    }
}
