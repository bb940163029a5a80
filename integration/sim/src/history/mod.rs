//! What has happened in a simulated cluster, as an outside observer sees it: faults, reported exits, subscriptions
//! and registrations. Invariants use it to decide whether a loss had a cause and whether a call may have an effect.

mod excuses;
mod outages;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use libactor::sim::SimEvent;
use libactor::{Pid, Time};
use protocol::messages::{AgentCall, AgentEvent, Call, Event};
use protocol::{AgentId, ExecutorId, FrameworkId, FrameworkInfo, Role};

use super::Message;
use super::message::GroupMessage;

pub use excuses::{Excuse, ExcuseCounts};
pub use outages::FaultLog;

/// The history that a cluster shares with its hosts and invariants.
pub type SharedHistory = Rc<RefCell<History>>;

/// Identifies an executor by its agent, its framework and its ID.
pub type ExecutorKey = (Pid, FrameworkId, ExecutorId);

/// The description of a framework, and the roles that it suppresses.
type SubscriptionRequest = (FrameworkInfo, BTreeSet<Role>);

/// The history of a run.
#[derive(Debug, Default)]
pub struct History {
    /// When a master has last given up a message to each peer, because its queue was full.
    pub last_unsent: BTreeMap<Pid, Time>,
    now: Time,
    pub faults: FaultLog,
    /// Whether frameworks and operators change reservations, volumes and quotas.
    pub stateful: bool,
    /// Present if tasks run the programs of the comparison. Nothing then fails at random.
    pub programs: Option<super::testbed::SharedWorld>,
    /// The teams, unless all schedulers are administrators.
    pub teams: Option<Rc<RefCell<super::teams::TeamsWorld>>>,
    /// Subscriptions by master and scheduler.
    sessions: BTreeMap<(Pid, Pid), ConfirmedSession>,
    /// Subscriptions that a master has received and not confirmed yet.
    requested: BTreeMap<(Pid, Pid), Vec<SubscriptionRequest>>,
    /// Registrations by master and agent.
    registrations: BTreeMap<(Pid, Pid), Registration>,
    /// Start of the current term of each leading master.
    terms: BTreeMap<Pid, Time>,
    /// The master that was elected last. Others may not know yet that they were deposed.
    leader: Option<Pid>,
    contacts: BTreeMap<FrameworkId, Contact>,
    /// The most recent time at which each executor has crashed.
    executor_crashes: BTreeMap<ExecutorKey, Time>,
    /// The processes of the executors that have crashed.
    crashed_processes: BTreeSet<SocketAddr>,
    /// The most recent time at which the containerizer has failed to launch each executor.
    failed_launches: BTreeMap<ExecutorKey, Time>,
    excuses: RefCell<ExcuseCounts>,
}

/// A subscription that a master has confirmed.
#[derive(Clone, Debug)]
pub struct ConfirmedSession {
    pub framework_id: FrameworkId,
    /// The event stream of a scheduler that uses HTTP.
    stream_id: Option<String>,
    pub roles: BTreeSet<Role>,
    /// Roles that the subscription has suppressed.
    pub suppressed: BTreeSet<Role>,
    /// Roles that it may have suppressed.
    pub maybe_suppressed: BTreeSet<Role>,
    /// When the master was notified of the scheduler's exit.
    pub disconnected: Option<Time>,
}

/// A registration that a master has confirmed.
#[derive(Clone, Debug)]
pub struct Registration {
    pub id: AgentId,
    /// When the master was notified of the agent's exit.
    pub disconnected: Option<Time>,
    /// When the master has received the newest message of the agent.
    pub last_message: Time,
}

/// The connection of a framework with the leading masters.
#[derive(Clone, Debug)]
pub struct Contact {
    master: Pid,
    pub failover_timeout: Duration,
    /// When the framework lost its connection. Absent while it is subscribed.
    pub lost: Option<Time>,
    /// Whether it lost the connection because another master was elected.
    pub lost_by_failover: bool,
}

impl History {
    /// Returns the simulated time of the newest event or check.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Moves the clock forward and records the faults that are due. A fault may begin while no event occurs.
    pub fn advance(&mut self, now: Time) {
        self.now = now;
        self.faults.advance(now);
    }

    /// Handles an event of the simulation, before the invariants do.
    pub fn observe(&mut self, now: Time, event: &SimEvent<'_, Message>) {
        self.advance(now);
        match event {
            SimEvent::Started { pid } => {
                self.faults.process_started(now, pid.address());
                self.end_term(|master| master == *pid);
            }
            SimEvent::Ended { process } => {
                self.faults.process_ended(now, *process);
                self.end_term(|master| master.address() == *process);
                self.terms.retain(|master, _| master.address() != *process);
            }
            SimEvent::Sent { from, to, message } => self.message_sent(from, to, message),
            SimEvent::Delivered { from, to, message } => self.message_delivered(from, to, message),
        }
    }

    /// Forgets what a master knew that no longer leads.
    fn end_term(&mut self, ended: impl Fn(&Pid) -> bool) {
        let now = self.now;
        self.sessions.retain(|(master, _), _| !ended(master));
        self.requested.retain(|(master, _), _| !ended(master));
        self.registrations.retain(|(master, _), _| !ended(master));
        for contact in self.contacts.values_mut().filter(|contact| ended(&contact.master)) {
            contact.lost.get_or_insert(now);
        }
    }

    fn message_sent(&mut self, from: &Pid, to: &Pid, message: &Message) {
        match message {
            Message::Group(GroupMessage::Lead { .. }) => {
                self.terms.insert(to.clone(), self.now);
                self.leader = Some(to.clone());
                let now = self.now;
                for contact in self.contacts.values_mut().filter(|contact| contact.lost.is_none()) {
                    contact.lost = Some(now);
                    contact.lost_by_failover = true;
                }
            }
            Message::Group(GroupMessage::Deposed { .. }) => drop(self.terms.remove(to)),
            Message::AgentEvent(
                AgentEvent::Registered { agent_id, .. } | AgentEvent::Reregistered { agent_id, .. },
            ) => {
                let registration =
                    Registration { id: agent_id.clone(), disconnected: None, last_message: self.now };
                self.registrations.insert((from.clone(), to.clone()), registration);
            }
            message => {
                if let Some(Event::Subscribed { framework_id, .. }) = message.event() {
                    let stream_id = match message {
                        Message::StreamEvent { stream_id, .. } => Some(stream_id.clone()),
                        _ => None,
                    };
                    self.subscribed(from, to, framework_id, stream_id);
                }
            }
        }
    }

    fn subscribed(&mut self, master: &Pid, to: &Pid, framework_id: &FrameworkId, stream_id: Option<String>) {
        let key = (master.clone(), to.clone());
        let requested = self.requested.entry(key.clone()).or_default();
        let Some((info, _)) = requested.last().cloned() else { return };
        // If several requests are in progress, only roles that all of them suppress are certainly suppressed.
        let mut suppressed = info.roles.clone();
        for (_, roles) in requested.iter() {
            suppressed.retain(|role| roles.contains(role));
        }
        let maybe_suppressed = requested.iter().flat_map(|(_, roles)| roles).cloned().collect();
        requested.drain(..requested.len() - 1);
        let framework_id = framework_id.clone();
        let contact = Contact {
            master: master.clone(),
            failover_timeout: info.failover_timeout,
            lost: None,
            lost_by_failover: false,
        };
        self.contacts.insert(framework_id.clone(), contact);
        let session = ConfirmedSession {
            framework_id,
            stream_id,
            roles: info.roles,
            suppressed,
            maybe_suppressed,
            disconnected: None,
        };
        self.sessions.insert(key, session);
    }

    fn message_delivered(&mut self, from: &Pid, to: &Pid, message: &Message) {
        if let Message::Agent(call) = message {
            let key = (to.clone(), from.clone());
            if let Some(registration) = self.registrations.get_mut(&key)
                && !matches!(call, AgentCall::Register { .. } | AgentCall::Reregister { .. })
            {
                registration.last_message = self.now;
            }
            return;
        }
        let Some(Call::Subscribe { framework, suppressed_roles, .. }) =
            message.scheduler_call().map(|call| &call.call)
        else {
            return;
        };
        let mut framework = framework.clone();
        if framework.roles.is_empty() {
            framework.roles.insert(Role::default());
        }
        let requested = self.requested.entry((to.clone(), from.clone())).or_default();
        requested.push((framework, suppressed_roles.clone()));
        // Over HTTP, a subscription closes the previous stream.
        if matches!(message, Message::SchedulerHttpCall { .. }) {
            self.exit_reported(to, from);
        }
    }

    /// Records that a master is notified of the exit of an agent or a scheduler.
    pub fn exit_reported(&mut self, master: &Pid, peer: &Pid) {
        let now = self.now;
        let key = (master.clone(), peer.clone());
        if let Some(session) = self.sessions.get_mut(&key) {
            session.disconnected.get_or_insert(now);
            let contact = self.contacts.get_mut(&session.framework_id);
            if let Some(contact) = contact.filter(|contact| contact.master == *master) {
                contact.lost.get_or_insert(now);
            }
        }
        if let Some(registration) = self.registrations.get_mut(&key) {
            registration.disconnected.get_or_insert(now);
        }
    }

    pub fn executor_crashed(&mut self, executor: ExecutorKey, process: SocketAddr) {
        self.executor_crashes.insert(executor, self.now);
        self.crashed_processes.insert(process);
    }

    /// Whether the executor with this address has crashed.
    pub fn has_crashed(&self, process: SocketAddr) -> bool {
        self.crashed_processes.contains(&process)
    }

    /// Returns the time of the newest crash of an executor.
    pub fn executor_crash(&self, executor: &ExecutorKey) -> Option<Time> {
        self.executor_crashes.get(executor).copied()
    }

    /// Records that the containerizer has failed to launch an executor that its agent still wanted.
    pub fn launch_failed(&mut self, executor: ExecutorKey) {
        self.failed_launches.insert(executor, self.now);
    }

    /// Returns the time of the newest failed launch of an executor.
    pub fn failed_launch(&self, executor: &ExecutorKey) -> Option<Time> {
        self.failed_launches.get(executor).copied()
    }

    /// Counts that an invariant has tolerated a loss.
    pub fn excuse(&self, excuse: Excuse) {
        self.excuses.borrow_mut().record(excuse);
    }

    pub fn excuses(&self) -> ExcuseCounts {
        self.excuses.borrow().clone()
    }

    /// Returns the call in a message if its sender is subscribed as the framework that it names. All others must
    /// have no effect.
    pub fn valid_call<'a>(&self, from: &Pid, to: &Pid, message: &'a Message) -> Option<&'a Call> {
        let session = self.sessions.get(&(to.clone(), from.clone()))?;
        let call = message.scheduler_call()?;
        let stream_id = match message {
            Message::SchedulerHttpCall { stream_id, .. } => stream_id.as_ref(),
            _ => None,
        };
        let valid = call.framework_id.as_ref() == Some(&session.framework_id)
            && stream_id == session.stream_id.as_ref()
            && session.disconnected.is_none();
        valid.then_some(&call.call)
    }

    /// Returns the subscription of a scheduler with a master.
    pub fn session(&self, master: &Pid, scheduler: &Pid) -> Option<&ConfirmedSession> {
        self.sessions.get(&(master.clone(), scheduler.clone()))
    }

    /// Whether the scheduler of a framework is subscribed with a master.
    pub fn is_subscribed(&self, master: &Pid, framework_id: &FrameworkId) -> bool {
        let mut sessions = self.sessions.iter().filter(|((by, _), _)| by == master);
        sessions.any(|(_, session)| session.framework_id == *framework_id && session.disconnected.is_none())
    }

    /// Returns the registration of an agent with a master.
    pub fn registration(&self, master: &Pid, agent: &Pid) -> Option<&Registration> {
        self.registrations.get(&(master.clone(), agent.clone()))
    }

    /// Returns the agent that a master knows by an ID, and its registration.
    pub fn registered(&self, master: &Pid, id: &AgentId) -> Option<(&Pid, &Registration)> {
        let all = self.registrations.iter().filter(|((by, _), _)| by == master);
        all.map(|((_, agent), registration)| (agent, registration))
            .filter(|(_, registration)| registration.id == *id)
            .max_by_key(|(_, registration)| registration.last_message)
    }

    /// Whether this is the master that was elected last. The registry rejects the operations of all others.
    pub fn leads(&self, master: &Pid) -> bool {
        self.leader.as_ref() == Some(master)
    }

    /// Returns the start of a leading master's term.
    pub fn term_start(&self, master: &Pid) -> Option<Time> {
        self.terms.get(master).copied()
    }

    /// Returns the connection of a framework. Absent if it never had one.
    pub fn contact(&self, framework_id: &FrameworkId) -> Option<&Contact> {
        self.contacts.get(framework_id)
    }
}
