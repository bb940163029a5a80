//! A client that makes one call at a time, and repeats it with the library's own rules.

use std::time::Duration;

use libactor::sim::{Context, Host, START_TIME};
use libactor::{Pid, Random, Time};

use super::tasks::{METER, ModelMessage, TYPE};
use super::{CALM_PERIOD, FAULTY_PERIOD, Packet, PacketContent, RECOVERY, SharedWorld, masters};
use crate::ServiceError;
use crate::service::core::attempts::{AttemptStep, Attempts};
use crate::service::core::{LayoutResponse, VersionedLayout};
use crate::service::messages::{Call, CallContent, CallOutcome, Copies};
use crate::service::records::{ActorAddress, ClusterTime, RequestId};

pub(super) const ACTORS: u64 = 4;
const CALL_TIMEOUT: Duration = Duration::from_secs(12);
/// Time after which an attempt counts as lost with its connection.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientRole {
    /// Calls the accounts.
    Bank,
    /// Calls the carts and the meters.
    Shop,
}

/// A call that has ended.
#[derive(Clone, Debug)]
pub(super) struct BankOperation {
    pub(super) key: String,
    pub(super) message: ModelMessage,
    pub(super) started_at: Time,
    pub(super) ended_at: Time,
    /// The count of the actor.
    pub(super) result: Result<u64, ServiceError>,
}

struct OpenCall {
    to: ActorAddress,
    message: ModelMessage,
    attempts: Attempts,
    started_at: Time,
    deadline: Time,
    /// The number of the attempt whose response counts.
    attempt: Option<u64>,
}

pub(super) struct ModelClient {
    world: SharedWorld,
    role: ClientRole,
    /// A call with a key for idempotence that the client makes again, as another program would.
    repeated: Option<(ActorAddress, ModelMessage)>,
    random: Random,
    next_id: RequestId,
    layout: VersionedLayout,
    cluster_time: ClusterTime,
    read_at: Time,
    open: Option<OpenCall>,
    next_step: Option<Time>,
}

impl ModelClient {
    pub(super) fn new(world: SharedWorld, role: ClientRole, seed: u64, now: Time) -> Self {
        let mut random = Random::new(seed);
        Self {
            world,
            role,
            repeated: None,
            next_id: RequestId { session: random.next_u64(), number: 0 },
            random,
            layout: VersionedLayout::default(),
            cluster_time: ClusterTime::default(),
            read_at: now,
            open: None,
            next_step: Some(now),
        }
    }

    fn shop_request(&mut self) -> (ActorAddress, ModelMessage) {
        let id = self.random.next_u64();
        let cart = ActorAddress::new(TYPE, &format!("cart-{}", self.random.below(2)));
        let world = &mut *self.world.borrow_mut();
        if world.scenario.has_poison && !std::mem::replace(&mut world.is_poisoned, true) {
            return (cart, ModelMessage::Infect);
        }
        match self.random.below(4) {
            0 => (ActorAddress::new(METER, "gate"), ModelMessage::Tick(id)),
            1 => (cart, ModelMessage::Clear(id)),
            _ => (cart, ModelMessage::Order(id)),
        }
    }

    /// Returns the key for idempotence of a request, if it has one. Only the first cart gets those, so the record of the
    /// other one can leave the store.
    fn key_of(&self, to: &ActorAddress, message: &ModelMessage) -> Option<u64> {
        let (ModelMessage::Order(id) | ModelMessage::Clear(id)) = message else { return None };
        (&*to.key == "cart-0" && !self.world.borrow().scenario.has_clock_jumps).then_some(*id)
    }

    fn bank_request(&mut self) -> (ActorAddress, ModelMessage) {
        let mut key = || self.random.below(ACTORS).to_string();
        let to = ActorAddress::new(TYPE, &key());
        let receiver = key();
        let message = match self.random.below(3) {
            0 => ModelMessage::Add,
            1 => ModelMessage::Get,
            _ => ModelMessage::Transfer {
                id: self.random.next_u64(),
                to: receiver,
                is_delayed: self.random.chance(300),
            },
        };
        (to, message)
    }

    fn open_call(&mut self, now: Time) -> OpenCall {
        let (to, message) = match (self.repeated.take(), self.role) {
            (Some(request), _) => request,
            (None, ClientRole::Bank) => self.bank_request(),
            (None, ClientRole::Shop) => self.shop_request(),
        };
        self.next_id.number += 1;
        let mut call = Call {
            to: to.clone(),
            content: CallContent::Message(message.encode()),
            id: self.next_id,
            first_open: self.next_id.number,
            issued: ClusterTime::default(),
            copies: Copies::None,
        };
        let started_at = self.world.borrow().now;
        if let Some(key) = self.key_of(&to, &message) {
            call.id = RequestId { session: key, number: RequestId::KEYED };
            call.first_open = 0;
            call.copies = Copies::Keyed;
            // The repetition must end before the last jump of the clock.
            if started_at + CALL_TIMEOUT < START_TIME + FAULTY_PERIOD && self.random.chance(500) {
                self.repeated = Some((to.clone(), message.clone()));
            }
        }
        OpenCall {
            to,
            message,
            attempts: Attempts::new(call),
            started_at,
            deadline: now + CALL_TIMEOUT,
            attempt: None,
        }
    }

    fn end_call(&mut self, now: Time, result: impl FnOnce(Attempts) -> Result<u64, ServiceError>) {
        let OpenCall { to, message, attempts, started_at, .. } =
            self.open.take().expect("a call must be open");
        let world = &mut *self.world.borrow_mut();
        let operation = BankOperation {
            key: to.key.to_string(),
            message,
            started_at,
            ended_at: world.now,
            result: result(attempts),
        };
        world.history.push(operation);
        let is_over = world.now > START_TIME + FAULTY_PERIOD + RECOVERY + CALM_PERIOD;
        self.next_step = (!is_over).then(|| now + self.random.delay(600));
    }

    fn finish_attempt(&mut self, now: Time, outcome: CallOutcome, cx: &mut Context<Packet>) {
        let open = self.open.as_mut().expect("a call must be open");
        open.attempt = None;
        match open.attempts.finish(outcome) {
            AttemptStep::Finish(result) => {
                self.end_call(now, |_| result.map(|reply| u64::from_be_bytes(reply[..].try_into().unwrap())))
            }
            AttemptStep::Redirect(_) => unreachable!("no type is renamed"),
            AttemptStep::Repeat(pause) => {
                cx.send(&masters(), Packet::new(0, PacketContent::ReadLayout));
                self.next_step = Some(now + pause);
            }
        }
    }
}

impl Host for ModelClient {
    type Message = Packet;

    fn message(&mut self, now: Time, _: Pid, Packet(number, content): Packet, cx: &mut Context<Packet>) {
        match &*content {
            PacketContent::Layout(LayoutResponse::Read(layout, time)) => {
                self.layout = layout.clone();
                self.cluster_time = *time;
                self.read_at = now;
            }
            PacketContent::Outcome(outcome)
                if self.open.as_ref().is_some_and(|open| open.attempt == Some(number)) =>
            {
                self.finish_attempt(now, outcome.clone(), cx);
            }
            _ => {}
        }
    }

    fn deadline(&self) -> Option<Time> {
        self.next_step
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Packet>) {
        if self.next_step.is_none_or(|step| step > now) {
            return;
        }
        if self.open.is_none() {
            self.open = Some(self.open_call(now));
        }
        let open = self.open.as_mut().expect("a call must be open");
        if open.deadline <= now {
            return self.end_call(now, |attempts| Err(attempts.give_up(CALL_TIMEOUT)));
        }
        if open.attempt.is_some() {
            return self.finish_attempt(
                now,
                CallOutcome::Interrupted("the connection was lost".to_owned()),
                cx,
            );
        }
        let Some((_, owner)) = self.layout.layout.owner_of(open.to.shard()) else {
            return self.finish_attempt(now, CallOutcome::Postponed("no task runs".to_owned()), cx);
        };
        let number = self.random.next_u64();
        open.attempt = Some(number);
        let call = open.attempts.start(self.cluster_time.after(now.since(self.read_at)));
        cx.send(&Pid::new("host", owner.address), Packet::new(number, PacketContent::Call(call)));
        self.next_step = Some(now + ATTEMPT_TIMEOUT);
    }
}
