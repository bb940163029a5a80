//! Processes without a token that make calls of executors.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use protocol::{CommandInfo, Operation, Resources, TaskId, TaskInfo};

use super::test_cluster::TestCluster;
use super::test_framework::TestFramework;

/// Requests a message of an executor, and prints the response.
const SCRIPT: &str = r#"
call() {
  body="{\"type\":\"MESSAGE\",\"framework_id\":{\"value\":\"$MESOS_FRAMEWORK_ID\"},\"executor_id\":{\"value\":\"$1\"},\"message\":{\"data\":\"aGk=\"}}"
  echo "$1: $(curl -s -H 'Content-Type: application/json' -d "$body" "http://$MESOS_AGENT_ENDPOINT/api/v1/executor")"
}
call other; call own
"#;

/// Launches a command task as the user `nobody`.
fn launch(framework: &TestFramework, id: &'static str, script: &str) {
    let command = CommandInfo { user: Some("nobody".to_owned()), ..CommandInfo::shell(script) };
    let resources: Resources = "cpus:0.1;mem:32".parse().unwrap();
    framework.launch_on([id], resources.clone(), move |agent_id| Operation::Launch {
        tasks: vec![TaskInfo::command(TaskId::from(id), agent_id, resources, command)],
    });
}

#[test]
#[ignore = "system test: needs root and curl"]
fn process_without_a_token_speaks_for_its_own_container_only() {
    assert!(nix::unistd::geteuid().is_root(), "only root can run tasks as another user");
    Command::new("curl").arg("--version").output().expect("curl must be installed");
    let cluster = TestCluster::start();
    let root = cluster.work_dir().parent().unwrap().to_owned();
    fs::set_permissions(root, fs::Permissions::from_mode(0o755)).unwrap();
    let framework = TestFramework::start(&cluster, "tokens", true);
    launch(&framework, "other", "exec sleep 1000");
    framework.wait_running("other");
    launch(&framework, "own", SCRIPT);
    framework.wait_terminated("own");
    let only = |path: PathBuf| fs::read_dir(path).unwrap().next().unwrap().unwrap().path();
    let frameworks = only(cluster.work_dir().join("slaves")).join("frameworks");
    let output = fs::read_to_string(only(frameworks).join("executors/own/runs/latest/stdout")).unwrap();
    let response = |name: &str| output.lines().find_map(|line| line.strip_prefix(&format!("{name}: ")));
    assert!(response("other").unwrap().contains("cannot act for executor 'other'"), "{output}");
    assert!(!response("own").unwrap().contains("cannot act"), "{output}");
    framework.kill("other");
    framework.wait_terminated("other");
}
