//! A service follows its load and its secret. Another one has a task on every agent. No instance starts before the
//! migration for its version, of which there is one at a time. A service that keeps crashing stops at its limit.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use api::job_file::JobSpec;
use jobs::core::{EndCause, JobResult, Jobs, Submission, TaskEnd};
use libactor::sim::SimEvent;
use libactor::{Random, Time};
use protocol::{AgentId, TaskId};

use super::launch_log::LaunchLog;
use super::{Invariant, ensure};
use crate::jobs_host::{self, JobsHost, JobsWorld};
use crate::service_inputs::{ELASTIC, ServiceInputs};
use crate::{Message, SimulatedCluster};

const MIGRATED: &str = "migrated";
const EVERYWHERE: &str = "everywhere";
const CRASHING: &str = "crashing";
const LAST_VERSION: &str = "new";
const RESTARTS: usize = 2;

/// The circumstances of a task's launch.
#[derive(Debug)]
struct ServiceLaunch {
    agent_id: AgentId,
    secret_stamp: u64,
}

/// Submits two versions of these services at random times, and compares the processes with them.
#[derive(Debug, Default)]
pub struct ServiceKinds {
    pub(crate) world: Rc<RefCell<JobsWorld>>,
    inputs: Rc<RefCell<ServiceInputs>>,
    log: LaunchLog,
    launches: BTreeMap<TaskId, ServiceLaunch>,
}

fn is_migration(variables: &BTreeMap<String, String>) -> bool {
    variables["MESETA_JOB"].contains(':')
}

impl ServiceKinds {
    /// Plans the files and the inputs for about two minutes from `start`.
    pub fn new(start: Time, random: &mut Random) -> Self {
        let mut files = Vec::new();
        for version in ["old", LAST_VERSION] {
            let common = format!("command='sleep 1000000';env.VERSION='{version}'");
            files.push(format!(
                "name='{ELASTIC}';{common};secrets.TOKEN='token';ports=[{{route={{hosts=['a.test']}}}}];\
                 autoscale={{min=0,max=3,requests_per_second=1,scale_down_after='5s'}}"
            ));
            files.push(format!("name='{EVERYWHERE}';{common};every_agent=true"));
            files.push(format!("name='{MIGRATED}';{common};before_update={{command='sleep 5',retries=100}}"));
        }
        files.insert(3, format!("name='{CRASHING}';command='exit 1';restart.attempts={RESTARTS}"));
        let inputs = Rc::new(RefCell::new(ServiceInputs::new(random)));
        let mut world = JobsWorld { services: Some(inputs.clone()), ..JobsWorld::default() };
        let mut at = start;
        for file in files {
            let text = format!("type='service';update.deadline='1h';restart.max_delay='8s';{file}");
            let spec = JobSpec::parse(&text.replace(';', "\n")).expect("the file must be valid");
            world.files.push_back((at, Submission { spec, ..Submission::default() }));
            at = at + Duration::from_secs(random.below(30));
        }
        Self { world: Rc::new(RefCell::new(world)), inputs, ..Self::default() }
    }

    fn check_migration(&self, version: &str) {
        let finished = self.log.finished().filter(|own| is_migration(own) && own["VERSION"] == version);
        let runs: BTreeSet<&String> = finished.map(|own| &own["MESETA_JOB"]).collect();
        assert_eq!(
            runs.len(),
            1,
            "an instance of the {version} version needs exactly one migration before it"
        );
    }

    fn are_current(&self, tasks: &[TaskId], count: usize) -> bool {
        tasks.len() == count && tasks.iter().all(|id| self.log.launched[id]["VERSION"] == LAST_VERSION)
    }

    fn check_every_agent(&self, cluster: &SimulatedCluster, jobs: &Jobs) -> Result<(), String> {
        for id in cluster.agents().filter_map(|(_, agent)| agent.machine().id()) {
            let mut tasks = self.log.processes(cluster, EVERYWHERE);
            tasks.retain(|task| self.launches[task].agent_id == *id);
            let is_closed = jobs.agent(id).is_some_and(|agent| agent.deactivated || agent.draining)
                || jobs.tables().quarantines.contains_key(id);
            ensure!(self.are_current(&tasks, 1) || (is_closed && tasks.len() <= 1), "{id} runs {tasks:?}");
        }
        Ok(())
    }
}

impl Invariant for ServiceKinds {
    fn observe(&mut self, _: Time, event: &SimEvent<'_, Message>) {
        let SimEvent::Sent { message, .. } = event else { return };
        for task in self.log.observe(message) {
            let secret_stamp = self.inputs.borrow().present.secret_stamp;
            self.launches.insert(
                task.task_id.clone(),
                ServiceLaunch { agent_id: task.agent_id.clone(), secret_stamp },
            );
            let variables = &self.log.launched[&task.task_id];
            if variables["MESETA_JOB"] == MIGRATED {
                self.check_migration(&variables["VERSION"]);
            }
        }
    }

    fn counters(&self) -> Vec<(&'static str, u64)> {
        let inputs = self.inputs.borrow();
        vec![
            ("decisions of the autoscaler", inputs.resizes),
            ("rotations", inputs.present.secret_stamp.saturating_sub(1)),
            ("migrations", self.log.finished().filter(|own| is_migration(own)).count() as u64),
        ]
    }

    fn check(&mut self, cluster: &SimulatedCluster) {
        let mut tasks = self.log.processes(cluster, MIGRATED);
        tasks.retain(|id| is_migration(&self.log.launched[id]));
        assert!(tasks.len() <= 1, "two migrations run at once: {tasks:?}");
    }

    fn converged(&self, cluster: &SimulatedCluster) -> Result<(), String> {
        let jobs = cluster
            .sim()
            .host(&jobs_host::address())
            .and_then(JobsHost::machine)
            .ok_or("no scheduler runs")?;
        let inputs = self.inputs.borrow();
        ensure!(
            self.world.borrow().files.is_empty() && inputs.remaining.is_empty(),
            "inputs are outstanding"
        );
        if !self.log.check_agents(cluster)? {
            return Ok(());
        }
        for (name, job) in jobs.tables().jobs.iter() {
            ensure!(job.rollout.is_none(), "{name} is being updated: {}", jobs.explainer().explain(name));
        }
        ensure!(self.are_current(&self.log.processes(cluster, MIGRATED), 1), "{MIGRATED} is not current");
        let elastic = self.log.processes(cluster, ELASTIC);
        ensure!(
            self.are_current(&elastic, inputs.present.requests as usize),
            "{elastic:?} run for {:?}",
            inputs.present
        );
        for id in &elastic {
            ensure!(self.launches[id].secret_stamp == inputs.present.secret_stamp, "{id} has an old secret");
        }
        ensure!(
            jobs.tables().jobs[CRASHING].result() == Some(JobResult::Failed),
            "{CRASHING} has not failed"
        );
        let ended = jobs.tables().ended.iter().filter(|(key, _)| key.job == CRASHING);
        let own = ended.filter(|(_, task)| {
            task.end().is_some_and(|end| end.cause != EndCause::Task(TaskEnd::UnexcusedFault))
        });
        let failures = own.filter(|(_, task)| task.has_failed()).count();
        ensure!(failures <= RESTARTS + 1, "{CRASHING} has failed {failures} times");
        self.check_every_agent(cluster, jobs)
    }
}
