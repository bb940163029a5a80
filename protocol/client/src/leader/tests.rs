use std::io::Write;
use std::net::TcpListener;

use api::ErrorCode;
use api::masters::MemberId;

use super::*;
use crate::fake::{FakeMaster, client, read_request};

const LONG: Duration = Duration::from_secs(60);

fn page(client: &Client) -> Result<String, ClientError> {
    Ok(String::from_utf8(client.send(&Request::get("/state-summary"))?.into_bytes()).unwrap())
}

/// Returns an address that refuses connections. The kernel could give a released port to another test, but never this one.
fn closed_port() -> String {
    "127.0.0.1:1".to_owned()
}

#[test]
fn one_address_is_enough_to_find_all_masters() {
    let masters = FakeMaster::start_cluster(3);
    masters[1].stop();
    let status = client(&[&masters[2].address], LONG).status().unwrap();
    assert_eq!(status.0.keys().copied().collect::<Vec<_>>(), [MemberId(1), MemberId(3)]);
    assert_eq!(status.leader().unwrap().id, MemberId(1));
}

#[test]
fn requests_reach_the_leader_once_it_has_recovered() {
    let masters = FakeMaster::start_cluster(2);
    masters[0].respond(&[(503, "Master has not finished recovery"), (200, "leader")]);
    masters[1].respond(&[(200, "follower")]);
    let client = client(&[&closed_port(), &masters[1].address], LONG);
    assert_eq!(page(&client).unwrap(), "leader");
    assert_eq!(lock(&client.shared.leader).as_ref(), Some(&masters[0].address));
}

#[test]
fn search_for_the_leader_and_the_next_requests_share_one_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let status = crate::status::tests::status(1, 1, Some(1), 10, Vec::new());
    let server = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        for body in [&serde_json::to_string(&status).unwrap(), "first", "second"] {
            read_request(&mut stream).unwrap();
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        }
    });
    let client = Client { clock: Clock::manual(Default::default()), ..client(&[&address], Duration::ZERO) };
    assert_eq!(page(&client).unwrap(), "first");
    assert_eq!(page(&client).unwrap(), "second");
    server.join().unwrap();
}

#[test]
fn request_is_repeated_if_the_master_closes_the_shared_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let status = serde_json::to_string(&crate::status::tests::status(1, 1, Some(1), 10, Vec::new())).unwrap();
    let server = thread::spawn(move || {
        for answers in [false, true] {
            let (mut stream, _) = listener.accept().unwrap();
            read_request(&mut stream).unwrap();
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{status}", status.len()).unwrap();
            read_request(&mut stream).unwrap();
            if answers {
                write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\npage").unwrap();
            }
        }
    });
    let client = Client { clock: Clock::manual(Default::default()), ..client(&[&address], LONG) };
    assert_eq!(page(&client).unwrap(), "page");
    server.join().unwrap();
}

#[test]
fn requests_reach_the_next_leader_after_a_failover() {
    let masters = FakeMaster::start_cluster(2);
    masters[0].respond(&[(200, "first")]);
    masters[1].respond(&[(200, "second")]);
    let client = client(&[&masters[1].address], LONG);
    assert_eq!(page(&client).unwrap(), "first");
    masters[0].stop();
    masters[1].elect(2, 2);
    assert_eq!(page(&client).unwrap(), "second");
}

#[test]
fn errors_explain_why_no_leader_answers() {
    let leaderless = FakeMaster::start(1, None);
    let error = page(&client(&[&leaderless.address], Duration::ZERO)).unwrap_err().to_string();
    assert!(error.contains("an election is in progress"), "{error}");

    let leader = FakeMaster::start(1, Some(1));
    leader.respond(&[(307, "")]);
    let error = page(&client(&[&leader.address], Duration::ZERO)).unwrap_err().to_string();
    assert!(error.contains(&format!("{}: another master leads now", leader.address)), "{error}");

    let closed = closed_port();
    let client = client(&[&closed, "no-such-host..invalid:5050"], Duration::ZERO);
    for error in [page(&client).unwrap_err(), client.status().unwrap_err()] {
        assert!(error.is_unreachable());
        let error = error.to_string();
        for part in ["no master answers (", "name others with --master", "no-such-host..invalid:5050: "] {
            assert!(error.contains(part), "{error}");
        }
        assert!(error.contains(&format!("{closed}: ")), "{error}");
    }
}

#[test]
fn a_client_that_fails_fast_does_not_wait_for_closed_ports() {
    let client = client(&[&closed_port()], Duration::MAX).failing_fast(|_| {});
    assert!(matches!(page(&client), Err(ClientError::NoMaster(_))));
}

#[test]
fn missing_objects_differ_from_missing_endpoints() {
    let master = FakeMaster::start(1, Some(1));
    let client = client(&[&master.address], Duration::ZERO);
    master.respond(&[(404, r#"{"code": "not_found", "message": "no"}"#), (404, "404 Not Found.")]);
    assert_eq!(client.tokens().unwrap_err().code(), ErrorCode::NotFound);
    assert_eq!(client.tokens().unwrap_err().code(), ErrorCode::UnknownEndpoint);
    assert_eq!(client.summary().unwrap_err().code(), ErrorCode::NotFound);
}

#[test]
fn server_on_another_host_needs_a_certificate_unless_the_agent_has_an_open_cluster() {
    // No host has an address in 0.0.0.0/8 (RFC 1122).
    const MASTER: &str = "0.1.0.1:5050";
    let closed = || Some(ConfiguredCluster { masters: vec![MASTER.to_owned()], is_closed: true });
    let open = || Some(ConfiguredCluster { masters: vec![MASTER.to_owned()], is_closed: false });
    let of_closed = client(&[MASTER], LONG).with_configured_cluster(closed);
    assert_eq!(of_closed.check_without_login(MASTER), Err(ConnectionError::NoLogin));
    // An impostor can name further members.
    assert_eq!(of_closed.check_without_login("0.1.0.2:31000"), Err(ConnectionError::NoLogin));
    assert_eq!(of_closed.check_without_login("127.0.0.1:5050"), Ok(()));
    assert_eq!(client(&[MASTER], LONG).with_configured_cluster(open).check_without_login(MASTER), Ok(()));
    let unknown = client(&["0.1.0.3:5050"], LONG).with_configured_cluster(open);
    assert_eq!(unknown.check_without_login("0.1.0.3:5050"), Err(ConnectionError::UnprovenServer));
}
