//! The actor of one term: the machine with its HTTP clients and its drivers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use access::Acls;
use libactor::http::{HttpRequest, HttpResponse};
use libactor::{Edge, Machine, Me, Node, Pid, RequestId, ShellHandle, SpawnError, Time, shell};
use protocol::messages::MasterInfo;
use protocol::{FrameworkId, FrameworkInfo, Offer, OfferId, TaskStatus};
use scheduler_driver::core::Callback;
use scheduler_driver::{Scheduler, SchedulerDriver};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};

use super::JobsConfig;
use crate::api::{ApiCall, EventBus};
use crate::core::{Input, Jobs, Output, StoredRecord};

/// The actor whose thread the scheduler shares in a master's process. A long turn on the replica's thread could cost the leadership.
const NEIGHBOR: &str = "master";

pub(super) enum ServerInput {
    Core(Input),
    Http(Box<HttpRequest>, oneshot::Sender<HttpResponse>),
}

/// Work for the node's thread.
pub(super) enum Chore {
    Start(SchedulerDriver),
    Write(Vec<(String, Option<StoredRecord>)>),
}

/// Starts the actor. `activity` reports whether the machine needs the list of agents.
pub(super) fn spawn(
    node: &Node,
    config: JobsConfig,
    jobs: Jobs,
    chores: mpsc::Sender<Chore>,
    activity: watch::Sender<bool>,
) -> Result<ShellHandle<ServerInput>, SpawnError> {
    let JobsConfig { masters, acls, .. } = config;
    let server = JobsServer {
        jobs,
        acls,
        address: node.address(),
        events: EventBus::default(),
        responses: BTreeMap::new(),
        requests: 0,
    };
    let edge = Drivers { masters, chores, activity, drivers: BTreeMap::new(), shell: None };
    let name = format!("jobs-{:x}", driver::seed());
    shell::spawn_beside(node, &name, NEIGHBOR, server, edge).map(|(_, shell)| shell)
}

/// Adds the HTTP APIs to the machine.
struct JobsServer {
    jobs: Jobs,
    acls: Arc<Acls>,
    address: SocketAddr,
    events: EventBus,
    /// Responses that wait until the state that they show is durable.
    responses: BTreeMap<RequestId, (HttpResponse, oneshot::Sender<HttpResponse>)>,
    requests: u64,
}

impl JobsServer {
    /// Executes the outputs for HTTP clients.
    fn serve_clients(&mut self, out: &[Output]) {
        for output in out {
            if let Output::Notify(event) = output {
                self.events.publish(&self.jobs, &self.acls, event);
            } else if let Output::Durable(id) = output
                && let Some((response, client)) = self.responses.remove(id)
            {
                // An error means that the client has left.
                let _ = client.send(response);
            }
        }
    }
}

impl Machine for JobsServer {
    type Input = ServerInput;
    type Output = Output;

    fn handle(&mut self, now: Time, input: ServerInput, out: &mut Vec<Output>) {
        let input = match input {
            ServerInput::Core(input) => input,
            ServerInput::Http(request, client) => {
                let response = ApiCall::new(self.jobs.at(now), &request, &self.acls, self.address)
                    .respond(&mut self.events);
                if request.path == "/endpoints" {
                    // Load balancers must get the whole shutdown delay, however slow the disks are. An error means that the client has left.
                    let _ = client.send(response);
                    return;
                }
                self.requests += 1;
                self.responses.insert(RequestId(self.requests), (response, client));
                Input::Confirm(RequestId(self.requests))
            }
        };
        self.jobs.handle(now, input, out);
        self.serve_clients(out);
    }

    fn deadline(&self) -> Option<Time> {
        self.jobs.deadline().into_iter().chain(self.events.deadline()).min()
    }

    fn tick(&mut self, now: Time, out: &mut Vec<Output>) {
        self.events.tick(now);
        self.jobs.tick(now, out);
        self.serve_clients(out);
    }

    fn check(&self) {
        self.jobs.check();
    }
}

/// Executes the outputs for the masters.
struct Drivers {
    masters: String,
    chores: mpsc::Sender<Chore>,
    activity: watch::Sender<bool>,
    drivers: BTreeMap<FrameworkId, SchedulerDriver>,
    shell: Option<ShellHandle<ServerInput>>,
}

impl Drivers {
    fn build(&mut self, id: FrameworkId, framework: FrameworkInfo, node: &Node) -> SchedulerDriver {
        let shell = self.shell.clone().expect("outputs must follow the start");
        let (forwarder, roles) =
            (Forwarder { id: id.clone(), shell, runtime: Handle::current() }, framework.roles.clone());
        let builder = SchedulerDriver::builder(forwarder, framework, &self.masters)
            .implicit_acknowledgements(false)
            .suppressed_roles(roles);
        let driver =
            builder.node(node).build().expect("the client of the store must have validated the addresses");
        self.drivers.insert(id, driver.clone());
        driver
    }
}

impl Edge<JobsServer> for Drivers {
    fn started(&mut self, shell: &ShellHandle<ServerInput>) {
        self.shell = Some(shell.clone());
    }

    fn execute(&mut self, output: Output, me: &Me) {
        // A driver that has ended ignores calls, and has reported its error to the machine.
        let chore = match output {
            Output::Persist(changes) => Chore::Write(changes),
            Output::Subscribe(id, framework) => Chore::Start(self.build(id, framework, me.node())),
            Output::Teardown(id) => {
                self.drivers.remove(&id).map(|driver| driver.stop(false));
                return;
            }
            Output::Call(id, call) => {
                self.drivers.get(&id).map(|driver| driver.call(call));
                return;
            }
            Output::Durable(_) | Output::Notify(_) => return,
        };
        if self.chores.try_send(chore).is_err() {
            // The next term recovers from the store.
            me.stop();
        }
    }

    fn exited(&mut self, _: Pid) -> Option<ServerInput> {
        None
    }

    fn after(&mut self, server: &JobsServer, _: Time) {
        let is_active = server.jobs.needs_agents();
        self.activity.send_if_modified(|was_active| std::mem::replace(was_active, is_active) != is_active);
    }

    fn stopped(&mut self, _: &JobsServer) {
        for driver in self.drivers.values() {
            driver.stop(true);
        }
    }
}

/// Passes the callbacks of a driver to the machine.
struct Forwarder {
    id: FrameworkId,
    shell: ShellHandle<ServerInput>,
    runtime: Handle,
}

impl Forwarder {
    fn forward(&self, driver: &SchedulerDriver, callback: Callback) {
        let input = ServerInput::Core(Input::Driver(self.id.clone(), callback));
        if self.runtime.block_on(self.shell.feed(input)).is_err() {
            driver.stop(true);
        }
    }
}

impl Scheduler for Forwarder {
    fn registered(&mut self, driver: &SchedulerDriver, _: &FrameworkId, master: &MasterInfo) {
        self.reregistered(driver, master);
    }

    fn reregistered(&mut self, driver: &SchedulerDriver, master: &MasterInfo) {
        self.forward(driver, Callback::Reregistered { master: master.clone() });
    }

    fn disconnected(&mut self, driver: &SchedulerDriver) {
        self.forward(driver, Callback::Disconnected);
    }

    fn resource_offers(&mut self, driver: &SchedulerDriver, offers: Vec<Offer>) {
        self.forward(driver, Callback::Offers(offers));
    }

    fn offer_rescinded(&mut self, driver: &SchedulerDriver, offer_id: &OfferId) {
        self.forward(driver, Callback::Rescinded(offer_id.clone()));
    }

    fn status_update(&mut self, driver: &SchedulerDriver, status: &TaskStatus) {
        self.forward(driver, Callback::Update(status.clone()));
    }

    fn error(&mut self, driver: &SchedulerDriver, message: &str) {
        self.forward(driver, Callback::Error(message.to_owned()));
    }
}
