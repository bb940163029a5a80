//! Distributed training as a *gang*: all workers start together, each with one GPU, or none starts.
//!
//! ```text
//! cargo run -p meseta-examples --bin gpu_gang -- 127.0.0.1:5050 4 'echo $RANK of $WORLD_SIZE, led by $MASTER_ADDR'
//! ```
//!
//! Two frameworks that collect ordinary offers can each hold half of the GPUs forever. This one describes the whole gang
//! instead, and the master offers it when all members fit. `docs/programming/frameworks.md` has the rules.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::BTreeSet;
use std::error::Error;
use std::num::NonZeroU8;

use libactor::actor;
use scheduler_driver::events::{OfferBatch, Registered, Reregistered};
use scheduler_driver::protocol::messages::Request;
use scheduler_driver::protocol::{
    Capability, CommandInfo, FrameworkInfo, Label, Resources, Role, TaskId, TaskInfo, TaskState, TaskStatus,
};
use scheduler_driver::{SchedulerDriver, Subscriber};

struct Training {
    driver: SchedulerDriver,
    command: String,
    workers: usize,
    /// The resources of one worker.
    size: Resources,
    /// The workers that were launched and have not finished.
    active: BTreeSet<TaskId>,
}

impl Training {
    fn request_gang(&self) {
        let member = Request { agent_id: None, resources: self.size.clone(), role: None };
        self.driver.request_resources(vec![member; self.workers]);
    }
}

#[actor]
impl Training {
    fn registered(&mut self, _: Registered) {
        self.request_gang();
    }

    fn reregistered(&mut self, _: Reregistered) {
        // A request does not survive its subscription.
        if self.active.is_empty() {
            self.request_gang();
        }
    }

    /// Receives one offer for each agent of the gang. Up to 500 offers arrive together.
    fn offers(&mut self, OfferBatch(offers): OfferBatch) {
        let mut tasks = Vec::new();
        for offer in &offers {
            let mut free = offer.resources.clone();
            while free.contains(&self.size) {
                free -= &self.size;
                let rank = tasks.len();
                let command = CommandInfo::shell(&self.command)
                    .env("RANK", rank.to_string())
                    .env("WORLD_SIZE", self.workers.to_string())
                    .env("MASTER_ADDR", &offers[0].hostname);
                tasks.push(TaskInfo::command(
                    format!("rank-{rank}"),
                    offer.agent_id.clone(),
                    self.size.clone(),
                    command,
                ));
            }
        }
        self.active.extend(tasks.iter().map(|task| task.task_id.clone()));
        // One call with the offers of all agents makes the launch atomic.
        self.driver.launch_tasks(offers.into_iter().map(|offer| offer.id), tasks);
    }

    fn update(&mut self, status: TaskStatus) {
        if !status.state.is_terminal() || !self.active.remove(&status.task_id) {
            return;
        }
        println!("{} {} {}", status.task_id, status.state, status.message.as_deref().unwrap_or(""));
        if status.state != TaskState::Finished {
            // The others would wait for this worker forever. The master kills them when the framework disconnects.
            self.driver.abort();
        } else if self.active.is_empty() {
            self.driver.stop(false);
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [masters, workers, command] = &arguments[..] else {
        return Err("usage: gpu_gang HOST:PORT WORKERS COMMAND".into());
    };
    let workers = workers.parse::<NonZeroU8>()?.get().into();
    let size = "cpus:1;mem:1024;gpus:1".parse()?;
    let command = command.clone();
    let training =
        Subscriber::actor(move |driver| Training { driver, command, workers, size, active: BTreeSet::new() });
    let mut framework = FrameworkInfo::new("gpu-gang");
    framework.capabilities.insert(Capability::GpuResources);
    framework.labels.push(Label { key: "meseta.gangs".into(), value: Some("true".into()) });
    // With a suppressed role, the only offers are those for the gang.
    let builder = SchedulerDriver::builder(training, framework, masters).suppressed_roles([Role::default()]);
    examples::run(&builder.build()?)
}
