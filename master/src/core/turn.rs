//! The context of one step: the time, and the outputs so far.

use access::Subject;
use libactor::{Pid, Time};
use protocol::UnixTime;
use protocol::messages::{AgentEvent, Event};

use super::{Change, Output, RequestId, Response, Ticket};
use registry::Operation;

/// The context of one call of [`Machine::handle`](libactor::Machine::handle), or of one timer. Passed down to
/// everything that happens in it.
pub(super) struct Turn<'a> {
    pub(super) now: Time,
    pub(super) out: &'a mut Vec<Output>,
    pub(super) next_ticket: Ticket,
    /// The sender of the input. Without restrictions if it is not a client.
    pub(super) subject: Subject,
}

impl Turn<'_> {
    pub(super) fn unix_time(&self) -> UnixTime {
        UnixTime(self.now.as_nanos())
    }

    pub(super) fn send_to_scheduler(&mut self, to: Pid, event: Event) {
        self.out.push(Output::ToScheduler { to, event });
    }

    pub(super) fn send_to_agent(&mut self, to: Pid, event: AgentEvent) {
        self.out.push(Output::ToAgent { to, event });
    }

    pub(super) fn link(&mut self, pid: Pid) {
        self.out.push(Output::Link { pid });
    }

    pub(super) fn unlink(&mut self, pid: Pid) {
        self.out.push(Output::Unlink { pid });
    }

    pub(super) fn respond(&mut self, request_id: RequestId, response: Response) {
        self.out.push(Output::Respond { request_id, response });
    }

    /// Reports a change to observers.
    pub(super) fn changed(&mut self, change: Change) {
        self.out.push(Output::Changed(change));
    }

    /// Sends an operation to the registry. Its effects follow when it is committed
    /// ([`Input::Applied`](super::Input::Applied)).
    pub(super) fn propose(&mut self, operation: Operation) -> Ticket {
        let ticket = self.next_ticket;
        self.next_ticket = ticket.next();
        self.out.push(Output::Apply { ticket, operation });
        ticket
    }
}
