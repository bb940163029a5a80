//! A scheduler that runs a list of shell commands, and retries those that fail. `docs/tutorials/framework.md` explains it.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::{BTreeMap, VecDeque};

use libactor::actor;
use scheduler_driver::protocol::{
    CommandInfo, FrameworkInfo, Offer, Resources, TaskId, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::{MasterAddressError, SchedulerDriver, Status};

/// Number of times that a command may run.
const MAX_ATTEMPTS: u32 = 3;

struct WorkItem {
    command: String,
    attempts: u32,
}

struct WorkQueue {
    driver: SchedulerDriver,
    waiting: VecDeque<WorkItem>,
    running: BTreeMap<TaskId, WorkItem>,
    launched: u64,
}

#[actor]
impl WorkQueue {
    fn offer(&mut self, offer: Offer) {
        let size: Resources = "cpus:0.5;mem:64".parse().expect("the size must be valid");
        let mut free = offer.resources;
        let mut tasks = Vec::new();
        while free.contains(&size) {
            let Some(mut item) = self.waiting.pop_front() else { break };
            free = free - size.clone();
            item.attempts += 1;
            self.launched += 1;
            let id = format!("work-{}", self.launched);
            let command = CommandInfo::shell(&item.command);
            let task = TaskInfo::command(id, offer.agent_id.clone(), size.clone(), command);
            self.running.insert(task.task_id.clone(), item);
            tasks.push(task);
        }
        self.driver.launch_tasks([offer.id], tasks);
        if self.waiting.is_empty() {
            self.driver.suppress_offers([]);
        }
    }

    fn update(&mut self, status: TaskStatus) {
        if !status.state.is_terminal() {
            return;
        }
        // An update can arrive twice.
        let Some(item) = self.running.remove(&status.task_id) else { return };
        println!("{} {}: {}", status.task_id, status.state, item.command);
        if status.state == TaskState::Finished {
            if self.waiting.is_empty() && self.running.is_empty() {
                self.driver.stop(false);
            }
        } else if item.attempts < MAX_ATTEMPTS {
            self.waiting.push_back(item);
            self.driver.revive_offers([]);
        } else {
            self.driver.abort();
        }
    }
}

/// Runs the commands on the cluster of `masters`, and returns whether all have succeeded.
///
/// # Errors
/// `masters` is not a list of addresses.
pub fn run_all(masters: &str, commands: &[&str]) -> Result<bool, MasterAddressError> {
    if commands.is_empty() {
        return Ok(true);
    }
    let waiting = commands.iter().map(|text| WorkItem { command: text.to_string(), attempts: 0 }).collect();
    let queue = |driver| WorkQueue { driver, waiting, running: BTreeMap::new(), launched: 0 };
    let driver = SchedulerDriver::with_actor(queue, FrameworkInfo::new("run-all"), masters)?;
    Ok(driver.run() == Status::Stopped)
}
