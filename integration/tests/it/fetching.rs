//! Fetching URIs into sandboxes, removing old sandboxes, and limiting disk usage, ports and output, on a real
//! agent.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::hostile::IsolationHarness;

/// Starts an HTTP server that responds with the same file to every request.
fn serve(content: Vec<u8>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let lines = BufReader::new(stream.try_clone().unwrap()).lines();
            lines.take_while(|line| line.as_ref().is_ok_and(|line| !line.is_empty())).for_each(drop);
            let head =
                format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", content.len());
            // A client that has disconnected does not need the rest.
            let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(&content));
        }
    });
    address
}

/// Returns the files with this name in all sandboxes of an agent.
fn find_in_sandboxes(directory: &Path, name: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut directories = vec![directory.join("agent/slaves")];
    while let Some(here) = directories.pop() {
        for entry in std::fs::read_dir(here).into_iter().flatten().flatten() {
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => directories.push(entry.path()),
                Ok(_) if entry.file_name() == name => found.push(entry.path()),
                _ => {}
            }
        }
    }
    found
}

fn uri(value: String) -> Value {
    json!({ "value": value, "cache": true, "extract": true })
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn uris_are_fetched_and_old_sandboxes_are_removed() {
    let directory = tempfile::tempdir().unwrap();
    let flags = ["--isolation=posix/cpu", "--gc_delay=1secs", "--disk_watch_interval=500ms"];
    let mut harness = IsolationHarness::start(directory.path(), &flags);
    let archive = include_bytes!("../../../agent/containerizer/src/fetcher/process/file.tar.xz");
    let address = serve(archive.to_vec());
    let name = format!("http://{address}/a.tar.xz");
    harness.task(
        "fetched",
        json!({ "value": "grep -q content file && exit 7", "uris": [uri(name.clone())] }),
        json!([]),
    );
    let status = harness.wait("fetched", "TASK_FAILED");
    assert!(status["message"].as_str().unwrap_or_default().contains('7'), "{status}");

    let wrong = format!("{name}#sha256={}", "0".repeat(64));
    harness.task("wrong", json!({ "value": "true", "uris": [uri(wrong)] }), json!([]));
    let failed = harness.wait("wrong", "TASK_FAILED");
    assert_eq!(failed["reason"], "REASON_CONTAINER_LAUNCH_FAILED", "{failed}");
    let message = failed["message"].as_str().unwrap_or_default();
    assert!(message.contains("SHA-256") && message.contains(&"0".repeat(64)), "{message}");

    while !find_in_sandboxes(directory.path(), "file").is_empty() {
        #[allow(clippy::disallowed_methods, reason = "polls a state that has no event")]
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn tasks_that_exceed_disk_or_port_limits_are_terminated() {
    let directory = tempfile::tempdir().unwrap();
    let flags = [
        "--isolation=disk/du,network/ports",
        "--enforce_container_disk_quota",
        "--container_disk_watch_interval=200ms",
        "--enforce_container_ports",
        "--container_ports_watch_interval=200ms",
        "--max_stdout_size=1MB",
    ];
    let mut harness = IsolationHarness::start(directory.path(), &flags);
    let disk = json!([{ "name": "disk", "type": "SCALAR", "scalar": { "value": 20.0 } }]);
    let filler = "i=0; while :; do head -c 1000000 /dev/zero > fill.$i; i=$((i+1)); sleep 0.02; done";
    harness.task("filler", json!({ "value": filler }), disk);
    let status = harness.wait("filler", "TASK_FAILED");
    println!("{}", status["message"]);
    assert_eq!(status["reason"], "REASON_CONTAINER_LIMITATION_DISK", "{status}");

    // These ports are below the ephemeral range of the kernel and not offered. Most of them are free.
    let port_user = "exec perl -MIO::Socket::INET -e '$s = IO::Socket::INET->new(Listen => 1, LocalAddr => \"127.0.0.1\", LocalPort => $_) and last for 23000..23999; sleep 1000'";
    harness.task("port-user", json!({ "value": port_user }), json!([]));
    let status = harness.wait("port-user", "TASK_FAILED");
    println!("{}", status["message"]);
    assert_eq!(status["reason"], "REASON_CONTAINER_LIMITATION", "{status}");
    let message = status["message"].as_str().unwrap_or_default();
    assert!(message.contains("'perl'") && message.contains("TCP port 23"), "{message}");

    // The output of a task is limited in size, but its last part is kept.
    harness.task(
        "talker",
        json!({ "value": "head -c 30000000 /dev/zero | tr '\\0' 'x'; echo; echo the end; exit 3" }),
        json!([]),
    );
    harness.wait("talker", "TASK_FAILED");
    let bounded = || {
        let sizes = find_in_sandboxes(directory.path(), "stdout")
            .into_iter()
            .chain(find_in_sandboxes(directory.path(), "stdout.1"));
        sizes.map(|path| std::fs::metadata(path).map_or(0, |about| about.len())).all(|size| size <= 1 << 20)
    };
    while !bounded() {
        #[allow(clippy::disallowed_methods, reason = "polls a state that has no event")]
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    let all = find_in_sandboxes(directory.path(), "stdout");
    assert!(
        all.iter().any(|path| std::fs::read_to_string(path).is_ok_and(|text| text.ends_with("the end\n")))
    );
}
