//! Other APIs on the same jobs, such as Marathon's.
//!
//! A standby forwards these requests to the leader, because Marathon's clients drop their login after a redirect to
//! another host.

use std::net::SocketAddr;

use access::AccessPolicy;
use libactor::Time;
use libactor::http::{HttpRequest, HttpResponse};

use super::Caller;
use crate::core::{JobEvent, Jobs};

/// An API that translates its requests into changes of jobs.
///
/// An adapter lives for one term of the scheduler, on the machine's thread, and must not block. The scheduler
/// forwards requests to the leader, checks the role of the client and the size of the body, and holds each
/// response back until the changes are durable.
pub trait Adapter: Send {
    /// Handles a request. `address` is that of this scheduler.
    fn respond(&mut self, caller: Caller<'_>, request: &HttpRequest, address: SocketAddr) -> HttpResponse;

    /// Reports a durable change to the subscribers of events, as far as the ACLs let them see it.
    fn publish(&mut self, _jobs: &Jobs, _acls: &AccessPolicy, _event: &JobEvent) {}

    /// Returns the time at which [`Self::tick`] is due, if it is needed at all.
    fn deadline(&self) -> Option<Time> {
        None
    }

    /// Does what is due. It may also be called earlier.
    fn tick(&mut self, _now: Time) {}
}

/// Describes an [`Adapter`] to the scheduler.
#[derive(Clone, Copy, Debug)]
pub struct AdapterFactory {
    /// The paths that the adapter serves.
    pub routes: &'static [AdapterRoute],
    /// Reports whether the response to a request describes agents, so that their list must be recent.
    pub shows_agents: fn(&HttpRequest) -> bool,
    /// Creates the adapter for a new term.
    pub create: fn() -> Box<dyn Adapter>,
}

/// All paths with the same first segment.
#[derive(Clone, Copy, Debug)]
pub struct AdapterRoute {
    /// The first segment, which is also the name of an actor.
    pub actor: &'static str,
    /// The description in `/help`.
    pub help: &'static str,
}
