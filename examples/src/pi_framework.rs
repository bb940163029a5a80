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
use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use executor::{Executor, ExecutorDriver};
use scheduler_driver::protocol::{
    CommandInfo, ExecutorId, ExecutorInfo, FrameworkInfo, Offer, Resources, Source, TaskInfo, TaskState,
    TaskStatus,
};
use scheduler_driver::{Scheduler, SchedulerDriver};

/// Number of tasks.
const TASKS: u64 = 64;
/// Number of terms that each task adds up.
const TERMS: u64 = 500_000;

/// The executor. One process runs all tasks of an agent.
struct Summer;

impl Executor for Summer {
    fn launch_task(&mut self, driver: &ExecutorDriver, task: TaskInfo) {
        let driver = driver.clone();
        // A callback must not block until its task is complete.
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
    executor: ExecutorInfo,
    task_resources: Resources,
    waiting: VecDeque<u64>,
    running: BTreeSet<String>,
    sum: Arc<Mutex<f64>>,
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

impl Scheduler for Pi {
    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        for offer in offers {
            let tasks = self.tasks(&offer);
            driver.launch_tasks([offer.id], tasks);
        }
    }

    fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
        // An update may arrive more than once, but counts only once.
        if !status.state.is_terminal() || !self.running.remove(status.task_id.as_str()) {
            return;
        }
        match <[u8; 8]>::try_from(&status.data[..]) {
            Ok(bytes) if status.state == TaskState::Finished => {
                *self.sum.lock().expect("no thread panics") += f64::from_le_bytes(bytes);
            }
            _ => {
                eprintln!("{} {}: {:?}", status.task_id, status.state, status.message);
                driver.abort();
            }
        }
        if self.waiting.is_empty() && self.running.is_empty() {
            driver.stop(false);
        } else {
            // Resources are free again: request offers at once, without waiting for the filters of earlier
            // offers.
            driver.revive_offers([]);
        }
    }

    fn executor_lost(
        &mut self,
        _: &SchedulerDriver,
        executor_id: &ExecutorId,
        agent_id: &executor::protocol::AgentId,
        status: i32,
    ) {
        eprintln!("executor {executor_id} on {agent_id} exited with status {status}");
    }

    fn error(&mut self, _: &SchedulerDriver, message: &str) {
        eprintln!("error: {message}");
    }
}

fn main() -> ExitCode {
    // Shows why the driver cannot subscribe, for example without a token.
    libactor::log_to_stderr();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match (&arguments[..], examples::master(&arguments)) {
        ([word], _) if word == "executor" => run_executor(),
        (_, Some(master)) => run_framework(master),
        _ => Err("usage: pi_framework [--master=host:port]".into()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn run_executor() -> Result<(), Box<dyn std::error::Error>> {
    let driver = ExecutorDriver::new(Summer)?;
    driver.run();
    // Executors normally end by a shutdown, so only errors are reported.
    driver.error().map_or(Ok(()), |error| Err(error.into()))
}

fn run_framework(master: &str) -> Result<(), Box<dyn std::error::Error>> {
    let program = std::env::current_exe()?.display().to_string();
    let mut executor =
        ExecutorInfo::new("pi", CommandInfo::argv(program.clone(), [program, "executor".into()]));
    executor.resources = "cpus:0.1;mem:32".parse()?;
    let sum = Arc::new(Mutex::new(0.0));
    let pi = Pi {
        executor,
        task_resources: "cpus:0.1;mem:16".parse()?,
        waiting: (0..TASKS).collect(),
        running: BTreeSet::new(),
        sum: sum.clone(),
    };
    let driver = SchedulerDriver::new(pi, FrameworkInfo::new("pi"), master)?;
    let status = driver.run();
    if status != scheduler_driver::Status::Stopped {
        return Err(format!("{status}: {}", driver.error().unwrap_or_default()).into());
    }
    println!("pi is about {:.9}", *sum.lock().expect("no thread panics"));
    Ok(())
}
