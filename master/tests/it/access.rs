//! Permissions of HTTP clients on a real node.

use api::{ApiError, ErrorCode};
use libactor::http::{HeaderMap, HttpRequest, Method};
use libactor::{Identity, Node};
use master::Start;
use master::core::MasterConfig;
use protocol::wire::v1::master::{Call, call::Type};
use protocol::wire::{self, Format};
use serde_json::{Value, json};
use tokio::task::LocalSet;

use crate::shell::node;

/// Runs a test on a leading master with these ACLs.
fn run(acls: &str, test: impl AsyncFnOnce(Node)) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime can be created");
    let rules = access::AccessPolicy::mesos(acls.parse().expect("the ACLs are valid")).rules;
    LocalSet::new().block_on(&runtime, async {
        let node = node().await;
        node.set_delegate(master::NAME);
        let start = Start::alone(&node, MasterConfig { rules, ..MasterConfig::default() }, 7);
        assert!(master::start(&node, start).expect("the master can be started").leads().await);
        test(node.clone()).await;
        node.shutdown().await;
    });
}

fn request(
    identity: &Identity,
    method: Method,
    path: &str,
    content_type: &str,
    body: Vec<u8>,
) -> HttpRequest {
    let mut headers = HeaderMap::new();
    headers.insert("content-type", content_type.parse().expect("a valid header"));
    let identity = identity.clone();
    let body = body.into();
    HttpRequest { identity, body, headers, ..HttpRequest::for_test(method, path) }
}

async fn post(node: &Node, identity: &Identity, path: &str, body: &Value) -> (u16, String) {
    let body = body.to_string().into_bytes();
    node.serve_http(request(identity, Method::POST, path, "application/json", body)).await.status_and_text()
}

/// Endpoints that concern only the login of their client.
const OWN_LOGIN: [&str; 4] =
    ["/master/ui/api/session", "/master/ui/api/login", "/master/ui/api/logout", "/master/ui/api/link"];

/// Endpoints without a login, as in Mesos.
const OPEN: [&str; 9] = [
    "/help",
    "/version",
    "/health",
    "/ready",
    "/__processes__",
    "/system/stats.json",
    "/master/health",
    "/master/version",
    "/master/redirect",
];

/// Endpoints that filter their content, or whose calls are checked one by one.
const FILTERED: [&str; 21] = [
    "/master/meseta/v1/teams",
    "/master/meseta/v1/users",
    "/masters/status",
    "/master/api/v1",
    "/master/meseta/v1/can-i",
    "/master/meseta/v1/operator",
    "/master/state",
    "/master/state.json",
    "/master/state-summary",
    "/master/state-summary.json",
    "/master/slaves",
    "/master/slaves.json",
    "/master/agents",
    "/master/agents.json",
    "/master/frameworks",
    "/master/frameworks.json",
    "/master/tasks",
    "/master/tasks.json",
    "/master/meseta/v1/tasks",
    "/master/roles",
    "/master/roles.json",
];

#[test]
fn every_endpoint_rejects_clients_without_permission() {
    run(r#"{"permissive": false}"#, async |node| {
        let help = request(&Identity::Trusted, Method::GET, "/help", "text/plain", Vec::new());
        let (_, help) = node.serve_http(help).await.status_and_text();
        let routes: Vec<&str> = help.lines().filter(|line| line.starts_with('/')).collect();
        for known in OPEN.iter().chain(&FILTERED) {
            assert!(routes.contains(known), "{known} does not exist: {help}");
        }
        let viewer = Identity::verified("viewer", Some("nobody".to_owned()));
        for method in [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::DELETE] {
            for route in routes.iter().filter(|route| !OPEN.contains(route)) {
                let send = |identity, path: String| {
                    node.serve_http(request(identity, method.clone(), &path, "application/json", Vec::new()))
                };
                for path in [(*route).to_owned(), format!("{route}/"), format!("{route}/below")] {
                    let (status, body) = send(&Identity::Anonymous, path.clone()).await.status_and_text();
                    let exists = status != 404;
                    assert!(!exists || status == 403, "{method} {path}: {status} {body}");
                }
                if FILTERED.contains(route)
                    || *route == "/master/api/v1/scheduler"
                    || OWN_LOGIN.contains(route)
                {
                    continue;
                }
                let (status, body) = send(&viewer, (*route).to_owned()).await.status_and_text();
                // The machine answers requests that are valid; these are not, or it rejects them.
                let is_invalid = status == 400 || status == 405;
                let is_filtered = ["/master/weights", "/master/quota"].contains(route)
                    && [Method::GET, Method::HEAD].contains(&method);
                let is_unknown =
                    ApiError::from_response(status, body.as_bytes()).code == ErrorCode::UnknownEndpoint;
                let is_harmless = is_invalid || is_filtered || is_unknown;
                assert!(status == 403 || is_harmless, "{method} {route}: {status} {body}");
            }
        }
    });
}

#[test]
fn failures_of_the_own_api_have_codes() {
    run("{}", async |node| {
        let viewer = Identity::verified("viewer", Some("nobody".to_owned()));
        let admin = Identity::Trusted;
        for (identity, method, path, body_bytes, code, part) in [
            (&viewer, Method::GET, "/meseta/v1/tokens", 0, ErrorCode::Forbidden, "admin"),
            (&admin, Method::GET, "/meseta/v1/tokens/create", 0, ErrorCode::MethodNotAllowed, "GET"),
            (&admin, Method::POST, "/meseta/v1/tokens/create", 1, ErrorCode::InvalidRequest, "Invalid body"),
            (&admin, Method::POST, "/meseta/v1/tokens/create", 4097, ErrorCode::TooLarge, "4096 bytes"),
            (&viewer, Method::GET, "/meseta/v1/explain", 0, ErrorCode::InvalidRequest, "about"),
            (&viewer, Method::GET, "/meseta/v1/nothing", 0, ErrorCode::UnknownEndpoint, "/meseta/v1/nothing"),
            (&viewer, Method::GET, "/meseta/v1/jobs", 0, ErrorCode::UnknownEndpoint, "--no-jobs"),
        ] {
            let request = request(identity, method, path, "application/json", vec![b' '; body_bytes]);
            let (status, body) = node.serve_http(request).await.status_and_text();
            let error: ApiError = serde_json::from_str(&body).expect("the body is an error");
            assert!(error.code == code && status == code.status(), "{path}: {status} {body}");
            assert!(error.message.contains(part), "{path}: {body}");
        }
        let mut question = request(&viewer, Method::GET, "/meseta/v1/explain", "text/plain", Vec::new());
        question.query.insert("about".to_owned(), "nobody".to_owned());
        let (status, body) = node.serve_http(question).await.status_and_text();
        assert_eq!(ApiError::from_response(status, body.as_bytes()).code, ErrorCode::NotFound);
    });
}

fn call(kind: Type) -> Call {
    Call {
        r#type: Some(kind.into()),
        get_metrics: Some(Default::default()),
        set_logging_level: Some(Default::default()),
        list_files: Some(Default::default()),
        read_file: Some(Default::default()),
        update_weights: Some(Default::default()),
        reserve_resources: Some(Default::default()),
        unreserve_resources: Some(Default::default()),
        create_volumes: Some(Default::default()),
        destroy_volumes: Some(Default::default()),
        grow_volume: Some(Default::default()),
        shrink_volume: Some(Default::default()),
        update_maintenance_schedule: Some(Default::default()),
        start_maintenance: Some(Default::default()),
        stop_maintenance: Some(Default::default()),
        drain_agent: Some(Default::default()),
        deactivate_agent: Some(Default::default()),
        reactivate_agent: Some(Default::default()),
        update_quota: Some(Default::default()),
        set_quota: Some(Default::default()),
        remove_quota: Some(Default::default()),
        teardown: Some(Default::default()),
        mark_agent_gone: Some(Default::default()),
    }
}

#[test]
fn every_operator_call_needs_permission() {
    /// Calls that every login may send. Their responses are filtered, or contain nothing about the cluster.
    const PERMITTED: [Type; 15] = [
        Type::Unknown,
        Type::GetHealth,
        Type::GetVersion,
        Type::GetLoggingLevel,
        Type::GetState,
        Type::GetAgents,
        Type::GetFrameworks,
        Type::GetExecutors,
        Type::GetOperations,
        Type::GetTasks,
        Type::GetRoles,
        Type::GetQuota,
        Type::GetWeights,
        Type::GetMaster,
        Type::Subscribe,
    ];
    run(r#"{"permissive": false}"#, async |node| {
        let kinds: Vec<Type> = (0..1000).filter_map(|number| Type::try_from(number).ok()).collect();
        assert!(kinds.len() > 30, "all calls are tried");
        for level in ["viewer", "framework", "operator"] {
            let identity = Identity::verified(level, Some("nobody".to_owned()));
            for kind in &kinds {
                let body = wire::encode(Format::Protobuf, &call(*kind));
                let request = request(&identity, Method::POST, "/api/v1", "application/x-protobuf", body);
                let (status, body) = node.serve_http(request).await.status_and_text();
                assert_eq!(status == 403, !PERMITTED.contains(kind), "{level} {kind:?}: {status} {body}");
            }
        }
    });
}

/// Source of the sentence: a real Mesos.
#[test]
fn frameworks_cannot_claim_the_principal_of_others() {
    run("{}", async |node| {
        let identity = Identity::verified("framework", Some("admin".to_owned()));
        let info = json!({ "user": "u", "name": "f", "principal": "other" });
        let call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info } });
        let expected = "Failed to validate scheduler::Call: Authenticated principal 'admin' does not match \
                        principal 'other' set in `FrameworkInfo`";
        let response = post(&node, &identity, "/api/v1/scheduler", &call).await;
        assert_eq!(response, (400, expected.to_owned()));
    });
}

#[test]
fn permissions_are_explained() {
    let acls = r#"{"run_tasks": [{"principals": {"values": ["alice"]}, "users": {"type": "NONE"}}]}"#;
    run(acls, async |node| {
        let operator = Identity::verified("operator", Some("dave".to_owned()));
        let alice = Identity::verified("framework", Some("alice".to_owned()));
        let ask =
            async |identity, question: Value| post(&node, identity, "/meseta/v1/can-i", &question).await;
        let about_root = json!({ "action": "run_tasks", "object": "root" });
        let no = r#"{"allowed":false,"explanation":"entry 1 of 'run_tasks' in --acls prohibits it"}"#;
        assert_eq!(ask(&alice, about_root.clone()).await, (200, no.to_owned()));
        let about_alice = json!({ "action": "run_tasks", "object": "root", "principal": "alice" });
        assert_eq!(ask(&operator, about_alice.clone()).await, (200, no.to_owned()));
        assert_eq!(ask(&alice, about_alice).await.0, 403);
        assert!(ask(&operator, about_root).await.1.contains(r#""allowed":true"#));
        let (status, reason) = ask(&operator, json!({ "action": "run_task" })).await;
        assert!(status == 400 && reason.contains("unknown action 'run_task': expected one of"), "{reason}");
    });
}

#[test]
fn clients_see_only_the_quotas_of_permitted_roles() {
    let acls = r#"{"get_quotas": [{"principals": {"type": "ANY"}, "roles": {"values": ["shown"]}},
                                  {"principals": {"type": "ANY"}, "roles": {"type": "NONE"}}]}"#;
    run(acls, async |node| {
        let configs =
            ["shown", "hidden"].map(|role| json!({ "role": role, "limits": { "cpus": { "value": 1 } } }));
        let update = json!({ "type": "UPDATE_QUOTA", "update_quota": { "quota_configs": configs } });
        assert_eq!(post(&node, &Identity::Trusted, "/api/v1", &update).await.0, 200);
        let viewer = Identity::verified("viewer", Some("eve".to_owned()));
        let send = async |method, path| {
            node.serve_http(request(&viewer, method, path, "text/plain", Vec::new())).await.status_and_text()
        };
        let call = post(&node, &viewer, "/api/v1", &json!({ "type": "GET_QUOTA" })).await;
        for (status, body) in [call, send(Method::GET, "/quota").await] {
            assert!(status == 200 && body.contains("shown") && !body.contains("hidden"), "{status} {body}");
        }
        assert_eq!(send(Method::GET, "/masters/registry").await.0, 403);
        for path in ["/quota/hidden", "/quota/absent"] {
            assert_eq!(send(Method::DELETE, path).await.0, 403, "{path}");
        }
    });
}

#[test]
fn frameworks_cannot_destroy_volumes_through_the_operator_api() {
    run("{}", async |node| {
        let volume = json!({
            "name": "disk", "type": "SCALAR", "scalar": { "value": 10 },
            "reservations": [{ "type": "DYNAMIC", "role": "db" }],
            "disk": { "persistence": { "id": "data" }, "volume": { "mode": "RW", "container_path": "data" } },
        });
        let destroy = json!({ "agent_id": { "value": "unknown" }, "volumes": [volume] });
        let call = json!({ "type": "DESTROY_VOLUMES", "destroy_volumes": destroy });
        for (level, expected) in [("framework", 403), ("operator", 400)] {
            let identity = Identity::verified(level, Some("eve".to_owned()));
            let (status, body) = post(&node, &identity, "/api/v1", &call).await;
            assert_eq!(status, expected, "{level}: {body}");
        }
    });
}
