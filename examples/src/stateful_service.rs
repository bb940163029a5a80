//! A service whose data outlives its tasks. The framework reserves resources, creates a persistent volume on them, and
//! restarts its command there after each failure. When the command succeeds, it destroys the volume and the reservation.
//!
//! ```text
//! cargo run -p meseta-examples --bin stateful_service -- 127.0.0.1:5050 db 'echo x >>data/log; test $(wc -l <data/log) = 3'
//! ```
//!
//! Only a role can have reservations; here it is `db`. If you log in with a token, add its principal as the last argument.
//! The example handles no failover: a real framework also stores its ID and its phase, and reconciles after a restart.
#![allow(clippy::print_stdout, reason = "example programs print their results")]

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use libactor::actor;
use scheduler_driver::SchedulerDriver;
use scheduler_driver::events::OfferBatch;
use scheduler_driver::protocol::resources::{Disk, PersistentVolume, Reservation, ReservationKind};
use scheduler_driver::protocol::{
    CommandInfo, Filters, FrameworkInfo, Offer, Operation, OperationState, OperationStatus, Resource,
    ResourceChange, Resources, Role, TaskId, TaskInfo, TaskState, TaskStatus,
};

/// The next step of the framework.
enum ServicePhase {
    Reserve,
    Launch,
    AwaitTask(TaskId),
    Release,
    AwaitRelease,
}

struct StatefulService {
    driver: SchedulerDriver,
    command: String,
    /// The resources of the task before the reservation.
    unreserved: Resources,
    /// The same resources after the reservation.
    reserved: Resources,
    /// The same resources after their disk has become a volume.
    with_volume: Resources,
    phase: ServicePhase,
    launches: u32,
}

impl StatefulService {
    fn new(driver: SchedulerDriver, command: String, role: Role, principal: Option<String>) -> Self {
        let unreserved: Resources = "cpus:0.1;mem:32;disk:16".parse().expect("the size must be valid");
        let reservation = Reservation {
            kind: ReservationKind::Dynamic,
            role,
            principal: principal.clone(),
            labels: Vec::new(),
            volume: None,
        };
        let reserve = |one: &Resource| Resource { reservations: vec![reservation.clone()], ..one.clone() };
        let reserved: Resources = unreserved.iter().map(reserve).collect();
        let volume = PersistentVolume {
            id: "stateful-service".into(),
            container_path: "data".into(),
            principal,
            shared: false,
            extra_copies: 0,
            read_only: false,
        };
        let disk = Arc::new(Disk { source: None, volume: Some(volume) });
        let convert =
            |one: &Resource| Resource { disk: (&*one.name == "disk").then(|| disk.clone()), ..one.clone() };
        let with_volume = reserved.iter().map(convert).collect();
        Self { driver, command, unreserved, reserved, with_volume, phase: ServicePhase::Reserve, launches: 0 }
    }

    /// Returns the operations for an offer. The master applies each one to the result of the previous one.
    fn operations(&mut self, offer: &Offer) -> Vec<Operation> {
        // An operation with an ID gets status updates.
        let operation = |id: &str, change| Operation::Change {
            change,
            allocated_to: None,
            operation_id: Some(id.into()),
        };
        let resources = self.reserved.clone();
        let volumes = self.with_volume.filtered(|one| one.volume().is_some());
        // Only one agent offers the volume, so the task always returns to its data.
        let has_volume = offer.resources.contains(&self.with_volume);
        match self.phase {
            ServicePhase::Reserve | ServicePhase::Launch if has_volume => {
                self.launches += 1;
                let id = format!("service-{}", self.launches);
                let command = CommandInfo::shell(&self.command);
                let task = TaskInfo::command(id, offer.agent_id.clone(), self.with_volume.clone(), command);
                self.phase = ServicePhase::AwaitTask(task.task_id.clone());
                vec![Operation::Launch { tasks: vec![task] }]
            }
            ServicePhase::Reserve if offer.resources.contains(&self.unreserved) => {
                self.phase = ServicePhase::Launch;
                vec![
                    operation("reserve", ResourceChange::Reserve { resources }),
                    operation("create", ResourceChange::Create { volumes }),
                ]
            }
            ServicePhase::Release if has_volume => {
                self.phase = ServicePhase::AwaitRelease;
                vec![
                    operation("destroy", ResourceChange::Destroy { volumes }),
                    operation("unreserve", ResourceChange::Unreserve { resources }),
                ]
            }
            _ => Vec::new(),
        }
    }
}

#[actor]
impl StatefulService {
    fn offers(&mut self, OfferBatch(mut offers): OfferBatch) {
        // Prefers the volume of an interrupted run to a new one.
        offers.sort_by_key(|offer| !offer.resources.contains(&self.with_volume));
        for offer in offers {
            let operations = self.operations(&offer);
            self.driver.accept_offers([offer.id], operations, Filters { refuse: Duration::from_secs(1) });
        }
    }

    fn update(&mut self, status: TaskStatus) {
        let is_current = matches!(&self.phase, ServicePhase::AwaitTask(id) if *id == status.task_id);
        if !is_current || !status.state.is_terminal() {
            return;
        }
        println!("{} {} {}", status.task_id, status.state, status.message.as_deref().unwrap_or(""));
        match status.state {
            TaskState::Finished => self.phase = ServicePhase::Release,
            // The task is invalid or not permitted, so another attempt would fail too.
            TaskState::Error => {
                self.driver.abort();
            }
            _ => self.phase = ServicePhase::Launch,
        }
    }

    fn operation_update(&mut self, status: OperationStatus) {
        println!("{} {:?} {}", status.operation_id, status.state, status.message);
        if status.state != OperationState::Finished {
            self.driver.abort();
        } else if status.operation_id.as_str() == "unreserve" {
            self.driver.stop(false);
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let ([masters, role, command] | [masters, role, command, _]) = &arguments[..] else {
        return Err("usage: stateful_service HOST:PORT ROLE COMMAND [PRINCIPAL]".into());
    };
    let role = Role::from(role.as_str());
    let principal = arguments.get(3).cloned();
    let mut framework = FrameworkInfo::new("stateful-service");
    framework.roles = [role.clone()].into();
    framework.principal = principal.clone();
    let command = command.clone();
    let service = |driver| StatefulService::new(driver, command, role, principal);
    examples::run(&SchedulerDriver::with_actor(service, framework, masters)?)
}
