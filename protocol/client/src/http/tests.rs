use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::thread::{self, JoinHandle};

use super::*;
use crate::fake::read_request;

/// Timeout for servers that answer at once.
const LONG: Duration = Duration::from_secs(60);

/// Accepts one connection and sends these bytes, whatever the request is. The thread returns the request.
fn server(response: impl Into<Vec<u8>>) -> (SocketAddr, JoinHandle<String>) {
    let response = response.into();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let thread = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let request = read_request(&mut stream).unwrap();
        // The client may close the connection before it has read everything.
        stream.write_all(&response).ok();
        request
    });
    (address, thread)
}

fn send(address: &str, request: &Request) -> Result<Response, ConnectionError> {
    ServerConnection::without_login(address).exchange(request)
}

fn get(address: SocketAddr, timeout: Duration) -> Result<Response, ConnectionError> {
    send(&address.to_string(), &Request::get("/state-summary").with_timeout(timeout))
}

#[test]
fn parameters_are_encoded_and_absent_ones_omitted() {
    let query = api::tasks::TaskQuery { name: Some("a&b c".into()), ..Default::default() };
    let request = Request::get("/x").with_query(&query).with_query(&api::Empty {}).with_query(&[("y", 1)]);
    assert_eq!(request.target, "/x?name=a%26b+c&all=false&y=1");
}

#[test]
fn responses_are_parsed() {
    let response = |status, body: &str| {
        Ok(Response { status: StatusCode::from_u16(status).unwrap(), body: body.into() })
    };
    for (bytes, expected) in [
        ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", response(200, "{}")),
        (
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2;x\r\nde\r\n0\r\n\r\n",
            response(200, "abcde"),
        ),
        (
            "HTTP/1.1 307 Temporary Redirect\r\nLocation: //10.0.0.2:5050/api/v1\r\nContent-Length: 0\r\n\r\n",
            response(307, ""),
        ),
        ("HTTP/1.0 503 x\r\nA: b\r\n\r\nwhy", response(503, "why")),
        // Incomplete responses, and other protocols.
        ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}", Err(ConnectionError::NotHttp)),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab", Err(ConnectionError::NotHttp)),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", Err(ConnectionError::NotHttp)),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n", Err(ConnectionError::NotHttp)),
        ("SSH-2.0-OpenSSH\r\n\r\n", Err(ConnectionError::NotHttp)),
        ("", Err(ConnectionError::NotHttp)),
    ] {
        let (address, thread) = server(bytes);
        assert_eq!(get(address, LONG), expected, "{bytes}");
        thread.join().unwrap();
    }
    let (address, thread) = server(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n\xff\xfe");
    let binary = get(address, LONG).unwrap();
    assert!(matches!(binary.json::<api::Empty>(), Err(ClientError::InvalidResponse(_))));
    thread.join().unwrap();
}

#[test]
fn requests_have_the_headers_that_masters_need() {
    let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
    let (address, thread) = server(ok);
    get(address, LONG).unwrap();
    let request = thread.join().unwrap().to_ascii_lowercase();
    assert!(request.starts_with("get /state-summary http/1.1\r\n"), "{request}");
    let host = format!("host: {address}");
    for header in [host.as_str(), "accept: application/json"] {
        assert!(request.lines().any(|line| line == header), "{header} in {request}");
    }
    let (address, thread) = server(ok);
    let call = r#"{"type":"GET_AGENTS"}"#;
    let post = Request::post("/api/v1", &serde_json::json!({ "type": "GET_AGENTS" }));
    assert_eq!(send(&address.to_string(), &post).unwrap().body, b"{}");
    let request = thread.join().unwrap();
    assert!(request.starts_with("POST /api/v1 HTTP/1.1\r\n") && request.ends_with(call), "{request}");
    let request = request.to_ascii_lowercase();
    for header in ["accept: application/json", "content-type: application/json", "content-length: 21"] {
        assert!(request.lines().any(|line| line == header), "{header} in {request}");
    }
}

#[test]
fn oversized_bodies_are_rejected() {
    for (body, accepted) in [("123456789", true), ("1234567890", true), ("12345678901", false)] {
        let (address, thread) = server(format!("HTTP/1.0 200 OK\r\n\r\n{body}"));
        let response = ureq::get(format!("http://{address}/")).call().unwrap();
        let read = Response::read(response, 10);
        assert_eq!(read.is_ok(), accepted, "{read:?}");
        thread.join().unwrap();
    }
}

#[test]
fn errors_distinguish_closed_ports_timeouts_and_unknown_hosts() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    // The kernel accepts the connection, and nothing answers.
    let timeout = Duration::from_millis(50);
    let late = get(address, timeout).unwrap_err();
    assert_eq!(
        (late.to_string().as_str(), &late),
        ("no response within 0.05 s", &ConnectionError::Timeout(timeout))
    );
    let rejected = send("127.0.0.1:1", &Request::get("/")).unwrap_err().to_string();
    assert!(rejected.contains("refused"), "{rejected}");
    for address in ["no host:5050", "host..invalid:5050"] {
        let error = send(address, &Request::get("/")).unwrap_err();
        assert!(matches!(error, ConnectionError::Disconnected(_)), "{address}: {error}");
    }
}
