//! What runs is what the job files ask for. A single job never has two processes, and each scheduled time has
//! exactly one run. An attached job is stopped if its client has died, and never while that client renews the
//! lease. A webhook learns of each success. No number is used twice, and each element has one row.
//! Each agent gets the last directory of the network.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use api::job_file::{JobId, JobKind, JobSpec};
use jobs::core::{JobResult, Submission};
use libactor::sim::SimEvent;
use libactor::{Random, Time};

use super::launch_log::{LaunchLog, active_agents};
use super::{Invariant, ensure};
use crate::history::Excuse;
use crate::job_parts::PICKED;
use crate::jobs_host::{self, JobsHost, JobsWorld};
use crate::{Message, SimulatedCluster};

const RUNS: usize = 12;
const PERIOD: Duration = Duration::from_secs(10);
/// Shorter than many outages of the scheduler, which must not let a lease expire.
const LEASE: Duration = Duration::from_secs(5);
/// The attached job whose client stays.
const FOLLOWED: &str = "followed";
/// The attached job whose client dies right after the submission.
const ORPHANED: &str = "orphaned";

/// Submits job files at random times, and compares the processes with them.
#[derive(Debug, Default)]
pub struct JobFiles {
    pub(crate) world: Rc<RefCell<JobsWorld>>,
    /// The last file of each job.
    wanted: BTreeMap<JobId, JobSpec>,
    log: LaunchLog,
}

impl JobFiles {
    /// Plans the files for two minutes from `start`.
    pub fn new(start: Time, random: &mut Random) -> Self {
        let gangs = if random.chance(400) { "nodes=2" } else { "" };
        let batch =
            format!("command='sleep 3';retries=100;{gangs};notify=[{{to='http://hook',on=['succeeded']}}]");
        let mut files = vec![
            format!(
                "name='tick';type='scheduled';{batch};schedule={{interval='R{RUNS}//PT{}S',overlap='allow'}}",
                PERIOD.as_secs()
            ),
            format!(
                "name='first';type='batch';{batch};{}",
                if gangs.is_empty() { "array='0-19%4'" } else { "" }
            ),
            format!("name='second';type='batch';{batch};after=['first'];workplace='shared'"),
            format!("name='{FOLLOWED}';type='batch';command='sleep 30';retries=100;{gangs}"),
            format!("name='{ORPHANED}';type='batch';command='sleep 1000000';retries=100;{gangs}"),
        ];
        for version in 0..3 {
            let service = format!(
                "type='service';command='sleep 1000000';env.VERSION='{version}';update.deadline='1h'"
            );
            files.push(format!("name='web';{service};instances={};ports=[{{}}]", 1 + random.below(5)));
            files.push(format!(
                "name='single';{service};single=true;network='cluster';discovery.aliases=['v{version}']"
            ));
        }
        files.push(format!(
            "name='{PICKED}';type='batch';command='sleep 3';retries=100;array='0-3%2';{gangs}"
        ));
        let mut this = Self::default();
        let mut at = start;
        this.world.borrow_mut().renewed = Some(FOLLOWED.into());
        for file in files {
            let spec = JobSpec::parse(&format!("restart.max_delay='8s';{file}").replace(';', "\n"))
                .expect("the file must be valid");
            this.wanted.insert(spec.name.clone(), spec.clone());
            let lease = [FOLLOWED, ORPHANED].contains(&spec.name.as_str()).then_some(LEASE);
            this.world
                .borrow_mut()
                .files
                .push_back((at, Submission { spec, lease, ..Submission::default() }));
            at = at + Duration::from_secs(random.below(20));
        }
        this
    }

    fn check_batch_jobs(&self, jobs: &jobs::core::Jobs) -> Result<(), String> {
        for (name, job) in jobs.tables().jobs.iter() {
            let spec = &jobs.current(name).spec;
            let is_done = if *name == ORPHANED || *name == PICKED {
                job.result() == Some(JobResult::Stopped)
            } else {
                job.result() == Some(JobResult::Succeeded) && self.is_complete(name, spec.size())
            };
            ensure!(
                spec.kind() != JobKind::Batch || is_done,
                "{name} is not done: {}",
                jobs.explainer().explain(name)
            );
        }
        let time_of = |variables: &BTreeMap<String, String>| {
            jobs::time::parse_time(variables.get("MESETA_SCHEDULED_AT")?)
        };
        let runs: BTreeSet<_> = self
            .log
            .launched
            .values()
            .filter_map(|variables| Some((time_of(variables)?, &variables["MESETA_JOB"])))
            .collect();
        let gaps: Vec<_> =
            runs.iter().zip(runs.iter().skip(1)).map(|(one, next)| next.0.since(one.0)).collect();
        // An outage of more than a minute has one run for all its times, and an event.
        let outages = jobs.tables().jobs["tick"]
            .events
            .iter()
            .filter(|event| event.message.starts_with("missed"))
            .count();
        let irregular: Vec<_> = gaps.iter().filter(|gap| **gap != PERIOD).collect();
        ensure!(
            runs.len() == RUNS
                && irregular.len() <= outages
                && irregular.iter().all(|gap| gap.as_secs() > 60),
            "runs are lost or doubled: {gaps:?}"
        );
        self.world.borrow().parts.check_rows(jobs)?;
        self.check_notifications(jobs)
    }

    fn check_notifications(&self, jobs: &jobs::core::Jobs) -> Result<(), String> {
        for (name, job) in jobs.tables().jobs.iter() {
            let is_due =
                job.result() == Some(JobResult::Succeeded) && !jobs.current(name).spec.notify.is_empty();
            ensure!(
                is_due == self.world.borrow().notified.contains(name),
                "the webhook is wrong about {name}"
            );
        }
        Ok(())
    }

    fn check_numbers(&self) -> Result<(), String> {
        let mut holders = BTreeMap::new();
        for variables in self.log.launched.values() {
            let number = &variables["MESETA_JOB_NUMBER"];
            let index = variables.get("MESETA_ARRAY_NUMBER").map(|_| &variables["MESETA_INDEX"]);
            let holder = (&variables["MESETA_JOB"], index);
            ensure!(*holders.entry(number).or_insert(holder) == holder, "the number {number} is used twice");
        }
        Ok(())
    }

    fn is_complete(&self, name: &str, size: u32) -> bool {
        let finished = self.log.finished().filter(|variables| variables["MESETA_JOB"] == name);
        let indices: BTreeSet<&String> = finished.map(|variables| &variables["MESETA_INDEX"]).collect();
        (0..size).all(|index| indices.contains(&index.to_string()))
    }
}

impl Invariant for JobFiles {
    fn observe(&mut self, _: Time, event: &SimEvent<'_, Message>) {
        let SimEvent::Sent { message, .. } = event else { return };
        for task in self.log.observe(message) {
            let mut secrets = task.command.iter().flat_map(|command| &command.secrets);
            let inherits = secrets.any(|secret| secret.name == "INHERITED");
            assert_eq!(inherits, task.name == "second", "only the shared job has an environment");
            assert!(
                task.name != "second" || self.is_complete("first", self.wanted["first"].size()),
                "a job starts before its dependency"
            );
        }
    }

    fn counters(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("tasks of jobs", self.log.launched.len() as u64),
            ("starts of the scheduler of jobs", self.world.borrow().terms),
            ("seconds of that scheduler with encoded jobs", self.world.borrow().partial_seconds),
        ]
    }

    fn check(&mut self, cluster: &SimulatedCluster) {
        assert!(self.log.processes(cluster, "single").len() <= 1, "a single job has two processes");
        if let Some(jobs) = cluster.sim().host(&jobs_host::address()).and_then(JobsHost::machine)
            && let Some(job) = jobs.tables().jobs.get(FOLLOWED)
        {
            assert_ne!(job.result(), Some(JobResult::Stopped), "a lease has expired although it is renewed");
        }
    }

    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        let jobs = cluster
            .sim()
            .host(&jobs_host::address())
            .and_then(JobsHost::machine)
            .ok_or("no scheduler runs")?;
        ensure!(self.world.borrow().files.is_empty(), "files are not acknowledged");
        if !self.log.check_agents(cluster)? {
            return Ok(());
        }
        for (pid, agent) in cluster.agents().filter(|_| jobs.is_active(&"single".into())) {
            let directory = agent.machine().directory().ok_or_else(|| format!("{pid} has no directory"))?;
            let hosts = jobs.tables().subnets.values().filter(|lease| lease.released_at.is_none());
            ensure!(directory.hosts.values().eq(hosts.map(|lease| &lease.host)), "{pid} has outdated hosts");
            let service = directory.services.get("single");
            ensure!(service.is_some_and(|own| own.names == ["single", "v2"]), "{pid} has outdated names");
        }
        for (name, spec) in &self.wanted {
            let versions: Vec<_> = self
                .log
                .processes(cluster, name)
                .iter()
                .map(|id| self.log.launched[id].get("VERSION"))
                .collect();
            let size = if spec.kind() == JobKind::Service { spec.size() as usize } else { 0 };
            ensure!(
                versions == vec![spec.task.env.get("VERSION"); size],
                "{name} runs {versions:?}: {}",
                jobs.explainer().explain(name)
            );
        }
        self.check_numbers()?;
        ensure!(jobs.tables().jobs.values().all(|job| job.rollout.is_none()), "an update has not ended");
        ensure!(!jobs.is_active(&ORPHANED.into()), "the lease of {ORPHANED} has not expired");
        // Either all batch jobs are gangs, or none.
        if jobs.tables().jobs.iter().any(|(name, _)| is_blocked_gang(cluster, jobs, name)) {
            cluster.excuse(Excuse::TooFewAgentsForGangs);
            return Ok(());
        }
        self.check_batch_jobs(jobs)
    }
}

/// Reports whether an unfinished job has more members than the operator has left agents active.
fn is_blocked_gang(cluster: &SimulatedCluster, jobs: &jobs::core::Jobs, name: &JobId) -> bool {
    let spec = &jobs.current(name).spec;
    spec.kind() == JobKind::Batch
        && jobs.is_active(name)
        && active_agents(cluster).is_some_and(|active| active < spec.members() as usize)
}
