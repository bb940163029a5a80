//! The example programs, each in processes of its own.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

/// A running example. Dropping it kills the process.
struct ExampleProcess {
    process: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl ExampleProcess {
    fn start(name: &str, arguments: &[&str]) -> Self {
        let mut command = Command::new(path(name));
        command.args(arguments).env("LIBPROCESS_NUM_WORKER_THREADS", "1");
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = piped.spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        Self { input: process.stdin.take(), output, process }
    }

    fn type_line(&mut self, line: &str) {
        writeln!(self.input.as_mut().unwrap(), "{line}").unwrap();
    }

    /// Returns the next line of the output, or an empty text at its end.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    /// Asserts that the program ends successfully. Returns the rest of its output.
    fn end(mut self) -> String {
        drop(self.input.take());
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        assert!(self.process.wait().unwrap().success(), "{rest}");
        rest
    }
}

impl Drop for ExampleProcess {
    fn drop(&mut self) {
        // Errors mean that the process has ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the program of an example. Cargo builds it together with the tests, unless only some of them are selected.
fn path(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    // The test is in PROFILE/build/PACKAGE/HASH/out.
    let profile = test.ancestors().nth(5).unwrap();
    let program = profile.join("examples").join(name);
    let source = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("examples").join(format!("{name}.rs"));
    let changed = |path: &PathBuf| path.metadata().and_then(|metadata| metadata.modified()).ok();
    if changed(&program) < changed(&source) {
        let mut build = Command::new(env!("CARGO"));
        build.args(["build", "--offline", "--package", "libactor", "--example", name, "--target-dir"]);
        build.arg(profile.parent().unwrap());
        if profile.ends_with("release") {
            build.arg("--release");
        }
        assert!(build.status().unwrap().success());
    }
    program
}

#[test]
fn chat_connects_three_processes() {
    let mut room = ExampleProcess::start("chat", &[]);
    let address = room.line();
    let mut ada = ExampleProcess::start("chat", &[&address, "Ada"]);
    assert_eq!(ada.line(), "Ada has entered");
    let mut grace = ExampleProcess::start("chat", &[&address, "Grace"]);
    assert_eq!([ada.line(), grace.line()], ["Grace has entered"; 2]);
    grace.type_line("hello");
    assert_eq!([ada.line(), grace.line()], ["Grace: hello"; 2]);
    grace.end();
    assert_eq!(ada.line(), "Grace has left");
    drop(room);
    assert_eq!(ada.line(), "the room is closed");
    ada.end();
}

#[test]
fn store_survives_the_loss_of_nodes() {
    let output = ExampleProcess::start("store", &[]).end();
    assert!(output.contains("answer = Some(1)") && output.contains("answer = Some(2)"), "{output}");
}

#[test]
fn jobs_of_failed_workers_are_repeated() {
    let mut queue = ExampleProcess::start("jobs", &[]);
    let address = queue.line();
    let helpers = ExampleProcess::start("jobs", &[&address]);
    let output = queue.end();
    assert!(output.contains("has failed: repeating job") && output.contains("the sum is 40425"), "{output}");
    helpers.end();
}

#[test]
fn web_counter_counts_visits() {
    let mut counter = ExampleProcess::start("web_counter", &[]);
    let url = counter.line();
    let address = url.trim_start_matches("http://").trim_end_matches("/counter");
    let get = |request: &str| {
        let mut connection = TcpStream::connect(address).unwrap();
        write!(connection, "{request}\r\nhost: {address}\r\nconnection: close\r\n").unwrap();
        write!(connection, "content-length: 2\r\n\r\n41").unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        response
    };
    assert!(get("GET /counter HTTP/1.1").ends_with("\r\n1 visits\n"));
    assert!(get("GET /counter/reset HTTP/1.1").starts_with("HTTP/1.1 405 "));
    assert!(get("POST /counter/reset HTTP/1.1").starts_with("HTTP/1.1 200 "));
    assert!(get("GET /counter HTTP/1.1").ends_with("\r\n42 visits\n"));
    // SIGTERM ends the program gracefully.
    let process = counter.process.id().to_string();
    assert!(Command::new("kill").arg(process).status().unwrap().success());
    counter.end();
}
