//! The findings in sentences.

use std::collections::{BTreeMap, BTreeSet};

use api::job_file::{JobId, JobKind};
use api::jobs::WaitReason;
use api::recovery::{DifferenceKind, RecoveryReport, StateDifference};
use libactor::Time;
use protocol::TaskState;
use protocol::notation::counted;
use protocol::recovery::HoldCause;

use super::RecoveryView;
use super::evidence::Stray;
use super::findings::{JobFate, JobFindings};
use crate::answers::Wait;
use crate::store::VolumeKey;
use crate::time::format_time;

const ON_HOLD: &str = "starts and stops no tasks until an administrator confirms the recovery of the cluster; see \
                       'meseta cluster recovery status'";
const SUBMIT_AGAIN: &str = "left alone; submit the job again to adopt";
/// Number of hosts that a sentence names.
const NAMED_HOSTS: usize = 3;

impl JobFate {
    pub(crate) fn finding(self) -> Option<&'static str> {
        match self {
            Self::Continues => None,
            Self::Stopped => Some("was stopped or removed after the time of the restored state"),
            Self::Superseded => Some("was replaced by a newer job with the same name"),
            Self::Changed => Some("was updated or scaled after the time of the restored state"),
            Self::Uncertain => Some("may have run tasks of which no agent has a record"),
            Self::Unmatched => {
                Some("may repeat finished tasks of a lost job with its name, which it cannot count")
            }
        }
    }

    fn consequence(self) -> &'static str {
        match self {
            Self::Continues => "continues",
            Self::Stopped | Self::Superseded => "stays stopped",
            Self::Changed => {
                "its tasks continue, but none is started or replaced until you submit its current file"
            }
            Self::Uncertain | Self::Unmatched => "held until 'meseta job release'",
        }
    }
}

/// The tasks of a job and its runs that no active job accounts for.
#[derive(Default)]
struct Leftovers {
    strays: Vec<Stray>,
    succeeded: usize,
    unsuccessful: usize,
}

impl RecoveryView<'_> {
    pub(crate) fn explain_recovery(&self, name: &JobId) -> Option<Wait> {
        let is_held =
            self.hold().is_some() && self.suspends(name) && self.tables.jobs[name].ended_at.is_none();
        let message = match self.blocker(name) {
            Some(blocker) => format!("starts and stops no tasks: it {blocker}"),
            None => is_held.then(|| ON_HOLD.to_owned())?,
        };
        Some(Wait::new(WaitReason::Recovery, message))
    }

    fn describe_strays(&self, strays: &[Stray]) -> String {
        let hosts: BTreeSet<&str> = strays
            .iter()
            .map(|stray| self.memory.agents[&stray.agent_id].capacity.info.hostname.as_str())
            .collect();
        let more = if hosts.len() > NAMED_HOSTS { ", ..." } else { "" };
        let named: Vec<&str> = hosts.into_iter().take(NAMED_HOSTS).collect();
        format!("runs {} on {}{more}", counted(strays.len(), "unknown task"), named.join(", "))
    }

    /// Returns the way to an adoption, if work that has started since the recovery prevents it.
    pub(super) fn steps_before_adoption(&self, name: &JobId, strays: &[Stray]) -> Option<String> {
        let mut steps = Vec::new();
        let has_successor = |stray: &Stray| {
            self.tables.tasks(name).any(|task| {
                task.position == stray.task.origin.position && self.tables.current(name).spec.is_exclusive()
            })
        };
        if strays.iter().any(|stray| self.has_volume_elsewhere(name, stray)) {
            if self.tables.find_current(name).is_some_and(|version| version.spec.task.has_named_volumes()) {
                steps.push("stop the job, delete its new named volumes with 'meseta volume rm'".to_owned());
            }
            steps.push(format!(
                "run 'meseta job rm {name} --volumes', which deletes the volumes that its instances have now"
            ));
        } else if strays.iter().any(has_successor) {
            steps.push("stop the job".to_owned());
        }
        if strays.iter().any(|stray| Some(&stray.task.framework_id) != self.framework) {
            if !self.tables.tasks.is_empty() {
                steps.push("stop all jobs that run tasks (they use another framework)".to_owned());
            }
            if !self.tables.abandoned.is_empty() {
                steps.push("bring back or remove the unreachable agents".to_owned());
            }
        }
        (!steps.is_empty()).then(|| format!("to adopt, {}, and then submit the job again", steps.join(", ")))
    }

    fn stray_advice(&self, name: &JobId, strays: &[Stray]) -> String {
        if let Some(steps) = self.steps_before_adoption(name, strays) {
            format!("left alone; {steps}")
        } else if self.tables.is_active(name) && self.tables.current(name).spec.kind() != JobKind::Service {
            "left alone; to adopt, remove the job, and then submit its original file".to_owned()
        } else {
            SUBMIT_AGAIN.to_owned()
        }
    }

    /// Returns the strays that only the master can kill, because the scheduler is not subscribed as their framework.
    pub fn strays_out_of_reach(&self) -> Vec<StateDifference> {
        let reached = self.subscription.id().filter(|_| self.subscription.is_connected());
        let strays = self.memory.jobs().flat_map(|name| self.strays(name));
        strays
            .filter(|stray| Some(&stray.task.framework_id) != reached)
            .map(|Stray { task, .. }| {
                DifferenceKind::Task.of(
                    &format!("{}/{}", task.framework_id, task.id),
                    "is in a framework without a scheduler",
                    "kill it through the master",
                )
            })
            .collect()
    }

    /// Returns what the confirmation will change about a stored job.
    fn job_differences(&self, name: &JobId) -> Vec<StateDifference> {
        let mut list = Vec::new();
        let mut add = |finding: String, consequence: &str| {
            list.push(DifferenceKind::Job.of(name, finding, consequence))
        };
        if self.tables.is_frozen(name) {
            add(
                "has records that this release cannot read".to_owned(),
                "prevents the confirmation; submit or stop the job, or use the release that wrote them",
            );
            return list;
        }
        let findings = self.findings(name, self.suspends(name));
        let is_batch = self.tables.active_spec(name).is_some_and(|spec| spec.kind() == JobKind::Batch);
        if let Some(exits) = findings.describe_exits().filter(|_| is_batch) {
            add(
                format!("has finished tasks: {exits}"),
                "counted, and run again only as the job's rules demand",
            );
        } else if !findings.vanished.is_empty()
            && findings.fate == JobFate::Continues
            && self.tables.is_active(name)
        {
            add(
                format!("has lost {}", counted(findings.vanished.len(), "task")),
                "started again, unless a successor runs",
            );
        }
        if !findings.cancelled.is_empty() && findings.fate.finding().is_none() {
            add(
                format!("had {} of its array tasks stopped", findings.cancelled.count()),
                "they stay stopped",
            );
        }
        self.report_survivors(name, &findings, &mut add);
        if let Some(last) = findings.runs.last() {
            let finding =
                format!("has started {}, up to number {}", counted(findings.runs.len(), "run"), last.number);
            add(finding, "not repeated; the schedule continues after the last one");
        }
        if self.may_have_run(name) {
            add(
                "may have had runs of which no agent has a record".to_owned(),
                "the overdue runs are skipped",
            );
        }
        let unidentified = self.tables.tasks(name).filter(|task| task.fingerprint.is_some()).count();
        if let Some(finding) = findings.fate.finding() {
            add(finding.to_owned(), findings.fate.consequence());
        } else if unidentified > 0 {
            add(
                format!("runs {} of another job file", counted(unidentified, "task")),
                "replaced, as in an update",
            );
        }
        list.extend(self.grant_differences(name, &findings.adoptable));
        list.extend(self.volume_differences_of(name, &findings));
        list
    }

    /// Passes the findings about the running tasks of a job to `add`, each with its consequence.
    fn report_survivors(&self, name: &JobId, findings: &JobFindings, mut add: impl FnMut(String, &str)) {
        if !findings.adoptable.is_empty() {
            add(self.describe_strays(&findings.adoptable), "adopted");
        }
        if findings.past.iter().any(|launch| launch.has_gap && !launch.running.is_empty()) {
            add(
                "runs without one of its nodes".to_owned(),
                "its other nodes are stopped, so that all can start again",
            );
        }
        let mut reported: BTreeSet<_> =
            findings.past.iter().flat_map(|launch| &launch.abandoned).map(|task| &task.id).collect();
        if !reported.is_empty() {
            add(format!("may still run {} of an earlier launch", counted(reported.len(), "task")), "killed");
        }
        reported.extend(findings.adoptable.iter().map(|stray| &stray.task.id));
        let mut others = self.strays(name);
        others.retain(|stray| !reported.contains(&stray.task.id));
        if !others.is_empty() && self.tables.is_active(name) {
            add(
                self.describe_strays(&others),
                "left alone; the job cannot adopt such tasks, and starts none beside them",
            );
        }
    }

    fn volume_differences_of(&self, name: &JobId, findings: &JobFindings) -> Vec<StateDifference> {
        let mut list = Vec::new();
        let mut add = |finding: String, consequence: &str| {
            list.push(DifferenceKind::Job.of(name, finding, consequence))
        };
        let volumes = self.volume_findings(name, &findings.adoptable, true);
        for claim in volumes.adoptable.values() {
            add(format!("has the volume {} on {}", claim.id, claim.host), "adopted");
        }
        if let Some(problem) =
            volumes.problem.or_else(|| self.stray_run(name).map(|stray| stray.describe_wait()))
        {
            add(problem, "starts no tasks until then");
        }
        let mut found = volumes.adoptable.clone();
        found.extend(findings.adoptable.iter().filter_map(|stray| {
            let key = VolumeKey::of_instance(name, stray.task.origin.position);
            self.claim_of_stray(&key, stray).map(|claim| (key, claim))
        }));
        if self.may_lack_volume(name, &found) {
            add(
                "has no volume on the agents that have reported".to_owned(),
                "waits for that volume, or for a further submission",
            );
        }
        for (key, claim) in self.tables.volumes.of(name) {
            if claim.created
                && self.volumes.has_reservation(claim) == Some(false)
                && !volumes.adoptable.contains_key(key)
            {
                add(
                    format!("no longer has its volume {} on {}", claim.id, claim.host),
                    "no empty one is created",
                );
            }
        }
        list
    }

    /// Returns a time up to which the restored records are complete.
    fn horizon(&self) -> Option<u64> {
        let hold = self.hold()?;
        let ends = self.tables.ended.values().filter_map(|task| task.ended_at()).map(Time::as_nanos);
        let estimate =
            || ends.filter(|at| *at < hold.restored_at.0 && hold.cause != HoldCause::NoState).max();
        Some(hold.state_at.map(|at| at.0).or_else(estimate).unwrap_or(0))
    }

    fn leftovers(&self) -> BTreeMap<JobId, Leftovers> {
        let horizon = self.horizon();
        let mut by_job: BTreeMap<JobId, Leftovers> = BTreeMap::new();
        for name in self.memory.jobs() {
            let job = name.parent().unwrap_or_else(|| name.clone());
            if horizon.is_some() && self.tables.is_active(&job) {
                continue;
            }
            let own = by_job.entry(job).or_default();
            own.strays.extend(self.strays(name));
            let Some(horizon) = horizon else { continue };
            let ends = if self.tables.jobs.contains_key(name) {
                self.new_ends(name)
            } else {
                self.memory.ends(name)
            };
            for end in ends.iter().filter(|end| end.entry.at.0 > horizon && !end.work.is_service) {
                if end.entry.state == TaskState::Finished {
                    own.succeeded += 1;
                } else {
                    own.unsuccessful += 1;
                }
            }
        }
        by_job
    }

    fn unknown_work(&self) -> Vec<StateDifference> {
        let mut list = Vec::new();
        let mut teams = BTreeSet::new();
        for (name, Leftovers { strays, succeeded, unsuccessful }) in self.leftovers() {
            if !strays.is_empty() {
                teams.insert(name.team());
                list.push(DifferenceKind::Job.of(
                    &name,
                    self.describe_strays(&strays),
                    self.stray_advice(&name, &strays),
                ));
            }
            if succeeded + unsuccessful > 0 {
                let finding = format!(
                    "is newer than the state, and has ended tasks: {succeeded} succeeded, {unsuccessful} did not"
                );
                list.push(DifferenceKind::Job.of(
                    &name,
                    finding,
                    "forgotten; submit the job before you confirm to keep the results",
                ));
            }
        }
        for volume in self.found_volumes() {
            let noun = if volume.claim.created { "data" } else { "a reservation" };
            let job = volume.job().map_or("an unknown job", JobId::as_str);
            let consequence = match volume.job() {
                Some(job) if !self.tables.jobs.contains_key(job) => SUBMIT_AGAIN,
                _ => "left alone, unless its job adopts it; see 'meseta volume list'",
            };
            teams.extend(volume.job().map(JobId::team));
            list.push(DifferenceKind::Volume.of(
                &volume.claim.id,
                format!("on {} has {noun} of {job}", volume.claim.host),
                consequence,
            ));
        }
        for team in
            teams.iter().filter(|team| self.policy.separates_teams() && !self.policy.directory.has_team(team))
        {
            let remedy = "left alone; create the team or user again, so that it can submit its jobs";
            list.push(DifferenceKind::Team.of(team.as_str(), "is unknown, but has tasks or volumes", remedy));
        }
        list
    }

    /// Returns the differences between the records and the reports. After the confirmation, these are the remaining ones.
    pub fn report(&self) -> RecoveryReport {
        let horizon = self.horizon();
        let mut differences = self.unknown_work();
        for name in self.tables.jobs.keys() {
            if horizon.is_some() {
                differences.extend(self.job_differences(name));
            } else if let Some(blocker) = self.blocker(name) {
                differences.push(DifferenceKind::Job.of(
                    name,
                    blocker,
                    "starts and stops no tasks until then",
                ));
            } else {
                differences.extend(self.grant_differences(name, &[]));
            }
        }
        let mut reported_agents = 0;
        for agent in self.memory.agents.values().filter(|_| horizon.is_some()) {
            let host = &agent.capacity.info.hostname;
            for id in agent.inventory.unlabeled.iter().filter(|id| {
                !id.as_str().contains(crate::launch::SIDECAR_SEPARATOR)
                    && !self.tables.task_keys().contains_key(*id)
            }) {
                let finding = format!("on {host} has no readable label that names its job");
                differences.push(DifferenceKind::Task.of(
                    id.as_str(),
                    finding,
                    "left alone; no job can adopt it",
                ));
            }
            let Some(ledger) = &agent.inventory.ledger else { continue };
            reported_agents += 1;
            if let Some(until) = ledger.dropped_until.filter(|until| Some(until.0) >= horizon) {
                let finding = format!("has dropped results up to {}", format_time(Time::from_nanos(until.0)));
                differences.push(DifferenceKind::Agent.of(host, finding, "unfinished batch jobs are held"));
            }
        }
        differences.sort();
        let hold = self.hold().map(Into::into);
        RecoveryReport { hold, reported_agents, missing_agents: self.memory.missing_agents, differences }
    }

    /// Returns the message for the user who has just submitted a job, if a recovery concerns that job.
    pub fn notice(&self, name: &JobId) -> Option<String> {
        let mut parts = self.memory.adoptions.get(name).cloned().unwrap_or_default();
        let strays = self.strays(name);
        if self.hold().is_some() {
            let differences = self.job_differences(name).into_iter();
            parts.extend(
                differences.map(|one| format!("{} (at the confirmation: {})", one.finding, one.consequence)),
            );
        } else if self.blocker(name).is_none() {
            if !strays.is_empty() {
                parts.push(format!("also {}, which it cannot adopt", self.describe_strays(&strays)));
            }
            for claim in self.volume_findings(name, &[], true).adoptable.values() {
                parts.push(format!(
                    "cannot adopt its earlier volume {} on {}, and gets an empty one",
                    claim.id, claim.host
                ));
            }
        }
        parts.extend(self.explain_recovery(name).map(|wait| wait.message));
        (!parts.is_empty()).then(|| format!("job {name} {}", parts.join("; ")))
    }
}
