//! Tests of the machine on a [`ModelCluster`].

mod adjustments;
mod agent_demand;
mod applications;
mod attached;
mod autoscaler;
mod backoff;
mod batch;
mod clocks;
mod configuration;
mod costs;
mod credentials;
mod default_network;
mod digests;
mod disks;
mod elements;
mod events;
mod faults;
mod framework;
mod gangs;
mod golden;
mod gpu_policy;
mod gpus;
mod history;
mod idleness;
mod image_volumes;
mod ingress;
mod lifecycle;
mod loading;
mod named_volumes;
mod network;
mod outages;
mod panics;
mod placement;
mod pods;
mod queue;
mod recovery;
mod reused_names;
mod reviews;
pub(super) mod sample;
mod scheduled;
mod services;
mod silent_hosts;
mod stored;
mod submissions;
mod unfetched;
mod upgrades;
mod volume_copies;
mod volumes;
mod workers;
mod workloads;

use api::job_file::{JobId, JobSpec};
use protocol::{TaskId, TaskInfo};
use scheduler_driver::core::Callback;

use super::{Input, JobResult, Refusal, Submission};
use crate::Requester;
use crate::model::{LaunchFailure, ModelCluster, command, image, variable};

fn id(name: &str) -> JobId {
    name.into()
}

/// Returns the submission of a job file whose lines are separated by semicolons.
fn submission(name: &str, kind: &str, lines: &str) -> Submission {
    let spec = JobSpec::parse(&format!("name='{name}';type='{kind}';{lines}").replace(';', "\n")).unwrap();
    Submission { spec, ..Submission::default() }
}

impl ModelCluster {
    fn try_submit(&mut self, name: &str, kind: &str, lines: &str) -> Result<(), Refusal> {
        self.min_serving = usize::MAX;
        self.max_running = 0;
        self.jobs.at(self.now).submit(vec![submission(name, kind, lines)], Requester::SCHEDULER)
    }

    fn submit(&mut self, name: &str, kind: &str, lines: &str, seconds: u64) {
        self.try_submit(name, kind, lines).unwrap();
        self.run(seconds);
    }

    /// Returns the lowest number of serving tasks and the highest number of all tasks since the last
    /// submission.
    fn extremes(&self) -> (usize, usize) {
        (self.min_serving, self.max_running)
    }

    fn running_ids(&self) -> Vec<TaskId> {
        self.running.keys().cloned().collect()
    }

    /// Lets an agent be unreachable during an action.
    fn partition(&mut self, agent: &str, meanwhile: impl FnOnce(&mut Self)) {
        let away = self.agents.remove_entry(&protocol::AgentId::from(agent));
        self.report_running(self.running_ids());
        meanwhile(self);
        self.agents.extend(away);
        self.report_running(self.running_ids());
    }

    /// Returns the sorted values of a property of the running tasks.
    fn census(&self, property: impl Fn(&TaskInfo) -> &str) -> String {
        let mut values: Vec<_> = self.running.values().map(|task| property(&task.info)).collect();
        values.sort_unstable();
        values.join(" ")
    }

    fn hosts(&self) -> String {
        self.census(|task| task.agent_id.as_str())
    }

    fn first_task(&self) -> TaskId {
        self.running.keys().next().unwrap().clone()
    }

    fn result(&self, name: &str) -> Option<JobResult> {
        let job = &self.jobs.tables.jobs[name];
        job.ended_at.and(job.result())
    }

    #[track_caller]
    fn assert_explains(&self, name: &str, part: &str) {
        let explanation = self.jobs.explainer().explain(&id(name));
        assert!(explanation.contains(part), "{explanation}");
    }
}
