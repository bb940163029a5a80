//! The simulated executors.

use libactor::Pid;
use protocol::messages::{ExecutorCall, ExecutorCallKind};
use protocol::{
    CommandInfo, ContainerId, Source, StatusUpdate, TaskId, TaskInfo, TaskState, TaskStatus, Uuid,
};

use super::super::{ContainerEnd, Input, RequestId};
use super::{SimulatedContainer, Simulation};

impl SimulatedContainer {
    /// Whether a task may change to this state.
    fn accepts_state(&self, task_id: &TaskId, state: TaskState) -> bool {
        self.tasks.get(task_id).is_some_and(|before| state != TaskState::Unknown && before.may_become(state))
    }
}

impl Simulation {
    pub(super) fn tasks_delivered(&mut self, to: &Pid, tasks: Vec<TaskInfo>) {
        let is_receiver = |entry: &(&ContainerId, &mut SimulatedContainer)| {
            entry.1.pid == *to || entry.1.stream.as_ref() == Some(to)
        };
        let receiver = self.containers.iter_mut().find(is_receiver);
        let Some((container_id, container)) = receiver else {
            // The executor has exited while the agent waited for its disk.
            return assert!(
                !self.synchronous_disk,
                "seed {}: a task is delivered to a running executor",
                self.seed
            );
        };
        let container_id = container_id.clone();
        for task in tasks {
            let key = (container.framework_id.clone(), task.task_id.clone());
            let other_container =
                self.delivered_to.insert(key, container_id.clone()).filter(|other| *other != container_id);
            assert_eq!(other_container, None, "seed {}: a task is delivered to one executor only", self.seed);
            let previous = container.tasks.insert(task.task_id, TaskState::Staging);
            assert_eq!(previous, None, "a task is delivered once");
        }
    }

    pub(super) fn random_container(&mut self) -> Option<ContainerId> {
        let count = self.containers.len() as u64;
        let at = if count == 0 { return None } else { self.random.below(count) as usize };
        self.containers.keys().nth(at).cloned()
    }

    pub(super) fn call(&mut self, id: &ContainerId, call: ExecutorCallKind) {
        let container = &self.containers[id];
        let call = ExecutorCall {
            framework_id: container.framework_id.clone(),
            executor_id: container.executor_id.clone(),
            container_id: id.clone(),
            call,
        };
        self.feed(Input::Executor { from: container.pid.clone(), call });
    }

    /// Calls over HTTP. Returns whether the call was accepted.
    pub(super) fn call_http(
        &mut self,
        id: &ContainerId,
        stream: Option<Pid>,
        call: ExecutorCallKind,
    ) -> bool {
        let container = &self.containers[id];
        self.next_request += 1;
        let request_id = RequestId(self.next_request);
        let framework_id = container.framework_id.clone();
        let executor_id = container.executor_id.clone();
        self.feed(Input::HttpCall { request_id, framework_id, executor_id, stream, call });
        if self.http_response.is_none() {
            self.flush_disk();
        }
        let (responded, accepted) = self.http_response.take().expect("every call gets a response");
        assert_eq!(responded, request_id);
        accepted
    }

    pub(super) fn subscribe(&mut self, id: &ContainerId) {
        self.next_pid += 1;
        let stream = Pid::stream(&format!("s{}", self.next_pid), "10.0.0.9:5051".parse().unwrap());
        let container = self.containers.get_mut(id).unwrap();
        let framework_id = container.framework_id.clone();
        let update = |status: &TaskStatus| StatusUpdate {
            framework_id: framework_id.clone(),
            status: status.clone(),
            latest_state: status.state,
        };
        let updates = container.unacknowledged.iter().map(update).collect();
        let unreported = container.tasks.iter().filter(|(_, state)| **state == TaskState::Staging);
        let task = |id: &TaskId| {
            TaskInfo::command(id.clone(), "S".into(), Default::default(), CommandInfo::shell(""))
        };
        let tasks = unreported.map(|(id, _)| task(id)).collect();
        if !container.http {
            return self.call(id, ExecutorCallKind::Subscribe { tasks, updates });
        }
        let previous = container.stream.replace(stream.clone());
        if !self.call_http(id, Some(stream), ExecutorCallKind::Subscribe { tasks, updates }) {
            self.containers.get_mut(id).unwrap().stream = previous;
        }
    }

    /// Breaks the executor's connection. Some of the latest events are lost.
    pub(super) fn disconnect(&mut self, id: &ContainerId) {
        let loses_tasks = self.random.chance(300);
        let container = self.containers.get_mut(id).unwrap();
        if !container.http {
            let pid = container.pid.clone();
            return self.feed(Input::Exited { pid });
        }
        if loses_tasks {
            container.tasks.retain(|_, state| *state != TaskState::Staging);
        }
        if let Some(pid) = container.stream.take() {
            self.feed(Input::Exited { pid });
        }
    }

    pub(super) fn step_container(&mut self) {
        let Some(id) = self.random_container() else { return };
        if !self.containers[&id].launched {
            let fails = self.random.chance(200);
            let result = if fails { Err("simulated failure".into()) } else { Ok(1) };
            if fails {
                self.containers.remove(&id);
            } else {
                self.containers.get_mut(&id).unwrap().launched = true;
            }
            return self.feed(Input::ContainerLaunched { container_id: id, result });
        }
        match self.random.below(10) {
            0..3 => self.subscribe(&id),
            3..8 => self.update(&id),
            8 => self.disconnect(&id),
            _ => self.exit(&id),
        }
    }

    pub(super) fn exit(&mut self, id: &ContainerId) {
        self.containers.remove(id);
        self.feed(Input::ContainerExited { container_id: id.clone(), end: ContainerEnd::with_status(1) });
    }

    /// The agent acknowledges a status update to the executor.
    pub(super) fn update_acknowledged(&mut self, to: &Pid, task_id: &TaskId, uuid: Uuid) {
        let is_receiver = |container: &&mut SimulatedContainer| {
            container.pid == *to || container.stream.as_ref() == Some(to)
        };
        let Some(container) = self.containers.values_mut().find(is_receiver) else { return };
        let update = container.unacknowledged.iter().position(|status| status.uuid == Some(uuid));
        let Some(status) = update.map(|at| container.unacknowledged.remove(at)) else { return };
        if status.state.is_terminal() {
            let key = (container.framework_id.clone(), task_id.clone());
            if self.requested.contains(&key) {
                self.final_states.entry(key).or_insert(status.state);
            }
        }
    }

    pub(super) fn update(&mut self, id: &ContainerId) {
        use TaskState::*;
        // Terminal tasks are usually not reported again.
        let repeats_terminal = self.random.chance(50);
        let tasks = self.containers[id].tasks.iter();
        let tasks: Vec<TaskId> = tasks
            .filter(|(_, state)| repeats_terminal || !state.is_terminal())
            .map(|(id, _)| id.clone())
            .collect();
        let Some(task_id) = self.random.pick(&tasks) else { return };
        let state = [Starting, Running, Killing, Finished, Killed, Unknown][self.random.below(6) as usize];
        let mut status = TaskStatus::new(task_id.clone(), state, Source::Executor);
        // Updates over HTTP are rejected without a uuid.
        if !self.containers[id].http || self.random.chance(700) {
            status.uuid = Some(Uuid::from_random(self.random.next_u128()));
        }
        let terminated = self.containers[id].tasks[&task_id].is_terminal();
        let unacknowledged =
            self.containers[id].unacknowledged.iter().any(|status| status.task_id == task_id);
        if terminated && unacknowledged {
            return; // An executor does not contradict an update that the agent may not have received.
        }
        let container = self.containers.get_mut(id).unwrap();
        if container.accepts_state(&task_id, state) && !terminated && status.uuid.is_some() {
            container.tasks.insert(task_id, state);
            container.unacknowledged.push(status.clone());
        }
        // A few calls arrive by the wrong transport.
        if self.containers[id].http != self.random.chance(50) {
            let has_uuid = status.uuid.is_some();
            let accepted = self.call_http(id, None, ExecutorCallKind::Update(status));
            assert!(has_uuid || !accepted);
        } else {
            self.call(id, ExecutorCallKind::Update(status))
        }
    }
}
