//! Stores the backups of volumes on all masters. A backup counts once a majority has it, so it outlives any one host.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use futures_util::future::join_all;
use libactor::{Install, Node, Pid, RequestOf, SpawnError, Stateless};

use super::bridge::NodeBridge;
use super::directory::{ShelfDirectory, ShelfOperation, ShelfRequest, ShelfResponse};
use super::shelf::{Shelf, ShelfUpload};
use crate::limits::{PEER_PART_BYTES, PEER_TIMEOUT};

const ACTOR: &str = "volume-backups";

/// Serves the directory of this master to the leader.
pub(super) fn serve(node: &Node, directory: ShelfDirectory) -> Result<(), SpawnError> {
    let install = |install: &mut Install<Stateless>| {
        install.request_with::<RequestOf<ShelfRequest, ShelfResponse>>(move |_, request, _, reply, _| {
            let directory = directory.clone();
            libactor::task::spawn_local(async move {
                let response = tokio::task::spawn_blocking(move || directory.serve(request.message)).await;
                reply.send(response.unwrap_or_else(|error| ShelfResponse::Failed(error.to_string())));
            });
        });
    };
    node.spawn_with(ACTOR, |_| Stateless, install).map(drop)
}

async fn ask(node: Node, address: String, request: ShelfRequest) -> io::Result<ShelfResponse> {
    let mut problem = "its name has no address".to_owned();
    for resolved in tokio::net::lookup_host(address.clone()).await? {
        let request = RequestOf::<_, ShelfResponse>::from(request.clone());
        match node.ask(&Pid::new(ACTOR, resolved), request, PEER_TIMEOUT).await {
            Ok(ShelfResponse::Full(reason)) => {
                return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
            }
            Ok(ShelfResponse::Failed(reason)) => problem = reason,
            Ok(response) => return Ok(response),
            Err(error) => problem = error.to_string(),
        }
    }
    Err(io::Error::other(format!("the master at {address} has failed: {problem}")))
}

/// The masters, for one operation.
pub(super) struct MasterShelves {
    bridge: NodeBridge,
    /// The masters that have not failed during the operation, as `host:port`. This master comes first.
    working: RefCell<Vec<String>>,
    majority: usize,
    /// Number of masters that have not reported a full disk during the operation.
    with_space: Cell<usize>,
}

impl MasterShelves {
    pub(super) fn new(bridge: NodeBridge, mut peers: Vec<String>) -> Self {
        peers.insert(0, bridge.node.address().to_string());
        Self {
            bridge,
            majority: peers.len() / 2 + 1,
            with_space: Cell::new(peers.len()),
            working: RefCell::new(peers),
        }
    }

    fn ask_each(
        &self,
        masters: &[String],
        path: &str,
        operation: ShelfOperation,
    ) -> io::Result<Vec<io::Result<ShelfResponse>>> {
        let request = ShelfRequest { path: path.to_owned(), operation };
        let requests =
            masters.iter().map(|master| ask(self.bridge.node.clone(), master.clone(), request.clone()));
        self.bridge.wait(join_all(requests))
    }

    /// Returns the responses of a majority or more. A master that fails is not asked again.
    fn ask_majority(&self, path: &str, operation: ShelfOperation) -> io::Result<Vec<ShelfResponse>> {
        let masters = self.working.take();
        let mut responses = Vec::new();
        let mut problem = "most masters have failed".to_owned();
        for (result, master) in self.ask_each(&masters, path, operation)?.into_iter().zip(masters) {
            match result {
                Ok(response) => {
                    responses.push(response);
                    self.working.borrow_mut().push(master);
                }
                Err(error) => {
                    tracing::warn!(path, %error, "continuing without the backups of a master");
                    if error.kind() == io::ErrorKind::StorageFull {
                        self.with_space.update(|count| count - 1);
                    }
                    problem = error.to_string();
                }
            }
        }
        if responses.len() >= self.majority {
            return Ok(responses);
        }
        // Old backups are removed for a lack of space, which a passing failure of another master must not cause.
        let is_full = self.with_space.get() < self.majority;
        Err(io::Error::new(if is_full { io::ErrorKind::StorageFull } else { io::ErrorKind::Other }, problem))
    }
}

impl Shelf for MasterShelves {
    fn part_bytes(&self) -> usize {
        PEER_PART_BYTES
    }

    fn list(&self, folder: &str) -> io::Result<BTreeMap<String, u64>> {
        let mut all = BTreeMap::new();
        for response in self.ask_majority(folder, ShelfOperation::List)? {
            let ShelfResponse::Files(files) = response else { continue };
            for (path, size) in files {
                let largest: &mut u64 = all.entry(path).or_default();
                *largest = size.max(*largest);
            }
        }
        Ok(all)
    }

    fn read(&self, path: &str, offset: u64) -> io::Result<Bytes> {
        let mut masters = self.working.borrow_mut();
        let mut failure = io::Error::other("no master has the backup");
        while !masters.is_empty() {
            match self.ask_each(&masters[..1], path, ShelfOperation::Read { offset })?.pop() {
                Some(Ok(ShelfResponse::Part(part))) => return Ok(part),
                Some(Err(error)) => failure = error,
                Some(Ok(_)) | None => {}
            }
            masters.remove(0);
        }
        Err(failure)
    }

    fn use_next_copy(&self) -> bool {
        let mut masters = self.working.borrow_mut();
        *masters = masters.iter().skip(1).cloned().collect();
        !masters.is_empty()
    }

    fn create(&self, path: &str) -> io::Result<Box<dyn ShelfUpload + '_>> {
        let receivers = self.working.borrow().clone();
        Ok(Box::new(MastersUpload { shelves: self, path: path.to_owned(), offset: 0, receivers }))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.ask_majority(path, ShelfOperation::Remove).map(drop)
    }
}

struct MastersUpload<'a> {
    shelves: &'a MasterShelves,
    path: String,
    offset: u64,
    /// The masters that may have got a part.
    receivers: Vec<String>,
}

impl ShelfUpload for MastersUpload<'_> {
    fn append(&mut self, part: Bytes) -> io::Result<()> {
        let offset = self.offset;
        self.offset += part.len() as u64;
        self.shelves.ask_majority(&self.path, ShelfOperation::Append { offset, part }).map(drop)
    }

    fn commit(&mut self) -> io::Result<()> {
        self.shelves.ask_majority(&self.path, ShelfOperation::Commit).map(drop)
    }

    fn abort(&mut self) -> io::Result<()> {
        let results = self.shelves.ask_each(&self.receivers, &self.path, ShelfOperation::Remove)?;
        results.into_iter().try_for_each(|result| result.map(drop))
    }
}
