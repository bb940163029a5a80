//! Launching tasks and task groups: finds or launches their executor, then delivers the tasks or queues them.
//!
//! A task group is atomic: if one of its tasks cannot run here, none is launched.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use access::launch::authorize_owner;
use access::{AccessPolicy, Level, Subject};
use libactor::Time;
use protocol::container::image_name;
use protocol::messages::AgentCall;
use protocol::pod::users_of_checks;
use protocol::validate;
use protocol::volumes::BorrowedVolume;
use protocol::{
    ContainerId, ExecutorInfo, FrameworkId, FrameworkInfo, Owner, Reason, Resources, Source, StatusUpdate,
    Task, TaskId, TaskInfo, TaskSpec, TaskState, TaskStatus, UnixTime, Uuid,
};

use crate::core::checkpoint::ExecutorRecord;
use crate::core::executors::command_executor_info;
use crate::core::limits::MAX_TASKS;
use crate::core::parts::{Executor, ExecutorState, Framework, ResourceSum};
use crate::core::state::Agent;
use crate::core::termination::{NEVER_STARTED_STATUS, TaskRejection, TaskTermination, dropped_state_for};
use crate::core::{ContainerSpec, Output};

impl Agent {
    /// Runs a task, or a task group.
    pub(in crate::core) fn run_tasks(
        &mut self,
        now: Time,
        framework: FrameworkInfo,
        mut work: TaskSpec,
        launch_executor: bool,
        out: &mut Vec<Output>,
    ) {
        self.apply_docker_stop_timeout(&mut work);
        for task in work.containers_mut() {
            task.execution.is_plain_batch &= framework.is_built_in();
        }
        let Some((framework_id, first)) = framework.id.clone().zip(work.containers().first()) else {
            tracing::warn!("launch ignored: the framework has no id, or the task group is empty");
            return;
        };
        let removed = self.frameworks().get(&framework_id).is_some_and(|framework| framework.removed);
        if self.id.is_none() || self.shutdown.is_some() || removed {
            tracing::warn!(task_id = %first.task_id, "launch ignored: the agent is not registered or shutting down, or the framework is removed");
            return;
        }
        let new_tasks: Vec<&TaskInfo> =
            work.containers().iter().filter(|task| !self.knows_task(&framework_id, &task.task_id)).collect();
        if new_tasks.is_empty() {
            tracing::warn!(task_id = %first.task_id, "launch ignored: the task exists already");
            return;
        }
        let executor = first.executor.clone().filter(|_| launch_executor);
        if self.frameworks().values().map(|framework| framework.tasks.len()).sum::<usize>() + new_tasks.len()
            > MAX_TASKS
        {
            for task in new_tasks {
                self.reject_at_capacity(now, &framework, &framework_id, task, out);
            }
            return self.report_executor_not_launched(&framework_id, executor, out);
        }
        if let Err(rejection) =
            self.check_launch(&framework, &framework_id, &work, new_tasks.len(), launch_executor)
        {
            let new_tasks = new_tasks.into_iter().cloned().collect();
            self.reject_tasks(now, framework, &framework_id, new_tasks, rejection, out);
            return self.report_executor_not_launched(&framework_id, executor, out);
        }
        let executor_id = first.executor_id();
        let framework = self.ensure_framework(framework, &framework_id);
        for task in work.containers() {
            let record = Task::new(framework_id.clone(), task, TaskState::Staging);
            framework.insert_task(record);
        }
        self.persist_tasks(&framework_id, &work);
        // A suspended drain has not killed these tasks.
        self.drain.end(&mut self.checkpoint);
        let existing = self.workloads.executor(&framework_id, &executor_id);
        match existing.map(|executor| executor.container_id.clone()) {
            Some(container_id) => self.deliver(now, &container_id, work, out),
            None => self.launch_executor_for(&framework_id, work, out),
        }
    }

    /// Extends the default grace period of a command task of type DOCKER.
    fn apply_docker_stop_timeout(&self, work: &mut TaskSpec) {
        let [task] = work.containers_mut() else { return };
        let policy = task.kill_policy.unwrap_or_default();
        let timeout = self.config.docker_stop_timeout;
        if policy.grace_period.is_none()
            && timeout > policy.grace()
            && task.executor.is_none()
            && task.details().container.is_some_and(|container| container.docker.is_some())
        {
            task.kill_policy.get_or_insert_default().grace_period = Some(timeout);
        }
    }

    /// Sends tasks to an existing executor, or queues them if it is not connected.
    fn deliver(&mut self, now: Time, container_id: &ContainerId, work: TaskSpec, out: &mut Vec<Output>) {
        self.update_container_resources(container_id, out);
        let Some(executor) = self.workloads.executor_mut(container_id) else { return };
        match executor.state.pid().cloned() {
            Some(to) => {
                self.lease.launch(now, &to, work.clone(), self.config.switch_user, out);
                executor.delivered.push_back(work);
            }
            None => executor.queued.push_back(work),
        }
    }

    /// Whether the agent has this task, or an unacknowledged update of it.
    pub(in crate::core) fn knows_task(&self, framework_id: &FrameworkId, task_id: &TaskId) -> bool {
        self.workloads.task(framework_id, task_id).is_some()
            || self.update_streams.get(framework_id, task_id).is_some()
    }

    /// Checks whether tasks can run on this agent. `new_tasks` is the number of tasks that the agent does not have yet.
    fn check_launch(
        &self,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        work: &TaskSpec,
        new_tasks: usize,
        launch_executor: bool,
    ) -> Result<(), TaskRejection> {
        validate_tasks(framework_id, work, new_tasks)?;
        work.containers().iter().try_for_each(check_users_of_checks)?;
        self.authorize_tasks(framework, work)?;
        self.check_borrowed_volumes(work)?;
        if self.drain.is_active() {
            let message = "the agent is draining and accepts no new tasks".to_owned();
            let state = dropped_state_for(framework);
            return Err(TaskRejection { state, reason: Reason::AgentDraining, message });
        }
        if let Some(condition) = self.conditions.all().find(|condition| condition.kind.blocks_tasks()) {
            let message = format!("the agent is unhealthy: {}", condition.reason);
            let state = dropped_state_for(framework);
            return Err(TaskRejection { state, reason: Reason::InvalidOffers, message });
        }
        let first = &work.containers()[0];
        let executor_id = first.executor_id();
        check_mounts(self.workloads.executor(framework_id, &executor_id), work)?;
        match self.workloads.executor(framework_id, &executor_id) {
            Some(Executor { state: ExecutorState::Terminating(_), .. }) => {
                let message = "the executor is terminating".to_string();
                let state = dropped_state_for(framework);
                Err(TaskRejection { state, reason: Reason::ExecutorTerminated, message })
            }
            Some(executor) if executor.command_executor != first.executor.is_none() => {
                let message =
                    format!("the executor id '{executor_id}' is in use by the executor of another task");
                Err(TaskRejection { state: TaskState::Error, reason: Reason::TaskInvalid, message })
            }
            Some(executor) if needs_other_volumes(executor, work) => {
                let message = "persistent volumes are mounted when an executor starts, and it is running: launch the task with \
                               another executor"
                    .to_owned();
                Err(TaskRejection { state: TaskState::Error, reason: Reason::TaskInvalid, message })
            }
            None if !launch_executor => {
                let message = "the executor that the task was launched on has terminated".to_string();
                let state = dropped_state_for(framework);
                Err(TaskRejection { state, reason: Reason::ExecutorTerminated, message })
            }
            known => self.check_fits(framework, work, known.is_none()),
        }
    }

    /// Checks that the volumes which tasks borrow exist. The master has authorized their use.
    fn check_borrowed_volumes(&self, work: &TaskSpec) -> Result<(), TaskRejection> {
        let invalid =
            |message| TaskRejection { state: TaskState::Error, reason: Reason::TaskInvalid, message };
        for task in work.containers() {
            BorrowedVolume::resolve(task, self.latest_total()).map_err(|error| invalid(error.0))?;
        }
        Ok(())
    }

    /// Checks the tasks with the ACLs of this agent, for their submitters. The master has applied the policy of the cluster.
    fn authorize_tasks(&self, framework: &FrameworkInfo, work: &TaskSpec) -> Result<(), TaskRejection> {
        if self.config.acls.is_open() {
            return Ok(());
        }
        let policy =
            AccessPolicy { local_acls: self.config.acls.clone(), ..AccessPolicy::mesos(Default::default()) };
        // Masters of Apache Mesos accept any labels.
        let trusts_labels = self.master().is_some_and(|master| !master.is_libprocess());
        let checked = work.containers().iter().try_for_each(|task| {
            let owner = Owner::of(&task.labels, framework);
            let principal = if trusts_labels { &owner.submitter } else { &framework.principal };
            let subject = Subject { level: Some(Level::Framework), principal: principal.clone() };
            // Only the master can recognize the administrators who may request this.
            let mut task = task.clone();
            task.needs.uses_any_port = false;
            authorize_owner(&policy, &subject, &owner.team, &framework.user, None, &task)
        });
        let reason = if work.is_group() { Reason::TaskGroupUnauthorized } else { Reason::TaskUnauthorized };
        checked.map_err(|message| TaskRejection { state: TaskState::Error, reason, message: message.0 })
    }

    /// Records rejected tasks with a terminal update, until the framework has acknowledged it.
    fn reject_tasks(
        &mut self,
        now: Time,
        framework: FrameworkInfo,
        framework_id: &FrameworkId,
        tasks: Vec<TaskInfo>,
        rejection: TaskRejection,
        out: &mut Vec<Output>,
    ) {
        let framework = self.ensure_framework(framework, framework_id);
        for task in &tasks {
            let record = Task::new(framework_id.clone(), task, TaskState::Staging);
            framework.insert_task(record);
        }
        for task in &tasks {
            self.persist_task(framework_id, &task.task_id);
        }
        for task_id in tasks.iter().map(|task| &task.task_id).collect::<BTreeSet<_>>() {
            let termination = TaskTermination::new(rejection.state, rejection.reason, &rejection.message);
            self.report_termination(now, framework_id, task_id, termination, out);
        }
    }

    /// Rejects a task because the agent is at its limit. Records nothing: a single update without a uuid is sent, which
    /// needs no acknowledgement.
    fn reject_at_capacity(
        &mut self,
        now: Time,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        task: &TaskInfo,
        out: &mut Vec<Output>,
    ) {
        let state = dropped_state_for(framework);
        let message = format!("the agent has reached its limit of {MAX_TASKS} tasks");
        let mut status = TaskStatus::new(task.task_id.clone(), state, Source::Agent)
            .because(Reason::ContainerLaunchFailed, message);
        status.agent_id = self.id.clone();
        status.timestamp = Some(UnixTime(now.as_nanos()));
        self.count_terminal_state(state);
        let update = StatusUpdate { framework_id: framework_id.clone(), status, latest_state: state };
        self.registration.send(AgentCall::Update(update), out);
    }

    /// Reports the exit of a custom executor that was not launched because its task was rejected: the master has
    /// counted the executor since it sent the task.
    fn report_executor_not_launched(
        &mut self,
        framework_id: &FrameworkId,
        requested: Option<ExecutorInfo>,
        out: &mut Vec<Output>,
    ) {
        let Some(requested) = requested else { return };
        let existing = self.workloads.executor(framework_id, &requested.executor_id);
        if existing.is_none_or(|existing| existing.command_executor) {
            self.registration.report_executor_exit(
                framework_id,
                &requested.executor_id,
                NEVER_STARTED_STATUS,
                out,
            );
        }
    }

    fn ensure_framework(&mut self, info: FrameworkInfo, framework_id: &FrameworkId) -> &mut Framework {
        if !self.frameworks().contains_key(framework_id) {
            self.workloads.add_framework(framework_id, info.clone());
            self.persist_framework(framework_id);
        }
        self.update_framework_info(framework_id, info);
        self.workloads.framework_mut(framework_id).expect("the framework was inserted above")
    }

    /// Launches the executor that these tasks need.
    fn launch_executor_for(&mut self, framework_id: &FrameworkId, work: TaskSpec, out: &mut Vec<Output>) {
        let first = &work.containers()[0];
        let command_executor = first.executor.is_none();
        let info = match &first.executor {
            Some(executor) => executor.clone(),
            None => command_executor_info(framework_id, first),
        };
        let run =
            ExecutorLaunch { info, command_executor, queued: VecDeque::from([work]), relaunched: false };
        self.launch_executor(framework_id, run, out);
    }

    /// Launches an executor for queued tasks.
    pub(in crate::core) fn launch_executor(
        &mut self,
        framework_id: &FrameworkId,
        run: ExecutorLaunch,
        out: &mut Vec<Output>,
    ) {
        let container_id = ContainerId::from(Uuid::from_random(self.random.next_u128()).to_string());
        let ExecutorLaunch { mut info, command_executor, queued, relaunched } = run;
        let executor_id = info.executor_id.clone();
        let live: ResourceSum =
            queued.iter().flat_map(TaskSpec::containers).map(|task| &task.resources).collect();
        let mut spec = self.container_spec(framework_id, &info, &queued, &container_id);
        // Only the environment and the volumes of the container have them, unless downloads may need credentials.
        if spec.executor.command.uris.is_empty() {
            spec.executor.remove_secret_values();
        }
        info.remove_secret_values();
        // An array can launch hundreds of plain batch tasks in a second.
        if queued.iter().flat_map(TaskSpec::containers).any(|task| task.execution.is_plain_batch) {
            tracing::debug!(%executor_id, %framework_id, %container_id, "launching executor");
        } else {
            tracing::info!(%executor_id, %framework_id, %container_id, "launching executor");
        }
        let resources = self.with_grown_volumes(spec.resources.clone());
        let volumes = spec.resources.filtered(|one| one.volume().is_some());
        let borrowed = volumes.clone() - live.total().clone() - info.resources.clone();
        let record = ExecutorRecord {
            framework_id: framework_id.clone(),
            info,
            command_executor,
            container_id: container_id.clone(),
            sandbox: spec.sandbox.clone(),
            subscribed: false,
            relaunched,
            agent_address: self.config.pid.address(),
            volumes,
            borrowed,
        };
        let empty = Executor::new(record, Duration::ZERO);
        let executor =
            Executor { queued, task_resources: live, container_resources: resources.clone(), ..empty };
        self.workloads.add_executor(framework_id, executor);
        self.persist_executor(&container_id);
        self.volume_changes.launch_container(ContainerSpec { resources, ..spec }, out);
    }
}

/// Whether tasks use persistent volumes that the container of their executor does not have.
fn needs_other_volumes(executor: &Executor, work: &TaskSpec) -> bool {
    let resources = work.containers().iter().flat_map(|task| &task.resources);
    let mut volumes = resources.filter(|one| one.volume().is_some());
    let mut borrowed = work.containers().iter().flat_map(|task| &task.needs.borrowed_volumes);
    volumes.any(|volume| !executor.volumes.contains(&Resources::from_iter([volume.clone()])))
        || borrowed.any(|volume| executor.volumes.find_volume(&volume.role, &volume.id).is_none())
}

/// Rejects a task of a pod if a check in its image names another user than its command does.
fn check_users_of_checks(task: &TaskInfo) -> Result<(), TaskRejection> {
    let is_member = task.executor.as_ref().is_some_and(|executor| executor.is_default());
    let own = task.command.as_ref().and_then(|command| command.user.as_deref());
    let has_image = || task.details().container.is_some_and(|info| image_name(&info).is_some());
    if is_member && users_of_checks(task).any(|named| Some(named.as_str()) != own) && has_image() {
        let message = format!(
            "Task '{}' is invalid: a check in an image runs as the user of its task; leave its 'user' out",
            task.task_id
        );
        return Err(TaskRejection { state: TaskState::Error, reason: Reason::TaskGroupInvalid, message });
    }
    Ok(())
}

/// Checks that all users of a persistent volume in one container request the same mount, because there is only one.
fn check_mounts(running: Option<&Executor>, work: &TaskSpec) -> Result<(), TaskRejection> {
    let running = running.filter(|executor| !matches!(executor.state, ExecutorState::Terminating(_)));
    let requested = work.containers()[0].executor.iter().map(|executor| &executor.resources);
    let users = work.containers().iter().map(|task| &task.resources).chain(requested);
    let mut mounts = BTreeMap::new();
    for resource in users.chain(running.map(|executor| &executor.volumes)).flatten() {
        let Some(volume) = resource.volume() else { continue };
        let mount = (&volume.container_path, volume.read_only);
        if *mounts.entry((resource.role_name(), &volume.id)).or_insert(mount) != mount {
            let message = format!(
                "an executor and its tasks must use the persistent volume '{}' with the same path and mode",
                volume.id
            );
            return Err(TaskRejection { state: TaskState::Error, reason: Reason::TaskInvalid, message });
        }
    }
    Ok(())
}

/// An executor to be launched.
#[derive(Debug)]
pub(in crate::core) struct ExecutorLaunch {
    pub(in crate::core) info: ExecutorInfo,
    pub(in crate::core) command_executor: bool,
    pub(in crate::core) queued: VecDeque<TaskSpec>,
    pub(in crate::core) relaunched: bool,
}

/// Validates tasks, each by itself and all together.
fn validate_tasks(
    framework_id: &FrameworkId,
    work: &TaskSpec,
    new_tasks: usize,
) -> Result<(), TaskRejection> {
    let reason = if work.is_group() { Reason::TaskGroupInvalid } else { Reason::TaskInvalid };
    let invalid = |message: String| TaskRejection { state: TaskState::Error, reason, message };
    validate::framework_id(framework_id).map_err(|problem| invalid(problem.to_string()))?;
    for task in work.containers() {
        validate::task(task).map_err(|problem| {
            if work.is_group() {
                invalid(format!("Task '{}' is invalid: {problem}", task.task_id))
            } else {
                invalid(problem.to_string())
            }
        })?;
        task.check_secret_values().map_err(|missing| invalid(missing.to_string()))?;
    }
    work.check_executor().map_err(|problem| invalid(problem.0))?;
    if work.is_group() {
        let tasks = work.containers();
        let ids: BTreeSet<_> = tasks.iter().map(|task| &task.task_id).collect();
        if ids.len() < tasks.len() || new_tasks < tasks.len() {
            return Err(invalid("a task of the group appears twice, or exists on the agent already".into()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use libactor::detect::Leader;
    use libactor::{Machine, Pid};
    use protocol::messages::AgentEvent;
    use protocol::{AgentInfo, CommandInfo};

    use super::*;
    use crate::core::{AgentConfig, Input};

    #[test]
    fn tasks_beyond_the_limit_are_rejected_and_not_recorded() {
        let pid: Pid = "slave(1)@10.0.0.9:5051".parse().unwrap();
        let master: Pid = "master@10.0.0.1:5050".parse().unwrap();
        let info = AgentInfo {
            domain: None,
            hostname: "host".into(),
            port: 5051,
            resources: "cpus:4".parse().unwrap(),
            attributes: Default::default(),
            id: None,
        };
        let mut agent = Agent::new_recovered(AgentConfig::new(pid, info, ""), 1);
        let feed = |agent: &mut Agent, event| {
            let mut out = Vec::new();
            agent.handle(Time::default(), Input::Master { from: master.clone(), event }, &mut out);
            out
        };
        agent.handle(
            Time::default(),
            Input::MasterDetected { master: Some(Leader { pid: master.clone(), epoch: 1 }) },
            &mut Vec::new(),
        );
        feed(&mut agent, AgentEvent::Registered { agent_id: "S0".into(), ping_timeout: Default::default() });
        agent.handle(Time::default(), Input::Checkpointed { number: 1 }, &mut Vec::new());
        let framework = FrameworkInfo { id: Some("F".into()), ..FrameworkInfo::new("f") };
        let task = |id: &str| {
            let executor = ExecutorInfo::new("E", CommandInfo::shell("true"));
            TaskInfo::with_executor(id, "S0".into(), "cpus:1".parse().unwrap(), executor)
        };
        let known = Task::new("F".into(), &task("t"), TaskState::Running);
        let tasks = (0..MAX_TASKS).map(|number| (TaskId::from(format!("t{number}")), known.clone()));
        agent.ensure_framework(framework.clone(), &"F".into()).tasks = tasks.collect();
        let out = feed(
            &mut agent,
            AgentEvent::RunTask { framework, task: task("one more").into(), launch_executor: true },
        );
        let [
            Output::ToMaster { call: AgentCall::Update(update), .. },
            Output::ToMaster { call: AgentCall::ExecutorExited { .. }, .. },
        ] = out.as_slice()
        else {
            panic!("expected an update and the executor's exit: {out:?}")
        };
        assert_eq!((update.status.state, update.status.uuid), (TaskState::Lost, None));
        assert_eq!(agent.frameworks()[&FrameworkId::from("F")].tasks.len(), MAX_TASKS);
        assert!(agent.update_streams.all().is_empty() && agent.workloads.containers().is_empty());
    }

    /// Returns a group of one task that borrows a volume.
    fn borrower(task_id: &str, resources: &str, volume_id: &str) -> TaskSpec {
        let mut task =
            TaskInfo::command(task_id, "S0".into(), resources.parse().unwrap(), CommandInfo::shell("true"));
        task.executor = Some(ExecutorInfo::default_executor("E", "cpus:1".parse().unwrap()));
        task.needs.borrowed_volumes.push(BorrowedVolume {
            role: "db".into(),
            id: volume_id.to_owned(),
            container_path: "lent".to_owned(),
            read_only: true,
            is_guest: false,
        });
        TaskSpec::group(vec![task])
    }

    /// Returns an agent with a pod whose task has the shared volume `own`, and borrows the volume `lent`.
    fn agent_with_pod() -> Agent {
        let own = "disk(db)[own:own]<SHARED>:10";
        let info = AgentInfo {
            domain: None,
            hostname: "host".into(),
            port: 5051,
            resources: format!("cpus:4;{own};disk(db)[lent:p]:10").parse().unwrap(),
            attributes: Default::default(),
            id: None,
        };
        let mut agent =
            Agent::new_recovered(AgentConfig::new("slave(1)@10.0.0.9:5051".parse().unwrap(), info, ""), 1);
        agent.id = Some("S0".into());
        let work = borrower("t", own, "lent");
        let record = Task::new("F".into(), &work.containers()[0], TaskState::Staging);
        agent.ensure_framework(FrameworkInfo::new("f"), &"F".into()).insert_task(record);
        agent.launch_executor_for(&"F".into(), work, &mut Vec::new());
        agent
    }

    #[test]
    fn only_the_executor_of_a_pod_can_report_a_cause() {
        let cause = Some(protocol::task::StatusCause::GpuFailure);
        for is_pod in [true, false] {
            let mut agent = agent_with_pod();
            let container_id = agent.workloads.containers().keys().next().unwrap().clone();
            let executor = agent.workloads.executor_mut(&container_id).unwrap();
            executor.queued.clear();
            if !is_pod {
                executor.info = ExecutorInfo::new("E", CommandInfo::shell("true"));
            }
            let status =
                TaskStatus { cause, ..TaskStatus::new("t".into(), TaskState::Failed, Source::Executor) };
            agent.handle_status_update(Time::default(), &container_id, status, &mut Vec::new());
            let task = agent.workloads.task(&"F".into(), &"t".into()).unwrap();
            assert_eq!(task.statuses[0].cause, cause.filter(|_| is_pod));
        }
    }

    #[test]
    fn failed_launch_has_the_fault_that_the_containerizer_has_reported() {
        use protocol::conditions::LaunchFault::{Overdue, UnknownUser};
        for (observed, is_nested) in [(None, true), (Some(UnknownUser), true), (Some(UnknownUser), false)] {
            let mut agent = agent_with_pod();
            let now = Time::default();
            let out = &mut Vec::new();
            let container_id = agent.workloads.containers().keys().next().unwrap().clone();
            if let Some(fault) = observed {
                agent.container_reported(
                    now,
                    &container_id,
                    agent_base::plan::ContainerReport::Fault(fault),
                    out,
                );
            }
            if is_nested {
                agent.workloads.executor_mut(&container_id).unwrap().queued.clear();
                let mut status = TaskStatus::new("t".into(), TaskState::Failed, Source::Executor);
                status.reason = Some(Reason::ContainerLaunchFailed);
                status.launch_fault = Some(Overdue);
                agent.handle_status_update(now, &container_id, status, out);
            } else {
                agent.container_launched(now, &container_id, Err("no user".into()), out);
            }
            let task = agent.workloads.task(&"F".into(), &"t".into()).unwrap();
            assert_eq!(task.statuses[0].launch_fault, observed);
        }
    }

    #[test]
    fn later_group_can_borrow_only_the_volumes_of_its_pod() {
        let agent = agent_with_pod();
        let executor = agent.workloads.executor(&"F".into(), &"E".into()).unwrap();
        assert!(!needs_other_volumes(executor, &borrower("u", "cpus:1", "lent")));
        assert!(needs_other_volumes(executor, &borrower("u", "cpus:1", "other")));
    }

    #[test]
    fn pod_retains_borrowed_volumes_but_not_the_shared_ones_of_ended_tasks() {
        let mut agent = agent_with_pod();
        let container_id = agent.workloads.containers().keys().next().unwrap().clone();
        agent.workloads.executor_mut(&container_id).unwrap().os_pid = Some(7);
        agent.workloads.framework_mut(&"F".into()).unwrap().set_task_state(&"t".into(), TaskState::Finished);
        agent.update_container_resources(&container_id, &mut Vec::new());
        let resources = &agent.workloads.executor_mut(&container_id).unwrap().container_resources;
        let volumes = resources.iter().filter_map(|one| Some(one.volume()?.id.as_str()));
        assert_eq!(Vec::from_iter(volumes), ["lent"]);
    }
}
