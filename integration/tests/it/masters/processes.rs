//! Three masters and an agent as processes, each on its own network host.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use libactor::Clock;
use scheduler_driver::Token;
use serde_json::{Value, json};

use super::hosts::NetworkHosts;
use crate::daemons::Meseta;
use crate::http::TIMEOUT;

const MASTERS: u8 = 3;
pub(crate) const PORT: u16 = 5050;
/// Maximum duration of a request to a master that may not respond.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct MasterProcesses<'a> {
    hosts: &'a NetworkHosts,
    directory: &'a Path,
    masters: Vec<Option<Meseta>>,
    _agent: Meseta,
}

impl<'a> MasterProcesses<'a> {
    pub(crate) fn start(hosts: &'a NetworkHosts, directory: &'a Path) -> Self {
        // The first master creates the tokens with which the others join.
        let mut masters = vec![Some(spawn_master(hosts, directory, 1))];
        let token = |role: &str| token_file(directory, role);
        let clock = Clock::real();
        let start = clock.now();
        while !std::fs::read_to_string(token("master")).is_ok_and(|token| token.ends_with('\n')) {
            assert!(clock.now().since(start) < TIMEOUT, "the first master must create tokens");
            super::sleep(Duration::from_millis(10));
        }
        masters.extend((2..=MASTERS).map(|id| Some(spawn_master(hosts, directory, id))));
        let agent = hosts.on(MASTERS + 1, || {
            Meseta::start(&[
                "agent",
                &format!("--work_dir={}", directory.join("agent").display()),
                &format!("--master={}", addresses(hosts)),
                &format!("--ip={}", hosts.address(MASTERS + 1)),
                "--port=5051",
                &format!("--join_token={}", token("agent")),
                "--resources=cpus:4;mem:2048;disk:1024",
            ])
        });
        Self { hosts, directory, masters, _agent: agent }
    }

    /// Number of network hosts, one for each process.
    pub(crate) const HOSTS: u8 = MASTERS + 1;

    pub(crate) fn addresses(&self) -> String {
        addresses(self.hosts)
    }

    pub(crate) fn master(&self, id: u8) -> &Meseta {
        self.masters[usize::from(id) - 1].as_ref().expect("the master must be running")
    }

    pub(crate) fn kill(&mut self, id: u8) {
        drop(self.masters[usize::from(id) - 1].take());
    }

    pub(crate) fn restart(&mut self, id: u8) {
        self.masters[usize::from(id) - 1] = Some(spawn_master(self.hosts, self.directory, id));
    }

    /// Waits until all masters except one agree on another leader. Returns the leader and the time that this
    /// took.
    pub(crate) fn wait_for_leader(&self, except: Option<u8>) -> (u8, Duration) {
        let clock = Clock::real();
        let start = clock.now();
        loop {
            let asked: Vec<u8> = (1..=MASTERS).filter(|id| Some(*id) != except).collect();
            let named: Vec<Option<u64>> = asked.iter().map(|id| self.leader_according_to(*id)).collect();
            if let Some(leader) = named[0]
                && named.iter().all(|other| *other == Some(leader))
                && except.is_none_or(|except| u64::from(except) != leader)
            {
                return (leader as u8, clock.now().since(start));
            }
            assert!(
                clock.now().since(start) < TIMEOUT,
                "masters {asked:?} name the leaders {named:?}, not one except {except:?}"
            );
            // HTTP clients are not notified of an election.
            super::sleep(Duration::from_millis(20));
        }
    }

    fn leader_according_to(&self, id: u8) -> Option<u64> {
        self.request(id, "GET", "/masters/status", None)?.1["leader"].as_u64()
    }

    /// Sets the weight of a role. Returns whether the change was acknowledged.
    pub(crate) fn set_weight(&self, id: u8, role: &str, weight: f64) -> bool {
        let infos = json!([{ "role": role, "weight": weight }]);
        let call = json!({ "type": "UPDATE_WEIGHTS", "update_weights": { "weight_infos": infos } });
        self.request(id, "POST", "/api/v1", Some(&call)).is_some_and(|(status, _)| status == 200)
    }

    /// Returns the roles whose weight is set.
    pub(crate) fn weighted_roles(&self, id: u8) -> Vec<String> {
        let response = self.post_to_leader(id, "/api/v1", &json!({ "type": "GET_WEIGHTS" }));
        let infos = response["get_weights"]["weight_infos"].as_array().cloned().unwrap_or_default();
        infos.iter().filter_map(|info| Some(info["role"].as_str()?.to_owned())).collect()
    }

    /// Returns the registry of a master.
    pub(crate) fn registry(&self, id: u8) -> Value {
        self.request(id, "GET", "/masters/registry", None).expect("the master must respond").1
    }

    /// Creates a token for a framework.
    pub(crate) fn create_token(&self, id: u8) -> Token {
        let body = json!({ "principal": "load", "role": "framework" });
        let response = self.post_to_leader(id, "/meseta/v1/tokens/create", &body);
        response["token"].as_str().unwrap_or_else(|| panic!("{response}")).parse().unwrap()
    }

    /// Repeats a request until the leader serves it. Masters name a new leader before it has applied its first entry, and it
    /// responds with 503 or a redirect until then.
    fn post_to_leader(&self, mut id: u8, path: &str, body: &Value) -> Value {
        let clock = Clock::real();
        let start = clock.now();
        loop {
            match self.request(id, "POST", path, Some(body)) {
                Some((200, response)) => return response,
                None | Some((307 | 503, _)) if clock.now().since(start) < TIMEOUT => {}
                other => panic!("master {id} has responded to {path} with {other:?}"),
            }
            super::sleep(Duration::from_millis(20));
            id = self.leader_according_to(id).map_or(id, |leader| leader as u8);
        }
    }

    /// Sends a request from the master's own host, where it needs no login. Returns `None` if the master does not respond.
    fn request(&self, id: u8, method: &str, path: &str, body: Option<&Value>) -> Option<(u16, Value)> {
        let address = SocketAddr::from((self.hosts.address(id), PORT));
        let body = body.map(Value::to_string).unwrap_or_default();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let response = self.hosts.on(id, || {
            let mut stream = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT).ok()?;
            stream.set_read_timeout(Some(REQUEST_TIMEOUT)).ok()?;
            stream.write_all(request.as_bytes()).ok()?;
            let mut response = Vec::new();
            stream.read_to_end(&mut response).ok()?;
            Some(String::from_utf8_lossy(&response).into_owned())
        })?;
        let status = response.split(' ').nth(1)?.parse().ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        let decoded = if head.to_ascii_lowercase().contains("transfer-encoding: chunked") {
            decode_chunks(body)
        } else {
            body.to_owned()
        };
        Some((status, serde_json::from_str(&decoded).unwrap_or(Value::Null)))
    }
}

fn decode_chunks(mut body: &str) -> String {
    let mut decoded = String::new();
    while let Some((length, rest)) = body.split_once("\r\n") {
        let Ok(length) = usize::from_str_radix(length, 16) else { break };
        let Some(chunk) = rest.get(..length) else { break };
        decoded.push_str(chunk);
        body = rest.get(length + 2..).unwrap_or_default();
    }
    decoded
}

/// Returns the file in which the first master stores the token for nodes with this role.
fn token_file(directory: &Path, role: &str) -> String {
    directory.join(format!("master-1/security/{role}_token")).display().to_string()
}

fn addresses(hosts: &NetworkHosts) -> String {
    let all: Vec<String> = (1..=MASTERS).map(|id| format!("{}:{PORT}", hosts.address(id))).collect();
    all.join(",")
}

fn spawn_master(hosts: &NetworkHosts, directory: &Path, id: u8) -> Meseta {
    let peers: Vec<String> = (1..=MASTERS).map(|id| format!("{id}={}:{PORT}", hosts.address(id))).collect();
    let join_token = match id {
        1 => "--join_token=".to_owned(),
        _ => format!("--join_token={}", token_file(directory, "master")),
    };
    hosts.on(id, || {
        Meseta::start(&[
            "master",
            &format!("--id={id}"),
            &format!("--peers={}", peers.join(",")),
            &format!("--work_dir={}", directory.join(format!("master-{id}")).display()),
            &format!("--ip={}", hosts.address(id)),
            &format!("--port={PORT}"),
            "--allocation_interval=200ms",
            // The load runs its tasks as root.
            "--permissions=mesos",
            &join_token,
        ])
    })
}
