//! An operator who adds, removes and replaces masters, and transfers the leadership.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use api::masters::NO_DISK;
use libactor::sim::{Context, Host, Incarnation};
use libactor::{Pid, Random, Time};
use protocol::Uuid;
use registry::replication::{MembersRequest, Recovered, ReplicaResponse, RequestId};
use registry::{DiskId, MemberId, State};

use super::Message;
use super::agent::TerminatedProcesses;
use super::disk::Disk;
use super::invariants::RegistryHistory;

/// How long the operator waits for a response before asking again, possibly another master.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// How long the operator waits after an unsuccessful attempt.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Returns the operator's address.
pub fn address() -> Pid {
    "operator@10.0.9.1:9000".parse().expect("address must be valid")
}

/// A server that can run a master.
#[derive(Clone, Debug)]
pub struct MasterServer {
    pub id: MemberId,
    /// The replica's actor.
    pub pid: Pid,
    pub disk: Disk,
}

/// Settings of the operator.
#[derive(Clone, Debug)]
pub struct OperatorSetup {
    pub servers: Vec<MasterServer>,
    /// Time after which the operator starts no more changes.
    pub until: Time,
    /// Maximum time between two changes.
    pub max_interval: Duration,
    /// Receives the addresses of masters whose disk was replaced, and which must be restarted.
    pub restarts: TerminatedProcesses,
    pub registry_history: Rc<RefCell<RegistryHistory>>,
}

/// An operator who changes the membership. Each change must be completed or rejected before the next one.
#[derive(Debug)]
pub struct Operator {
    setup: OperatorSetup,
    random: Random,
    last_request: u64,
    change: Option<MembershipChange>,
    next: Time,
    completed: u64,
}

#[derive(Debug)]
struct MembershipChange {
    request: MembersRequest,
    /// The replica that receives the next request.
    target: Pid,
    /// Number of requests. A repeated request may be rejected because an earlier one has succeeded.
    attempts: u32,
}

impl Operator {
    /// Creates an operator who is idle at first.
    pub fn new(setup: OperatorSetup, incarnation: Incarnation) -> Self {
        let random = Random::new(incarnation.seed);
        let mut operator =
            Self { setup, random, last_request: 0, change: None, next: incarnation.started_at, completed: 0 };
        operator.schedule_next_change(incarnation.started_at);
        operator
    }

    /// Returns the number of completed changes.
    pub fn completed(&self) -> u64 {
        self.completed
    }

    /// Whether no change is in progress.
    pub fn is_idle(&self) -> bool {
        self.change.is_none()
    }

    fn schedule_next_change(&mut self, now: Time) {
        self.next =
            now + Duration::from_millis(self.random.below(self.setup.max_interval.as_millis() as u64) + 100);
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as u64) as usize
    }

    /// Chooses a random change that is possible now.
    fn choose_change(&mut self, cx: &mut Context<Message>) -> Option<MembersRequest> {
        let registry = self.setup.registry_history.borrow().newest()?;
        let is_member = |server: &MasterServer| registry.masters.contains_key(&server.id);
        let (members, spares): (Vec<_>, Vec<_>) = self.setup.servers.iter().cloned().partition(is_member);
        match self.below(10) {
            0..4 => {
                let to =
                    self.random.pick(&members).map(|server| server.id).filter(|_| self.random.chance(800));
                Some(MembersRequest::Transfer { to })
            }
            4..6 => {
                let new = self.random.pick(&spares)?;
                self.replace_disk(&new, &registry, cx);
                let id = new.id;
                let address = new.pid.address().to_string();
                let was_there = registry.former_masters.contains_key(&id);
                let disk = Some(NO_DISK.to_owned());
                Some(if was_there {
                    MembersRequest::Replace { old: id, new: id, address, disk }
                } else {
                    MembersRequest::Add { id, address }
                })
            }
            6..8 => {
                let one = self.random.pick(&members).filter(|_| members.len() > 1)?;
                Some(MembersRequest::Remove { id: one.id })
            }
            _ => {
                let old = self.random.pick(&members).filter(|_| members.len() > 2)?;
                let identified = registry.masters.get(&old.id).is_some_and(|member| member.disk.is_some());
                let new = if self.random.chance(500) { old.clone() } else { self.random.pick(&spares)? };
                let was_there = registry.former_masters.contains_key(&new.id);
                if (new.id == old.id && !identified) || was_there {
                    return None;
                }
                self.replace_disk(&new, &registry, cx);
                let address = new.pid.address().to_string();
                let replaced = registry.masters.get(&old.id).and_then(|member| member.disk);
                let disk = replaced.filter(|_| old.id == new.id).map(|disk| disk.short());
                Some(MembersRequest::Replace { old: old.id, new: new.id, address, disk })
            }
        }
    }

    /// Replaces a server's disk by an empty one.
    fn replace_disk(&mut self, server: &MasterServer, registry: &State, cx: &mut Context<Message>) {
        let disk = DiskId(Uuid::from_random(self.random.next_u128()));
        let cluster = registry.cluster.filter(|_| self.random.chance(500));
        cx.note(format!("the disk of master {} is replaced", server.id));
        server.disk.replace(Recovered::newcomer(server.id, disk, cluster));
        self.setup.restarts.borrow_mut().insert(server.pid.address());
    }

    fn send_request(&mut self, now: Time, cx: &mut Context<Message>) {
        let Some(change) = &mut self.change else { return };
        change.attempts += 1;
        self.last_request += 1;
        let request = change.request.clone();
        cx.send(&change.target, Message::MembershipRequest { id: RequestId(self.last_request), request });
        self.next = now + RESPONSE_TIMEOUT;
    }

    fn handle_response(&mut self, now: Time, response: ReplicaResponse, cx: &mut Context<Message>) {
        let server = self.below(self.setup.servers.len());
        let Some(change) = &mut self.change else { return };
        match response {
            ReplicaResponse::Done => {
                self.completed += 1;
                cx.note(format!("completed: {:?}", change.request));
                self.change = None;
                self.schedule_next_change(now);
            }
            ReplicaResponse::NotLeading { leader: Some(leader) } => {
                change.target = leader;
                self.next = now + RETRY_DELAY / 4;
            }
            ReplicaResponse::NotLeading { leader: None } => {
                change.target = self.setup.servers[server].pid.clone();
                self.next = now + RETRY_DELAY;
            }
            ReplicaResponse::Rejected(why) => {
                cx.note(format!("rejected: {:?}: {why}", change.request));
                let is_done = why.contains("there is nothing to replace") && self.was_replaced();
                if !is_done && (self.must_complete() || why.contains("another change is in progress")) {
                    self.next = now + RETRY_DELAY;
                } else {
                    self.change = None;
                    self.schedule_next_change(now);
                }
            }
            ReplicaResponse::Status(_) | ReplicaResponse::Registry(_) | ReplicaResponse::Written(_) => {
                panic!("the operator did not ask for this")
            }
        }
    }

    /// Whether the registry has the new disk of a replaced master: the change is complete, though its
    /// response was lost.
    fn was_replaced(&self) -> bool {
        let Some(MembershipChange { request: MembersRequest::Replace { old, new, .. }, .. }) = &self.change
        else {
            return false;
        };
        let registry = self.setup.registry_history.borrow().newest();
        let registered = registry.and_then(|registry| registry.masters.get(new)?.disk);
        let mut servers = self.setup.servers.iter();
        let server = servers.find(|server| server.id == *new);
        old == new && registered.is_some() && server.map(|server| server.disk.identity().disk) == registered
    }

    /// Whether the change must be completed: a master is being added, or its former disk no longer exists.
    fn must_complete(&self) -> bool {
        let Some(change) = &self.change else { return false };
        let registry = self.setup.registry_history.borrow().newest();
        match &change.request {
            MembersRequest::Add { id, .. } => registry.is_some_and(|it| it.masters.contains_key(id)),
            MembersRequest::Replace { old, new, .. } => {
                old == new || registry.is_some_and(|it| it.masters.contains_key(new))
            }
            _ => false,
        }
    }
}

impl Host for Operator {
    type Message = Message;

    fn message(&mut self, now: Time, _from: Pid, message: Message, cx: &mut Context<Message>) {
        match message {
            Message::MembershipResponse { id, response } if id.0 == self.last_request => {
                self.handle_response(now, response, cx);
            }
            // The response to a request that was repeated in the meantime.
            Message::MembershipResponse { .. }
            | Message::OperatorRequested(_)
            | Message::ApiResponse { .. }
            | Message::OperatorResponse { .. } => {}
            other => panic!("operators do not accept {other:?}"),
        }
    }

    fn deadline(&self) -> Option<Time> {
        (self.change.is_some() || self.next < self.setup.until).then_some(self.next)
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Message>) {
        if now < self.next {
            return;
        }
        let server = self.below(self.setup.servers.len());
        let random_master = self.setup.servers[server].pid.clone();
        match &mut self.change {
            Some(change) if change.attempts > 0 && self.random.chance(300) => change.target = random_master,
            Some(_) => {}
            None => {
                let Some(request) = self.choose_change(cx) else { return self.schedule_next_change(now) };
                cx.note(format!("operator {request:?}"));
                self.change = Some(MembershipChange { request, target: random_master, attempts: 0 });
                // Give a master with a new disk time to restart.
                self.next = now + RETRY_DELAY;
                return;
            }
        }
        self.send_request(now, cx);
    }
}
