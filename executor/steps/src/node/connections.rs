//! Serves the clients that have proved the job's key.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::rc::Rc;

use api::allocation::{AllocatedNode, Allocation};
use protocol::job_access::PROGRAM_VARIABLE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::spawn_local;

use super::recorder::StepRecorder;
use super::tasks::socket_pair;
use super::{CALLER, SUPERVISOR_COMMAND, process};
use crate::StepError;
use crate::core::ledger::{ClientId, Ledger};
use crate::core::roster::Roster;
use crate::error::print_notice;
use crate::limits::QUEUE_LENGTH;
use crate::link::{Link, post, receive, send};
use crate::messages::{
    Event, Grant, Joined, Launch, NodeRequest, NodeShare, Order, Reservation, ReservationReply, StepEnd,
    StepProgress,
};

/// The status of a step whose client has disappeared, so that its tasks get SIGKILL.
const ABANDONED: u8 = 137;

pub(super) struct Connections {
    ledger: RefCell<Ledger>,
    waiting: RefCell<BTreeMap<ClientId, oneshot::Sender<Grant>>>,
    /// The queue to the supervisor of each step on this node.
    steps: RefCell<BTreeMap<ClientId, mpsc::Sender<Order>>>,
    supervisors: RefCell<BTreeSet<i32>>,
    /// Whether all nodes of the job have joined this one.
    is_complete: watch::Sender<bool>,
    pub(super) step_ended: Notify,
    pub(super) recorder: RefCell<StepRecorder>,
}

impl Connections {
    pub(super) fn new(job: Allocation) -> Self {
        let roster = Roster::new(job);
        Self {
            is_complete: watch::Sender::new(roster.is_complete()),
            ledger: RefCell::new(Ledger::new(roster)),
            waiting: RefCell::default(),
            steps: RefCell::default(),
            supervisors: RefCell::default(),
            step_ended: Notify::new(),
            recorder: RefCell::default(),
        }
    }

    pub(super) fn roster(&self) -> Ref<'_, Roster> {
        Ref::map(self.ledger.borrow(), Ledger::roster)
    }

    /// Waits until all nodes of the job have joined this one.
    pub(super) async fn await_nodes(&self) {
        let mut changes = self.is_complete.subscribe();
        changes.wait_for(|is_complete| *is_complete).await.expect("the sender must outlive this call");
    }

    pub(super) fn has_steps(&self) -> bool {
        !self.steps.borrow().is_empty()
    }

    pub(super) fn is_client(&self, pid: i32) -> bool {
        self.ledger.borrow().is_client(pid)
    }

    pub(super) fn is_supervisor(&self, pid: i32) -> bool {
        self.supervisors.borrow().contains(&pid)
    }

    pub(super) fn forget_process(&self, pid: i32) {
        self.supervisors.borrow_mut().remove(&pid);
    }

    /// Sends an order to all steps on this node.
    pub(super) fn broadcast(&self, order: &Order) {
        for step in self.steps.borrow().values() {
            if let Err(mpsc::error::TrySendError::Full(_)) = step.try_send(order.clone()) {
                print_notice(CALLER, "cannot signal a step, because its supervisor does not respond");
            }
        }
    }

    pub(super) async fn serve(self: Rc<Self>, mut clients: mpsc::Receiver<Link>) {
        let mut count = 0;
        while let Some(link) = clients.recv().await {
            count += 1;
            // An error means that the client has exited, which is how steps end.
            spawn_local(self.clone().answer(ClientId(count), link));
        }
    }

    async fn answer(self: Rc<Self>, client: ClientId, mut link: Link) -> io::Result<()> {
        let result = match receive(&mut link).await? {
            NodeRequest::Join { position, node } => return self.join(link, position, node).await,
            NodeRequest::Reserve(reservation) => self.hold(client, link, reservation).await,
            NodeRequest::Launch(share) => self.relay(client, link, share).await,
        };
        self.steps.borrow_mut().remove(&client);
        self.waiting.borrow_mut().remove(&client);
        for (next, grant) in self.ledger.borrow_mut().release(client) {
            if let Some(waiting) = self.waiting.borrow_mut().remove(&next) {
                // A client that has just left releases the resources again.
                let _ = waiting.send(grant);
            }
        }
        self.step_ended.notify_one();
        result
    }

    async fn join(&self, mut link: Link, position: usize, node: AllocatedNode) -> io::Result<()> {
        self.ledger.borrow_mut().join(position, node);
        if self.roster().is_complete() {
            self.is_complete.send_replace(true);
        }
        send(&mut link, &Joined).await
    }

    /// Reserves resources until the client reports its result or closes its connection, and records the step.
    async fn hold(&self, client: ClientId, mut link: Link, mut reservation: Reservation) -> io::Result<()> {
        self.await_nodes().await;
        let (grant, granted) = oneshot::channel();
        self.waiting.borrow_mut().insert(client, grant);
        let name = std::mem::take(&mut reservation.name);
        let reply = self.ledger.borrow_mut().reserve(client, reservation);
        let grant = if let ReservationReply::Granted(grant) = reply {
            grant
        } else {
            send(&mut link, &reply).await?;
            tokio::select! {
                Ok(grant) = granted => grant,
                closed = link.read_u8() => return closed.map(drop),
            }
        };
        let number = grant.layout.step;
        self.recorder.borrow_mut().start(&name, &grant, self.roster().job().node_count);
        let running = async {
            send(&mut link, &ReservationReply::Granted(grant)).await?;
            receive::<StepEnd>(&mut link).await
        };
        let end = running.await.unwrap_or(StepEnd::cut_short(ABANDONED));
        self.recorder.borrow_mut().end(number, end);
        Ok(())
    }

    /// Connects the client to a new supervisor until the client closes its connection. If the server closed it first,
    /// unread orders would cause a reset, which can discard the last output.
    async fn relay(&self, client: ClientId, mut link: Link, share: NodeShare) -> io::Result<()> {
        let launch: Launch = receive(&mut link).await?;
        let (mut from_supervisor, mut to_supervisor) = match self.start_supervisor() {
            Ok(socket) => socket.into_split(),
            Err(error) => {
                let failure = StepProgress::Failed { message: error.to_string(), status: 1 };
                return send(&mut link, &Event::Progress(failure)).await;
            }
        };
        let (mut from_client, mut to_client) = tokio::io::split(link);
        let (orders, mut queue) = mpsc::channel(QUEUE_LENGTH);
        self.steps.borrow_mut().insert(client, orders.clone());
        spawn_local(async move {
            send(&mut to_supervisor, &share).await?;
            send(&mut to_supervisor, &launch).await?;
            while let Some(order) = queue.recv().await {
                send(&mut to_supervisor, &order).await?;
            }
            io::Result::Ok(())
        });
        spawn_local(async move {
            let copied = tokio::io::copy(&mut from_supervisor, &mut to_client).await;
            to_client.shutdown().await.and(copied)
        });
        loop {
            post(&orders, receive(&mut from_client).await?).await;
        }
    }

    fn start_supervisor(&self) -> Result<UnixStream, StepError> {
        let program = std::env::var_os(PROGRAM_VARIABLE).ok_or(StepError::OutsideJob(PROGRAM_VARIABLE))?;
        let (ours, theirs) = socket_pair().map_err(StepError::system("create a socket"))?;
        let mut command = Command::new(program);
        command.arg(SUPERVISOR_COMMAND).stdin(theirs).process_group(0).envs(super::pmix::SERVER_SETTINGS);
        self.supervisors.borrow_mut().insert(process::spawn(&mut command)?);
        Ok(ours)
    }
}
