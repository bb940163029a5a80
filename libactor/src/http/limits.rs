//! HTTP limits that a node can configure.

use std::time::Duration;

use super::{BrowserAccess, StreamLimits};
use crate::limits;

/// HTTP limits of a node. The defaults are those of [`limits`].
#[derive(Clone, Debug)]
pub struct HttpLimits {
    /// Maximum size of a request's head, in bytes; larger ones get status 431.
    pub head_bytes: usize,
    /// Maximum size of a request's body, in bytes, before and after decompression; larger ones get status
    /// 413.
    pub body_bytes: usize,
    /// Maximum total size of all request bodies in memory, in bytes; beyond it, requests get status 503.
    pub bodies_bytes: usize,
    /// Timeout for the head of a request, from the start of the connection or the end of the previous
    /// response.
    pub head_timeout: Duration,
    /// Timeout for the body of a request, from the end of its head; afterwards the request gets status 408.
    pub body_timeout: Duration,
    /// Close the connection if the client reads nothing for this long. After a stream was cut, close it after
    /// this time in any case.
    pub write_timeout: Duration,
    /// Number of unread bytes of a stream from which on the client must keep reading.
    pub stream_bytes: usize,
    /// Maximum number of concurrent HTTP connections; further ones get status 503.
    pub connections: usize,
    /// What pages in browsers can request.
    pub browsers: BrowserAccess,
    /// Paths that respond with status 403 to everyone, under each of their spellings.
    pub disabled_paths: Vec<String>,
}

impl HttpLimits {
    /// Returns the limits of a stream without a final record.
    pub fn stream(&self) -> StreamLimits {
        StreamLimits { bytes: self.stream_bytes, ..StreamLimits::default() }
    }
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self {
            head_bytes: limits::HTTP_HEAD_BYTES,
            body_bytes: limits::MAX_REQUEST_BYTES,
            bodies_bytes: limits::HTTP_BODIES_BYTES,
            head_timeout: limits::HTTP_HEAD_TIMEOUT,
            body_timeout: limits::HTTP_BODY_TIMEOUT,
            write_timeout: limits::HTTP_WRITE_TIMEOUT,
            stream_bytes: limits::HTTP_STREAM_BYTES,
            connections: limits::HTTP_CONNECTIONS,
            browsers: BrowserAccess::default(),
            disabled_paths: Vec::new(),
        }
    }
}
