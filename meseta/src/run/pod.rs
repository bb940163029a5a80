//! Task groups of `meseta run --task_group`.

use protocol::pod::MemberPolicy;
use protocol::wire::v1;
use protocol::{ExecutorInfo, Offer, Resources, TaskId, TaskInfo, validate};

use super::JobSpec;

/// Resources of the default executor. Source: Mesos, `mesos-execute`.
const EXECUTOR_RESOURCES: &str = "cpus:0.1;mem:32;disk:32";

/// The group that each instance of a job runs. The ID of a task is `<instance>.<its ID in the group>`.
#[derive(Clone, Debug)]
pub struct PodSpec {
    executor: ExecutorInfo,
    tasks: Vec<TaskInfo>,
}

impl PodSpec {
    /// Creates a group. `container` is that of its executor.
    ///
    /// # Errors
    /// The master would reject the group.
    pub fn new(mut tasks: Vec<TaskInfo>, container: Option<v1::ContainerInfo>) -> Result<Self, String> {
        let resources = EXECUTOR_RESOURCES.parse().expect("the constant is valid");
        let mut executor = ExecutorInfo::default_executor("pod", resources);
        executor.set_unread(v1::ExecutorInfo { container, ..executor.read_unread() });
        let mut names = std::collections::BTreeSet::new();
        for task in &mut tasks {
            task.agent_id = "any".into();
            validate::group_member(task, &executor)
                .map_err(|error| format!("task '{}': {error}", task.task_id))?;
            if !names.insert(task.task_id.clone()) {
                return Err(format!("two tasks are named '{}'", task.task_id));
            }
        }
        if tasks.is_empty() {
            return Err("the group has no tasks".to_owned());
        }
        validate::executor(&executor)
            .and_then(|()| validate::group(&executor, &tasks))
            .map_err(|error| error.0)?;
        Ok(Self { executor, tasks })
    }

    /// Requests the ports of the agent that the container of the executor maps.
    pub(super) fn with_ports(mut self, ports: &Resources) -> Self {
        self.executor.resources += ports;
        self
    }

    /// Returns the resources of one instance.
    pub(super) fn resources(&self) -> Resources {
        self.tasks.iter().map(|task| &task.resources).chain([&self.executor.resources]).sum()
    }

    /// Describes an instance, if it fits into the remaining resources of an offer, and subtracts it from them. The
    /// settings of the job are the defaults of its tasks.
    pub(super) fn place(
        &self,
        instance: &TaskId,
        job: &JobSpec,
        offer: &Offer,
        remaining: &mut Resources,
    ) -> Option<(ExecutorInfo, Vec<TaskInfo>)> {
        let Self { mut executor, mut tasks } = self.clone();
        let mut take =
            |wanted: &Resources| remaining.find(wanted, &offer.role).inspect(|found| *remaining -= found);
        (executor.executor_id, executor.resources) = (instance.as_str().into(), take(&executor.resources)?);
        for task in &mut tasks {
            task.task_id = format!("{instance}.{}", task.task_id).into();
            (task.agent_id, task.resources) = (offer.agent_id.clone(), take(&task.resources)?);
            task.kill_policy.get_or_insert(job.kill_policy);
            task.max_completion_time = task.max_completion_time.or(job.timeout);
            if let Some(command) = &mut task.command {
                command.user = command.user.take().or_else(|| job.command.user.clone());
                command.environment.0.splice(..0, job.command.environment.0.iter().cloned());
                command.secrets.splice(..0, job.command.secrets.iter().cloned());
                command.uris.splice(..0, job.command.uris.iter().cloned());
            }
        }
        Some((executor, tasks))
    }
}

/// Whether a job succeeds even if this task fails.
pub(super) fn may_fail(task: &TaskInfo) -> bool {
    MemberPolicy::from_labels(&task.labels).is_ok_and(|policy| policy.may_fail)
}
