//! Clients of jobs at a master that does not lead.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use nix::sys::signal::Signal;

use super::JobsUser;
use crate::masters::Masters;
use crate::support::{TIMEOUT, wait_until};

const APP: &str = r#"{"id": "/web", "cmd": "true", "instances": 0}"#;

/// An HTTP client with a token.
struct TokenClient {
    address: String,
    token: String,
}

impl TokenClient {
    fn new(address: &str, principal: &str, role: &str) -> Self {
        let create =
            ["auth", "token", "create", &format!("--principal={principal}"), &format!("--role={role}")];
        let output = JobsUser::of(address).expect(&create, 0, "");
        let client = Self { address: address.to_owned(), token: output.lines().next().unwrap().to_owned() };
        wait_until("the standby must accept the token", || {
            client.send("GET /ping", "", "").starts_with("HTTP/1.1 200")
        });
        client
    }

    fn open(&self, line: &str, headers: &str, body: &str) -> TcpStream {
        let mut socket = TcpStream::connect(&self.address).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let own = format!(
            "Connection: close\r\nAuthorization: Bearer {}\r\nContent-Length: {}",
            self.token,
            body.len()
        );
        socket
            .write_all(format!("{line} HTTP/1.1\r\nHost: x\r\n{own}\r\n{headers}\r\n{body}").as_bytes())
            .unwrap();
        socket
    }

    fn send(&self, line: &str, headers: &str, body: &str) -> String {
        let mut response = String::new();
        self.open(line, headers, body).read_to_string(&mut response).unwrap();
        response
    }

    #[track_caller]
    fn expect(&self, status: u16, line: &str, headers: &str, body: &str) -> String {
        let response = self.send(line, headers, body);
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{line}: {response}");
        response
    }

    fn subscribe(&self) -> EventStream {
        let mut events = EventStream(BufReader::new(self.open(
            "GET /teams/shop/v2/events",
            "Accept: text/event-stream\r\n",
            "",
        )));
        assert!(events.reaches("event_stream_attached"));
        events
    }
}

struct EventStream(BufReader<TcpStream>);

impl EventStream {
    /// Reads up to a line with this text. Returns `false` if the stream ends first.
    fn reaches(&mut self, text: &str) -> bool {
        (&mut self.0).lines().any(|line| line.unwrap().contains(text))
    }
}

#[test]
fn standby_forwards_requests_with_the_rights_of_their_client() {
    let masters = Masters::start();
    let leader = masters.leader();
    let standby = masters.address(1 + leader % 3);
    JobsUser::of(&standby).expect(
        &["team", "create", "shop", "--members=alice,bob:view,carol:view"],
        0,
        "is created",
    );
    let alice = TokenClient::new(&standby, "alice", "framework");
    let bob = TokenClient::new(&standby, "bob", "framework");
    let viewer = TokenClient::new(&standby, "carol", "viewer");

    viewer.expect(403, "POST /teams/shop/v2/apps", "", APP);
    let created = alice.expect(201, "POST /teams/shop/v2/apps", "", APP);
    assert!(
        created.contains("Marathon-Deployment-Id: ") && created.contains("Content-Length: "),
        "{created}"
    );
    assert!(viewer.expect(200, "GET /teams/shop/v2/apps?id=web", "", "").contains(r#""id":"/web""#));
    assert!(bob.expect(403, "DELETE /teams/shop/v2/apps/web?force=true", "", "").contains("deploy"));
    for path in ["/v1/scheduler/jobs", "/meseta/v1/jobs"] {
        viewer.expect(200, &format!("GET {path}"), "", "");
    }
    viewer.expect(200, "HEAD /v2/pods", "", "");

    // Only masters can name another client.
    let forged = "Libactor-Forwarded-For: {\"address\": \"127.0.0.1:1\", \"identity\": \"Trusted\"}\r\n";
    for address in [standby, masters.address(leader)] {
        let bob = TokenClient { address, token: bob.token.clone() };
        assert!(
            bob.expect(403, "DELETE /teams/shop/v2/apps/web?force=true", forged, "")
                .contains("may not act for others")
        );
    }
    alice.expect(200, "DELETE /teams/shop/v2/apps/web?force=true", "", "");
}

#[test]
fn forwarded_event_streams_end_with_their_token_and_with_their_leader() {
    let mut masters = Masters::start();
    let leader = masters.leader();
    let standby = masters.address(1 + leader % 3);
    JobsUser::of(&standby).expect(
        &["team", "create", "shop", "--members=alice,bob:view,carol:view"],
        0,
        "is created",
    );
    let alice = TokenClient::new(&standby, "alice", "framework");
    let viewer = TokenClient::new(&standby, "carol", "viewer");
    let mut of_alice = alice.subscribe();
    let mut of_viewer = viewer.subscribe();
    alice.expect(201, "POST /teams/shop/v2/apps", "", APP);
    assert!(of_alice.reaches("api_post_event") && of_viewer.reaches("api_post_event"));

    JobsUser::of(&standby).expect(&["auth", "token", "revoke", &viewer.token], 0, "is revoked");
    assert!(!of_viewer.reaches("no such event"));

    // A frozen leader closes no connection.
    masters.process(leader).signal(Signal::SIGSTOP);
    assert!(!of_alice.reaches("no such event"));
    wait_until("the next leader must serve the app", || {
        alice.send("GET /teams/shop/v2/apps/web", "", "").starts_with("HTTP/1.1 200")
    });
}

#[test]
#[ignore = "nightly test: stores jobs that take several election timeouts to load"]
fn new_leader_keeps_its_term_while_it_loads_many_jobs() {
    let mut masters = Masters::start();
    let user = JobsUser::of(&[1, 2, 3].map(|id| masters.address(id)).join(","));
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("job.toml").display().to_string();
    let variables: Vec<String> = (0..5000).map(|number| format!("V{number} = ''")).collect();
    for number in 0..200 {
        let head = format!("name = 'j{number}'\ntype = 'service'\ncommand = 'true'\ninstances = 0");
        std::fs::write(&file, format!("{head}\n[env]\n{}", variables.join("\n"))).unwrap();
        user.expect(&["submit", &file], 0, "");
    }
    masters.kill(masters.leader());
    user.expect(&["status", "j0"], 0, "j0");
}
