//! Runs the scripts in `tests/golden`. Their README describes the inputs and the outputs.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use libactor::Time;
use protocol::messages::Call;
use protocol::{AgentId, AgentInfo, Operation, Reason, TaskId, TaskState};

use super::{Callback, Input, ModelCluster, Refusal, Submission, command, id, submission};
use crate::model::Observer;
use crate::views::{self, Depth};
use crate::{Output, Requester};

#[test]
fn golden_scripts_describe_the_machine() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/scripts");
    crate::golden::scripts(&folder, 10, |_| {
        let mut script = JobsScript::new();
        move |line: &str| script.step(line)
    });
}

/// Returns an ID without its random part: `web.0.1a2b3-4+log` becomes `web.0#4+log`.
fn short(task_id: &TaskId) -> String {
    let (start, rest) = task_id.as_str().rsplit_once('.').unwrap();
    let (_, serial) = rest.split_once('-').unwrap();
    format!("{start}#{serial}")
}

fn describe_input(input: &Input) -> Vec<String> {
    match input {
        Input::Driver(_, Callback::Update(status)) => {
            vec![format!("{} is {}", short(&status.task_id), status.state)]
        }
        _ => Vec::new(),
    }
}

fn describe_output(output: &Output) -> Vec<String> {
    match output {
        Output::Persist(changes) => {
            let own = changes.iter().filter(|change| !change.key.starts_with(api::usage::OUTBOX));
            let is_shown = |key: &str| {
                ["shares/", "events/", "shortages/", "numbers/", api::usage::JOB_OUTBOX]
                    .iter()
                    .all(|table| !key.starts_with(table))
            };
            let keys = own.filter(|change| is_shown(&change.key)).map(|change| {
                let key = change.key.replace("@00000000000", "@").replace("@0000000000", "@");
                let is_random = key.starts_with("frameworks/") || key.starts_with("abandoned/");
                let key = if is_random { key.split('/').next().unwrap() } else { &key };
                format!(" {}{key}", if change.record.is_some() { "" } else { "-" })
            });
            vec![format!("persist{}", keys.collect::<String>())]
        }
        Output::Subscribe(..) => vec!["subscribe".to_owned()],
        Output::Teardown => vec!["teardown".to_owned()],
        Output::Call(call) => describe_call(call),
        Output::Durable(_) | Output::Notify(_) | Output::Deliver(_) | Output::Disk(_) => Vec::new(),
    }
}

fn describe_call(call: &Call) -> Vec<String> {
    let line = match call {
        Call::Accept { operations, .. } => return operations.iter().flat_map(describe_operation).collect(),
        Call::Decline { .. } | Call::UpdateFramework { .. } => return Vec::new(),
        Call::Revive { .. } => "revive".to_owned(),
        Call::Suppress { .. } => "suppress".to_owned(),
        Call::Kill { task_id, .. } => format!("kill {}", short(task_id)),
        Call::Reconcile { tasks } => {
            format!(
                "reconcile {}",
                tasks.iter().map(|task| short(&task.task_id)).collect::<Vec<_>>().join(" ")
            )
        }
        Call::Request { requests } => {
            let agents: Vec<_> = requests.iter().flat_map(|one| &one.agent_id).map(AgentId::as_str).collect();
            format!("reserve [{}]", agents.join(" "))
        }
        Call::Message { executor_id, data, .. } => {
            format!("message {} {}", short(&executor_id.as_str().into()), String::from_utf8_lossy(data))
        }
        other => panic!("no script expects {other:?}"),
    };
    vec![line]
}

fn describe_operation(operation: &Operation) -> Vec<String> {
    let tasks = operation.tasks().iter();
    tasks
        .map(|task| format!("launch {} on {}: {}", short(&task.task_id), task.agent_id, command(task)))
        .collect()
}

struct JobsScript {
    cluster: ModelCluster,
    start: Time,
    /// The agents that are unreachable.
    away: BTreeMap<AgentId, AgentInfo>,
}

impl JobsScript {
    fn new() -> Self {
        let mut cluster = ModelCluster::new(2);
        cluster.observer =
            Some(Observer { input: describe_input, output: describe_output, lines: Vec::new() });
        Self { start: cluster.now, cluster, away: BTreeMap::new() }
    }

    fn step(&mut self, line: &str) -> Vec<String> {
        if let Some(name) = line.strip_prefix("show ") {
            return self.show(name);
        }
        self.cluster.jobs.at(self.cluster.now);
        let result = self.apply(line);
        self.cluster.settle();
        let observed = std::mem::take(&mut self.cluster.observer.as_mut().unwrap().lines);
        let lines =
            observed.into_iter().map(|(at, line)| format!("{:>4}s {line}", at.since(self.start).as_secs()));
        lines.chain(result.err().map(|refusal| format!("refused: {refusal}"))).collect()
    }

    fn apply(&mut self, line: &str) -> Result<(), Refusal> {
        let (words, file) = line.split_once(": ").unwrap_or((line, ""));
        let seconds = |text: &str| Duration::from_secs(text.parse().unwrap());
        let cluster = &mut self.cluster;
        match words.split(' ').collect::<Vec<_>>()[..] {
            ["submit", kind, name] => cluster.try_submit(name, kind, file)?,
            ["attach", name, lease] => {
                let submission =
                    Submission { lease: Some(seconds(lease)), ..submission(name, "batch", file) };
                cluster.jobs.submit(vec![submission], Requester::SCHEDULER)?;
            }
            ["renew", name] => cluster.jobs.renew(&id(name))?,
            ["scale", name, count] => {
                cluster.jobs.scale(&id(name), count.parse().unwrap(), Requester::SCHEDULER)?
            }
            ["promote", name] => cluster.jobs.promote(&id(name))?,
            ["stop", name] => cluster.jobs.stop(&id(name)),
            ["remove", name] => cluster.jobs.remove(&id(name)),
            ["wait", time] => cluster.run(seconds(time).as_secs()),
            ["failover", outage] => {
                cluster.now = cluster.now + seconds(outage);
                cluster.fail_over();
            }
            ["exit", task, status] => {
                let status = status.parse().unwrap();
                let state = if status == 0 { TaskState::Finished } else { TaskState::Failed };
                self.end(task, state, None, Some(status));
            }
            ["killed", task] => self.end(task, TaskState::Killed, None, None),
            ["drained", task] => self.end(task, TaskState::Killed, Some(Reason::AgentDraining), None),
            ["partition", agent] => {
                self.away.extend(cluster.agents.remove_entry(&AgentId::from(agent)));
                self.report_agent(agent);
            }
            ["heal", agent] => {
                cluster.agents.extend(self.away.remove_entry(&AgentId::from(agent)));
                self.report_agent(agent);
            }
            _ => panic!("unknown input: {line}"),
        }
        Ok(())
    }

    fn end(&mut self, task: &str, state: TaskState, reason: Option<Reason>, exit_status: Option<i32>) {
        let ids = self.cluster.running_ids();
        let task_id =
            ids.iter().find(|id| short(id) == task).unwrap_or_else(|| panic!("{task} is not in {ids:?}"));
        self.cluster.report(task_id, state, |status| {
            status.reason = reason;
            status.exit_status = exit_status;
        });
    }

    fn report_agent(&mut self, agent: &str) {
        let mut ids = self.cluster.running_ids();
        ids.retain(|id| self.cluster.running[id].info.agent_id.as_str() == agent);
        self.cluster.report_running(ids);
    }

    fn show(&self, name: &str) -> Vec<String> {
        let jobs = &self.cluster.jobs;
        let Some(job) = jobs.tables.jobs.get(name) else { return vec!["  no such job".to_owned()] };
        let summary = views::summary(jobs, &id(name), Depth::InspectAgents);
        let mut lines = vec![format!(
            "  {:?}, version {}: {} running, {} succeeded, {} failed, exit status {}",
            summary.state,
            summary.version,
            summary.running,
            summary.succeeded,
            summary.failed,
            summary.exit_status
        )];
        if let Some(reason) = summary.waiting {
            lines.push(format!("  {reason:?}: {}", summary.message));
        }
        lines.extend(job.events.iter().map(|event| format!("  event: {}", event.message)));
        lines.into_iter().map(|line| line.replace(&format!(".{}-", job.tag), "#")).collect()
    }
}
