//! The comparison of a job's records with the reports of the agents. The report and the confirmation share it, so that
//! the confirmation does what the report has announced.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind, JobSpec};
use libactor::Time;
use protocol::recovery::{HoldCause, Work};
use protocol::{AgentId, Ranges, TaskState};

use super::RecoveryView;
use super::evidence::{ReportedEnd, Stray, suffix_of};
use super::executions::is_same_execution;
use super::past_launches::PastLaunch;
use crate::launch::fingerprint;
use crate::store::{Attempt, TaskKey, VolumeKey};
use crate::volumes::named_keys;

/// Maximum size of the description of an adopted task, in bytes. Its record must fit into a value of the store.
const MAX_ADOPTED_BYTES: usize = 64 << 10;

/// Reports whether an ID from an agent can be a part of a key of the store.
pub(super) fn is_storable(id: &str) -> bool {
    id.len() <= protocol::store::MAX_KEY_BYTES - "jobs/frameworks/".len() && !id.contains(char::is_control)
}

/// What has become of a job as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum JobFate {
    #[default]
    Continues,
    /// Its last tasks were killed, and none has followed.
    Stopped,
    /// A newer batch job has taken its name.
    Superseded,
    /// It has got a description that the records lack.
    Changed,
    /// Batch tasks may have run of which no agent has a record.
    Uncertain,
    /// A lost batch job with its name has finished tasks, which may be the same work.
    Unmatched,
}

/// A run of a scheduled job that has no record.
pub(crate) struct LostRun {
    pub(crate) number: u64,
    pub(crate) work: Work,
    pub(crate) is_running: bool,
}

/// The events in the life of a job that its records lack.
#[derive(Default)]
pub(crate) struct JobFindings {
    pub(crate) fate: JobFate,
    pub(crate) adoptable: Vec<Stray>,
    /// Recorded tasks that no longer run.
    pub(crate) vanished: Vec<TaskKey>,
    /// The ends of these tasks, and of the tasks of a batch job that have no record.
    pub(crate) past: Vec<PastLaunch>,
    /// The elements of an array that were stopped.
    pub(crate) cancelled: Ranges,
    /// Batch jobs: the time of the submission whose execution the job continues.
    pub(crate) continued_submission: Option<Time>,
    /// Scheduled jobs: the runs in the order of their numbers.
    pub(crate) runs: Vec<LostRun>,
}

pub(crate) fn submitted_at(work: &Work) -> Time {
    Time::from_nanos(work.submitted_at.0)
}

impl JobFindings {
    /// Describes the tasks that have exited by themselves, if there are any.
    pub(crate) fn describe_exits(&self) -> Option<String> {
        let tasks = || self.past.iter().flat_map(|launch| &launch.ended);
        let succeeded = tasks().filter(|task| task.has_state(TaskState::Finished)).count();
        let failed = tasks().filter(|task| task.has_state(TaskState::Failed)).count();
        (succeeded + failed > 0).then(|| format!("{succeeded} succeeded, {failed} failed"))
    }

    /// Discards the results in the ledgers, so that their tasks run again.
    pub(crate) fn discard_results(&mut self) {
        self.continued_submission = None;
        self.cancelled = Ranges::default();
        for launch in &mut self.past {
            launch.has_gap = true;
            launch.ended.retain(|task| task.attempt.is_none());
            for task in &mut launch.ended {
                task.entry = None;
            }
        }
    }
}

impl RecoveryView<'_> {
    /// Compares a job with the reports. `is_restored`: the job has launched nothing since the recovery.
    pub(crate) fn findings(&self, name: &JobId, is_restored: bool) -> JobFindings {
        let mut findings = JobFindings::default();
        if is_restored {
            findings.vanished = self.tables.tasks.keys_of_where(name, |task| self.has_vanished(name, task));
        }
        if !self.tables.is_active(name) {
            findings.past = self.past_launches(name, &findings, &[]);
            return findings;
        }
        let spec = &self.tables.current(name).spec;
        findings.adoptable = self.strays(name);
        findings.adoptable.retain(|stray| {
            Some(&stray.task.framework_id) == self.framework
                && stray.task.origin.work.is_service == (spec.kind() == JobKind::Service)
                && libactor::message_size(&stray.task) <= MAX_ADOPTED_BYTES
                && is_storable(stray.task.id.as_str())
                && spec.kind() != JobKind::Scheduled
                && (is_restored || self.could_run_on(spec, &stray.agent_id))
                && (is_restored || !self.has_volume_elsewhere(name, stray))
        });
        self.drop_second_copies(name, &mut findings);
        match spec.kind() {
            JobKind::Service if is_restored => {
                findings.past = self.past_launches(name, &findings, &[]);
                let replaced: BTreeSet<u32> =
                    findings.adoptable.iter().map(|stray| stray.task.origin.position).collect();
                for launch in &mut findings.past {
                    launch.is_followed |= replaced.contains(&launch.element);
                }
                findings.fate = self.fate_of_service(name, &findings);
            }
            JobKind::Service => {}
            JobKind::Batch => self.compare_batch(name, is_restored, &mut findings),
            JobKind::Scheduled => self.compare_schedule(name, &mut findings),
        }
        findings
    }

    /// Reports whether a stray's instance has another disk, or a volume on another agent. Without a review, no
    /// agent's word may replace these.
    pub(super) fn has_volume_elsewhere(&self, name: &JobId, stray: &Stray) -> bool {
        let mut keys =
            self.tables.find_current(name).map(|version| named_keys(&version.spec)).unwrap_or_default();
        let own = VolumeKey::of_instance(name, stray.task.origin.position);
        let disks = self.tables.disks.get(&own).zip(stray.task.origin.grants.disk);
        if disks.is_some_and(|(recorded, reported)| recorded.origin.seed != reported.seed) {
            return true;
        }
        keys.push(own);
        keys.iter().filter_map(|key| self.tables.volumes.get(key)).any(|claim| {
            claim.agent_id != stray.agent_id && self.volumes.has_reservation(claim) != Some(false)
        })
    }

    /// Reports whether the constraints of a job admit an agent. When no operator reviews the reports, only such an agent
    /// is believed: it could have got the job's tasks anyway.
    pub(super) fn could_run_on(&self, spec: &JobSpec, id: &AgentId) -> bool {
        self.fleet.agent(id).is_some_and(|agent| {
            spec.placement.constraints.iter().all(|constraint| constraint.admits(&agent.info))
        })
    }

    /// Leaves at most one task for each ID, and for each position of an exclusive job.
    fn drop_second_copies(&self, name: &JobId, findings: &mut JobFindings) {
        let is_exclusive = self.tables.versions.of(name).any(|(_, version)| version.spec.is_exclusive());
        let mut taken = self.live_positions(name, &findings.vanished);
        let mut ids = BTreeSet::new();
        findings.adoptable.retain(|stray| {
            ids.insert(stray.task.id.clone()) && (taken.insert(stray.task.origin.position) || !is_exclusive)
        });
    }

    fn live_positions(&self, name: &JobId, vanished: &[TaskKey]) -> BTreeSet<u32> {
        let live = self.tables.tasks.of(name).filter(|(key, _)| vanished.binary_search(key).is_err());
        live.map(|(_, task)| task.position).collect()
    }

    fn running_positions(&self, name: &JobId, findings: &JobFindings) -> BTreeSet<u32> {
        let mut positions = self.live_positions(name, &findings.vanished);
        positions.extend(findings.adoptable.iter().map(|stray| stray.task.origin.position));
        positions
    }

    /// Reports whether a version is newer than the records of its job.
    fn is_newer_version(&self, name: &JobId, work: &Work) -> bool {
        let job = &self.tables.jobs[name];
        if work.tag == job.tag { work.version > job.version } else { submitted_at(work) > job.submitted_at }
    }

    /// Returns the ends that the records lack, except for the kills that the records have planned.
    pub(super) fn new_ends(&self, name: &JobId) -> Vec<ReportedEnd<'_>> {
        let job = &self.tables.jobs[name];
        let recorded: BTreeMap<_, _> = self.tables.tasks(name).map(|task| (suffix_of(task), task)).collect();
        let mut ends = self.memory.ends(name);
        ends.retain(|end| match recorded.get(end.suffix().as_str()) {
            Some(task) => !task.is_stopping() || !end.entry.is_ordered_kill(),
            None if end.work.tag == job.tag => end.entry.serial > job.launched,
            None => submitted_at(end.work) > job.submitted_at,
        });
        ends
    }

    fn fate_of_service(&self, name: &JobId, findings: &JobFindings) -> JobFate {
        // Kills and high positions are normal among workers, and their client sets the size again.
        if self.has_flag(name, |own| own.is_submitted) || self.tables.current(name).counts_workers() {
            return JobFate::Continues;
        }
        let spec = &self.tables.current(name).spec;
        let running = self.running_positions(name, findings);
        let mut last_ends: BTreeMap<_, _> =
            self.new_ends(name).into_iter().map(|end| (end.entry.position, end)).collect();
        last_ends.retain(|position, _| *position < spec.size() && !running.contains(position));
        let killed = last_ends.values().filter(|end| end.entry.is_final_kill()).count();
        // The kills of the autoscaler are no sign that a user has changed the service.
        let lowest = spec.autoscale().map_or(spec.size(), |rules| rules.min) as usize;
        if lowest > 0 && running.is_empty() && killed > 0 && killed == last_ends.len() {
            return JobFate::Stopped;
        }
        let stored = fingerprint(spec);
        let differs = |work: &Work, position: u32| {
            self.is_newer_version(name, work) && (work.fingerprint != stored || position >= spec.size())
        };
        let is_changed = (killed > 0 && running.len() < lowest)
            || self.memory.survivors(name).any(|(_, task)| differs(&task.origin.work, task.origin.position))
            || last_ends.values().any(|end| differs(end.work, end.entry.position));
        if is_changed { JobFate::Changed } else { JobFate::Continues }
    }

    fn compare_batch(&self, name: &JobId, is_restored: bool, findings: &mut JobFindings) {
        let job = &self.tables.jobs[name];
        let version = self.tables.current(name);
        let predecessor = self.predecessor(name, is_restored);
        let is_own = |work: &Work| match predecessor {
            Some(predecessor) => is_same_execution(work, predecessor, version),
            None => self.is_recorded_execution(name, work),
        };
        let is_open = |position: u32| position < version.spec.size() && !job.tally.has_result(position);
        findings
            .adoptable
            .retain(|stray| is_own(&stray.task.origin.work) && is_open(stray.task.origin.position));
        if predecessor.is_none() && version.spec.gang().is_some() {
            // The member of an earlier launch must not displace the recorded ones.
            findings.adoptable.retain(|stray| stray.task.origin.serial > job.launched);
        }
        // After the confirmation, a submission may be a request to run the job again, so it counts no results.
        if !is_restored && findings.adoptable.is_empty() {
            if self.is_first_submission_since_recovery(name) && self.has_lost_results(name) {
                findings.fate = JobFate::Unmatched;
            }
            return;
        }
        findings.continued_submission = predecessor.map(submitted_at);
        let mut ends = if predecessor.is_some() { self.memory.ends(name) } else { self.new_ends(name) };
        ends.retain(|end| is_own(end.work) && is_open(end.entry.position));
        findings.past = self.past_launches(name, findings, &ends);
        let abandoned: BTreeSet<_> =
            findings.past.iter().flat_map(|launch| &launch.abandoned).map(|task| &task.id).collect();
        findings.adoptable.retain(|stray| !abandoned.contains(&stray.task.id));
        let spec = &version.spec;
        let running = self.running_positions(name, findings);
        let over = findings.past.iter().filter(|launch| launch.is_last(spec)).map(|launch| launch.element);
        let explained = over.chain(running.iter().map(|position| spec.element(*position))).map(u64::from);
        let mut unexplained = self.tables.open_elements(name);
        unexplained.subtract(&explained.map(|element| (element, element)).collect());
        let is_fresh = self.is_fresh(name) || self.follows_lost_execution(name);
        let was_killed = findings.past.iter().any(|launch| launch.was_cancelled(spec));
        let newest = self.memory.works(name).max_by_key(|work| (work.epoch, work.last_number, work.version));
        let has_successor = newest.is_some_and(|work| !is_own(work) && self.is_later_submission(name, work));
        let is_unreported = |task: &Attempt| {
            let agent = self.memory.agents.get(&task.agent_id);
            !task.is_stopping() && agent.is_none_or(|agent| agent.inventory.ledger.is_none())
        };
        let lacks_result = findings.past.iter().any(PastLaunch::lacks_result);
        findings.cancelled = self.cancelled_elements(name, findings, is_fresh);
        let is_unmatched = (predecessor.is_none() && self.is_fresh(name) && self.has_lost_results(name))
            || self.has_results_from_the_future(name, findings.continued_submission, &is_own);
        findings.fate = if (is_restored && self.tables.tasks(name).any(is_unreported))
            || (lacks_result && !running.is_empty() && !self.may_repeat(name))
        {
            JobFate::Uncertain
        } else if is_restored
            && !is_fresh
            && !running.is_empty()
            && running.is_subset(&self.cancelled_positions(name, findings))
        {
            JobFate::Stopped
        } else if !is_restored || unexplained.is_empty() {
            JobFate::Continues
        } else if !is_fresh && has_successor {
            JobFate::Superseded
        } else if !is_fresh && was_killed && running.is_empty() {
            JobFate::Stopped
        } else if lacks_result || self.lacks_results_since(job.submitted_at) {
            JobFate::Uncertain
        } else if is_unmatched {
            JobFate::Unmatched
        } else {
            JobFate::Continues
        };
    }

    /// Returns the elements of an array that were stopped. `is_fresh`: a user has submitted the job again, which repeats the
    /// tasks that were stopped together with the whole job.
    fn cancelled_elements(&self, name: &JobId, findings: &JobFindings, is_fresh: bool) -> Ranges {
        let spec = &self.tables.current(name).spec;
        if spec.array().is_none() {
            return Ranges::default();
        }
        let leaving = self.cancelled_positions(name, findings);
        let running = self.running_positions(name, findings);
        let continuing: BTreeSet<_> =
            running.difference(&leaving).map(|position| spec.element(*position)).collect();
        let last_progress = findings.past.iter().filter_map(PastLaunch::last_progress).max();
        let has_job_continued =
            |launch: &PastLaunch| !is_fresh || !continuing.is_empty() || launch.ended_at() < last_progress;
        let killed =
            findings.past.iter().filter(|launch| launch.was_cancelled(spec) && has_job_continued(launch));
        let leaving = leaving.iter().filter(|_| !is_fresh || !continuing.is_empty());
        killed
            .map(|launch| launch.element)
            .chain(leaving.map(|position| spec.element(*position)))
            .filter(|element| !continuing.contains(element))
            .map(|element| (element.into(), element.into()))
            .collect()
    }

    /// Returns the positions of the tasks that are in the grace period of a kill which only a stop explains.
    fn cancelled_positions(&self, name: &JobId, findings: &JobFindings) -> BTreeSet<u32> {
        let spec = &self.tables.current(name).spec;
        let decided = findings.past.iter().filter(|launch| launch.may_decide(spec));
        let mut explained: BTreeSet<u32> = decided.map(|launch| launch.element).collect();
        let ending = self.tables.tasks(name).filter(|task| task.is_stopping() || task.has_failed_sidecar());
        explained.extend(ending.map(|task| spec.element(task.position)));
        let positions = |is_cancelled: bool| -> BTreeSet<u32> {
            let tasks = self.memory.survivors(name).filter(|(_, task)| task.is_cancelled == is_cancelled);
            tasks.map(|(_, task)| task.origin.position).collect()
        };
        // A task that has returned from an outage continues, and only its replacement is killed.
        let mut cancelled = &positions(true) - &positions(false);
        cancelled.retain(|position| !explained.contains(&spec.element(*position)));
        cancelled
    }

    /// Reports whether an incomplete gang may start again without the consent of its user.
    pub(super) fn may_repeat(&self, name: &JobId) -> bool {
        !self.tables.current(name).spec.placement.queue.no_requeue
            && !self.lacks_results_since(self.tables.jobs[name].submitted_at)
    }

    /// Reports whether tasks may have ended after a time, and after the restored state, that no ledger has.
    pub(super) fn lacks_results_since(&self, since: Time) -> bool {
        let memory = self.memory;
        let since = match memory.last {
            Some(hold) if hold.cause != HoldCause::NoState => {
                since.as_nanos().max(hold.state_at.unwrap_or_default().0)
            }
            _ => 0,
        };
        memory.missing_agents + memory.lost_ledgers > 0
            || memory.dropped_until.is_some_and(|until| until.0 >= since)
    }

    fn compare_schedule(&self, name: &JobId, findings: &mut JobFindings) {
        let job = &self.tables.jobs[name];
        let is_fresh = self.is_fresh(name);
        for run in self.memory.runs_of(name) {
            let number = run.rsplit(':').next().and_then(|number| number.parse::<u32>().ok()).map(u64::from);
            let Some(number) = number.filter(|number| *number > job.launched) else { continue };
            let newest = self.last_execution(&run);
            if let Some(work) = newest.filter(|work| is_fresh || submitted_at(work) >= job.submitted_at) {
                let is_running = self.memory.survivors(&run).next().is_some();
                findings.runs.push(LostRun { number, work: work.clone(), is_running });
            }
        }
        findings.runs.sort_by_key(|run| run.number);
        let differs = findings.runs.last().is_some_and(|run| !self.tables.current(name).describes(&run.work));
        if differs && !self.has_flag(name, |own| own.is_submitted) {
            findings.fate = JobFate::Changed;
        }
    }

    pub(crate) fn has_run_since(&self, name: &JobId) -> bool {
        !self.findings(name, true).runs.is_empty()
    }
}
