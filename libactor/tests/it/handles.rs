//! Typed handles, and handlers that await. `generated.rs` checks order, loss and back-pressure.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use libactor::placement::{InPlace, uptime};
use libactor::{
    ActorEvent, ActorGroup, ActorRef, CallError, Context, Node, NodeConfig, Recipient, StopReason, actor,
    message,
};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};

use crate::kit::Breaker;

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(20);

#[message(reply = i64)]
#[derive(Clone)]
struct Add(i64);

/// Waits for a permit of the actor's gate.
#[message(reply = ())]
struct Pass;

#[message]
struct Crash;

#[message]
struct Refuse;

#[message(reply = Value)]
struct Mirror(Value);

#[message(reply = Result<i64, CallError>)]
struct Relay(Recipient<Add>);

/// Sends without awaiting.
#[message]
struct Pump(Recipient<Pass>);

#[message(reply = ())]
struct Follow(ActorRef<Cell>);

/// Waits for a future of `ctx.run`.
#[message(reply = ())]
struct AwaitOwnFuture;

/// Sends this number of messages to itself, from separate futures of `ctx.run`.
#[message]
struct FeedItself(usize);

/// Starts a future of `ctx.run` that panics while the next handler waits for the gate.
#[message]
struct CrashLater;

#[derive(Clone)]
struct Cell {
    sum: i64,
    gate: Arc<Semaphore>,
    lines: mpsc::Sender<String>,
    /// Gets the sum at the end.
    heir: Option<ActorRef<Cell>>,
}

#[actor(mailbox = 4)]
impl Cell {
    fn add(&mut self, Add(number): Add) -> i64 {
        self.sum += number;
        self.sum
    }

    async fn pass(&mut self, _: Pass) {
        self.gate.acquire().await.unwrap().forget();
        self.sum += 1;
    }

    async fn crash(&mut self, _: Crash) {
        self.sum += 1000;
        tokio::task::yield_now().await;
        panic!("half of a change");
    }

    fn refuse(&self, _: Refuse) -> Result<(), &'static str> {
        Err("refused")
    }

    fn mirror(&self, Mirror(value): Mirror) -> Value {
        value
    }

    async fn relay(&self, Relay(other): Relay) -> Result<i64, CallError> {
        other.ask(Add(1), LONG).await
    }

    fn pump(&mut self, Pump(other): Pump, ctx: &mut Context<Self>) {
        ctx.run(other.send(Pass), |_, sent, _| sent.unwrap());
    }

    fn feed_itself(&self, FeedItself(count): FeedItself, ctx: &mut Context<Self>) {
        for myself in vec![ctx.myself(); count] {
            ctx.run(async move { myself.send(Add(1)).await }, |_, sent, _| sent.unwrap());
        }
    }

    fn crash_later(&self, _: CrashLater, ctx: &mut Context<Self>) {
        let gate = self.gate.clone();
        let crash = async move {
            gate.add_permits(1);
            panic!("in the background");
        };
        ctx.run(crash, |_, (), _| {});
    }

    fn follow(&self, Follow(other): Follow, ctx: &mut Context<Self>) {
        ctx.watch(&other);
    }

    async fn event(&self, event: ActorEvent) {
        let line = match event {
            ActorEvent::Restarted { actor, reason } => format!("{} restarted: {reason}", actor.name()),
            ActorEvent::Ended { actor, reason } => format!("{} ended: {reason}", actor.name()),
        };
        self.lines.send(line).await.unwrap();
    }

    async fn await_own_future(&self, _: AwaitOwnFuture, ctx: &mut Context<Self>) {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        ctx.run(async move { sender.send(()).unwrap() }, |_, (), _| {});
        receiver.await.unwrap();
    }

    async fn stopped(&mut self) {
        if let Some(heir) = &self.heir {
            heir.ask(Add(self.sum), LONG).await.unwrap();
        }
        // An error means that the test does not read the lines.
        let _ = self.lines.send(format!("saved {}", self.sum)).await;
    }
}

fn cell() -> (Cell, mpsc::Receiver<String>) {
    let (lines, seen) = mpsc::channel(100);
    (Cell { sum: 0, gate: Arc::new(Semaphore::new(0)), lines, heir: None }, seen)
}

async fn node() -> Node {
    Node::bind(NodeConfig::default()).await.unwrap()
}

/// Returns the nodes of a caller and of its actor: first the same one, and then two.
async fn placements() -> [[Node; 2]; 2] {
    let single = node().await;
    [[single.clone(), single], [node().await, node().await]]
}

fn supervise(caller: &Node, home: &Node, name: &str, state: Cell) -> ActorRef<Cell> {
    caller.actor(home.supervise(name, move || state.clone()).unwrap().pid().clone())
}

#[libactor::test]
async fn stopped_without_a_reason_saves_no_half_change() {
    let node = node().await;
    let (state, mut lines) = cell();
    let actor = supervise(&node, &node, "a", state);
    actor.tell(Crash).unwrap();
    actor.tell(Add(5)).unwrap();
    actor.stop().await;
    assert_eq!(lines.recv().await.unwrap(), "saved 5");
    assert!(matches!(actor.tell(Add(1)), Err(CallError::Ended(..))));
}

#[libactor::test]
async fn watcher_learns_of_restarts_and_of_the_end() {
    for [here, there] in placements().await {
        let (state, mut lines) = cell();
        let watcher = here.spawn("watcher", state).unwrap();
        let actor = supervise(&here, &there, "a", cell().0);
        watcher.ask(Follow(actor.clone()), LONG).await.unwrap();
        actor.tell(Crash).unwrap();
        assert_eq!(
            lines.recv().await.unwrap(),
            "a restarted: panicked while handling 'Crash': half of a change"
        );
        actor.tell(Refuse).unwrap();
        assert_eq!(lines.recv().await.unwrap(), "a restarted: refused");
        actor.stop().await;
        assert_eq!(lines.recv().await.unwrap(), "a ended: stopped");
    }
}

#[libactor::test]
async fn sender_and_watcher_learn_of_a_dead_process() {
    let here = node().await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let actor = here.actor::<Cell>(libactor::Pid::new("a", listener.local_addr().unwrap()));
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    assert_eq!(actor.ended().await, StopReason::Lost);
    let mut accepted = 0;
    while actor.send(Add(1)).await.is_ok() {
        accepted += 1;
        assert!(accepted < 20);
    }
    assert!(matches!(actor.ask(Add(1), LONG).await, Err(CallError::Gap(..) | CallError::Lost(_))));
}

#[libactor::test]
async fn timeout_says_what_the_actor_waits_for() {
    for [here, there] in placements().await {
        let state = cell().0;
        let front = supervise(&here, &there, "front", state.clone());
        let back = there.spawn("back", state.clone()).unwrap();
        assert!(matches!(front.ask(Relay(front.recipient()), LONG).await, Ok(Err(CallError::AsksItself(_)))));
        back.tell(Pass).unwrap();
        let relayed = front.ask(Relay(back.recipient()), LONG);
        let expected = format!("its handler of 'Relay' waits for the call 'Add' to {back}");
        while !front.ask(Add(0), SHORT).await.unwrap_err().to_string().contains(&expected) {}
        state.gate.add_permits(1);
        assert_eq!(relayed.await, Ok(Ok(2)));
    }
}

#[libactor::test]
async fn activity_omits_the_flushes_behind_a_waiting_handler() {
    let node = crate::kit::node().await;
    let state = cell().0;
    let actor = node.spawn("cell", state.clone()).unwrap();
    let await_messages = async |count: usize| {
        while node.activity("cell").is_none_or(|now| now.handler.is_none() || now.messages != count) {
            tokio::task::yield_now().await;
        }
    };
    actor.tell(Pass).unwrap();
    await_messages(1).await;
    actor.tell(Pass).unwrap();
    await_messages(2).await;
    let pid = node.pid("cell");
    let (flushed, ()) = tokio::join!(node.ask(&pid, libactor::Flush, LONG), async {
        // The next turn takes both the second message and the flush.
        state.gate.add_permits(1);
        await_messages(1).await;
        state.gate.add_permits(1);
    });
    flushed.unwrap();
}

#[libactor::test]
async fn actor_that_does_not_await_its_sends_slows_down_too() {
    let node = node().await;
    let state = cell().0;
    let sink = node.spawn("sink", state.clone()).unwrap();
    let stage = node.spawn("stage", state.clone()).unwrap();
    let mut accepted = 0;
    for _ in 0..200 {
        accepted += i64::from(stage.send(Pump(sink.recipient())).now_or_never().is_some());
        tokio::task::yield_now().await;
    }
    assert_eq!(accepted, 4 + 16 + 4);
    state.gate.add_permits(200);
    stage.stop().await;
    assert_eq!(sink.ask(Add(0), LONG).await, Ok(accepted));
}

#[libactor::test]
async fn futures_run_only_when_woken_and_also_during_a_handler() {
    struct Gateway(Arc<AtomicUsize>);

    #[actor]
    impl Gateway {
        fn started(&mut self, ctx: &mut Context<Self>) {
            for polls in vec![self.0.clone(); 1000] {
                let count = move |_: &mut std::task::Context<'_>| {
                    polls.fetch_add(1, Ordering::Relaxed);
                    Poll::<()>::Pending
                };
                ctx.run(std::future::poll_fn(count), |_, (), _| {});
            }
        }

        fn add(&self, _: Add) -> i64 {
            self.0.load(Ordering::Relaxed) as i64
        }
    }

    let node = node().await;
    let gateway = node.spawn("gateway", Gateway(Arc::default())).unwrap();
    for _ in 0..50 {
        gateway.ask(Add(0), LONG).await.unwrap();
    }
    assert_eq!(gateway.ask(Add(0), LONG).await, Ok(1000));
    assert_eq!(node.spawn("a", cell().0).unwrap().ask(AwaitOwnFuture, LONG).await, Ok(()));
}

#[libactor::test]
async fn other_version_of_a_message_gets_its_value_or_an_error() {
    #[message(name = "Add", reply = u64)]
    struct OldAdd(u64);

    struct OldCell;

    #[actor]
    impl OldCell {
        fn add(&self, _: OldAdd) -> u64 {
            0
        }
    }

    let here = node().await;
    let actor = supervise(&here, &node().await, "a", cell().0);
    let old = here.actor::<OldCell>(actor.pid().clone());
    assert_eq!(old.ask(OldAdd(101), LONG).await, Ok(101));
    assert!(matches!(old.ask(OldAdd(u64::MAX), LONG).await, Err(CallError::InvalidMessage(..))));
    let value = json!({ "list": [1, -2, 0.5, null], "text": "x" });
    assert_eq!(actor.ask(Mirror(value.clone()), LONG).await, Ok(value));
    old.tell(OldAdd(u64::MAX)).unwrap();
    let error = old.ask(OldAdd(0), LONG).await.unwrap_err();
    assert!(error.to_string().contains("may be lost, because the receiver rejects 'Add'"), "{error}");
    assert_eq!(old.ask(OldAdd(0), LONG).await, Ok(101));
}

#[libactor::test]
async fn group_calls_all_actors_or_one_in_turn() {
    let here = node().await;
    let there = node().await;
    let mut group: ActorGroup<Cell> =
        [&here, &there].into_iter().map(|home| supervise(&here, home, "a", cell().0)).collect();
    for number in [1, 10, 100] {
        group.clone().any().unwrap().tell(Add(number)).unwrap();
    }
    group.send_all(Add(1)).await.unwrap();
    assert_eq!(group.ask_all(Add(0), LONG).await, Ok(vec![102, 11]));
    group.clear();
    assert_eq!(group.any(), Err(CallError::EmptyGroup));
}

#[libactor::test]
async fn stages_that_share_a_budget_do_not_block_one_another() {
    #[message(reply = ())]
    #[derive(Clone)]
    struct Chunk(bytes::Bytes);

    struct Stage(Option<ActorRef<Stage>>);

    #[actor]
    impl Stage {
        async fn chunk(&self, chunk: Chunk) {
            if let Some(next) = &self.0 {
                next.ask(chunk, LONG).await.unwrap();
            }
        }
    }

    let here = node().await;
    let there = node().await;
    let sink = there.spawn("sink", Stage(None)).unwrap();
    let second = here.spawn("second", Stage(Some(here.actor(sink.pid().clone())))).unwrap();
    let first = |name| there.spawn(name, Stage(Some(there.actor(second.pid().clone())))).unwrap();
    let firsts: ActorGroup<Stage> =
        ["a", "b", "c", "d"].into_iter().map(|name| here.actor(first(name).pid().clone())).collect();
    firsts.ask_all(Chunk(vec![0; 13 << 20].into()), LONG).await.unwrap();
}

#[test]
fn end_of_a_program_empties_the_mailboxes_and_stops_the_newest_actor_first() {
    let (state, mut lines) = cell();
    libactor::run(async {
        let node = node().await;
        let heir = node.spawn("heir", state.clone()).unwrap();
        let actor = node.spawn("a", Cell { heir: Some(heir.clone()), ..state }).unwrap();
        heir.tell(Add(10)).unwrap();
        heir.tell(Relay(actor.recipient())).unwrap();
    });
    assert_eq!(lines.try_recv().unwrap(), "saved 1");
    assert_eq!(lines.try_recv().unwrap(), "saved 11");
}

#[libactor::test]
async fn actors_pause_while_their_node_has_no_lease() {
    let node = node().await;
    let actor = node.spawn("a", cell().0).unwrap();
    assert_eq!(actor.ask(Add(1), LONG).await, Ok(1));
    node.lease().extend(uptime());
    assert!(matches!(actor.ask(Add(1), SHORT).await, Err(CallError::TimedOut(..))));
    node.lease().extend(uptime() + 10 * LONG);
    assert_eq!(actor.ask(Add(1), LONG).await, Ok(3));
}

#[libactor::test]
async fn handle_remembers_the_failure_of_its_actor() {
    let actor = node().await.spawn("cell", cell().0).unwrap();
    actor.tell(Crash).unwrap();
    let reason = actor.ended().await;
    assert!(!reason.is_orderly());
    assert_eq!(actor.ended().await, reason);
}

#[libactor::test]
async fn orderly_end_cancels_a_handler_that_hangs() {
    let node = node().await;
    let actor = node.spawn("cell", cell().0).unwrap();
    actor.tell(Pass).unwrap();
    node.shutdown_gracefully(SHORT * 10).await;
    let reason = actor.ended().await.to_string();
    assert!(
        reason.contains("was cancelled while handling 'Pass', because the time for its end is over"),
        "{reason}"
    );
}

static UNSTARTED_STOPS: AtomicUsize = AtomicUsize::new(0);

struct Unstartable;

#[actor]
impl Unstartable {
    fn started(&mut self) -> Result<(), &'static str> {
        Err("no database")
    }

    fn stopped(&mut self, _: StopReason) {
        UNSTARTED_STOPS.fetch_add(1, Ordering::Relaxed);
    }

    fn add(&self, Add(number): Add) -> i64 {
        number
    }
}

#[libactor::test]
async fn actor_that_cannot_start_says_so_and_can_be_stopped() {
    let host = node().await;
    let local = host.supervise("unstartable", || Unstartable).unwrap();
    local.watch().next().await;
    let error = local.ask(Add(1), SHORT).await.unwrap_err().to_string();
    assert!(error.contains("it cannot start") && error.contains("no database"), "{error}");
    let remote = node().await.actor::<Unstartable>(local.pid().clone());
    remote.tell(Add(1)).unwrap();
    tokio::time::timeout(LONG, remote.stop()).await.unwrap();
    assert!(!local.ended().await.is_orderly());
    assert_eq!(UNSTARTED_STOPS.load(Ordering::Relaxed), 0);
}

#[message(reply = ActorRef<Cell>)]
struct StartCell;

struct Nursery;

#[actor]
impl Nursery {
    fn start_cell(&self, _: StartCell, ctx: &mut Context<Self>) -> ActorRef<Cell> {
        ctx.spawn_child("cell", cell().0).unwrap()
    }
}

#[libactor::test]
async fn deadline_of_a_parent_reaches_its_children() {
    let node = node().await;
    let parent = node.spawn("parent", Nursery).unwrap();
    let child = parent.ask(StartCell, LONG).await.unwrap();
    child.tell(Pass).unwrap();
    child.ask(Add(1), SHORT).await.unwrap_err();
    let stopped = parent.stop();
    node.cancel_overdue("parent");
    stopped.await;
    assert!(!child.ended().await.is_orderly());
}

#[libactor::test]
async fn deadline_reaches_the_children_of_a_parent_that_awaits_in_stopped() {
    struct SlowParent(ActorRef<Cell>);

    #[actor]
    impl SlowParent {
        fn start_cell(&self, _: StartCell, ctx: &mut Context<Self>) -> ActorRef<Cell> {
            ctx.spawn_child("cell", cell().0).unwrap()
        }

        async fn stopped(&self, ctx: &mut Context<Self>) {
            ctx.node().cancel_overdue("parent");
            self.0.ask(Add(1), LONG).await.unwrap();
        }
    }

    let node = node().await;
    let parent = node.spawn("parent", SlowParent(node.spawn("store", cell().0).unwrap())).unwrap();
    let child = parent.ask(StartCell, LONG).await.unwrap();
    let ended = child.ended();
    child.tell(Pass).unwrap();
    child.ask(Add(1), SHORT).await.unwrap_err();
    parent.stop().await;
    assert!(!ended.await.is_orderly());
}

#[libactor::test]
async fn gap_is_reported_to_the_sender_of_the_lost_messages() {
    let breaker = Arc::new(Breaker::default());
    let here =
        Node::bind(NodeConfig { dialer: Some(breaker.clone()), ..NodeConfig::default() }).await.unwrap();
    let there = node().await;
    let state = cell().0;
    let sink = supervise(&here, &there, "sink", state.clone());
    let other = supervise(&here, &there, "other", cell().0);
    let stage = here.spawn("stage", cell().0).unwrap();
    let blocked = supervise(&here, &there, "blocked", state.clone());
    // The stage is the only one that sends a message without a reply to the sink.
    stage.tell(Pump(sink.recipient())).unwrap();
    stage.ask(Add(0), LONG).await.unwrap();
    let broken = blocked.ask(Pass, LONG);
    other.ask(Add(0), LONG).await.unwrap();
    breaker.disconnect();
    assert!(matches!(broken.await, Err(CallError::Lost(_))));
    state.gate.add_permits(2);
    here.flush_calls().await;
    assert_eq!(sink.send(Add(1)).await, Ok(()));
    assert_eq!(sink.ask(Add(0), LONG).await, Ok(2));
    assert!(matches!(stage.ask(Relay(sink.recipient()), LONG).await, Ok(Err(CallError::Gap(..)))));
    assert_eq!(stage.ask(Relay(sink.recipient()), LONG).await, Ok(Ok(3)));
}

#[libactor::test]
async fn cancelled_request_leaves_a_gap_to_the_next_one() {
    let here = node().await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let actor = here.actor::<Cell>(libactor::Pid::new("a", listener.local_addr().unwrap()));
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    actor.tell(Add(1)).unwrap();
    here.flush_calls().await;
    let cancelled = actor.ask(Add(1), LONG);
    here.flush_calls().await;
    drop(cancelled);
    assert!(matches!(actor.ask(Add(1), LONG).await, Err(CallError::Gap(..))));
}

#[libactor::test]
async fn future_that_sends_to_its_own_actor_waits_for_room() {
    let actor = node().await.spawn("cell", cell().0).unwrap();
    actor.tell(FeedItself(100)).unwrap();
    while actor.ask(Add(0), LONG).await.unwrap() < 100 {}
}

#[libactor::test]
async fn withdrawn_call_no_longer_waits_for_the_budget() {
    let here = node().await;
    let there = node().await;
    let large = || Mirror(Value::String("x".repeat(13 << 20)));
    for name in ["a", "b", "c", "d"] {
        let blocked = supervise(&here, &there, name, cell().0);
        blocked.tell(Pass).unwrap();
        blocked.tell(large()).unwrap();
    }
    let actor = supervise(&here, &there, "idle", cell().0);
    let other = supervise(&here, &there, "other", cell().0);
    other.ask(Add(0), LONG).await.unwrap();
    let mut waiting = Box::pin(actor.ask(large(), LONG));
    other.ask(Add(0), LONG).await.unwrap();
    assert!(waiting.as_mut().now_or_never().is_none());
    drop(waiting);
    assert_eq!(actor.ask(Add(1), LONG).await, Ok(1));
}

#[libactor::test]
async fn handle_does_not_watch_the_successor_of_its_actor() {
    let node = node().await;
    let old = node.spawn("cell", cell().0).unwrap();
    old.tell(Crash).unwrap();
    let reason = old.ended().await;
    node.spawn("cell", cell().0).unwrap();
    assert_eq!(old.ended().now_or_never(), Some(reason));
}

#[libactor::test]
async fn threads_that_send_at_once_share_one_window() {
    let here = node().await;
    let there = node().await;
    // This thread does not yield, so no message leaves its queue.
    let actors: Vec<_> = (0..2000).map(|number| here.actor::<Cell>(there.pid(&number.to_string()))).collect();
    let accepted = AtomicUsize::new(0);
    let fill_queues = || {
        for actor in &actors {
            while actor.send(Add(1)).now_or_never().is_some() {
                accepted.fetch_add(1, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(fill_queues);
        }
    });
    assert_eq!(accepted.into_inner(), 4 * actors.len());
    here.take_unsent_calls();
}

#[libactor::test]
async fn end_waits_for_an_actor_that_makes_progress() {
    struct Stage(ActorRef<Cell>);

    #[actor]
    impl Stage {
        async fn pass(&self, _: Pass) {
            tokio::time::sleep(Duration::from_millis(100)).await;
            self.0.send(Add(1)).await.unwrap();
        }
    }

    struct Parent(ActorRef<Cell>);

    #[actor]
    impl Parent {
        fn started(&self, ctx: &mut Context<Self>) {
            fill(&ctx.spawn_child("stage", Stage(self.0.clone())).unwrap());
        }
    }

    fn fill(stage: &ActorRef<Stage>) {
        (0..200).for_each(|_| stage.tell(Pass).unwrap());
    }

    tokio::time::pause();
    for is_child in [false, true] {
        let node = node().await;
        let (state, mut lines) = cell();
        let sink = node.spawn("sink", state).unwrap();
        if is_child {
            node.spawn("parent", Parent(sink)).unwrap();
        } else {
            fill(&node.spawn("stage", Stage(sink)).unwrap());
        }
        node.shutdown_gracefully(Duration::from_secs(30)).await;
        assert_eq!(lines.try_recv().unwrap(), "saved 200");
    }
}

#[libactor::test]
async fn end_keeps_the_older_actors_for_one_that_waits_for_a_future() {
    struct Saver(ActorRef<Cell>);

    #[actor]
    impl Saver {
        fn pass(&self, _: Pass, ctx: &mut Context<Self>) {
            ctx.run(tokio::time::sleep(Duration::from_millis(18_500)), |saver, (), _| {
                saver.0.tell(Add(7)).unwrap();
            });
        }
    }

    tokio::time::pause();
    let node = node().await;
    let (state, mut lines) = cell();
    let sink = node.spawn("sink", state).unwrap();
    node.spawn("saver", Saver(sink)).unwrap().tell(Pass).unwrap();
    node.shutdown_gracefully(Duration::from_secs(30)).await;
    assert_eq!(lines.try_recv().unwrap(), "saved 7");
}

#[libactor::test]
async fn end_of_a_parent_reports_the_failed_save_of_a_child() {
    struct Ledger;

    #[actor]
    impl Ledger {
        fn stopped(&self) -> Result<(), &'static str> {
            Err("disk full")
        }
    }

    struct Parent;

    #[actor]
    impl Parent {
        fn pass(&self, _: Pass, ctx: &mut Context<Self>) {
            ctx.spawn_child("ledger", Ledger).unwrap();
        }
    }

    let node = node().await;
    let (report, reported) = tokio::sync::oneshot::channel();
    let ended = move |_, failure| report.send(failure).unwrap();
    let parent = node.supervise_in_place("parent", InPlace::default(), || Some(Parent), ended).unwrap();
    node.ask(parent.pid(), Pass, LONG).await.unwrap();
    node.stop_when_empty("parent", &StopReason::Shutdown);
    assert_eq!(reported.await.unwrap().as_deref(), Some("in a child: disk full"));
}

#[libactor::test]
async fn panic_of_a_future_lets_the_running_handler_finish() {
    let actor = node().await.spawn("cell", cell().0).unwrap();
    actor.tell(CrashLater).unwrap();
    assert_eq!(actor.ask(Pass, LONG).await, Ok(()));
    let reason = "panicked in a future of `ctx.run`: in the background";
    assert_eq!(actor.ended().await, StopReason::Failed(reason.into()));
}

#[libactor::test]
async fn stop_survives_a_failed_start() {
    struct Hesitant {
        can_start: bool,
    }

    #[actor]
    impl Hesitant {
        fn started(&self) -> Result<(), &'static str> {
            if self.can_start { Ok(()) } else { Err("no database") }
        }

        fn add(&self, Add(number): Add) -> i64 {
            number
        }
    }

    let mut starts = 0;
    let make = move || {
        starts += 1;
        Hesitant { can_start: starts > 2 }
    };
    let actor = node().await.supervise("hesitant", make).unwrap();
    let reply = actor.ask(Add(1), LONG);
    actor.stop().await;
    assert_eq!(reply.await, Ok(1));
}

#[libactor::test]
async fn backlog_leaves_time_for_the_older_actors() {
    struct Worker;

    #[actor]
    impl Worker {
        async fn pass(&self, _: Pass) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    struct Parent(Cell);

    #[actor]
    impl Parent {
        fn started(&self, ctx: &mut Context<Self>) {
            ctx.spawn_child("saver", self.0.clone()).unwrap();
            fill(&ctx.spawn_child("worker", Worker).unwrap());
        }
    }

    fn fill(worker: &ActorRef<Worker>) {
        (0..400).for_each(|_| worker.tell(Pass).unwrap());
    }

    #[derive(Debug, PartialEq)]
    enum End {
        Roots,
        Children,
        /// As a pool does it.
        ChildrenWithoutLimit,
    }

    tokio::time::pause();
    for end in [End::Roots, End::Children, End::ChildrenWithoutLimit] {
        let node = node().await;
        let (state, mut lines) = cell();
        let heir = node.spawn("store", state).unwrap();
        let saver = Cell { sum: 7, heir: Some(heir), ..cell().0 };
        if end == End::Roots {
            node.spawn("saver", saver).unwrap();
            fill(&node.spawn("worker", Worker).unwrap());
        } else {
            let parent = node.spawn("parent", Parent(saver)).unwrap();
            if end == End::ChildrenWithoutLimit {
                let mut stopped = std::pin::pin!(parent.stop());
                tokio::time::timeout(SHORT, &mut stopped).await.unwrap_err();
                node.stop_for("parent", &StopReason::Stopped);
                tokio::time::timeout(Duration::from_secs(1), stopped).await.unwrap();
            }
        }
        node.shutdown_gracefully(Duration::from_secs(30)).await;
        assert_eq!(lines.try_recv().unwrap(), "saved 7", "{end:?}");
    }
}

#[libactor::test]
async fn ending_actor_takes_one_message_per_turn() {
    struct TurnCounter(i64);

    #[actor]
    impl TurnCounter {
        fn add(&self, _: Add, ctx: &mut Context<Self>) -> i64 {
            ctx.run(async {}, |counter, (), _| counter.0 += 1);
            self.0
        }
    }

    let actor = node().await.spawn("counter", TurnCounter(0)).unwrap();
    actor.tell(Add(0)).unwrap();
    let second = actor.ask(Add(0), LONG);
    actor.stop().await;
    assert_eq!(second.await, Ok(1));
}

#[libactor::test]
async fn handler_that_waits_for_a_panicked_future_is_cancelled() {
    struct Waiter;

    #[actor]
    impl Waiter {
        async fn pass(&self, _: Pass, ctx: &mut Context<Self>) {
            ctx.run(async { panic!("in the background") }, |_, (), _| {});
            std::future::pending::<()>().await;
        }
    }

    tokio::time::pause();
    let actor = node().await.spawn("waiter", Waiter).unwrap();
    actor.tell(Pass).unwrap();
    let reason = "panicked in a future of `ctx.run`: in the background";
    assert_eq!(tokio::time::timeout(LONG, actor.ended()).await, Ok(StopReason::Failed(reason.into())));
}

#[libactor::test]
async fn send_to_oneself_depends_on_who_awaits_it() {
    #[derive(Default)]
    struct Feeder {
        sum: i64,
        stored: Option<futures_util::future::BoxFuture<'static, Result<(), CallError>>>,
    }

    #[actor(mailbox = 2)]
    impl Feeder {
        fn feed_itself(&mut self, _: FeedItself, ctx: &mut Context<Self>) {
            ctx.myself().tell(Add(0)).unwrap_err();
            // The first one takes the room of this message.
            ctx.run(ctx.myself().send(Add(1)), |_, sent, _| sent.unwrap());
            self.stored = Some(ctx.myself().send(Add(100)).boxed());
        }

        async fn pass(&mut self, _: Pass, ctx: &mut Context<Self>) {
            assert!(matches!(self.stored.take().unwrap().await, Err(CallError::Full(_))));
            ctx.run(ctx.myself().send(Add(10)), |_, sent, _| sent.unwrap());
        }

        fn add(&mut self, Add(number): Add) -> i64 {
            self.sum += number;
            self.sum
        }
    }

    let actor = node().await.spawn("feeder", Feeder::default()).unwrap();
    actor.tell(FeedItself(1)).unwrap();
    assert_eq!(actor.ask(Pass, LONG).await, Ok(()));
    assert_eq!(actor.ask(Add(0), LONG).await, Ok(11));
}
