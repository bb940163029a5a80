//! The tasks that simulated frameworks launch.

use protocol::resources::Scalar;
use protocol::{
    AgentId, CommandInfo, ExecutorInfo, Offer, Operation, Resource, Resources, TaskId, TaskInfo, TaskState,
};

use super::framework::{FrameworkHost, LaunchedTask};

impl FrameworkHost {
    /// Creates some tasks that fit into the offers of one agent. A few tasks are too large and must be
    /// rejected.
    pub(super) fn make_tasks(&mut self, offers: &[Offer]) -> Vec<TaskInfo> {
        let mut rest: Resources = offers.iter().map(|offer| &offer.resources).sum();
        let agent_id = &offers[0].agent_id;
        let mut tasks = Vec::new();
        for _ in 0..=self.random.below(3) {
            let mut resources = Resources::from(scalar("cpus", 100 + 100 * self.random.below(15)));
            resources += &Resources::from(scalar("mem", 1000 * (32 + self.random.below(500))));
            let invalid = self.random.chance(30);
            if invalid {
                resources = rest.clone() + Resources::from(scalar("cpus", 1000));
            }
            let custom_executor = self.random.chance(400);
            let overhead = if custom_executor { executor_resources() } else { Resources::new() };
            if !invalid {
                // The task names reserved resources where it uses them. Its executor uses none, because the
                // descriptions of an executor must be equal.
                let found = (rest.clone() - overhead.clone()).find(&resources, &offers[0].role);
                let Some(found) = found.filter(|_| rest.contains(&overhead)) else { break };
                resources = found;
                rest -= &(resources.clone() + overhead);
            }
            tasks.push(self.make_task(agent_id, resources, custom_executor));
        }
        tasks
    }

    /// Creates tasks that use up some offers, except for a rest that is too small for an offer.
    pub(super) fn use_completely(&mut self, offers: &[Offer], seconds: u64) -> Operation {
        let resources: Resources = offers.iter().map(|offer| &offer.resources).sum();
        let resources = resources.filtered(|resource| matches!(&*resource.name, "cpus" | "mem"));
        let task = self.make_task(&offers[0].agent_id, resources, false);
        let command = Some(CommandInfo::shell(format!("sleep {seconds}")));
        Operation::Launch { tasks: vec![TaskInfo { command, ..task }] }
    }

    /// Creates a task group. All its tasks start together, or all are rejected.
    pub(super) fn make_group(&mut self, offers: &[Offer]) -> Operation {
        let executor_id = format!("{}-g{}", self.setup.info.name, self.random.below(2));
        let mut executor = ExecutorInfo::new(executor_id, CommandInfo::shell("./executor"));
        executor.resources = executor_resources() + Resources::from(scalar("disk", 10_000));
        let cpus = if self.random.chance(100) { 9_000 } else { 100 * (1 + self.random.below(5)) };
        let resources = Resources::from(scalar("cpus", cpus)) + Resources::from(scalar("mem", 32_000));
        let mut tasks = Vec::new();
        for _ in 0..=self.random.below(3) {
            let task = self.make_task(&offers[0].agent_id, resources.clone(), false);
            tasks.push(TaskInfo { command: None, ..task });
        }
        Operation::LaunchGroup { executor, tasks }
    }

    pub(super) fn make_task(
        &mut self,
        agent_id: &AgentId,
        resources: Resources,
        custom_executor: bool,
    ) -> TaskInfo {
        let mut store = self.setup.store.borrow_mut();
        let task_id = TaskId::from(format!("{}-{}", self.setup.info.name, store.next_task));
        store.next_task += 1;
        let framework_id =
            self.session.framework().id.clone().expect("a framework with offers must have an ID");
        store.tasks.insert(
            task_id.clone(),
            LaunchedTask {
                agent_id: agent_id.clone(),
                framework_id,
                state: TaskState::Staging,
                reported_states: Default::default(),
            },
        );
        let agent_id = agent_id.clone();
        if custom_executor {
            // Choose from a few IDs, so that tasks share executors and executor IDs are reused.
            let executor_id = format!("{}-x{}", self.setup.info.name, self.random.below(3));
            let mut executor = ExecutorInfo::new(executor_id, CommandInfo::shell("./executor"));
            executor.resources = executor_resources();
            TaskInfo::with_executor(task_id, agent_id, resources, executor)
        } else {
            TaskInfo::command(task_id, agent_id, resources, CommandInfo::shell("true"))
        }
    }
}

fn scalar(name: &str, millis: u64) -> Resource {
    Resource::scalar(name, Scalar::from_millis(millis))
}

fn executor_resources() -> Resources {
    Resources::from(scalar("cpus", 100)) + Resources::from(scalar("mem", 32_000))
}
