//! The workload and the faults of a seed.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use libactor::Random;

use crate::generator::{MIN_WORK_SECS, add_linked_jobs, draw_workload, one_of, seconds};
use crate::workload::{DrawnJob, DrawnWorkload};
use crate::{HostNumber, JobFeature};

/// A kind of fault. Each one is repaired after a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mishap {
    /// The process of an agent is killed.
    AgentRestart,
    /// A host loses power for a moment.
    Reboot,
    /// A host is cut off, but returns before its batch tasks are given up.
    ShortPartition,
    /// A host is cut off for longer.
    LongPartition,
    /// An operator drains an agent.
    Drain,
    /// An urgent job needs a host.
    Preemption,
    /// All launches on an agent fail.
    BrokenAgent,
    /// A host loses power for minutes.
    DeadHost,
    /// The host of the leading master loses power for minutes.
    DeadLeaderHost,
    /// A host dies, is declared gone, and returns with an empty disk.
    GoneHost,
    /// The leading master is killed.
    NewLeader,
    /// The masters lose their keys, and the users set their secrets again.
    LostKeys,
    /// The cluster is recovered from a backup.
    Restore,
    /// The masters start with older copies of their work directories.
    OlderCopy,
    /// All masters are lost without a backup.
    LostMasters,
    /// No host can look up users.
    DirectoryOutage,
    /// All hosts are cut off for longer than a single one would be awaited.
    NetworkOutage,
    /// All launches on an agent hang.
    HangingHost,
}

impl Mishap {
    const ALL: &[Self] = &[
        Self::AgentRestart,
        Self::Reboot,
        Self::ShortPartition,
        Self::LongPartition,
        Self::Drain,
        Self::Preemption,
        Self::BrokenAgent,
        Self::DeadHost,
        Self::DeadLeaderHost,
        Self::GoneHost,
        Self::NewLeader,
        Self::LostKeys,
        Self::Restore,
        Self::OlderCopy,
        Self::LostMasters,
        Self::DirectoryOutage,
        Self::NetworkOutage,
        Self::HangingHost,
    ];

    /// Returns the time until the repair, in seconds.
    fn duration_secs(self) -> Range<u64> {
        match self {
            Self::AgentRestart | Self::Preemption | Self::NewLeader | Self::LostKeys => 1..10,
            Self::Reboot | Self::ShortPartition | Self::Restore | Self::OlderCopy | Self::LostMasters => {
                3..35
            }
            Self::Drain | Self::BrokenAgent | Self::GoneHost => 20..90,
            Self::DirectoryOutage => 20..150,
            Self::NetworkOutage | Self::HangingHost => 90..170,
            Self::LongPartition => 70..125,
            Self::DeadHost | Self::DeadLeaderHost => 120..150,
        }
    }

    /// Reports whether the masters lose a part of their state.
    pub(crate) fn needs_recovery(self) -> bool {
        matches!(self, Self::Restore | Self::OlderCopy | Self::LostMasters)
    }

    pub(crate) fn hits_one_host(self) -> bool {
        !self.needs_recovery() && !self.is_outage() && !matches!(self, Self::NewLeader | Self::LostKeys)
    }

    /// Reports whether all hosts share the fault.
    pub(crate) fn is_outage(self) -> bool {
        matches!(self, Self::DirectoryOutage | Self::NetworkOutage)
    }

    /// Reports whether two faults must not overlap. An outage of the network would keep the operator from any repair.
    pub(crate) fn excludes(self, other: Self) -> bool {
        ([self, other].contains(&Self::NetworkOutage) && ![self, other].contains(&Self::DirectoryOutage))
            || (self == other && self.is_outage())
    }

    pub(crate) fn cuts_power(self) -> bool {
        matches!(self, Self::Reboot | Self::DeadHost | Self::DeadLeaderHost | Self::GoneHost)
    }

    pub(crate) fn silences_host(self) -> bool {
        self.cuts_power() || matches!(self, Self::ShortPartition | Self::LongPartition)
    }

    /// Reports whether data is lost for good. After two such faults, no record may be left of finished work.
    fn destroys_records(self) -> bool {
        self.needs_recovery() || matches!(self, Self::GoneHost | Self::LostKeys)
    }
}

/// A fault that begins while a program with a feature runs. The fault of a host must hit the host of that program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Encounter {
    /// The feature of the job.
    pub feature: JobFeature,
    /// The kind of the fault.
    pub mishap: Mishap,
}

impl Encounter {
    /// Returns all pairs, in an order in which neighbors differ in both parts.
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for shift in 0..Mishap::ALL.len() {
            let pairs = JobFeature::all().into_iter().zip(Mishap::ALL.iter().copied().cycle().skip(shift));
            all.extend(pairs.map(|(feature, mishap)| Self { feature, mishap }));
        }
        all
    }
}

/// A fault that has not begun.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlannedFault {
    pub(crate) mishap: Mishap,
    /// The time from the start of the previous fault. The first fault counts from the start of its target.
    pub(crate) delay: Duration,
    pub(crate) duration: Duration,
    /// The first fault hits the host of its target instead.
    pub(crate) host: HostNumber,
    /// Whether the fault hits the busiest host without a fault instead.
    pub(crate) seeks_work: bool,
}

/// The files that users submit for their services after a recovery, and when they do so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecoveryHabit {
    CurrentFiles,
    /// An instance crashes right after the submission of the current file.
    FilesAndCrash,
    /// The files are one change ahead of the running instances.
    NextFiles,
    /// The teams set their secrets and submit their files only after the confirmation.
    LateFiles,
}

/// Jobs and faults, which depend only on a seed.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The pair at which the first fault aims. Consecutive seeds go through all pairs.
    pub aim: Encounter,
    /// Whether each host must have a master. Otherwise, one master on a further host is enough.
    pub has_masters_on_hosts: bool,
    pub(crate) workload: DrawnWorkload,
    /// The job for whose start the first fault waits.
    pub(crate) target: Rc<DrawnJob>,
    pub(crate) faults: Vec<PlannedFault>,
    pub(crate) backup_interval: Duration,
    pub(crate) habit: RecoveryHabit,
}

impl Scenario {
    /// Draws three users with their jobs, and up to three faults, which may overlap.
    pub fn draw(seed: u64) -> Self {
        let random = &mut Random::new(seed.wrapping_mul(0xd129_0d3b_5a6f_92c7));
        let pairs = Encounter::all();
        let aim = pairs[(seed % pairs.len() as u64) as usize];
        let workload = draw_workload(random, aim.feature);
        let mut targets: Vec<_> = workload.jobs().filter(|job| job.has(aim.feature)).cloned().collect();
        targets.retain(|job| aim.feature != JobFeature::Update || job.program.release > 1);
        let target = one_of(random, &targets);
        let lasts = target.is_service && !matches!(aim.feature, JobFeature::Migration | JobFeature::Update);
        let latest_secs = if lasts { 50 } else { MIN_WORK_SECS - 1 };
        let mut faults = vec![draw_fault(random, aim.mishap, latest_secs)];
        for _ in 0..random.below(3) {
            let mishap = one_of(random, Mishap::ALL);
            if !mishap.destroys_records() || !faults.iter().any(|fault| fault.mishap.destroys_records()) {
                faults.push(draw_fault(random, mishap, 60));
            }
        }
        let needs_election = |fault: &PlannedFault| fault.mishap == Mishap::DeadLeaderHost;
        let habits = [
            RecoveryHabit::CurrentFiles,
            RecoveryHabit::NextFiles,
            RecoveryHabit::LateFiles,
            RecoveryHabit::FilesAndCrash,
        ];
        let mut scenario = Self {
            aim,
            has_masters_on_hosts: faults.iter().any(needs_election) || random.chance(150),
            workload,
            target,
            faults,
            backup_interval: seconds(random, 15..60),
            habit: one_of(random, &habits),
        };
        // The rules cannot predict the runs of these jobs after a loss of records or volumes.
        if !scenario.faults.iter().any(|fault| fault.mishap.destroys_records()) {
            add_linked_jobs(random, &mut scenario.workload);
        }
        scenario
    }

    /// Adds short faults in quick succession, for a testbed on which each trial takes minutes.
    pub fn add_short_faults(&mut self, random: &mut Random, count: u64) {
        use Mishap::{AgentRestart, BrokenAgent, NewLeader, Preemption, Reboot, ShortPartition};
        let of_hosts = [AgentRestart, AgentRestart, BrokenAgent, Preemption, Reboot, ShortPartition];
        for _ in 0..count {
            let mishap = if random.chance(400) { NewLeader } else { one_of(random, &of_hosts) };
            let position = 1 + random.below(self.faults.len() as u64) as usize;
            let fault = draw_fault(random, mishap, 15);
            self.faults.insert(position, PlannedFault { seeks_work: mishap.hits_one_host(), ..fault });
        }
    }

    /// Replaces the faults that need a directory server or a file server, for a testbed without these.
    pub fn omit_servers(&mut self) {
        for mishap in self.faults.iter_mut().map(|fault| &mut fault.mishap).chain([&mut self.aim.mishap]) {
            if matches!(mishap, Mishap::DirectoryOutage | Mishap::HangingHost) {
                *mishap = Mishap::BrokenAgent;
            }
        }
    }

    /// Returns the number of planned faults.
    pub fn fault_count(&self) -> usize {
        self.faults.len()
    }

    /// Reports whether any job has a feature.
    pub fn uses(&self, feature: JobFeature) -> bool {
        self.workload.jobs().any(|job| job.has(feature))
    }

    /// Returns the same jobs for a cluster in which nothing fails.
    #[must_use]
    pub fn without_faults(&self) -> Self {
        Self { faults: Vec::new(), has_masters_on_hosts: false, ..self.clone() }
    }
}

fn draw_fault(random: &mut Random, mishap: Mishap, latest_secs: u64) -> PlannedFault {
    PlannedFault {
        mishap,
        delay: seconds(random, 0..latest_secs),
        duration: seconds(random, mishap.duration_secs()),
        host: one_of(random, &HostNumber::ALL),
        seeks_work: false,
    }
}
