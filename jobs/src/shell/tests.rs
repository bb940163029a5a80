//! Requests that wait for a change, and requests that are forwarded.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use api::job_file::JobSpec;
use api::jobs::{JobState, JobUpdate, WATCH};
use libactor::http::{HttpRequest, HttpResponse, Method};
use libactor::{Clock, Identity, Machine, Node, NodeConfig, Time};

use super::server::{JobsServer, ServerInput};
use super::supervisor::{SupervisedServer, TermSupervisor, contain_future};
use super::{JobsConfig, JobsService, TermError};
use crate::core::{Input, Jobs, Output, Requester, SchedulerPanic, Submission, Tables};
use crate::http::{self, Caller, ClientSession, Errand, Scheduler, SchedulerFuture, Timing};
use crate::limits::WATCH_COALESCING;
use crate::model::request;

#[derive(Default)]
struct Inbox(Mutex<Vec<Errand>>);

impl Scheduler for Inbox {
    fn send(&self, errand: Errand) -> SchedulerFuture<'_> {
        self.0.lock().unwrap().push(errand);
        Box::pin(std::future::ready(Ok(())))
    }
}

/// A server with the batch job `sim`, which waits for agents.
struct Fixture {
    server: JobsServer,
    now: Time,
    /// Whether the store has yet to confirm a write.
    is_writing: bool,
}

struct PendingWatch(Pin<Box<dyn Future<Output = HttpResponse>>>);

impl PendingWatch {
    fn response(&mut self) -> Option<JobUpdate> {
        let Poll::Ready(response) = self.0.as_mut().poll(&mut Context::from_waker(Waker::noop())) else {
            return None;
        };
        Some(serde_json::from_str(&response.status_and_text().1).unwrap())
    }
}

impl Fixture {
    fn new() -> Self {
        let history = Duration::from_secs(3600);
        let config = JobsConfig::new(String::new(), history, Default::default());
        let now = Time::from_nanos(1_000_000_000);
        let mut jobs = Jobs::recover(Tables::default(), history, 1, now);
        let spec = JobSpec::parse("name = 'sim'\ntype = 'batch'\ncommand = 'x'").unwrap();
        jobs.submit(vec![Submission { spec, ..Submission::default() }], Requester::SCHEDULER).unwrap();
        let time_shares = access::TimeShares::new(Clock::manual(Time::default()), config.policy.clone(), 1);
        let server = JobsServer::new(jobs, &config, "127.0.0.1:1".parse().unwrap(), time_shares);
        let mut fixture = Self { server, now, is_writing: false };
        fixture.advance(Duration::ZERO);
        fixture.finish_write();
        fixture
    }

    fn advance(&mut self, time: Duration) {
        self.now = self.now + time;
        let mut out = Vec::new();
        while self.server.deadline().is_some_and(|due| due <= self.now) {
            self.server.tick(self.now, &mut out);
            self.server.check();
        }
        self.is_writing |= out.iter().any(|output| matches!(output, Output::Persist(_)));
    }

    fn finish_write(&mut self) {
        assert!(std::mem::take(&mut self.is_writing));
        self.server.handle(self.now, ServerInput::Core(Input::Persisted { bytes: 0 }), &mut Vec::new());
        self.advance(Duration::ZERO);
    }

    fn watch(&mut self, parameters: &str) -> PendingWatch {
        let inbox = Arc::new(Inbox::default());
        let request =
            request(&format!("GET {WATCH}?name=sim&timeout_ms=5000&{parameters}"), Vec::new()).unwrap();
        let mut watch = PendingWatch(Box::pin(router::serve(http::router(inbox.clone()), request)));
        assert_eq!(watch.response(), None);
        let errand = inbox.0.lock().unwrap().pop().unwrap();
        self.server.handle(self.now, ServerInput::Native(errand), &mut Vec::new());
        self.advance(Duration::ZERO);
        watch
    }

    fn watch_for_next_change(&mut self) -> PendingWatch {
        let revision = self.watch("").response().unwrap().revision;
        self.watch(&format!("after={}", revision.0))
    }
}

#[test]
fn watch_returns_at_its_timeout_if_nothing_changes() {
    let mut fixture = Fixture::new();
    let mut watch = fixture.watch_for_next_change();
    fixture.advance(Duration::from_millis(4999));
    assert_eq!(watch.response(), None);
    fixture.advance(Duration::from_millis(1));
    assert_eq!(watch.response().unwrap().summary.state, JobState::Pending);
}

#[test]
fn watch_returns_as_soon_as_the_end_of_its_job_is_durable() {
    let mut fixture = Fixture::new();
    let mut watch = fixture.watch_for_next_change();
    fixture.server.jobs.at(fixture.now).stop(&"sim".into());
    fixture.advance(Duration::ZERO);
    assert_eq!(watch.response(), None);
    fixture.finish_write();
    assert_eq!(watch.response().unwrap().summary.state, JobState::Stopped);
}

#[test]
fn change_of_a_job_visits_only_its_own_watches() {
    for count in [1, 100] {
        let mut fixture = Fixture::new();
        let _watches: Vec<_> = (0..count).map(|_| fixture.watch_for_next_change()).collect();
        let JobsServer { jobs, watches, .. } = &mut fixture.server;
        let spec = JobSpec::parse("name = 'other'\ntype = 'batch'\ncommand = 'x'").unwrap();
        jobs.submit(vec![Submission { spec, ..Submission::default() }], Requester::SCHEDULER).unwrap();
        jobs.tick(fixture.now, &mut Vec::new());
        assert_eq!(watches.take_affected(jobs, fixture.now).len(), 0);
        jobs.remove(&"sim".into());
        jobs.tick(fixture.now, &mut Vec::new());
        assert_eq!(watches.take_affected(jobs, fixture.now).len(), count);
    }
}

#[test]
fn revision_of_another_term_counts_as_a_change() {
    let mut fixture = Fixture::new();
    let mut watch = fixture.watch("after=1-99999");
    fixture.advance(WATCH_COALESCING);
    assert!(watch.response().is_some());
}

/// Runs a request that panics after an action, and returns the status of its response.
fn panic_in_request(server: &mut SupervisedServer, now: Time, action: fn(&mut Caller<'_>)) -> u16 {
    let inbox = Arc::new(Inbox::default());
    let session = ClientSession { scheduler: inbox.clone(), subject: access::Subject::ADMIN, own_task: None };
    let mut response = Box::pin(session.ask::<()>(Timing::default(), move |caller| {
        action(caller);
        panic!("planted")
    }));
    let mut context = Context::from_waker(Waker::noop());
    assert!(response.as_mut().poll(&mut context).is_pending());
    server.handle(now, ServerInput::Native(inbox.0.lock().unwrap().pop().unwrap()), &mut Vec::new());
    let Poll::Ready(Err(failure)) = response.as_mut().poll(&mut context) else { panic!("no error") };
    axum::response::IntoResponse::into_response(failure).status().as_u16()
}

#[test]
fn panic_in_a_request_ends_the_term_only_after_a_change_and_leaves_no_client_waiting() {
    let mut fixture = Fixture::new();
    let mut watch = fixture.watch_for_next_change();
    let (on_panic, mut panicked) = tokio::sync::oneshot::channel();
    let mut server = SupervisedServer::new(fixture.server, on_panic);
    assert_eq!(panic_in_request(&mut server, fixture.now, |_| {}), 500);
    assert!(panicked.try_recv().is_err());
    assert_eq!(watch.response(), None);

    assert_eq!(panic_in_request(&mut server, fixture.now, |caller| caller.jobs.stop(&"sim".into())), 500);
    assert_eq!(panicked.try_recv().unwrap().message, "planted");
    let response = watch.0.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    assert_eq!(response.map(|response| response.status_and_text().0 == 503), Poll::Ready(true));
    let mut out = Vec::new();
    server.tick(fixture.now, &mut out);
    assert!(out.is_empty(), "the interrupted change must not be stored");
}

#[test]
fn panics_without_a_job_delay_the_next_term_more_and_more() {
    let mut supervisor = TermSupervisor::default();
    let mut delay_at = |seconds| {
        let at = Time::default() + Duration::from_secs(seconds);
        supervisor.record(SchedulerPanic { message: String::new(), at, job: None, version: None }).as_millis()
    };
    assert_eq!([1, 2, 3].map(&mut delay_at), [100, 200, 400]);
    assert_eq!((1..20).map(|round| delay_at(31 * round)).max(), Some(30_000));
    assert_eq!(delay_at(1000), 100);
}

#[test]
fn panics_of_jobs_delay_the_next_term_by_at_most_a_second() {
    let mut supervisor = TermSupervisor::default();
    let panic = SchedulerPanic {
        message: String::new(),
        at: Time::default(),
        job: Some("sim".into()),
        version: None,
    };
    let longest = (0..20).map(|_| supervisor.record(panic.clone())).max();
    assert_eq!(longest, Some(Duration::from_secs(1)));
}

#[test]
fn panic_while_a_request_reads_a_job_does_not_end_the_term() {
    let fixture = Fixture::new();
    let (on_panic, mut panicked) = tokio::sync::oneshot::channel();
    let mut server = SupervisedServer::new(fixture.server, on_panic);
    let status = panic_in_request(&mut server, fixture.now, |caller| {
        let _focus = caller.jobs.focus.on(&"sim".into());
        panic!("planted")
    });
    assert_eq!(status, 500);
    assert!(panicked.try_recv().is_err());
}

#[libactor::test]
async fn panic_during_loading_marks_its_job_without_resetting_the_delay() {
    let mut supervisor = TermSupervisor::default();
    let now = Time::from_nanos(1_000_000_000);
    let focus = supervisor.focus.clone();
    let load = move || {
        let jobs = Jobs::recover_with(Tables::default(), Duration::ZERO, 1, now, focus);
        let _focus = jobs.focus.on(&"sim".into());
        jobs.current(&"sim".into()).number
    };
    let Err(TermError::Panic(panic)) = supervisor.prepare(now, load).await else { panic!("no panic") };
    let delay = supervisor.record(panic.clone());
    let mut tables = Tables::default();
    assert!(tables.restore("jobs/sim", crate::core::StoredRecord::Job(Default::default()), 0));
    tables.finish_restore();
    assert_eq!(supervisor.mark_job(&mut tables).len(), 1);
    assert_eq!(supervisor.record(panic), 2 * delay);
}

#[libactor::test]
async fn panic_of_a_handler_is_contained() {
    let result: Result<(), _> = contain_future(async { panic!("planted") }).await;
    assert_eq!(result.unwrap_err().message, "planted");
}

async fn standby() -> (Node, Arc<JobsService>) {
    let node = Node::bind(NodeConfig::default()).await.unwrap();
    let config = JobsConfig::new(String::new(), Duration::ZERO, Default::default());
    let service = JobsService::install(&node, config, |_| {}).unwrap();
    (node, service)
}

#[libactor::test]
async fn standbys_that_name_each_other_forward_a_request_once() {
    let (first_node, first) = standby().await;
    let (second_node, second) = standby().await;
    first.stand_by(Some(second_node.address()));
    second.stand_by(Some(first_node.address()));
    let request =
        HttpRequest { identity: Identity::Trusted, ..HttpRequest::for_test(Method::GET, api::jobs::LIST) };
    let (status, text) = first_node.serve_http(request).await.status_and_text();
    assert!(status == 503 && text.contains("the masters disagree"), "{status} {text}");
}
