use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread::{self, JoinHandle};

use super::*;

/// Timeout for servers that answer at once.
const LONG: Duration = Duration::from_secs(60);

/// Accepts one connection and sends these bytes, whatever the request is. The thread returns the request.
fn server(response: impl Into<Vec<u8>>) -> (SocketAddr, JoinHandle<String>) {
    let response = response.into();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let thread = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let (mut request, mut buffer) = (String::new(), [0; 4096]);
        while !(request.contains("\r\n\r\n") && (request.starts_with("GET") || request.ends_with('}'))) {
            let length = stream.read(&mut buffer).unwrap();
            assert!(length > 0, "{request}");
            request.push_str(std::str::from_utf8(&buffer[..length]).unwrap());
        }
        // The client may close the connection before it has read everything.
        stream.write_all(&response).ok();
        request
    });
    (address, thread)
}

fn wait<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

fn get(address: SocketAddr, timeout: Duration) -> Result<Response, HttpError> {
    wait(send(&address.to_string(), &Request::Get("/state-summary"), timeout))
}

#[test]
fn responses_are_parsed() {
    let response = |status, body: &str| Ok(Response { status, body: body.into() });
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
        ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{}", Err(HttpError::NotHttp)),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nab", Err(HttpError::NotHttp)),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", Err(HttpError::NotHttp)),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n", Err(HttpError::NotHttp)),
        ("SSH-2.0-OpenSSH\r\n\r\n", Err(HttpError::NotHttp)),
        ("", Err(HttpError::NotHttp)),
    ] {
        let (address, thread) = server(bytes);
        assert_eq!(get(address, LONG), expected, "{bytes}");
        thread.join().unwrap();
    }
    let (address, thread) = server(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n\xff\xfe");
    assert_eq!(get(address, LONG), Err(HttpError::NotHttp));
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
    for header in [host.as_str(), "accept: application/json", "connection: close"] {
        assert!(request.lines().any(|line| line == header), "{header} in {request}");
    }
    let (address, thread) = server(ok);
    let call = r#"{"type":"GET_AGENTS"}"#;
    let post = Request::Post { path: "/api/v1", body: call.to_owned() };
    assert_eq!(wait(send(&address.to_string(), &post, LONG)).unwrap().body, "{}");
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
        let read = read(response, 11);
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
        ("no response within 0.05 s", &HttpError::Timeout(timeout))
    );
    drop(listener);
    let rejected = get(address, LONG).unwrap_err().to_string();
    assert!(rejected.contains("refused"), "{rejected}");
    for address in ["no host:5050", "host.invalid:5050"] {
        let error = wait(send(address, &Request::Get("/"), LONG)).unwrap_err();
        assert!(matches!(error, HttpError::Disconnected(_)), "{address}: {error}");
    }
}
