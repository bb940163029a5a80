//! Connections that continue after their TCP connection has broken.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::BoxFuture;
use libactor::security::{Authority, Security};
use libactor::sync::lock;
use libactor::{AskError, Clock, Dialer, Node, NodeConfig, Pid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::kit::{Double, Event, Events, Never, Note, local, metric, note, until, witness};
use crate::security::{DAY, Rules};

const LONG: Duration = Duration::from_secs(600);

/// A dialer whose connections lead through relays.
#[derive(Debug, Default)]
struct Proxy {
    /// Makes the relays close their connections.
    cut: Arc<Notify>,
    /// Makes the relays stop, with open connections.
    freeze: Arc<Notify>,
    /// Replaces the address of new connections.
    target: Mutex<Option<SocketAddr>>,
    is_down: AtomicBool,
    dials: AtomicU64,
}

impl Dialer for Proxy {
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<TcpStream>> {
        Box::pin(async move {
            let dial = self.dials.fetch_add(1, Ordering::Relaxed);
            if self.is_down.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::HostUnreachable.into());
            }
            let address = lock(&self.target).unwrap_or(address);
            let mut far = TcpStream::connect(address).await?;
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let stream = TcpStream::connect(listener.local_addr()?).await?;
            let mut near = listener.accept().await?.0;
            near.set_nodelay(true)?;
            far.set_nodelay(true)?;
            if dial.is_multiple_of(2) {
                near.set_zero_linger()?;
                far.set_zero_linger()?;
            }
            let cut = self.cut.clone().notified_owned();
            let freeze = self.freeze.clone().notified_owned();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = cut => {}
                    () = freeze => std::future::pending().await,
                    _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
                }
            });
            Ok(stream)
        })
    }

    fn severed(&self, _: SocketAddr) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

struct Pair {
    proxy: Arc<Proxy>,
    here: Node,
    there: Node,
    actor: Pid,
    events: Events,
}

impl Pair {
    async fn connect(silence: Duration) -> Self {
        let now = Clock::real().now();
        let authority = Authority::create(now).unwrap();
        let proxy = Arc::<Proxy>::default();
        let bind = async || {
            let security = Security::closed(Arc::new(Rules), None, None);
            let certificate = authority.issue_own("master", &["127.0.0.1".to_owned()], now, DAY).unwrap();
            security.set_certificate(certificate).unwrap();
            let config = NodeConfig {
                security,
                silence,
                heartbeat: silence / 10,
                watches_all_peers: true,
                resumes_connections: true,
                dialer: Some(proxy.clone()),
                ..NodeConfig::default()
            };
            Node::bind(config).await.unwrap()
        };
        let here = bind().await;
        let there = bind().await;
        let (actor, events) = witness(&there, "witness");
        let pair = Self { proxy, here, there, actor, events };
        pair.ask().await.unwrap();
        pair
    }

    async fn ask(&self) -> Result<u64, AskError> {
        self.here.ask(&self.actor, Double(2), LONG).await
    }
}

fn large_note(number: u64, bytes: usize) -> Note {
    Note { number, text: note(number).text + &" ".repeat(bytes) }
}

#[tokio::test]
async fn resets_lose_and_repeat_no_message() {
    local(async {
        let Pair { proxy, here, actor, mut events, .. } = Pair::connect(LONG).await;
        let send = async {
            for number in 0..1000 {
                here.tell(&actor, large_note(number, number as usize * 20)).unwrap();
                if number % 10 == 0 {
                    assert_eq!(here.ask(&actor, Double(number), LONG).await.unwrap(), 2 * number);
                }
            }
        };
        let receive = async {
            for number in 0..1000 {
                assert_eq!(events.recv().await, Some(Event::Note(None, number)));
                if number % 7 == 0 {
                    proxy.cut.notify_waiters();
                }
            }
        };
        tokio::join!(send, receive);
        assert!(proxy.dials.load(Ordering::Relaxed) > 20);
    })
    .await;
}

#[tokio::test]
async fn message_beyond_the_window_survives_an_outage() {
    local(async {
        let mut pair = Pair::connect(LONG).await;
        pair.proxy.is_down.store(true, Ordering::Relaxed);
        pair.proxy.cut.notify_waiters();
        pair.here.tell(&pair.actor, large_note(1, 10 << 20)).unwrap();
        while pair.proxy.dials.load(Ordering::Relaxed) < 4 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        pair.proxy.is_down.store(false, Ordering::Relaxed);
        assert_eq!(pair.events.recv().await, Some(Event::Note(None, 1)));
    })
    .await;
}

#[tokio::test]
async fn dead_or_replaced_process_is_detected_at_once() {
    local(async {
        let other = Pair::connect(LONG).await;
        // Nothing listens at the first address.
        for target in ["127.0.0.1:1".parse().unwrap(), other.there.address()] {
            let pair = Pair::connect(LONG).await;
            let (open, ()) = tokio::join!(pair.here.ask(&pair.actor, Never, LONG), async {
                pair.ask().await.unwrap();
                *lock(&pair.proxy.target) = Some(target);
                pair.proxy.cut.notify_waiters();
            });
            assert!(matches!(open, Err(AskError::Lost(_))));
        }
    })
    .await;
}

#[tokio::test]
async fn silent_connection_is_bypassed() {
    local(async {
        let pair = Pair::connect(Duration::from_secs(4)).await;
        let earlier_dials = pair.proxy.dials.load(Ordering::Relaxed);
        pair.proxy.freeze.notify_waiters();
        assert_eq!(pair.ask().await.unwrap(), 4);
        // On a busy host, further attempts start beside a slow one.
        assert!(pair.proxy.dials.load(Ordering::Relaxed) > earlier_dials);
    })
    .await;
}

#[tokio::test]
async fn long_outage_ends_the_connection_on_both_sides() {
    local(async {
        let pair = Pair::connect(Duration::from_secs(2)).await;
        pair.proxy.is_down.store(true, Ordering::Relaxed);
        pair.proxy.cut.notify_waiters();
        assert!(matches!(pair.ask().await, Err(AskError::Lost(_))));
        until(&pair.there, "connections", 0.0).await;
    })
    .await;
}

#[tokio::test]
async fn shutdown_leaves_no_connection_to_resume() {
    local(async {
        let mut pair = Pair::connect(LONG).await;
        assert_eq!(metric(&pair.there, "connections"), 1.0);
        pair.here.tell(&pair.actor, note(1)).unwrap();
        pair.here.shutdown().await;
        assert_eq!(pair.events.recv().await, Some(Event::Note(None, 1)));
        until(&pair.there, "connections", 0.0).await;
    })
    .await;
}

#[tokio::test]
async fn client_without_the_token_disturbs_no_connection() {
    local(async {
        let pair = Pair::connect(LONG).await;
        for magic in [b"\x95lopen1\n", b"\x95lresum\n", b"\x95lother\n"] {
            let mut socket = TcpStream::connect(pair.there.address()).await.unwrap();
            socket.write_all(&[&magic[..], &[0xff; 100]].concat()).await.unwrap();
            // The node closes or resets the connection.
            let _ = socket.read_to_end(&mut Vec::new()).await;
        }
        assert_eq!(pair.ask().await.unwrap(), 4);
        assert_eq!(pair.proxy.dials.load(Ordering::Relaxed), 1);
    })
    .await;
}
