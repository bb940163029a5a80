//! Reads the masters behind a `zk://` address, from Meseta's masters or from a real ZooKeeper.
//!
//! Agents, commands and drivers read the list of masters, close the session, and detect the leader with Meseta's own
//! protocol. They check a master's identity in the same way as for an address in `--master`. If the directory has no
//! data, as in a real ZooKeeper, they read the masters from its children.

use std::io;

use futures_util::stream::{FuturesUnordered, StreamExt};
use libactor::detect::Address;
use libactor::limits::DETECT_ADDRESSES;
use protocol::wire::{self, v1};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::limits::{LOOKUP_TIMEOUT, MIN_SESSION_TIMEOUT_MS};
use crate::tree::{MASTER_PREFIX, ZnodePath};
use crate::url::ZooKeeperUrl;
use crate::wire::{FieldReader, FieldWriter, FramedSocket, PASSWORD, ResultCode, operation};

/// Reason why a `zk://` address yields no masters.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    /// No server has answered. This is the error of the last one.
    #[error("no server answers ({0}); check that the masters run with --zk_port and have a leader")]
    Unanswered(io::Error),
    /// A server has answered, but lists no master under the path.
    #[error("no master is listed under {0}; compare the path with the masters' --zk_path")]
    NoMasters(ZnodePath),
}

impl ZooKeeperUrl {
    /// Asks all servers at once, and returns the masters in the first answer that has any.
    ///
    /// # Errors
    /// No server names a master within a few seconds.
    pub async fn lookup(&self) -> Result<Vec<Address>, LookupError> {
        let mut answers = FuturesUnordered::new();
        for server in &self.servers {
            answers.push(timeout(LOOKUP_TIMEOUT, ask(server, &self.path)));
        }
        let mut is_answered = false;
        let mut last_error = io::ErrorKind::TimedOut.into();
        while let Some(answer) = answers.next().await {
            match answer.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(masters) if masters.is_empty() => is_answered = true,
                Ok(masters) => return Ok(masters),
                Err(error) => last_error = error,
            }
        }
        Err(if is_answered {
            LookupError::NoMasters(self.path.clone())
        } else {
            LookupError::Unanswered(last_error)
        })
    }

    /// Runs [`Self::lookup`] on another thread, and waits for it.
    ///
    /// # Errors
    /// As for [`Self::lookup`].
    pub fn lookup_blocking(&self) -> Result<Vec<Address>, LookupError> {
        let url = self.clone();
        let thread = std::thread::Builder::new().spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(LookupError::Unanswered)?;
            let masters = runtime.block_on(url.lookup());
            // The name of another server may still be waiting for DNS.
            runtime.shutdown_background();
            masters
        });
        thread
            .map_err(LookupError::Unanswered)?
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

async fn ask(server: &Address, path: &ZnodePath) -> io::Result<Vec<Address>> {
    let mut client = ZooKeeperClient::connect(server).await?;
    let masters = client.masters(path).await?;
    client.send(operation::CLOSE, &FieldWriter::default()).await?;
    Ok(masters)
}

/// A session that sends one request at a time, and sets no watches.
pub(crate) struct ZooKeeperClient {
    pub(crate) server: FramedSocket,
    last_request_id: i32,
}

impl ZooKeeperClient {
    pub(crate) async fn connect(server: &Address) -> io::Result<Self> {
        let mut server = FramedSocket::new(TcpStream::connect((server.host.as_str(), server.port)).await?)?;
        let handshake =
            FieldWriter::default().int(0).long(0).int(MIN_SESSION_TIMEOUT_MS).long(0).bytes(PASSWORD);
        server.socket.write_all(&handshake.flag(false).into_frame()).await?;
        server.read().await?;
        Ok(Self { server, last_request_id: 0 })
    }

    /// Returns the list that Meseta's masters put into the directory, or else the masters among its children.
    async fn masters(&mut self, directory: &ZnodePath) -> io::Result<Vec<Address>> {
        let Some(response) = self.read(operation::GET_DATA, directory).await? else { return Ok(Vec::new()) };
        if let Ok(masters) = Address::list(&String::from_utf8_lossy(FieldReader(&response).bytes()?)) {
            return Ok(masters);
        }
        let Some(response) = self.read(operation::GET_CHILDREN, directory).await? else {
            return Ok(Vec::new());
        };
        let mut names = FieldReader(&response).strings()?;
        names.retain(|name| name.starts_with(MASTER_PREFIX));
        names.sort_unstable();
        names.truncate(DETECT_ADDRESSES);
        let mut masters = Vec::new();
        for name in names {
            let Some(response) = self.read(operation::GET_DATA, &directory.child(name)).await? else {
                continue;
            };
            let info: v1::MasterInfo =
                wire::decode_object(FieldReader(&response).bytes()?).map_err(io::Error::other)?;
            masters.push(info.pid.unwrap_or_default().parse().map_err(io::Error::other)?);
        }
        Ok(masters)
    }

    /// Returns the body of the response, or `None` if the node does not exist.
    async fn read(&mut self, code: i32, path: &ZnodePath) -> io::Result<Option<Vec<u8>>> {
        self.send(code, &FieldWriter::default().bytes(path.to_string()).flag(false)).await?;
        let frame = self.server.read().await?;
        let mut response = FieldReader(&frame);
        let _request_id = response.int()?;
        let _zxid = response.long()?;
        match response.int()? {
            result if result == ResultCode::Success as i32 => Ok(Some(response.0.to_vec())),
            result if result == ResultCode::NoNode as i32 => Ok(None),
            result => Err(io::Error::other(format!("ZooKeeper reports error {result}"))),
        }
    }

    pub(crate) async fn send(&mut self, code: i32, body: &FieldWriter) -> io::Result<()> {
        self.last_request_id += 1;
        let request = FieldWriter::default().int(self.last_request_id).int(code).raw(&body.0);
        self.server.socket.write_all(&request.into_frame()).await
    }
}
