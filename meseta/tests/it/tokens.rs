//! `meseta auth token` and `meseta host revoke`, with a real master.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{io, thread};

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::{Meseta, get, get_with, post, start_master, wait_until};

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
            (Some(if arguments == ["auth"] { 64 } else { 1 }), ""),
            "{arguments:?}: {stderr}"
        );
        assert!(stderr.contains(message), "{arguments:?}: {stderr}");
    };
    let token =
        succeed(&["auth", "token", "create", "--principal=alice", "--role=operator", "--expires=30days"]);
    let (id, secret) = token.split_once('.').expect("the output is only the token");
    let table = succeed(&["auth", "token"]);
    assert!(table.contains(&format!("{id}  alice      operator  in 29days")), "{table}");
    assert!(!table.contains(secret), "{table}");

    // The whole token works as well as its ID.
    assert_eq!(succeed(&["auth", "token", "revoke", &token]), format!("token {id} is revoked"));
    fail(&["auth", "token", "revoke", id], "there is no such token, or it was revoked");
    fail(&["auth", "token", "create", "--role=operator"], "'principal' is missing");

    fail(&["host", "revoke", "node7"], "'node7' is no node name");
    fail(&["auth"], "'meseta auth' needs an action: login");
    let state: Value = serde_json::from_str(&succeed(&["auth", "token", "list", "--json"])).unwrap();
    assert_eq!(state["tokens"], Value::Array(Vec::new()));
}

/// Forwards connections to a server. Returns its own address, and the number of connections so far.
fn start_counting_tunnel(server: &str) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let connections = Arc::new(AtomicUsize::new(0));
    let counter = connections.clone();
    let server = server.to_owned();
    let forward = |from: &TcpStream, to: &TcpStream| {
        let mut from = from.try_clone().unwrap();
        let mut to = to.try_clone().unwrap();
        thread::spawn(move || {
            // Either side may reset its connection.
            io::copy(&mut from, &mut to).ok();
            to.shutdown(Shutdown::Write).ok();
        });
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            counter.fetch_add(1, Ordering::SeqCst);
            let upstream = TcpStream::connect(&server).unwrap();
            forward(&client, &upstream);
            forward(&upstream, &client);
        }
    });
    (address, connections)
}

#[test]
fn first_connection_verifies_the_authority_and_carries_a_request() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let (_, token, _) = run(&address, &["auth", "token", "create", "--principal=alice", "--role=admin"]);

    // One attempt has less than two seconds, which a busy host can exceed.
    wait_until("the master must report its status", || {
        let (tunnel, connections) = start_counting_tunnel(&address);
        let cluster = client::Cluster { masters: vec![tunnel.clone()], token: Some(token.parse().unwrap()) };
        let status = client::Client::new(cluster).status_of(&tunnel);
        if matches!(status, Err(client::ConnectionError::Timeout(_))) {
            return false;
        }
        status.unwrap();
        assert_eq!(connections.load(Ordering::SeqCst), 1);
        true
    });
}

#[test]
fn token_is_not_sent_to_the_master_of_another_cluster() {
    let directories = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [(_own, own), (_other, other)] = directories.each_ref().map(|path| start_master(path.path()));
    let (_, token, _) = run(&own, &["auth", "token", "create", "--principal=alice", "--role=admin"]);

    let (status, _, stderr) =
        Meseta::start_with(&["host", "list", "--master", &other], &[("MESETA_TOKEN", &token)]).wait();

    assert!(!status.success());
    assert!(stderr.concat().contains("the peer has another certificate authority"), "{stderr:?}");
}

#[test]
fn unknown_node_is_revoked_with_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());

    let (code, stdout, stderr) = run(&address, &["host", "revoke", "3f9c2a71d04be658"]);

    assert_eq!(code, Some(0), "{stderr}");
    assert!(stdout.starts_with("node 3f9c2a71d04be658 is revoked"), "{stdout}");
    assert!(stderr.contains("no agent has the node name 3f9c2a71d04be658"), "{stderr}");
    let state: Value = serde_json::from_str(&run(&address, &["auth", "token", "list", "--json"]).1).unwrap();
    assert_eq!(state["revoked_nodes"][0]["name"], "3f9c2a71d04be658");
}

#[test]
fn link_to_the_web_interface_names_the_address_of_the_command() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let (_, token, _) = run(&address, &["auth", "token", "create", "--principal=alice", "--role=admin"]);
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

#[test]
fn starting_master_never_rejects_a_valid_token() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, address) = start_master(directory.path());
    let (_, token, _) = run(&address, &["auth", "token", "create", "--principal=alice", "--role=viewer"]);
    let login = format!("Authorization: Bearer {token}\r\n");
    for _ in 0..3 {
        drop(master);
        let (started, address) = start_master(directory.path());
        master = started;
        wait_until("the master serves the token", || {
            let response = get_with(&address, "/state", &login);
            assert!(
                response.starts_with("HTTP/1.1 200") || response.starts_with("HTTP/1.1 503"),
                "{response}"
            );
            response.starts_with("HTTP/1.1 200")
        });
    }
}

#[test]
fn agent_defers_tokens_and_is_not_ready_until_a_master_has_responded() {
    let directory = tempfile::tempdir().unwrap();
    let (master, address) = start_master(directory.path());
    let (_, token, _) = run(&address, &["auth", "token", "create", "--principal=alice", "--role=viewer"]);
    let login = format!("Authorization: Bearer {token}\r\n");
    master.signal(Signal::SIGSTOP);
    let work_dir = format!("--work_dir={}", directory.path().join("agent").display());
    let mut agent =
        Meseta::start(&["agent", &work_dir, &format!("--master={address}"), "--ip=127.0.0.1", "--port=0"]);
    let line = agent.wait_for("listening on ");
    let (_, own) = line.split_once('@').unwrap();
    let own = own.split(' ').next().unwrap();
    let response = get_with(own, "/state", &login);
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("Retry-After: 1"), "{response}");
    wait_until("the agent names its problem", || get(own, "/ready").contains("agent: no leading master"));
    master.signal(Signal::SIGCONT);
    wait_until("the agent is ready", || get(own, "/ready").starts_with("HTTP/1.1 200"));
    wait_until("the agent knows the token", || get_with(own, "/state", &login).starts_with("HTTP/1.1 200"));
}
