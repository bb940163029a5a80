//! A framework with a custom executor. Both are actors, and they exchange typed messages.
//!
//! ```text
//! cargo run -p meseta-examples --bin custom_executor -- --master=127.0.0.1:5050
//! ```
//!
//! The executor is this program with the argument `executor`, so agents must find it at the same path.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::error::Error;

use executor::ExecutorDriver;
use executor::events::{KillTask, Shutdown};
use libactor::{Context, actor, message};
use scheduler_driver::protocol::{
    ExecutorInfo, FrameworkInfo, Offer, Resources, TaskId, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::{ExecutorAddress, SchedulerDriver};

#[message]
struct Square(u64);

#[message]
struct Squared(u64);

#[message]
struct Done;

/// The executor, which runs one task on the agent.
struct Calculator {
    driver: ExecutorDriver,
    task: Option<TaskId>,
}

#[actor]
impl Calculator {
    fn launch(&mut self, task: TaskInfo) {
        self.driver.report(&task.task_id, TaskState::Running);
        self.task = Some(task.task_id);
    }

    fn square(&mut self, Square(number): Square) {
        self.driver.tell(Squared(number * number)).expect("a number must fit into a message");
    }

    fn done(&mut self, _: Done) {
        self.end_task(TaskState::Finished);
    }

    fn kill(&mut self, _: KillTask) {
        self.end_task(TaskState::Killed);
    }

    fn shutdown(&mut self, _: Shutdown) {
        self.end_task(TaskState::Killed);
    }
}

impl Calculator {
    fn end_task(&mut self, state: TaskState) {
        if let Some(task) = self.task.take() {
            self.driver.report(&task, state);
        }
    }
}

/// The framework's scheduler, which has a number squared until it exceeds 100.
struct Talker {
    driver: SchedulerDriver,
    /// Absent after the launch.
    executor: Option<ExecutorInfo>,
}

#[actor]
impl Talker {
    fn offer(&mut self, offer: Offer) {
        let size: Resources = "cpus:0.1;mem:32".parse().expect("the size must be valid");
        let executor =
            self.executor.take_if(|info| offer.resources.contains(&(size.clone() + info.resources.clone())));
        let task = executor.map(|executor| TaskInfo::with_executor("talk", offer.agent_id, size, executor));
        self.driver.launch_tasks([offer.id], Vec::from_iter(task));
    }

    fn update(&mut self, status: TaskStatus) {
        println!("{} {} {}", status.task_id, status.state, status.message.as_deref().unwrap_or(""));
        if let (TaskState::Running, Some(executor)) = (status.state, ExecutorAddress::of(&status)) {
            self.driver.tell(&executor, Square(2)).expect("a number must fit into a message");
        } else if status.state == TaskState::Finished {
            self.driver.stop(false);
        } else if status.state.is_terminal() {
            self.driver.abort();
        }
    }

    fn squared(&mut self, Squared(number): Squared, ctx: &mut Context<Self>) {
        println!("received {number}");
        let Some(executor) = ctx.sender().and_then(ExecutorAddress::from_sender) else { return };
        if number > 100 {
            self.driver.tell(&executor, Done).expect("an empty message must fit");
        } else {
            self.driver.tell(&executor, Square(number)).expect("a number must fit into a message");
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments == ["executor"] {
        let calculator = |driver| Calculator { driver, task: None };
        return examples::run_executor(&ExecutorDriver::with_actor(calculator)?);
    }
    let master = examples::master(&arguments).ok_or("usage: custom_executor [--master=host:port]")?;
    let executor = examples::this_program_as_executor("calculator")?;
    let talker = |driver| Talker { driver, executor: Some(executor) };
    examples::run(&SchedulerDriver::with_actor(talker, FrameworkInfo::new("talker"), master)?)
}
