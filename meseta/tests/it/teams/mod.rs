//! Teams, with a real master and agent.

mod disks;
mod local_files;
mod members;
mod planted;
mod several_jobs;
mod table;
mod volumes;

use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;
use nix::unistd::{User, geteuid};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Meseta, TIMEOUT, start_agent, start_master, wait_until};

/// A cluster with the teams `ml` and `web`, set up as docs/operations/teams.md shows it.
struct University {
    agent: Option<Meseta>,
    master: Meseta,
    address: String,
    /// The token of Alice, who manages `ml`. Only her account exists on this host.
    owner: String,
    /// The token of Bob, who deploys in `ml`.
    teammate: String,
    /// The token of Carol, who views `ml`.
    viewer: String,
    /// The token of Dave, who manages `web`.
    stranger: String,
    directory: TempDir,
}

/// A response whose body may be an endless stream.
struct Reply {
    status: u16,
    body: Box<dyn BufRead>,
}

impl University {
    fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::set_permissions(directory.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        let (master, address) = start_master(directory.path());
        let admin = |line: &str| command(&address, "", line).unwrap();
        admin("team create ml --members=alice:manage,bob,carol:view");
        admin("team create web --members=dave:manage");
        Self {
            owner: admin(&format!("auth user add alice --account={}", account())),
            teammate: admin("auth user add bob"),
            viewer: admin("auth user add carol"),
            stranger: admin("auth user add dave"),
            agent: Some(start_agent(directory.path(), &address)),
            master,
            address,
            directory,
        }
    }

    fn command(&self, token: &str, line: &str) -> Result<String, String> {
        command(&self.address, token, line)
    }

    /// Sends a request that must succeed, and returns its JSON. Without a token, an administrator sends it.
    #[track_caller]
    fn call(&self, token: &str, path: &str, body: Option<Value>) -> Value {
        let method = if body.is_some() { "POST" } else { "GET" };
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let mut reply = send(&self.address, token, method, path, &body);
        let text = reply.text();
        assert_eq!(reply.status, 200, "{path}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    /// Starts a service of Alice, and returns its running task.
    fn start_service(&self, name: &str, team: &str, script: &str) -> Value {
        let job = json!({
            "name": name, "team": team, "type": "service", "command": format!("{script}; exec sleep 600"),
            "resources": { "cpus": 0.1, "mem": "32MB" }, "ports": [{ "name": "metrics" }],
        });
        self.call(&self.owner, "/meseta/v1/jobs/submit", Some(json!({ "job": job })));
        wait_until("the service does not start", || self.active_task(name)["state"] == "TASK_RUNNING");
        self.active_task(name)
    }

    fn active_task(&self, job: &str) -> Value {
        self.call("", &format!("/meseta/v1/tasks?name={job}."), None)["tasks"][0].clone()
    }

    /// Subscribes a framework that wants no offers, and returns its stream.
    fn subscribe(&self, token: &str, team: &str, role: &str) -> Reply {
        let labels =
            json!([{ "key": "meseta.team", "value": team }, { "key": "note", "value": "topsecrets" }]);
        let info =
            json!({ "user": account(), "name": "spark", "role": role, "labels": { "labels": labels } });
        let call = json!({ "type": "SUBSCRIBE", "subscribe": { "framework_info": info, "suppressed_roles": [role] } });
        send(&self.address, token, "POST", "/api/v1/scheduler", &call.to_string())
    }
}

impl Drop for University {
    /// Kills the remaining tasks, which would survive their agent.
    fn drop(&mut self) {
        if let Some(agent) = self.agent.take() {
            agent.signal(Signal::SIGUSR1);
            agent.wait();
        }
    }
}

/// Returns an account other than root as which the agent can run tasks.
fn account() -> String {
    if geteuid().is_root() { "nobody".to_owned() } else { User::from_uid(geteuid()).unwrap().unwrap().name }
}

/// Runs a command. Returns its standard output, or its standard error if it fails.
fn command(address: &str, token: &str, line: &str) -> Result<String, String> {
    let master = format!("--master={address}");
    let arguments: Vec<&str> = [master.as_str()].into_iter().chain(line.split(' ')).collect();
    let (status, stdout, stderr) = Meseta::start_with(&arguments, &[("MESETA_TOKEN", token)]).wait();
    if status.success() { Ok(stdout.join("\n")) } else { Err(stderr.join("\n")) }
}

fn send(address: &str, token: &str, method: &str, path: &str, body: &str) -> Reply {
    let config = ureq::config::Config::builder().http_status_as_error(false).max_redirects(0);
    let agent = config.timeout_global(Some(TIMEOUT)).build().new_agent();
    let escaped = path.replace('"', "%22").replace('{', "%7B").replace('}', "%7D");
    let mut request = ureq::http::Request::builder().method(method).uri(format!("http://{address}{escaped}"));
    if !token.is_empty() {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    if path.ends_with("/v2/events") {
        request = request.header("accept", "text/event-stream");
    }
    let mut body = body.to_owned();
    // This call exists only as a stream.
    if body.contains("ATTACH_CONTAINER_INPUT") {
        body = format!("{}\n{body}", body.len());
        request = request.header("content-type", "application/recordio");
        request = request.header("message-content-type", "application/json");
    } else {
        request = request.header("content-type", "application/json");
    }
    let response = if body.is_empty() {
        agent.run(request.body(()).unwrap())
    } else {
        agent.run(request.body(body).unwrap())
    };
    let response = response.unwrap_or_else(|error| panic!("{method} {path}: {error}"));
    Reply {
        status: response.status().as_u16(),
        body: Box::new(BufReader::new(response.into_body().into_reader())),
    }
}

impl Reply {
    /// Waits for the end of the body.
    fn text(&mut self) -> String {
        let mut bytes = Vec::new();
        self.body.read_to_end(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.body.read_line(&mut line).unwrap();
        line
    }

    /// Reads the next event of one of Mesos's streams.
    fn record(&mut self) -> Value {
        let mut record = vec![0; self.line().trim().parse().unwrap()];
        self.body.read_exact(&mut record).unwrap();
        serde_json::from_slice(&record).unwrap()
    }
}
