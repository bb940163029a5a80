//! `meseta token` and `meseta node`, with a real master.

use serde_json::Value;

use crate::support::{Meseta, post, start_master};

/// Runs a command and returns its exit code, standard output and standard error.
fn run(address: &str, arguments: &[&str]) -> (Option<i32>, String, String) {
    let master = format!("--master={address}");
    let (status, stdout, stderr) = Meseta::start(&[arguments, &[&master]].concat()).wait();
    (status.code(), stdout.join("\n"), stderr.join("\n"))
}

#[test]
fn tokens_are_created_listed_and_revoked() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let succeed = |arguments: &[&str]| {
        let (code, stdout, stderr) = run(&address, arguments);
        assert_eq!(code, Some(0), "{arguments:?}: {stdout} {stderr}");
        stdout
    };
    let fail = |arguments: &[&str], message: &str| {
        let (code, stdout, stderr) = run(&address, arguments);
        assert_eq!(
            (code, stdout.as_str()),
            (Some(if arguments == ["node"] { 64 } else { 1 }), ""),
            "{arguments:?}: {stderr}"
        );
        assert!(stderr.contains(message), "{arguments:?}: {stderr}");
    };
    let token = succeed(&["token", "create", "--principal=alice", "--role=operator", "--expires=30days"]);
    let (id, secret) = token.split_once('.').expect("the output is only the token");
    let table = succeed(&["token"]);
    assert!(table.contains(&format!("{id}  alice      operator  in 29days")), "{table}");
    assert!(!table.contains(secret), "{table}");

    // The whole token works as well as its ID.
    assert_eq!(succeed(&["token", "revoke", &token]), format!("token {id} is revoked"));
    fail(&["token", "revoke", id], "there is no such token, or it was revoked");
    fail(&["token", "create", "--role=operator"], "'principal' is missing");

    assert!(succeed(&["node", "revoke", "node7"]).starts_with("node node7 is revoked"));
    fail(&["node"], "expected 'meseta node revoke NAME...'");
    let state: Value = serde_json::from_str(&succeed(&["token", "list", "--json"])).unwrap();
    assert_eq!(
        (&state["tokens"], &state["revoked_nodes"][0]["name"]),
        (&Value::Array(Vec::new()), &"node7".into())
    );
}

#[test]
fn link_to_the_web_interface_names_the_address_of_the_command() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let (_, token, _) = run(&address, &["token", "create", "--principal=alice", "--role=admin"]);
    let (status, stdout, stderr) =
        Meseta::start_with(&["ui", "--master", &address], &[("MESETA_TOKEN", &token)]).wait();
    assert!(
        status.success() && stdout[0].starts_with(&format!("http://{address}/#/?ticket=")),
        "{stdout:?} {stderr:?}"
    );

    // A tunnel has another address than the master.
    let tunnel = address.replace("127.0.0.1", "localhost");
    assert!(
        post(&address, "/ui/api/link", &format!("Host: {tunnel}\r\n"), "")
            .contains(&format!("http://{tunnel}/#"))
    );
    // The master would reject browsers that use this name.
    assert!(
        post(&address, "/ui/api/link", "Host: other.example\r\n", "")
            .contains(&format!("http://{address}/#"))
    );
}
