//! The HTTP APIs of the scheduler.
//!
//! A request is parsed on the node's thread, and then handled on the machine's thread as one step. Its
//! response waits until the state that it shows is durable.
//!
//! | module | content |
//! |---|---|
//! | `routes` | the paths of Meseta's own API, and their OpenAPI document |
//! | `errand` | the way of a request to the machine's thread and back |
//! | `caller`, `own_job` | the permissions of a client, and those of the token of a job |
//! | `native`, `pages`, `agents`, `volumes`, `recovery` | the effects and the responses of Meseta's own API |
//! | `numbers`, `rows`, `shares` | jobs by number; the lists of batch jobs and of fair shares |
//! | `several` | the paths that change or describe many jobs, each with its own result |
//! | `events`, `monitoring` | events and notifications; metrics and targets for Prometheus |
//! | `ingress` | the reports of load balancers, and the addresses of services |
//! | `actors` | the reports about actors, and the state of actor services |
//! | `applications` | the paths for several jobs that change together |
//! | `uploads` | the chunks of uploaded projects |
//! | `adapter` | other APIs on the same jobs |

mod actors;
mod adapter;
mod agents;
mod applications;
mod caller;
mod errand;
mod events;
mod ingress;
mod monitoring;
mod native;
mod numbers;
mod own_job;
mod pages;
mod recovery;
mod routes;
mod rows;
mod secrets;
mod several;
mod shares;
#[cfg(test)]
mod tests;
mod uploads;
mod volumes;

use access::{Level, Subject};
use libactor::http::{HttpRequest, HttpResponse, StatusCode};

pub use adapter::{Adapter, AdapterFactory, AdapterRoute};
pub use caller::{Caller, DefaultUser, may_view};
pub(crate) use errand::{
    ClientSession, Errand, ErrandReply, Scheduler, SchedulerFuture, Timing, client_error,
};
pub(crate) use own_job::OWN_JOB_ONLY;
pub use routes::openapi;
pub(crate) use routes::router;
pub(crate) use several::SHORT_PAGES_METRIC;

use crate::limits::MAX_BODY_BYTES;

/// Returns the client of a request, as the ACLs see it.
pub fn subject_of(request: &HttpRequest) -> Subject {
    Subject::new(request.identity.role(), request.identity.principal())
}

/// Returns the response for a request that no API may parse: the role of its client is too low, or it is too
/// large.
pub(crate) fn rejection(request: &HttpRequest) -> Option<HttpResponse> {
    let needed = if request.method.is_safe() { Level::Viewer } else { Level::Framework };
    if subject_of(request).level < Some(needed) && request.identity.role() != access::login::JOB_ROLE {
        let text = format!("This request needs a login with at least the role {needed}");
        return Some(HttpResponse::text(StatusCode::FORBIDDEN, text));
    }
    if request.body.len() > MAX_BODY_BYTES {
        let text = format!("The body has more than {MAX_BODY_BYTES} bytes");
        return Some(HttpResponse::text(StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    None
}
