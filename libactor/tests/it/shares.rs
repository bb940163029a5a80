//! The parts of a node's limits that one client can take.

use std::net::IpAddr;
use std::sync::Arc;

use libactor::http::{HttpLimits, StatusCode};
use libactor::limits::SHARE_PENDING_REPLIES;
use libactor::security::{HttpHead, Policy, RemoteClient, Security};
use libactor::{HttpResponse, Identity, Node, NodeConfig};
use tokio::sync::mpsc;

use crate::bodies::pack;
use crate::client::{Client, ask};
use crate::kit::{Double, Never, Order, local, make, witness};
use crate::security::{DAY, bind};

const BODY_BYTES: usize = 200_000;

/// Believes every login. Clients without one have the share of `mallory`.
struct SharePerLogin;

impl Policy for SharePerLogin {
    fn accepts(&self, _: &str, _: &str) -> bool {
        true
    }

    #[cfg(feature = "libprocess")]
    fn accepts_libprocess(&self, _: &RemoteClient) -> bool {
        true
    }

    fn log_in(&self, login: &str) -> Option<Identity> {
        Some(Identity::verified("user", Some(login.to_owned())))
    }

    fn authenticate(&self, request: &HttpHead<'_>, _: &RemoteClient) -> Result<Identity, HttpResponse> {
        let login = request.headers.get("authorization").map(|login| login.to_str().unwrap().to_owned());
        Ok(Identity::verified("user", login))
    }

    fn share_of(&self, identity: &Identity, _: IpAddr) -> Option<String> {
        Some(identity.principal().unwrap_or("mallory").to_owned())
    }
}

async fn server() -> Node {
    let security = Security::closed(Arc::new(SharePerLogin), None, None);
    let http = HttpLimits { body_bytes: BODY_BYTES, ..HttpLimits::default() };
    Node::bind(NodeConfig { security, http, ..NodeConfig::default() }).await.unwrap()
}

fn post(path: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let head = format!("POST /a/{path} HTTP/1.1\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
    [head.as_bytes(), body].concat()
}

#[tokio::test]
async fn bodies_of_every_kind_are_charged_to_their_client() {
    local(async {
        let node = server().await;
        let (arrival, mut arrivals) = mpsc::channel(2);
        node.spawn_with("a", make(mpsc::channel(1).0), |install| {
            install.route("/quick", "responds", |_| async { HttpResponse::text(StatusCode::OK, "") });
            install.route("/slow", "never responds", move |_| {
                arrival.try_send(()).unwrap();
                std::future::pending::<HttpResponse>()
            });
        })
        .unwrap();
        let mut waiting = [Client::new(&node).await, Client::new(&node).await];
        for client in &mut waiting {
            client.send(post("slow", "", &vec![0; BODY_BYTES - 1000])).await;
            arrivals.recv().await.unwrap();
        }
        let status = async |headers: &str, body: &[u8]| ask(&node, post("quick", headers, body)).await.status;
        assert_eq!(status("", &[0; 1000]).await, 200);
        assert_eq!(status("", &[0; 8000]).await, 429);
        assert_eq!(status("Authorization: alice\r\n", &[0; 8000]).await, 200);
        // The share ends the decompression before the maximum size of a body does.
        assert_eq!(status("Content-Encoding: gzip\r\n", &pack(&vec![0; 2 * BODY_BYTES])).await, 429);
        #[cfg(feature = "libprocess")]
        assert_eq!(status("Libprocess-From: a@127.0.0.1:1\r\n", &[0; 8000]).await, 429);
    })
    .await;
}

#[tokio::test]
async fn unread_responses_are_charged_to_their_client() {
    /// More than the buffers of two sockets hold.
    const RESPONSE_BYTES: usize = 64 << 20;
    local(async {
        let node = server().await;
        node.spawn_with("a", make(mpsc::channel(1).0), |install| {
            install.route("/large", "responds at length", |_| async {
                HttpResponse::text(StatusCode::OK, "x".repeat(RESPONSE_BYTES))
            });
        })
        .unwrap();
        let start = async |headers: &str| {
            let mut client = Client::new(&node).await;
            client.send(format!("GET /a/large HTTP/1.1\r\n{headers}\r\n")).await;
            (client.head().await.status, client)
        };
        let (status, _unread) = start("").await;
        assert_eq!(status, 200);
        assert_eq!(start("").await.0, 429);
        assert_eq!(ask(&node, post("large", "", b"")).await.status, 429);
        assert_eq!(start("Authorization: alice\r\n").await.0, 200);
    })
    .await;
}

#[tokio::test]
async fn unanswered_requests_delay_only_the_messages_of_their_sender() {
    local(async {
        let node = server().await;
        let (silent, _events) = witness(&node, "silent");
        let (doubler, _events) = witness(&node, "doubler");
        let mallory = bind(Security::with_login("mallory".to_owned())).await;
        let alice = bind(Security::with_login("alice".to_owned())).await;
        assert_eq!(mallory.ask(&doubler, Double(1), DAY).await.unwrap(), 2);
        for _ in 0..SHARE_PENDING_REPLIES {
            let mallory = mallory.clone();
            let silent = silent.clone();
            tokio::task::spawn_local(async move { mallory.ask(&silent, Never, DAY).await });
        }
        let target = doubler.clone();
        let delayed = tokio::task::spawn_local(async move { mallory.ask(&target, Double(2), DAY).await });
        for number in 0..20 {
            assert_eq!(alice.ask(&doubler, Double(number), DAY).await.unwrap(), 2 * number);
        }
        assert!(!delayed.is_finished());
        alice.send(&silent, Order::Stop).await.unwrap();
        assert_eq!(delayed.await.unwrap().unwrap(), 4);
    })
    .await;
}

#[tokio::test]
async fn paused_client_waits_for_the_end_of_its_pause_and_delays_no_other() {
    local(async {
        let clock = libactor::Clock::manual(libactor::Time::default());
        let security = Security::closed(Arc::new(SharePerLogin), None, None);
        let node =
            Node::bind(NodeConfig { security, clock: clock.clone(), ..NodeConfig::default() }).await.unwrap();
        let (doubler, _events) = witness(&node, "doubler");
        let mallory = bind(Security::with_login("mallory".to_owned())).await;
        let alice = bind(Security::with_login("alice".to_owned())).await;
        assert_eq!(mallory.ask(&doubler, Double(1), DAY).await.unwrap(), 2);
        let pause = std::time::Duration::from_secs(1);
        node.pause_messages(
            &Identity::verified("user", Some("mallory".to_owned())),
            node.address().ip(),
            pause,
        );
        assert_eq!(alice.ask(&doubler, Double(1), DAY).await.unwrap(), 2);
        let target = doubler.clone();
        let delayed = tokio::task::spawn_local(async move { mallory.ask(&target, Double(2), DAY).await });
        for number in 0..20 {
            assert_eq!(alice.ask(&doubler, Double(number), DAY).await.unwrap(), 2 * number);
        }
        assert!(!delayed.is_finished());
        clock.advance(pause);
        assert_eq!(delayed.await.unwrap().unwrap(), 4);
    })
    .await;
}
