//! Serves the peers of an agent that speak libprocess: a master of Apache Mesos, and executors with its `ExecutorDriver`.

pub mod detect;
mod executors;
mod master;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use access::login::CramKey;
use libactor::Pid;
use libactor::libprocess::{DropReason, Endpoint, Handling, ReceivedMessage, Receiver};
use protocol::wire::convert::libprocess::{self as convert, Packet, short_name};

use super::api::Api;
use super::sandboxes::Sandboxes;
use crate::core::{Agent, Input, Output};

/// The libprocess endpoint of an agent.
pub(crate) struct AgentWire {
    endpoint: Endpoint,
    api: Arc<Api>,
    sandboxes: Arc<Sandboxes>,
    credential: Option<CramKey>,
    master: Mutex<Option<master::MesosMaster>>,
    executors: Mutex<BTreeMap<Pid, executors::WireExecutor>>,
}

impl AgentWire {
    pub(crate) fn new(api: &Arc<Api>, sandboxes: &Arc<Sandboxes>, machine: &Agent) -> Arc<Self> {
        let wire = Arc::new_cyclic(|me: &Weak<Self>| Self {
            endpoint: Endpoint::new(&api.node, machine.config().pid.name(), me.clone()),
            api: api.clone(),
            sandboxes: sandboxes.clone(),
            credential: machine.config().credential.clone(),
            master: Mutex::default(),
            executors: Mutex::default(),
        });
        wire.reconnect_executors(machine);
        wire
    }

    /// Executes an output for a peer that speaks libprocess, and returns any other.
    pub(crate) fn execute(&self, output: Output) -> Option<Output> {
        match output {
            Output::ToMaster { to, call } if to.is_libprocess() => self.send_to_master(&to, &call),
            Output::ToExecutor { to, event } if to.is_libprocess() => self.send_to_executor(&to, &event),
            Output::Link { pid } if pid.is_libprocess() => self.endpoint.link(&pid),
            Output::Unlink { pid } if pid.is_libprocess() => {
                self.endpoint.unlink(&pid);
                self.forget_executor(&pid);
            }
            other => return Some(other),
        }
        None
    }

    fn post(&self, to: &Pid, packet: &Packet) {
        self.endpoint.post(to, &packet.name, &packet.body);
    }

    async fn feed(&self, input: Input) {
        // An error means that the agent has terminated.
        let _ = self.api.feeder.feed(input).await;
    }

    /// Feeds an input after those that are waiting.
    fn report(&self, input: Input) {
        let feeder = self.api.feeder.clone();
        libactor::task::spawn(async move { feeder.feed(input).await });
    }
}

impl Receiver for AgentWire {
    fn receive(&self, message: ReceivedMessage) -> Handling<'_, Result<(), DropReason>> {
        Box::pin(async move {
            if convert::executors::NAMES.contains(&short_name(&message.name)) {
                return self.receive_from_executor(&message).await;
            }
            for input in self.master_inputs(&message)? {
                self.feed(input).await;
            }
            Ok(())
        })
    }

    // Under a master of Mesos, drivers send these without a link. The sender must know the scheduler's address.
    fn accepts_any_user(&self, name: &str) -> bool {
        short_name(name) == "FrameworkToExecutorMessage"
    }

    fn take_unknown_fields(&self) -> Option<(u64, String)> {
        convert::take_unknown_fields()
    }

    fn exited(&self, pid: Pid, timed_out: bool) -> Handling<'_, ()> {
        Box::pin(async move {
            self.executor_exited(&pid).await;
            self.feed(if timed_out { Input::Unresponsive { pid } } else { Input::Exited { pid } }).await;
        })
    }
}
