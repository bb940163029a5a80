//! Computes pi with the Leibniz series, split into many small tasks. A custom executor runs them, and the
//! task data and status updates carry the partial sums.
//!
//! ```text
//! cargo run -p meseta-examples --bin pi_framework -- --master=127.0.0.1:5050
//! ```
//!
//! The executor is this program with the argument `executor`, so agents must find it at the same path.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "example programs print their results")]

use std::collections::{BTreeSet, VecDeque};
use std::error::Error;

use bytes::Bytes;
use executor::ExecutorDriver;
use libactor::actor;
use scheduler_driver::SchedulerDriver;
use scheduler_driver::protocol::{
    ExecutorInfo, FrameworkInfo, Offer, Resources, Source, TaskInfo, TaskState, TaskStatus,
};

/// Number of tasks.
const TASKS: u64 = 64;
/// Number of terms that each task adds up.
const TERMS: u64 = 500_000;

/// The executor. One process runs all tasks of an agent.
struct Summer(ExecutorDriver);

#[actor]
impl Summer {
    fn launch(&mut self, task: TaskInfo) {
        let driver = self.0.clone();
        // A handler must not block until its task is complete.
        std::thread::spawn(move || {
            let update = |state| TaskStatus::new(task.task_id.clone(), state, Source::Executor);
            driver.send_status_update(update(TaskState::Running));
            let last = match <[u8; 8]>::try_from(&task.data[..]) {
                Ok(number) => TaskStatus {
                    data: Bytes::copy_from_slice(&part(u64::from_le_bytes(number)).to_le_bytes()),
                    ..update(TaskState::Finished)
                },
                Err(_) => TaskStatus {
                    message: Some("the task data is not a number".into()),
                    ..update(TaskState::Failed)
                },
            };
            driver.send_status_update(last);
        });
    }
}

/// Returns one part of the sum 4 - 4/3 + 4/5 - ...
fn part(number: u64) -> f64 {
    let first = number * TERMS;
    (first..first + TERMS).map(|term| if term % 2 == 0 { 4.0 } else { -4.0 } / (2 * term + 1) as f64).sum()
}

/// The framework's scheduler.
struct Pi {
    driver: SchedulerDriver,
    executor: ExecutorInfo,
    task_resources: Resources,
    waiting: VecDeque<u64>,
    running: BTreeSet<String>,
    sum: f64,
}

impl Pi {
    /// Returns as many tasks as fit into an offer.
    fn tasks(&mut self, offer: &Offer) -> Vec<TaskInfo> {
        let mut left = offer.resources.clone();
        if !offer.executor_ids.contains(&self.executor.executor_id) {
            if !left.contains(&self.executor.resources) {
                return Vec::new();
            }
            left = left - self.executor.resources.clone();
        }
        let mut tasks = Vec::new();
        while left.contains(&self.task_resources) {
            let Some(number) = self.waiting.pop_front() else { break };
            left = left - self.task_resources.clone();
            let name = format!("part-{number}");
            self.running.insert(name.clone());
            let agent_id = offer.agent_id.clone();
            let mut task =
                TaskInfo::with_executor(name, agent_id, self.task_resources.clone(), self.executor.clone());
            task.data = Bytes::copy_from_slice(&number.to_le_bytes());
            tasks.push(task);
        }
        tasks
    }
}

#[actor]
impl Pi {
    fn offer(&mut self, offer: Offer) {
        let tasks = self.tasks(&offer);
        self.driver.launch_tasks([offer.id], tasks);
    }

    fn update(&mut self, status: TaskStatus) {
        // An update may arrive more than once, but counts only once.
        if !status.state.is_terminal() || !self.running.remove(status.task_id.as_str()) {
            return;
        }
        match <[u8; 8]>::try_from(&status.data[..]) {
            Ok(bytes) if status.state == TaskState::Finished => {
                self.sum += f64::from_le_bytes(bytes);
            }
            _ => {
                eprintln!("{} {}: {:?}", status.task_id, status.state, status.message);
                self.driver.abort();
                return;
            }
        }
        if self.waiting.is_empty() && self.running.is_empty() {
            println!("pi is about {:.9}", self.sum);
            self.driver.stop(false);
        } else {
            // Resources are free again: request offers at once, without waiting for the filters of earlier
            // offers.
            self.driver.revive_offers([]);
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments == ["executor"] {
        return examples::run_executor(&ExecutorDriver::with_actor(Summer)?);
    }
    let master = examples::master(&arguments).ok_or("usage: pi_framework [--master=host:port]")?;
    let executor = examples::this_program_as_executor("pi")?;
    let task_resources = "cpus:0.1;mem:16".parse()?;
    let waiting = (0..TASKS).collect();
    let pi = |driver| Pi { driver, executor, task_resources, waiting, running: BTreeSet::new(), sum: 0.0 };
    examples::run(&SchedulerDriver::with_actor(pi, FrameworkInfo::new("pi"), master)?)
}
