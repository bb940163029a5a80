//! The operations of Meseta's own API. They run on the machine's thread.

use std::collections::BTreeSet;
use std::time::Duration;

use access::Level;
use api::Empty;
use api::job_file::limits::MAX_NAME_BYTES;
use api::job_file::{JobId, JobKind};
use api::jobs::{
    ChangeRequest, EndpointsQuery, FetchReport, JobAction, JobDetails, JobFileQuery, JobPlan, JobReceipt,
    JobSummary, JobTasks, JobTasksQuery, JobUpdate, MAX_FETCHED_TASKS, RenewRequest, ServiceEndpoints,
    SignalScope, StoredJobText, SubmitRequest, SubmitterEnvironment, TaskReport, WatchQuery,
};
use protocol::{Ranges, TeamName};

use super::numbers::FoundJob;
use super::secrets::NeededSecrets;
use super::several::ListProgress;
use super::{Caller, DefaultUser};
use crate::core::views::{self, Depth};
use crate::core::{JobOrigin, JobPart, JobVersion, Mandate, Refusal, Submission};

/// Returns a warning if an action has another effect on a service of a Compose file than it has in Docker.
fn docker_warning(spec: &api::job_file::JobSpec, action: JobAction) -> Option<String> {
    if !spec.task.runtime.docker_defaults || !matches!(action, JobAction::Restart | JobAction::Stop) {
        return None;
    }
    let mut warning = "unlike in Docker, this discards the files outside the job's volumes".to_owned();
    if spec.task.force_pull && action == JobAction::Restart {
        warning += ", and pulls the newest build of its image";
    }
    Some(warning)
}

fn name_taken(earlier: &JobVersion) -> Refusal {
    Refusal::Unknown(format!(
        "job {} has ended, and a later job has taken its name '{}'",
        earlier.job_number, earlier.spec.name
    ))
}

fn has_index(indices: &Ranges, task: &TaskReport) -> bool {
    indices.iter().any(|(first, last)| (first..=last).contains(&task.index.into()))
}

impl Caller<'_> {
    pub(super) fn resolve(&self, name: &JobId) -> Result<JobId, Refusal> {
        Ok(self.resolve_part(name)?.name)
    }

    /// Returns the job that a request changes. An earlier job has ended for good.
    fn resolve_part(&self, name: &JobId) -> Result<JobPart, Refusal> {
        match self.resolve_any(name)? {
            FoundJob::Current(part) => Ok(part),
            FoundJob::Earlier(_) if self.own_job.is_some() => {
                Err(Refusal::Forbidden(super::OWN_JOB_ONLY.to_owned()))
            }
            FoundJob::Earlier(earlier) => Err(name_taken(earlier.version)),
        }
    }

    fn resolve_any(&self, name: &JobId) -> Result<FoundJob<'_>, Refusal> {
        self.find_part(name)?.ok_or_else(|| {
            if self.own_job.is_some() {
                // `scancel` ignores unknown jobs, and would seem to have succeeded.
                return Refusal::Forbidden(super::OWN_JOB_ONLY.to_owned());
            }
            let advice = self
                .application_advice(name)
                .or_else(|| Some(format!("did you mean '{}'?", self.similar_job(name)?)))
                .unwrap_or_else(|| "'meseta status' lists the jobs".to_owned());
            Refusal::Unknown(format!("there is no job '{:.200}'; {advice}", name.canonical()))
        })
    }

    pub(super) fn details(&self, name: &JobId) -> Result<JobDetails, Refusal> {
        let mut details = match self.resolve_any(name)? {
            FoundJob::Current(part) => views::details(self.jobs, &part.name),
            FoundJob::Earlier(earlier) => views::earlier::details(self.jobs, &earlier),
        };
        if self.may_read_scripts(&details.spec).is_err() {
            details.spec.hide_scripts();
        }
        Ok(details)
    }

    /// Returns a file whose submission leaves the job as it is. A run has the file of its scheduled job.
    pub(super) fn file(&self, query: &JobFileQuery) -> Result<StoredJobText, Refusal> {
        let name = &query.name;
        let requested = name.or_team(&self.home_team());
        let found = self.resolve_any(name.parent().as_ref().unwrap_or(name))?;
        let name = found.name();
        self.jobs.tables().check_readable(name)?;
        let version: &JobVersion = match &found {
            FoundJob::Current(_) => self.jobs.current(name),
            FoundJob::Earlier(earlier) if query.for_update => return Err(name_taken(earlier.version)),
            FoundJob::Earlier(earlier) => earlier.version,
        };
        self.may_read_scripts(&version.spec)?;
        let mut spec = version.spec.clone();
        // The scheduler has filled in this user. In a file, it would override the user of the image.
        if !version.sets_image_user && spec.task.images().next().is_some() {
            spec.task.user.clear();
        }
        let mut file = spec.into_file();
        if file.kind() == JobKind::Service && !query.for_update {
            // As a new job, the service would otherwise join the network `cluster`.
            file.network.get_or_insert_with(|| protocol::container::HOST_NETWORK.to_owned());
        }
        let text = file
            .to_toml()
            .map_err(|error| Refusal::Conflict(format!("cannot write the job '{name}' as TOML: {error}")))?;
        Ok(StoredJobText {
            text,
            version: version.number,
            in_other_team: name.team() != requested.team(),
            chosen_ports: version.chosen_ports.0.clone(),
        })
    }

    pub(super) fn summary(&self, name: &JobId) -> Result<JobSummary, Refusal> {
        Ok(match self.resolve_any(name)? {
            FoundJob::Current(part) => views::summary(self.jobs, &part.name, Depth::InspectAgents),
            FoundJob::Earlier(earlier) => views::earlier::summary(&earlier),
        })
    }

    pub(super) fn update(&self, query: &WatchQuery) -> Result<JobUpdate, Refusal> {
        let found = self.resolve_any(&query.name)?;
        if let FoundJob::Earlier(earlier) = &found {
            let summary = views::earlier::summary(earlier);
            let mut tasks = if query.tasks { views::earlier::tasks(self.jobs, earlier) } else { Vec::new() };
            tasks.reverse();
            return Ok(JobUpdate { revision: self.jobs.revisions.present(), summary, tasks });
        }
        let summary = views::summary(self.jobs, found.name(), Depth::InspectAgents);
        let mut tasks = Vec::new();
        if query.tasks {
            let changed = self.jobs.revisions.tasks_changed_since(
                self.jobs.tables(),
                &summary.name,
                query.after.as_ref(),
            );
            let reports = changed.into_iter().map(|task| views::task(self.jobs, &summary.name, task));
            tasks.extend(reports.filter(|report| !report.earlier));
        }
        Ok(JobUpdate { revision: self.jobs.revisions.present(), summary, tasks })
    }

    /// Returns the tasks of a job and its runs, or those whose IDs start with the text.
    pub(super) fn find_tasks(&self, query: &JobTasksQuery) -> Result<JobTasks, Refusal> {
        let text = query.name.as_str();
        let mut wanted = JobId::from(text);
        if let Some(team) = &query.team {
            wanted = wanted.or_team(team);
        }
        let part = match self.find_part(&wanted)? {
            None => None,
            Some(FoundJob::Current(part)) => Some(part),
            Some(FoundJob::Earlier(earlier)) => {
                let name = earlier.version.spec.name.clone();
                let mut tasks = views::earlier::tasks(self.jobs, &earlier);
                tasks.retain(|task| earlier.indices.as_ref().is_none_or(|indices| has_index(indices, task)));
                return Ok(JobTasks {
                    named: Some(name.clone()),
                    jobs: [(name, tasks)].into(),
                    similar: None,
                });
            }
        };
        let mut found =
            JobTasks { named: part.as_ref().map(|part| part.name.clone()), ..JobTasks::default() };
        if let Some(indices) = part.as_ref().and_then(|part| self.indices_of(part))
            && let Some(name) = &found.named
        {
            let mut tasks = views::tasks(self.jobs, name);
            tasks.retain(|task| has_index(&indices, task));
            found.jobs.insert(name.clone(), tasks);
            return Ok(found);
        }
        let mut named: BTreeSet<JobId> =
            found.named.iter().flat_map(|name| self.jobs.tables().runs(name)).collect();
        named.extend(found.named.clone());
        for name in
            named.iter().chain(self.jobs.catalog().with_task(text)).filter(|name| self.is_visible(name))
        {
            let mut tasks = views::tasks(self.jobs, name);
            tasks.retain(|task| {
                let mut ids = [&task.id].into_iter().chain(task.sidecars.iter().map(|sidecar| &sidecar.id));
                named.contains(name) || ids.any(|id| id.as_str().starts_with(text))
            });
            found.jobs.insert(name.clone(), tasks);
        }
        if found.jobs.is_empty() {
            found.similar = self.similar_job(&wanted);
        }
        Ok(found)
    }

    pub(super) fn endpoints(&self, query: &EndpointsQuery) -> Result<Vec<ServiceEndpoints>, Refusal> {
        // The team `default` has no members, so only those see it who see all teams.
        if query.all_teams && self.may_view_team(&TeamName::default()).is_err() {
            return Err(Refusal::Forbidden(crate::discovery::PARTIAL_VIEW.to_owned()));
        }
        let describe = |name: &JobId| {
            let is_listed = self.jobs.tables().jobs[name].ended_at.is_none()
                && self.jobs.current(name).spec.kind() == JobKind::Service
                && self.is_visible(name);
            if !is_listed {
                return None;
            }
            let mut service = self.jobs.focus.try_view(|| views::endpoints(self.jobs, name))?;
            if !query.all_teams {
                service.labels.clone_from(&self.jobs.current(name).spec.task.labels);
            }
            Some(service)
        };
        if let Some(name) = &query.name {
            return Ok(self.find(name)?.iter().filter_map(describe).collect());
        }
        let services = self.jobs.catalog().services_after(query.after.as_ref());
        Ok(services.filter_map(describe).take(query.limit.unwrap_or(usize::MAX)).collect())
    }

    pub(super) fn read_submission(&self, mut request: SubmitRequest) -> Result<Submission, Refusal> {
        if let Some(name) = self.generated_name(&request) {
            request.job.name = name;
        }
        if request.hold && request.job.kind() != JobKind::Batch {
            return Err(Refusal::Invalid("only a batch job can be held".to_owned()));
        }
        let spec = request.job.to_spec()?;
        let default_user = match request.base_version {
            Some(_) => DefaultUser::Unchanged,
            None => DefaultUser::Submitter(request.default_user.as_deref()),
        };
        let mut submission = self.submission(spec, JobOrigin::Native, default_user)?;
        // This comes first, because even a fingerprint of a private text would confirm a guess.
        self.jobs.admission(&self.requester).seal_private_texts(&mut submission, self.jobs.digest_key)?;
        submission.add_upload_keys(&request.upload_keys);
        self.resolve_dependencies(&mut submission.spec)?;
        if let Some(spread) = request.spread {
            submission = self.jobs.admission(&self.requester).choose_nodes(&submission, spread)?;
        }
        submission.lease = request.lease_ms.map(Duration::from_millis);
        if self.jobs.admission(&self.requester).retain_image_mounts(&mut submission) {
            submission.spec.to_file().validate_new()?;
            self.authorize(&submission.spec)?;
        }
        if request.job.network.is_none() {
            self.jobs.admission(&self.requester).choose_network(&mut submission);
            if submission.spec.task.network.is_some() {
                // An update retains a network that may need a grant.
                self.authorize(&submission.spec)?;
            }
        } else {
            submission.record_named_network();
        }
        submission.record_chosen_ports(&request.job.ports);
        if request.require_fit {
            self.jobs.admission(&self.requester).require_fit(&submission)?;
        }
        let size = &submission.spec.task.resources;
        let is_size_open = request.job.takes_fair_size() && (size.cpus.is_default() || size.mem.is_default());
        Ok(Submission { is_size_open, ..submission })
    }

    /// Checks that a submission builds on the current version of its job, and lets it retain that version's environment.
    fn build_on(&self, base_version: Option<u64>, submission: &mut Submission) -> Result<(), Refusal> {
        let Some(number) = base_version else { return Ok(()) };
        let name = &submission.spec.name;
        let Some(base) = self.jobs.tables().find_current(name).filter(|base| base.number == number) else {
            return Err(Refusal::Conflict(format!(
                "the job '{name}' has changed since version {number}; repeat your update"
            )));
        };
        submission.is_derived = true;
        submission.chosen_ports.extend(&base.chosen_ports.0);
        if submission.spec.task.is_shared() && submission.environment.is_none() && base.environment.is_some()
        {
            if submission.principal != base.principal || submission.spec.task.user != base.spec.task.user {
                return Err(Refusal::Forbidden(format!(
                    "the job '{name}' has the environment of its submitter; add --export=ALL to give it yours, or --export=NONE"
                )));
            }
            submission.environment.clone_from(&base.environment);
        }
        Ok(())
    }

    /// Removes the environment from a request. A member without an account gets that of the team by default, and must
    /// not show passwords to the whole team without knowing it.
    fn take_environment(&self, request: &mut SubmitRequest) -> Result<Option<SubmitterEnvironment>, Refusal> {
        let lacks_account = self.policy.separates_teams()
            && self.principal().is_some_and(|name| self.policy.directory.account(&name).is_none());
        let mut names = request.environment.iter().flat_map(|own| own.variables.keys());
        let has_variables = names.any(|name| !name.starts_with(protocol::steps::JOB_LIMIT_PREFIX));
        if lacks_account && has_variables && request.job.user.is_empty() {
            let problem = "you have no Unix account, and your teammates could read your environment in a job under the \
                           team's account; add --export=NONE, or accept that with --workplace=shared --user=ACCOUNT";
            return Err(Refusal::Forbidden(problem.to_owned()));
        }
        Ok(request.environment.take())
    }

    /// Removes the QOS of a script from another site if this cluster defines none, and returns a warning.
    fn drop_foreign_qos(&self, request: &mut SubmitRequest) -> Option<String> {
        let name = request
            .job
            .queue
            .qos
            .filter(|name| name.built_in().is_none() && self.policy.rules.qos.is_empty())?;
        request.job.queue.qos = None;
        Some(format!("--qos={name} has no effect: this cluster has only normal, urgent and scavenger"))
    }

    /// Refuses a request that is built on a wrong guess of the client.
    fn check_assumptions(&self, request: &SubmitRequest) -> Result<(), Refusal> {
        if request.assumed.workplace.is_some_and(|assumed| assumed != self.jobs.settings.defaults.workplace) {
            return Err(Refusal::Conflict(
                "the cluster has another default workplace; request its defaults".to_owned(),
            ));
        }
        if !request.assumed.is_no_update {
            return Ok(());
        }
        let name = &request.job.name;
        let name = request.job.team.as_ref().map_or_else(|| name.clone(), |team| name.or_team(team));
        match self.find(&name)? {
            Some(found) if self.jobs.current(&found).spec.kind() != JobKind::Batch => {
                Err(Refusal::Conflict(format!("the job '{found}' exists; build your update on its file")))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn plan(&mut self, mut request: SubmitRequest) -> Result<(JobPlan, NeededSecrets), Refusal> {
        self.check_assumptions(&request)?;
        self.drop_foreign_qos(&mut request);
        let base_version = request.base_version;
        self.requester.detached_volumes = std::mem::take(&mut request.detach_volumes);
        let environment = self.take_environment(&mut request)?;
        let mut submission = self.read_submission(request)?;
        submission.inherit(environment, self.jobs.digest_key)?;
        self.build_on(base_version, &mut submission)?;
        let secrets = NeededSecrets::of(&submission);
        Ok((self.jobs.admission(&self.requester).plan(submission)?, secrets))
    }

    pub(super) fn submit(
        &mut self,
        mut request: SubmitRequest,
    ) -> Result<(JobReceipt, NeededSecrets), Refusal> {
        if let Some(name) = self.earlier_submission(&request) {
            let secrets = NeededSecrets::of(&Submission::from(&**self.jobs.current(&name)));
            return Ok((self.receipt(&name, true), secrets));
        }
        self.check_assumptions(&request)?;
        let token = request.token.clone();
        let is_held = request.hold;
        let of_qos = self.drop_foreign_qos(&mut request);
        let base_version = request.base_version;
        self.requester.detached_volumes = std::mem::take(&mut request.detach_volumes);
        let environment = self.take_environment(&mut request)?;
        let mut submission = self.read_submission(request)?;
        submission.inherit(environment, self.jobs.digest_key)?;
        let name = submission.spec.name.clone();
        let secrets = NeededSecrets::of(&submission);
        let receipt = self.apply_once(&name, token, |caller| {
            caller.build_on(base_version, &mut submission)?;
            caller.jobs.submit(vec![submission], &caller.requester)?;
            if is_held && caller.jobs.is_active(&name) {
                caller.jobs.hold_job(&name, Mandate::Member)
            } else {
                Ok(())
            }
        })?;
        let warnings = of_qos.into_iter().chain(self.jobs.explainer().submission_warning(&name));
        let warning = warnings.reduce(|first, second| format!("{first}; {second}"));
        let changes = if receipt.changed { views::last_changes(self.jobs, &name) } else { Vec::new() };
        Ok((JobReceipt { warning, changes, ..receipt }, secrets))
    }

    /// Changes a job. A change that is sent alone has an empty `list`.
    pub(super) fn change(
        &mut self,
        request: ChangeRequest,
        list: &mut ListProgress,
    ) -> Result<JobReceipt, Refusal> {
        let ChangeRequest { name: given, action, token, detach_volumes } = request;
        let is_rollback = matches!(action, JobAction::Rollback { .. });
        if !is_rollback && !detach_volumes.is_empty() {
            return Err(Refusal::Invalid("'detach_volumes' is only for a rollback".to_owned()));
        }
        self.requester.detached_volumes = detach_volumes;
        self.check_token_action(action)?;
        let part = self.resolve_part(&given)?;
        let name = part.name.clone();
        let is_removal = matches!(action, JobAction::Remove { .. });
        let steers_queue =
            matches!(action, JobAction::Set(_) | JobAction::Hold | JobAction::Release | JobAction::Requeue);
        if is_removal || steers_queue || action == JobAction::Stop {
            self.may_stop(&name)?;
        } else {
            self.may_change(&name)?;
        }
        let is_number = given.base() != name.base();
        if is_number && action == (JobAction::Remove { volumes: true }) {
            return Err(Refusal::Conflict(format!(
                "to destroy the volumes of this job, give its name: '{name}'"
            )));
        }
        // Otherwise a repeated removal would continue with the job of the next team.
        if is_removal && !is_number && given.named_team().is_none() && name.team() != self.home_team() {
            let name = name.exact();
            return Err(Refusal::Conflict(format!(
                "to remove the job of this team, give its whole name: '{name}'"
            )));
        }
        let remaining = if is_removal { self.remaining_volumes_warning(&name) } else { None };
        let had_ended = action == JobAction::Stop && self.jobs.tables().has_part_ended(&part);
        let last_token = self.jobs.tables().jobs[&name].token.clone();
        if token.is_none() || token != last_token {
            self.check_action(&part, action)?;
        }
        let token = last_token.filter(|last| list.is_later(last)).or(token);
        let mut receipt =
            list.attempt(&name, || self.apply_once(&name, token, |caller| caller.act(&part, action)))?;
        receipt.had_ended = had_ended;
        if is_rollback {
            receipt.changes = views::last_changes(self.jobs, &name);
        }
        if action == JobAction::Trigger {
            receipt.name = name.run(self.jobs.tables().jobs[&name].launched);
            receipt.number = self.jobs.tables().find_current(&receipt.name).map_or(0, |run| run.job_number);
        }
        receipt.warning =
            remaining.or_else(|| docker_warning(&self.jobs.tables().find_current(&name)?.spec, action));
        Ok(receipt)
    }

    /// Names the volumes with data that outlive the removal of a job.
    fn remaining_volumes_warning(&self, name: &JobId) -> Option<String> {
        let spec = &self.jobs.tables().find_current(name)?.spec;
        let mut volumes = spec.named_volumes();
        volumes.retain(|volume| {
            self.jobs.volume_view().named_claim(volume).is_some_and(|claim| claim.created)
                && spec.mounts_of(volume).any(|mount| mount.data_source().is_some())
        });
        let names = Vec::from_iter(volumes.iter().map(JobId::base)).join(", ");
        let advice = "'meseta volume list' shows their IDs, and 'meseta volume rm ID' destroys their data";
        (!volumes.is_empty()).then(|| format!("the job's named volumes remain: {names}; {advice}"))
    }

    pub(super) fn renew(&mut self, request: &RenewRequest) -> Result<JobReceipt, Refusal> {
        let name = &self.resolve(&request.name)?;
        self.may_change(name)?;
        self.jobs.renew(name)?;
        self.jobs.give_up_tasks(name, &request.lost_tasks)?;
        Ok(self.receipt(name, false))
    }

    pub(super) fn note_fetched(&mut self, report: &FetchReport) -> Result<Empty, Refusal> {
        let name = &self.resolve_any(&report.name)?.name().clone();
        self.may_stop(name)?;
        if report.tasks.len() > MAX_FETCHED_TASKS {
            return Err(Refusal::Invalid(format!("report at most {MAX_FETCHED_TASKS} tasks at once")));
        }
        self.jobs.note_fetched(name, report.data, &report.tasks, self.principal().as_deref());
        Ok(Empty {})
    }

    fn receipt(&self, name: &JobId, changed: bool) -> JobReceipt {
        let version = self.jobs.current(name);
        JobReceipt {
            name: name.clone(),
            number: version.job_number,
            version: version.number,
            changed,
            had_ended: false,
            warning: None,
            changes: Vec::new(),
        }
    }

    /// Makes a change, unless the job's last change had the same token.
    fn apply_once(
        &mut self,
        name: &JobId,
        token: Option<String>,
        change: impl FnOnce(&mut Self) -> Result<(), Refusal>,
    ) -> Result<JobReceipt, Refusal> {
        if token.as_ref().is_some_and(|token| token.len() > MAX_NAME_BYTES) {
            return Err(Refusal::Invalid(format!("'token' can have at most {MAX_NAME_BYTES} bytes")));
        }
        let before = self.jobs.tables().jobs.get(name);
        let old_version = before.map(|job| job.version);
        let is_repeated = token.is_some() && before.is_some_and(|job| job.token == token);
        if !is_repeated {
            change(self)?;
            self.jobs.set_token(name, token);
        }
        let version = self.jobs.current(name).number;
        let changed = is_repeated || old_version != Some(version);
        Ok(self.receipt(name, changed))
    }

    /// Makes the checks that change nothing, so that a repeated list can make them again.
    fn check_action(&self, part: &JobPart, action: JobAction) -> Result<(), Refusal> {
        let _focus = self.jobs.focus.on(&part.name);
        let name = &part.name;
        let suits_tasks = matches!(
            action,
            JobAction::Stop | JobAction::Requeue | JobAction::Signal(_) | JobAction::SignalTo { .. }
        );
        if part.elements.is_some() && !suits_tasks {
            let advice = if action == JobAction::Restart {
                format!(
                    ". 'meseta job requeue' restarts a running task; {}",
                    api::jobs::array_rerun_advice(None)
                )
            } else {
                String::new()
            };
            return Err(Refusal::Invalid(format!(
                "'{}' applies only to a whole array; name the job '{name}'{advice}",
                action.name()
            )));
        }
        if !matches!(action, JobAction::Stop | JobAction::Remove { .. }) {
            self.jobs.tables().check_readable(name)?;
        }
        if action == JobAction::Requeue {
            self.jobs.admission(&self.requester).check_requeue(part)?;
        }
        Ok(())
    }

    fn act(&mut self, part: &JobPart, action: JobAction) -> Result<(), Refusal> {
        let _focus = self.jobs.focus.on(&part.name);
        let name = &part.name;
        let mandate =
            if self.subject.level >= Some(Level::Operator) { Mandate::Operator } else { Mandate::Member };
        match action {
            JobAction::Scale { instances } => self.jobs.scale(name, instances, &self.requester)?,
            JobAction::Set(adjustment) => self.jobs.adjust(name, adjustment, mandate, &self.requester)?,
            JobAction::Hold => self.jobs.hold_job(name, mandate)?,
            JobAction::Release => self.jobs.release_hold(name, mandate)?,
            JobAction::Stop => self.jobs.stop_part(part)?,
            JobAction::Requeue => self.jobs.requeue(part, &self.requester)?,
            JobAction::Restart => self.jobs.restart(name, &self.requester)?,
            JobAction::Rollback { version } => self.jobs.roll_back(name, version, &self.requester)?,
            JobAction::ReplaceLostVolumes => {
                self.may_wipe(name)?;
                self.may_wipe_named(self.jobs.current(name).spec.named_volumes())?;
                self.jobs.replace_lost_volumes(name, &self.requester)?;
            }
            JobAction::Promote => self.jobs.promote(name)?,
            JobAction::Remove { volumes } => self.remove(name, volumes)?,
            JobAction::Trigger => {
                self.jobs.start_run(name, self.jobs.now(), "", &self.requester)?;
            }
            JobAction::Signal(signal) => self.jobs.signal(part, signal, SignalScope::All)?,
            JobAction::SignalTo { signal, target } => self.jobs.signal(part, signal, target)?,
        }
        Ok(())
    }

    fn remove(&mut self, name: &JobId, destroys_volumes: bool) -> Result<(), Refusal> {
        if !destroys_volumes && self.jobs.tables().has_volumes(name) {
            let problem = format!("'{name}' has persistent volumes; add --volumes to destroy their data");
            return Err(Refusal::Conflict(problem));
        }
        self.may_wipe(name)?;
        self.jobs.admission(&self.requester).require_no_children(name)?;
        self.jobs.remove(name);
        Ok(())
    }
}
