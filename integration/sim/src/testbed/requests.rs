//! Requests from the workstation of the users and the operator.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use comparison::RequestFailure;
use jobs::core::Jobs;
use libactor::http::{HttpBody, StatusCode};
use libactor::sim::{Context, Host, SimEvent, Simulation};
use libactor::{Pid, Time};
use master::core::{OperatorRequest, Response};

use super::SimulatedTestbed;
use crate::Message;

/// Time for which a command waits for its response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Handles a `POST` with the real routes of the scheduler.
pub(crate) fn respond(jobs: &mut Jobs, path: &str, body: String) -> Result<(), RequestFailure> {
    let request = jobs::model::request(&format!("POST {path}"), body.into()).expect("the path must be valid");
    let policy = jobs.policy().clone();
    let response = jobs::model::respond(jobs, &policy, &[], request);
    match response.body {
        _ if response.status.is_success() => Ok(()),
        _ if response.status == StatusCode::NOT_FOUND => Err(RequestFailure::NotFound),
        HttpBody::Full(text) => Err(RequestFailure::Refused(String::from_utf8_lossy(&text).into_owned())),
        other => panic!("an error must have a complete body, not {other:?}"),
    }
}

/// A command that sends one message.
#[derive(Clone)]
struct OneRequest {
    to: Pid,
    message: Message,
}

impl Host for OneRequest {
    type Message = Message;

    fn start(&mut self, _now: Time, _me: &Pid, cx: &mut Context<Message>) {
        cx.send(&self.to, self.message.clone());
    }

    fn message(&mut self, _now: Time, _from: Pid, message: Message, _cx: &mut Context<Message>) {
        panic!("responses go to the operator, but a command has received {message:?}");
    }
}

/// The last response that the operator has received.
pub(super) struct Answers(Rc<RefCell<Option<Message>>>);

impl Answers {
    pub(super) fn observe(sim: &mut Simulation<Message>) -> Self {
        let last = Rc::new(RefCell::new(None));
        let answers = Self(last.clone());
        sim.observe(Box::new(move |_, event| {
            if let SimEvent::Delivered { message, .. } = event
                && matches!(message, Message::ApiResponse { .. } | Message::OperatorResponse { .. })
            {
                last.replace(Some(Message::clone(message)));
            }
        }));
        answers
    }

    fn take_for(&self, question: &Message) -> Option<Result<(), RequestFailure>> {
        match (question, self.0.take()?) {
            (Message::ApiRequest { number: asked, .. }, Message::ApiResponse { number, result }) => {
                (*asked == number).then_some(result)
            }
            (Message::OperatorRequested(asked), Message::OperatorResponse { request, response })
                if *asked == request =>
            {
                Some(if let Response::Rejected(_, reason) = response {
                    Err(RequestFailure::Refused(reason))
                } else {
                    Ok(())
                })
            }
            _ => None,
        }
    }
}

impl SimulatedTestbed {
    /// Sends a message from a new process, which no partition separates from the receiver.
    pub(super) fn send(&mut self, to: Pid, message: Message) {
        self.requests += 1;
        let port = u16::try_from(self.requests).expect("a trial must have few requests");
        let command = OneRequest { to, message };
        let pid = Pid::new("command", SocketAddr::from(([10, 0, 9, 2], port)));
        self.sim.add(&pid, Box::new(move |_| Box::new(command.clone())));
    }

    /// Sends a request, and runs the cluster until the response arrives.
    pub(super) fn ask(&mut self, to: Pid, question: Message) -> Result<(), RequestFailure> {
        let deadline = self.sim.now() + RESPONSE_TIMEOUT;
        self.answers.0.take();
        self.send(to, question.clone());
        while self.sim.step().is_some_and(|now| now < deadline) {
            if let Some(result) = self.answers.take_for(&question) {
                return result;
            }
        }
        Err(RequestFailure::Unavailable)
    }

    pub(super) fn ask_master(&mut self, request: OperatorRequest) -> Result<(), RequestFailure> {
        self.ask(self.master()?.pid().clone(), Message::OperatorRequested(request))
    }
}
