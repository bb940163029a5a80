//! Closed nodes: certificates, roles, revocation.

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use libactor::http::{HttpResponse, StatusCode};
use libactor::login::{Fingerprint, Password, Token};
use libactor::security::join::{self, Admission, Admitted, JoinRequest, PasswordAttempt};
use libactor::security::{
    Authority, HttpHead, NodeRole, Policy, RemoteClient, Revocations, Security, read_authority,
    read_certificate, write_authority,
};
use libactor::{AskError, Identity, Node, NodeConfig, VerifiedIdentity};

use crate::client::get;
use crate::kit::{Double, Event, local, node, note, until, witness};

pub(crate) const DAY: Duration = Duration::from_secs(86_400);

/// Only masters may send notes, and everyone with a certificate may ask.
pub(crate) struct Rules;

impl Policy for Rules {
    fn accepts(&self, role: &str, message: &str) -> bool {
        role == "master" || message == "test.Double"
    }

    fn log_in(&self, login: &str) -> Option<Identity> {
        (login == "secret").then(|| Identity::verified("executor", Some("one".to_owned())))
    }

    fn authenticate(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        match request.headers.get("authorization") {
            Some(login) if login == "Bearer secret" => Ok(Identity::Verified(Arc::new(VerifiedIdentity {
                role: "viewer".to_owned(),
                principal: None,
                node: None,
                login: Some("alice".to_owned()),
            }))),
            Some(_) => Err(HttpResponse::text(StatusCode::UNAUTHORIZED, "wrong")),
            None => Ok(client.identity()),
        }
    }
}

/// Admits processes of this host, and nodes with the token.
struct Door(Token);

impl Admission for Door {
    fn admit(
        &self,
        request: JoinRequest,
        client: RemoteClient,
    ) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let valid = match &request.token {
            Some(token) => *token == self.0.to_string(),
            None => client.is_trusted(),
        };
        Box::pin(async move {
            if !valid {
                return Admitted::No("the token is not valid".to_owned());
            }
            Admitted::Yes {
                role: request.role,
                principal: Some("ops".to_owned()),
                login: None,
                is_authority: false,
            }
        })
    }

    fn password_of(&self, principal: &str) -> Option<Password> {
        (principal == "ops").then(|| Password::new(principal, b"right"))
    }

    /// Also admits wrong passwords, as an impostor would.
    fn admit_with_password(
        &self,
        request: JoinRequest,
        _: RemoteClient,
        attempt: PasswordAttempt,
    ) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let principal = attempt.is_right.then_some(attempt.principal);
        Box::pin(async { Admitted::Yes { role: request.role, principal, login: None, is_authority: false } })
    }
}

pub(crate) fn role(role: &str, token: Option<&Token>) -> NodeRole {
    NodeRole {
        role: role.to_owned(),
        token: token.cloned(),
        password: None,
        names: vec!["127.0.0.1".to_owned()],
        directory: None,
    }
}

pub(crate) async fn bind(security: Security) -> Node {
    Node::bind(NodeConfig { security, ..NodeConfig::default() }).await.unwrap()
}

/// Returns a node that is an authority, and a token for it.
pub(crate) async fn master() -> (Node, Token) {
    let node = bind(Security::closed(Arc::new(Rules), None, None)).await;
    let authority = Authority::create(node.clock().now()).unwrap();
    let token = Token::generate().unwrap();
    let token = token.with_fingerprint(Fingerprint::of_certificate(authority.certificate()));
    let names = ["127.0.0.1".to_owned()];
    let own = authority.issue_own("master", &names, node.clock().now(), DAY).unwrap();
    node.security().set_certificate(own).unwrap();
    node.security().serve_as_authority(Arc::new(authority), Arc::new(Door(token.clone())), DAY);
    (node, token)
}

pub(crate) async fn member(name: &str, token: Option<&Token>) -> Node {
    bind(Security::closed(Arc::new(Rules), Some(role(name, token)), None)).await
}

#[tokio::test]
async fn node_with_a_password_joins_only_an_authority_that_has_it_too() {
    local(async {
        let (master, _) = master().await;
        let request = async |principal, secret: &[u8]| {
            let role = NodeRole { password: Some(Password::new(principal, secret)), ..role("agent", None) };
            join::request(master.address(), &role).await
        };
        let joined = request("ops", b"right").await.unwrap();
        assert_eq!(joined.certificate.identity().principal.as_deref(), Some("ops"));
        for refused in [request("ops", b"other").await, request("unknown", b"right").await] {
            assert!(refused.unwrap_err().to_string().contains("the peer does not have the password"));
        }
    })
    .await;
}

#[tokio::test]
async fn node_that_has_joined_follows_no_other_authority_with_its_password() {
    local(async {
        let role = NodeRole { password: Some(Password::new("ops", b"right")), ..role("agent", None) };
        let agent = bind(Security::closed(Arc::new(Rules), Some(role), None)).await;
        let (real, _) = master().await;
        let (receiver, _events) = witness(&real, "receiver");
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let joined = agent.security().certificate().unwrap();
        let (impostor, _) = master().await;
        let (receiver, _events) = witness(&impostor, "receiver");
        assert!(agent.ask(&receiver, Double(2), DAY).await.is_err());
        assert_eq!(agent.security().certificate().unwrap().authority(), joined.authority());
    })
    .await;
}

#[tokio::test]
async fn nodes_join_and_send_only_what_their_role_allows() {
    local(async {
        let (master, token) = master().await;
        let (receiver, mut events) = witness(&master, "receiver");
        // The second node proves its right with a token, the first is a process of the same user.
        for token in [None, Some(&token)] {
            let agent = member("agent", token).await;
            assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
            let identity = agent.security().certificate().unwrap().identity().clone();
            assert_eq!((identity.role.as_str(), identity.principal.as_deref()), ("agent", Some("ops")));
            agent.send(&receiver, note(1)).await.unwrap();
            until(&master, "dropped_forbidden", 1.0 + f64::from(u8::from(token.is_some()))).await;
            // The master connects to the agent with its own certificate.
            let (listener, mut heard) = witness(&agent, "listener");
            let (sender, _) = witness(&master, if token.is_some() { "b" } else { "a" });
            master.send(&listener, note(2)).await.unwrap();
            assert_eq!(heard.recv().await, Some(Event::Note(None, 2)));
            drop(sender);
            agent.shutdown().await;
        }
        assert!(events.try_recv().is_err(), "no note of an agent arrives");
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn nodes_without_a_valid_certificate_or_token_are_rejected() {
    local(async {
        let (master, _) = master().await;
        let (receiver, _events) = witness(&master, "receiver");
        let open = node().await;
        let lost = open.ask(&receiver, Double(1), DAY).await;
        assert!(matches!(lost, Err(AskError::Lost(_))), "{lost:?}");
        let (_, other) = self::master().await;
        for token in [Token::generate().unwrap(), other] {
            let stranger = member("agent", Some(&token)).await;
            let lost = stranger.ask(&receiver, Double(1), DAY).await;
            assert!(matches!(lost, Err(AskError::Lost(_))), "{lost:?}");
            assert!(stranger.security().certificate().is_none());
        }
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn revoked_node_is_disconnected_and_rejected() {
    local(async {
        let (master, _) = master().await;
        let (receiver, _events) = witness(&master, "receiver");
        let agent = member("agent", None).await;
        let other = member("agent", None).await;
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        assert_eq!(other.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let name = agent.security().certificate().unwrap().identity().node.clone();
        master
            .security()
            .set_revoked(Revocations { nodes: BTreeSet::from([name]), ..Revocations::default() });
        until(&master, "closed_unauthenticated", 1.0).await;
        assert!(agent.ask(&receiver, Double(2), DAY).await.is_err());
        assert_eq!(other.ask(&receiver, Double(3), DAY).await.unwrap(), 6);
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn node_follows_a_cluster_that_was_created_anew() {
    local(async {
        let (first, _) = master().await;
        let agent = member("agent", None).await;
        let (receiver, _events) = witness(&first, "receiver");
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let former = agent.security().certificate().unwrap();
        let (second, _) = master().await;
        let (receiver, _events) = witness(&second, "receiver");
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        assert_ne!(agent.security().certificate().unwrap().authority(), former.authority());
        let open = node().await;
        let (receiver, _events) = witness(&open, "receiver");
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        assert!(agent.security().certificate().is_none());
    })
    .await;
}

#[tokio::test]
async fn processes_of_this_host_log_in_without_tls() {
    local(async {
        let (master, _) = master().await;
        let (receiver, _events) = witness(&master, "receiver");
        let executor = bind(Security::with_login("secret".to_owned())).await;
        assert_eq!(executor.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let (listener, mut events) = witness(&executor, "listener");
        master.send(&listener, note(1)).await.unwrap();
        assert_eq!(events.recv().await, Some(Event::Note(None, 1)));
        let stranger = bind(Security::with_login("guess".to_owned())).await;
        assert!(stranger.ask(&receiver, Double(2), DAY).await.is_err());
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn certificates_are_renewed_and_survive_restarts() {
    local(async {
        let (master, _) = master().await;
        let (receiver, _events) = witness(&master, "receiver");
        let directory = tempfile::tempdir().unwrap();
        let role = NodeRole { directory: Some(directory.path().to_owned()), ..role("agent", None) };
        let agent = bind(Security::closed(Arc::new(Rules), Some(role), None)).await;
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let stored = read_certificate(directory.path()).unwrap().unwrap();
        assert_eq!(stored.identity(), agent.security().certificate().unwrap().identity());
        let now = agent.clock().now();
        agent.security().renew(master.address(), now).await.unwrap();
        let unchanged = agent.security().certificate().unwrap();
        assert_eq!(unchanged.identity().from, stored.identity().from, "the certificate is new");
        agent.security().renew(master.address(), now + DAY * 3 / 4).await.unwrap();
        let renewed = read_certificate(directory.path()).unwrap().unwrap();
        assert_eq!(renewed.identity().node, stored.identity().node);
        assert_ne!(format!("{:?}", renewed.authority()), "");
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let authority = Authority::create(now).unwrap();
        write_authority(directory.path(), &authority).unwrap();
        let restored = read_authority(directory.path()).unwrap().unwrap();
        assert_eq!((restored.certificate(), restored.key()), (authority.certificate(), authority.key()));
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn nodes_keep_their_key_when_they_get_another_certificate() {
    local(async {
        let (master, _) = master().await;
        let (receiver, _events) = witness(&master, "receiver");
        let directory = tempfile::tempdir().unwrap();
        let start = || {
            let role = NodeRole { directory: Some(directory.path().to_owned()), ..role("agent", None) };
            bind(Security::closed(Arc::new(Rules), Some(role), None))
        };
        let identity = |node: &Node| node.security().certificate().unwrap().identity().clone();
        let agent = start().await;
        assert_eq!(agent.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        let first = identity(&agent);
        agent.security().renew(master.address(), agent.clock().now() + DAY * 3 / 4).await.unwrap();
        assert_eq!(identity(&agent).key, first.key);
        // An expired certificate is not used at the next start.
        let restarted = start().await;
        assert_eq!(restarted.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        assert_eq!(identity(&restarted).key, first.key);
        assert_ne!(identity(&restarted).node, first.node);
        let other = member("agent", None).await;
        assert_eq!(other.ask(&receiver, Double(2), DAY).await.unwrap(), 4);
        assert_ne!(identity(&other).key, first.key);
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn http_clients_are_authenticated() {
    local(async {
        let (master, _) = master().await;
        assert_eq!(get(&master, "/health", "").await.status, 200);
        let mut client = crate::client::Client::new(&master).await;
        client.send("GET /health HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer guess\r\n\r\n").await;
        let answer = client.until(b"wrong").await;
        assert!(answer.starts_with(b"HTTP/1.1 401"));
        master.shutdown().await;
    })
    .await;
}

/// The rules of an authority that listens before it has its certificate.
struct StartingAuthority;

impl Policy for StartingAuthority {
    fn expects_certificate(&self) -> bool {
        true
    }

    fn accepts(&self, role: &str, message: &str) -> bool {
        Rules.accepts(role, message)
    }

    fn log_in(&self, login: &str) -> Option<Identity> {
        Rules.log_in(login)
    }

    fn authenticate(&self, request: &HttpHead<'_>, client: &RemoteClient) -> Result<Identity, HttpResponse> {
        Rules.authenticate(request, client)
    }
}

#[tokio::test]
async fn node_retains_its_certificate_beside_an_authority_that_has_none_yet() {
    local(async {
        let (master, token) = master().await;
        let (receiver, _events) = witness(&master, "receiver");
        let agent = member("agent", Some(&token)).await;
        agent.ask(&receiver, Double(2), DAY).await.unwrap();
        let starting = bind(Security::closed(Arc::new(StartingAuthority), None, None)).await;
        let (receiver, _events) = witness(&starting, "receiver");
        assert!(agent.ask(&receiver, Double(2), DAY).await.is_err());
        assert!(agent.security().certificate().is_some());
    })
    .await;
}
