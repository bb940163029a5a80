//! The one rule that decides who is to blame for a failed launch, for all kinds of jobs.
//!
//! | | other hosts are worth a try | the launch fails everywhere |
//! |---|---|---|
//! | the [precedents](super::precedents) speak for the job | the host | an *outage*: the job waits and probes |
//! | they do not | undecided, a limited number of times | the job |
//!
//! A job waits only after its own launches have failed, so no user can pause the work of another one.

use std::collections::BTreeMap;
use std::time::Duration;

use api::job_file::{JobId, JobKind};
use api::jobs::WaitReason;
use libactor::Time;
use protocol::AgentId;

use super::LaunchFaults;
use super::precedents::{FailedStep, LaunchNeed};
use crate::answers::Wait;
use crate::limits::{
    FAULT_MEMORY, LAUNCH_PATIENCE, MAX_EXCUSED_FAULTS, MAX_LAUNCH_PAUSE, MAX_PROBE_INTERVAL,
    MAX_TROUBLED_AGENTS, MIN_LAUNCH_DELAY, PROBE_SPACING, REPEATED_FAILURES, RETRY_PATIENCE, TRIED_AGENTS,
    TRIED_AGENTS_ATTACHED,
};
use crate::store::{Attempt, JobVersion, Tables, Wanted};
use crate::time::format_briefly;

/// The party that is to blame for a failed launch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Blame {
    Job,
    /// The cause is not known yet. The failure is free, but only a limited number of times.
    Undecided,
    /// The host or an outage is at fault.
    Cluster,
}

/// A launch that has just failed.
pub(crate) struct FailedLaunch<'a> {
    pub(super) version: &'a JobVersion,
    pub(super) step: FailedStep,
    pub(super) need: LaunchNeed,
    /// Whether an earlier launch has had the same need, and has succeeded.
    pub(super) is_proven: bool,
    pub(super) at: Time,
    has_never_run: bool,
    message: String,
    /// The longest outage that the job waits for; absent if nothing speaks for the job.
    patience: Option<Duration>,
}

/// The wait of one job for the end of an outage.
#[derive(Debug)]
pub(crate) struct OutageWait {
    pub(crate) step: FailedStep,
    pub(crate) since: Time,
    /// The last error, which may reveal private details of the job.
    pub(crate) message: String,
    need: LaunchNeed,
    probe_at: Time,
    failed_at: Time,
    /// The time between the failed probes, without long waits in the queue, during which the outage may have ended.
    waited: Duration,
    /// Whether the job has waited in vain, so that its failures count again.
    has_expired: bool,
}

/// The failed launches of one template of a job.
#[derive(Debug, Default)]
pub(crate) struct LaunchTrouble {
    template: u64,
    since: Time,
    agents: BTreeMap<AgentId, FailedLaunches>,
    /// The agent of the last successful launch, unless a launch has failed there since.
    working_agent: Option<AgentId>,
    /// Agents that the job does not use, even if it must wait for another one.
    barred: Vec<AgentId>,
    /// Present from the time at which launches fail everywhere until one succeeds.
    outage: Option<OutageWait>,
}

/// The failed launches of a job on one agent, since its last successful one there.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailedLaunches {
    count: u32,
    /// The part of `count` that no later success on another agent has followed.
    pub(crate) unproven: u32,
    last_at: Time,
    /// The time at which the agent is worth another try, even if it has kept failing.
    retry_at: Time,
    pub(crate) message: String,
}

impl LaunchFaults {
    /// Records the end of a task if that is a failed launch.
    pub(crate) fn note_failed_launch<'a>(
        &mut self,
        tables: &mut Tables,
        version: &'a JobVersion,
        task: &Attempt,
        now: Time,
    ) -> Option<FailedLaunch<'a>> {
        let verdict = task.verdict(&version.spec);
        if task.is_stopping() || !task.has_launch_error(&verdict) {
            return None;
        }
        let step = FailedStep::of(task);
        self.precedents.recall(tables);
        let name = &version.spec.name;
        let need = self.precedents.unmet_need(version, task, &tables.jobs[name]);
        let is_proven = self.precedents.is_proven(need, &tables.jobs[name]);
        if is_proven {
            tables.jobs.edit(name).proven_need = need.0;
        }
        let has_never_run = task.has_never_run();
        let message = verdict.message;
        let mut launch =
            FailedLaunch { version, step, need, is_proven, at: now, has_never_run, message, patience: None };
        let is_waiting = self.outage(name).is_some();
        launch.patience = self.precedents.weigh(&launch, is_waiting);
        let trouble = self.troubles.entry(name.clone()).or_default();
        if trouble.template != task.template {
            *trouble = LaunchTrouble { template: task.template, since: now, ..LaunchTrouble::default() };
        }
        trouble.working_agent.take_if(|id| *id == task.agent_id);
        if trouble.agents.len() < MAX_TROUBLED_AGENTS || trouble.agents.contains_key(&task.agent_id) {
            let failed = trouble.agents.entry(task.agent_id.clone()).or_default();
            failed.count = failed.count.saturating_add(1);
            failed.unproven = failed.unproven.saturating_add(1);
            failed.last_at = now;
            failed.message.clone_from(&launch.message);
            // Further tries are free for a sound job, but a host that has long been broken is likely to stay so.
            let pause = now.since(trouble.since).clamp(MAX_LAUNCH_PAUSE, FAULT_MEMORY);
            failed.retry_at = now
                + if is_waiting {
                    MAX_LAUNCH_PAUSE
                } else if launch.patience.is_some() {
                    pause
                } else {
                    FAULT_MEMORY
                };
            // Each further try would cost a whole deadline.
            if step == FailedStep::Deadline {
                failed.count = failed.count.max(REPEATED_FAILURES);
                failed.retry_at = now + MAX_PROBE_INTERVAL;
            }
        }
        if trouble.agents.values().filter(|failed| failed.unproven > 0).count() >= TRIED_AGENTS {
            trouble.working_agent = None;
        }
        Some(launch)
    }

    /// Decides about a failed launch. `excused` counts the undecided failures of the task so far.
    pub(crate) fn blame(&mut self, failed: FailedLaunch<'_>, has_alternative: bool, excused: u32) -> Blame {
        let is_service = failed.version.spec.kind() == JobKind::Service;
        let is_attached = failed.version.lease.is_some() && !is_service;
        // An attached job runs at most once.
        if is_attached && !failed.has_never_run {
            return Blame::Job;
        }
        let name = &failed.version.spec.name;
        if let Some(patience) = failed.patience {
            let is_known =
                self.outage(name).is_some() || self.waiting.contains_key(&(name.team(), failed.need));
            if (has_alternative && !is_known) || self.await_outage(failed, patience) {
                return Blame::Cluster;
            }
            // The outage may have ended while the probe was in the queue.
            return if has_alternative && excused < MAX_EXCUSED_FAULTS {
                Blame::Undecided
            } else {
                Blame::Job
            };
        }
        // An outage may have ended only after this launch had failed.
        let ended = self.troubles.get_mut(name).and_then(|trouble| trouble.outage.take());
        let may_pass = has_alternative
            || ended.is_some_and(|outage| !outage.has_expired)
            || (failed.step == FailedStep::Download && !is_attached);
        if may_pass && excused < MAX_EXCUSED_FAULTS { Blame::Undecided } else { Blame::Job }
    }

    /// Plans the next probe of a job. Returns whether its patience still lasts.
    fn await_outage(&mut self, failed: FailedLaunch<'_>, patience: Duration) -> bool {
        let FailedLaunch { version, step, need, message, at: now, .. } = failed;
        let name = &version.spec.name;
        let trouble = self.troubles.entry(name.clone()).or_default();
        let earlier = trouble.outage.as_ref();
        let waited = earlier.map_or(Duration::ZERO, |outage| {
            outage.waited + now.since(outage.failed_at).min(MAX_PROBE_INTERVAL)
        });
        let recent = earlier.filter(|outage| now < outage.failed_at + FAULT_MEMORY);
        let since = recent.map_or(now, |outage| outage.since.min(now));
        let peers = self.waiting.entry((name.team(), need)).or_default();
        peers.insert(name.clone());
        // The first success wakes all jobs of the team with this need, so they share the probes.
        let turn = PROBE_SPACING.saturating_mul(peers.len() as u32).min(MAX_PROBE_INTERVAL);
        let probe_at = now + (now.since(since) / 4).clamp(MIN_LAUNCH_DELAY, MAX_LAUNCH_PAUSE).max(turn);
        // The next probe should try another host, if there is one.
        for failed in trouble.agents.values_mut().filter(|failed| failed.last_at == now) {
            failed.retry_at = failed.retry_at.max(probe_at + MAX_LAUNCH_PAUSE);
        }
        let has_expired = waited >= patience;
        trouble.outage =
            Some(OutageWait { step, since, message, need, probe_at, failed_at: now, waited, has_expired });
        !has_expired
    }

    pub(crate) fn outage(&self, name: &JobId) -> Option<&OutageWait> {
        self.troubles.get(name)?.outage.as_ref().filter(|outage| !outage.has_expired)
    }

    /// Like [`Self::outage`], but absent after the success of a peer. The job then waits only for its turn.
    fn current_outage(&self, name: &JobId) -> Option<&OutageWait> {
        let outage = self.outage(name)?;
        self.waiting.get(&(name.team(), outage.need))?.contains(name).then_some(outage)
    }

    /// Returns all jobs that have recently met an outage, and wait for its end.
    pub(crate) fn outages(&self) -> impl Iterator<Item = (&JobId, &OutageWait)> {
        let recent = self.troubles.iter().filter(|(_, trouble)| !trouble.agents.is_empty());
        recent.filter_map(|(name, _)| Some((name, self.current_outage(name)?)))
    }

    /// Counts the waiting jobs that concern operators. Vague errors of a single team may well be its own doing.
    pub(crate) fn count_outages(&self) -> usize {
        let mut teams =
            self.outages().filter(|(_, outage)| outage.step.is_vague()).map(|(name, _)| name.team());
        let is_shared =
            teams.next().is_some_and(|first| first.is_default() || teams.any(|team| team != first));
        self.outages().filter(|(_, outage)| is_shared || !outage.step.is_vague()).count()
    }

    /// Returns the time of a job's next probe, if that is in the future. The clock may have been set back.
    pub(crate) fn next_probe(&self, name: &JobId, now: Time) -> Option<Time> {
        Some(self.outage(name)?.probe_at).filter(|at| now < *at && *at <= now + MAX_PROBE_INTERVAL)
    }

    /// Reduces the demand of a batch job to its probes during an outage. Instances of services have delays of their own.
    pub(crate) fn limit_to_probes(&self, tables: &Tables, wanted: Wanted, now: Time) -> Wanted {
        let spec = &wanted.version.spec;
        let Some(outage) = self.outage(&spec.name).filter(|_| spec.kind() == JobKind::Batch) else {
            return wanted;
        };
        let is_probe = |task: &Attempt| {
            task.started_at.is_none()
                && task.unreachable_since.is_none()
                && outage.probe_at <= task.launched_at
        };
        let count = if self.next_probe(&spec.name, now).is_some() || tables.tasks(&spec.name).any(is_probe) {
            0
        } else if outage.step == FailedStep::Process {
            // The fault may be that of the first task, which must not block the others.
            wanted.count
        } else {
            wanted.count.min(spec.members() as usize)
        };
        Wanted { count, ..wanted }
    }

    /// Describes the outage for whose end a job waits.
    pub(crate) fn outage_symptom(&self, name: &JobId) -> Option<&'static str> {
        Some(self.current_outage(name)?.step.symptom())
    }

    pub(crate) fn explain_outage(&self, name: &JobId) -> Option<Wait> {
        let OutageWait { step, since, message, .. } = self.current_outage(name)?;
        let since = format_briefly(*since);
        let text = format!(
            "has waited since {since}, because {}, and continues by itself: {message}",
            step.symptom()
        );
        Some(Wait::new(WaitReason::Backoff, text))
    }

    /// Returns a number that changes whenever a start proves a further need.
    pub(crate) fn count_proven_needs(&self) -> usize {
        self.precedents.count_proven()
    }

    /// Records that a task of a version has started under an earlier leader.
    pub(crate) fn note_earlier_start(&mut self, version: &JobVersion) {
        self.precedents.note_earlier_start(version);
    }

    /// Records that a task of a version runs. Returns the jobs whose outage has probably ended with that.
    pub(crate) fn note_start(&mut self, version: &JobVersion, now: Time) -> Vec<JobId> {
        self.precedents.note_start(version, now);
        let name = &version.spec.name;
        let Some(trouble) = self.troubles.get_mut(name) else { return Vec::new() };
        let Some(ended) = trouble.outage.take() else { return Vec::new() };
        // The failures during an outage are no evidence against their hosts.
        for failed in trouble.agents.values_mut() {
            failed.count = 0;
            failed.unproven = 0;
        }
        let mut woken = Vec::from_iter(self.waiting.remove(&(name.team(), ended.need)).unwrap_or_default());
        for peer in &woken {
            if let Some(outage) = self.troubles.get_mut(peer).and_then(|trouble| trouble.outage.as_mut()) {
                outage.probe_at = outage.probe_at.min(now);
            }
        }
        woken.push(name.clone());
        woken
    }

    /// Returns the agents that a job does not use. The job need not exist.
    pub(crate) fn barred_agents(&self, name: &JobId) -> &[AgentId] {
        self.troubles.get(name).map_or(&[], |trouble| &trouble.barred)
    }

    pub(crate) fn troubled_agents(&self, name: &JobId) -> impl Iterator<Item = &AgentId> {
        self.troubles.get(name).into_iter().flat_map(|trouble| trouble.agents.keys())
    }

    pub(crate) fn expire_troubles(&mut self, now: Time) {
        self.troubles.retain(|_, trouble| {
            trouble.agents.retain(|_, failed| now < failed.last_at + FAULT_MEMORY);
            // A probe can wait in the queue for a long time, which must not renew the patience.
            !trouble.agents.is_empty() || trouble.outage.is_some()
        });
        self.waiting.retain(|_, jobs| {
            jobs.retain(|name| {
                self.troubles
                    .get(name)
                    .is_some_and(|trouble| trouble.outage.is_some() && !trouble.agents.is_empty())
            });
            !jobs.is_empty()
        });
    }

    /// Reports whether another launch of a job is promising. `fits_without` tests the agents that it has not tried.
    pub(crate) fn has_alternative(
        &self,
        current: &JobVersion,
        now: Time,
        fits_without: impl FnOnce(Vec<AgentId>) -> bool,
    ) -> bool {
        let Some(trouble) = self.troubles.get(&current.spec.name) else { return true };
        let is_patient = current.lease.is_none() && now < trouble.since + LAUNCH_PATIENCE;
        if is_patient {
            return true;
        }
        let max_tried = if current.lease.is_some() { TRIED_AGENTS_ATTACHED } else { TRIED_AGENTS };
        let is_promising = trouble.working_agent.is_some() || trouble.agents.len() < max_tried;
        is_promising && fits_without(trouble.agents.keys().cloned().collect())
    }

    /// Discards the failed launches of a job if a task now runs where one has failed, and reports that. The cause may have
    /// been the same on all agents, such as the outage of a registry.
    pub(crate) fn end_passed_trouble(&mut self, name: &JobId, task: &Attempt) -> bool {
        let trouble =
            self.troubles.get(name).filter(|one| one.template == task.template && one.outage.is_none());
        trouble.is_some_and(|one| one.agents.contains_key(&task.agent_id))
            && self.troubles.remove(name).is_some()
    }

    /// Records that a task runs. Its job can be launched, so the job's failed launches are evidence against their agents.
    pub(crate) fn take_evidence(
        &mut self,
        name: &JobId,
        task: &Attempt,
    ) -> BTreeMap<AgentId, FailedLaunches> {
        let mut evidence = BTreeMap::new();
        if let Some(trouble) = self.troubles.get_mut(name).filter(|one| one.template == task.template) {
            trouble.working_agent = Some(task.agent_id.clone());
            for (id, failed) in trouble.agents.iter_mut().filter(|(_, failed)| failed.unproven > 0) {
                evidence.insert(id.clone(), failed.clone());
                failed.unproven = 0;
            }
        }
        evidence
    }

    /// Returns the agents on which the launches of a job keep failing.
    pub(crate) fn failing_agents(&self, name: &JobId, now: Time) -> Vec<AgentId> {
        let tried = self.troubles.get(name).into_iter().flat_map(|trouble| &trouble.agents);
        let failing = tried.filter(|(_, failed)| failed.count >= REPEATED_FAILURES && now < failed.retry_at);
        failing.map(|(id, _)| id.clone()).collect()
    }

    /// Adds the agents on which the next retry of a job has failed itself. For some time, a job whose launches fail for
    /// free would rather wait than spend that retry there.
    pub(crate) fn with_shunned_agents(
        &self,
        tables: &Tables,
        name: &JobId,
        mut agents: Vec<AgentId>,
        now: Time,
    ) -> Vec<AgentId> {
        let job = &tables.jobs[name];
        if job.proven_need != 0
            && self.troubles.get(name).is_some_and(|trouble| now < trouble.since + RETRY_PATIENCE)
            && let Some(retry) = job.retries.values().find(|retry| retry.failures > 0)
        {
            agents.extend(retry.agents.iter().cloned());
        }
        agents
    }

    pub(crate) fn bar(&mut self, name: &JobId, agents: Vec<AgentId>) {
        if let Some(trouble) = self.troubles.get_mut(name) {
            trouble.barred = agents;
        }
    }

    /// Lets all jobs try an agent again. Returns the jobs that have avoided it.
    pub(crate) fn unbar_agent(&mut self, id: &AgentId) -> Vec<JobId> {
        self.troubles
            .iter_mut()
            .filter_map(|(name, trouble)| trouble.agents.remove(id).map(|_| name.clone()))
            .collect()
    }

    /// Returns the jobs with failed launches, unless a probe will cause their review anyway.
    pub(crate) fn troubled_jobs(&self, now: Time) -> impl Iterator<Item = &JobId> {
        self.troubles.keys().filter(move |name| self.next_probe(name, now).is_none())
    }

    pub(crate) fn remove_job(&mut self, name: &JobId) {
        self.troubles.remove(name);
    }
}
