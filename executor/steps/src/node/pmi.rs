//! The sockets through which tasks speak PMI-1 and PMI-2.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::mpsc;
use tokio::task::spawn_local;

use super::tasks::socket_pair;
use crate::core::pmi::{PmiOutput, PmiRequest, PmiServer, PmiVersion};
use crate::core::variables::NodeView;
use crate::limits::{MAX_PMI_REQUEST_BYTES, QUEUE_LENGTH};
use crate::link::post;
use crate::messages::{Event, Fence};

#[derive(Clone)]
pub(super) struct PmiService {
    server: Rc<RefCell<PmiServer>>,
    replies: Rc<RefCell<BTreeMap<u32, mpsc::Sender<String>>>>,
    events: mpsc::Sender<Event>,
}

impl PmiService {
    pub(super) fn new(view: NodeView<'_>, events: mpsc::Sender<Event>) -> Self {
        let launch = view.launch;
        let server =
            PmiServer::new(format!("{}.{}", view.job.job, launch.step), &launch.ranks, view.share.part);
        Self { server: Rc::new(RefCell::new(server)), replies: Rc::default(), events }
    }

    /// Returns the socket for a task. It is closed after a malformed request, which the MPI library then reports.
    pub(super) fn connect(&self, rank: u32) -> io::Result<OwnedFd> {
        let (ours, theirs) = socket_pair()?;
        let (reader, mut writer) = ours.into_split();
        let (replies, mut queue) = mpsc::channel::<String>(QUEUE_LENGTH);
        self.replies.borrow_mut().insert(rank, replies);
        spawn_local(async move {
            while let Some(reply) = queue.recv().await {
                writer.write_all(reply.as_bytes()).await?;
            }
            io::Result::Ok(())
        });
        spawn_local(self.clone().serve(rank, BufReader::new(reader)));
        Ok(theirs)
    }

    pub(super) fn complete(&self, fence: Fence) {
        let outputs = self.server.borrow_mut().complete(fence);
        let service = self.clone();
        spawn_local(async move { service.deliver(outputs).await });
    }

    async fn serve(self, rank: u32, mut reader: BufReader<OwnedReadHalf>) {
        let mut version = PmiVersion::One;
        while let Some(text) = read_request(&mut reader, version).await {
            let request = PmiRequest::parse(rank, version, &text);
            version = request.next_version();
            let outputs = self.server.borrow_mut().handle(&request);
            self.deliver(outputs).await;
        }
        self.replies.borrow_mut().remove(&rank);
    }

    async fn deliver(&self, outputs: Vec<PmiOutput>) {
        for output in outputs {
            match output {
                PmiOutput::Report(progress) => post(&self.events, Event::Progress(progress)).await,
                PmiOutput::Reply { rank, text } => {
                    let queue = self.replies.borrow().get(&rank).cloned();
                    if let Some(queue) = queue {
                        post(&queue, text).await;
                    }
                }
            }
        }
    }
}

async fn read_request(reader: &mut BufReader<OwnedReadHalf>, version: PmiVersion) -> Option<String> {
    let mut reader = reader.take(MAX_PMI_REQUEST_BYTES as u64);
    let mut text = String::new();
    let is_complete = match version {
        PmiVersion::One => reader.read_line(&mut text).await.is_ok() && text.ends_with('\n'),
        PmiVersion::Two => {
            let mut digits = [0; 6];
            reader.read_exact(&mut digits).await.ok()?;
            let length: usize = str::from_utf8(&digits).ok()?.trim().parse().ok()?;
            reader.take(length as u64).read_to_string(&mut text).await.ok()? == length
        }
    };
    is_complete.then_some(text)
}
