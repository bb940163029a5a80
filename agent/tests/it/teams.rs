//! The agent applies the teams of the cluster.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};

use access::{AccessPolicy, PolicyChange, Right, Team};
use libactor::Identity;
use libactor::http::{HttpBody, HttpRequest, Method};
use protocol::Owner;

use crate::access::{login, send, within_time};
use crate::test_cluster::TestCluster;

/// Virtual path of the sandbox of alice's task.
const SANDBOX: &str = "/frameworks/F0/executors/training/runs/latest";
/// The user who owns that sandbox if the test runs as root.
const ALICE: u32 = 61_001;

/// Starts an agent with a task of alice in the team `ml`, in which bob deploys and carol views. The framework has
/// no principal. Also returns the sandbox.
async fn cluster_with_task(acls: &str) -> (TestCluster, PathBuf) {
    cluster_running(TestCluster::task("training"), acls).await
}

async fn cluster_running(mut task: protocol::TaskInfo, acls: &str) -> (TestCluster, PathBuf) {
    let mut cluster = TestCluster::registered_with(acls).await;
    let members = [("alice", Right::Deploy), ("bob", Right::Deploy), ("carol", Right::View)];
    let members = members.map(|(name, right)| (name.to_owned(), right)).into();
    let team = Team { members, roles: vec!["ml".into()], ..Team::default() };
    let mut policy = AccessPolicy::default();
    policy.apply(&PolicyChange::CreateTeam { name: "ml".parse().unwrap(), team }).unwrap();
    cluster.policy.send_replace(Some(policy));
    task.labels = Owner { team: "ml".parse().unwrap(), submitter: Some("alice".to_owned()) }.labels();
    task.command.as_mut().unwrap().user = Some("alice".to_owned());
    let run = cluster.run("F0", task).await;
    let sandbox =
        cluster.work_dir.path().join(format!("slaves/S0/frameworks/F0/executors/training/runs/{run}"));
    give_to_alice(&sandbox, 0o750);
    (cluster, sandbox)
}

fn give_to_alice(path: &Path, mode: u32) {
    chown(path, nix::unistd::geteuid().is_root().then_some(ALICE), None).unwrap();
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

async fn get(cluster: &TestCluster, identity: &Identity, target: &str) -> (u16, String) {
    send(cluster, identity, Method::GET, target, Vec::new()).await
}

async fn read(cluster: &TestCluster, principal: &str, file: &str) -> u16 {
    get(cluster, &login("framework", principal), &format!("/files/read?path={SANDBOX}/{file}")).await.0
}

#[tokio::test]
async fn private_files_need_the_right_to_the_account_of_the_task() {
    within_time(async {
        let (cluster, sandbox) = cluster_with_task("{}").await;
        fs::create_dir(sandbox.join("closed")).unwrap();
        fs::create_dir_all(sandbox.join("containers/child")).unwrap();
        for file in ["key", "closed/notes", "containers/child/result"] {
            fs::write(sandbox.join(file), "text").unwrap();
        }
        symlink("closed/notes", sandbox.join("link")).unwrap();
        for (path, mode) in [("key", 0o600), ("closed", 0o700), ("containers/child", 0o750)] {
            give_to_alice(&sandbox.join(path), mode);
        }
        for (file, expected) in [
            ("stdout", [200, 200, 200, 403]),
            ("containers/child/result", [200, 200, 200, 403]),
            ("key", [200, 403, 403, 403]),
            ("closed/notes", [200, 403, 403, 403]),
            ("link", [200, 403, 403, 403]),
        ] {
            for (principal, status) in ["alice", "bob", "carol", "eve"].into_iter().zip(expected) {
                assert_eq!(read(&cluster, principal, file).await, status, "{principal} reads {file}");
            }
        }
        let output = format!("/files/output?path={SANDBOX}");
        assert_eq!(get(&cluster, &login("viewer", "carol"), &output).await.0, 200);
        assert_eq!(get(&cluster, &login("operator", "olga"), &output).await.0, 403);
    })
    .await;
}

#[tokio::test]
async fn output_of_a_private_task_needs_the_right_to_its_account() {
    within_time(async {
        let mut task = TestCluster::task("training");
        task.supervision.is_private = true;
        let (cluster, _) = cluster_running(task, "{}").await;
        let output = format!("/files/output?path={SANDBOX}");
        for (principal, status) in [("alice", 200), ("bob", 403), ("carol", 403)] {
            assert_eq!(read(&cluster, principal, "stdout").await, status, "{principal}");
            assert_eq!(get(&cluster, &login("framework", principal), &output).await.0, status, "{principal}");
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "system test: needs root"]
async fn hard_link_to_a_private_file_of_root_is_not_served() {
    within_time(async {
        let (cluster, sandbox) = cluster_with_task("{}").await;
        let shadow = cluster.work_dir.path().join("shadow");
        fs::write(&shadow, "of-root").unwrap();
        fs::set_permissions(&shadow, Permissions::from_mode(0o600)).unwrap();
        fs::hard_link(&shadow, sandbox.join("stderr")).unwrap();
        assert_eq!(read(&cluster, "alice", "stderr").await, 403);
        let query = [("path", SANDBOX), ("stdout", "0"), ("stderr", "0")];
        let request = HttpRequest {
            identity: login("framework", "alice"),
            query: query.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            ..HttpRequest::for_test(Method::GET, "/files/output")
        };
        let (_, output) = cluster.agent_node.serve_http(request).await.status_and_text();
        assert!(output.contains("hello") && !output.contains("of-root"), "{output}");
    })
    .await;
}

#[tokio::test]
async fn agent_serves_only_administrators_until_it_has_the_policy() {
    within_time(async {
        let (cluster, _) = cluster_with_task("{}").await;
        cluster.policy.send_replace(None);
        assert_eq!(read(&cluster, "alice", "stdout").await, 503);
        assert_eq!(get(&cluster, &Identity::Trusted, "/flags").await.0, 200);
        assert_eq!(get(&cluster, &Identity::Anonymous, "/health").await.0, 200);
    })
    .await;
}

#[tokio::test]
async fn own_acls_apply_to_the_submitter_and_restrict_members() {
    within_time(async {
        let acls = r#"{"permissive": false,
            "run_tasks": [{"principals": {"values": ["alice"]}, "users": {"values": ["alice"]}}],
            "access_sandboxes": [{"principals": {"values": ["alice", "eve"]}, "users": {"type": "ANY"}}]}"#;
        let (cluster, _) = cluster_with_task(acls).await;
        for (principal, status) in [("alice", 200), ("bob", 403), ("eve", 403)] {
            assert_eq!(read(&cluster, principal, "stdout").await, status, "{principal}");
        }
    })
    .await;
}

#[tokio::test]
async fn download_ends_when_its_reader_leaves_the_team() {
    const SIZE: usize = 64 << 20;
    within_time(async {
        let (cluster, sandbox) = cluster_with_task("{}").await;
        fs::File::create(sandbox.join("large")).unwrap().set_len(SIZE as u64).unwrap();
        let request = HttpRequest {
            identity: login("viewer", "carol"),
            query: [("path".to_owned(), format!("{SANDBOX}/large"))].into(),
            ..HttpRequest::for_test(Method::GET, "/files/download")
        };
        let HttpBody::Stream(mut chunks) = cluster.agent_node.serve_http(request).await.body else {
            panic!("the download must start")
        };
        let mut received = chunks.recv().await.unwrap().len();
        cluster.policy.send_replace(Some(AccessPolicy::default()));
        while let Some(chunk) = chunks.recv().await {
            received += chunk.len();
        }
        assert!(received < SIZE / 2, "{received}");
    })
    .await;
}
