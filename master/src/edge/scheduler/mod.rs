//! The scheduler API, `POST /api/v1/scheduler`. Decodes a call, sends it to the machine, and returns the machine's
//! response. The order of the checks is that of Mesos.
//!
//! | module | content |
//! |---|---|
//! | [`streams`] | the event streams of subscribed schedulers |
//! | [`hooks`] | plug-ins for launched tasks and removed agents |
//! | [`rate_limits`] | delays the calls of drivers |
//! | [`explain`] | answers why there are no offers |

pub(super) mod cluster;
pub(super) mod explain;
pub(crate) mod hooks;
mod launch_review;
pub(crate) mod rate_limits;
pub(crate) mod streams;

use std::sync::Arc;

use libactor::http::{HttpRequest, HttpResponse, StatusCode};
use protocol::FrameworkId;
use protocol::messages::{Call, Event, SchedulerCall};
use protocol::wire::convert::{self, CallError, EventContext};
use protocol::wire::negotiate::Rejection;
use protocol::wire::v1::scheduler::call::Type;
use protocol::wire::{self, DecodeError, Format, negotiate, v1};

use crate::core::{Input, Response};
use crate::edge::responses::{self, bad_request, not_implemented, reject, unavailable};
use crate::edge::subject::subject;
use crate::edge::{Api, LARGE_BODIES};
use streams::NewSchedulerStream;

/// Path of the scheduler API.
pub(crate) const PATH: &str = "/api/v1/scheduler";

/// Header that identifies a stream.
const STREAM_ID: &str = "mesos-stream-id";

/// Handles a request.
pub(crate) async fn respond(api: Arc<Api>, request: HttpRequest) -> HttpResponse {
    let format = match negotiate::request(request.method.as_str(), request.header("content-type")) {
        Ok(format) => format,
        Err(rejection) => return reject(rejection),
    };
    let body = request.body.clone();
    let read = move || {
        let call = wire::decode::<v1::scheduler::Call>(format, &body)?;
        Ok::<_, DecodeError>((call.r#type(), convert::scheduler_call(call)))
    };
    let (kind, call) =
        match LARGE_BODIES.read_for(request.identity.principal(), request.body.len(), read).await {
            Some(Ok(read)) => read,
            Some(Err(error)) => return bad_request(error.to_string()),
            None => return unavailable(),
        };
    match call {
        Ok((framework_id, Call::Subscribe { framework, suppressed_roles, offer_constraints })) => {
            if let Err(reason) = subject(&request).check_principal(framework.principal.as_deref()) {
                return invalid(&reason.0);
            }
            let context = EventContext::of(&framework);
            let call = Call::Subscribe { framework, suppressed_roles, offer_constraints };
            subscribe(&api, &request, context, SchedulerCall { framework_id, call }).await
        }
        Ok((Some(framework_id), call)) => ask(&api, &request, framework_id, call).await,
        Ok((None, _)) => invalid("Expecting 'framework_id' to be present"),
        Err(CallError::Invalid(reason)) => invalid(&reason),
        Err(CallError::NotYet(name)) => not_implemented(name),
        Err(CallError::Subscription(reason)) if kind == Type::Subscribe => {
            reject_subscription(&api, &request, reason)
        }
        Err(CallError::Constraints(reason)) => {
            bad_request(format!("'UpdateFramework' call is not valid: {reason}"))
        }
        Err(CallError::Subscription(reason)) => {
            bad_request(format!("Supplied FrameworkInfo is not valid: {reason}"))
        }
    }
}

fn invalid(reason: &str) -> HttpResponse {
    bad_request(format!("Failed to validate scheduler::Call: {reason}"))
}

/// Handles a call of a subscribed framework.
async fn ask(api: &Api, request: &HttpRequest, framework_id: FrameworkId, mut call: Call) -> HttpResponse {
    let stream_id = request.header(STREAM_ID).map(str::to_owned);
    // Later events are encoded for the updated framework.
    let update = match &call {
        Call::UpdateFramework { framework, .. } => stream_id.clone().zip(Some(EventContext::of(framework))),
        _ => None,
    };
    let answer = {
        let subject = subject(request);
        api.hooks.decorate(&subject, Some(&framework_id), &mut call).await;
        api.request_for(subject, |request_id, subject| Input::Call {
            request_id,
            subject,
            framework_id,
            stream_id,
            call,
        })
        .await
    };
    if let (Response::Done, Some((id, context))) = (&answer, update) {
        api.streams.update_encoder(&id, |encoder| encoder.context = context);
    }
    responses::respond(answer)
}

/// Opens a stream, on which the machine responds.
async fn subscribe(
    api: &Api,
    request: &HttpRequest,
    context: EventContext,
    call: SchedulerCall,
) -> HttpResponse {
    let subject = subject(request);
    let place = api.time_shares.acquire_if_limited(&subject).await;
    let (format, opened) = match open(api, request, context) {
        Ok(opened) => opened,
        Err(rejection) => return reject(rejection),
    };
    if api
        .feeder
        .try_feed_from(place, Input::Scheduler { from: opened.pid().clone(), subject, call })
        .is_err()
    {
        return unavailable();
    }
    stream(format, opened)
}

/// Sends an ERROR event for an invalid FrameworkInfo and closes the stream.
fn reject_subscription(api: &Api, request: &HttpRequest, reason: String) -> HttpResponse {
    match open(api, request, EventContext::default()) {
        Ok((format, opened)) => {
            api.streams.send(id(&opened), &Event::Error(reason));
            stream(format, opened)
        }
        Err(rejection) => reject(rejection),
    }
}

fn open(
    api: &Api,
    request: &HttpRequest,
    context: EventContext,
) -> Result<(Format, NewSchedulerStream), Rejection> {
    let format = negotiate::response(request.header("accept"))?;
    let no = |status, text: &str| Rejection { status, text: text.to_owned(), allow: None };
    if request.headers.contains_key(STREAM_ID) {
        return Err(no(400, "Subscribe calls should not include the 'Mesos-Stream-Id' header"));
    }
    let opened = streams::open(&api.streams, format, context);
    Ok((format, opened.ok_or_else(|| no(503, "This master has too many subscribers; try again later"))?))
}

fn stream(format: Format, opened: NewSchedulerStream) -> HttpResponse {
    let id = id(&opened).to_owned();
    HttpResponse::of(StatusCode::OK, format.content_type(), opened.into_body()).with_header(STREAM_ID, &id)
}

fn id(stream: &NewSchedulerStream) -> &str {
    stream.pid().stream_id().expect("the peer of a stream has a stream id")
}
