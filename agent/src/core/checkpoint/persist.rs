//! Writes the machine's state to the [records](super).
//!
//! Everything about a framework that checkpoints is recorded, nothing about others: their executors end with the agent.

use protocol::{ContainerId, FrameworkId, TaskId, TaskSpec, TaskState, TaskStatus};

use crate::core::checkpoint::{AgentRecord, ExecutorRecord, Record, RecordKey, TaskRecord, UpdateRecord};
use crate::core::state::Agent;
use crate::core::status_updates::UpdateStream;

impl Agent {
    /// Whether this framework is on the agent and checkpoints.
    pub(in crate::core) fn is_checkpointing(&self, framework_id: &FrameworkId) -> bool {
        self.frameworks.get(framework_id).is_some_and(|framework| framework.info.checkpoint)
    }

    /// Records the agent: its id, its resources, and the host's boot id.
    pub(in crate::core) fn persist_agent(&mut self) {
        if let Some(id) = self.id.clone() {
            let info = protocol::AgentInfo { id: Some(id), ..self.config.info.clone() };
            let boot_id = self.config.boot_id.clone();
            let containers = self.config.containers.clone();
            self.checkpoint.put(Record::Agent(AgentRecord { info, boot_id, containers }));
        }
    }

    pub(in crate::core) fn persist_drain(&mut self) {
        match self.drain {
            Some(drain) => self.checkpoint.put(Record::Drain(drain)),
            None => self.checkpoint.remove(RecordKey::Drain),
        }
    }

    pub(in crate::core) fn persist_framework(&mut self, framework_id: &FrameworkId) {
        if let Some(framework) = self.frameworks.get(framework_id)
            && framework.info.checkpoint
        {
            self.checkpoint.put(Record::Framework(framework.info.clone()));
        }
    }

    pub(in crate::core) fn persist_executor(&mut self, container_id: &ContainerId) {
        let Some((framework_id, executor_id)) = self.containers.get(container_id) else { return };
        let framework = &self.frameworks[framework_id];
        if !framework.info.checkpoint {
            return;
        }
        let executor = &framework.executors[executor_id];
        self.checkpoint.put(Record::Executor(ExecutorRecord {
            framework_id: framework_id.clone(),
            info: executor.info.clone(),
            command_executor: executor.command_executor,
            container_id: executor.container_id.clone(),
            sandbox: executor.sandbox.clone(),
            subscribed: executor.subscribed,
            relaunched: executor.relaunched,
            agent_address: executor.agent_address,
            volumes: executor.volumes.clone(),
            borrowed: executor.borrowed.clone(),
        }));
    }

    /// Records new tasks with all that is needed to deliver them to their executor, also after a restart. The values of secrets
    /// are not recorded: if a restart interrupts the launch of a task that has some, the task fails.
    pub(in crate::core) fn persist_tasks(&mut self, framework_id: &FrameworkId, work: &TaskSpec) {
        if !self.is_checkpointing(framework_id) {
            return;
        }
        let is_group = work.is_group();
        for (position, info) in (0..).zip(work.containers()) {
            let task = self.frameworks[framework_id].tasks[&info.task_id].clone();
            let group_position = is_group.then_some(position);
            let order = self.next_task_order;
            let mut info = info.clone();
            info.remove_secret_values();
            self.checkpoint.put(Record::Task(TaskRecord { task, info: Some(info), group_position, order }));
        }
        self.next_task_order += 1;
        self.witness_work();
    }

    /// Records a task that need not be delivered any more.
    pub(in crate::core) fn persist_task(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        let Some(framework) = self.frameworks.get(framework_id) else { return };
        if let (true, Some(task)) = (framework.info.checkpoint, framework.tasks.get(task_id)) {
            let task = task.clone();
            self.checkpoint.put(Record::Task(TaskRecord {
                task,
                info: None,
                group_position: None,
                order: 0,
            }));
        }
    }

    /// Records the state of all reported tasks of a framework whose updates are no longer recorded.
    pub(in crate::core) fn persist_task_states(&mut self, framework_id: &FrameworkId) {
        let Some(framework) = self.frameworks.get(framework_id) else { return };
        let reported = framework.tasks.values().filter(|task| task.state != TaskState::Staging);
        for task_id in reported.map(|task| task.task_id.clone()).collect::<Vec<_>>() {
            self.persist_task(framework_id, &task_id);
        }
    }

    pub(in crate::core) fn persist_update(
        &mut self,
        framework_id: &FrameworkId,
        number: u64,
        status: TaskStatus,
    ) {
        let framework_id = framework_id.clone();
        self.checkpoint.put(Record::Update(UpdateRecord {
            framework_id,
            number,
            status,
            acknowledged: false,
        }));
    }

    /// Records that an update is acknowledged. It is kept to recognize repetitions.
    pub(in crate::core) fn persist_acknowledged_update(
        &mut self,
        framework_id: &FrameworkId,
        number: u64,
        status: TaskStatus,
    ) {
        let framework_id = framework_id.clone();
        let status = TaskStatus { data: Default::default(), ..status };
        self.checkpoint.put(Record::Update(UpdateRecord {
            framework_id,
            number,
            status,
            acknowledged: true,
        }));
    }

    pub(in crate::core) fn remove_stream(&mut self, framework_id: &FrameworkId, task_id: &TaskId) {
        let stream = self.update_streams.remove(&(framework_id.clone(), task_id.clone()));
        for key in stream.iter().flat_map(|stream| update_keys(framework_id, task_id, stream)) {
            self.checkpoint.remove(key);
        }
    }

    /// Removes all records but those of reservations and volumes: the next process starts as a new agent.
    pub(in crate::core) fn remove_all_records(&mut self) {
        for key in self.persisted_keys().into_iter().filter(|key| *key != RecordKey::Resources) {
            self.checkpoint.remove(key);
        }
        self.forget_operations();
    }

    /// Keys of all records that should exist for the current state.
    pub(in crate::core) fn persisted_keys(&self) -> Vec<RecordKey> {
        let mut keys: Vec<RecordKey> = Vec::new();
        keys.extend(self.id.is_some().then_some(RecordKey::Agent));
        keys.extend(self.drain.is_some().then_some(RecordKey::Drain));
        keys.extend(self.operation_keys());
        keys.extend(self.witness.keys());
        for (framework_id, framework) in
            self.frameworks.iter().filter(|(_, framework)| framework.info.checkpoint)
        {
            let id = || framework_id.clone();
            keys.push(RecordKey::Framework(id()));
            keys.extend(
                framework.executors.keys().map(|executor_id| RecordKey::Executor(id(), executor_id.clone())),
            );
            keys.extend(framework.tasks.keys().map(|task_id| RecordKey::Task(id(), task_id.clone())));
        }
        let streams = self.update_streams.iter();
        keys.extend(streams.flat_map(|((framework_id, task_id), stream)| {
            update_keys(framework_id, task_id, stream).collect::<Vec<_>>()
        }));
        keys
    }
}

fn update_keys<'a>(
    framework_id: &'a FrameworkId,
    task_id: &'a TaskId,
    stream: &'a UpdateStream,
) -> impl Iterator<Item = RecordKey> + 'a {
    let numbers = stream.checkpointed.then(|| stream.persisted_numbers()).into_iter().flatten();
    numbers.map(|number| RecordKey::Update(framework_id.clone(), task_id.clone(), number))
}
