//! The queue of a process for each actor that it calls.
//!
//! A queue holds messages while the actor's task is down, and keeps their order. After a *window* of messages, it waits until
//! the actor has handled them. A slow actor thus slows down its callers, but not its connection. The windows for one task share a
//! budget of bytes, so that many slow actors cannot exhaust its memory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use libactor::sync::lock;
use libactor::{AskError, Flush, Node, Pid, Time};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::error::PROGRAM_ENDED;
use crate::limits::{MAX_MARKED_ACTORS, QUEUE_IDLE, RETRY_INTERVAL, TASK_BUDGET_BYTES, WINDOW_BYTES};
use crate::messages::{ActorId, ActorPlace, PoolView, RunRoute};
use crate::notes::note;
use crate::process::{ActorProcess, ViewReceiver, request};

/// Minimum time between two lines about lost messages.
const LOSS_NOTE_INTERVAL: Duration = Duration::from_secs(5);

/// Follows the run in which an actor lives.
#[derive(Clone)]
pub(crate) struct ActorRoute {
    pub(crate) view: ViewReceiver,
    pub(crate) place: ActorPlace,
}

impl ActorPlace {
    fn run_in(self, view: &PoolView) -> Option<RunRoute> {
        view.runs.get(self.index as usize).copied().flatten().filter(|_| view.version >= self.since)
    }

    fn end_in(self, view: &PoolView) -> Option<&str> {
        let is_removed = view.version >= self.since && self.index as usize >= view.runs.len();
        view.end.as_deref().or(is_removed.then_some("its task has left the pool"))
    }
}

impl ActorRoute {
    /// Returns the reason why the actor's task does not start again.
    pub(crate) fn end(&self) -> Option<String> {
        let orphaned = self.view.has_changed().is_err().then_some(PROGRAM_ENDED);
        self.place.end_in(&self.view.borrow()).or(orphaned).map(str::to_owned)
    }

    /// Returns the reason why messages wait.
    pub(crate) fn delay(&self) -> String {
        let view = self.view.borrow();
        match self.place.run_in(&view) {
            Some(run) if run.is_connected => "the actor is busy with earlier messages".to_owned(),
            Some(_) => "its task does not respond".to_owned(),
            None => view
                .failed_start
                .as_deref()
                .or(view.waiting.as_deref())
                .unwrap_or("its task is starting")
                .to_owned(),
        }
    }

    /// Waits for a run that can receive messages. Returns `None` if none will come.
    async fn connected_run(&mut self) -> Option<RunRoute> {
        let place = self.place;
        let is_decided = |view: &Arc<PoolView>| {
            place.end_in(view).is_some() || place.run_in(view).is_some_and(|run| run.is_connected)
        };
        let view = self.view.wait_for(is_decided).await.ok()?;
        place.run_in(&view)
    }

    /// Awaits some work, unless the run with this number ends first.
    pub(crate) async fn during_run<T>(&mut self, number: u64, work: impl Future<Output = T>) -> Option<T> {
        let place = self.place;
        tokio::select! {
            biased;
            result = work => Some(result),
            _ = self.view.wait_for(|view| place.run_in(view).is_none_or(|run| run.number != number)) => None,
        }
    }
}

/// The destination of a message: an actor in one run.
#[derive(Clone)]
pub(crate) struct CallTarget {
    pub(crate) node: Node,
    pub(crate) pid: Pid,
    pub(crate) run: u64,
    /// Whether the message is the first request after lost messages, and must fail instead of being sent.
    pub(crate) follows_gap: bool,
    /// The number of the message in its window, from 1.
    position: usize,
    /// The position of the last request in that window that has a reply.
    confirmed: Arc<AtomicUsize>,
}

impl CallTarget {
    /// Records a reply, which shows that the earlier messages of the window have arrived.
    pub(crate) fn confirm(&self) {
        self.confirmed.fetch_max(self.position, Ordering::Relaxed);
    }
}

/// Actors with the run in which something has happened to them that later calls must report.
#[derive(Default)]
struct MarkedActors(BTreeMap<ActorId, u64>);

impl MarkedActors {
    fn add(&mut self, id: ActorId, run: u64) {
        if self.0.len() >= MAX_MARKED_ACTORS {
            self.0.pop_first();
        }
        self.0.insert(id, run);
    }
}

/// The bytes that this process may still send to one task.
struct TaskBudget {
    bytes: Arc<Semaphore>,
    /// Asks the queues with open windows to return their bytes.
    shortage: Notify,
}

/// The front of a queue.
#[derive(Clone, Copy)]
struct NextCall {
    serial: u64,
    bytes: u32,
}

/// A message that has not been sent.
pub(crate) struct QueuedCall {
    pub(crate) bytes: usize,
    /// Whether the sender would not notice the loss of the message.
    pub(crate) is_one_way: bool,
    pub(crate) transmit: Box<dyn FnOnce(CallTarget) -> BoxFuture<'static, ()> + Send>,
}

/// An amount of messages.
#[derive(Clone, Copy, Default)]
pub(crate) struct CallLoad {
    pub(crate) messages: usize,
    pub(crate) bytes: usize,
}

impl CallLoad {
    pub(crate) fn reaches(self, messages: usize, bytes: usize) -> bool {
        self.messages >= messages || self.bytes >= bytes
    }
}

#[derive(Default)]
struct CallQueue {
    /// By their serial numbers, so that a caller can withdraw its message. The box keeps an empty queue small.
    calls: BTreeMap<u64, Box<QueuedCall>>,
    bytes: usize,
    filled: Arc<Notify>,
}

impl CallQueue {
    fn remove(&mut self, serial: u64) -> Option<Box<QueuedCall>> {
        self.calls.remove(&serial).inspect(|call| self.bytes -= call.bytes)
    }
}

#[derive(Default)]
struct QueueTable {
    /// Each queue has a [`QueueSender`].
    by_actor: BTreeMap<ActorId, CallQueue>,
    gaps: MarkedActors,
    stopped: MarkedActors,
    budgets: BTreeMap<SocketAddr, Arc<TaskBudget>>,
    last_serial: u64,
    loss_noted_at: Option<Time>,
    is_closed: bool,
}

/// The queues of one process.
#[derive(Default)]
pub(crate) struct CallQueues(Mutex<QueueTable>);

impl CallQueues {
    pub(crate) fn unsent(&self, id: ActorId) -> CallLoad {
        let load = |queue: &CallQueue| CallLoad { messages: queue.calls.len(), bytes: queue.bytes };
        lock(&self.0).by_actor.get(&id).map(load).unwrap_or_default()
    }

    /// Reports whether earlier messages have found that an actor has stopped.
    pub(crate) fn has_stopped(&self, route: &ActorRoute) -> bool {
        let mark = lock(&self.0).stopped.0.get(&route.place.id).copied();
        mark.is_some() && mark == route.place.run_in(&route.view.borrow()).map(|run| run.number)
    }

    fn take_gap(&self, id: ActorId, run: u64) -> bool {
        lock(&self.0).gaps.0.remove(&id) == Some(run)
    }

    fn budget(&self, task: SocketAddr) -> Arc<TaskBudget> {
        let budgets = &mut lock(&self.0).budgets;
        if !budgets.contains_key(&task) {
            budgets.retain(|_, budget| Arc::strong_count(budget) > 1);
        }
        let new = || {
            Arc::new(TaskBudget {
                bytes: Arc::new(Semaphore::new(TASK_BUDGET_BYTES)),
                shortage: Notify::new(),
            })
        };
        budgets.entry(task).or_insert_with(new).clone()
    }

    /// Drops all present and future messages, because nothing sends them any more.
    pub(crate) fn close(&self) {
        let mut table = lock(&self.0);
        table.is_closed = true;
        let dropped = std::mem::take(&mut table.by_actor);
        drop(table);
        drop(dropped);
    }

    fn peek(&self, id: ActorId) -> Option<NextCall> {
        let table = lock(&self.0);
        let (serial, call) = table.by_actor.get(&id)?.calls.first_key_value()?;
        Some(NextCall { serial: *serial, bytes: call.bytes as u32 })
    }

    fn take(&self, id: ActorId, serial: u64) -> Option<Box<QueuedCall>> {
        lock(&self.0).by_actor.get_mut(&id)?.remove(serial)
    }

    fn remove_if_empty(&self, id: ActorId) -> bool {
        let mut table = lock(&self.0);
        let is_empty = table.by_actor.get(&id).is_none_or(|queue| queue.calls.is_empty());
        if is_empty {
            table.by_actor.remove(&id);
        }
        is_empty
    }
}

/// The place of a message in its queue. Dropping it withdraws the message, unless that has been sent.
pub(crate) struct CallTicket {
    process: Arc<ActorProcess>,
    id: ActorId,
    serial: Option<u64>,
}

impl CallTicket {
    /// Adds a message to the queue of an actor whose window has this many messages.
    pub(crate) fn enqueue(
        process: &Arc<ActorProcess>,
        route: &ActorRoute,
        window: fn() -> usize,
        call: QueuedCall,
    ) -> Self {
        let id = route.place.id;
        let mut table = lock(&process.queues.0);
        table.last_serial += 1;
        let serial = table.last_serial;
        if !table.is_closed {
            let queue = table.by_actor.entry(id).or_insert_with(|| {
                let queue = CallQueue::default();
                let sender = QueueSender { process: process.clone(), route: route.clone(), window: None };
                process.spawn(sender.run(window(), queue.filled.clone()));
                queue
            });
            queue.bytes += call.bytes;
            queue.calls.insert(serial, Box::new(call));
            queue.filled.notify_one();
        }
        Self { process: process.clone(), id, serial: Some(serial) }
    }

    /// Withdraws the message, and reports whether it was still unsent.
    pub(crate) fn withdraw(&mut self) -> bool {
        self.serial.take().is_some_and(|serial| self.process.queues.take(self.id, serial).is_some())
    }

    /// Leaves the message in its queue.
    pub(crate) fn keep(mut self) {
        self.serial = None;
    }
}

impl Drop for CallTicket {
    fn drop(&mut self) {
        self.withdraw();
    }
}

/// The messages that an actor may not have handled yet.
struct SentWindow {
    /// The destination of the last message.
    target: CallTarget,
    budget: Arc<TaskBudget>,
    /// One permit of that budget for each byte.
    bytes: OwnedSemaphorePermit,
    /// The position of the last message without a reply, or 0.
    last_one_way: usize,
    /// The node's count of losses at the start of the window.
    losses: u64,
}

impl SentWindow {
    fn is_unbroken(&self) -> bool {
        self.target.node.losses_to(self.target.pid.address()) == self.losses
    }

    fn has_room(&self, max_messages: usize, run: Option<RunRoute>) -> bool {
        let is_same_run = run.is_some_and(|run| run.number == self.target.run);
        // A queue that waits for the budget has taken all free permits.
        let has_budget = self.budget.bytes.available_permits() > 0;
        is_same_run
            && has_budget
            && self.target.position < max_messages
            && self.bytes.num_permits() < WINDOW_BYTES
    }
}

/// Sends the messages of one queue, until that stays empty.
struct QueueSender {
    process: Arc<ActorProcess>,
    route: ActorRoute,
    window: Option<SentWindow>,
}

impl QueueSender {
    async fn run(mut self, max_messages: usize, filled: Arc<Notify>) {
        let id = self.route.place.id;
        loop {
            let run = self.route.connected_run().await;
            if self
                .window
                .as_ref()
                .is_some_and(|window| !window.has_room(max_messages, run) || !window.is_unbroken())
            {
                Box::pin(self.confirm_window()).await;
            } else if let Some(next) = self.process.queues.peek(id) {
                if let Some(run) = run {
                    Box::pin(self.transmit(run, next)).await;
                } else if self.process.queues.take(id, next.serial).is_some_and(|call| call.is_one_way) {
                    self.note_loss();
                }
            } else if tokio::time::timeout(QUEUE_IDLE, self.wait_for_work(&filled)).await.is_err() {
                Box::pin(self.confirm_window()).await;
                if self.process.queues.remove_if_empty(id) {
                    return;
                }
            }
        }
    }

    async fn wait_for_work(&self, filled: &Notify) {
        let Some(window) = &self.window else { return filled.notified().await };
        tokio::select! {
            () = filled.notified() => {}
            () = window.budget.shortage.notified() => {}
        }
    }

    /// Waits for bytes of a budget. Returns `None` if the run can no longer receive them.
    async fn reserve(
        &mut self,
        run: RunRoute,
        budget: &TaskBudget,
        bytes: u32,
    ) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = budget.bytes.clone().try_acquire_many_owned(bytes) {
            return Some(permit);
        }
        // Queues that waited while they hold permits could wait for one another.
        Box::pin(self.confirm_window()).await;
        budget.shortage.notify_waiters();
        let acquire = tokio::task::unconstrained(budget.bytes.clone().acquire_many_owned(bytes));
        let permit = self.route.during_run(run.number, acquire).await?.expect("a budget must stay open");
        (self.route.place.run_in(&self.route.view.borrow()) == Some(run)).then_some(permit)
    }

    /// Sends a message. It stays in its queue until there is room, so that its caller can still withdraw it.
    async fn transmit(&mut self, run: RunRoute, next: NextCall) {
        let id = self.route.place.id;
        let budget = self.process.queues.budget(run.address);
        let Some(mut bytes) = self.reserve(run, &budget, next.bytes).await else { return };
        let Some(call) = self.process.queues.take(id, next.serial) else { return };
        let node = &self.process.node;
        let window = self.window.get_or_insert_with(|| SentWindow {
            target: CallTarget {
                node: node.clone(),
                pid: Pid::new(id.name_in(run.number), run.address),
                run: run.number,
                follows_gap: false,
                position: 0,
                confirmed: Arc::default(),
            },
            budget,
            bytes: bytes.split(0).expect("an empty part must exist"),
            last_one_way: 0,
            losses: node.losses_to(run.address),
        });
        window.bytes.merge(bytes);
        window.target.position += 1;
        window.target.follows_gap = !call.is_one_way && self.process.queues.take_gap(id, run.number);
        if call.is_one_way {
            window.last_one_way = window.target.position;
        }
        self.route.during_run(run.number, (call.transmit)(window.target.clone())).await;
    }

    /// Waits until the sent messages have left the actor's mailbox, or their run has ended.
    async fn confirm_window(&mut self) {
        let Some(window) = self.window.take() else { return };
        let target = &window.target;
        if target.confirmed.load(Ordering::Relaxed) == target.position {
            return;
        }
        let flush = async {
            loop {
                match request(&target.node, &target.pid, Flush).await {
                    Err(AskError::Lost(_)) => tokio::time::sleep(RETRY_INTERVAL).await,
                    result => return result,
                }
            }
        };
        let flushed = self.route.during_run(target.run, flush).await;
        if window.last_one_way <= target.confirmed.load(Ordering::Relaxed) || self.route.end().is_some() {
            return;
        }
        match flushed {
            Some(Ok(())) if window.is_unbroken() => {}
            Some(Ok(())) => {
                lock(&self.process.queues.0).gaps.add(self.route.place.id, target.run);
                self.note_loss();
            }
            Some(Err(_)) => lock(&self.process.queues.0).stopped.add(self.route.place.id, target.run),
            None => self.note_loss(),
        }
    }

    fn note_loss(&self) {
        let now = self.process.node.clock().now();
        let mut table = lock(&self.process.queues.0);
        if table.loss_noted_at.is_none_or(|last| now.since(last) >= LOSS_NOTE_INTERVAL) {
            table.loss_noted_at = Some(now);
            drop(table);
            let job = self.route.view.borrow().job.clone();
            note(format_args!(
                "{job}: messages to task {} may be lost; only `ask` confirms them",
                self.route.place.index
            ));
        }
    }
}
