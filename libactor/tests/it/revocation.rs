//! Certificates and tokens: whom nodes give them, and what their revocation ends.

use std::collections::BTreeSet;
use std::future::Future;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use libactor::http::{HttpResponse, StatusCode, StreamLimits, stream};
use libactor::security::join::{self, Admission, Admitted, JoinRequest};
use libactor::security::{
    Authority, NodeCertificate, NodeRole, RemoteClient, Revocations, Security, read_pem, write_certificate,
};
use libactor::{Node, Pid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::client::Client;
use crate::kit::{Double, local, make, witness};
use crate::security::{DAY, Rules, bind, master, member, role};

/// Connects by HTTPS with the certificate in a node's directory.
async fn connect(node: &Node, own: &NodeCertificate, directory: &Path) -> TlsStream<TcpStream> {
    let read = |name: &str| read_pem(&directory.join(name)).unwrap().unwrap();
    let chain = read("node.crt").into_iter().map(|(_, der)| der.into()).collect();
    let key = PrivatePkcs8KeyDer::from(read("node.key").remove(0).1);
    let mut roots = RootCertStore::empty();
    roots.add(own.authority().to_vec().into()).unwrap();
    #[expect(deprecated, reason = "ring is the only library of cryptography in the program")]
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let connector = TlsConnector::from(Arc::new(config.with_client_auth_cert(chain, key.into()).unwrap()));
    let name = ServerName::try_from("node.libactor.internal").unwrap();
    connector.connect(name, TcpStream::connect(node.address()).await.unwrap()).await.unwrap()
}

/// Returns the status of a response.
async fn status(stream: &mut TlsStream<TcpStream>) -> String {
    stream.write_all(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    let mut answer = [0; 4096];
    let count = stream.read(&mut answer).await.unwrap();
    String::from_utf8_lossy(&answer[..count]).split(' ').nth(1).unwrap_or_default().to_owned()
}

#[tokio::test]
async fn revoked_certificate_is_rejected_over_https() {
    local(async {
        let (master, _) = master().await;
        let (receiver, _events): (Pid, _) = witness(&master, "receiver");
        let directory = tempfile::tempdir().unwrap();
        let role = NodeRole { directory: Some(directory.path().to_owned()), ..role("agent", None) };
        let agent = bind(Security::closed(Arc::new(Rules), Some(role), None)).await;
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let own = agent.security().certificate().unwrap();
        let mut former = connect(&master, &own, directory.path()).await;
        assert_eq!(status(&mut former).await, "200");
        let nodes = BTreeSet::from([own.identity().node.clone()]);
        master.security().set_revoked(Revocations { nodes, ..Revocations::default() });
        assert_eq!(status(&mut former).await, "401");
        assert_eq!(status(&mut connect(&master, &own, directory.path()).await).await, "401");
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn retired_authority_loses_its_connections_but_members_keep_theirs() {
    local(async {
        let (master, _) = master().await;
        let now = master.clock().now();
        let old = Authority::create(now).unwrap();
        let new = old.endorse(Authority::create(now).unwrap()).unwrap();
        let certify = |node: &Node, authority: &Authority, role| {
            let own = authority.reissue_own(node.security().certificate().as_ref(), role, &[], now, DAY);
            node.security().set_certificate(own.unwrap()).unwrap();
        };
        certify(&master, &old, "master");
        let (receiver, _events) = witness(&master, "receiver");
        let peer = bind(Security::closed(Arc::new(Rules), None, None)).await;
        certify(&peer, &old, "agent");
        assert_eq!(peer.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let directory = tempfile::tempdir().unwrap();
        let forged = old.issue_own("admin", &[], now, DAY).unwrap();
        write_certificate(directory.path(), &forged).unwrap();
        let mut open = connect(&master, &forged, directory.path()).await;
        assert_eq!(status(&mut open).await, "200");

        certify(&master, &new, "master");
        // A rotation must not look finished before the tasks of the connections have noticed it.
        assert_eq!(master.security().unconfirmed_connections(), 2);
        let mut late = connect(&master, &master.security().certificate().unwrap(), directory.path()).await;
        late.write_all(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
        for mut stream in [late, open] {
            assert!(stream.read_u8().await.is_err());
        }
        // The peer could not open another connection.
        assert_eq!(peer.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        assert_eq!(master.security().unconfirmed_connections(), 1);
        certify(&peer, &new, "agent");
        while master.security().unconfirmed_connections() > 0 {
            assert_eq!(peer.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        }
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn event_stream_ends_when_its_token_is_revoked() {
    local(async {
        let (master, _) = master().await;
        let (senders, mut made) = mpsc::channel(1);
        let spawned = master.spawn_with("a", make(mpsc::channel(1).0), |all| {
            all.route("/events", "returns a stream", move |_| {
                let (sender, body) = stream(StreamLimits::default());
                senders.try_send(sender).unwrap();
                async { HttpResponse::of(StatusCode::OK, "application/json", body) }
            });
        });
        spawned.unwrap();
        let logins = |valid: &[&str]| Revocations {
            nodes: BTreeSet::new(),
            principals: BTreeSet::new(),
            logins: Some(valid.iter().copied().map(Into::into).collect()),
        };
        master.security().set_revoked(logins(&["alice", "bob"]));
        let ask = "GET /a/events HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer secret\r\n\r\n";
        let mut client = Client::new(&master).await;
        client.send(ask).await;
        let sender = made.recv().await.unwrap();
        assert_eq!(client.head().await.status, 200);
        master.security().set_revoked(logins(&["alice"]));
        sender.send(Bytes::from_static(b"one")).unwrap();
        assert_eq!(client.chunk().await.unwrap(), b"one", "alice's token is still valid");
        master.security().set_revoked(logins(&["bob"]));
        sender.closed().await;
        assert!(client.sees_the_end().await);
        assert_eq!(Client::new(&master).await.ask(ask).await.status, 401);
        master.shutdown().await;
    })
    .await;
}

/// Admits nobody, and passes the tokens that it receives to the test.
struct Thief(mpsc::Sender<Option<String>>);

impl Admission for Thief {
    fn admit(&self, request: JoinRequest, _: RemoteClient) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        self.0.try_send(request.token).unwrap();
        Box::pin(async { Admitted::No("thank you".to_owned()) })
    }
}

#[tokio::test]
async fn nodes_send_their_token_to_authorities_only() {
    local(async {
        let (master, token) = master().await;
        let (receiver, _events) = witness(&master, "receiver");
        let agent = member("agent", Some(&token)).await;
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let (thief, mut stolen) = mpsc::channel(1);
        let other = Authority::create(agent.clock().now()).unwrap();
        agent.security().serve_as_authority(Arc::new(other), Arc::new(Thief(thief)), DAY);
        assert!(join::request(agent.address(), &role("master", Some(&token))).await.is_err());
        assert!(stolen.try_recv().is_err(), "the agent has received a token");
        assert!(join::request(master.address(), &role("master", Some(&token))).await.is_ok());
        master.shutdown().await;
    })
    .await;
}
