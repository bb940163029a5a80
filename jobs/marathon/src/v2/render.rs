//! Apps and tasks in responses. Strict clients fail on any key that Marathon does not have.

use api::job_file::JobId;
use jobs::core::{Attempt, JobOrigin, JobVersion};
use jobs::time::format_time;
use protocol::TaskState;
use serde_json::{Value, json};

use crate::json::merged;
use crate::{ApiCall, app_id, document};

/// Returns the definition of an app or pod.
pub(super) fn definition(version: &JobVersion) -> Value {
    let mut definition = document(&version.origin);
    let at = format_time(version.at);
    if matches!(version.origin, JobOrigin::Pod(_)) {
        return merged(
            definition,
            json!({ "version": at, "scaling": { "kind": "fixed", "instances": version.spec.size() } }),
        );
    }
    for (index, port) in version.service_ports.iter().enumerate() {
        for path in
            [format!("/portDefinitions/{index}/port"), format!("/container/portMappings/{index}/servicePort")]
        {
            if let Some(field) = definition.pointer_mut(&path) {
                *field = (*port).into();
            }
        }
    }
    let state = json!({
        "instances": version.spec.size(),
        "killSelection": "YOUNGEST_FIRST",
        "version": at,
        "versionInfo": { "lastScalingAt": at, "lastConfigChangeAt": format_time(version.configured_at) },
    });
    merged(definition, state)
}

/// Returns the state of a task. It is TASK_KILLING during the shutdown delay, so that load balancers remove
/// the task.
pub(super) fn state(task: &Attempt) -> TaskState {
    if task.is_stopping() && task.state == TaskState::Running { TaskState::Killing } else { task.state }
}

pub(super) fn addresses(task: &Attempt) -> Value {
    json!([{ "ipAddress": task.ip, "protocol": if task.ip.contains(':') { "IPv6" } else { "IPv4" } }])
}

fn counts<'a>(tasks: impl Iterator<Item = &'a Attempt> + Clone) -> [usize; 4] {
    let running = tasks.clone().filter(|task| state(task) == TaskState::Running);
    let with_health = |healthy| running.clone().filter(|task| task.healthy == Some(healthy)).count();
    [
        tasks.filter(|task| task.started_at.is_none()).count(),
        running.clone().count(),
        with_health(true),
        with_health(false),
    ]
}

impl ApiCall<'_> {
    pub(crate) fn embeds(&self, part: &str) -> bool {
        self.embedded.contains(part)
    }

    pub(super) fn task(&self, name: &JobId, task: &Attempt) -> Value {
        let health = task.healthy.map(|alive| {
            json!([{ "alive": alive, "consecutiveFailures": u32::from(!alive), "firstSuccess": task.ready_since.map(format_time), "instanceId": task.id }])
        });
        json!({
            "id": task.id,
            "appId": app_id(name),
            "host": task.host,
            "slaveId": task.agent_id,
            "state": state(task).name(),
            "ports": task.ports,
            "servicePorts": self.caller.jobs.current(name).service_ports,
            "ipAddresses": addresses(task),
            "stagedAt": format_time(task.launched_at),
            "startedAt": task.started_at.map(format_time),
            "version": format_time(self.caller.jobs.tables().version(name, task.version).at),
            "healthCheckResults": health,
        })
    }

    /// Returns an app with its state. Tasks and the last failure are included if `complete` or the request
    /// says so.
    pub(super) fn app(&self, name: &JobId, complete: bool) -> Value {
        let [staged, running, healthy, unhealthy] = counts(self.caller.jobs.tasks(name));
        let failure = self
            .caller
            .jobs
            .tables()
            .last_failure(name)
            .filter(|_| complete || self.embeds("lastTaskFailure") || self.embeds("failures"));
        let state = json!({
            "tasksStaged": staged,
            "tasksRunning": running,
            "tasksHealthy": healthy,
            "tasksUnhealthy": unhealthy,
            "deployments": self.caller.jobs.deployment_of(name).iter().map(|id| json!({ "id": id.base() })).collect::<Value>(),
            "tasks": (complete || self.embeds("tasks")).then(|| self.caller.jobs.tasks(name).map(|task| self.task(name, task)).collect::<Value>()),
            "taskStats": self.embeds("taskStats").then(|| self.task_statistics(name)),
            "lastTaskFailure": failure.map(|task| json!({
                "appId": app_id(name),
                "host": task.host,
                "message": task.message,
                "state": task.state.name(),
                "taskId": task.id,
                "slaveId": task.agent_id,
                "timestamp": task.ended_at().map(format_time),
                "version": self.caller.jobs.tables().find_version(name, task.version).map(|version| format_time(version.at)),
            })),
        });
        merged(definition(self.caller.jobs.current(name)), state)
    }

    fn task_statistics(&self, name: &JobId) -> Value {
        let version = self.caller.jobs.current(name);
        let of = |is_member: &dyn Fn(&&Attempt) -> bool| {
            let tasks = self.caller.jobs.tasks(name).filter(is_member);
            let [staged, running, healthy, unhealthy] = counts(tasks.clone());
            // The oldest task comes first.
            let ages: Vec<f64> =
                tasks.map(|task| self.caller.jobs.now().since(task.launched_at).as_secs_f64()).collect();
            Some(json!({ "stats": {
                "counts": { "staged": staged, "running": running, "healthy": healthy, "unhealthy": unhealthy },
                "lifeTime": { "medianSeconds": ages.get(ages.len() / 2)?, "averageSeconds": ages.iter().sum::<f64>() / ages.len() as f64 },
            } }))
        };
        json!({
            "startedAfterLastScaling": of(&|task| task.version == version.number),
            "withLatestConfig": of(&|task| task.template == version.template),
            "withOutdatedConfig": of(&|task| task.template != version.template),
            "totalSummary": of(&|_| true),
        })
    }
}
