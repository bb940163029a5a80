//! `meseta auth`, with a real master.

use crate::support::{Meseta, start_master_with};

#[test]
fn can_i_explains_the_permissions_of_a_principal() {
    let directory = tempfile::tempdir().unwrap();
    let acls = directory.path().join("acls.json");
    let list = r#"{"run_tasks": [{"principals": {"values": ["alice"]}, "users": {"type": "NONE"}}]}"#;
    std::fs::write(&acls, list).unwrap();
    let (_master, address) = start_master_with(
        directory.path(),
        &[&format!("--acls={}", acls.display()), "--authorizers=local", "--permissions=mesos"],
    );
    let master = format!("--master={address}");
    let can_i = |arguments: &[&str]| {
        let command = Meseta::start(&[&["auth", "can-i", &master], arguments].concat());
        let (status, stdout, stderr) = command.wait();
        (status.code(), [stdout, stderr].concat().join("\n"))
    };
    let prohibited = "no: entry 1 of 'run_tasks' in --acls prohibits it".to_owned();
    assert_eq!(can_i(&["run_tasks", "root", "--as=alice"]), (Some(1), prohibited));
    let permitted = "yes: no entry of 'run_tasks' in --acls applies, and 'permissive' is true".to_owned();
    assert_eq!(can_i(&["run_tasks", "root", "--as=bob"]), (Some(0), permitted));
    let needs_operator = "no: 'drain_agents' needs at least the role operator".to_owned();
    assert_eq!(can_i(&["drain_agents", "--as=bob"]), (Some(1), needs_operator));
    assert_eq!(can_i(&["drain_agents", "--as=bob", "--role=operator"]).0, Some(0));
    let (code, error) = can_i(&["run_task"]);
    assert!(code == Some(1) && error.contains("unknown action 'run_task': expected one of"), "{error}");
}

#[test]
fn viewers_without_access_to_the_registry_can_list_agents() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &[r#"--acls={"permissive": false}"#]);
    let master = format!("--master={address}");
    let (_, token, _) =
        Meseta::start(&["auth", "token", "create", &master, "--principal=bob", "--role=viewer"]).wait();
    let (status, _, stderr) =
        Meseta::start_with(&["host", "list", &master], &[("MESETA_TOKEN", &token[0])]).wait();
    assert_eq!(status.code(), Some(0), "{stderr:?}");
}
