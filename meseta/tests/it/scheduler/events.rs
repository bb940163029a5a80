//! Events, notifications and the metrics of jobs, with real daemons.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, sync_channel};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::masters::Masters;
use crate::support::{Meseta, TIMEOUT, get, start_master};

/// A server whose requests the test answers itself.
struct Webhook {
    url: String,
    connections: Receiver<TcpStream>,
}

struct WebhookCall {
    body: Value,
    stream: TcpStream,
}

impl Webhook {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/hidden", listener.local_addr().unwrap());
        let (sender, connections) = sync_channel(16);
        std::thread::spawn(move || listener.incoming().try_for_each(|stream| sender.send(stream.unwrap())));
        Self { url, connections }
    }

    fn next(&self) -> WebhookCall {
        let stream = self.connections.recv_timeout(TIMEOUT).expect("a notification must arrive");
        let mut reader = BufReader::new(&stream);
        let head: Vec<String> =
            reader.by_ref().lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        WebhookCall { body: serde_json::from_reader(reader.take(length.parse().unwrap())).unwrap(), stream }
    }
}

impl WebhookCall {
    fn respond(mut self, status: u16) -> Value {
        write!(self.stream, "HTTP/1.1 {status} Status\r\nContent-Length: 0\r\n\r\n").unwrap();
        self.body
    }
}

#[test]
fn webhook_and_followed_events_survive_the_death_of_the_leader() {
    let directory = tempfile::tempdir().unwrap();
    let mut masters = Masters::start();
    let all = [1, 2, 3].map(|id| masters.address(id)).join(",");
    let _agent = TidyAgent::start(directory.path(), &all, UNUSED_PORTS);
    let user = JobsUser::of(&all);
    let webhook = Webhook::start();
    let mut follower = user.start(&["job", "events", "-f", "--json"]);
    user.expect(&["submit", "--name=sim", "--notify", &webhook.url, "--", "false"], 0, "");
    follower.wait_for("started");
    let leader = masters.leader();
    let standby = masters.address(1 + leader % 3);
    assert!(get(&standby, "/meseta/v1/targets/agents").contains(r#""daemon":"agent""#));
    let unanswered = webhook.next();
    masters.kill(leader);
    assert_eq!(get(&standby, "/meseta/v1/targets/masters").matches("127.0.0.1").count(), 3);
    assert_eq!(unanswered.body["events"][0]["kind"], "failed");
    assert_eq!(webhook.next().respond(503), unanswered.body);
    assert_eq!(webhook.next().respond(200), unanswered.body);

    user.expect(&["submit", "--name=later", "--", "true"], 0, "");
    follower.wait_for(r#""kind":"succeeded""#);
    follower.signal(Signal::SIGKILL);
    assert_eq!(follower.wait().1, user.start(&["job", "events", "--json"]).wait().1);
    assert_eq!(user.expect(&["job", "events", "sim", "--kind=started"], 0, "sim started").lines().count(), 1);
}

#[test]
fn member_cannot_make_the_master_call_its_own_host() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master(directory.path());
    let admin = JobsUser::of(&address);
    let webhook = Webhook::start();
    let token =
        admin.start(&["auth", "token", "create", "--principal=alice", "--role=framework"]).wait().1.remove(0);
    let alice = |words: &[&str], part: &str| {
        let (_, stdout, stderr) =
            Meseta::start_with(words, &[("MESOS_MASTER", &address), ("MESETA_TOKEN", &token)]).wait();
        let output = [stdout, stderr].concat().join("\n");
        assert!(output.contains(part) && !output.contains("hidden"), "{words:?}: {output}");
    };
    alice(&["team", "notify", "add", "chat", &webhook.url], "chat@alice");
    alice(&["team", "notify", "test", "chat"], "--webhook_allow");
    alice(&["team", "notify"], "the address is private");
    assert!(webhook.connections.try_recv().is_err());
    alice(&["team", "notify", "add", "mail", "alice@example.com"], "--smtp_url");

    let secret = serde_json::json!({ "name": "url", "value": webhook.url }).to_string();
    crate::support::post(
        &address,
        "/meseta/v1/secrets/set",
        "Host: x\r\nContent-Type: application/json\r\n",
        &secret,
    );
    alice(&["team", "notify", "add", "stolen", "slack:secret:url"], "");
    alice(&["team", "notify", "test", "stolen"], "no secret 'url'");
    admin.expect(&["team", "notify", "add", "chat", "slack:secret:url"], 0, "");
    let test = admin.start(&["team", "notify", "test", "chat"]);
    assert!(webhook.next().respond(200)["text"].as_str().unwrap().contains("chat@default"));
    assert!(test.wait().0.success());
}
