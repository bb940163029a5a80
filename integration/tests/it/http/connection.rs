//! HTTP requests and responses at the level of bytes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

/// Maximum duration of any step on a loaded machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Connection {
    stream: BufReader<TcpStream>,
}

#[derive(Debug)]
pub(crate) struct RawResponse {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl RawResponse {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }
}

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).expect("the node must listen");
        stream.set_read_timeout(Some(TIMEOUT)).expect("the timeout must be valid");
        stream.set_nodelay(true).expect("TCP_NODELAY must be supported");
        Self { stream: BufReader::new(stream) }
    }

    /// Opens a connection, or returns `None` if no process listens at this address.
    pub(crate) fn try_open(address: SocketAddr) -> Option<Self> {
        let stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(TIMEOUT)).ok()?;
        Some(Self { stream: BufReader::new(stream) })
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        // A peer that rejects a request may close the connection before it has read everything. Its response
        // can still be read.
        let _ = self.stream.get_mut().write_all(bytes);
    }

    /// Sends a request and returns the response.
    pub(crate) fn request(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> RawResponse {
        let mut head =
            format!("{method} {path} HTTP/1.1\r\nHost: test\r\nContent-Length: {}\r\n", body.len());
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        self.send(&[head.as_bytes(), b"\r\n", body].concat());
        self.response(method == "HEAD").expect("the node must respond")
    }

    /// Reads a response. Returns `None` if the peer has closed the connection instead.
    pub(crate) fn response(&mut self, without_body: bool) -> Option<RawResponse> {
        let (status, headers) = self.head()?;
        if status == 100 {
            return self.response(without_body);
        }
        let mut response = RawResponse { status, headers, body: Vec::new() };
        if without_body {
            return Some(response);
        }
        if let Some(length) = response.header("content-length") {
            response.body = vec![0; length.parse().expect("the length must be a number")];
            self.stream.read_exact(&mut response.body).expect("the body must be complete");
        } else if response.header("transfer-encoding") == Some("chunked") {
            while let Some(chunk) = self.chunk() {
                response.body.extend(chunk);
            }
        } else {
            self.stream.read_to_end(&mut response.body).expect("the body must end with the connection");
        }
        Some(response)
    }

    /// Reads the status and headers of a response.
    pub(crate) fn head(&mut self) -> Option<(u16, Vec<(String, String)>)> {
        let line = self.read_line()?;
        let status = line.split(' ').nth(1).and_then(|code| code.parse().ok());
        let status = status.unwrap_or_else(|| panic!("'{line}' is not a status line"));
        let mut headers = Vec::new();
        loop {
            let line = self.read_line().expect("the headers must be complete");
            match line.split_once(": ") {
                Some((name, value)) => headers.push((name.to_owned(), value.to_owned())),
                None => return Some((status, headers)),
            }
        }
    }

    /// Reads a chunk of a body. Returns `None` after the last one.
    pub(crate) fn chunk(&mut self) -> Option<Vec<u8>> {
        let line = self.read_line().expect("a chunked body must end with an empty chunk");
        let length =
            usize::from_str_radix(&line, 16).unwrap_or_else(|_| panic!("'{line}' is not a chunk length"));
        let mut chunk = vec![0; length + 2];
        self.stream.read_exact(&mut chunk).expect("a chunk must be complete");
        assert_eq!(&chunk[length..], b"\r\n", "a chunk must end with a line break");
        chunk.truncate(length);
        (length > 0).then_some(chunk)
    }

    /// Whether the connection is still open and silent after this time. Call this only if no more data is expected.
    pub(crate) fn stays_open(&mut self, duration: Duration) -> bool {
        self.stream.get_mut().set_read_timeout(Some(duration)).expect("the timeout must be valid");
        // Unlike `fill_buf`, this continues after a signal.
        let read = self.stream.read_exact(&mut [0]);
        self.stream.get_mut().set_read_timeout(Some(TIMEOUT)).expect("the timeout must be valid");
        read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    }

    pub(crate) fn try_clone(&self) -> TcpStream {
        self.stream.get_ref().try_clone().expect("cloning a socket must succeed")
    }

    pub(crate) fn read_exact(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes).expect("the body must be complete");
        bytes
    }

    pub(crate) fn disable_timeout(&mut self) {
        self.stream.get_ref().set_read_timeout(None).expect("disabling the timeout must succeed");
    }

    /// Works like [`Connection::chunk`], but the connection may end at any time.
    pub(crate) fn try_chunk(&mut self) -> Option<Vec<u8>> {
        let mut line = String::new();
        if self.stream.read_line(&mut line).ok()? == 0 {
            return None;
        }
        let length = usize::from_str_radix(line.trim_end(), 16).ok()?;
        let mut chunk = vec![0; length + 2];
        self.stream.read_exact(&mut chunk).ok()?;
        chunk.truncate(length);
        (length > 0).then_some(chunk)
    }

    /// Reads the status and headers of a response, and returns the status. Returns `None` if the connection
    /// has ended.
    pub(crate) fn try_status(&mut self) -> Option<u16> {
        let mut status = None;
        loop {
            let mut line = String::new();
            if self.stream.read_line(&mut line).ok()? == 0 {
                return None;
            }
            match line.trim_end() {
                "" => return status,
                line => status = status.or_else(|| line.split(' ').nth(1)?.parse().ok()),
            }
        }
    }

    /// Reads until the connection ends.
    pub(crate) fn read_to_end(&mut self) -> String {
        let mut bytes = Vec::new();
        // If the connection is reset, return what has arrived before.
        let _ = self.stream.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn read_line(&mut self) -> Option<String> {
        let mut line = String::new();
        match self.stream.read_line(&mut line) {
            Ok(0) => None,
            Ok(_) => Some(line.trim_end().to_owned()),
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => None,
            Err(error) => panic!("cannot read from the node: {error}"),
        }
    }
}
