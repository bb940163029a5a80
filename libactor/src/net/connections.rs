//! Accepted connections. When there are too many, the longest silent ones of the client with the most connections make room
//! for new ones, so that a client that only holds connections open does not exclude others.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::activity::Activity;
use super::shares::Shares;
use super::turns::Turns;
use crate::sync::lock;

/// Part of the connections that is closed at a time, so that not every new connection must search for a silent one.
const EVICTED_PART: usize = 64;

/// All accepted connections of a node.
pub(crate) struct Connections {
    max: usize,
    /// Maximum number of HTTP connections.
    max_http: usize,
    start: Instant,
    next: AtomicU64,
    open: Mutex<OpenConnections>,
    /// Includes the handshakes of dialed connections.
    pub(super) handshakes: Turns,
    pub(crate) shares: Shares,
    #[cfg(feature = "encryption")]
    pub(super) sessions: super::resume::Sessions,
}

type RecordsById = BTreeMap<u64, Arc<ConnectionRecord>>;

#[derive(Default)]
struct OpenConnections {
    all: RecordsById,
    /// The connections in `all` that use HTTP. On a master, most others belong to agents.
    http: RecordsById,
}

impl OpenConnections {
    fn remove(&mut self, id: u64) -> Option<Arc<ConnectionRecord>> {
        self.http.remove(&id);
        self.all.remove(&id)
    }
}

struct ConnectionRecord {
    address: IpAddr,
    /// Time at which the client last sent something, in milliseconds since the start of the node.
    last: AtomicU64,
    /// Whether the client has shown a certificate of the cluster.
    is_certified: AtomicBool,
    /// The address at which the client listens, if it is a node.
    listener: OnceLock<SocketAddr>,
    /// Set if the client uses HTTP.
    activity: OnceLock<Arc<Activity>>,
    closed: CancellationToken,
}

impl ConnectionRecord {
    fn is_certified_node(&self) -> bool {
        self.is_certified.load(Ordering::Relaxed) && self.listener.get().is_some()
    }

    /// Whether the connection can be closed in favor of another one. An HTTP client that waits for a response cannot
    /// send anything.
    fn may_close(&self) -> bool {
        !self.closed.is_cancelled() && !self.activity.get().is_some_and(|activity| activity.has_body())
    }
}

/// An accepted connection. Dropping it makes room for another one.
pub(crate) struct AcceptedConnection {
    owner: Arc<Connections>,
    id: u64,
    entry: Arc<ConnectionRecord>,
}

impl Connections {
    pub(crate) fn new(max: usize, max_http: usize) -> Arc<Self> {
        Arc::new(Self {
            max,
            max_http,
            start: Instant::now(),
            next: AtomicU64::new(0),
            open: Mutex::default(),
            handshakes: Turns::new(),
            shares: Shares::new(if cfg!(feature = "http") { max.min(max_http) } else { max }),
            #[cfg(feature = "encryption")]
            sessions: super::resume::Sessions::default(),
        })
    }

    pub(crate) fn count(&self) -> usize {
        lock(&self.open).all.len()
    }

    pub(crate) fn http_count(&self) -> usize {
        lock(&self.open).http.len()
    }

    pub(crate) fn silence_of(&self, node: SocketAddr) -> Option<Duration> {
        let open = lock(&self.open);
        let own = open.all.values().filter(|entry| entry.listener.get() == Some(&node));
        let last = own.map(|entry| entry.last.load(Ordering::Relaxed)).max()?;
        Some(Duration::from_millis(self.now().saturating_sub(last)))
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Adds a connection. Returns `None` if there are too many and none of them is silent.
    pub(crate) fn accept(self: &Arc<Self>, address: IpAddr) -> Option<AcceptedConnection> {
        let address = address.to_canonical();
        let mut open = lock(&self.open);
        if open.all.len() >= self.max && evict(&mut open, |open| &open.all) == 0 {
            return None;
        }
        let entry = Arc::new(ConnectionRecord {
            address,
            last: AtomicU64::new(self.now()),
            is_certified: AtomicBool::new(false),
            listener: OnceLock::new(),
            activity: OnceLock::new(),
            closed: CancellationToken::new(),
        });
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        open.all.insert(id, entry.clone());
        Some(AcceptedConnection { owner: self.clone(), id, entry })
    }

    /// Closes silent connections, because the process has no free file descriptors.
    pub(crate) fn make_room(&self) {
        evict(&mut lock(&self.open), |open| &open.all);
    }
}

/// Closes the longest silent connections of the client that has most of them, those with certificates last. Returns their number.
fn evict(open: &mut OpenConnections, which: fn(&OpenConnections) -> &RecordsById) -> usize {
    let candidates = which(open);
    let mut clients: HashMap<IpAddr, Vec<(bool, u64, u64)>> = HashMap::new();
    let closable = || candidates.iter().filter(|(_, entry)| entry.may_close());
    // Otherwise a stranger with many addresses would displace the nodes of a host. Shares limit the nodes of each user.
    let spares_nodes = closable().any(|(_, entry)| !entry.is_certified_node());
    for (id, entry) in closable().filter(|(_, entry)| !(spares_nodes && entry.is_certified_node())) {
        clients.entry(entry.address).or_default().push((
            entry.is_certified.load(Ordering::Relaxed),
            entry.last.load(Ordering::Relaxed),
            *id,
        ));
    }
    let most = clients.into_iter().max_by_key(|(address, silent)| (silent.len(), *address));
    let Some((_, mut silent)) = most else { return 0 };
    silent.sort_unstable();
    silent.truncate((open.all.len() / EVICTED_PART).max(1));
    for (.., id) in &silent {
        if let Some(entry) = open.remove(*id) {
            entry.closed.cancel();
        }
    }
    silent.len()
}

impl AcceptedConnection {
    /// Records that the client has a certificate, so that other users of its host cannot displace it.
    pub(crate) fn certified(&self) {
        self.entry.is_certified.store(true, Ordering::Relaxed);
    }

    /// Records that the client is the node at this address.
    pub(crate) fn identified(&self, node: SocketAddr) {
        self.entry.listener.get_or_init(|| node);
        self.received();
    }

    /// Records that the client has sent something.
    pub(crate) fn received(&self) {
        self.entry.last.store(self.owner.now(), Ordering::Relaxed);
    }

    /// Counts this connection against the limit of HTTP connections. Returns `false` if there are too many and none of
    /// them is silent.
    pub(crate) fn becomes_http(&self, activity: Arc<Activity>) -> bool {
        let mut open = lock(&self.owner.open);
        if open.http.len() >= self.owner.max_http && evict(&mut open, |open| &open.http) == 0 {
            return false;
        }
        self.received();
        // Set once, because a connection becomes an HTTP connection once.
        let _ = self.entry.activity.set(activity);
        // It may have been closed in favor of another one already.
        if open.all.contains_key(&self.id) {
            open.http.insert(self.id, self.entry.clone());
        }
        true
    }

    /// Waits until this connection must be closed in favor of another one.
    pub(crate) async fn must_close(&self) {
        self.entry.closed.cancelled().await;
    }

    /// Returns the token that is cancelled when this connection must be closed in favor of another one.
    pub(crate) fn closed(&self) -> CancellationToken {
        self.entry.closed.clone()
    }
}

impl Drop for AcceptedConnection {
    fn drop(&mut self) {
        lock(&self.owner.open).remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn closed(connection: &AcceptedConnection) -> bool {
        connection.entry.closed.is_cancelled()
    }

    #[tokio::test(start_paused = true)]
    async fn longest_silent_connection_of_the_busiest_client_makes_room() {
        let connections = Connections::new(4, 4);
        let [one, many] = [1, 2].map(|last| IpAddr::from([10, 0, 0, last]));
        let other = connections.accept(one).unwrap();
        tokio::time::advance(Duration::from_secs(1)).await;
        let held: Vec<_> = (0..3).map(|_| connections.accept(many).unwrap()).collect();
        tokio::time::advance(Duration::from_secs(1)).await;
        held[0].received();
        let new = connections.accept(many).unwrap();
        assert_eq!(
            [&held[0], &held[1], &held[2], &other, &new].map(closed),
            [false, true, false, false, false]
        );
        assert_eq!(connections.count(), 4);
        drop(held);
        assert_eq!(connections.count(), 2);
    }

    #[tokio::test]
    async fn clients_without_certificates_do_not_displace_a_node_of_their_host() {
        let connections = Connections::new(2, 2);
        let host = IpAddr::from([10, 0, 0, 1]);
        let node = connections.accept(host).unwrap();
        node.certified();
        let others = [(); 2].map(|()| connections.accept(host).unwrap());
        assert_eq!([&node, &others[0]].map(closed), [false, true]);
    }

    #[tokio::test]
    async fn http_connections_with_a_response_are_not_closed() {
        let connections = Connections::new(9, 1);
        let client = IpAddr::from([10, 0, 0, 1]);
        let first = connections.accept(client).unwrap();
        let second = connections.accept(client).unwrap();
        let activity = Arc::<Activity>::default();
        assert!(first.becomes_http(activity.clone()));
        let request = crate::net::activity::RequestGuard::new(activity);
        request.has_body();
        assert!(!second.becomes_http(Arc::default()));
        drop(request);
        assert!(second.becomes_http(Arc::default()) && closed(&first));
    }

    #[tokio::test]
    async fn closed_connections_do_not_count_as_http_connections() {
        let connections = Connections::new(1, 9);
        let client = IpAddr::from([10, 0, 0, 1]);
        let first = connections.accept(client).unwrap();
        let second = connections.accept(client).unwrap();
        assert!(first.becomes_http(Arc::default()) && second.becomes_http(Arc::default()));
        assert_eq!(connections.http_count(), 1);
        let third = connections.accept(client).unwrap();
        assert_eq!(connections.http_count(), 0);
        assert!(third.becomes_http(Arc::default()));
        drop(third);
        assert_eq!(connections.http_count(), 0);
    }

    #[test]
    fn strangers_with_many_addresses_displace_certified_clients_but_no_nodes() {
        for is_node in [false, true] {
            let all = Connections::new(3, 3);
            let host = IpAddr::from([127, 0, 0, 1]);
            let certified = [all.accept(host).unwrap(), all.accept(host).unwrap()];
            for connection in &certified {
                connection.certified();
                if is_node {
                    connection.identified(SocketAddr::new(host, 1));
                }
            }
            let strangers = [2, 3].map(|last| all.accept([127, 0, 0, last].into()).unwrap());
            assert_eq!(strangers[0].closed().is_cancelled(), is_node);
            assert_eq!(certified[0].closed().is_cancelled(), !is_node);
        }
    }
}
