//! Serves scheduler drivers and agents of Apache Mesos, which speak libprocess. Their messages become the same inputs as those of
//! native peers. This edge only stores what the conversion needs, and the logins ([`login`]).

mod agents;
mod login;
mod peers;

use std::fmt::Display;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use access::{Level, Subject};
use libactor::libprocess::{DropReason, Endpoint, Handling, ReceivedMessage, Receiver};
use libactor::sync::lock;
use libactor::{Pid, SendError, Time};
use protocol::messages::{Call, Event, FRAMEWORK_FAILED_OVER};
use protocol::wire::convert::EventContext;
use protocol::wire::convert::libprocess::schedulers::{self, DriverContext};
use protocol::wire::convert::libprocess::{self as convert, Packet, pack, short_name};
use protocol::wire::v1::internal;
use tokio::sync::SetOnce;

use super::scheduler::rate_limits;
use super::{Api, LARGE_BODIES};
use crate::core::{Input, MasterConfig};
use crate::edge::NAME;
use peers::WirePeers;

/// Number of inputs in the mailbox from which on the connections of drivers are not read, and the pause until the next
/// check. Their messages have no share of the node, because only this edge knows their logins.
const MAX_QUEUED_INPUTS: usize = 4096;
const QUEUE_PAUSE: Duration = Duration::from_millis(5);

/// The libprocess endpoint of a leading master.
pub(crate) struct MasterWire {
    endpoint: Endpoint,
    /// The address of the endpoint, as messages contain it.
    pid: String,
    api: Arc<Api>,
    authenticate_frameworks: Option<bool>,
    authenticate_agents: Option<bool>,
    peers: Mutex<WirePeers>,
    challenges: Mutex<login::Challenges>,
    /// The endpoint exists before the machine runs. A call that failed in between would end the queue of its rate limit.
    term_start: SetOnce<()>,
}

impl MasterWire {
    pub(crate) fn new(api: &Arc<Api>, config: &MasterConfig) -> Arc<Self> {
        Arc::new_cyclic(|me: &Weak<Self>| Self {
            endpoint: Endpoint::new(&api.node, NAME, me.clone()),
            pid: config.pid.clone(),
            api: api.clone(),
            authenticate_frameworks: config.authenticate_frameworks,
            authenticate_agents: config.authenticate_agents,
            peers: Mutex::default(),
            challenges: Mutex::default(),
            term_start: SetOnce::new(),
        })
    }

    /// Passes on the messages, which wait until the machine takes inputs.
    pub(crate) fn begin(&self) {
        self.term_start.set(()).expect("a machine must start only once");
    }

    pub(crate) fn link(&self, pid: &Pid) {
        lock(&self.peers).set_unlinked(pid, None);
        self.endpoint.link(pid);
    }

    pub(crate) fn unlink(&self, pid: &Pid) {
        lock(&self.peers).set_unlinked(pid, Some(self.now()));
        self.endpoint.unlink(pid);
    }

    pub(crate) fn send_to_scheduler(&self, to: &Pid, event: &Event) -> Result<(), SendError> {
        let mut peers = lock(&self.peers);
        let Some(driver) = peers.get(to).and_then(|peer| peer.driver.as_mut()) else {
            return Err(SendError::Stopped(to.clone()));
        };
        if let Event::Subscribed { framework_id, .. } = event {
            driver.framework_id = framework_id.clone();
        }
        let driver = driver.clone();
        let sends_calls = peers.get(to).is_some_and(|peer| peer.sends_calls);
        drop(peers);
        // A driver sends messages for executors to the address in an offer, even after a failover. Without an address,
        // the C++ driver sends them to the current leader. Older drivers cannot use such an offer.
        let relay = if sends_calls && matches!(event, Event::Offers(_)) { "" } else { &self.pid };
        self.send(to, schedulers::write_event(event, &driver, relay))
    }

    fn send(&self, to: &Pid, packet: Option<Packet>) -> Result<(), SendError> {
        packet.map_or(Ok(()), |packet| self.endpoint.send(to, &packet.name, &packet.body))
    }

    /// Replies to a message that its sender repeats if the reply is lost.
    fn reply(&self, to: &Pid, packet: &Packet) {
        self.endpoint.reply(to, &packet.name, &packet.body);
    }

    fn now(&self) -> Time {
        self.api.node.clock().now()
    }

    async fn feed(&self, input: Input) {
        // An error means that the term is over. Peers repeat their registrations.
        let _ = self.api.feed_in_turn(input).await;
    }

    async fn receive_from_scheduler(&self, message: &ReceivedMessage) -> Result<(), DropReason> {
        let result = self.scheduler_input(message).await;
        // A driver would repeat a rejected subscription forever. A subscribed one must survive what others send in its name.
        if let Err(DropReason::Invalid(reason) | DropReason::Forbidden(reason)) = &result
            && schedulers::SUBSCRIPTIONS.contains(&short_name(&message.name))
            && !lock(&self.peers).is_linked(&message.from)
        {
            self.reply(&message.from, &pack(&internal::FrameworkErrorMessage { message: reason.clone() }));
        }
        let passed = rate_limits::pass_call(&self.api, result?).map_err(|exceeded| {
            // The driver does not repeat its call, so this error must not be dropped like a reply.
            let error = pack(&internal::FrameworkErrorMessage { message: exceeded.to_string() });
            self.endpoint.post(&message.from, &error.name, &error.body);
            DropReason::Forbidden(exceeded.to_string())
        });
        let Some(mut input) = passed? else { return Ok(()) };
        while self.api.feeder.queued() > MAX_QUEUED_INPUTS {
            self.api.node.clock().sleep(QUEUE_PAUSE).await;
        }
        self.api.hooks.decorate_input(&mut input).await;
        self.feed(input).await;
        Ok(())
    }

    async fn scheduler_input(&self, message: &ReceivedMessage) -> Result<Input, DropReason> {
        let from = message.from.clone();
        let subject = match self.identify(message, self.authenticate_frameworks) {
            Some(identity) => Subject::new(identity.role(), identity.principal()),
            None if self.authenticate_frameworks == Some(false) => {
                Subject { level: Some(Level::Framework), principal: None }
            }
            // The start of the sentence is that of Mesos.
            None => {
                return Err(DropReason::Forbidden(format!(
                    "Framework at {from} is not authenticated: {}",
                    login::ADVICE
                )));
            }
        };
        let (call, fails_over) = decode(message, schedulers::read_call).await?;
        match &call.call {
            Call::Subscribe { framework, .. } => {
                let mut peers = lock(&self.peers);
                let reconnects = framework.id.is_some() && !fails_over;
                let known =
                    peers.get(&from).and_then(|peer| Some(peer.driver.as_ref()?.framework_id.clone()));
                let framework_id = framework.id.clone().or(known).unwrap_or_else(|| "".into());
                if reconnects && peers.has_other_driver(&framework_id, &from) {
                    // Source: Mesos.
                    return Err(DropReason::Forbidden(FRAMEWORK_FAILED_OVER.to_owned()));
                }
                let peer = peers.add(&from, self.now())?;
                peer.sends_calls = short_name(&message.name) == schedulers::CALL;
                peer.driver =
                    Some(DriverContext { framework_id, format: EventContext::of(framework), reconnects });
            }
            Call::UpdateFramework { framework, .. } => {
                if let Some(driver) = lock(&self.peers).get(&from).and_then(|peer| peer.driver.as_mut()) {
                    driver.format = EventContext::of(framework);
                }
            }
            _ => {}
        }
        Ok(Input::Scheduler { from, subject, call })
    }
}

/// Decodes a message; a large one on another thread.
async fn decode<T: Send + 'static, E: Display + Send + 'static>(
    message: &ReceivedMessage,
    read: impl FnOnce(&str, &[u8]) -> Result<Option<T>, E> + Send + 'static,
) -> Result<T, DropReason> {
    let name = message.name.clone();
    let body = message.body.clone();
    let decoded = LARGE_BODIES
        .read_for(message.identity.principal(), body.len(), move || read(short_name(&name), &body))
        .await;
    let decoded = decoded.transpose().map_err(|error| DropReason::Invalid(error.to_string()))?;
    decoded.flatten().ok_or(DropReason::Unknown)
}

impl Receiver for MasterWire {
    fn receive(&self, message: ReceivedMessage) -> Handling<'_, Result<(), DropReason>> {
        Box::pin(async move {
            self.term_start.wait().await;
            match short_name(&message.name) {
                name if convert::agents::NAMES.contains(&name) => self.receive_from_agent(&message).await,
                name if name.starts_with("Authenticat") => self.authenticate(&message),
                _ => self.receive_from_scheduler(&message).await,
            }
        })
    }

    fn take_unknown_fields(&self) -> Option<(u64, String)> {
        convert::take_unknown_fields()
    }

    fn exited(&self, pid: Pid, timed_out: bool) -> Handling<'_, ()> {
        lock(&self.peers).exited(&pid, self.now());
        let peer = pid.clone();
        let exit = if timed_out { Input::Unresponsive { pid } } else { Input::Exited { pid } };
        let exit = lock(&self.api.throttle).pass_exit(&peer, exit);
        Box::pin(async move {
            if let Some(exit) = exit {
                self.feed(exit).await;
            }
        })
    }
}
