//! Determines the formats of a request and its response. Source of the messages: responses of Mesos 1.12.
//!
//! Mesos validates a request in this order:
//! 1. the method ([`request`]: 405) and `Content-Type` ([`request`]: 400 if it is missing, 415);
//! 2. only on the agent's operator API: `Message-Content-Type`, `Accept` and `Message-Accept` ([`agent_request`] and
//!    [`agent_response`]: 400, 406, 415);
//! 3. the body ([`super::decode`]: 400) and the fields that the call requires (400);
//! 4. `Accept` ([`response`]: 406): for all calls of the master's operator API, but in the scheduler and executor
//!    APIs only for SUBSCRIBE, the only call whose response has a body.

use super::Format;

/// A response that rejects a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    /// The status code of the response.
    pub status: u16,
    /// The body of the response, as plain text.
    pub text: String,
    /// The `Allow` header of the response.
    pub allow: Option<&'static str>,
}

impl Rejection {
    fn new(status: u16, text: impl Into<String>) -> Rejection {
        Rejection { status, text: text.into(), allow: None }
    }
}

/// The form of a request or response body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyFormat {
    /// A single message.
    Single(Format),
    /// A stream of records, each of which is a message.
    Stream(Format),
}

impl BodyFormat {
    /// Returns the format of the messages.
    pub fn format(self) -> Format {
        match self {
            BodyFormat::Single(format) | BodyFormat::Stream(format) => format,
        }
    }

    /// Returns the `Content-Type` header.
    pub fn content_type(self) -> &'static str {
        match self {
            BodyFormat::Single(format) => format.content_type(),
            BodyFormat::Stream(_) => RECORDIO,
        }
    }

    /// Returns the `Message-Content-Type` header, which only streams have.
    pub fn message_content_type(self) -> Option<&'static str> {
        match self {
            BodyFormat::Single(_) => None,
            BodyFormat::Stream(format) => Some(format.content_type()),
        }
    }
}

/// The media type for streams on the agent's operator API.
pub const RECORDIO: &str = "application/recordio";

const JSON: &str = Format::Json.content_type();
const PROTOBUF: &str = Format::Protobuf.content_type();

/// Validates the method, which must be POST.
///
/// # Errors
/// 405 for all other methods.
pub fn method(method: &str) -> Result<(), Rejection> {
    if method == "POST" {
        return Ok(());
    }
    let text = format!("405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{method}'.");
    Err(Rejection { allow: Some("POST"), ..Rejection::new(405, text) })
}

/// Validates the method and the `Content-Type` of a request, and returns the format of its body.
///
/// # Errors
/// 405; 400 without a `Content-Type`; 415 for an unsupported one, also with parameters.
pub fn request(method_: &str, content_type: Option<&str>) -> Result<Format, Rejection> {
    method(method_)?;
    let content_type = present(content_type)?;
    format(content_type)
        .ok_or_else(|| Rejection::new(415, format!("Expecting 'Content-Type' of {JSON} or {PROTOBUF}")))
}

/// Returns the format of the response for an `Accept` header. Several headers are joined by commas. JSON is
/// preferred.
///
/// # Errors
/// 406 if neither format is accepted.
pub fn response(accept: Option<&str>) -> Result<Format, Rejection> {
    accepted(accept)
        .ok_or_else(|| Rejection::new(406, format!("Expecting 'Accept' to allow '{PROTOBUF}' or '{JSON}'")))
}

/// Validates a request of the agent's operator API, which also accepts streams.
///
/// # Errors
/// 405; 400 without a `Content-Type`, or without a `Message-Content-Type` for a stream; 415.
pub fn agent_request(
    method_: &str,
    content_type: Option<&str>,
    message_content_type: Option<&str>,
) -> Result<BodyFormat, Rejection> {
    method(method_)?;
    let content_type = present(content_type)?;
    if content_type == RECORDIO {
        let inner = message_content_type.ok_or_else(|| {
            Rejection::new(400, "Expecting 'Message-Content-Type' to be set for streaming requests")
        })?;
        let wrong =
            || Rejection::new(415, format!("Expecting 'Message-Content-Type' of {JSON} or {PROTOBUF}"));
        return format(inner).map(BodyFormat::Stream).ok_or_else(wrong);
    }
    let format = format(content_type).ok_or_else(|| {
        Rejection::new(415, format!("Expecting 'Content-Type' of {JSON} or {PROTOBUF} or {RECORDIO}"))
    })?;
    if message_content_type.is_some() {
        return Err(Rejection::new(
            415,
            "Expecting 'Message-Content-Type' to be not set for non-streaming requests",
        ));
    }
    Ok(BodyFormat::Single(format))
}

/// Returns the format of the response on the agent's operator API, which may be a stream.
///
/// # Errors
/// 406 if no format is accepted.
pub fn agent_response(accept: Option<&str>, message_accept: Option<&str>) -> Result<BodyFormat, Rejection> {
    // mesos-go names its codec and then the stream, in two lines. Mesos reads only the last one.
    let names_stream =
        accept.is_some_and(|accept| accept.split(',').any(|item| weight_if(item, RECORDIO) == Some(true)));
    let wants_stream = names_stream && message_accept.is_some();
    if let Some(format) = accepted(accept).filter(|_| !wants_stream) {
        return match message_accept {
            None => Ok(BodyFormat::Single(format)),
            Some(_) => Err(Rejection::new(
                406,
                "Expecting 'Message-Accept' to be not set for non-streaming responses",
            )),
        };
    }
    if !accepts(accept, RECORDIO) {
        return Err(Rejection::new(
            406,
            format!("Expecting 'Accept' to allow {JSON} or {PROTOBUF} or {RECORDIO}"),
        ));
    }
    accepted(message_accept).map(BodyFormat::Stream).ok_or_else(|| {
        Rejection::new(406, format!("Expecting 'Message-Accept' to allow {JSON} or {PROTOBUF}"))
    })
}

fn present(content_type: Option<&str>) -> Result<&str, Rejection> {
    content_type.ok_or_else(|| Rejection::new(400, "Expecting 'Content-Type' to be present"))
}

fn format(content_type: &str) -> Option<Format> {
    [Format::Json, Format::Protobuf].into_iter().find(|format| format.content_type() == content_type)
}

fn accepted(accept: Option<&str>) -> Option<Format> {
    [Format::Json, Format::Protobuf].into_iter().find(|format| accepts(accept, format.content_type()))
}

/// Whether an `Accept` header accepts a media type. The header may have wildcards and weights, such as `text/*;q=0.5,
/// */*;q=0`; its most specific match decides. Without a header, everything is accepted.
fn accepts(accept: Option<&str>, media_type: &str) -> bool {
    let Some(accept) = accept else { return true };
    let all_of_kind = media_type.split_once('/').map(|(kind, _)| format!("{kind}/*")).unwrap_or_default();
    [media_type, &all_of_kind, "*/*"]
        .into_iter()
        .find_map(|range| accept.split(',').find_map(|item| weight_if(item, range)))
        .unwrap_or(false)
}

/// Returns whether an item of the header has a weight above zero, or `None` if it is for another range.
fn weight_if(item: &str, range: &str) -> Option<bool> {
    let mut parts = item.split(';').map(str::trim);
    if !parts.next()?.eq_ignore_ascii_case(range) {
        return None;
    }
    let mut weights = parts.filter_map(|part| part.split_once('=')).filter(|(name, _)| name.trim() == "q");
    match (weights.next(), weights.next()) {
        (Some((_, weight)), None) => Some(weight.trim().parse::<f64>().is_ok_and(|weight| weight > 0.0)),
        _ => Some(true),
    }
}
