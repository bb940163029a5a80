//! The two trials of a seed. This process has namespaces of its own for mounts and for processes.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use comparison::{Observation, Scenario, Testbed, compare, run_trial};
use libactor::Random;
use programs::PROGRAM_NAME;
use serde::{Deserialize, Serialize};

use crate::cluster::{LabCluster, MasterLayout};
use crate::testbed::RealTestbed;
use crate::{ChaosFlags, system};

pub(crate) const REPORT_FILE: &str = "report.json";
/// A directory in the default `PATH` of tasks, which this process covers with an empty one.
const PROGRAM_DIRECTORY: &str = "/usr/local/sbin";

/// The files that a cluster executes.
#[derive(Clone)]
pub(crate) struct Toolkit {
    pub(crate) program: PathBuf,
    pub(crate) libfaketime: PathBuf,
    task_program: PathBuf,
}

impl Toolkit {
    pub(crate) fn find(flags: &ChaosFlags) -> Result<Self> {
        let find =
            |path: PathBuf| path.canonicalize().with_context(|| format!("cannot find {}", path.display()));
        let own = std::env::current_exe()?;
        Ok(Self {
            program: find(flags.program.clone().unwrap_or_else(|| own.with_file_name("meseta")))?,
            libfaketime: system::find_libfaketime()?,
            task_program: find(own.with_file_name(PROGRAM_NAME))?,
        })
    }

    /// Lets tasks find their commands.
    fn install(&self) -> Result<()> {
        let directory = Path::new(PROGRAM_DIRECTORY);
        system::mount_disk(directory)?;
        std::os::unix::fs::symlink(&self.task_program, directory.join(PROGRAM_NAME))?;
        Ok(std::os::unix::fs::symlink(&self.program, directory.join("meseta"))?)
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SeedOutcome {
    /// The kind of each fault.
    pub(crate) faults: Vec<String>,
    /// The form of each fault whose kind has several.
    pub(crate) forms: Vec<String>,
    pub(crate) faults_during_work: usize,
    pub(crate) faults_on_work: usize,
    pub(crate) runs: usize,
    pub(crate) store_writes: usize,
    /// Number of calls to an actor service.
    pub(crate) calls: usize,
    /// One line for each anomaly.
    pub(crate) anomalies: Vec<String>,
    /// The stories of the anomalies.
    pub(crate) details: Vec<String>,
}

impl SeedOutcome {
    pub(crate) fn of_failure(error: &anyhow::Error) -> Self {
        let mut outcome = Self::default();
        outcome.add_failure(error);
        outcome
    }

    pub(crate) fn add_failure(&mut self, error: &anyhow::Error) {
        self.anomalies.push("testbed: the trials could not be completed".to_owned());
        self.details.push(format!("{error:#}"));
    }
}

/// Returns the start of the names of all cgroups of a seed.
pub(crate) fn cgroup_prefix(directory: &Path) -> String {
    directory.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

pub(crate) fn scenario(seed: u64, extra_faults: u64) -> Scenario {
    let mut scenario = Scenario::draw(seed);
    scenario.omit_servers();
    // The promises about time apply only to a fault that comes alone.
    if !seed.is_multiple_of(4) {
        scenario.add_short_faults(&mut Random::new(seed), extra_faults);
    }
    scenario
}

struct SeedRun<'d> {
    directory: &'d Path,
    tools: Toolkit,
    seed: u64,
    report: SeedOutcome,
}

impl SeedRun<'_> {
    /// Runs a trial on a new cluster, and adds it to the report.
    fn observe(&mut self, scenario: &Scenario, reference: Option<&Observation>) -> Result<Observation> {
        let title = if reference.is_some() { "faults" } else { "reference" };
        let mut random = Random::new(!self.seed);
        let layout = if scenario.has_masters_on_hosts {
            MasterLayout::BesideAgents
        } else if reference.is_some() && random.chance(400) {
            MasterLayout::ThreeApart
        } else {
            MasterLayout::Single
        };
        let directory = self.directory.join(title);
        let cluster = LabCluster::new(&directory, &cgroup_prefix(self.directory), layout, &self.tools)?;
        let mut testbed = RealTestbed::start(cluster, scenario, random)?;
        testbed.note(format!("the masters are {layout:?}"));
        let mut observation = run_trial(scenario, &mut testbed);
        let mut anomalies = compare(scenario, reference.unwrap_or(&observation), &observation);
        // The search for leaks removes the jobs, which would destroy evidence.
        if anomalies.is_empty() {
            testbed.check_leaks();
        }
        anomalies.extend(testbed.finish(&mut observation));
        let saved = if anomalies.is_empty() { Ok(()) } else { testbed.cluster.save_disks() };

        let report = &mut self.report;
        for anomaly in anomalies {
            report.anomalies.push(format!("({title}) {anomaly}"));
            report.details.push(format!("story ({title}):\n{}", observation.story(&anomaly.job)));
        }
        report.details.dedup();
        for impact in observation.impacts() {
            report.faults.push(format!("{:?}", impact.mishap));
            report.faults_during_work += usize::from(impact.meets_work);
            report.faults_on_work += usize::from(impact.hits_work);
        }
        report.forms.extend_from_slice(testbed.injector.forms());
        report.runs += testbed.runs().len();
        report.store_writes += testbed.counter.history().writes;
        std::fs::write(directory.join("story"), observation.story(""))?;
        saved.map(|()| observation)
    }
}

pub(crate) fn run(flags: &ChaosFlags, seed: u64, directory: &Path) -> Result<()> {
    let tools = Toolkit::find(flags)?;
    tools.install()?;
    let mut run = SeedRun { directory, tools, seed, report: SeedOutcome::default() };
    let result = if let Some(store) = flags.bank {
        crate::bank::run(&run.tools, store, seed, directory, &mut run.report)
    } else {
        let scenario = scenario(seed, flags.extra_faults);
        let reference = run.observe(&scenario.without_faults(), None);
        reference.and_then(|reference| run.observe(&scenario, Some(&reference))).map(drop)
    };
    if let Err(error) = result {
        run.report.add_failure(&error);
    }
    Ok(std::fs::write(directory.join(REPORT_FILE), serde_json::to_vec(&run.report)?)?)
}
