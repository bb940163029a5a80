//! Tries every endpoint of a master and an agent as five people. `table.txt` has the requests and the results.

use std::collections::{BTreeMap, BTreeSet};

use protocol::wire::v1::{agent, master};
use serde_json::{Value, json};

use super::{Reply, University, account, send};
use crate::support::wait_until;

const TABLE: &str = include_str!("table.txt");
const OPENAPI: &str = include_str!("../../../../docs/openapi.json");
/// A part of the names of the team's objects. An error may repeat it from the request.
const PRIVATE_NAME: &str = "topsecret";
/// A part of the team's commands, labels, files and values.
const PRIVATE_CONTENT: &str = "topsecrets";
/// The fields of a reservation for the team.
const DISK: &str = r#""name":"disk","type":"SCALAR","scalar":{"value":8},"reservations":[{"type":"DYNAMIC","role":"ml","principal":"erin"}]"#;
/// The field that makes a volume of it.
const VOLUME: &str =
    r#""disk":{"persistence":{"id":"v","principal":"erin"},"volume":{"container_path":"data","mode":"RW"}}"#;

/// A request as the table writes it.
#[derive(Clone, Copy)]
pub(super) struct TableRequest {
    /// Either `master` or `agent`.
    pub(super) daemon: &'static str,
    pub(super) method: &'static str,
    /// The part of a stream that is read: `head`, `line` or `record`. Empty: the whole body.
    part: &'static str,
    pub(super) target: &'static str,
    pub(super) body: &'static str,
}

struct Row {
    /// The results of the owner, the teammate, the viewer, the stranger and the administrator.
    expected: Vec<&'static str>,
    request: TableRequest,
    /// The request by which the owner creates a new object for each of the five.
    given: Option<TableRequest>,
}

impl TableRequest {
    /// Parses a request. The daemon `both` stands for two requests.
    fn parse(words: &[&'static str]) -> Vec<Self> {
        let (method, part) = words[1].split_once(':').unwrap_or((words[1], ""));
        let body = words.get(3).copied().unwrap_or_default();
        assert!(words.len() <= 4, "a body must have no spaces: {words:?}");
        let daemons = if words[0] == "both" { vec!["master", "agent"] } else { vec![words[0]] };
        daemons.into_iter().map(|daemon| Self { daemon, method, part, target: words[2], body }).collect()
    }
}

fn rows() -> Vec<Row> {
    let mut rows = Vec::new();
    let mut given = None;
    for line in TABLE.lines().filter(|line| !line.starts_with('#')) {
        match line.split_whitespace().collect::<Vec<_>>().as_slice() {
            [] => given = None,
            ["given", request @ ..] => given = TableRequest::parse(request).pop(),
            words => {
                let (expected, request) = words.split_at(5);
                let row = |request| Row { expected: expected.to_vec(), request, given };
                rows.extend(TableRequest::parse(request).into_iter().map(row));
            }
        }
    }
    rows
}

/// Returns the requests that only read, and whose responses end.
pub(super) fn readings() -> impl Iterator<Item = TableRequest> {
    let reads = |request: &TableRequest| request.method == "GET" || request.body.contains("\"GET_");
    rows().into_iter().map(|row| row.request).filter(move |request| request.part.is_empty() && reads(request))
}

/// A cluster in which the team `ml` owns one object of each kind.
struct Trial {
    cluster: University,
    agent_address: String,
    /// The values of the table's variables.
    variables: BTreeMap<&'static str, String>,
    /// The streams of the team's frameworks, which end with them.
    frameworks: Vec<Reply>,
    attempts: usize,
}

impl Trial {
    fn start() -> Self {
        let cluster = University::start();
        let task =
            cluster.start_service("topsecret", "ml", "echo topsecrets; umask 077; echo topsecrets > private");
        let field = |name: &str| task[name].as_str().unwrap().to_owned();
        let mut variables = BTreeMap::from([
            ("$ACCOUNT", account()),
            ("$AGENT", field("agent_id")),
            ("$CONTAINER", task["container_id"]["value"].as_str().unwrap().to_owned()),
            ("$DISK", DISK.to_owned()),
            ("$VOLUME", VOLUME.to_owned()),
            ("$JOBS", field("framework_id")),
            ("$SANDBOX", field("sandbox")),
            ("$TASK", format!("framework_id={}&task_id={}", field("framework_id"), field("id"))),
        ]);
        let private = format!("/meseta/v1/sandbox/download?{}&path=private", variables["$TASK"]);
        wait_until("the task writes no file", || {
            send(&cluster.address, "", "GET", &private, "").text().contains(PRIVATE_CONTENT)
        });
        let secret = json!({ "name": "topsecret", "team": "ml", "value": PRIVATE_CONTENT });
        cluster.call(&cluster.owner, "/meseta/v1/secrets/set", Some(secret));
        cluster.command(&cluster.owner, "submit --name=ended-topsecret --team=ml --wait -- true").unwrap();
        let job = json!({ "name": "store@ml", "type": "batch", "command": "echo topsecrets > data/topsecret",
            "volumes": [{ "path": "data", "size": 1 }], "resources": { "cpus": 0.1 } });
        cluster.call(&cluster.owner, "/meseta/v1/jobs/submit", Some(json!({ "job": job })));
        cluster.command(&cluster.owner, "wait store").unwrap();
        variables.insert("$STORE", cluster.command(&cluster.owner, "volume list -o name").unwrap());
        let agent_address = field("agent_address");
        let mut trial = Self { cluster, agent_address, variables, frameworks: Vec::new(), attempts: 0 };
        trial.new_framework();
        trial
    }

    fn new_framework(&mut self) -> String {
        let mut stream = self.cluster.subscribe(&self.cluster.owner, "ml", "ml");
        let id = stream.record()["subscribed"]["framework_id"]["value"].as_str().unwrap().to_owned();
        self.frameworks.push(stream);
        id
    }

    fn address(&self, daemon: &str) -> &str {
        if daemon == "master" { &self.cluster.address } else { &self.agent_address }
    }

    fn expand(&mut self, text: &str) -> String {
        let mut text = text.replace("$UNIQUE", &self.attempts.to_string());
        if text.contains("$NEW_FRAMEWORK") {
            text = text.replace("$NEW_FRAMEWORK", &self.new_framework());
        }
        if text.contains("$NEW_TASK") {
            let task = self.cluster.start_service(&format!("victim{}", self.attempts), "ml", "true");
            text = text.replace("$NEW_TASK", task["id"].as_str().unwrap());
        }
        self.variables.iter().fold(text, |text, (name, value)| text.replace(name, value))
    }

    /// Sends a request. Returns the result as the table writes it, and the body.
    fn attempt(&mut self, token: &str, request: TableRequest) -> (String, String) {
        let target = self.expand(request.target);
        let body = self.expand(request.body);
        let mut reply = send(self.address(request.daemon), token, request.method, &target, &body);
        let is_success = reply.status < 300;
        let text = match request.part {
            "head" if is_success => String::new(),
            "line" if is_success => reply.line(),
            "record" if is_success => reply.record().to_string(),
            _ => reply.text(),
        };
        let is_revealing = text.contains(if is_success { PRIVATE_NAME } else { PRIVATE_CONTENT });
        let is_error_event = request.part == "record" && text.contains(r#""type":"ERROR""#);
        let status = if is_error_event { "err".to_owned() } else { reply.status.to_string() };
        (if is_revealing { status + "+" } else { status }, text)
    }

    /// Returns the routes that a daemon lists, except those that are a second name.
    fn routes(&self, daemon: &str) -> BTreeSet<String> {
        let help = send(self.address(daemon), "", "GET", "/help", "").text();
        let mut routes = BTreeSet::new();
        for line in help.lines().filter(|line| line.starts_with('/')) {
            let route = line.replacen("/master/", "/", 1).replacen("/slave(1)/", "/", 1);
            routes.insert(route.trim_end_matches(".json").trim_end_matches('/').to_owned());
        }
        assert!(routes.contains("/state"), "{help}");
        routes
    }

    /// Returns the routes, documented paths and operator calls that no row tries.
    fn untried(&self, rows: &[Row]) -> Vec<String> {
        let mut untried = Vec::new();
        let path = |row: &Row| row.request.target.split('?').next().unwrap().trim_end_matches(".json");
        let master_calls = (1..256).filter_map(|number| master::call::Type::try_from(number).ok());
        let agent_calls = (1..256).filter_map(|number| agent::call::Type::try_from(number).ok());
        let master_calls: Vec<_> = master_calls.map(|call| call.as_str_name()).collect();
        let agent_calls: Vec<_> = agent_calls.map(|call| call.as_str_name()).collect();
        for (daemon, calls) in [("master", master_calls), ("agent", agent_calls)] {
            let own = || rows.iter().filter(|row| row.request.daemon == daemon);
            let routes = self.routes(daemon);
            let serves = |route: &str, row| format!("{}/", path(row)).starts_with(&format!("{route}/"));
            let tried =
                own().filter_map(|row| routes.iter().rfind(|route| serves(route, row)).cloned()).collect();
            untried.extend(routes.difference(&tried).map(|route| format!("{daemon} {route}")));
            for call in calls {
                let field = format!(r#""type":"{call}""#);
                if !own().any(|row| path(row) == "/api/v1" && row.request.body.contains(&field)) {
                    untried.push(format!("{daemon} {call}"));
                }
            }
        }
        let description: Value = serde_json::from_str(OPENAPI).unwrap();
        let documented = description["paths"].as_object().unwrap().keys();
        untried.extend(documented.filter(|one| rows.iter().all(|row| path(row) != *one)).cloned());
        untried
    }
}

#[test]
fn every_endpoint_serves_each_person_according_to_the_table() {
    let mut trial = Trial::start();
    let rows = rows();
    let mut problems: Vec<String> =
        trial.untried(&rows).iter().map(|one| format!("no row for {one}")).collect();
    let admin = trial.cluster.command("", "auth token create --principal=erin --role=admin").unwrap();
    let University { owner, teammate, viewer, stranger, .. } = &trial.cluster;
    let tokens = [owner, teammate, viewer, stranger, &admin].map(String::clone);
    for Row { expected, request, given } in rows {
        let mut results = Vec::new();
        let mut surprises = BTreeSet::new();
        for (token, expected) in tokens.iter().zip(&expected) {
            trial.attempts += 1;
            if let Some(given) = given {
                let (result, text) = trial.attempt(&tokens[0], given);
                assert!(result.starts_with('2'), "{}: {text}\n{}", given.target, problems.join("\n"));
            }
            let (result, text) = trial.attempt(token, request);
            if result != *expected {
                surprises.insert(text.chars().take(200).collect::<String>());
            }
            results.push(result);
        }
        if results != expected {
            let TableRequest { daemon, method, target, body, .. } = request;
            let difference = format!("expected {}, got {}", expected.join(" "), results.join(" "));
            problems.push(format!("{daemon} {method} {target} {body}\n    {difference}: {surprises:?}"));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn agent_hashes_only_the_files_that_a_person_may_read() {
    let cluster = University::start();
    let task = cluster.start_service("hashed", "ml", "echo text > public; umask 077; echo text > private");
    let field = |name: &str| task[name].as_str().unwrap();
    let target =
        format!("/meseta/v1/sandbox/hashes?framework_id={}&task_id={}", field("framework_id"), field("id"));
    let parts = ["public", "private"].map(|path| json!({ "path": path, "index": 0 }));
    let request = json!({ "parts": parts }).to_string();
    let hashes = |token: &str| {
        let response = send(&cluster.address, token, "POST", &target, &request).text();
        serde_json::from_str::<Value>(&response).expect(&response)["hashes"].take()
    };
    // The output of `echo text | sha256sum`.
    let hash = "b9e68e1bea3e5b19ca6b2f98b73a54b73daafaa250484902e09982e07a12e733";
    wait_until("the owner does not get both hashes", || hashes(&cluster.owner) == json!([hash, hash]));
    assert_eq!(hashes(&cluster.teammate), json!([hash]));
}
