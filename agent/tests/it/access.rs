//! Permissions of HTTP clients, and of frameworks on this agent.

use libactor::Identity;
use libactor::http::{HeaderMap, HttpRequest, Method};
use protocol::container_options::ContainerOptions;
use protocol::messages::{AgentCall, AgentEvent};
use protocol::wire::v1::agent::{Call, call::Type};
use protocol::wire::{self, Format};
use protocol::{FrameworkInfo, Reason, TaskState};

use crate::test_cluster::{TIMEOUT, TestCluster, next};

pub(crate) async fn send(
    cluster: &TestCluster,
    identity: &Identity,
    method: Method,
    target: &str,
    body: Vec<u8>,
) -> (u16, String) {
    let mut headers = HeaderMap::new();
    headers.insert("content-type", "application/x-protobuf".parse().unwrap());
    let query = target.split_once("?path=").map(|(_, path)| ("path".to_owned(), path.to_owned()));
    let request = HttpRequest {
        query: query.into_iter().collect(),
        headers,
        body: body.into(),
        identity: identity.clone(),
        ..HttpRequest::for_test(method, target)
    };
    cluster.agent_node.serve_http(request).await.status_and_text()
}

pub(crate) fn login(level: &str, principal: &str) -> Identity {
    Identity::verified(level, Some(principal.to_owned()))
}

pub(crate) async fn within_time(test: impl Future<Output = ()>) {
    tokio::task::LocalSet::new()
        .run_until(tokio::time::timeout(TIMEOUT, test))
        .await
        .expect("the test ends in time");
}

#[tokio::test]
async fn every_endpoint_rejects_clients_without_permission() {
    /// Endpoints without a login. The machine identifies executors.
    const OPEN: [&str; 9] = [
        "/help",
        "/version",
        "/health",
        "/ready",
        "/__processes__",
        "/system/stats.json",
        "/slave(1)/health",
        "/slave(1)/version",
        "/slave(1)/api/v1/executor",
    ];
    within_time(async {
        let cluster = TestCluster::registered_with(r#"{"permissive": false}"#).await;
        let (_, help) = send(&cluster, &Identity::Trusted, Method::GET, "/help", Vec::new()).await;
        let routes: Vec<&str> = help.lines().filter(|line| line.starts_with('/')).collect();
        assert!(OPEN.iter().all(|open| routes.contains(open)), "{help}");
        for route in routes.into_iter().filter(|route| !OPEN.contains(route)) {
            for method in [Method::GET, Method::POST] {
                let (status, body) = send(&cluster, &Identity::Anonymous, method, route, Vec::new()).await;
                assert_eq!(status, 403, "{route}: {body}");
            }
        }
        /// Calls that every login may send. Their responses are filtered, or contain nothing about the agent's tasks.
        const PERMITTED: [Type; 11] = [
            Type::Unknown,
            Type::GetHealth,
            Type::GetVersion,
            Type::GetLoggingLevel,
            Type::GetState,
            Type::GetFrameworks,
            Type::GetExecutors,
            Type::GetOperations,
            Type::GetTasks,
            Type::GetAgent,
            Type::GetContainers,
        ];
        for kind in (0..1000).filter_map(|number| Type::try_from(number).ok()) {
            let call = Call { r#type: Some(kind.into()), ..Call::default() };
            let body = wire::encode(Format::Protobuf, &call);
            let nobody = login("operator", "nobody");
            let (status, body) = send(&cluster, &nobody, Method::POST, "/api/v1", body).await;
            // Without their parameters, some calls are invalid.
            assert!(status == 403 || status == 400 || PERMITTED.contains(&kind), "{kind:?}: {status} {body}");
        }
    })
    .await;
}

#[tokio::test]
async fn sandboxes_are_readable_only_with_permission() {
    within_time(async {
        let acls = r#"{"access_sandboxes": [
                {"principals": {"values": ["alice"]}, "users": {"values": ["root"]}},
                {"principals": {"type": "ANY"}, "users": {"type": "NONE"}}],
            "access_mesos_logs": [{"principals": {"values": ["alice"]}, "logs": {"type": "NONE"}}]}"#;
        let mut cluster = TestCluster::registered_with(acls).await;
        let container_id = cluster.run("F0", TestCluster::task("t1")).await;
        let sandbox = format!("slaves/S0/frameworks/F0/executors/t1/runs/{container_id}");
        let work_dir = cluster.work_dir.path().display().to_string();
        for path in [
            format!("{work_dir}/{sandbox}/stdout"),
            format!("{work_dir}//./{sandbox}/stdout"),
            "/frameworks/F0/executors/t1/runs/latest/stdout".to_owned(),
        ] {
            for endpoint in ["read", "download", "read.json"] {
                let target = format!("/files/{endpoint}?path={path}");
                let read =
                    async |identity| send(&cluster, &identity, Method::GET, &target, Vec::new()).await.0;
                assert_eq!(read(login("viewer", "alice")).await, 200, "{target}");
                assert_eq!(read(login("operator", "bob")).await, 403, "{target}");
                assert_eq!(read(Identity::Trusted).await, 200, "{target}");
            }
        }
        let log = "/files/read?path=/slave/log";
        assert_eq!(send(&cluster, &login("viewer", "alice"), Method::GET, log, Vec::new()).await.0, 403);
        assert_eq!(send(&cluster, &login("viewer", "bob"), Method::GET, log, Vec::new()).await.0, 200);
        // Paths without a known owner are not tried for those who may not read everything.
        let other = "/files/read?path=/etc/passwd";
        assert_eq!(send(&cluster, &login("viewer", "alice"), Method::GET, other, Vec::new()).await.0, 403);
        assert_eq!(send(&cluster, &Identity::Trusted, Method::GET, other, Vec::new()).await.0, 404);
    })
    .await;
}

#[tokio::test]
async fn agent_rejects_tasks_that_its_own_acls_prohibit() {
    assert_rejected_as_root("root", ContainerOptions::default()).await;
}

#[tokio::test]
async fn own_acls_apply_to_the_options_of_a_container() {
    assert_rejected_as_root("alice", ContainerOptions { privileged: true, ..ContainerOptions::default() })
        .await;
}

async fn assert_rejected_as_root(user: &str, options: ContainerOptions) {
    within_time(async {
        let acls = r#"{"run_tasks": [{"principals": {"type": "NONE"}, "users": {"values": ["root"]}}]}"#;
        let mut cluster = TestCluster::registered_with(acls).await;
        let framework = FrameworkInfo {
            id: Some("F0".into()),
            user: user.into(),
            principal: Some("alice".into()),
            ..FrameworkInfo::new("f")
        };
        let mut task = TestCluster::task("t1");
        task.needs.options = options;
        cluster.send_from_master(AgentEvent::RunTask { framework, task: task.into(), launch_executor: true });
        let (_, AgentCall::Update(update)) = next(&mut cluster.master_inbox).await else {
            panic!("the task must be rejected")
        };
        let status = update.status;
        assert_eq!((status.state, status.reason), (TaskState::Error, Some(Reason::TaskUnauthorized)));
        assert_eq!(status.message.as_deref(), Some("Not authorized to launch as user 'root'"));
    })
    .await;
}
