//! HTTP server for tests that answers as a master does.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

pub struct FakeMaster {
    pub address: String,
    pub state: Arc<Mutex<FakeState>>,
    server: JoinHandle<()>,
}

#[derive(Clone, Default)]
pub struct FakeState {
    pub id: u64,
    pub term: u64,
    /// Master that leads, as this one reports.
    pub leader: Option<u64>,
    /// Members as the status page lists them.
    pub members: Vec<Value>,
    /// Change of members that is in progress.
    pub change: Option<String>,
    /// Status codes and bodies of the responses to further requests; the last is repeated. If there is none, the
    /// requests are never answered.
    pub responses: Vec<(u16, String)>,
}

impl FakeMaster {
    pub async fn start(id: u64, leader: Option<u64>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let members = vec![member(id, &address, "follower")];
        let state = FakeState { id, term: 1, leader, members, ..FakeState::default() };
        let state = Arc::new(Mutex::new(state));
        let server = tokio::spawn(serve(listener, state.clone()));
        Self { address, state, server }
    }

    /// Starts masters that know each other. The first one leads.
    pub async fn start_cluster(count: u64) -> Vec<Self> {
        let mut masters = Vec::new();
        for id in 1..=count {
            masters.push(Self::start(id, Some(1)).await);
        }
        let members: Vec<Value> =
            masters.iter().flat_map(|master| master.state.lock().unwrap().members.clone()).collect();
        for master in &masters {
            master.state.lock().unwrap().members = members.clone();
        }
        masters
    }

    pub fn respond(&self, responses: &[(u16, &str)]) {
        let responses = responses.iter().map(|(code, body)| (*code, (*body).to_owned())).collect();
        self.state.lock().unwrap().responses = responses;
    }

    /// Closes the port and all connections.
    pub fn stop(&self) {
        self.server.abort();
    }
}

/// Returns a member as the status page describes it.
pub fn member(id: u64, address: &str, role: &str) -> Value {
    json!({ "id": id, "address": address, "role": role, "matched": null, "active": null })
}

async fn serve(listener: TcpListener, state: Arc<Mutex<FakeState>>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        connections.spawn(answer(stream, state.clone()));
    }
}

async fn answer(mut stream: TcpStream, state: Arc<Mutex<FakeState>>) {
    let (mut request, mut buffer) = (String::new(), [0; 4096]);
    while !(request.contains("\r\n\r\n") && (request.starts_with("GET") || request.ends_with('}'))) {
        match stream.read(&mut buffer).await {
            Ok(length) if length > 0 => request.push_str(std::str::from_utf8(&buffer[..length]).unwrap()),
            _ => return,
        }
    }
    let response = if request.starts_with("GET /masters/status ") {
        let FakeState { id, term, leader, members, change, .. } = state.lock().unwrap().clone();
        let status = json!({
            "cluster": null, "id": id, "leader": leader, "term": term, "commit": 10, "applied": 10,
            "masters": members, "change": change,
        });
        Some((200, status.to_string()))
    } else {
        let responses = &mut state.lock().unwrap().responses;
        if responses.len() > 1 { Some(responses.remove(0)) } else { responses.first().cloned() }
    };
    let Some((code, body)) = response else { return std::future::pending().await };
    let response = format!("HTTP/1.1 {code} x\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    // The client may have closed the connection.
    stream.write_all(response.as_bytes()).await.ok();
}
