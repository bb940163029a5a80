//! A small cluster for tests, and HTTP requests for a machine without its shell.

use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use access::AccessPolicy;
use api::jobs::{JobDetails, JobId};
use libactor::Identity;
use libactor::http::{HttpRequest, HttpResponse};
use libactor::sync::lock;

pub use crate::core::model::{ModelCluster, variable};
use crate::core::{Jobs, views};
use crate::http::{self, AdapterFactory, Caller, Errand, Scheduler, SchedulerFuture};

/// Holds the errand of a handler until the model runs it.
#[derive(Default)]
struct Mailbox(Mutex<Option<Errand>>);

impl Scheduler for Mailbox {
    fn send(&self, errand: Errand) -> SchedulerFuture<'_> {
        *lock(&self.0) = Some(errand);
        Box::pin(std::future::ready(Ok(())))
    }

    fn has_threads(&self) -> bool {
        false
    }
}

/// Creates the request of an administrator from a line such as `PUT /v2/apps/web?force=true`, unless that is
/// malformed. The query is not decoded.
pub fn request(line: &str, body: Vec<u8>) -> Option<HttpRequest> {
    let (method, target) = line.split_once(' ')?;
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let (actor, path) = path.strip_prefix('/')?.split_once('/')?;
    let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    Some(HttpRequest {
        actor: actor.to_owned(),
        path: format!("/{path}"),
        query: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        body: body.into(),
        identity: Identity::Trusted,
        ..HttpRequest::for_test(method.parse().ok()?, target)
    })
}

/// Returns the response to a request for the status of a job, without the cost of routing and JSON.
pub fn status(jobs: &Jobs, name: &JobId) -> Option<JobDetails> {
    jobs.tables().jobs.get(name).map(|_| views::details(jobs, name))
}

/// Handles a request as the shell would, but waits neither for a change nor for durability.
///
/// # Panics
/// A handler waits for anything but the machine.
pub fn respond(
    jobs: &mut Jobs,
    policy: &AccessPolicy,
    adapters: &[AdapterFactory],
    request: HttpRequest,
) -> HttpResponse {
    if let Some(rejection) = http::rejection(&request) {
        return rejection;
    }
    let serves = |factory: &&AdapterFactory| factory.routes.iter().any(|route| route.actor == request.actor);
    if let Some(factory) = adapters.iter().find(serves) {
        let caller = Caller::new(jobs, policy, http::subject_of(&request));
        return (factory.create)().respond(caller, &request, request.peer);
    }
    respond_by(request, |errand| {
        let deliver = errand.run(jobs, policy, None);
        deliver();
    })
}

/// Handles a request of Meseta's own API, and passes each of its errands to `run`.
pub(crate) fn respond_by(request: HttpRequest, mut run: impl FnMut(Errand)) -> HttpResponse {
    let mailbox = Arc::new(Mailbox::default());
    let mut response = pin!(router::serve(http::router(mailbox.clone()), request));
    loop {
        if let Poll::Ready(response) = response.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return response;
        }
        let errand = lock(&mailbox.0).take().expect("a waiting handler must have sent an errand");
        run(errand);
    }
}
