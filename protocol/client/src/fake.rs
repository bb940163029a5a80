//! HTTP server for tests that answers as a master does.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use api::masters::{MasterStatus, Member, MemberId, MemberRole};

use crate::status::tests::status;
use crate::{Client, Cluster};

pub(crate) struct FakeMaster {
    pub(crate) address: String,
    pub(crate) state: Arc<Mutex<FakeState>>,
    /// Signals each request other than for the status.
    requested: Arc<Condvar>,
    server: Mutex<Option<JoinHandle<()>>>,
}

pub(crate) struct FakeState {
    pub(crate) status: MasterStatus,
    /// Status codes and bodies of the responses to further requests; the last is repeated. If there is none,
    /// the requests are never answered.
    responses: Vec<(u16, String)>,
    /// These requests, with their headers.
    pub(crate) requests: Vec<String>,
    unanswered: Vec<TcpStream>,
    is_stopped: bool,
}

impl FakeMaster {
    pub(crate) fn start(id: u64, leader: Option<u64>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let state = Arc::new(Mutex::new(FakeState {
            status: status(id, 1, leader, 10, vec![member(id, &address, MemberRole::Follower)]),
            responses: Vec::new(),
            requests: Vec::new(),
            unanswered: Vec::new(),
            is_stopped: false,
        }));
        let requested = Arc::new(Condvar::new());
        let server = thread::spawn({
            let state = state.clone();
            let requested = requested.clone();
            move || serve(&listener, &state, &requested)
        });
        Self { address, state, requested, server: Mutex::new(Some(server)) }
    }

    /// Starts masters that know each other. The first one leads.
    pub(crate) fn start_cluster(count: u64) -> Vec<Self> {
        let masters: Vec<_> = (1..=count).map(|id| Self::start(id, Some(1))).collect();
        let members: Vec<_> =
            masters.iter().flat_map(|master| master.state.lock().unwrap().status.masters.clone()).collect();
        for master in &masters {
            master.state.lock().unwrap().status.masters = members.clone();
        }
        masters
    }

    pub(crate) fn respond(&self, responses: &[(u16, &str)]) {
        let responses = responses.iter().map(|(code, body)| (*code, (*body).to_owned())).collect();
        self.state.lock().unwrap().responses = responses;
    }

    /// Lets this master report another leader.
    pub(crate) fn elect(&self, id: u64, term: u64) {
        let status = &mut self.state.lock().unwrap().status;
        status.leader = Some(MemberId(id));
        status.term = term;
    }

    /// Waits for a request other than for the status.
    pub(crate) fn wait_for_request(&self) {
        drop(
            self.requested.wait_while(self.state.lock().unwrap(), |state| state.requests.is_empty()).unwrap(),
        );
    }

    /// Closes the port and all connections.
    pub(crate) fn stop(&self) {
        let Some(server) = self.server.lock().unwrap().take() else { return };
        self.state.lock().unwrap().is_stopped = true;
        // The server only reads the flag after a connection. Another one may have ended it already.
        TcpStream::connect(&self.address).ok();
        server.join().unwrap();
        self.state.lock().unwrap().unanswered.clear();
    }
}

impl Drop for FakeMaster {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns a member as the status page describes it.
pub(crate) fn member(id: u64, address: &str, role: MemberRole) -> Member {
    Member { id: MemberId(id), address: address.to_owned(), disk: None, role, matched: None, active: None }
}

/// Returns a client without a login.
pub(crate) fn client(masters: &[&str], leader_timeout: Duration) -> Client {
    let masters = masters.iter().map(ToString::to_string).collect();
    Client::new(Cluster { masters, token: None }).with_leader_timeout(leader_timeout)
}

fn is_complete(request: &str) -> bool {
    let Some((head, body)) = request.split_once("\r\n\r\n") else { return false };
    let length =
        head.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    body.len() >= length.unwrap_or(0)
}

/// Reads a request with its body. Returns `None` if the client has left.
pub(crate) fn read_request(stream: &mut TcpStream) -> Option<String> {
    let mut request = String::new();
    let mut buffer = [0; 4096];
    while !is_complete(&request) {
        let length = stream.read(&mut buffer).ok().filter(|length| *length > 0)?;
        request.push_str(std::str::from_utf8(&buffer[..length]).unwrap());
    }
    Some(request)
}

fn serve(listener: &TcpListener, state: &Mutex<FakeState>, requested: &Condvar) {
    for mut stream in listener.incoming().flatten() {
        let request = read_request(&mut stream);
        let mut state = state.lock().unwrap();
        if state.is_stopped {
            return;
        }
        let Some(request) = request else { continue };
        let response = if request.starts_with("GET /masters/status ") {
            Some((200, serde_json::to_string(&state.status).unwrap()))
        } else {
            state.requests.push(request);
            requested.notify_all();
            let responses = &mut state.responses;
            if responses.len() > 1 { Some(responses.remove(0)) } else { responses.first().cloned() }
        };
        let Some((code, body)) = response else {
            state.unanswered.push(stream);
            continue;
        };
        let response =
            format!("HTTP/1.1 {code} x\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        // The client may have closed the connection.
        stream.write_all(response.as_bytes()).ok();
    }
}
