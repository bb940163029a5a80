//! Generated programs of `main` and four actors, on one to three nodes with and without threads. A model checks their histories.
//!
//! | subject | what the programs contain |
//! |---|---|
//! | calls | `tell`, `send`, `ask` and `ask_retrying`, their four forms for groups of up to four actors, and `any` |
//! | callers | `main`, plain and async handlers, and futures of `ctx.run`; actors also call themselves |
//! | waits | at once, later, in `ctx.run`, with a timeout of zero, or cancelled |
//! | ends | `stop()`, `ctx.stop`, `ctx.stop_now`, `ctx.fail`, panics of handlers, and `shutdown_gracefully` |
//! | others | supervision, children, timers, `watch`, `ctx.watch`, and broken connections |
//!
//! The programs have no actors that move, no dead nodes, no large messages, no failures in `started`, `stopped` or futures, and no
//! ends that run out of time. For `ctx.watch`, the model checks that each event is true, but not that each one arrives.
//!
//! An actor awaits only those with higher numbers, so no program can block itself. `MESETA_SIM_SEEDS` sets the number of programs.

mod model;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use libactor::{
    ActorEvent, ActorGroup, ActorRef, Backoff, CallError, Context, Handles, Node, NodeConfig, Random, Reply,
    Request, StopReason, actor, message,
};

use self::model::{CallOutcome, HistoryEntry, ModelCall, ProgramLayout};
use crate::kit::Breaker;

/// The number of `main` as a sender. The actors follow.
const MAIN: usize = 0;
const ACTORS: usize = 4;
const MAILBOX: usize = 3;
const LONG: Duration = Duration::from_secs(60);

#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallWay {
    Tell,
    Send,
    Ask,
    /// With a timeout of zero.
    AskBriefly,
    AskRetrying,
    TellAll,
    SendAll,
    AskAll,
    AskAllRetrying,
    /// Asks the last actor of a group, when that has its turn.
    AskAny,
}

impl CallWay {
    fn is_one_way(self) -> bool {
        matches!(self, Self::Tell | Self::Send | Self::TellAll | Self::SendAll)
    }

    fn calls_all(self) -> bool {
        matches!(self, Self::TellAll | Self::SendAll | Self::AskAll | Self::AskAllRetrying)
    }
}

#[message]
#[derive(Clone, Copy)]
enum Receivers {
    Myself,
    /// A call that is not for a whole group reaches the last one.
    Others {
        first: usize,
        last: usize,
    },
}

/// The treatment of the future of a call.
#[message]
#[derive(Clone, Copy)]
enum WaitWay {
    AtOnce,
    /// At the end of the handler, the newest first.
    Later,
    Beside,
    Cancel,
    CancelAfterPoll,
}

#[message]
#[derive(Clone, Copy)]
enum HandlerForm {
    Plain,
    Async,
    /// Replies from a future of `ctx.run`.
    Deferred,
}

#[message]
#[derive(Clone)]
enum ScriptStep {
    Call {
        to: Receivers,
        way: CallWay,
        wait: WaitWay,
        form: HandlerForm,
        script: Vec<ScriptStep>,
    },
    /// Runs a script in a future of `ctx.run`.
    InFuture(Vec<ScriptStep>),
    Watch(usize),
    /// Breaks the connections that the performer's node has opened.
    Disconnect,
    Yield,
    Timer,
    /// Starts a child, and gives it a message.
    Child {
        is_supervised: bool,
    },
    StopOther(usize),
    Stop,
    StopNow,
    Fail,
    Panic,
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}

/// The shares of harmful steps, in thousandths.
#[derive(Clone, Copy)]
struct FaultRates {
    ends: u64,
    disconnects: u64,
}

/// Returns the steps of a handler of the actor `own`, which also suit actors with lower numbers.
fn generate(random: &mut Random, own: usize, length: u64, rates: FaultRates) -> Vec<ScriptStep> {
    use CallWay::*;
    let step = |_| {
        let to = own + 1 + random.below((ACTORS - own).max(1) as u64) as usize;
        if random.chance(rates.disconnects) {
            return ScriptStep::Disconnect;
        }
        if random.chance(rates.ends) {
            return match random.below(10) {
                0 if to <= ACTORS => ScriptStep::StopOther(to),
                1 => ScriptStep::Stop,
                2 => ScriptStep::StopNow,
                3..6 => ScriptStep::Fail,
                _ => ScriptStep::Panic,
            };
        }
        let calls_itself = own != MAIN && random.chance(100);
        if !calls_itself && (to > ACTORS || random.chance(200)) {
            return match random.below(12) {
                0 => ScriptStep::Timer,
                1 => ScriptStep::Child { is_supervised: random.chance(500) },
                2 | 3 if to <= ACTORS => ScriptStep::Watch(to),
                4 | 5 => ScriptStep::InFuture(generate(random, own, 2, rates)),
                _ => ScriptStep::Yield,
            };
        }
        let length = random.below(if calls_itself { 2 } else { 4 });
        let others =
            Receivers::Others { first: own + 1 + random.below((to - own) as u64) as usize, last: to };
        let way = if random.chance(700) {
            pick(random, &[Tell, Send, Send, Send, Ask, Ask, AskBriefly, AskRetrying])
        } else {
            pick(random, &[TellAll, SendAll, AskAll, AskAllRetrying, AskAny])
        };
        ScriptStep::Call {
            to: if calls_itself { Receivers::Myself } else { others },
            way,
            wait: pick(
                random,
                &[
                    WaitWay::AtOnce,
                    WaitWay::Later,
                    WaitWay::Beside,
                    WaitWay::Cancel,
                    WaitWay::CancelAfterPoll,
                ],
            ),
            form: pick(random, &[HandlerForm::Plain, HandlerForm::Async, HandlerForm::Deferred]),
            script: generate(random, if calls_itself { own } else { to }, length, rates),
        }
    };
    (0..length).map(step).collect()
}

/// The content of each call.
#[message]
#[derive(Clone)]
struct CallScript {
    /// The position of the call in the history, for each receiver.
    calls: BTreeMap<usize, usize>,
    steps: Vec<ScriptStep>,
}

#[message(reply = usize)]
#[derive(Clone)]
struct PlainCall(CallScript);

#[message(reply = usize)]
#[derive(Clone)]
struct AsyncCall(CallScript);

#[message(reply = usize)]
#[derive(Clone)]
struct DeferredCall(CallScript);

/// Has the position of its sender's `Started` in the history.
#[message]
struct TimerCall(usize);

#[derive(Clone, Default)]
struct SharedHistory(Arc<Mutex<Vec<HistoryEntry>>>);

impl SharedHistory {
    /// Returns the position of the entry.
    fn add(&self, entry: HistoryEntry) -> usize {
        let mut entries = self.0.lock().unwrap();
        entries.push(entry);
        entries.len() - 1
    }
}

/// The calls of one future. Dropping it records the unresolved ones as cancelled.
struct OpenCalls {
    history: SharedHistory,
    calls: Vec<usize>,
}

impl OpenCalls {
    /// Records the replies, which are absent for messages that expect none.
    fn resolve(&mut self, result: &Result<Vec<usize>, CallError>) {
        let is_group = self.calls.len() > 1;
        for (index, call) in self.calls.drain(..).enumerate() {
            let outcome = match result {
                Ok(replies) if replies.is_empty() => CallOutcome::Accepted,
                Ok(replies) => CallOutcome::Replied(replies[index]),
                Err(error) if is_group => CallOutcome::GroupError(error.clone()),
                Err(error) => CallOutcome::Error(error.clone()),
            };
            self.history.add(HistoryEntry::Resolved { call, outcome });
        }
    }
}

impl Drop for OpenCalls {
    fn drop(&mut self) {
        for &call in &self.calls {
            self.history.add(HistoryEntry::Resolved { call, outcome: CallOutcome::Cancelled });
        }
    }
}

#[derive(Clone)]
struct ScriptChild {
    parent: usize,
    history: SharedHistory,
    has_message: bool,
}

#[actor]
impl ScriptChild {
    async fn work(&mut self, _: TimerCall) {
        tokio::task::yield_now().await;
        self.has_message = true;
    }

    fn stopped(&self) {
        if self.has_message {
            self.history.add(HistoryEntry::ChildFinished(self.parent));
        }
    }
}

/// Runs scripts, as an actor or as `main`.
#[derive(Clone)]
struct Performer {
    number: usize,
    started_at: usize,
    /// By their numbers.
    others: Vec<ActorRef<Performer>>,
    breaker: Arc<Breaker>,
    history: SharedHistory,
}

#[actor(mailbox = 3)]
impl Performer {
    async fn started(&mut self) {
        tokio::task::yield_now().await;
        self.started_at = self.history.add(HistoryEntry::Started(self.number));
    }

    fn plain(&mut self, PlainCall(script): PlainCall, ctx: &mut Context<Self>) -> usize {
        let call = script.calls[&self.number];
        self.history.add(HistoryEntry::Entered { call });
        for step in script.steps {
            if let Some((_, future)) = self.begin(step, Some(ctx), false) {
                ctx.run(future, |_, (), _| {});
            }
        }
        self.history.add(HistoryEntry::Returned(self.number));
        call
    }

    async fn awaiting(&mut self, AsyncCall(script): AsyncCall, ctx: &mut Context<Self>) -> usize {
        let call = script.calls[&self.number];
        self.history.add(HistoryEntry::Entered { call });
        self.perform(script.steps, Some(ctx)).await;
        self.history.add(HistoryEntry::Returned(self.number));
        call
    }

    async fn deferred(
        &mut self,
        DeferredCall(script): DeferredCall,
        reply: Reply<usize>,
        ctx: &mut Context<Self>,
    ) {
        let call = self.awaiting(AsyncCall(script), ctx).await;
        ctx.run(tokio::task::yield_now(), move |_, (), _| reply.send(call));
    }

    fn event(&mut self, event: ActorEvent) {
        let (ActorEvent::Restarted { actor, .. } | ActorEvent::Ended { actor, .. }) = &event;
        self.history.add(HistoryEntry::Notified {
            watcher: self.number,
            actor: actor.name().parse().unwrap(),
            is_restart: matches!(event, ActorEvent::Restarted { .. }),
        });
    }

    fn timer(&mut self, TimerCall(started_at): TimerCall) {
        assert_eq!(started_at, self.started_at, "the timer of a failed state has arrived");
    }

    async fn stopped(&mut self, reason: StopReason) {
        tokio::task::yield_now().await;
        self.history.add(HistoryEntry::Stopped(self.number, reason));
    }
}

impl Performer {
    async fn perform(&self, script: Vec<ScriptStep>, mut ctx: Option<&mut Context<Self>>) {
        let mut later = Vec::new();
        let is_in_async_handler = ctx.is_some();
        for step in script {
            match (self.begin(step, ctx.as_deref_mut(), is_in_async_handler), &mut ctx) {
                (Some((WaitWay::AtOnce, future)), _) => future.await,
                (Some((WaitWay::Beside, future)), Some(ctx)) => ctx.run(future, |_, (), _| {}),
                (Some((WaitWay::Later | WaitWay::Beside, future)), _) => later.push(future),
                (Some((WaitWay::CancelAfterPoll, future)), _) => future.now_or_never().unwrap_or_default(),
                (Some((WaitWay::Cancel, _)) | None, _) => {}
            }
        }
        while let Some(future) = later.pop() {
            future.await;
        }
    }

    fn begin(
        &self,
        step: ScriptStep,
        ctx: Option<&mut Context<Self>>,
        is_in_async_handler: bool,
    ) -> Option<(WaitWay, BoxFuture<'static, ()>)> {
        let record = |entry| self.history.add(entry);
        match (step, ctx) {
            (ScriptStep::Call { to, way, wait, form, script }, _) => {
                let future = self.call(to, way, form, script, is_in_async_handler);
                if matches!(way, CallWay::Tell | CallWay::TellAll) {
                    future.now_or_never().unwrap();
                    return None;
                }
                return Some((wait, future));
            }
            (ScriptStep::StopOther(other), _) => {
                record(HistoryEntry::StopRequested { by: self.number, actor: other });
                return Some((WaitWay::AtOnce, self.others[other].stop().boxed()));
            }
            (ScriptStep::Disconnect, _) => {
                record(HistoryEntry::Disconnected(self.number));
                self.breaker.disconnect();
            }
            (ScriptStep::Yield, _) | (_, None) => {
                return Some((WaitWay::AtOnce, tokio::task::yield_now().boxed()));
            }
            (ScriptStep::InFuture(script), Some(ctx)) => {
                let performer = self.clone();
                ctx.run(async move { performer.perform(script, None).await }, |_, (), _| {});
            }
            (ScriptStep::Watch(actor), Some(ctx)) => {
                record(HistoryEntry::WatchBegan { watcher: self.number, actor });
                ctx.watch(&self.others[actor]);
            }
            (ScriptStep::Timer, Some(ctx)) => {
                drop(ctx.tell_after(Duration::ZERO, TimerCall(self.started_at)))
            }
            (ScriptStep::Child { is_supervised }, Some(ctx)) => {
                let name = record(HistoryEntry::ChildStarted(self.number)).to_string();
                let state =
                    ScriptChild { parent: self.number, history: self.history.clone(), has_message: false };
                let child = if is_supervised {
                    ctx.supervise(&name, move || state.clone())
                } else {
                    ctx.spawn_child(&name, state)
                };
                child.unwrap().tell(TimerCall(0)).unwrap();
            }
            (ScriptStep::Stop, Some(ctx)) => {
                record(HistoryEntry::StopRequested { by: self.number, actor: self.number });
                ctx.stop();
            }
            (ScriptStep::StopNow, Some(ctx)) => {
                record(HistoryEntry::DroppedMailbox(self.number));
                ctx.stop_now();
            }
            (ScriptStep::Fail, Some(ctx)) => {
                record(HistoryEntry::Failed(self.number));
                ctx.fail("on request");
            }
            (ScriptStep::Panic, Some(_)) => {
                record(HistoryEntry::Failed(self.number));
                std::panic::resume_unwind(Box::new("on request"));
            }
        }
        None
    }

    /// Makes a call, and returns the future that records its outcome.
    fn call(
        &self,
        to: Receivers,
        way: CallWay,
        form: HandlerForm,
        steps: Vec<ScriptStep>,
        is_in_async_handler: bool,
    ) -> BoxFuture<'static, ()> {
        let members = match to {
            Receivers::Myself => self.number..=self.number,
            Receivers::Others { first, last } => first..=last,
        };
        let mut calls = BTreeMap::new();
        for to in members.clone().filter(|member| way.calls_all() || member == members.end()) {
            let call = ModelCall { from: self.number, to, way, is_in_async_handler };
            calls.insert(to, self.history.add(HistoryEntry::Called(call)));
        }
        let mut open = OpenCalls { history: self.history.clone(), calls: calls.values().copied().collect() };
        let group = ActorGroup::from(self.others[members].to_vec());
        let script = CallScript { calls, steps };
        let result = match form {
            HandlerForm::Plain => call_group(&group, way, PlainCall(script)),
            HandlerForm::Async => call_group(&group, way, AsyncCall(script)),
            HandlerForm::Deferred => call_group(&group, way, DeferredCall(script)),
        };
        result.map(move |result| open.resolve(&result)).boxed()
    }
}

/// Makes a call, and returns the future of its replies.
fn call_group<M: Request<Reply = usize> + Clone>(
    group: &ActorGroup<Performer>,
    way: CallWay,
    message: M,
) -> BoxFuture<'static, Result<Vec<usize>, CallError>>
where
    Performer: Handles<M>,
{
    let actor = group.last().unwrap();
    let no_reply = |()| Vec::new();
    let one_reply = |reply| vec![reply];
    match way {
        CallWay::Tell => std::future::ready(actor.tell(message).map(no_reply)).boxed(),
        CallWay::TellAll => std::future::ready(group.tell_all(message).map(no_reply)).boxed(),
        CallWay::Send => actor.recipient::<M>().send(message).map_ok(no_reply).boxed(),
        CallWay::SendAll => group.send_all(message).map_ok(no_reply).boxed(),
        CallWay::Ask => actor.ask(message, LONG).map_ok(one_reply).boxed(),
        CallWay::AskBriefly => actor.ask(message, Duration::ZERO).map_ok(one_reply).boxed(),
        CallWay::AskRetrying => actor.ask_retrying(message, LONG).map_ok(one_reply).boxed(),
        CallWay::AskAll => group.ask_all(message, LONG).boxed(),
        CallWay::AskAllRetrying => group.ask_all_retrying(message, LONG).boxed(),
        CallWay::AskAny => {
            for earlier in &group[..group.len() - 1] {
                assert_eq!(group.any(), Ok(earlier));
            }
            group.any().unwrap().ask(message, LONG).map_ok(one_reply).boxed()
        }
    }
}

async fn run_program(seed: u64) {
    let random = &mut Random::new(seed);
    let breakers: Vec<Arc<Breaker>> = (0..pick(random, &[1, 2, 3])).map(|_| Arc::default()).collect();
    let mut nodes = Vec::new();
    for breaker in &breakers {
        let workers = pick(random, &[0, 2]);
        let config = NodeConfig { workers, dialer: Some(breaker.clone()), ..NodeConfig::default() };
        nodes.push(Node::bind(config).await.unwrap());
    }
    let layout = ProgramLayout {
        homes: (0..=ACTORS).map(|_| random.below(nodes.len() as u64) as usize).collect(),
        is_supervised: (0..=ACTORS).map(|_| random.chance(800)).collect(),
    };
    let history = SharedHistory::default();
    let home = |number: usize| &nodes[layout.homes[number]];
    let performer = |number| {
        let others =
            (0..=ACTORS).map(|other| home(number).actor(home(other).pid(&other.to_string()))).collect();
        let breaker = breakers[layout.homes[number]].clone();
        Performer { number, started_at: 0, others, breaker, history: history.clone() }
    };
    for number in (1..=ACTORS).rev() {
        let state = performer(number);
        if layout.is_supervised[number] {
            let backoff = Backoff { min: Duration::ZERO, ..Backoff::default() };
            home(number).supervise_with(&number.to_string(), backoff, move || state.clone()).unwrap();
        } else {
            home(number).spawn(&number.to_string(), state).unwrap();
        }
    }
    let main = performer(MAIN);
    let actors = ActorGroup::from(main.others[1..].to_vec());
    let watches: Vec<_> = actors.iter().map(ActorRef::watch).collect();
    // The replies show that the watches have begun.
    let greet = |to| ScriptStep::Call {
        to: Receivers::Others { first: to, last: to },
        way: CallWay::Ask,
        wait: WaitWay::AtOnce,
        form: HandlerForm::Plain,
        script: Vec::new(),
    };
    main.perform((1..=ACTORS).map(greet).collect(), None).await;
    let rates = FaultRates { ends: pick(random, &[0, 20, 100]), disconnects: pick(random, &[0, 0, 40]) };
    main.perform(generate(random, MAIN, 50, rates), None).await;
    if rates.disconnects > 0 {
        // These requests must report the messages that `main` has lost last.
        main.perform((1..=ACTORS).map(greet).collect(), None).await;
    }
    if let [node] = &nodes[..] {
        node.shutdown_gracefully(LONG).await;
    } else {
        for (number, other) in main.others.iter().enumerate().take(ACTORS + 1).skip(1) {
            history.add(HistoryEntry::Finishing(number));
            other.stop().await;
            if rates.disconnects > 0 {
                // The stop may have been lost with a connection.
                performer(number).others[number].stop().await;
            }
            home(number).flush_calls().await;
        }
    }
    for (number, mut watch) in (1..).zip(watches) {
        while let Some(event) = watch.next().await {
            history.add(HistoryEntry::Watched {
                actor: number,
                is_restart: matches!(event, ActorEvent::Restarted { .. }),
            });
        }
    }
    // Threads and sockets can give the same seed another history.
    let entries = std::mem::take(&mut *history.0.lock().unwrap());
    let result = std::panic::catch_unwind(|| model::check(&layout, &entries));
    assert!(result.is_ok(), "{layout:?}\n{:?}", Vec::from_iter(entries.iter().enumerate()));
}

#[test]
fn generated_programs_keep_all_rules() {
    for seed in 0..std::env::var("MESETA_SIM_SEEDS").map_or(150, |count| count.parse().unwrap()) {
        println!("seed {seed}");
        libactor::__private::run_test(run_program(seed));
    }
}
