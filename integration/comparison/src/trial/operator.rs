//! Injects the faults of a scenario, and repairs them as the runbooks say.

use std::collections::VecDeque;
use std::time::Duration;

use protocol::conditions::ConditionKind;

use super::Trial;
use super::user::TrialUser;
use crate::generator::urgent_job;
use crate::observation::{AFTERMATH, InjectedFault, StoryLine, TimeSpan};
use crate::scenario::PlannedFault;
use crate::{Encounter, HostNumber, Intervention, Mishap, ProgramRun, RequestFailure, Scenario};

/// Time after which the first fault no longer waits for a running program of its target.
const AIMING_TIME: Duration = Duration::from_secs(60);
/// Time that a person needs between two commands.
const REACTION_TIME: Duration = Duration::from_secs(5);

/// One step of a fault or of its repair. It is repeated until it succeeds.
#[derive(Clone, Debug)]
enum RunbookStep {
    Do(Intervention),
    Wait(Duration),
    SubmitUrgentJob(HostNumber),
    AwaitAgents,
    SetSecrets,
    Resubmit { is_confirmed: bool },
}

fn runbook(mishap: Mishap, host: HostNumber, duration: Duration) -> Vec<RunbookStep> {
    use Intervention::*;
    use RunbookStep::{AwaitAgents, Do, Resubmit, SetSecrets, SubmitUrgentJob, Wait};
    let recovery = |loss| {
        let mut steps = vec![Do(loss), AwaitAgents, Wait(REACTION_TIME), Resubmit { is_confirmed: false }];
        steps.extend([Wait(duration), AwaitAgents, Do(ConfirmRecovery)]);
        // The restored state may contain a drain that is over.
        steps.extend(HostNumber::ALL.map(|host| Do(Reactivate(host))));
        steps.extend([Wait(AFTERMATH), Resubmit { is_confirmed: true }]);
        steps
    };
    match mishap {
        Mishap::AgentRestart => vec![Do(KillAgent(host)), Wait(duration), Do(StartAgent(host))],
        Mishap::Reboot | Mishap::DeadHost | Mishap::DeadLeaderHost => {
            vec![Do(PowerOff(host)), Wait(duration), Do(PowerOn(host))]
        }
        Mishap::ShortPartition | Mishap::LongPartition => {
            vec![Do(Disconnect(host)), Wait(duration), Do(Reconnect(host))]
        }
        Mishap::Drain => vec![Do(Drain(host)), Wait(duration), Do(ForceDrain(host)), Do(Reactivate(host))],
        Mishap::Preemption => vec![SubmitUrgentJob(host), Wait(duration)],
        Mishap::BrokenAgent => {
            vec![Do(BreakAgent(host)), Wait(duration), Do(RepairAgent(host)), Do(Reactivate(host))]
        }
        Mishap::GoneHost => {
            vec![
                Do(PowerOff(host)),
                Wait(duration),
                Do(MarkGone(host)),
                Wait(REACTION_TIME),
                Do(PowerOn(host)),
            ]
        }
        Mishap::HangingHost => {
            vec![Do(HangLaunches(host)), Wait(duration), Do(ResumeLaunches(host)), Do(Reactivate(host))]
        }
        Mishap::DirectoryOutage => vec![Do(StopDirectory), Wait(duration), Do(StartDirectory)],
        Mishap::NetworkOutage => {
            let mut steps = HostNumber::ALL.map(|host| Do(Disconnect(host))).to_vec();
            steps.push(Wait(duration));
            // The ports of a switch return one by one.
            steps.extend(
                HostNumber::ALL.into_iter().flat_map(|host| [Do(Reconnect(host)), Wait(REACTION_TIME)]),
            );
            steps.push(AwaitAgents);
            steps
        }
        Mishap::NewLeader => vec![Do(RestartLeader), Wait(duration)],
        Mishap::LostKeys => vec![Do(EraseKeys), Wait(duration), SetSecrets],
        Mishap::Restore => recovery(RestoreBackup),
        Mishap::OlderCopy => recovery(RestoreCopies),
        Mishap::LostMasters => recovery(EraseMasters),
    }
}

/// A fault that is not repaired yet.
struct OpenFault {
    /// The position among the faults of the trial's record.
    number: usize,
    steps: VecDeque<RunbookStep>,
    paused_until: Duration,
    last_failure: Option<RequestFailure>,
}

pub(super) struct TrialOperator<'s> {
    scenario: &'s Scenario,
    planned: VecDeque<PlannedFault>,
    open: Vec<OpenFault>,
    next_backup: Duration,
}

impl<'s> TrialOperator<'s> {
    pub(super) fn new(scenario: &'s Scenario) -> Self {
        Self {
            scenario,
            planned: scenario.faults.clone().into(),
            open: Vec::new(),
            next_backup: Duration::ZERO,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.planned.is_empty() && self.open.is_empty()
    }

    /// Describes the step of a runbook that does not succeed, or the fault that does not begin.
    pub(super) fn complaint(&self, trial: &Trial<'_>) -> Option<StoryLine> {
        let text = match self.open.first() {
            Some(fault) => {
                format!("the operator cannot finish {:?}: {:?}", fault.steps.front()?, fault.last_failure)
            }
            None => format!("the fault {:?} has never begun", self.planned.front()?.mishap),
        };
        Some(StoryLine { at: trial.cluster.now(), job: String::new(), text })
    }

    pub(super) fn act(&mut self, trial: &mut Trial<'_>, users: &mut [TrialUser]) {
        self.back_up(trial);
        for fault in &self.open {
            fault.consult_doctor(trial);
        }
        if let Some(fault) = self.planned.front().copied()
            && let Some(host) = self.due_host(trial, fault)
        {
            self.planned.pop_front();
            self.begin(trial, PlannedFault { host, ..fault });
            if fault.mishap.needs_recovery() {
                trial.record.hold = Some(TimeSpan::open(trial.cluster.now()));
                users.iter_mut().for_each(TrialUser::interrupt);
            }
        }
        self.open.retain_mut(|fault| !fault.advance(self.scenario, trial, users));
    }

    fn back_up(&mut self, trial: &mut Trial<'_>) {
        let needed = self.planned.iter().find_map(|fault| match fault.mishap {
            Mishap::Restore => Some(Intervention::BackUp),
            // The copy stops the masters, which would prolong other faults.
            Mishap::OlderCopy if trial.is_calm() => Some(Intervention::CopyMasters),
            _ => None,
        });
        if let Some(backup) = needed.filter(|_| self.next_backup <= trial.cluster.now())
            && trial.cluster.intervene(&backup).is_ok()
        {
            self.next_backup = trial.cluster.now() + self.scenario.backup_interval;
            trial.note("", format!("operator: {backup:?}"));
        }
    }

    /// Returns the host of the next fault, if that fault can begin now. A host has one fault at a time.
    fn due_host(&self, trial: &mut Trial<'_>, fault: PlannedFault) -> Option<HostNumber> {
        let now = trial.cluster.now();
        let Some(previous) = trial.record.faults.last() else { return self.aim(trial, fault) };
        let host = if fault.mishap == Mishap::DeadLeaderHost { trial.cluster.leader()? } else { fault.host };
        let host = if fault.seeks_work { busiest_healthy_host(trial)? } else { host };
        let mut present = trial.record.faults.iter().filter(|other| other.affects(now, now));
        let is_taken = present.any(|other| {
            (fault.mishap.hits_one_host() && other.host == Some(host)) || fault.mishap.excludes(other.mishap)
        });
        (previous.span.from + fault.delay <= now && !is_taken).then_some(host)
    }

    /// Returns the host on which the target of the first fault runs, once that fault is due.
    fn aim(&self, trial: &mut Trial<'_>, fault: PlannedFault) -> Option<HostNumber> {
        let Scenario { target, aim, .. } = self.scenario;
        let now = trial.cluster.now();
        let is_relevant = |run: &&ProgramRun| {
            run.program.job == target.name()
                && run.program.release >= target.program.release
                && run.program.part == aim.feature.part()
                && run.program.unfit_host != Some(run.host)
        };
        let runs = || trial.record.runs.iter().filter(is_relevant);
        let due_at = runs().next()?.started_at + fault.delay;
        let mut hosts: Vec<_> = runs().filter(|run| run.end.is_none()).map(|run| run.host).collect();
        hosts.extend((due_at + AIMING_TIME < now).then_some(fault.host));
        let needs_leader = fault.mishap == Mishap::DeadLeaderHost;
        let preferred = if needs_leader { trial.cluster.leader()? } else { fault.host };
        let host = if hosts.contains(&preferred) { preferred } else { *hosts.last()? };
        if needs_leader && host != preferred {
            trial.cluster.intervene(&Intervention::MoveLeader(host)).ok()?;
            trial.note("", format!("operator: the leader moves to {host}"));
            return None;
        }
        (due_at <= now).then_some(host)
    }

    fn begin(&mut self, trial: &mut Trial<'_>, fault: PlannedFault) {
        let mishap = fault.mishap;
        let host = mishap.hits_one_host().then_some(fault.host);
        trial.note("", format!("FAULT {mishap:?}"));
        let record = &mut trial.record;
        for run in
            record.runs.iter().filter(|run| run.end.is_none() && host.is_none_or(|own| own == run.host))
        {
            let features = self.scenario.workload.job_of(run).into_iter().flat_map(|job| &job.features);
            let in_use = features.filter(|feature| feature.part() == run.program.part);
            record.encounters.extend(in_use.map(|feature| Encounter { feature: *feature, mishap }));
        }
        self.open.push(OpenFault {
            number: record.faults.len(),
            steps: runbook(mishap, fault.host, fault.duration).into(),
            paused_until: Duration::ZERO,
            last_failure: None,
        });
        record.faults.push(InjectedFault { mishap, host, span: TimeSpan::open(trial.cluster.now()) });
    }
}

/// Returns the host without a fault that runs the most programs, unless it is the last healthy one.
fn busiest_healthy_host(trial: &Trial<'_>) -> Option<HostNumber> {
    let now = trial.cluster.now();
    let record = &trial.record;
    let mut hosts = HostNumber::ALL.to_vec();
    hosts.retain(|host| {
        !record.faults.iter().any(|fault| fault.host == Some(*host) && fault.affects(now, now))
    });
    hosts.sort_by_key(|host| record.runs.iter().filter(|run| run.host == *host && run.end.is_none()).count());
    hosts.pop().filter(|_| !hosts.is_empty())
}

impl OpenFault {
    /// Records whether the doctor names this fault.
    fn consult_doctor(&self, trial: &mut Trial<'_>) {
        let fault = trial.record.faults[self.number];
        // The evidence against a broken agent can be complete within seconds.
        let delay = if fault.mishap == Mishap::BrokenAgent { Duration::ZERO } else { AFTERMATH };
        let is_due = fault.span.from + delay < trial.cluster.now()
            && !trial.record.diagnosed.contains_key(&self.number);
        let Some(Ok(notices)) = is_due.then(|| trial.cluster.notices()) else { return };
        let count = |kind| notices.conditions.iter().filter(|condition| condition.kind == kind).count();
        let silent = count(ConditionKind::Disconnected) + count(ConditionKind::Unreachable);
        let is_named = match fault.mishap {
            Mishap::DirectoryOutage => !notices.outages.is_empty(),
            Mishap::NetworkOutage => silent == HostNumber::ALL.len(),
            Mishap::HangingHost => count(ConditionKind::Overdue) > 0,
            // A job that cannot leave the host waits as in an outage.
            Mishap::BrokenAgent => {
                count(ConditionKind::Quarantined) + count(ConditionKind::Unhealthy) + notices.outages.len()
                    > 0
            }
            _ => silent > 0,
        };
        trial.record.diagnosed.extend(is_named.then_some((self.number, trial.cluster.now())));
    }

    /// Takes the steps that are due, and returns whether the fault is repaired.
    fn advance(&mut self, scenario: &Scenario, trial: &mut Trial<'_>, users: &mut [TrialUser]) -> bool {
        while self.paused_until <= trial.cluster.now() {
            let Some(step) = self.steps.front().cloned() else {
                trial.record.faults[self.number].span.until = trial.cluster.now();
                return true;
            };
            self.last_failure = self.perform(step, scenario, trial, users).err();
            if self.last_failure.is_some() {
                break;
            }
            self.steps.pop_front();
        }
        false
    }

    fn perform(
        &mut self,
        step: RunbookStep,
        scenario: &Scenario,
        trial: &mut Trial<'_>,
        users: &mut [TrialUser],
    ) -> Result<(), RequestFailure> {
        let now = trial.cluster.now();
        match step {
            RunbookStep::Do(intervention) => {
                if let Some(hold) =
                    trial.record.hold.as_mut().filter(|_| intervention == Intervention::ConfirmRecovery)
                {
                    hold.until = hold.until.min(now);
                }
                trial.cluster.intervene(&intervention)?;
                trial.note("", format!("operator: {intervention:?}"));
            }
            RunbookStep::Wait(time) => self.paused_until = now + time,
            RunbookStep::SubmitUrgentJob(host) => {
                trial.submit(urgent_job(self.number, host).file(|_| true), "urgent".to_owned())?;
                trial.note("", format!("operator: an urgent job needs {host}"));
            }
            RunbookStep::AwaitAgents if trial.cluster.has_all_agents() => {}
            RunbookStep::AwaitAgents => return Err(RequestFailure::Unavailable),
            RunbookStep::SetSecrets => users.iter_mut().try_for_each(|user| user.set_secrets(trial))?,
            RunbookStep::Resubmit { is_confirmed } => {
                users.iter_mut().try_for_each(|user| user.resubmit(trial, scenario.habit, is_confirmed))?;
            }
        }
        Ok(())
    }
}
