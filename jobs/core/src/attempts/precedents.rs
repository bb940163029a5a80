//! The evidence whether a job is sound. A mistyped name and the outage of a server often cause the same error, but a name
//! that has worked before is not mistyped.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::job_file::{CommandLine, JobId, StreamFiles};
use libactor::Time;
use protocol::conditions::{LaunchFault, MAX_MOUNT_DEPTH, PathMark};
use protocol::{Reason, TeamName, stable_hash};

use super::failed_launches::FailedLaunch;
use crate::limits::{DOUBTFUL_PATIENCE, MAX_RECALLED_JOBS, OUTAGE_PATIENCE, PROVEN_NEEDS, WITNESS_MEMORY};
use crate::store::{Attempt, ClusterFault, JobRecord, JobVersion, Tables};

/// The part of a launch that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FailedStep {
    /// The name service has reported an error.
    Directory,
    /// The host does not know the user.
    Account,
    /// A registry or another server has a temporary error.
    Download,
    /// A mounted file system has lost its server.
    Mount,
    /// Any step has exceeded its deadline.
    Deadline,
    /// The agent could not create the container.
    Container,
    /// The executor could not start the command.
    Process,
}

/// A hash of the fields of a job on which a step depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LaunchNeed(pub(super) u64);

impl FailedStep {
    pub(super) fn of(task: &Attempt) -> Self {
        let report = task.final_report.as_deref();
        match report.and_then(|report| report.launch_fault) {
            Some(LaunchFault::UserLookup) => Self::Directory,
            Some(LaunchFault::UnknownUser) => Self::Account,
            Some(LaunchFault::Overdue) => Self::Deadline,
            Some(LaunchFault::FileServer) => Self::Mount,
            Some(LaunchFault::MissingPath(_)) | None => {
                if report.is_some_and(|report| report.fault == Some(ClusterFault::Download)) {
                    Self::Download
                } else if task.has_never_run() && task.reason != Some(Reason::CommandExecutorFailed) {
                    Self::Container
                } else {
                    Self::Process
                }
            }
        }
    }

    /// Describes an outage in which this step fails.
    pub(crate) fn symptom(self) -> &'static str {
        match self {
            Self::Directory | Self::Account => "hosts cannot look up users",
            Self::Download => "hosts cannot reach a registry or a file server",
            Self::Mount => "a mounted file system does not work",
            Self::Deadline => "launches hang",
            Self::Container | Self::Process => "launches fail that have worked before",
        }
    }

    /// Reports whether the agent has not named a cause.
    pub(crate) fn is_vague(self) -> bool {
        matches!(self, Self::Container | Self::Process)
    }

    pub(super) fn need(self, version: &JobVersion) -> LaunchNeed {
        let task = &version.spec.task;
        let team = version.spec.name.team();
        LaunchNeed(stable_hash(&match self {
            Self::Directory | Self::Account => {
                let others = BTreeSet::from_iter(task.sidecars.iter().flat_map(|sidecar| &sidecar.user));
                let image = task.image.as_ref().filter(|_| version.sets_image_user);
                format!("{} {image:?} {others:?}", task.user)
            }
            Self::Download => {
                let files = task.fetch.iter().chain(task.sidecars.iter().flat_map(|sidecar| &sidecar.fetch));
                // A working server gives a final error for a mistyped path or tag, so only its name matters.
                let mut servers = BTreeSet::from_iter(files.map(|file| server_of(&file.uri)));
                for image in task.images() {
                    servers.insert(server_of(image));
                }
                format!("{team} {servers:?}")
            }
            Self::Mount | Self::Deadline | Self::Container | Self::Process => {
                format!("{team} {}", describe_setup(version))
            }
        }))
    }
}

/// Returns the first part of a URL or of the name of an image, which selects the server.
fn server_of(source: &str) -> &str {
    let rest = source.split_once("://").map_or(source, |(_, rest)| rest);
    rest.split_once('/').map_or("", |(server, _)| server)
}

/// Describes a task without the parameters that only its running program reads. The jobs of a sweep differ only in those.
fn describe_setup(version: &JobVersion) -> String {
    let mut task = version.spec.task.clone();
    task.args.truncate(task.command.is_none().into());
    match &mut task.command {
        Some(CommandLine::Shell(text)) => text.clear(),
        Some(CommandLine::Words(words)) => words.truncate(1),
        None => {}
    }
    for script in task.scripts.values_mut() {
        // The reference to a private script differs for each job.
        if protocol::private_text::digest_of(script).is_some() {
            script.clear();
        }
        // The first line names the interpreter.
        script.truncate(script.find('\n').unwrap_or(script.len()));
    }
    task.env.retain(|name, value| name == "PATH" && protocol::private_text::digest_of(value).is_none());
    task.labels.clear();
    task.resources = Default::default();
    format!("{task:?} {:?}", version.spec.streams().map(describe_streams))
}

/// Describes the standard streams without the names of new files, which differ between an array and a single job.
fn describe_streams(streams: &StreamFiles) -> String {
    format!("{:?} {:?}", streams.stdin, output_directories(streams))
}

/// Returns the directories of the standard output and the standard error, if their patterns name any.
fn output_directories(streams: &StreamFiles) -> [Option<String>; 2] {
    [&streams.stdout, &streams.stderr].map(|file| {
        let pattern = file.as_ref()?.to_string();
        let (directory, _) = pattern.rsplit_once('/')?;
        Some(directory.to_owned())
    })
}

/// Returns the facts about the files of a host that the start of a task proves.
fn proven_paths(version: &JobVersion) -> Vec<PathMark> {
    let task = &version.spec.task;
    let mut paths =
        Vec::from_iter(task.volumes.iter().flat_map(|volume| &volume.host_path).map(PathBuf::from));
    paths.extend(crate::launch::host_directory(&version.spec).map(PathBuf::from));
    if task.is_shared() || task.image.is_none() {
        let directories = version.spec.streams().map(output_directories).unwrap_or_default();
        paths.extend(directories.into_iter().flatten().map(PathBuf::from));
    }
    let mut marks = Vec::new();
    for path in paths.iter().filter(|path| path.is_absolute()) {
        let top = PathBuf::from_iter(path.components().take(MAX_MOUNT_DEPTH));
        marks.extend(top.ancestors().map(PathMark::exists));
        marks.extend(top.ancestors().filter_map(Path::parent).map(PathMark::has_entries));
    }
    marks
}

/// A recent failed launch of a sound job.
#[derive(Debug)]
struct Witness {
    /// Absent for an administrator.
    submitter: Option<String>,
    team: TeamName,
    need: LaunchNeed,
    at: Time,
    /// Whether another task has started since a vague error. The errors of further jobs may then have other causes.
    is_doubted: bool,
}

impl Witness {
    fn is_related(&self, other: &Self) -> bool {
        self.need == other.need
            || (self.submitter.is_some() && self.submitter == other.submitter)
            || (!self.team.is_default() && self.team == other.team)
    }
}

/// The launches that have succeeded, and the sound jobs whose launches fail now.
#[derive(Debug, Default)]
pub(super) struct Precedents {
    proven: BTreeSet<LaunchNeed>,
    /// The content of `proven` when that was last full.
    older: BTreeSet<LaunchNeed>,
    /// The job and the time of the last proven version, so that an array is not hashed for each task.
    last_proven: Option<(JobId, Time)>,
    /// Whether the starts under earlier leaders are included.
    has_recalled: bool,
    /// The last two unrelated witnesses of each step, the newest first.
    witnesses: BTreeMap<FailedStep, Vec<Witness>>,
}

impl Precedents {
    fn prove(&mut self, version: &JobVersion) {
        let key = Some((version.spec.name.clone(), version.at));
        if self.last_proven == key {
            return;
        }
        self.last_proven = key;
        if self.proven.len() >= PROVEN_NEEDS {
            self.older = std::mem::take(&mut self.proven);
        }
        let steps = [FailedStep::Account, FailedStep::Download, FailedStep::Container];
        self.proven.extend(steps.map(|step| step.need(version)));
        self.proven.extend(proven_paths(version).into_iter().map(|mark| LaunchNeed(mark.0)));
    }

    /// Returns a number that changes whenever a start proves a further need.
    pub(super) fn count_proven(&self) -> usize {
        self.proven.len()
    }

    /// Adds a start that this leader has not seen. That of one member proves only the account of a gang.
    pub(super) fn note_earlier_start(&mut self, version: &JobVersion) {
        if version.spec.members() == 1 {
            self.prove(version);
        } else if self.proven.len() < PROVEN_NEEDS {
            self.proven.insert(FailedStep::Account.need(version));
        }
    }

    /// Adds the stored starts, once. Most leaders never need them.
    pub(super) fn recall(&mut self, tables: &Tables) {
        if std::mem::replace(&mut self.has_recalled, true) {
            return;
        }
        let mut jobs = BTreeSet::new();
        let attempts = tables.tasks.iter().rev().chain(tables.ended.iter().rev());
        let started =
            attempts.filter(|(key, task)| task.started_at.is_some() && jobs.insert(key.job.clone()));
        for (key, task) in started.take(MAX_RECALLED_JOBS) {
            if let Some(version) = tables.find_version(&key.job, task.version) {
                self.note_earlier_start(version);
            }
        }
    }

    pub(super) fn note_start(&mut self, version: &JobVersion, now: Time) {
        self.prove(version);
        for (step, witnesses) in self.witnesses.iter_mut().filter(|(_, witnesses)| !witnesses.is_empty()) {
            let need = step.need(version);
            witnesses.retain(|witness| witness.need != need && now < witness.at + WITNESS_MEMORY);
            for witness in witnesses {
                witness.is_doubted = step.is_vague();
            }
        }
    }

    /// Reports whether a need has been met before. The record of a job retains that for the next leader.
    pub(super) fn is_proven(&self, need: LaunchNeed, job: &JobRecord) -> bool {
        self.proven.contains(&need) || self.older.contains(&need) || job.proven_need == need.0
    }

    /// Returns the need that a failed launch has lacked. For a new task, that may be a directory that older ones have had.
    pub(super) fn unmet_need(&self, version: &JobVersion, task: &Attempt, job: &JobRecord) -> LaunchNeed {
        let step = FailedStep::of(task);
        let need = step.need(version);
        if let Some(mark) = task.missing_path()
            && step.is_vague()
            && !self.is_proven(need, job)
            && self.is_proven(LaunchNeed(mark.0), job)
        {
            return LaunchNeed(mark.0);
        }
        need
    }

    /// Records a failed launch. Returns the time for which such failures are free, if anything speaks for the job.
    pub(super) fn weigh(&mut self, failed: &FailedLaunch<'_>, is_waiting: bool) -> Option<Duration> {
        let FailedLaunch { version, step, need, is_proven, at: now, .. } = *failed;
        let is_own_account =
            step == FailedStep::Account && version.principal.as_ref() == Some(&version.spec.task.user);
        let witnesses = self.witnesses.entry(step).or_default();
        witnesses.retain(|witness| witness.at <= now && now < witness.at + WITNESS_MEMORY);
        if is_proven || is_own_account {
            let new = Witness {
                submitter: version.principal.clone(),
                team: version.spec.name.team(),
                need,
                at: now,
                is_doubted: false,
            };
            witnesses.retain(|witness| !witness.is_related(&new));
            witnesses.truncate(1);
            witnesses.insert(0, new);
        }
        let is_shared = witnesses.iter().filter(|witness| is_waiting || !witness.is_doubted).count() > 1;
        match step {
            FailedStep::Directory | FailedStep::Mount | FailedStep::Deadline => Some(OUTAGE_PATIENCE),
            FailedStep::Account | FailedStep::Download if is_proven => Some(OUTAGE_PATIENCE),
            // A person who waits at a terminal is better served by the error.
            _ if version.lease.is_some() => None,
            _ => (is_proven || is_shared).then_some(DOUBTFUL_PATIENCE),
        }
    }
}
