//! Invalid input from connections: each kind closes the connection or skips the message, is counted, and
//! never ends the node.

use bytes::{BufMut, BytesMut};
use libactor::{Node, Pid};
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::kit::{Event, Events, local, metric, node, note, until, witness};

/// The end of the preface of a node whose only protocol version is 0.
const PROTOCOLS: &[u8] = &[0; 8];

fn preface() -> BytesMut {
    let mut out = BytesMut::new();
    out.put_slice(b"\x93lactor\n");
    out.put_u16_le(3);
    out.put_u16_le(11);
    out.put_slice(b"127.0.0.1:9");
    out.put_slice(PROTOCOLS);
    out
}

fn frame(content: &[u8]) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_u32_le(content.len() as u32);
    out.put_slice(content);
    out
}

/// Returns frames that define the names `a` and `test.Note`, with the indexes 0 and 1. A head starts with the
/// number of its kind.
fn names() -> BytesMut {
    let mut out = frame(b"\x00a");
    out.put_slice(&frame(b"\x00test.Note"));
    out
}

/// Returns a message without sender: actor, message type and body.
fn tell(to: u8, message: u8, body: &[u8]) -> BytesMut {
    frame(&[&[2, 0, to, message], body].concat())
}

/// Sends bytes, closes the sending side, and waits until the node has closed the connection.
async fn send_bytes(node: &Node, parts: &[&[u8]]) {
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    // The node may already have closed the connection.
    let _ = stream.write_all(&parts.concat()).await;
    let _ = stream.shutdown().await;
    let _ = stream.read_to_end(&mut Vec::new()).await;
}

async fn still_serves(node: &Node, pid: &Pid, events: &mut Events) {
    let other = crate::kit::node().await;
    other.send(pid, note(7)).await.unwrap();
    assert_eq!(events.recv().await, Some(Event::Note(None, 7)));
    let mut stream = TcpStream::connect(node.address()).await.unwrap();
    stream.write_all(b"GET /health HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    let mut answer = [0; 15];
    stream.read_exact(&mut answer).await.unwrap();
    assert_eq!(&answer, b"HTTP/1.1 200 OK");
    other.shutdown().await;
}

#[tokio::test]
async fn every_kind_of_invalid_input_has_a_counter() {
    local(async {
        let node = node().await;
        let (pid, mut events) = witness(&node, "a");
        let preface = &preface()[..];
        let names = &names()[..];
        let mut other_version = preface.to_vec();
        other_version[8] = 200;
        let many_names: Vec<u8> = frame(b"\x00name").repeat(5000);
        let many_links: Vec<u8> = (0..20_000u16)
            .flat_map(|id| frame(&[&[4, 251][..], &id.to_le_bytes(), &[0]].concat()).to_vec())
            .collect();
        let half_a_note = tell(0, 1, &[1, 200, b'x']);
        // From name 2 to name 0.
        let forged =
            [frame(b"\x00http(some-id)"), frame(&[2, 1, 2, 0, 1, 1, 6, b'n', b'o', b't', b'e', b' ', b'1'])];
        let forged = forged.concat();
        let note_and_more = tell(0, 1, b"\x01\x06note 1more");
        let cases: &[(&str, &[&[u8]])] = &[
            ("closed_bad_preface", &[b"\x00\x01\x02"]),
            ("closed_bad_preface", &[b"\x93something else"]),
            ("closed_bad_preface", &[&preface[..15]]),
            ("closed_version_mismatch", &[&other_version]),
            ("closed_oversized_frame", &[preface, &[0xff; 4]]),
            ("closed_truncated_frame", &[preface, &[9, 0, 0, 0, 1]]),
            ("closed_bad_frame", &[preface, &frame(&[99])]),
            ("closed_bad_frame", &[preface, &frame(b"")]),
            ("closed_bad_frame", &[preface, &frame(b"\x00\xff\xfe")]),
            ("closed_bad_frame", &[preface, &tell(0, 0, b"")]),
            ("closed_bad_frame", &[preface, &frame(&[7])]),
            ("closed_name_table_full", &[preface, &many_names]),
            ("closed_name_table_full", &[preface, &frame(&[&[0; 1][..], &[b'x'; 256]].concat())]),
            ("closed_too_many_links", &[preface, names, &many_links]),
            ("dropped_unknown_actor", &[preface, names, &tell(1, 1, b"")]),
            ("dropped_unknown_message", &[preface, names, &tell(0, 0, b"")]),
            ("dropped_undecodable", &[preface, names, &half_a_note]),
            ("dropped_undecodable", &[preface, names, &note_and_more]),
            ("dropped_forged_sender", &[preface, names, &forged]),
        ];
        for (counter, bytes) in cases {
            let before = metric(&node, counter);
            send_bytes(&node, bytes).await;
            until(&node, counter, before + 1.0).await;
        }
        // A skipped message does not affect the next one.
        send_bytes(&node, &[preface, names, &tell(1, 1, b""), &tell(0, 1, b"\x01\x06note 1")]).await;
        assert_eq!(events.recv().await, Some(Event::Note(None, 1)));
        until(&node, "links_in", 0.0).await;
        still_serves(&node, &pid, &mut events).await;
        node.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn streams_cannot_be_impersonated() {
    local(async {
        let here = node().await;
        let there = node().await;
        let (_, mut events) = witness(&here, "a");
        let stream = Pid::stream("some-id", here.address());
        let rejected = here.spawn_with(
            stream.name(),
            |_| unreachable!("streams are not valid actor names"),
            crate::kit::install,
        );
        assert_eq!(rejected, Err(libactor::SpawnError::BadName(stream.name().to_owned())));
        for node in [&here, &there] {
            assert_eq!(node.tell(&stream, note(1)), Err(libactor::SendError::NoSuchActor(stream.clone())));
        }
        // A link to a stream ends at once, without a request to its node.
        for stream in [stream, Pid::stream("other", "127.0.0.1:9".parse().unwrap())] {
            here.tell(&here.pid("a"), crate::kit::Order::Link(stream.clone())).unwrap();
            assert_eq!(events.recv().await, Some(Event::Exited(stream)));
        }
        assert_eq!(metric(&here, "peers"), 0.0);
        here.shutdown().await;
        there.shutdown().await;
    })
    .await;
}

/// Messages from a node's own address are those of its own actors.
#[tokio::test]
async fn connections_cannot_claim_the_address_of_the_node() {
    local(async {
        let node = node().await;
        let (_, mut events) = witness(&node, "a");
        for address in [node.address().to_string(), format!("[::ffff:127.0.0.1]:{}", node.address().port())] {
            let mut preface = BytesMut::new();
            preface.put_slice(b"\x93lactor\n\x03\0");
            preface.put_u16_le(address.len() as u16);
            preface.put_slice(address.as_bytes());
            preface.put_slice(PROTOCOLS);
            let before = metric(&node, "dropped_forged_sender");
            send_bytes(&node, &[&preface, &names(), &tell(0, 1, b"\x01\x06note 1")]).await;
            until(&node, "dropped_forged_sender", before + 1.0).await;
        }
        assert!(events.try_recv().is_err());
        node.shutdown().await;
    })
    .await;
}

/// A task must not speak for the agent's master, or for another executor.
#[tokio::test]
#[ignore = "system test: needs root and bash"]
async fn other_users_cannot_claim_the_address_of_another_process() {
    use std::os::unix::process::CommandExt;
    local(async {
        let master = node().await;
let node = node().await;
        let (_, mut events) = witness(&node, "a");
        let claim = |user: u32| {
            let port = node.address().port();
            let address = master.address().to_string();
            let script = format!(
                "exec 3<>/dev/tcp/127.0.0.1/{port}; printf '\\x93lactor\\n\\x03\\x00\\x{:02x}\\x00{address}' >&3; \
                 head -c 8 /dev/zero >&3; \
                 head -c 8 <&3 | tail -c 7; printf '\\x02\\0\\0\\0\\0a' >&3",
                address.len()
            );
            let claim = move || std::process::Command::new("bash").args(["-c", &script]).uid(user).output();
            tokio::task::spawn_blocking(claim)
        };
        let other = claim(65534).await.unwrap().expect("only root can change the user");
        assert_eq!(other.stdout, b"", "the connection is closed without a response");
        assert_eq!(metric(&node, "dropped_forged_sender"), 1.0);
        assert_eq!(claim(0).await.unwrap().unwrap().stdout, b"lactor\n");
        assert!(events.try_recv().is_err());
        node.shutdown().await;
        master.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn silent_connections_are_closed() {
    local(async {
        let node = node().await;
        let mut silent = TcpStream::connect(node.address()).await.unwrap();
        let mut half = TcpStream::connect(node.address()).await.unwrap();
        half.write_all(b"\x93lac").await.unwrap();
        until(&node, "connections", 2.0).await;
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        tokio::time::pause();
        tokio::time::advance(libactor::limits::FIRST_BYTE_TIMEOUT).await;
        tokio::time::resume();
        assert_eq!(silent.read(&mut [0; 9]).await.unwrap_or(0), 0);
        assert_eq!(half.read(&mut [0; 9]).await.unwrap_or(0), 0);
        assert_eq!(metric(&node, "closed_handshake_timeout"), 2.0);
        until(&node, "connections", 0.0).await;
        node.shutdown().await;
    })
    .await;
}

#[tokio::test]
async fn longest_silent_connections_make_room_for_new_ones() {
    local(async {
        let config = libactor::NodeConfig { max_connections: 2, ..libactor::NodeConfig::default() };
        let node = Node::bind(config).await.unwrap();
        let mut first = TcpStream::connect(node.address()).await.unwrap();
        let _second = TcpStream::connect(node.address()).await.unwrap();
        until(&node, "connections", 2.0).await;
        let _third = TcpStream::connect(node.address()).await.unwrap();
        assert_eq!(first.read(&mut [0; 9]).await.unwrap_or(0), 0);
        until(&node, "closed_too_many_connections", 1.0).await;
        let (pid, mut events) = witness(&node, "a");
        still_serves_one(&pid, &mut events).await;
        node.shutdown().await;
    })
    .await;
}

/// Only bytes that have arrived count against the limit for large frames.
#[tokio::test]
async fn announced_frames_take_no_memory() {
    local(async {
        let node = node().await;
        let (pid, mut events) = witness(&node, "a");
        let mut announcing = Vec::new();
        for _ in 0..40 {
            let mut stream = TcpStream::connect(node.address()).await.unwrap();
            stream.write_all(&[&preface()[..], &(16_u32 << 20).to_le_bytes()].concat()).await.unwrap();
            announcing.push(stream);
        }
        until(&node, "connections", 40.0).await;
        let other = crate::kit::node().await;
        let large = crate::kit::Note { number: 1, text: format!("note 1{}", " ".repeat(1 << 20)) };
        other.send(&pid, large).await.unwrap();
        let received = tokio::time::timeout(std::time::Duration::from_secs(20), events.recv()).await;
        assert_eq!(received.expect("the message is delivered in time"), Some(Event::Note(None, 1)));
        drop(announcing);
        node.shutdown().await;
        other.shutdown().await;
    })
    .await;
}

async fn still_serves_one(pid: &Pid, events: &mut Events) {
    let other = crate::kit::node().await;
    other.send(pid, note(7)).await.unwrap();
    assert_eq!(events.recv().await, Some(Event::Note(None, 7)));
    other.shutdown().await;
}

/// Generates random bytes, and almost valid ones.
fn nonsense() -> impl Strategy<Value = Vec<u8>> {
    let bytes = || prop::collection::vec(any::<u8>(), 0..300);
    let frames = prop::collection::vec(
        prop_oneof![
            bytes().prop_map(|content| frame(&content).to_vec()),
            (0u8..12, bytes()).prop_map(|(kind, rest)| frame(&[&[kind], &rest[..]].concat()).to_vec()),
            (0u8..3, 0u8..3, bytes()).prop_map(|(to, message, body)| tell(to, message, &body).to_vec()),
            Just(names().to_vec()),
            bytes(),
        ],
        0..20,
    );
    prop_oneof![
        1 => bytes(),
        1 => bytes().prop_map(|bytes| [b"GET / HTTP/1.1\r\n", &bytes[..]].concat()),
        1 => (0..31usize, bytes()).prop_map(|(keep, bytes)| [&preface()[..keep], &bytes[..]].concat()),
        4 => frames.prop_map(|frames| [preface().to_vec(), names().to_vec(), frames.concat()].concat()),
    ]
}

/// Generates almost valid HTTP requests.
fn almost_http() -> impl Strategy<Value = Vec<u8>> {
    let line = prop_oneof![
        4 => "(GET|POST|HEAD|PUT|FOO|OPTIONS) /(a|health|metrics|help|%2e%2e|%zz|\\?jsonp=a)?[ -~]{0,20} HTTP/1\\.[01]",
        1 => "[ -~]{0,40}",
        1 => "GET http://[a-z:/\\[\\]@]{0,20} HTTP/1\\.1",
    ];
    let header = prop_oneof![
        "(Content-Length|Host|Expect|Connection|Upgrade|Accept-Encoding|User-Agent): [ -~]{0,20}",
        Just("Transfer-Encoding: chunked".to_owned()),
        Just("Content-Encoding: gzip".to_owned()),
        Just("Connection: keep-alive".to_owned()),
        Just("Expect: 100-continue".to_owned()),
        "Content-Length: [0-9]{1,20}",
        "[ -~]{0,40}",
    ];
    let body = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..100),
        "([0-9a-f]{1,17}\r\n[a-z]{0,20}\r\n){0,4}(0\r\n\r\n)?".prop_map(String::into_bytes),
        Just(b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03nonsense".to_vec()),
    ];
    let end = prop_oneof![9 => Just("\r\n"), 1 => "[\r\n]{0,4}".prop_map(|end| &*end.leak())];
    let request =
        (line, prop::collection::vec(header, 0..6), end, body).prop_map(|(line, headers, end, body)| {
            let head = format!(
                "{line}\r\n{}{end}",
                headers.iter().map(|one| format!("{one}\r\n")).collect::<String>()
            );
            [head.as_bytes(), &body].concat()
        });
    let changes = prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..3);
    (prop::collection::vec(request, 1..4), changes).prop_map(|(requests, changes)| {
        let mut bytes = requests.concat();
        for (at, byte) in changes {
            let at = at.index(bytes.len().max(1)).max(1);
            // The first byte remains a letter, so the connection remains HTTP.
            if let Some(place) = bytes.get_mut(at) {
                *place = byte;
            }
        }
        bytes
    })
}

#[test]
fn almost_valid_http_gets_a_response_or_is_closed() {
    let mut runner = TestRunner::new(Config { failure_persistence: None, ..Config::with_cases(30) });
    let many = prop::collection::vec(almost_http(), 1..30);
    let run = |all: Vec<Vec<u8>>| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(local(async {
            let node = node().await;
            let (pid, mut events) = witness(&node, "b");
            futures_util::future::join_all(
                all.iter().map(|bytes| async { send_bytes(&node, &[bytes]).await }),
            )
            .await;
            for nothing in ["http_connections", "http_bodies_bytes", "http_streams"] {
                until(&node, nothing, 0.0).await;
            }
            still_serves(&node, &pid, &mut events).await;
            node.shutdown().await;
        }));
        Ok(())
    };
    runner.run(&many, run).unwrap();
}

#[test]
fn random_bytes_never_stop_a_node() {
    let mut runner = TestRunner::new(Config { failure_persistence: None, ..Config::with_cases(20) });
    let many = prop::collection::vec(nonsense(), 1..20);
    let run = |all: Vec<Vec<u8>>| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(local(async {
            let node = node().await;
            let (pid, mut events) = witness(&node, "b");
            let (_, _events) = witness(&node, "a");
            futures_util::future::join_all(
                all.iter().map(|bytes| async { send_bytes(&node, &[bytes]).await }),
            )
            .await;
            still_serves(&node, &pid, &mut events).await;
            node.shutdown().await;
        }));
        Ok(())
    };
    runner.run(&many, run).unwrap();
}
