//! Agents and frameworks that log in with the passwords of Mesos, under its ACLs.
//!
//! All processes run as the master's user, so they could also join without a login. The ACLs reveal whether they have used one.

use std::fs;
use std::path::Path;

use libactor::security::read_certificate;
use protocol::FrameworkInfo;
use scheduler_driver::SchedulerDriver;

use crate::drivers::SingleTask;
use crate::support::{Meseta, get, post, start_agent_with, start_master_with, wait_until};

const ACLS: &str = r#"--acls={
    "register_agents": [
        {"principals": {"values": ["node"]}, "agents": {"type": "ANY"}},
        {"principals": {"type": "ANY"}, "agents": {"type": "NONE"}}],
    "register_frameworks": [
        {"principals": {"values": ["spark"]}, "roles": {"values": ["web"]}},
        {"principals": {"type": "ANY"}, "roles": {"type": "NONE"}}]}"#;

/// The headers of a request with the login `spark:secret`.
const AS_SPARK: &str =
    "Host: x\r\nContent-Type: application/json\r\nAuthorization: Basic c3Bhcms6c2VjcmV0\r\n";

/// Writes a file, and returns the flag that names it.
fn file_flag(directory: &Path, flag: &str, content: &str) -> String {
    fs::create_dir_all(directory).unwrap();
    fs::write(directory.join(flag), content).unwrap();
    format!("--{flag}={}", directory.join(flag).display())
}

fn start_master(directory: &Path, more: &[&str]) -> (Meseta, String) {
    let credentials = file_flag(directory, "credentials", "node first\nspark secret\n");
    start_master_with(directory, &[&[credentials.as_str(), ACLS], more].concat())
}

/// Starts an agent that must not get a certificate for its login.
fn assert_rejected(directory: &Path, address: &str, login: &str, reason: &str) {
    let directory = directory.join(login);
    let credential = file_flag(&directory, "credential", login);
    let work_dir = format!("--work_dir={}", directory.join("agent").display());
    let master = format!("--master={address}");
    let mut agent = Meseta::start(&["agent", &work_dir, &master, &credential, "--ip=127.0.0.1", "--port=0"]);
    agent.wait_for(reason);
    assert!(read_certificate(&directory.join("agent/security")).unwrap().is_none());
}

/// Waits for a line of a log, and returns all of it.
fn line_with(daemon: &mut Meseta, text: &str) -> String {
    daemon.wait_for(text);
    daemon.log().into_iter().find(|line| line.contains(text)).unwrap()
}

#[test]
fn agent_joins_with_its_password_and_retains_its_principal_under_a_new_authority() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path(), &["--permissions=mesos"]);
    let credential = file_flag(directory.path(), "credential", "node first");
    let agent = start_agent_with(directory.path(), &address, &[&credential], &[]);
    let certificate = || read_certificate(&directory.path().join("agent/security")).unwrap().unwrap();
    let first = certificate();
    assert_eq!(first.identity().principal.as_deref(), Some("node"));

    let (status, _, errors) =
        Meseta::start(&["cluster", "keys", "rotate", "authority", "--master", &address]).wait();
    assert!(status.success(), "{errors:?}");
    wait_until("the agent has a new certificate", || certificate().authority() != first.authority());
    assert_eq!(certificate().identity().principal.as_deref(), Some("node"));
    drop(agent);
    start_agent_with(directory.path(), &address, &[&credential], &[]);
}

#[test]
fn agent_needs_the_right_password_and_the_permission_to_register() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path(), &["--permissions=mesos"]);
    for (login, expected) in [
        ("node wrong", "wrong secret"),
        ("nobody first", "wrong secret"),
        ("spark secret", "'register_agents' does not permit 'spark'"),
    ] {
        assert_rejected(directory.path(), &address, login, expected);
    }
}

#[test]
fn password_of_a_team_member_adds_no_agent() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path(), &[]);
    assert_rejected(directory.path(), &address, "node first", "cannot add an agent");
}

#[test]
fn driver_subscribes_as_the_principal_of_its_password() {
    let directory = tempfile::tempdir().unwrap();
    let (mut master, address) = start_master(directory.path(), &["--permissions=mesos"]);
    let framework = FrameworkInfo { roles: ["web".into()].into(), ..FrameworkInfo::new("by-password") };
    let builder = SchedulerDriver::builder(SingleTask(None), framework, &address).without_contexts();
    let driver = builder.password("spark", b"secret").build().unwrap();
    driver.start();
    let issued = line_with(&mut master, "certificate issued");
    assert!(issued.contains("spark"), "{issued}");
    wait_until("the framework subscribes", || get(&address, "/frameworks").contains("by-password"));
    driver.stop(false);
}

#[test]
fn app_without_a_role_gets_the_default_role() {
    for (flags, expected) in
        [(&[][..], "403"), (&["--jobs_default_role=web"], "201"), (&["--jobs_default_role=db"], "403")]
    {
        let directory = tempfile::tempdir().unwrap();
        let (_master, address) = start_master(directory.path(), &[&["--permissions=mesos"], flags].concat());
        wait_until("the scheduler runs", || get(&address, "/v2/apps").starts_with("HTTP/1.1 200"));
        let response = post(&address, "/v2/apps", AS_SPARK, r#"{"id": "app", "cmd": "true"}"#);
        assert_eq!(response.split(' ').nth(1), Some(expected), "{flags:?}: {response}");
    }
}

#[test]
fn app_without_a_user_gets_the_default_user() {
    for (flags, expected) in [(&[][..], "spark"), (&["--jobs_default_user=www"], "www")] {
        let directory = tempfile::tempdir().unwrap();
        let (_master, address) = start_master(directory.path(), &[&["--permissions=mesos"], flags].concat());
        wait_until("the scheduler runs", || get(&address, "/v2/apps").starts_with("HTTP/1.1 200"));
        let response = post(&address, "/v2/apps", AS_SPARK, r#"{"id": "app", "cmd": "true", "role": "web"}"#);
        assert!(response.starts_with("HTTP/1.1 201"), "{response}");
        let (_, job, _) = Meseta::start(&["status", "app", "-o", "json", "--master", &address]).wait();
        assert!(job.concat().contains(&format!(r#""user": "{expected}""#)), "{job:?}");
    }
}
