//! Methods and headers. Values marked as recorded are responses of Mesos 1.12.

use crate::Format::{Json, Protobuf};
use crate::negotiate::{BodyFormat, Rejection, agent_request, agent_response, request, response};

fn rejection<T: std::fmt::Debug>(result: Result<T, Rejection>) -> (u16, String) {
    let rejection = result.unwrap_err();
    (rejection.status, rejection.text)
}

#[test]
fn methods_and_content_types_are_validated() {
    // Recorded.
    let get = request("GET", Some("application/json")).unwrap_err();
    assert_eq!(get.text, "405 Method Not Allowed. Expecting one of { 'POST' }, but received 'GET'.");
    assert_eq!((get.status, get.allow), (405, Some("POST")));
    assert_eq!(rejection(request("PUT", None)).0, 405);
    assert_eq!(rejection(request("POST", None)), (400, "Expecting 'Content-Type' to be present".into()));
    let unsupported =
        (415, "Expecting 'Content-Type' of application/json or application/x-protobuf".to_owned());
    for content_type in ["text/plain", "application/json; charset=utf-8", "application/recordio"] {
        assert_eq!(rejection(request("POST", Some(content_type))), unsupported);
    }
    assert_eq!(request("POST", Some("application/json")), Ok(Json));
    assert_eq!(request("POST", Some("application/x-protobuf")), Ok(Protobuf));
}

#[test]
fn the_accept_header_determines_the_format() {
    let unacceptable =
        (406, "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'".to_owned());
    // text/html is recorded. The others follow RFC 9110 as far as Mesos does, which treats all weights above zero alike.
    for accept in ["text/html", "", "foo", "application/json;q=0", "*/*;q=0", "application/*;q=0.0", "text/*"]
    {
        assert_eq!(rejection(response(Some(accept))), unacceptable, "{accept}");
    }
    for (accept, expected) in [
        (None, Json),
        (Some("*/*"), Json),
        (Some("application/*"), Json),
        (Some("application/json"), Json),
        (Some("Application/JSON ; q=0.1"), Json),
        (Some("application/x-protobuf"), Protobuf),
        (Some("application/x-protobuf, application/json;q=0.1"), Json),
        (Some("text/html, application/x-protobuf;q=0.9, application/json;q=0"), Protobuf),
        (Some("application/json;q=0, */*"), Protobuf),
        (Some("application/json;q=0, application/*;q=0.5"), Protobuf),
        (Some("text/html,application/xhtml+xml,*/*;q=0.8"), Json),
    ] {
        assert_eq!(response(accept), Ok(expected), "{accept:?}");
    }
}

#[test]
fn the_agents_operator_api_supports_streams() {
    const RECORDIO: &str = "application/recordio";
    // Recorded.
    for content_type in ["text/plain", "application/json; charset=utf-8"] {
        assert_eq!(
            rejection(agent_request("POST", Some(content_type), None)),
            (415, "Expecting 'Content-Type' of application/json or application/x-protobuf or application/recordio".into())
        );
    }
    assert_eq!(
        rejection(agent_request("POST", None, None)),
        (400, "Expecting 'Content-Type' to be present".into())
    );
    assert_eq!(
        rejection(agent_request("POST", Some(RECORDIO), None)),
        (400, "Expecting 'Message-Content-Type' to be set for streaming requests".into())
    );
    assert_eq!(
        rejection(agent_response(Some("text/html"), None)),
        (
            406,
            "Expecting 'Accept' to allow application/json or application/x-protobuf or application/recordio"
                .into()
        )
    );
    assert_eq!(agent_response(None, None), Ok(BodyFormat::Single(Json)));
    assert_eq!(agent_response(Some("*/*"), None), Ok(BodyFormat::Single(Json)));
    // Not recorded.
    assert_eq!(rejection(agent_request("GET", Some(RECORDIO), None)).0, 405);
    assert_eq!(rejection(agent_request("POST", Some(RECORDIO), Some("text/plain"))).0, 415);
    assert_eq!(rejection(agent_request("POST", Some("application/json"), Some("application/json"))).0, 415);
    assert_eq!(agent_request("POST", Some("application/json"), None), Ok(BodyFormat::Single(Json)));
    let stream_request = agent_request("POST", Some(RECORDIO), Some("application/x-protobuf"));
    assert_eq!(stream_request, Ok(BodyFormat::Stream(Protobuf)));
    assert_eq!(agent_response(Some(RECORDIO), None), Ok(BodyFormat::Stream(Json)));
    let response_format = agent_response(Some(RECORDIO), Some("application/x-protobuf")).unwrap();
    assert_eq!(response_format, BodyFormat::Stream(Protobuf));
    assert_eq!(
        (response_format.content_type(), response_format.message_content_type()),
        (RECORDIO, Some("application/x-protobuf"))
    );
    let of_mesos_go = Some("application/json, application/recordio");
    assert_eq!(agent_response(of_mesos_go, Some("application/json")), Ok(BodyFormat::Stream(Json)));
    assert_eq!(agent_response(of_mesos_go, None), Ok(BodyFormat::Single(Json)));
    assert_eq!(rejection(agent_response(Some(RECORDIO), Some("text/html"))).0, 406);
    assert_eq!(rejection(agent_response(Some("application/json"), Some("application/json"))).0, 406);
}
