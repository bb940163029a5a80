//! Protection of a master and an agent on one host.

use std::time::Duration;

use libactor::Clock;
use libactor::security::{read_authority, read_certificate, write_certificate};

use crate::support::{Meseta, get_with, start_agent, start_agent_with, start_master, wait_until};

#[test]
fn host_is_revoked_by_the_name_in_the_log_of_the_master() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, address) = start_master(directory.path());
    let token = std::fs::read_to_string(directory.path().join("master/security/agent_token")).unwrap();
    let _agent =
        start_agent_with(directory.path(), &address, &[&format!("--join_token={}", token.trim())], &[]);
    let name = master.wait_for(r#"role="agent" node="#);
    let name = name.trim_matches('"');

    let (status, ..) = Meseta::start(&["host", "revoke", name, &format!("--master={address}")]).wait();

    assert_eq!(status.code(), Some(0));
    master.wait_for("the certificate of the peer is revoked");
}

#[test]
fn join_token_is_not_in_the_process_list() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let token = std::fs::read_to_string(directory.path().join("master/security/agent_token")).unwrap();
    let agent =
        start_agent_with(directory.path(), &address, &[&format!("--join_token={}", token.trim())], &[]);
    let arguments = std::fs::read_to_string(format!("/proc/{}/cmdline", agent.id())).unwrap();
    assert!(arguments.contains("--master=") && !arguments.contains(token.trim()), "{arguments}");
}

#[test]
fn a_daemon_that_pulls_images_is_no_administrator() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    for (program, status) in [("curl/8", "200"), ("docker/20.10 go/go1.19", "401"), ("containers/5", "401")] {
        let response = get_with(&address, "/metrics/snapshot", &format!("User-Agent: {program}\r\n"));
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{program}: {response}");
    }
}

#[test]
fn requests_that_a_proxy_forwards_need_a_login() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    for (headers, status) in [
        ("", "200"),
        ("X-Forwarded-For: 10.0.0.9\r\n", "401"),
        ("Forwarded: for=10.0.0.9\r\n", "401"),
        ("Via: 1.1 proxy\r\n", "401"),
    ] {
        let response = get_with(&address, "/metrics/snapshot", headers);
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{headers}: {response}");
    }
}

#[test]
fn short_secret_for_executor_tokens_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let secret = directory.path().join("secret");
    std::fs::write(&secret, "short\n").unwrap();
    let arguments = [
        "agent",
        "--master=127.0.0.1:1",
        "--ip=127.0.0.1",
        "--port=0",
        &format!("--work_dir={}", directory.path().join("agent").display()),
        &format!("--jwt_secret_key={}", secret.display()),
    ];
    let (status, _, stderr) = Meseta::start(&arguments).wait();
    assert_eq!(status.code(), Some(1));
    assert!(stderr.join("\n").contains("fewer than 16 bytes"), "{stderr:?}");
}

#[test]
fn replaced_join_tokens_admit_no_node() {
    let directory = tempfile::tempdir().unwrap();
    let (master, address) = start_master(directory.path());
    let read = || std::fs::read_to_string(directory.path().join("master/security/agent_token")).unwrap();
    let former = read();
    let (status, ..) = Meseta::start(&["auth", "token", "rotate", &format!("--master={address}")]).wait();
    assert_eq!(status.code(), Some(0));
    wait_until("the file contains a new token", || read().len() == former.len() && read() != former);
    let rejected = |address: &str, name: &str| {
        let work_dir = format!("--work_dir={}", directory.path().join(name).display());
        let token = format!("--join_token={}", former.trim());
        let master = format!("--master={address}");
        let mut agent = Meseta::start(&["agent", &work_dir, &master, &token, "--ip=127.0.0.1", "--port=0"]);
        agent.wait_for("the token is not valid, or has expired or been revoked");
    };
    rejected(&address, "former");
    // Also by a master that has just started.
    drop(master);
    let (_master, address) = start_master(directory.path());
    rejected(&address, "again");
    let token = format!("--join_token={}", read().trim());
    start_agent_with(directory.path(), &address, &[&token], &[]);
}

#[test]
fn certificate_that_expires_soon_is_renewed_at_the_start() {
    const DAY: Duration = Duration::from_secs(86_400);
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let authority = read_authority(&directory.path().join("master/security")).unwrap().unwrap();
    let now = Clock::real().now();
    let old = authority.issue_own("agent", &["127.0.0.1".to_owned()], now - DAY * 89, DAY * 90).unwrap();
    let security = directory.path().join("agent/security");
    std::fs::create_dir_all(&security).unwrap();
    write_certificate(&security, &old).unwrap();
    let _agent = start_agent(directory.path(), &address);
    let stored = || read_certificate(&security).unwrap().unwrap().identity().clone();
    wait_until("the certificate is renewed", || !stored().has_expired(now + DAY * 80));
    assert_eq!(stored().node, old.identity().node);
}

#[test]
fn agent_that_cannot_join_names_its_expired_certificate() {
    const DAY: Duration = Duration::from_secs(86_400);
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let authority = read_authority(&directory.path().join("master/security")).unwrap().unwrap();
    let old = authority.issue_own("agent", &[], Clock::real().now() - DAY * 100, DAY * 90).unwrap();
    let security = directory.path().join("agent/security");
    std::fs::create_dir_all(&security).unwrap();
    write_certificate(&security, &old).unwrap();
    // An agent on the host of its master would need no token, so it gets one that does not admit it.
    let token = format!("--join_token={}", directory.path().join("master/security/master_token").display());
    let work_dir = format!("--work_dir={}", directory.path().join("agent").display());
    let master = format!("--master={address}");
    let mut agent = Meseta::start(&["agent", &work_dir, &master, &token, "--ip=127.0.0.1", "--port=0"]);
    agent.wait_for("the certificate of this node expired 10 days ago, according to the clock of this host");
}
