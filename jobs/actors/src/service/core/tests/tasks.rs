//! A task with the real machine. A model stands for its edge and for the user's actors.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use libactor::codec::named;
use libactor::sim::{Context, Host, START_TIME};
use libactor::{Machine, Pid, Random, Time};
use serde::{Deserialize, Serialize};

use super::stores::failure_of;
use super::{FAULTY_PERIOD, Packet, PacketContent, SharedWorld, masters, store};
use crate::service::core::layout::Member;
use crate::service::core::{
    ActivationId, ActorKind, Effect, HandlerTurn, Input, KeySettings, LayoutResponse, Output, ServiceTask,
    StoreFailure, TaskConfig, TurnOutput,
};
use crate::service::limits::{KEY_LIFETIME, PROBE_TIMEOUT};
use crate::service::messages::{MemberId, Refusal, RefusalKind};
use crate::service::records::{ActorAddress, EncodedMessage, encode_record};

pub(super) const TYPE: &str = "Model";
/// The type of the actors that live only in memory.
pub(super) const METER: &str = "Meter";
/// The actor that records the changes of the carts, which lose their own states.
pub(super) const LEDGER: &str = "ledger";
/// The time for a response of the masters or of the store.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ModelMessage {
    /// Increments the count, and returns it.
    Add,
    Get,
    /// Moves one unit to another actor: at once, or with a reminder.
    Transfer {
        id: u64,
        to: String,
        is_delayed: bool,
    },
    Release {
        id: u64,
        to: String,
    },
    Deposit(Payment),
    /// Increments the count of a cart. Repetitions with a key for idempotence have the same ID.
    Order(u64),
    /// Deletes a cart.
    Clear(u64),
    Audit(CartChange),
    /// Counts a call or a payment with this ID in a meter.
    Tick(u64),
    /// Posts `Poison` to the first account.
    Infect,
    /// Ends the process.
    Poison,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CartChange {
    pub(super) id: u64,
    pub(super) cart: String,
    pub(super) count_before: u64,
    pub(super) count_after: u64,
}

/// A `Tick` whose handler has returned.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MeterRun {
    pub(super) id: u64,
    pub(super) is_stored: bool,
    pub(super) task: MemberId,
    pub(super) activation: ActivationId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Payment {
    pub(super) id: u64,
    pub(super) from: String,
    /// The position among the posts of the sender.
    pub(super) position: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ModelState {
    pub(super) count: u64,
    pub(super) balance: i64,
    pub(super) posts: u64,
    pub(super) sent: Vec<u64>,
    pub(super) received: Vec<Payment>,
    pub(super) audited: Vec<CartChange>,
}

impl ModelMessage {
    pub(super) fn encode(&self) -> EncodedMessage {
        EncodedMessage { name: "Model".to_owned(), body: encode_record(self) }
    }
}

fn post(type_name: &str, key: &str, message: &ModelMessage) -> Effect {
    Effect::Post { to: ActorAddress::new(type_name, key), message: message.encode() }
}

impl ModelState {
    fn change_cart(&mut self, own_key: &str, id: u64, count_after: u64) -> Effect {
        let count_before = std::mem::replace(&mut self.count, count_after);
        post(
            TYPE,
            LEDGER,
            &ModelMessage::Audit(CartChange { id, cart: own_key.to_owned(), count_before, count_after }),
        )
    }

    fn handle(&mut self, own_key: &str, message: ModelMessage) -> Vec<Effect> {
        match message {
            ModelMessage::Add | ModelMessage::Tick(_) => self.count += 1,
            ModelMessage::Get | ModelMessage::Poison => {}
            ModelMessage::Order(id) => return vec![self.change_cart(own_key, id, self.count + 1)],
            ModelMessage::Clear(id) => return vec![self.change_cart(own_key, id, 0), Effect::Delete],
            ModelMessage::Audit(change) => self.audited.push(change),
            ModelMessage::Infect => return vec![post(TYPE, "0", &ModelMessage::Poison)],
            ModelMessage::Transfer { id, to, is_delayed } => {
                self.balance -= 1;
                self.sent.push(id);
                let release = ModelMessage::Release { id, to };
                if !is_delayed {
                    return self.handle(own_key, release);
                }
                // The second reminder replaces the first one.
                let remind = |millis| Effect::Remind {
                    name: id.to_string(),
                    after: Duration::from_millis(millis),
                    message: release.encode(),
                };
                return vec![remind(100), remind(id % 3000)];
            }
            ModelMessage::Release { id, to } => {
                self.posts += 1;
                let deposit =
                    ModelMessage::Deposit(Payment { id, from: own_key.to_owned(), position: self.posts });
                return vec![post(TYPE, &to, &deposit), post(METER, &to, &ModelMessage::Tick(id))];
            }
            ModelMessage::Deposit(payment) => {
                self.balance += 1;
                self.received.push(payment);
            }
        }
        Vec::new()
    }
}

/// The sender of a call, with the number of its attempt.
type SimulatedCaller = (Pid, u64);

/// The input that follows at a time: the result of a handler, or the failure of a request without a response.
struct PendingInput {
    due: Time,
    input: Input<SimulatedCaller>,
}

pub(super) struct ModelTask {
    world: SharedWorld,
    id: MemberId,
    address: SocketAddr,
    random: Random,
    task: ServiceTask<SimulatedCaller>,
    residents: BTreeMap<ActivationId, ModelState>,
    pending: BTreeMap<u64, PendingInput>,
    drain_at: Option<Time>,
    /// Present after a handler has ended the process.
    restart_at: Option<Time>,
}

impl ModelTask {
    pub(super) fn new(world: SharedWorld, address: SocketAddr, seed: u64, now: Time) -> Self {
        let mut random = Random::new(seed);
        let id = MemberId(random.next_u64());
        let config = TaskConfig {
            id,
            member: Member::for_test(address, world.borrow().generation),
            kinds: [(TYPE.into(), ActorKind::Durable), (METER.into(), ActorKind::InMemory)].into(),
            stored_names: BTreeMap::new(),
            // Small pages let the repetitions find their keys in the record and in a page.
            keys: KeySettings { lifetime: KEY_LIFETIME, per_page: 1 + (id.0 % 3) as usize },
            idle_after: Duration::from_millis(200) + random.delay(3000),
            memory_bytes: 64 << 20,
        };
        let drain_at = (!world.borrow().scenario.has_poison)
            .then_some(now + Duration::from_secs(3) + random.delay(40_000));
        let task = ServiceTask::new(config, now);
        Self {
            world,
            id,
            address,
            random,
            task,
            residents: BTreeMap::new(),
            pending: BTreeMap::new(),
            drain_at,
            restart_at: None,
        }
    }

    fn feed(&mut self, now: Time, input: Input<SimulatedCaller>, cx: &mut Context<Packet>) {
        let mut out = Vec::new();
        self.task.handle(now, input, &mut out);
        self.execute(now, out, cx);
    }

    /// Returns the number of the input.
    fn expect(&mut self, due: Time, input: Input<SimulatedCaller>) -> u64 {
        let number = self.random.next_u64();
        self.pending.insert(number, PendingInput { due, input });
        number
    }

    fn execute(&mut self, now: Time, outputs: Vec<Output<SimulatedCaller>>, cx: &mut Context<Packet>) {
        let no_masters = || Input::Layout(LayoutResponse::Failed(StoreFailure("timeout".to_owned())));
        for output in outputs {
            if self.restart_at.is_some() {
                return;
            }
            match output {
                Output::Respond((caller, number), outcome) => {
                    cx.send(&caller, Packet::new(number, PacketContent::Outcome(outcome)))
                }
                Output::Execute(turn) => self.run_turn(now, turn),
                Output::Deactivate { activation, .. } => drop(self.residents.remove(&activation)),
                Output::Store(request) => {
                    let number =
                        self.expect(now + REQUEST_TIMEOUT, Input::Store(failure_of(&request, "timeout")));
                    cx.send(&store(), Packet::new(number, PacketContent::Store(request)));
                }
                Output::ReadLayout => {
                    let number = self.expect(now + REQUEST_TIMEOUT, no_masters());
                    cx.send(&masters(), Packet::new(number, PacketContent::ReadLayout));
                }
                Output::WriteLayout(layout) => {
                    let number = self.expect(now + REQUEST_TIMEOUT, no_masters());
                    cx.send(&masters(), Packet::new(number, PacketContent::WriteLayout(layout)));
                }
                Output::Probe { peer, address, probe } => {
                    let number = self.expect(now + PROBE_TIMEOUT, Input::ProbeEnded { peer, answer: None });
                    cx.send(&Pid::new("host", address), Packet::new(number, PacketContent::Probe(probe)));
                }
                Output::Wake(address, wake) => {
                    cx.send(&Pid::new("host", address), Packet::new(0, PacketContent::Wake(wake)))
                }
                Output::Note(text) => drop(self.world.borrow_mut().notes.insert(text)),
                Output::Left => {
                    self.world.borrow_mut().generation += 1;
                    *self = Self::new(self.world.clone(), self.address, self.random.next_u64(), now);
                    return;
                }
            }
        }
    }

    fn run_turn(&mut self, now: Time, turn: HandlerTurn) {
        let stored = || turn.state.as_ref().map(|state| named::decode(state).unwrap()).unwrap_or_default();
        let mut state: ModelState = self.residents.remove(&turn.activation).unwrap_or_else(stored);
        let message: ModelMessage = named::decode(&turn.message.body).unwrap();
        if message == ModelMessage::Poison {
            self.world.borrow_mut().crashes += 1;
            self.restart_at = Some(now + self.random.delay(10_000));
            return;
        }
        // A deposit or an audit that fails would rightly be overtaken.
        let may_panic = !matches!(message, ModelMessage::Deposit(_) | ModelMessage::Audit(_))
            && self.world.borrow().is_faulty();
        let stores_state = message != ModelMessage::Get && *turn.actor.type_name == *TYPE;
        let effects = state.handle(&turn.actor.key, message.clone());
        let result = if may_panic && self.random.chance(20) {
            Err(Refusal::new(RefusalKind::Failed, "panic"))
        } else {
            let reply = Bytes::copy_from_slice(&state.count.to_be_bytes());
            let output = TurnOutput { reply, state: stores_state.then(|| encode_record(&state)), effects };
            self.residents.insert(turn.activation, state);
            if let ModelMessage::Tick(id) = message {
                let run =
                    MeterRun { id, is_stored: turn.is_stored, task: self.id, activation: turn.activation };
                self.world.borrow_mut().meter_runs.push(run);
            }
            Ok(output)
        };
        let duration = if self.random.chance(10) { 1500 } else { 3 };
        let due = now + self.random.delay(duration);
        self.expect(due, Input::Executed { actor: turn.actor, activation: turn.activation, result });
    }
}

impl Host for ModelTask {
    type Message = Packet;

    fn message(&mut self, now: Time, from: Pid, Packet(number, content): Packet, cx: &mut Context<Packet>) {
        if self.restart_at.is_some() {
            return;
        }
        let awaited = self.pending.remove(&number).map(|pending| pending.input);
        let input = match (&*content, awaited) {
            (PacketContent::Call(call), _) => {
                let mut call = call.clone();
                if self.world.borrow().scenario.ignores_receipts {
                    call.id.session = self.random.next_u64();
                }
                Input::Call(call, (from, number))
            }
            (PacketContent::Probe(probe), _) => {
                cx.send(&from, Packet::new(number, PacketContent::ProbeAnswer(self.task.answer_probe(now))));
                Input::Probed(probe.clone())
            }
            (PacketContent::Wake(wake), _) => Input::Woken(wake.clone()),
            (PacketContent::ProbeAnswer(answer), Some(Input::ProbeEnded { peer, .. })) => {
                Input::ProbeEnded { peer, answer: Some(answer.clone()) }
            }
            (PacketContent::Layout(response), Some(_)) => Input::Layout(response.clone()),
            (PacketContent::Stored(response), Some(_)) => Input::Store(response.clone()),
            // The response is too late.
            _ => return,
        };
        self.feed(now, input, cx);
    }

    fn deadline(&self) -> Option<Time> {
        if self.restart_at.is_some() {
            return self.restart_at;
        }
        self.pending
            .values()
            .map(|pending| pending.due)
            .chain(self.task.deadline())
            .chain(self.drain_at)
            .min()
    }

    fn tick(&mut self, now: Time, cx: &mut Context<Packet>) {
        match self.restart_at {
            Some(at) if at <= now => {
                *self = Self::new(self.world.clone(), self.address, self.random.next_u64(), now)
            }
            Some(_) => return,
            None => {}
        }
        while let Some(number) =
            self.pending.iter().find(|(_, pending)| pending.due <= now).map(|(number, _)| *number)
        {
            let input = self.pending.remove(&number).unwrap().input;
            self.feed(now, input, cx);
        }
        if self.drain_at.take_if(|at| *at <= now).is_some()
            && self.world.borrow().now < START_TIME + FAULTY_PERIOD
        {
            self.feed(now, Input::Leave, cx);
        }
        let mut out = Vec::new();
        self.task.tick(now, &mut out);
        self.execute(now, out, cx);
        if self.random.chance(100) {
            self.task.check();
        }
    }
}
