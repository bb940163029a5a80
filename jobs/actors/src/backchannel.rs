//! Carries the connection from a task to its owner inside requests of the owner, which thus needs no open port.
//!
//! ```text
//!   node of the task ─► socket pair ─► Backchannel ◄═ Pull, Push ═ relay ─► loopback ─► node of the owner
//! ```
//!
//! A node has at most one connection to each peer, so the requests need not name it.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use libactor::{
    Behavior, Context, Dialer, Install, LocalAddress, Node, Pid, Reply, SpawnError, actor, message,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::limits::RETRY_INTERVAL;
use crate::process::request;

/// The first part of the actor's name in each run.
pub(crate) const ROLE: &str = "backchannel";
/// Maximum size of the data in one request, in bytes.
const CHUNK_BYTES: usize = 256 << 10;

/// Ends the present connection, and waits until the task opens the next one.
#[message(reply = ())]
struct AwaitConnection;

/// Waits for data from the task. The response is empty at the end of the connection.
#[message(reply = Bytes)]
struct Pull;

/// Delivers data to the task.
#[message(reply = ())]
struct Push(Bytes);

/// Connects directly to each address.
#[derive(Debug)]
pub(crate) struct DirectDialer;

impl Dialer for DirectDialer {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        Box::pin(TcpStream::connect(address))
    }

    fn severed(&self, _: SocketAddr) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

/// Returns the two ends of a new connection.
pub(crate) async fn socket_pair() -> io::Result<[TcpStream; 2]> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let near = TcpStream::connect(listener.local_addr()?).await?;
    loop {
        let (far, peer) = listener.accept().await?;
        // Another user of this host may have connected first.
        if peer == near.local_addr()? {
            far.set_nodelay(true)?;
            return Ok([near, far]);
        }
    }
}

async fn read_chunk(reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
    reader.read_buf(&mut chunk).await?;
    Ok(chunk.freeze())
}

/// The dialer of a task.
#[derive(Debug)]
pub(crate) struct TaskDialer {
    owner: SocketAddr,
    network: Arc<dyn Dialer>,
    backchannel: OnceLock<LocalAddress<TcpStream>>,
}

impl TaskDialer {
    pub(crate) fn new(owner: SocketAddr, network: Arc<dyn Dialer>) -> Self {
        Self { owner, network, backchannel: OnceLock::new() }
    }

    /// Spawns the actor that serves the owner's requests. Call it on the node's thread, before the node sends anything.
    pub(crate) fn spawn_backchannel(&self, node: &Node, name: &str) -> Result<Pid, SpawnError> {
        let make = |me| {
            self.backchannel
                .get_or_init(|| LocalAddress::of(&me).expect("the actor must accept connections"));
            Backchannel::default()
        };
        node.spawn_with(name, make, <Backchannel as Behavior>::install)
    }
}

impl Dialer for TaskDialer {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        let Some(backchannel) = self.backchannel.get().filter(|_| address == self.owner) else {
            return self.network.connect(address);
        };
        Box::pin(async {
            let [near, far] = socket_pair().await?;
            backchannel.send(far).await.map_err(io::Error::other)?;
            Ok(near)
        })
    }

    fn severed(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        self.network.severed(address)
    }
}

struct CarriedConnection {
    reader: Mutex<OwnedReadHalf>,
    writer: Mutex<OwnedWriteHalf>,
    ended: CancellationToken,
}

/// The task's side. It drops the reply to a request that fails, which makes the owner end the connection.
#[derive(Default)]
struct Backchannel {
    waiting_owner: Option<Reply<()>>,
    waiting_stream: Option<TcpStream>,
    open: Option<Arc<CarriedConnection>>,
}

#[actor]
impl Backchannel {
    fn install(install: &mut Install<Self>) {
        install.local(|actor, stream, _| {
            actor.waiting_stream = Some(stream);
            actor.reopen();
        });
    }

    fn await_connection(&mut self, _: AwaitConnection, reply: Reply<()>) {
        self.waiting_owner = Some(reply);
        self.reopen();
    }

    fn pull(&mut self, _: Pull, reply: Reply<Bytes>, ctx: &mut Context<Self>) {
        self.transfer(reply, ctx, async |open| read_chunk(&mut *open.reader.lock().await).await);
    }

    fn push(&mut self, Push(chunk): Push, reply: Reply<()>, ctx: &mut Context<Self>) {
        self.transfer(reply, ctx, async move |open| open.writer.lock().await.write_all(&chunk).await);
    }
}

impl Backchannel {
    /// Ends the present connection, and opens the next one if both sides wait for it.
    fn reopen(&mut self) {
        if let Some(open) = self.open.take() {
            open.ended.cancel();
        }
        if let Some(stream) = self.waiting_stream.take_if(|_| self.waiting_owner.is_some())
            && let Some(owner) = self.waiting_owner.take()
        {
            let (reader, writer) = stream.into_split();
            self.open = Some(Arc::new(CarriedConnection {
                reader: reader.into(),
                writer: writer.into(),
                ended: CancellationToken::new(),
            }));
            owner.send(());
        }
    }

    fn transfer<T: libactor::Message>(
        &self,
        reply: Reply<T>,
        ctx: &mut Context<Self>,
        work: impl AsyncFnOnce(&CarriedConnection) -> io::Result<T> + 'static,
    ) {
        let Some(open) = self.open.clone() else { return };
        ctx.run(async move { open.ended.run_until_cancelled(work(&open)).await }, |_, result, _| {
            if let Some(Ok(response)) = result {
                reply.send(response);
            }
        });
    }
}

/// The owner's side, which serves one run until the future is dropped.
pub(crate) async fn relay(node: &Node, backchannel: &Pid) {
    loop {
        if let Err(error) = relay_connection(node, backchannel).await {
            tracing::debug!(%backchannel, %error, "connection from a task ended");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}

async fn relay_connection(node: &Node, backchannel: &Pid) -> io::Result<()> {
    request(node, backchannel, AwaitConnection).await.map_err(io::Error::other)?;
    let mut stream = TcpStream::connect(node.address()).await?;
    stream.set_nodelay(true)?;
    let (mut reader, mut writer) = stream.split();
    let inward = async {
        loop {
            let chunk = request(node, backchannel, Pull).await.map_err(io::Error::other)?;
            if chunk.is_empty() {
                return Ok(());
            }
            writer.write_all(&chunk).await?;
        }
    };
    let outward = async {
        loop {
            let chunk = read_chunk(&mut reader).await?;
            if chunk.is_empty() {
                return Ok(());
            }
            request(node, backchannel, Push(chunk)).await.map_err(io::Error::other)?;
        }
    };
    tokio::select! {
        result = inward => result,
        result = outward => result,
    }
}
