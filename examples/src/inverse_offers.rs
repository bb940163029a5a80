//! A service that leaves an agent before its maintenance, without downtime.
//!
//! ```text
//! cargo run -p meseta-examples --bin inverse_offers -- 127.0.0.1:5050 'sleep 3600'
//! ```
//!
//! When an operator schedules a maintenance, the master sends an *inverse offer*: a request to give resources back. This
//! framework starts a replacement on another agent first. Then it accepts the inverse offer, and kills the old task.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::collections::BTreeMap;
use std::error::Error;

use libactor::actor;
use scheduler_driver::SchedulerDriver;
use scheduler_driver::events::InverseOfferRescinded;
use scheduler_driver::protocol::{
    AgentId, CommandInfo, Filters, FrameworkInfo, InverseOffer, Offer, OfferId, Resources, TaskId, TaskInfo,
    TaskState, TaskStatus,
};

struct ServiceCopy {
    agent_id: AgentId,
    is_running: bool,
}

struct MovingService {
    driver: SchedulerDriver,
    command: String,
    copies: BTreeMap<TaskId, ServiceCopy>,
    /// The inverse offers that have no answer yet.
    requests: BTreeMap<AgentId, OfferId>,
    launches: u32,
}

impl MovingService {
    fn can_stay(&self, copy: &ServiceCopy) -> bool {
        !self.requests.contains_key(&copy.agent_id)
    }

    fn needs_copy(&self) -> bool {
        !self.copies.values().any(|copy| self.can_stay(copy))
    }

    /// Takes the next step toward one running copy on an agent without maintenance.
    fn advance(&mut self) {
        if self.needs_copy() {
            self.driver.revive_offers([]);
        }
        let survivor = self.copies.iter().find(|(_, copy)| copy.is_running && self.can_stay(copy));
        let Some(survivor) = survivor.map(|(id, _)| id.clone()) else { return };
        for (agent_id, offer_id) in std::mem::take(&mut self.requests) {
            println!("leaving {agent_id}");
            // The answer only informs the operator. `decline_inverse_offers` would report that the service cannot move.
            self.driver.accept_inverse_offers([offer_id], Filters::default());
        }
        for id in self.copies.keys().filter(|id| **id != survivor) {
            self.driver.kill_task(id);
        }
        self.copies.retain(|id, _| *id == survivor);
    }
}

#[actor]
impl MovingService {
    fn offer(&mut self, offer: Offer) {
        let size: Resources = "cpus:0.1;mem:32".parse().expect("the size must be valid");
        // An ordinary offer announces the maintenance of its agent too.
        if !self.needs_copy() || offer.unavailability.is_some() || !offer.resources.contains(&size) {
            self.driver.decline_offer(offer.id);
            return;
        }
        self.launches += 1;
        let id = format!("copy-{}", self.launches);
        println!("{id} starts on {}", offer.hostname);
        let task =
            TaskInfo::command(id, offer.agent_id.clone(), size.clone(), CommandInfo::shell(&self.command));
        self.copies.insert(task.task_id.clone(), ServiceCopy { agent_id: offer.agent_id, is_running: false });
        self.driver.launch_tasks([offer.id], vec![task]);
    }

    fn inverse_offer(&mut self, offer: InverseOffer) {
        self.requests.insert(offer.agent_id, offer.id);
        self.advance();
    }

    fn rescinded(&mut self, InverseOfferRescinded(offer_id): InverseOfferRescinded) {
        self.requests.retain(|_, id| *id != offer_id);
        self.advance();
    }

    fn update(&mut self, status: TaskStatus) {
        println!("{} {} {}", status.task_id, status.state, status.message.as_deref().unwrap_or(""));
        if status.state == TaskState::Error {
            self.driver.abort();
        } else if status.state.is_terminal() {
            self.copies.remove(&status.task_id);
        } else if let Some(copy) = self.copies.get_mut(&status.task_id) {
            copy.is_running = status.state == TaskState::Running;
        }
        self.advance();
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [masters, command] = &arguments[..] else {
        return Err("usage: inverse_offers HOST:PORT COMMAND".into());
    };
    let command = command.clone();
    let service = |driver| MovingService {
        driver,
        command,
        copies: BTreeMap::new(),
        requests: BTreeMap::new(),
        launches: 0,
    };
    examples::run(&SchedulerDriver::with_actor(service, FrameworkInfo::new("moving-service"), masters)?)
}
