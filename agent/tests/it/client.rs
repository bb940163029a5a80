//! A minimal HTTP client that gives the tests access to chunks and headers.

use std::net::SocketAddr;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::test_cluster::TIMEOUT;

/// A connection to the agent.
pub(crate) struct Client(BufReader<TcpStream>);

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let header = self.headers.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
        header.map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub(crate) fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text());
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }
}

impl Client {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        Self(BufReader::new(TcpStream::connect(address).await.unwrap()))
    }

    pub(crate) async fn send(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) {
        let mut head =
            format!("{method} {path} HTTP/1.1\r\nHost: agent\r\nContent-Length: {}\r\n", body.len());
        for (name, value) in headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str("\r\n");
        self.0.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
    }

    /// Reads the status line and the headers of a response.
    pub(crate) async fn head(&mut self) -> Response {
        let status = self.line().await;
        let status = status.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap();
        let mut headers = Vec::new();
        loop {
            let line = self.line().await;
            let Some((name, value)) = line.split_once(": ") else { break };
            headers.push((name.to_owned(), value.to_owned()));
        }
        Response { status, headers, body: Vec::new() }
    }

    /// Reads a complete response.
    pub(crate) async fn response(&mut self) -> Response {
        let mut response = self.head().await;
        if response.header("transfer-encoding") == Some("chunked") {
            while let Some(chunk) = self.chunk().await {
                response.body.extend(chunk);
            }
        } else {
            let length = response.header("content-length").map_or(0, |length| length.parse().unwrap());
            response.body = self.bytes(length).await;
        }
        response
    }

    /// Reads the next chunk of a streaming response; `None` at its end.
    pub(crate) async fn chunk(&mut self) -> Option<Vec<u8>> {
        let length = usize::from_str_radix(&self.line().await, 16).unwrap();
        let chunk = self.bytes(length).await;
        assert_eq!(self.line().await, "");
        (length > 0).then_some(chunk)
    }

    /// Reads the next event of a JSON stream, which is one record in one chunk.
    pub(crate) async fn event(&mut self) -> Value {
        serde_json::from_slice(&self.record().await).unwrap()
    }

    /// Reads the next record of a stream, which is one chunk.
    pub(crate) async fn record(&mut self) -> Vec<u8> {
        let chunk = self.chunk().await.expect("the stream continues");
        let line = chunk.iter().position(|byte| *byte == b'\n').expect("the record has a length");
        let length: usize = String::from_utf8_lossy(&chunk[..line]).parse().unwrap();
        assert_eq!(chunk.len() - line - 1, length, "each record is one chunk");
        chunk[line + 1..].to_vec()
    }

    async fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let read = tokio::time::timeout(TIMEOUT, self.0.read_exact(&mut bytes)).await;
        read.expect("the agent responds in time").expect("the connection is open");
        bytes
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        let read = tokio::time::timeout(TIMEOUT, self.0.read_line(&mut line)).await;
        read.expect("the agent responds in time").expect("the connection is open");
        assert!(line.ends_with("\r\n"), "{line:?}");
        line.trim_end().to_owned()
    }
}

/// Checks that `/__processes__` lists an actor that has handled messages, and that accepts none from other nodes.
pub(crate) async fn assert_local_actor_has_worked(node: &libactor::Node, name: &str) {
    let mut client = Client::connect(node.address()).await;
    client.send("GET", "/__processes__", &[], b"").await;
    let all = client.response().await.json();
    let actor = all.as_array().unwrap().iter().find(|actor| actor["id"] == name);
    let actor = actor.unwrap_or_else(|| panic!("{name} is not among {all}"));
    assert!(actor["handled"].as_u64().unwrap() > 0, "{actor}");
    assert_eq!(actor["messages"], Value::Array(Vec::new()), "{actor}");
}
