//! The event loop of a client while its tasks run.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol::step_history::StepResult;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::{Instant, sleep};

use super::input::{self, RawTerminal, window_size};
use super::output::{Printed, Printer};
use super::plan::Plan;
use crate::StepError;
use crate::core::course::{Action, Course};
use crate::limits::QUEUE_LENGTH;
use crate::link::{EncodedMessage, Link, lost, post, receive, send};
use crate::messages::{Event, NodeRequest, NodeShare, Order, StepEnd};

/// The status of a program whose reader has exited.
const BROKEN_PIPE: u8 = 141;
const HANDLED: [Signal; 10] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
    Signal::SIGALRM,
    Signal::SIGTERM,
    Signal::SIGURG,
    Signal::SIGXCPU,
    Signal::SIGWINCH,
];

struct Arrival {
    part: usize,
    event: io::Result<Event>,
}

struct StepSession<'a> {
    plan: &'a Plan<'a>,
    course: Course,
    start: Instant,
    /// The parts that have not finished.
    nodes: BTreeMap<usize, mpsc::Sender<EncodedMessage>>,
    /// The parts that have not taken the last piece of input.
    behind: BTreeSet<usize>,
    /// No further events are read until this is empty, which makes the tasks wait for a slow reader.
    unprinted: VecDeque<Printed>,
}

/// Launches the tasks, and returns the result of the step once all output is written.
pub(super) async fn run(plan: &Plan<'_>, links: Vec<Link>) -> Result<StepEnd, StepError> {
    // The shares refer to the files that this creates.
    let printer = Printer::open(plan)?;
    let shares = plan.shares()?;
    let launch = EncodedMessage::of(&plan.launch()?).map_err(StepError::system("encode the step"))?;
    let _terminal = if plan.request.pty { RawTerminal::enter()? } else { None };
    let mut input = input::read(plan)?;
    let mut signals = watch_signals()?;
    let (printing, queue) = mpsc::channel(QUEUE_LENGTH);
    let printed = spawn_blocking(move || printer.run(queue));
    let (arrived, mut arrivals) = mpsc::channel(QUEUE_LENGTH);
    let mut session = StepSession::new(plan);
    for (link, share) in links.into_iter().zip(shares) {
        session.nodes.insert(share.part, attach(link, share, launch.clone(), arrived.clone()));
    }
    while !session.nodes.is_empty() || !session.unprinted.is_empty() {
        let remaining = session.course.deadline().map(|deadline| deadline.saturating_sub(session.now()));
        tokio::select! {
            Some(signal) = signals.recv() => session.forward(signal).await?,
            Some(arrival) = arrivals.recv(), if session.unprinted.is_empty() => session.handle(arrival),
            room = printing.reserve(), if !session.unprinted.is_empty() => match room {
                Ok(permit) => permit.send(session.unprinted.pop_front().expect("checked by the guard")),
                Err(_) => session.unprinted.clear(),
            },
            // SIGTERM also ends a reader such as `tee`, which must not cost the tasks their grace period.
            () = printing.closed(), if !session.course.is_terminating() => break,
            Some(piece) = input.recv(), if session.behind.is_empty() => {
                session.behind.extend(session.nodes.keys());
                session.broadcast(&Order::Input(piece.map_err(StepError::system("read the input"))?)).await?;
            }
            () = sleep(remaining.unwrap_or_default()), if remaining.is_some() => session.course.expire(session.now()),
        }
        for action in session.course.take_actions() {
            match action {
                Action::Broadcast(order) => session.broadcast(&order).await?,
                Action::Report(message) => session.unprinted.push_back(Printed::Error(message)),
            }
        }
    }
    drop(printing);
    match printed.await.map_err(StepError::system("write the output"))? {
        Err(StepError::File { cause, .. }) if cause.kind() == io::ErrorKind::BrokenPipe => {
            let result = StepResult { status: BROKEN_PIPE, ..session.course.result() };
            Ok(StepEnd { result, is_undisturbed: false })
        }
        result => result.map(|()| session.course.end()),
    }
}

impl<'a> StepSession<'a> {
    fn new(plan: &'a Plan<'a>) -> Self {
        Self {
            plan,
            course: Course::new(plan.request, &plan.grant.layout.ranks, plan.hosts()),
            start: Instant::now(),
            nodes: BTreeMap::new(),
            behind: BTreeSet::new(),
            unprinted: VecDeque::new(),
        }
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn handle(&mut self, Arrival { part, event }: Arrival) {
        match event {
            Ok(Event::Output(output)) => self.unprinted.push_back(Printed::Output(output)),
            Ok(Event::Progress(progress)) => self.course.handle(self.now(), part, progress),
            Ok(Event::InputTaken) => {
                self.behind.remove(&part);
            }
            Ok(Event::Done) => self.remove(part),
            Err(cause) => {
                let node = &self.plan.grant.nodes[part];
                let message = format!(
                    "{}; the node may have failed, or the job may have exceeded its memory there: see 'meseta status {}'",
                    lost(node, cause),
                    self.plan.job.array_job
                );
                self.course.fail(self.now(), 1, message);
                self.remove(part);
            }
        }
    }

    fn remove(&mut self, part: usize) {
        self.nodes.remove(&part);
        self.behind.remove(&part);
    }

    async fn forward(&mut self, signal: Signal) -> Result<(), StepError> {
        match signal {
            Signal::SIGINT => self.course.interrupt(self.now()),
            Signal::SIGTERM => self.course.terminate(),
            Signal::SIGWINCH => self.broadcast(&Order::Resize(window_size())).await?,
            other => self.broadcast(&Order::Signal(other.as_str().to_owned())).await?,
        }
        Ok(())
    }

    async fn broadcast(&self, order: &Order) -> Result<(), StepError> {
        let order = EncodedMessage::of(order).map_err(StepError::system("encode an order"))?;
        for node in self.nodes.values() {
            post(node, order.clone()).await;
        }
        Ok(())
    }
}

/// Starts the tasks of one node, and returns the queue for its orders.
fn attach(
    link: Link,
    share: NodeShare,
    launch: EncodedMessage,
    arrived: mpsc::Sender<Arrival>,
) -> mpsc::Sender<EncodedMessage> {
    let part = share.part;
    let (mut reader, mut writer) = tokio::io::split(link);
    let (orders, mut queue) = mpsc::channel::<EncodedMessage>(QUEUE_LENGTH);
    // The reader reports a broken connection.
    spawn_local(async move {
        send(&mut writer, &NodeRequest::Launch(share)).await?;
        launch.send(&mut writer).await?;
        while let Some(order) = queue.recv().await {
            order.send(&mut writer).await?;
        }
        io::Result::Ok(())
    });
    spawn_local(async move {
        loop {
            let event = receive(&mut reader).await;
            let is_last = matches!(event, Ok(Event::Done) | Err(_));
            post(&arrived, Arrival { part, event }).await;
            if is_last {
                return;
            }
        }
    });
    orders
}

fn watch_signals() -> Result<mpsc::Receiver<Signal>, StepError> {
    let (sender, receiver) = mpsc::channel(QUEUE_LENGTH);
    for handled in HANDLED {
        let mut stream =
            signal(SignalKind::from_raw(handled as i32)).map_err(StepError::system("handle signals"))?;
        let sender = sender.clone();
        spawn_local(async move {
            while stream.recv().await.is_some() {
                post(&sender, handled).await;
            }
        });
    }
    Ok(receiver)
}
