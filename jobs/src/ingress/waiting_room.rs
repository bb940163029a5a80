//! Holds the connections for a sleeping service until an instance accepts them.
//!
//! Each room is the backup server of a backend, so HAProxy uses it exactly when no instance is up. The room then
//! copies bytes, whatever their protocol is.
//!
//! The room is in the process of `meseta cluster lb`, so its connections survive a reload of HAProxy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libactor::sync::lock;
use protocol::TeamName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::limits::{
    BACKLOG, MAX_EARLY_BYTES, MAX_ROOM_CONNECTIONS, MAX_WAITING, MAX_WAITING_PER_PORT, ROOM_RETRY,
    ROOM_TIMEOUT,
};
use super::routing::{BackendPool, Routing};
use super::slots::SharedSlots;

const UNAVAILABLE: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: 42\r\n\
    Retry-After: 5\r\nConnection: close\r\n\r\nThe service is starting. Try again later.\n";

/// The newest facts about a backend.
#[derive(Debug, Default)]
struct RoomState {
    addresses: Vec<SocketAddr>,
    start_timeout: Duration,
    is_http: bool,
    is_http2: bool,
    /// Counts the attempts to connect, which use the instances in turn.
    attempts: usize,
    /// Each connection to an instance holds a reference to its entry.
    relays: BTreeMap<SocketAddr, Arc<()>>,
}

#[derive(Debug)]
struct WaitingRoom {
    state: Mutex<RoomState>,
    own_slots: Semaphore,
    shared_slots: Arc<SharedSlots>,
    team: TeamName,
}

/// A connection to an instance, which keeps that instance from being killed.
struct InstanceLink {
    stream: TcpStream,
    _relay: Arc<()>,
}

impl WaitingRoom {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let connections = Arc::new(Semaphore::new(MAX_ROOM_CONNECTIONS));
        loop {
            let client = match listener.accept().await {
                Ok((client, _)) => client,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a request for a sleeping service");
                    sleep(ROOM_TIMEOUT).await;
                    continue;
                }
            };
            let Ok(permit) = connections.clone().try_acquire_owned() else { continue };
            let room = self.clone();
            libactor::task::spawn(async move {
                if let Err(error) = room.serve(client).await {
                    tracing::debug!(%error, "connection through the waiting room failed");
                }
                drop(permit);
            });
        }
    }

    async fn serve(&self, mut client: TcpStream) -> io::Result<()> {
        let mut early = Vec::new();
        let Some(mut link) = self.hold(&mut client, &mut early).await else {
            return self.refuse(client).await;
        };
        client.set_nodelay(true)?;
        link.stream.set_nodelay(true)?;
        link.stream.write_all(&early).await?;
        tokio::io::copy_bidirectional(&mut client, &mut link.stream).await.map(drop)
    }

    /// Waits for an instance, unless the room is full, the time is up, or the client leaves.
    async fn hold(&self, client: &mut TcpStream, early: &mut Vec<u8>) -> Option<InstanceLink> {
        let _own_slot = self.own_slots.try_acquire().ok()?;
        let mut shared_slot = self.shared_slots.take(&self.team)?;
        let start_timeout = lock(&self.state).start_timeout;
        tokio::select! {
            link = timeout(start_timeout, self.connect()) => link.ok(),
            () = self.await_departure(client, early) => None,
            () = shared_slot.displaced() => None,
        }
    }

    /// Tries until an instance accepts. One without a readiness check has an address before it listens.
    async fn connect(&self) -> InstanceLink {
        loop {
            if let Some(address) = self.next_address()
                && let Ok(Ok(stream)) = timeout(ROOM_TIMEOUT, TcpStream::connect(address)).await
            {
                let relay = lock(&self.state).relays.entry(address).or_default().clone();
                return InstanceLink { stream, _relay: relay };
            }
            sleep(ROOM_RETRY).await;
        }
    }

    fn next_address(&self) -> Option<SocketAddr> {
        let mut state = lock(&self.state);
        state.attempts = state.attempts.wrapping_add(1);
        Some(state.addresses[state.attempts.checked_rem(state.addresses.len())?])
    }

    /// Reads the first bytes of a client, because the end of its connection follows them. A client of plain TCP may
    /// close its side, and still expect a response.
    async fn await_departure(&self, client: &mut TcpStream, early: &mut Vec<u8>) {
        let is_http = lock(&self.state).is_http;
        while early.len() < MAX_EARLY_BYTES {
            match client.read_buf(early).await {
                Ok(0) if !is_http => break,
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
        }
        std::future::pending::<()>().await;
    }

    fn speaks_http1(&self) -> bool {
        let state = lock(&self.state);
        state.is_http && !state.is_http2
    }

    async fn refuse(&self, mut client: TcpStream) -> io::Result<()> {
        if self.speaks_http1() {
            client.write_all(UNAVAILABLE).await?;
            // Closing a socket with unread data would reset the connection, and could discard the response.
            timeout(ROOM_TIMEOUT, tokio::io::copy(&mut client, &mut tokio::io::sink())).await??;
        }
        Ok(())
    }
}

/// A room with its listener. Its connections outlive it.
#[derive(Debug)]
struct OpenRoom {
    room: Arc<WaitingRoom>,
    address: SocketAddr,
    listener: JoinHandle<()>,
}

impl OpenRoom {
    fn new(shared_slots: Arc<SharedSlots>, team: TeamName) -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = socket.local_addr()?;
        let own_slots = Semaphore::new(MAX_WAITING_PER_PORT);
        let room = Arc::new(WaitingRoom { state: Mutex::default(), own_slots, shared_slots, team });
        let listener = libactor::task::spawn(room.clone().accept(socket.listen(BACKLOG)?));
        Ok(Self { room, address, listener })
    }

    fn follow(&self, pool: &BackendPool<'_>) {
        let mut state = lock(&self.room.state);
        state.addresses.clone_from(&pool.port.addresses);
        state.start_timeout = pool.start_timeout().unwrap_or(state.start_timeout);
        state.is_http = pool.is_http();
        state.is_http2 = pool.rules.route.http2;
        state.relays.retain(|_, relay| Arc::strong_count(relay) > 1);
    }
}

impl Drop for OpenRoom {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

/// The rooms of one copy of the ingress, by the names of their backends.
#[derive(Debug)]
pub(super) struct WaitingRooms {
    rooms: BTreeMap<String, OpenRoom>,
    slots: Arc<SharedSlots>,
}

impl WaitingRooms {
    pub(super) fn new() -> Self {
        Self { rooms: BTreeMap::new(), slots: Arc::new(SharedSlots::new(MAX_WAITING)) }
    }

    /// Gives each pool that may sleep its room. A room stays as long as its pool, for previous processes of HAProxy.
    pub(super) fn update(&mut self, routing: &mut Routing<'_>) {
        let mut previous = std::mem::take(&mut self.rooms);
        for pool in &mut routing.pools {
            let known = previous.remove(&pool.name).map(Ok);
            match known.or_else(|| {
                pool.start_timeout().map(|_| OpenRoom::new(self.slots.clone(), pool.service.name.team()))
            }) {
                Some(Ok(open)) => {
                    open.follow(pool);
                    pool.waiting_room = Some(open.address);
                    self.rooms.insert(pool.name.clone(), open);
                }
                Some(Err(error)) => {
                    routing.warnings.insert(format!(
                        "{}: requests cannot wait for an instance: {error}",
                        pool.service.name
                    ));
                }
                None => {}
            }
        }
    }

    /// Returns the number of connections that wait for an instance of a backend.
    pub(super) fn waiting(&self, backend: &str) -> u32 {
        let taken = |open: &OpenRoom| MAX_WAITING_PER_PORT - open.room.own_slots.available_permits();
        self.rooms.get(backend).map_or(0, taken) as u32
    }

    /// Returns the instances that have connections through a room.
    pub(super) fn instances_in_use(&self) -> BTreeSet<SocketAddr> {
        let mut all = BTreeSet::new();
        for open in self.rooms.values() {
            all.extend(lock(&open.room.state).relays.keys().copied());
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room_with_one_slot(start_timeout: Duration) -> OpenRoom {
        let open = OpenRoom::new(Arc::new(SharedSlots::new(1)), TeamName::default()).unwrap();
        *lock(&open.room.state) = RoomState { start_timeout, is_http: true, ..RoomState::default() };
        open
    }

    async fn request(open: &OpenRoom) -> TcpStream {
        let mut client = TcpStream::connect(open.address).await.unwrap();
        client.write_u8(7).await.unwrap();
        client
    }

    async fn assert_refused(open: &OpenRoom) {
        let mut response = vec![0; UNAVAILABLE.len()];
        request(open).await.read_exact(&mut response).await.unwrap();
        assert_eq!(response, UNAVAILABLE);
    }

    #[tokio::test]
    async fn request_waits_for_an_instance_while_further_ones_find_no_slot() {
        let open = room_with_one_slot(Duration::from_secs(600));
        let mut client = request(&open).await;
        assert_refused(&open).await;
        let instance = TcpListener::bind("127.0.0.1:0").await.unwrap();
        lock(&open.room.state).addresses.push(instance.local_addr().unwrap());
        let (mut server, _) = instance.accept().await.unwrap();
        assert_eq!(server.read_u8().await.unwrap(), 7);
        drop(open);
        server.write_u8(8).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), 8);
    }

    #[tokio::test]
    async fn request_fails_after_the_start_timeout() {
        assert_refused(&room_with_one_slot(Duration::from_millis(1))).await;
    }

    #[tokio::test]
    async fn client_that_leaves_frees_its_slot() {
        let open = room_with_one_slot(Duration::from_secs(600));
        let mut client = request(&open).await;
        client.shutdown().await.unwrap();
        timeout(Duration::from_secs(60), client.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
        assert!(open.room.shared_slots.take(&open.room.team).is_some());
    }
}
