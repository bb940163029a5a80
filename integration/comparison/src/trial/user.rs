//! A user who follows a script, and the advice of the manual after a fault.

use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use api::jobs::exit_status::NOT_STARTED;
use api::jobs::{JobAction, JobDetails, JobState, WaitReason};
use protocol::TaskState;

use super::{TURN, Trial};
use crate::observation::{DeedKind, SeenJob, StaleTask, StoryLine};
use crate::scenario::RecoveryHabit;
use crate::workload::{DrawnJob, SCHEDULE_INTERVAL, SCHEDULED_RUNS, UserAction};
use crate::{
    Configuration, Intervention, JobFeature, Mishap, PROGRAM_VARIABLE, Program, ProgramPart, ProgramRun,
    RequestFailure,
};

/// Time between two looks at the status of all jobs.
const WATCH_INTERVAL: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct TrialUser {
    script: VecDeque<UserAction>,
    paused_until: Duration,
    next_watch: Duration,
    /// The current file of each job that the user has not removed, in the order of submission.
    files: Vec<Rc<DrawnJob>>,
    secrets: BTreeMap<String, u32>,
    secrets_set_at: Option<Duration>,
    /// Number of acknowledged submissions, from which their tokens are made.
    submissions: u32,
    /// Whether the masters have lost state, and the user has yet to submit the files again.
    is_interrupted: bool,
    last_failure: Option<RequestFailure>,
}

/// Reports whether a status belongs to a job, and not to an earlier one with its name.
fn describes(details: &JobDetails, job: &DrawnJob) -> bool {
    let text = details.spec.task.env.get(PROGRAM_VARIABLE);
    text.and_then(|text| serde_json::from_str::<Program>(text).ok()).as_ref() == Some(&job.program)
}

fn describe(details: &JobDetails) -> String {
    let job = &details.summary;
    let attempts = details.tasks.iter().rev().map(|task| {
        let cause = task.cause.clone().unwrap_or_else(|| task.state.to_string());
        format!("{} on {}: {cause}", task.index, task.host)
    });
    let attempts = attempts.collect::<Vec<_>>().join(", ");
    format!("{} is {} with status {} '{}' [{attempts}]", job.name, job.state, job.exit_status, job.message)
}

impl TrialUser {
    pub(super) fn new(script: &[UserAction]) -> Self {
        Self { script: script.iter().cloned().collect(), ..Self::default() }
    }

    pub(super) fn is_done(&self) -> bool {
        self.script.is_empty()
    }

    pub(super) fn look_again(&mut self) {
        self.script.extend(self.files.iter().cloned().map(UserAction::Await));
    }

    pub(super) fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    /// Adds the status of all jobs to the story, unless the user is done with them.
    pub(super) fn note_open_jobs(&self, trial: &mut Trial<'_>) {
        for job in self.files.iter().filter(|_| self.is_interrupted || !self.is_done()) {
            if let Ok(details) = trial.cluster.status(job.name()) {
                trial.note(job.name(), format!("status: {}", describe(&details)));
            }
        }
    }

    /// Describes the action that the user cannot finish.
    pub(super) fn complaint(&self, trial: &Trial<'_>) -> Option<StoryLine> {
        let job = match self.script.front()? {
            UserAction::Pause(_) => "",
            UserAction::SetSecret { service, .. } => service,
            UserAction::Submit(job)
            | UserAction::Await(job)
            | UserAction::Remove(job)
            | UserAction::Restart(job)
            | UserAction::Crash(job) => job.name(),
        };
        let status = self.last_failure.clone().map_or_else(|| trial.cluster.status(job), Err);
        let text = status.map_or_else(|failure| format!("{job}: {failure}"), |details| describe(&details));
        let text =
            format!("the user waits in vain for an end, or for the current release and settings: {text}");
        Some(StoryLine { at: trial.cluster.now(), job: job.to_owned(), text })
    }

    pub(super) fn act(&mut self, trial: &mut Trial<'_>) {
        if self.is_interrupted {
            return;
        }
        if self.next_watch <= trial.cluster.now() && !trial.record.faults.is_empty() {
            self.next_watch = trial.cluster.now() + WATCH_INTERVAL;
            // The next look repeats a request that has failed.
            self.last_failure = self.files.iter().filter_map(|job| watch(trial, job).err()).last();
            self.last_failure = self.last_failure.take().or(self.accept_empty_volumes(trial).err());
        }
        while self.paused_until <= trial.cluster.now()
            && let Some(action) = self.script.front().cloned()
        {
            let result = self.perform(trial, &action);
            self.last_failure = result.clone().err();
            if result != Ok(true) {
                return;
            }
            self.script.pop_front();
        }
    }

    /// Returns whether the action is finished.
    fn perform(&mut self, trial: &mut Trial<'_>, action: &UserAction) -> Result<bool, RequestFailure> {
        let now = trial.cluster.now();
        match action {
            UserAction::Pause(time) => self.paused_until = now + *time,
            UserAction::Submit(job) => self.submit(trial, job)?,
            UserAction::Await(job) => return self.look_at(trial, job),
            UserAction::Remove(job) => {
                // A recovery may have revived the job, and its removal would then stop it.
                match trial.cluster.status(job.name()) {
                    Ok(details) if !details.summary.state.has_ended() => return Ok(false),
                    Ok(_) => trial.change(job.name(), JobAction::Remove { volumes: false })?,
                    Err(RequestFailure::NotFound) => {}
                    Err(failure) => return Err(failure),
                }
                self.files.retain(|own| own.name() != job.name());
            }
            UserAction::SetSecret { service, value } => {
                let mut losses = trial.record.faults.iter().filter(|fault| fault.mishap == Mishap::LostKeys);
                let is_lost = losses.any(|fault| self.secrets_set_at.is_some_and(|at| at <= fault.span.from));
                if let Some(job) = self.files.iter().find(|job| job.has(JobFeature::Secret)) {
                    trial.record.add_deed(now, service, DeedKind::Replacement);
                    if is_lost && !matches!(self.script.get(1), Some(UserAction::Restart(_))) {
                        self.script.insert(1, UserAction::Restart(job.clone()));
                    }
                }
                self.secrets.insert(service.clone(), *value);
                self.set_secrets(trial)?;
            }
            UserAction::Restart(job) => {
                trial.record.add_deed(now, job.name(), DeedKind::Replacement);
                trial.change(job.name(), JobAction::Restart)?;
            }
            UserAction::Crash(job) => {
                trial.record.add_deed(now, job.name(), DeedKind::Crash);
                trial.cluster.intervene(&Intervention::CrashService(job.name().to_owned()))?;
                self.paused_until = now + WATCH_INTERVAL;
            }
        }
        Ok(true)
    }

    fn submit(&mut self, trial: &mut Trial<'_>, job: &Rc<DrawnJob>) -> Result<(), RequestFailure> {
        let name = job.name();
        let exists = |other: &DrawnJob| self.files.iter().any(|own| own.program == other.program);
        if job.is_service && !exists(job) {
            trial.record.add_deed(trial.cluster.now(), name, DeedKind::Replacement);
        }
        let way = if job.flags(exists).is_some() { "flags" } else { "file" };
        trial.submit(job.file(exists), format!("submission-{}", self.submissions))?;
        self.submissions += 1;
        let release = job.program.release;
        trial.note(name, format!("user: submit {name} by {way}, release {release}, {:?}", job.features));
        match self.files.iter_mut().find(|own| own.name() == name) {
            Some(own) => *own = job.clone(),
            None => self.files.push(job.clone()),
        }
        Ok(())
    }

    /// Submits the jobs again that wait for the volume of a missing host, once no further host will return.
    fn accept_empty_volumes(&mut self, trial: &mut Trial<'_>) -> Result<(), RequestFailure> {
        if !trial.is_calm() || trial.record.hold.is_none() {
            return Ok(());
        }
        for job in self.files.clone() {
            let summary = trial.cluster.status(job.name())?.summary;
            if summary.waiting == Some(WaitReason::Recovery) && summary.message.contains("an empty volume") {
                self.submit(trial, &job)?;
            }
        }
        Ok(())
    }

    pub(super) fn set_secrets(&mut self, trial: &mut Trial<'_>) -> Result<(), RequestFailure> {
        for (name, value) in &self.secrets {
            trial.cluster.intervene(&Intervention::SetSecret { name: name.clone(), value: *value })?;
            trial.note(name, format!("user: set the secret to {value}"));
            self.secrets_set_at = Some(trial.cluster.now());
        }
        Ok(())
    }

    /// Records the status of a job if the wait for it is over, and returns whether it is.
    fn look_at(&mut self, trial: &mut Trial<'_>, job: &Rc<DrawnJob>) -> Result<bool, RequestFailure> {
        let details = trial.cluster.status(job.name())?;
        // A real job can end during the request.
        let at = trial.cluster.now();
        let is_over = if job.is_service {
            details.summary.state == JobState::Running
                && details.summary.healthy == u64::from(job.size)
                && self.is_up_to_date(&trial.record.runs, job)
        } else if job.parent.is_some() {
            // The user has waited for the parent first.
            details.runs.iter().all(|run| run.state.has_ended())
        } else if job.has(JobFeature::Schedule) {
            let first = trial.record.runs.iter().find(|run| job.owns(run));
            first.is_some_and(|run| run.started_at + SCHEDULE_INTERVAL * SCHEDULED_RUNS < at)
                && details.runs.iter().all(|run| run.state.has_ended())
                && details.summary.waiting != Some(WaitReason::Recovery)
        } else {
            details.summary.state.has_ended()
        };
        if !is_over {
            // A migration fails for good if its only suitable agent is broken.
            let was_broken = trial.record.faults.iter().any(|fault| fault.mishap == Mishap::BrokenAgent);
            let has_failed = details.runs.last().is_some_and(|run| run.exit_status == NOT_STARTED);
            if job.is_service && was_broken && has_failed && trial.is_calm() {
                if describes(&details, job) {
                    trial.change(job.name(), JobAction::Restart)?;
                } else {
                    self.submit(trial, job)?;
                }
            }
            return Ok(false);
        }
        for deed in trial.record.deeds.iter_mut().filter(|deed| deed.job == job.name()) {
            deed.span.until = deed.span.until.min(at);
        }
        trial.note(job.name(), format!("status: {}", describe(&details)));
        let results = if job.is_service { Vec::new() } else { trial.cluster.results(&details) };
        trial.record.seen.push(SeenJob { job: job.clone(), at, details, results });
        Ok(true)
    }

    /// Reports whether a service has exactly the wanted processes, with the current release and settings.
    fn is_up_to_date(&self, runs: &[ProgramRun], job: &DrawnJob) -> bool {
        let wanted =
            Configuration { text: job.text, secret: self.secrets.get(job.name()).copied().unwrap_or(0) };
        let is_instance =
            |run: &&ProgramRun| run.program.job == job.name() && run.program.part == ProgramPart::Main;
        let live: Vec<_> = runs.iter().filter(|run| run.end.is_none()).filter(is_instance).collect();
        live.len() == job.size as usize
            && live
                .iter()
                .all(|run| job.owns(run) && run.loads.last().is_some_and(|load| load.content == wanted))
    }

    /// Plans the restart of a service that the masters have lost before any instance has got its new secret.
    fn plan_restart(&mut self, trial: &Trial<'_>) -> Result<(), RequestFailure> {
        let Some(job) = self.files.iter().find(|job| job.has(JobFeature::Secret)) else { return Ok(()) };
        let live = trial.record.runs.iter().filter(|run| run.program == job.program && run.end.is_none());
        let newest = live.flat_map(|run| &run.loads).map(|load| load.content.secret).max();
        let is_planned = matches!(self.script.front(), Some(UserAction::Restart(_)));
        if !is_planned && newest.is_some_and(|value| value < self.secrets[job.name()]) {
            match trial.cluster.status(job.name()) {
                Ok(_) => {}
                Err(RequestFailure::NotFound) => self.script.push_front(UserAction::Restart(job.clone())),
                Err(failure) => return Err(failure),
            }
        }
        Ok(())
    }

    /// Sets the secrets and submits the files again, as `docs/operations/recovery.md` demands.
    pub(super) fn resubmit(
        &mut self,
        trial: &mut Trial<'_>,
        habit: RecoveryHabit,
        is_confirmed: bool,
    ) -> Result<(), RequestFailure> {
        let has_service = self.files.iter().any(|job| job.is_service);
        if !self.is_interrupted || (has_service && habit == RecoveryHabit::LateFiles && !is_confirmed) {
            return Ok(());
        }
        self.set_secrets(trial)?;
        self.plan_restart(trial)?;
        let next = self.script.iter().position(|action| matches!(action, UserAction::Submit(_)));
        if let Some(position) = next.filter(|_| has_service && habit == RecoveryHabit::NextFiles) {
            self.perform(trial, &self.script[position].clone())?;
            self.script.drain(..=position);
        } else {
            for job in self.files.clone() {
                match trial.cluster.status(job.name()) {
                    Ok(_) if job.is_service => {}
                    Ok(details) if describes(&details, &job) => continue,
                    // An earlier job has the name, and can end only after the confirmation.
                    Ok(details) if !details.summary.state.has_ended() && !is_confirmed => return Ok(()),
                    Ok(_) | Err(RequestFailure::NotFound) => {}
                    Err(failure) => return Err(failure),
                }
                if is_confirmed && !job.is_service {
                    trial.record.add_deed(trial.cluster.now(), job.name(), DeedKind::FreshStart);
                }
                self.submit(trial, &job)?;
            }
        }
        if let Some(service) =
            self.files.first().filter(|_| has_service && habit == RecoveryHabit::FilesAndCrash)
            && !service.has(JobFeature::NoRestarts)
        {
            let position = usize::from(matches!(self.script.front(), Some(UserAction::Restart(_))));
            self.script.insert(position, UserAction::Await(service.clone()));
            self.script.insert(position, UserAction::Crash(service.clone()));
            self.paused_until = trial.cluster.now() + TURN;
        }
        self.is_interrupted = false;
        Ok(())
    }
}

/// Records the failed launches on the host of the first fault after which a task of the same job has started elsewhere.
fn note_proven_failures(trial: &mut Trial<'_>, job: &DrawnJob, details: &JobDetails) {
    let first = trial.record.faults.first().filter(|fault| fault.mishap == Mishap::BrokenAgent);
    let Some(broken) = first.and_then(|fault| fault.host).map(|host| host.to_string()) else { return };
    // An update or another rank can be the reason why a launch of these jobs counts for nothing.
    if job.is_service || job.has_ranks() {
        return;
    }
    let now = trial.cluster.now();
    let tasks = || details.tasks.iter().filter(|task| !task.earlier);
    for failed in tasks().filter(|task| task.host == broken && task.cause.as_deref() == Some("launch_fault"))
    {
        if tasks().any(|other| other.host != broken && other.started_at > failed.ended_at) {
            trial.record.proven_failures.entry(failed.id.clone()).or_insert(now);
        }
    }
}

/// Records the tasks that the status shows on silent hosts, releases incomplete gangs, and gives up lost volumes.
fn watch(trial: &mut Trial<'_>, job: &Rc<DrawnJob>) -> Result<(), RequestFailure> {
    let at = trial.cluster.now();
    let details = trial.cluster.status(job.name())?;
    note_proven_failures(trial, job, &details);
    let record = &mut trial.record;
    for fault in
        record.faults.iter().filter(|fault| fault.mishap.silences_host() && fault.span.touches(at, at))
    {
        for task in details
            .tasks
            .iter()
            .filter(|task| task.state != TaskState::Unreachable && task.ended_at.is_none())
        {
            if fault.host.is_some_and(|host| host.to_string() == task.host) {
                let is_ready = task.healthy == Some(true);
                record.stale_tasks.push(StaleTask { job: job.clone(), at, fault: *fault, is_ready });
            }
        }
    }
    // Masters without the record of a launch cannot tell whether a rank without a trace has run elsewhere.
    let is_lone_rank = |run: &&ProgramRun| {
        let is_peer = |other: &ProgramRun| {
            other.run_name == run.run_name
                && other.element == run.element
                && other.rank != run.rank
                && other.overlaps(run)
        };
        let is_successor = |other: &ProgramRun| {
            other.run_name == run.run_name
                && other.element == run.element
                && other.started_at > run.ended_at()
        };
        record.hold.is_some_and(|hold| run.started_at < hold.until)
            && !record.runs.iter().any(|other| job.owns(other) && (is_peer(other) || is_successor(other)))
    };
    let mut held =
        details.runs.iter().chain([&details.summary]).filter(|one| one.waiting == Some(WaitReason::Held));
    let lone_ranks = record.runs.iter().filter(|run| job.has_ranks() && job.owns(run)).filter(is_lone_rank);
    if let Some(held) = held.find(|one| lone_ranks.clone().any(|run| run.run_name == one.name.as_str())) {
        trial.record.add_deed(at, job.name(), DeedKind::Release);
        return trial.change(held.name.as_str(), JobAction::Release);
    }
    // The user has submitted the job after a recovery, and wants it to run.
    let is_unmatched = details.events.iter().any(|event| event.message.contains("may repeat finished tasks"));
    if is_unmatched && details.summary.waiting == Some(WaitReason::Held) {
        trial.note(job.name(), "user: release the job that cannot count earlier tasks".to_owned());
        return trial.change(job.name(), JobAction::Release);
    }
    let has_lost_host = record.faults.iter().any(|fault| fault.mishap == Mishap::GoneHost);
    if has_lost_host && trial.is_calm() && details.summary.waiting == Some(WaitReason::VolumeAgent) {
        trial.record.add_deed(at, job.name(), DeedKind::VolumesGivenUp);
        trial.change(job.name(), JobAction::ReplaceLostVolumes)?;
    }
    Ok(())
}
