//! Validation of request heads, before the HTTP server reads them, so that errors get a helpful response.
//!
//! hyper itself would answer a malformed request with an empty response.

use hyper::{StatusCode, Uri};

use super::HttpResponse;
use crate::Pid;
use crate::limits::{HTTP_HEAD_FIELDS, HTTP_URI_BYTES};

/// How the length of a request is determined.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// Number of bytes that follow the head.
    Length(u64),
    /// The body uses chunked encoding.
    Chunks,
}

/// Reason for rejecting a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RequestError {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
}

impl RequestError {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    pub(crate) fn bad(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn large(limit: usize) -> Self {
        let text = format!("The request head is longer than {limit} bytes: send fewer or shorter headers");
        Self::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, text)
    }

    pub(crate) fn truncated() -> Self {
        Self::bad("The request ends before its head is complete: an empty line must follow the headers")
    }

    pub(crate) fn slow() -> Self {
        Self::new(StatusCode::REQUEST_TIMEOUT, "The request head did not arrive in time")
    }

    /// Returns the whole response, after which the connection is closed.
    pub(crate) fn response(&self) -> String {
        let Self { status, text } = self;
        let length = text.len();
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {length}\r\n\
             Connection: close\r\n\r\n{text}"
        )
    }
}

impl From<RequestError> for HttpResponse {
    fn from(RequestError { status, text }: RequestError) -> Self {
        HttpResponse::text(status, text)
    }
}

/// Returns the end of the empty line that terminates a head. The first `searched` bytes have been searched
/// before.
pub(crate) fn end_of_head(bytes: &[u8], searched: usize) -> Option<usize> {
    // The searched bytes may end with the line break before the empty line.
    let from = searched.saturating_sub(2);
    bytes[from..].iter().enumerate().filter(|(_, byte)| **byte == b'\n').find_map(|(at, _)| {
        match &bytes[from + at + 1..] {
            [b'\n', ..] => Some(from + at + 2),
            [b'\r', b'\n', ..] => Some(from + at + 3),
            _ => None,
        }
    })
}

/// Validates a complete head.
pub(crate) fn validate(head: &[u8]) -> Result<Framing, RequestError> {
    let mut fields = [httparse::EMPTY_HEADER; HTTP_HEAD_FIELDS];
    let mut request = httparse::Request::new(&mut fields);
    match request.parse(head) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) => return Err(RequestError::truncated()),
        Err(httparse::Error::TooManyHeaders) => {
            let text = format!("The request has more than {HTTP_HEAD_FIELDS} headers: send fewer");
            return Err(RequestError::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, text));
        }
        Err(httparse::Error::Version) if has_version(head) => {
            let text = "Unsupported HTTP version: use HTTP/1.1";
            return Err(RequestError::new(StatusCode::HTTP_VERSION_NOT_SUPPORTED, text));
        }
        Err(httparse::Error::HeaderName | httparse::Error::HeaderValue) => {
            return Err(RequestError::bad("Invalid header: expecting 'Name: value' in printable characters"));
        }
        Err(_) => {
            return Err(RequestError::bad("Invalid request line: expecting 'METHOD /path HTTP/1.1'"));
        }
    }
    let path = request.path.unwrap_or_default();
    if path.len() > HTTP_URI_BYTES {
        let text =
            format!("Path and query are longer than {HTTP_URI_BYTES} bytes: send the parameters in the body");
        return Err(RequestError::new(StatusCode::URI_TOO_LONG, text));
    }
    if path.parse::<Uri>().is_err() {
        return Err(RequestError::bad("Invalid path: expecting '/path?name=value', percent-encoded"));
    }
    framing(request.headers, request.version)
}

/// The head of a libprocess message.
pub(super) struct MessageHead {
    pub(super) from: Pid,
    pub(super) to: String,
    pub(super) name: String,
    pub(super) framing: Framing,
    pub(super) keeps_alive: bool,
}

/// Headers of browsers and proxies. These speak for others, so that the owner of their socket proves nothing.
const RELAY_HEADERS: [&str; 5] = ["origin", "forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// Reads the head of a libprocess message at the start of the bytes. Returns `None` for all other requests, and incomplete heads.
pub(super) fn libprocess_message(bytes: &[u8]) -> Option<MessageHead> {
    if !bytes.starts_with(b"POST ") {
        return None;
    }
    let mut fields = [httparse::EMPTY_HEADER; HTTP_HEAD_FIELDS];
    let mut request = httparse::Request::new(&mut fields);
    request.parse(bytes).ok().filter(httparse::Status::is_complete)?;
    let find = |name: &str| request.headers.iter().find(|header| header.name.eq_ignore_ascii_case(name));
    let text = |name: &str| std::str::from_utf8(find(name)?.value).ok();
    let from = text("libprocess-from").or_else(|| text("user-agent")?.strip_prefix("libprocess/"))?;
    if RELAY_HEADERS.iter().any(|name| find(name).is_some()) {
        return None;
    }
    let [to, name] = super::path::segments(request.path?).ok()?.try_into().ok()?;
    let lines = request.headers.iter().filter(|header| header.name.eq_ignore_ascii_case("connection"));
    let mut options =
        lines.filter_map(|line| std::str::from_utf8(line.value).ok()).flat_map(super::lists::items);
    let keeps_alive = match find("connection") {
        Some(_) => !options.any(|option| option.eq_ignore_ascii_case("close")),
        None => request.version == Some(1),
    };
    let framing = framing(request.headers, request.version).ok()?;
    Some(MessageHead { from: Pid::parse_libprocess(from)?, to, name, framing, keeps_alive })
}

/// Reads the line before a chunk. Returns its length and that of the chunk, or `None` if the line is incomplete.
pub(super) fn chunk_size(bytes: &[u8]) -> Result<Option<(usize, u64)>, RequestError> {
    match httparse::parse_chunk_size(bytes) {
        Ok(httparse::Status::Complete(lengths)) => Ok(Some(lengths)),
        Ok(httparse::Status::Partial) if bytes.len() < 256 => Ok(None),
        _ => Err(RequestError::bad("Invalid chunk: expecting its length in hexadecimal digits")),
    }
}

/// Whether the request line has three words, the last of which is a version.
fn has_version(head: &[u8]) -> bool {
    let line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let mut words = line.trim_ascii().split(|byte| *byte == b' ');
    words.nth(2).is_some_and(|word| word.starts_with(b"HTTP/")) && words.next().is_none()
}

fn framing(headers: &[httparse::Header<'_>], version: Option<u8>) -> Result<Framing, RequestError> {
    let values = |name: &'static str| {
        headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name)).map(|header| header.value)
    };
    let mut length = None;
    for value in values("content-length") {
        let digits =
            std::str::from_utf8(value).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        let Some(number) = digits.and_then(|digits| digits.parse::<u64>().ok()) else {
            return Err(RequestError::bad(
                "Invalid 'Content-Length': expecting the length of the body in bytes",
            ));
        };
        if length.is_some_and(|length| length != number) {
            return Err(RequestError::bad(
                "The request has two different 'Content-Length' headers: send one",
            ));
        }
        length = Some(number);
    }
    let mut encodings = values("transfer-encoding");
    match (encodings.next(), encodings.next()) {
        (None, _) => Ok(Framing::Length(length.unwrap_or(0))),
        (Some(_), _) if length.is_some() || version != Some(1) => Err(RequestError::bad(
            "'Transfer-Encoding' is not allowed together with 'Content-Length' or in HTTP/1.0: send one of the two headers, and use HTTP/1.1",
        )),
        (Some(value), None) if value.eq_ignore_ascii_case(b"chunked") => Ok(Framing::Chunks),
        _ => {
            let text = "Unsupported 'Transfer-Encoding': expecting 'chunked'";
            Err(RequestError::new(StatusCode::NOT_IMPLEMENTED, text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_ends_with_an_empty_line() {
        for (text, end) in [("a\r\n\r\nrest", 5), ("a\n\nrest", 3), ("a\n\r\nrest", 4), ("a\r\n\nrest", 4)] {
            for searched in 0..=end {
                let before = end_of_head(&text.as_bytes()[..searched], 0);
                assert_eq!(before.is_some(), searched == end, "{text:?}");
                assert_eq!(
                    end_of_head(text.as_bytes(), searched.min(end - 1)),
                    Some(end),
                    "{text:?} {searched}"
                );
            }
        }
        assert_eq!(end_of_head(b"GET / HTTP/1.1\r\nhost: a\r\n", 0), None);
    }

    #[test]
    fn invalid_heads_get_helpful_errors() {
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(HTTP_HEAD_FIELDS + 1));
        let long = format!("GET /{} HTTP/1.1\r\n\r\n", "a".repeat(HTTP_URI_BYTES));
        let cases: &[(&str, u16)] = &[
            ("BLAH\r\n\r\n", 400),
            ("GET\r\n\r\n", 400),
            ("GET / HTTP/2.0\r\n\r\n", 505),
            ("GET /a b HTTP/1.1\r\n\r\n", 400),
            ("GET / HTTQ/1.1\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nno colon\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nContent-Length: abc\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nContent-Length : 1\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nContent-Length: 99999999999999999999\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n", 400),
            ("GET / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n", 400),
            ("GET / HTTP/1.1\r\nTransfer-Encoding: gzip, chunked\r\n\r\n", 501),
            ("GET http://[/ HTTP/1.1\r\n\r\n", 400),
            (&many, 431),
            (&long, 414),
        ];
        for (head, status) in cases {
            let rejection = validate(head.as_bytes()).unwrap_err();
            assert_eq!(rejection.status, *status, "{head}");
            assert!(rejection.response().contains("\r\n\r\n") && rejection.text.len() > 20);
        }
    }

    #[test]
    fn head_determines_the_length_of_a_request() {
        let cases = [
            ("GET / HTTP/1.1\r\n\r\n", Framing::Length(0)),
            ("GET http://host:1/a?b HTTP/1.0\r\n\r\n", Framing::Length(0)),
            ("POST / HTTP/1.1\r\nCONTENT-LENGTH: 12\r\nContent-Length: 12\r\n\r\n", Framing::Length(12)),
            ("POST / HTTP/1.1\r\nTransfer-Encoding: Chunked\r\n\r\n", Framing::Chunks),
        ];
        for (head, framing) in cases {
            assert_eq!(validate(head.as_bytes()), Ok(framing), "{head}");
        }
    }
}
