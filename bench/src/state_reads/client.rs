//! HTTP client that discards the responses.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use libactor::Clock;

/// Size of the read buffer, in bytes.
const BUFFER: usize = 256 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) enum BenchRequest {
    Get(&'static str),
    /// Accepts a compressed response.
    Gzip(&'static str),
    /// GET_STATE of the operator API. Holds the accepted content type.
    Operator(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BenchResponse {
    /// Time from the request to the first byte of the response.
    pub(super) first_byte: Duration,
    /// Time from the request to the last byte of the response.
    pub(super) last_byte: Duration,
    /// Size of the body, in bytes.
    pub(super) size: usize,
}

pub(super) struct BenchConnection {
    stream: BufReader<TcpStream>,
    clock: Clock,
}

impl BenchConnection {
    pub(super) fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Self { stream: BufReader::with_capacity(BUFFER, stream), clock: Clock::real() })
    }

    pub(super) fn request(&mut self, request: BenchRequest) -> io::Result<BenchResponse> {
        const CALL: &str = r#"{"type":"GET_STATE"}"#;
        let head = match request {
            BenchRequest::Get(path) => format!("GET {path} HTTP/1.1\r\nHost: bench\r\n\r\n"),
            BenchRequest::Gzip(path) => {
                format!("GET {path} HTTP/1.1\r\nHost: bench\r\nAccept-Encoding: gzip\r\n\r\n")
            }
            BenchRequest::Operator(accept) => format!(
                "POST /api/v1 HTTP/1.1\r\nHost: bench\r\nContent-Type: application/json\r\nAccept: {accept}\r\n\
                 Content-Length: {}\r\n\r\n{CALL}",
                CALL.len()
            ),
        };
        let start = self.clock.now();
        self.stream.get_mut().write_all(head.as_bytes())?;
        self.stream.fill_buf()?;
        let first_byte = self.clock.now().since(start);
        let size = match self.read_head()? {
            Some(length) => self.skip(length)?,
            None => self.skip_chunks()?,
        };
        Ok(BenchResponse { first_byte, last_byte: self.clock.now().since(start), size })
    }

    /// Opens the stream of the web interface, and returns it when each query has a result.
    pub(super) fn watch(mut self, queries: &[serde_json::Value]) -> io::Result<TcpStream> {
        let escaped: String =
            serde_json::to_vec(queries)?.iter().map(|byte| format!("%{byte:02x}")).collect();
        let head = format!("GET /ui/api/watch?queries={escaped} HTTP/1.1\r\nHost: bench\r\n\r\n");
        self.stream.get_mut().write_all(head.as_bytes())?;
        self.read_head()?;
        let mut missing: Vec<_> = queries.iter().map(ToString::to_string).collect();
        while !missing.is_empty() {
            let line = self.read_line()?;
            if line.contains(r#""value":{"error""#) {
                return Err(io::Error::new(ErrorKind::InvalidData, line));
            }
            missing.retain(|query| !line.contains(query));
        }
        Ok(self.stream.into_inner())
    }

    /// Reads the headers and returns the length of the body, or `None` if it is chunked.
    fn read_head(&mut self) -> io::Result<Option<usize>> {
        let status = self.read_line()?;
        if !status.contains(" 200 ") {
            return Err(io::Error::new(ErrorKind::InvalidData, status));
        }
        let mut length = None;
        loop {
            let line = self.read_line()?.to_ascii_lowercase();
            if line.is_empty() {
                return Ok(length);
            }
            if let Some(value) = line.strip_prefix("content-length: ") {
                length = value.parse().ok();
            }
        }
    }

    fn skip_chunks(&mut self) -> io::Result<usize> {
        let mut bytes = 0;
        loop {
            let line = self.read_line()?;
            let length = usize::from_str_radix(&line, 16).map_err(|_| {
                io::Error::new(ErrorKind::InvalidData, format!("'{line}' is not the length of a chunk"))
            })?;
            bytes += self.skip(length)?;
            self.read_line()?;
            if length == 0 {
                return Ok(bytes);
            }
        }
    }

    fn skip(&mut self, length: usize) -> io::Result<usize> {
        let mut remaining = length;
        while remaining > 0 {
            let available = self.stream.fill_buf()?.len().min(remaining);
            if available == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            self.stream.consume(available);
            remaining -= available;
        }
        Ok(length)
    }

    fn read_line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        if self.stream.by_ref().take(64 << 10).read_line(&mut line)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(line.trim_end().to_owned())
    }
}
