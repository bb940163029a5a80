//! Jobs that download files with credentials from secrets.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;

use super::backups::{LOGIN, start_object_storage};
use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::support::{Meseta, start_agent_with, start_master_with};

fn set_secret(user: &JobsUser, name: &str, value: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"echo "$0" | "$@""#, value, env!("CARGO_BIN_EXE_meseta")]);
    assert!(Meseta::start_as(shell, &["secret", "set", name, &user.0[0]], &[]).wait().0.success());
}

#[test]
fn downloads_of_tasks_and_pods_get_the_secrets_of_the_job_and_none_of_the_agent() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &[]);
    let flags = [
        "--fetcher_programs=env=/usr/bin/env",
        "--resources=cpus:8;mem:8192;disk:1024",
        "--gc_disk_headroom=0",
    ];
    let _agent = TidyAgent(Some(start_agent_with(directory.path(), &address, &flags, &LOGIN)));
    let user = JobsUser::of(&address);
    set_secret(&user, "key", "hush");
    for (name, sidecars) in [("task", ""), ("pod", "{ name = 'helper', command = 'sleep 600' }")] {
        let path = directory.path().join("job.toml");
        let job = format!(
            "name = '{name}'
            type = 'batch'
            command = 'grep FETCH_KEY=hush variables && ! grep AWS variables'
            fetch = [{{ uri = 'env://host/variables' }}]
            secrets = {{ FETCH_KEY = 'key' }}
            sidecars = [{sidecars}]"
        );
        fs::write(&path, job).unwrap();
        user.expect(&["submit", "--wait", path.to_str().unwrap()], 0, "");
    }
}

/// Starts a server that is busy at its first request, and answers the second. Returns its URL.
fn start_busy_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/file", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for status in ["503 -\r\nRetry-After: 86400", "200 OK"] {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty).unwrap();
            write!(stream, "HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n").unwrap();
        }
    });
    url
}

#[test]
fn busy_server_costs_no_retry_with_or_without_a_sidecar() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &[]);
    let _agent = TidyAgent::start(directory.path(), &address, UNUSED_PORTS);
    let user = JobsUser::of(&address);
    for (name, sidecars) in [("task", ""), ("pod", "{ name = 'helper', command = 'sleep 600' }")] {
        let path = directory.path().join("job.toml");
        let url = start_busy_server();
        let job = format!(
            "name = '{name}'
            type = 'batch'
            command = 'test -e file'
            fetch = [{{ uri = '{url}' }}]
            sidecars = [{sidecars}]"
        );
        fs::write(&path, job).unwrap();
        user.expect(&["submit", "--wait", path.to_str().unwrap()], 0, "succeeded");
        user.expect(&["status", name], 0, "download_fault");
    }
}

#[test]
#[ignore = "nightly test: needs SeaweedFS"]
fn job_reads_a_bucket_with_its_own_secrets_only() {
    let directory = tempfile::tempdir().unwrap();
    let storage = tempfile::tempdir().unwrap();
    let (_server, url) = start_object_storage(storage.path());
    let mut curl = Command::new("curl");
    curl.args([
        "-fsS",
        "--retry",
        "5",
        "-XPUT",
        "--aws-sigv4",
        "aws:amz:us-east-1:s3",
        "-u",
        "meseta:test-secret",
    ]);
    curl.arg("-Hx-amz-content-sha256: UNSIGNED-PAYLOAD");
    curl.args(["-HContent-Type: text/plain", "-dprecious", &format!("{url}/site/a%20b%2B~/model")]);
    assert!(curl.status().unwrap().success());

    let (_master, address) = start_master_with(directory.path(), &[]);
    let _agent =
        TidyAgent(Some(start_agent_with(directory.path(), &address, &["--gc_disk_headroom=0"], &LOGIN)));
    let user = JobsUser::of(&address);
    set_secret(&user, "id", LOGIN[0].1);
    set_secret(&user, "key", LOGIN[1].1);
    for (name, secrets, expected) in [
        ("valid", "AWS_ACCESS_KEY_ID = 'id', AWS_SECRET_ACCESS_KEY = 'key'", "precious"),
        ("wrong", "AWS_ACCESS_KEY_ID = 'id', AWS_SECRET_ACCESS_KEY = 'id'", "403 (SignatureDoesNotMatch)"),
        ("anonymous", "", "403 (AccessDenied)"),
    ] {
        let path = directory.path().join("job.toml");
        let job = format!(
            "name = '{name}'
            type = 'batch'
            command = 'cat model'
            fetch = [{{ uri = 's3://site/a b+~/model', cache = true }}]
            env = {{ AWS_ENDPOINT_URL = '{url}' }}
            secrets = {{ {secrets} }}"
        );
        fs::write(&path, job).unwrap();
        let (status, _) = user.run(&["submit", "--wait", path.to_str().unwrap()]);
        let (_, output) = if status == 0 { user.run(&["logs", name]) } else { user.run(&["status", name]) };
        assert!(output.contains(expected), "{output}");
    }
}
