//! Tokens and revoked nodes over HTTP, and their way to masters and agents.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use access::{ACCESS, AccessState, AccessToken, TokenHash};
use libactor::Node;
use libactor::detect::Leader;
use libactor::login::Token;
use libactor::publish;
use master::core::MasterConfig;
use master::group::{GroupHandle, Start};
use protocol::UnixTime;
use registry::replication::{Entry, EntryKind, MembersRequest, Recovered, ReplicaResponse};
use registry::{AccessChange, MemberId, Operation, codec};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::client::{Exchange, call, get};
use crate::group::run;
use crate::shell::node;

#[test]
fn tokens_reach_masters_and_agents_and_secrets_stay_hidden() {
    run(3, async |group| {
        let leader = group.leader().await;
        let at = group.address(leader);
        let standby = (leader + 1) % 3;
        let agent = node().await;
        let (_lead, leading) = watch::channel(Some(Leader { pid: group.masters[leader].pid(), epoch: 1 }));
        let followed = publish::subscribe(&agent, "access-follower", ACCESS, leading);
        let mut followed: watch::Receiver<Arc<AccessState>> = followed.expect("the node runs");

        let viewer = json!({ "principal": "alice", "role": "viewer", "lifetime_secs": 3600 });
        let redirect =
            Exchange::start(group.address(standby), "/meseta/v1/tokens/create", &[], &viewer.to_string())
                .await;
        let location = format!("//{at}/master/meseta/v1/tokens/create");
        assert_eq!((redirect.status, redirect.header("location")), (307, Some(location.as_str())));
        let create = async |body: Value| {
            let (status, response) = call(at, "/meseta/v1/tokens/create", &body).await;
            assert_eq!(status, 200, "{response}");
            serde_json::from_str::<Value>(&response).expect("the response is JSON")
        };
        let viewer = create(viewer).await;
        let join = create(json!({ "role": "agent", "uses": 1 })).await;
        let token: Token = viewer["token"].as_str().and_then(|text| text.parse().ok()).expect("a token");
        let join_id = join["id"].as_str().expect("an ID").to_owned();

        // Every master has both tokens, agents have those of people.
        for master in &group.masters {
            let has_both = |state: &Arc<AccessState>| state.tokens.len() == 2;
            let state = master.access().wait_for(has_both).await.expect("the master runs").clone();
            assert_eq!(
                state.tokens.get(token.id()).expect("the token").hash.0,
                *token.secret_hash().as_bytes()
            );
        }
        let state =
            followed.wait_for(|state| !state.tokens.is_empty()).await.expect("the agent runs").clone();
        assert_eq!(state.tokens.keys().collect::<Vec<_>>(), [token.id()]);

        let mut pages = Vec::new();
        for path in ["/meseta/v1/tokens", "/masters/registry", "/state"] {
            pages.push(get(at, path).await.to_string());
        }
        assert!(pages[0].contains("alice") && pages[0].contains(&join_id), "{}", pages[0]);
        let hash: String = token.secret_hash().as_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        for page in &pages {
            assert!(
                !page.contains(token.secret()) && !page.contains(&hash) && !page.contains("hash"),
                "{page}"
            );
        }

        // A token for one node admits one node.
        let used = || AccessChange::UseToken { id: join_id.clone(), at: Default::default() };
        let first = group.masters[leader].request(MembersRequest::ChangeAccess(used())).await;
        assert!(matches!(first, ReplicaResponse::Done), "{first:?}");
        let second = group.masters[leader].request(MembersRequest::ChangeAccess(used())).await;
        assert!(matches!(second, ReplicaResponse::Rejected(_)), "{second:?}");

        assert_eq!(call(at, "/meseta/v1/tokens/revoke", &json!({ "id": token.id() })).await.0, 200);
        assert_eq!(call(at, "/meseta/v1/tokens/revoke", &json!({ "id": token.id() })).await.0, 409);
        assert_eq!(call(at, "/meseta/v1/nodes/revoke", &json!({ "name": "3f9c2a71d04be658" })).await.0, 200);
        let is_revoked = |state: &Arc<AccessState>| {
            state.tokens.is_empty() && state.revoked_nodes.contains_key("3f9c2a71d04be658")
        };
        followed.wait_for(is_revoked).await.expect("the agent runs");
        agent.shutdown().await;
    });
}

/// Starts a master that has no majority. Its snapshot has the tokens `kept` and `revoked`, and its log revokes the latter.
fn restart_without_majority(node: &Node) -> GroupHandle {
    let start = Start::alone(node, MasterConfig::default(), 1);
    let masters =
        BTreeMap::from([(MemberId(1), node.address().to_string()), (MemberId(2), "127.0.0.1:1".to_owned())]);
    let mut recovered = Recovered::founders(MemberId(1), start.recovered.identity.disk, &masters);
    let token = AccessToken {
        hash: TokenHash([1; 32]),
        principal: "alice".into(),
        role: "viewer".into(),
        created: UnixTime(1),
        expires: None,
        remaining_uses: None,
    };
    let access = Arc::make_mut(&mut Arc::make_mut(&mut recovered.snapshot.state).access);
    for id in ["kept", "revoked"] {
        access.tokens.insert(id.to_owned(), token.clone());
    }
    let revocation = Operation::ChangeAccess(AccessChange::RevokeToken { id: "revoked".to_owned() });
    let data = codec::encode_operations(&[revocation]).into();
    recovered.entries.push(Entry {
        kind: EntryKind::Normal,
        term: 1,
        index: 2,
        data,
        context: Default::default(),
    });
    recovered.hard_state.commit = 2;
    master::start(node, Start { recovered, ..start }).expect("the master can be started")
}

#[test]
fn restarted_master_never_has_a_token_that_its_log_revokes() {
    run(0, async |_| {
        let node = node().await;
        let state = restart_without_majority(&node).access().borrow().clone();
        assert_eq!(state.tokens.keys().collect::<Vec<_>>(), ["kept"]);
        node.shutdown().await;
    });
}

#[test]
fn restarted_master_sends_agents_no_tokens_before_it_leads() {
    run(0, async |_| {
        let agent = node().await;
        let node = node().await;
        let master = restart_without_majority(&node);
        let (_lead, leading) = watch::channel(Some(Leader { pid: master.pid(), epoch: 1 }));
        let followed = publish::subscribe::<AccessState>(&agent, "access-follower", ACCESS, leading);
        let mut followed = followed.expect("the node runs");
        // No event marks the absence of a response. A busy machine can hide a fault here, but cannot fail the test.
        let update = tokio::time::timeout(Duration::from_secs(1), followed.changed()).await;
        assert!(update.is_err(), "{:?}", followed.borrow());
        agent.shutdown().await;
        node.shutdown().await;
    });
}

#[test]
fn invalid_requests_for_tokens_are_explained() {
    run(1, async |group| {
        assert!(group.masters[0].leads().await);
        let at = group.address(0);
        for (path, body, reason) in [
            (
                "/meseta/v1/tokens/create",
                json!({ "role": "root", "principal": "a" }),
                "unknown role 'root': expected admin",
            ),
            ("/meseta/v1/tokens/create", json!({ "role": "admin" }), "'principal' is missing"),
            ("/meseta/v1/tokens/create", json!({ "role": "admin", "principal": "a:b" }), "no colon"),
            (
                "/meseta/v1/tokens/create",
                json!({ "role": "admin", "principal": "a", "uses": 1 }),
                "only the roles agent and master",
            ),
            ("/meseta/v1/tokens/create", json!({ "role": "agent", "uses": 0 }), "must not be 0"),
            ("/meseta/v1/tokens/create", json!({ "role": "agent", "secret": "x" }), "unknown field `secret`"),
            ("/meseta/v1/nodes/revoke", json!({ "name": "" }), "'name' must have"),
        ] {
            let (status, response) = call(at, path, &body).await;
            assert!(status == 400 && response.contains(reason), "{body}: {status} {response}");
        }
        assert_eq!(Exchange::start(at, "/meseta/v1/tokens/create", &[], "").await.status, 405);
        assert_eq!(Exchange::start(at, "/meseta/v1/tokens/other", &[], "").await.status, 404);
    });
}
