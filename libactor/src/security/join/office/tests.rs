use std::collections::BTreeSet;
use std::pin::Pin;

use super::*;
use crate::security::Revocations;
use crate::security::certificate::NodeKey;

const DAY: Duration = Duration::from_secs(86_400);

/// Admits everyone: with the login that the token names, or as a node without one.
struct Door;

impl Admission for Door {
    fn admit(&self, request: JoinRequest, _: RemoteClient) -> Pin<Box<dyn Future<Output = Admitted> + Send>> {
        let role = request.role;
        let login = request.token;
        Box::pin(async { Admitted::Yes { role, principal: None, login, is_authority: false } })
    }
}

struct Cluster {
    office: Office,
    own: NodeCertificate,
    /// The key of the joining node.
    key: NodeKey,
}

impl Cluster {
    fn new() -> Self {
        let authority = Authority::create(Time::default() + DAY).unwrap();
        let names = ["0.1.0.1".to_owned(), "master.example".to_owned(), "localhost".to_owned()];
        let own = authority.issue_own("master", &names, Time::default() + DAY, DAY).unwrap();
        Self {
            office: Office { authority: Arc::new(authority), admission: Arc::new(Door), lifetime: DAY },
            own,
            key: NodeKey::generate().unwrap(),
        }
    }

    /// Requests a certificate from another host. `former` is the certificate with which the node connects.
    async fn join(
        &self,
        role: &str,
        login: Option<&str>,
        names: &[&str],
        former: Option<&CertificateDer<'static>>,
    ) -> (CertificateDer<'static>, CertifiedIdentity) {
        let request = JoinRequest {
            role: role.to_owned(),
            token: login.map(Into::into),
            names: names.iter().copied().map(Into::into).collect(),
            public_key: self.key.public(),
            password: None,
        };
        let client = RemoteClient {
            // No host has an address in 0.0.0.0/8 (RFC 1122).
            address: "0.1.0.9:40000".parse().unwrap(),
            is_encrypted: true,
            certificate: former.and_then(CertifiedIdentity::of_certificate),
            user: None,
            socket: None,
            is_guest: false,
        };
        let now = Time::default() + DAY;
        match self
            .office
            .decide(request, client, Evidence::Certificate(former.cloned()), Some(&self.own), now)
            .await
        {
            JoinReply::Granted { certificate, .. } => {
                let certificate = CertificateDer::from(certificate);
                let identity = CertifiedIdentity::of_certificate(&certificate).unwrap();
                (certificate, identity)
            }
            JoinReply::Elsewhere(reason) | JoinReply::Rejected(reason) | JoinReply::Unavailable(reason) => {
                panic!("{reason}")
            }
            JoinReply::PasswordStep(_) => panic!("the request has no password"),
        }
    }
}

#[tokio::test]
async fn certificate_is_revoked_with_the_login_that_has_requested_it() {
    let cluster = Cluster::new();
    let (viewer, _) = cluster.join("viewer", Some("alice"), &[], None).await;
    let (agent, _) = cluster.join("agent", None, &[], None).await;
    let revoked =
        Revocations { logins: Some(BTreeSet::from(["alice".to_owned()])), ..Revocations::default() };
    for former in [None, Some(&viewer), Some(&agent)] {
        let (admin, identity) = cluster.join("admin", Some("bob"), &[], former).await;
        assert!(revoked.contains(&identity.node), "{identity:?}");
        let (_, renewed) = cluster.join("admin", None, &[], Some(&admin)).await;
        assert_eq!(renewed.node, identity.node);
    }
}

#[tokio::test]
async fn certificates_contain_no_names_of_the_authority() {
    let cluster = Cluster::new();
    let foreign = [
        "0.1.0.1",
        "master.example",
        "MASTER.example.",
        "localhost",
        "*.example",
        "master.libactor.internal",
        "certificate-authority.libactor.internal.",
    ];
    let own = ["0.1.0.9", "agent.example"];
    let (certificate, _) = cluster.join("agent", None, &[&foreign[..], &own].concat(), None).await;
    let (renewed, _) = cluster.join("agent", None, &[&foreign[..], &own].concat(), Some(&certificate)).await;
    let (person, _) = cluster.join("viewer", Some("alice"), &[&foreign[..], &own].concat(), None).await;
    for name in foreign {
        let name = name.trim_end_matches('.').replace('*', "any");
        assert!(![&certificate, &renewed, &person].into_iter().any(|one| names_host(one, &name)), "{name}");
    }
    for name in own {
        assert!(names_host(&certificate, name) && names_host(&renewed, name), "{name}");
    }
    assert!(names_host(&person, own[0]) && !names_host(&person, own[1]));
}

#[tokio::test]
async fn certificate_is_not_renewed_for_another_key() {
    let mut cluster = Cluster::new();
    let (certificate, first) = cluster.join("agent", None, &[], None).await;
    cluster.key = NodeKey::generate().unwrap();
    let (_, second) = cluster.join("agent", None, &[], Some(&certificate)).await;
    assert_ne!(second.node, first.node, "the admission decides, as for a new node");
}
