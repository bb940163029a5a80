//! Errors at the start of a command: one line that says what to do, an exit status for scripts, and nothing left running.

use std::net::TcpListener;

use crate::support::Meseta;

/// Exit status for invalid arguments, except of daemons.
const USAGE: i32 = 64;

/// Runs a command that must fail, and returns its error message.
fn error(arguments: &[&str]) -> String {
    error_with(arguments, &[])
}

fn error_with(arguments: &[&str], environment: &[(&str, &str)]) -> String {
    let (status, stdout, stderr) = Meseta::start_with(arguments, environment).wait();
    let expected = match arguments[0] {
        "master" | "agent" | "local" => 1,
        _ if stderr.concat().contains("no master answers") => 69,
        _ if stderr.concat().contains("does not record") => 1,
        _ => USAGE,
    };
    assert_eq!(status.code(), Some(expected), "{arguments:?}: {stderr:?}");
    assert!(stdout.is_empty(), "{arguments:?}: {stdout:?}");
    assert_eq!(stderr.len(), 1, "{arguments:?}: one line: {stderr:#?}");
    stderr.into_iter().next().unwrap()
}

#[test]
fn invalid_commands_and_flags_are_rejected() {
    for (arguments, expected) in [
        (&["mastr"][..], "meseta: unknown command 'mastr'"),
        (&["version", "--anything"], "unknown flag '--anything'"),
        (&["master", "--prot=1"], "unknown flag '--prot' (command line), did you mean '--port'?"),
        (&["master", "--port=99999"], "invalid value '99999'"),
        (
            &["master", "--work_dir=/tmp", "--logging_level=INOF"],
            "invalid value 'INOF' for flag '--logging_level'",
        ),
        (&["run", "--master=127.0.0.1:1", "--command="], "the command is empty"),
        (&["run", "--master=127.0.0.1:1", "--", ""], "the name of the program is empty"),
        (&["master"], "flag '--work_dir' is required"),
        (
            &["master", "--work_dir=/tmp", "--offer_timeout=soon"],
            "invalid value 'soon' for flag '--offer_timeout' (command line)",
        ),
        (&["agent", "--work_dir=/tmp"], "flag '--master' is required"),
        (&["agent", "--work_dir=/tmp", "--master=127.0.0.1:1", "--resources=cpus"], "flag '--resources'"),
        (&["local", "--agents=many"], "expected a whole number"),
        (&["run", "--master=127.0.0.1:1"], "nothing to run"),
        (&["run", "--master=no port here", "--", "true"], "--master"),
        (&["run", "--master=zk://a:x/mesos", "--", "true"], "'a:x' is not an address"),
        (&["agent", "--work_dir=/tmp", "--master=zk:///mesos"], "expected at least one address"),
    ] {
        let message = error(arguments);
        assert!(message.contains(expected), "{arguments:?}: {message}");
    }
}

#[test]
fn contradictory_flags_of_masters_are_rejected() {
    let base = ["master", "--work_dir=/nonexistent/never/made", "--port=5050"];
    for (arguments, expected) in [
        (
            &["--id=0"][..],
            "invalid value '0' for flag '--id' (command line): expected a whole number above zero",
        ),
        (&["--id=one"], "invalid value 'one' for flag '--id' (command line): expected a whole number"),
        (&["--peers=1=a:5050,2=b:5050,3=c:5050"], "--id is missing: which of 1, 2, 3 is this master?"),
        (&["--id=4", "--peers=1=a:5050,2=b:5050,3=c:5050"], "master 4 (--id) is not in the list (1, 2, 3)"),
        (&["--id=1", "--peers=1=a:5050,1=b:5050"], "two masters have the ID 1"),
        (&["--id=1", "--peers=1=a:5050,2=a:5050"], "masters 1 and 2 have the same address"),
        (&["--id=1", "--peers=1=a:5051,2=b:5050"], "make --port (or --advertise_port) and --peers agree"),
        (
            &["--id=1", "--advertise_port=1", "--advertise_ip=10.0.0.1", "--peers=1=a:5050"],
            "this master uses port 1;",
        ),
        (&["--id=1", "--peers=master"], "'master' is not a master: expected ID=HOST:PORT"),
        (&["--id=1", "--peers="], "expected 1 to 9 masters"),
        (&["--join=a:5050"], "--id is missing: choose an ID that no master of the cluster has ever had"),
        (&["--id=4", "--join=zk://a"], "'zk://a' is not an address"),
        (&["--id=1", "--peers=1=a:5050", "--join=b:5050"], "but not both"),
        (&["--zk=zk://a:2181/mesos"], "does not use ZooKeeper; list all masters with --peers=1="),
        (&["--registry=leveldb"], "expected one of replicated_log, in_memory"),
        (&["--id=1", "--registry=in_memory", "--peers=1=a:5050"], "use replicated_log, or remove --peers"),
        (&["--registry_strict"], "It must be false"),
        (&["--election_timeout=49ms"], "expected 50ms to 1mins"),
        (&["--election_timeout=2mins"], "expected 50ms to 1mins"),
        (
            &["--quorum=two"],
            "invalid value 'two' for flag '--quorum' (command line): expected a whole number",
        ),
        (&["--agent_removal_rate_limit=10mins"], "such as 1/10mins"),
        (&["--recovery_agent_removal_limit=101%"], "more than 100%"),
    ] {
        let message = error(&[&base[..], arguments].concat());
        assert!(message.contains(expected), "{arguments:?}: {message}");
    }
}

#[test]
fn invalid_requests_to_masters_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let work_dir = format!("--work_dir={}", directory.path().display());
    for (arguments, expected) in [
        (&["count"][..], "unknown action 'meseta cluster master count': expected list, add, rm"),
        (&["add", "4"], "'4' is not ID=HOST:PORT"),
        (&["--master=nowhere", "list"], "expected HOST:PORT, or several"),
        (&["--timeout=0secs", "remove", "1"], "expected a duration above zero"),
        (&["--master=127.0.0.1:1", "list"], "no master answers (127.0.0.1:1: Connection refused"),
        (&["remove", "1", "--master=127.0.0.1:1"], "no master answers (127.0.0.1:1"),
        (&["repair"], "flag '--from_peer' is required"),
        (&["repair", "--from-peer=127.0.0.1:1"], "flag '--work_dir' is required"),
        (
            &["repair", "--from-peer=127.0.0.1:1", &work_dir],
            "does not record the ID of its master; give it with --id",
        ),
        (&["repair", "--from-peer=127.0.0.1:1", &work_dir, "--id=2"], "no master answers (127.0.0.1:1"),
    ] {
        let message = error(&[&["cluster", "master"], arguments].concat());
        assert!(message.contains(expected), "{arguments:?}: {message}");
    }
    assert!(!directory.path().join("replica").exists(), "a failed repair creates nothing");
}

#[test]
fn flags_from_the_environment_are_checked() {
    let environment = [("MESOS_ALLOCATION_INTERVAL", "often"), ("MESOS_WORK_DIR", "/tmp")];
    let (status, _, stderr) = Meseta::start_with(&["master"], &environment).wait();
    assert_eq!(status.code(), Some(1));
    assert!(stderr[0].contains("environment variable MESOS_ALLOCATION_INTERVAL"), "{stderr:?}");
}

/// An operator who has configured a protection must not get a cluster without it.
#[test]
fn daemons_with_security_settings_do_not_start() {
    let directory = tempfile::tempdir().unwrap();
    let master = ["master", &format!("--work_dir={}", directory.path().join("master").display())];
    let agent = [
        "agent",
        &format!("--work_dir={}", directory.path().join("agent").display()),
        "--master=127.0.0.1:1",
    ];
    let common = [("HTTP_AUTHENTICATORS", "org_apache_authenticator"), ("MODULES", "/etc/modules")];
    let of_master =
        [("AUTHENTICATORS", "org_apache_authenticator"), ("AUTHORIZERS", "org_apache_authorizer")];
    let of_agent = [("AUTHENTICATEE", "org_apache_authenticatee")];
    let all = common.iter().chain(&of_master).map(|setting| (&master[..], setting));
    for (arguments, (name, value)) in all.chain(of_agent.iter().map(|setting| (&agent[..], setting))) {
        let variable = format!("MESOS_{name}");
        let message = error_with(arguments, &[(&variable, value)]);
        assert!(message.contains(&variable) && message.contains("is not supported. "), "{message}");
    }
    for (arguments, variables, expected) in [
        (&master[..], &[("MESOS_CREDENTIALS", "/no/such/file")][..], "name an existing file"),
        (&agent, &[("MESOS_HTTP_CREDENTIALS", "/no/such/file")], "name an existing file"),
        (
            &master,
            &[("LIBPROCESS_SSL_ENABLED", "1"), ("LIBPROCESS_SSL_REQUIRE_CERT", "1")],
            "HTTP clients log in with",
        ),
        (
            &master,
            &[("LIBPROCESS_SSL_ENABLED", "1"), ("LIBPROCESS_SSL_KEY_FILE", "/no/such/file")],
            "no such file",
        ),
        (&master, &[("MESOS_WHITELIST", "/no/such/file")], "cannot read the file"),
        (&master, &[("MESOS_DOMAIN", "{}")], "'fault_domain' is missing"),
        (&agent, &[("MESOS_DOMAIN", "r1")], "JSON"),
        (&master, &[("MESOS_JOIN_TOKEN", "abc")], "a token has the form"),
        (&agent, &[("MESOS_JOIN_TOKEN", "abc")], "a token has the form"),
    ] {
        let message = error_with(arguments, variables);
        assert!(message.contains(expected), "{message}");
    }
}

/// A permission that is not understood must not be ignored.
#[test]
fn daemons_with_invalid_acls_do_not_start() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("acls.json");
    std::fs::write(&file, r#"{"run_task": []}"#).unwrap();
    let path = file.to_str().unwrap();
    for arguments in [
        &["master", "--work_dir=/nonexistent/never/made"][..],
        &["agent", "--work_dir=/nonexistent/never/made", "--master=127.0.0.1:1"],
    ] {
        for value in [path.to_owned(), format!("file://{path}"), r#"{"run_task": []}"#.to_owned()] {
            let message = error_with(arguments, &[("MESOS_ACLS", &value)]);
            assert!(message.contains("'run_task' is not known"), "{message}");
        }
        let message = error_with(arguments, &[("MESOS_ACLS", "/nonexistent/acls")]);
        assert!(message.contains("cannot read /nonexistent/acls"), "{message}");
    }
}

#[test]
fn gpus_that_do_not_exist_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let work_dir = format!("--work_dir={}", directory.path().display());
    // The library is not one: no GPU is found, also on hosts that have some.
    let arguments = [
        "agent",
        &work_dir,
        "--master=127.0.0.1:1",
        "--port=0",
        "--nvml_library=/dev/null",
        "--logging_level=OFF",
    ];
    let message = error(&[&arguments[..], &["--resources=gpus:1"]].concat());
    assert!(message.contains("--resources has gpus:1, but no GPU can be used"), "{message}");
}

#[test]
fn a_port_in_use_is_reported() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--port={}", listener.local_addr().unwrap().port());
    let directory = tempfile::tempdir().unwrap();
    let work_dir = format!("--work_dir={}", directory.path().display());
    for command in ["master", "agent", "local"] {
        let mut arguments = vec![command, &port, "--ip=127.0.0.1"];
        match command {
            "master" => arguments.push(&work_dir),
            "agent" => arguments.extend([work_dir.as_str(), "--master=127.0.0.1:1"]),
            _ => {}
        }
        let message = error(&arguments);
        assert!(message.contains("address in use") && message.contains("--port"), "{message}");
    }
}

#[test]
fn an_unwritable_work_directory_is_reported() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let work_dir = format!("--work_dir={}/below", file.path().display());
    let message = error(&["master", &work_dir, "--port=0"]);
    assert!(message.contains("cannot write to") && message.contains("--work_dir"), "{message}");
}

#[test]
fn a_work_directory_in_use_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, _) = crate::support::start_master(directory.path());
    let work_dir = format!("--work_dir={}", directory.path().join("master").display());
    let message = error(&["master", &work_dir, "--port=0", "--ip=127.0.0.1"]);
    assert!(message.contains("in use by another master"), "{message}");
}

#[test]
fn a_closed_output_is_not_an_error() {
    for arguments in [&["help"][..], &["help", "agent"], &["version"]] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_meseta"));
        let output = command.args(arguments).stdout(writer).output().unwrap();
        assert_eq!(output.status.code(), Some(0), "{arguments:?}: {output:?}");
        assert!(output.stderr.is_empty(), "{arguments:?}: {output:?}");
    }
}

#[test]
fn every_command_has_help() {
    for arguments in [
        &["help"][..],
        &["--help"],
        &["version"],
        &["help", "master"],
        &["agent", "--help"],
        &["help", "run"],
    ] {
        let (status, stdout, stderr) = Meseta::start(arguments).wait();
        assert_eq!(status.code(), Some(0), "{arguments:?}: {stderr:?}");
        assert!(!stdout.is_empty() && stderr.is_empty(), "{arguments:?}");
    }
}
