//! Pods, nested containers and sessions, with a real master and agent.

mod checks;
mod containers;
mod features;
mod framework;
mod groups;
mod paths;
mod permissions;
mod recovery;
mod sessions;
mod supervisors;
mod teams;
mod volumes;

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use protocol::wire::v1::agent::ProcessIo;
use protocol::wire::v1::agent::process_io::data;
use protocol::wire::{self, Format, process_io, recordio};
use serde_json::{Value, json};

use crate::support::{Meseta, TIMEOUT, start_agent_with, start_master_with};

const PROGRAM: &str = env!("CARGO_BIN_EXE_meseta");
/// The fields of a container that prints a line and continues.
const SLEEPER: &str = "command = 'echo up; exec sleep 600'\n";
/// A container that ends at once. A job without a further container would be no pod.
const FIRST_CONTAINER: &str = "[[sidecars]]\nname = 'first'\ninit = true\ncommand = 'true'\n";

#[track_caller]
fn assert_root() {
    assert!(nix::unistd::geteuid().is_root(), "the isolation of pods needs root");
}

/// Waits for a state that has no event.
#[track_caller]
fn eventually<T: PartialEq + std::fmt::Debug>(expected: T, mut actual: impl FnMut() -> T) {
    let start = Instant::now();
    while actual() != expected {
        if start.elapsed() > 2 * TIMEOUT {
            return assert_eq!(actual(), expected);
        }
        std::thread::sleep(Duration::from_millis(30));
    }
}

struct PodCluster {
    agent: Option<Meseta>,
    _master: Meseta,
    address: String,
    agent_id: String,
    /// URL of the agent's API.
    api: String,
    /// Bearer token for calls, or empty.
    token: String,
    flags: Vec<&'static str>,
    directory: tempfile::TempDir,
}

impl PodCluster {
    fn start(flags: &[&'static str]) -> Self {
        Self::with_master_flags(&[], flags)
    }

    fn with_master_flags(master_flags: &[&str], flags: &[&'static str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let (_master, address) = start_master_with(directory.path(), master_flags);
        let usual = [
            "--resources=cpus:64;mem:65536;disk:65536",
            "--executor_reregistration_timeout=15secs",
            "--gc_disk_headroom=0",
        ];
        let (agent_id, api, token) = Default::default();
        let flags = [&usual, flags].concat();
        let mut cluster = Self { agent: None, _master, address, agent_id, api, token, flags, directory };
        cluster.start_agent();
        cluster
    }

    fn start_agent(&mut self) {
        self.start_agent_in(&[]);
    }

    fn start_agent_in(&mut self, environment: &[(&str, &str)]) {
        let process = start_agent_with(self.directory.path(), &self.address, &self.flags, environment);
        let port = process.port();
        self.agent = Some(process);
        // A restarted agent has a new port, and the page must show that one.
        eventually(json!(port), || self.page("/slaves")["slaves"][0]["port"].clone());
        let agent = &self.page("/slaves")["slaves"][0];
        self.agent_id = agent["id"].as_str().unwrap().to_owned();
        self.api = format!("http://127.0.0.1:{}/api/v1", agent["port"]);
    }

    fn page(&self, path: &str) -> Value {
        serde_json::from_reader(BufReader::new(
            client().get(format!("http://{}{path}", self.address)).call().unwrap().into_body().into_reader(),
        ))
        .unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn meseta(&self, arguments: &[&str]) -> Meseta {
        let master = format!("--master={}", self.address);
        Meseta::start_with(
            &[&[arguments[0], &master], &arguments[1..]].concat(),
            &[("MESETA_TOKEN", &self.token)],
        )
    }

    /// Runs a job file as a pod. `$DIR` stands for the directory of the test.
    fn run(&self, name: &str, fields: &str, flags: &[&str]) -> Meseta {
        let fields = fields.replace("$DIR", self.directory.path().to_str().unwrap());
        let further = if fields.contains("sidecars") { "" } else { FIRST_CONTAINER };
        let file = self.path(&format!("{name}.toml"));
        fs::write(&file, format!("name = '{name}'\nshare_cgroups = true\n{fields}\n{further}")).unwrap();
        self.meseta(&[&["run", &format!("--job_file={}", file.display())], flags].concat())
    }

    /// Runs [`SLEEPER`] as the task `p`, and returns its container.
    fn sleeper(&self, flags: &[&str]) -> (Meseta, Value) {
        (self.run("p", SLEEPER, flags), self.running("p"))
    }

    /// Runs the task `p` as `nobody` in user and mount namespaces of its own, and waits until it has run `setup` there.
    fn sleeper_in_own_mounts(&self, setup: &str) -> Meseta {
        let inside = format!("unshare -Urm sh -ec '{setup}; echo started with; sleep 600'");
        let script = format!("unshare -Urm true || echo started without; exec {inside}");
        let mut run = self.run("p", &format!("command = \"{script}\""), &["--user=nobody"]);
        assert_eq!(
            run.wait_for("| started "),
            "with",
            "users must be able to create namespaces on this host"
        );
        run
    }

    /// Returns the newest task with a name: `JOB` for the container of a job, and `JOB+SIDECAR` for the others.
    fn task(&self, name: &str) -> Value {
        let page = self.page(&format!("/meseta/v1/tasks?all=true&name={}", name.replace('+', "%2B")));
        let mut tasks = page["tasks"].as_array().unwrap().iter();
        tasks.find(|task| task["name"] == name || task["id"] == name).cloned().unwrap_or_default()
    }

    /// Waits until a task runs, and returns its container.
    #[track_caller]
    fn running(&self, id: &str) -> Value {
        eventually(true, || {
            let task = self.task(id);
            assert!(task["ended_at"].is_null(), "{task}");
            task["state"] == "TASK_RUNNING" && !task["container_id"].is_null()
        });
        self.task(id)["container_id"].clone()
    }

    /// Returns the output of a script that succeeds in the container of a task.
    #[track_caller]
    fn exec(&self, task: &str, script: &str) -> String {
        let (status, stdout, stderr) = self.meseta(&["exec", task, "--", "sh", "-c", script]).wait();
        assert!(status.success(), "{script}: {status} {stdout:?} {stderr:?}");
        stdout.join("\n")
    }

    /// Returns the output of a local script, in which `$EXEC` is `meseta exec`.
    fn shell(&self, script: &str) -> String {
        let mut command = Command::new("timeout");
        command
            .args(["200", "sh", "-c", script])
            .env("EXEC", format!("{PROGRAM} exec --master={}", self.address));
        let output = command.current_dir(self.directory.path()).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned()
    }

    fn post(&self) -> ureq::RequestBuilder<ureq::typestate::WithBody> {
        let request = client().post(&self.api);
        if self.token.is_empty() {
            request
        } else {
            request.header("authorization", format!("Bearer {}", self.token))
        }
    }

    fn open(&self, kind: &str, fields: Value) -> ureq::http::Response<ureq::Body> {
        self.post().content_type("application/json").send(call(kind, fields)).unwrap()
    }

    fn call(&self, kind: &str, fields: Value) -> (u16, String) {
        let mut response = self.open(kind, fields);
        (response.status().as_u16(), response.body_mut().read_to_string().unwrap())
    }

    #[track_caller]
    fn launch(&self, id: &Value, script: &str) {
        let fields =
            json!({ "container_id": id, "command": { "value": script }, "resources": resources(64) });
        assert_eq!(self.call("LAUNCH_CONTAINER", fields), (200, String::new()));
    }

    /// Returns the status of a call that names only a container.
    fn on(&self, kind: &str, id: &Value) -> u16 {
        self.open(kind, json!({ "container_id": id })).status().as_u16()
    }

    #[track_caller]
    fn wait(&self, id: &Value) -> Value {
        let (_, body) = self.call("WAIT_CONTAINER", json!({ "container_id": id }));
        serde_json::from_str::<Value>(&body).expect(&body)["wait_container"].take()
    }

    #[track_caller]
    fn session(&self, id: &Value, script: &str, has_terminal: bool) -> RecordReader {
        let container = has_terminal.then(|| json!({ "type": "MESOS", "tty_info": {} }));
        let fields = json!({ "container_id": id, "command": { "value": script }, "container": container });
        RecordReader::new(self.open("LAUNCH_NESTED_CONTAINER_SESSION", fields))
    }

    /// Sends one message in a request of its own, as browsers do.
    fn send(&self, id: &Value, message: &ProcessIo) -> u16 {
        let message: Value = serde_json::from_slice(&wire::encode(Format::Json, message)).unwrap();
        let records = [
            json!({ "type": "CONTAINER_ID", "container_id": id }),
            json!({ "type": "PROCESS_IO", "process_io": message }),
        ];
        let body = records
            .map(|fields| recordio::record(call("ATTACH_CONTAINER_INPUT", fields).as_bytes()))
            .concat();
        let request = self
            .post()
            .content_type("application/recordio")
            .header("message-content-type", "application/json");
        request.send(body).unwrap().status().as_u16()
    }

    #[track_caller]
    fn press(&self, id: &Value, keys: &str) {
        assert_eq!(self.send(id, &process_io::data(data::Type::Stdin, keys.to_owned().into())), 200);
    }

    /// Returns the processes whose sandbox belongs to this cluster.
    fn processes(&self) -> Vec<i32> {
        crate::support::processes_with(&format!("MESOS_SANDBOX={}", self.directory.path().display()))
    }
}

impl Drop for PodCluster {
    fn drop(&mut self) {
        for pid in self.processes() {
            nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), Signal::SIGKILL).ok();
        }
        if let Some(agent) = self.agent.take() {
            agent.signal(Signal::SIGUSR1);
            let (_, _, log) = agent.wait();
            let errors: Vec<_> =
                log.iter().filter(|line| line.contains("ERROR") || line.contains("panicked")).collect();
            assert!(errors.is_empty() || std::thread::panicking(), "{errors:#?}");
        }
    }
}

/// Sorts the output of a pod, and replaces the IDs at the start of its lines by the names of sidecars, or `own`.
fn by_container(lines: &[String]) -> Vec<String> {
    let rename = |line: &String| {
        let (id, text) = line.split_once(" | ").expect(line);
        format!("{} | {text}", id.split_once('+').map_or("own", |(_, name)| name))
    };
    let mut lines: Vec<String> = lines.iter().map(rename).collect();
    lines.sort();
    lines
}

fn client() -> ureq::Agent {
    ureq::Agent::config_builder()
        .http_status_as_error(false)
        .proxy(None)
        .timeout_global(Some(4 * TIMEOUT))
        .build()
        .into()
}

fn call(kind: &str, fields: Value) -> String {
    json!({ "type": kind, kind.to_lowercase(): fields }).to_string()
}

fn child(parent: &Value, name: &str) -> Value {
    json!({ "value": name, "parent": parent })
}

fn resources(mem: u32) -> Value {
    let scalar = |name, value: f64| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
    json!([scalar("cpus", 0.1), scalar("mem", mem.into()), scalar("disk", 1.0)])
}

/// A response with records in JSON.
struct RecordReader {
    body: BufReader<ureq::BodyReader<'static>>,
    /// Output that has not been expected yet.
    text: String,
}

impl RecordReader {
    #[track_caller]
    fn new(mut response: ureq::http::Response<ureq::Body>) -> Self {
        assert_eq!(response.status(), 200, "{:?}", response.body_mut().read_to_string());
        Self { body: BufReader::new(response.into_body().into_reader()), text: String::new() }
    }

    fn record(&mut self) -> Option<Vec<u8>> {
        let mut length = String::new();
        self.body.read_line(&mut length).ok()?;
        let mut record = vec![0; length.trim().parse().ok()?];
        self.body.read_exact(&mut record).ok()?;
        Some(record)
    }

    /// Reads output up to a text.
    #[track_caller]
    fn expect(&mut self, wanted: &str) {
        while !self.text.contains(wanted) {
            let Some(record) = self.record() else { panic!("no {wanted:?} in {:?}", self.text) };
            let message: ProcessIo = wire::decode(Format::Json, &record).unwrap();
            self.text += &String::from_utf8_lossy(message.data.unwrap_or_default().data());
        }
        self.text = self.text.split_once(wanted).unwrap().1.to_owned();
    }
}
