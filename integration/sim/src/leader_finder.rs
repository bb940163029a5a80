//! Discovery of the leading master by agents and frameworks.

use std::time::Duration;

use libactor::detect::{Address, Detector, Input, Leader, Output};
use libactor::sim::Context;
use libactor::{Machine, Pid, Time};

use super::Message;

/// How long an HTTP client waits for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an HTTP client waits after an unsuccessful request.
const RETRY_DELAY: Duration = Duration::from_millis(700);

/// The masters that a component knows.
#[derive(Clone, Debug)]
pub enum MasterAddresses {
    /// A single master, which always leads.
    Fixed(Pid),
    /// The actors of several masters, one of which leads.
    Elected(Vec<Pid>),
}

/// Finds the leading master for one component.
#[derive(Debug)]
pub enum LeaderFinder {
    /// The leader is configured; it is reported once.
    Fixed(Option<Leader>),
    /// Used by actors.
    Detected(Box<Detector>),
    /// Used by HTTP clients, which can ask any master for the leader.
    Http(HttpClient),
}

/// The state of an HTTP client that looks for the leader.
#[derive(Debug)]
pub struct HttpClient {
    masters: Vec<Pid>,
    next: usize,
    /// The leader according to the last redirect.
    redirected_to: Option<Pid>,
    leader: Option<Leader>,
    next_request: Option<Time>,
    epoch: u64,
}

/// The new leader, if it has changed: `Some(None)` if it was lost.
pub type LeaderChange = Option<Option<Leader>>;

impl LeaderFinder {
    /// Starts the search, over HTTP or with a detector. The first tick is due immediately.
    pub fn new(masters: &MasterAddresses, http: bool, seed: u64, now: Time) -> Self {
        match masters {
            MasterAddresses::Fixed(pid) => Self::Fixed(Some(Leader { pid: pid.clone(), epoch: 1 })),
            MasterAddresses::Elected(masters) if http => {
                let next = seed as usize % masters.len();
                let masters = masters.clone();
                Self::Http(HttpClient {
                    masters,
                    next,
                    redirected_to: None,
                    leader: None,
                    next_request: Some(now),
                    epoch: 0,
                })
            }
            MasterAddresses::Elected(masters) => {
                let nodes = masters.iter().map(|pid| Address::from(pid.address())).collect();
                Self::Detected(Box::new(Detector::new(registry::replication::NAME, nodes, seed, now)))
            }
        }
    }

    /// Handles a message. Returns `None` if the message is not for the finder.
    pub fn message(
        &mut self,
        now: Time,
        from: &Pid,
        message: &Message,
        cx: &mut Context<Message>,
    ) -> Option<LeaderChange> {
        match (self, message) {
            (Self::Detected(detector), Message::LeaderStatus(leads)) => {
                let mut out = Vec::new();
                detector.handle(
                    now,
                    Input::Announcement { from: from.clone(), announcement: leads.clone() },
                    &mut out,
                );
                Some(execute(detector, out, cx))
            }
            (Self::Http(client), Message::HttpRedirect(leader)) => {
                Some(client.handle_redirect(now, from, leader.as_ref()))
            }
            _ => None,
        }
    }

    /// Handles the exit of a linked actor.
    pub fn exited(&mut self, now: Time, pid: &Pid, cx: &mut Context<Message>) -> LeaderChange {
        match self {
            Self::Detected(detector) => {
                let mut out = Vec::new();
                detector.handle(now, Input::Exited { pid: pid.clone() }, &mut out);
                execute(detector, out, cx)
            }
            Self::Http(client) if client.leader.as_ref().is_some_and(|leader| leader.pid == *pid) => {
                client.leader_lost(now)
            }
            Self::Http(_) | Self::Fixed(_) => None,
        }
    }

    /// Handles the end of a link to a host that does not respond.
    pub fn unresponsive(&mut self, now: Time, pid: &Pid, cx: &mut Context<Message>) -> LeaderChange {
        let Self::Detected(detector) = self else { return self.exited(now, pid, cx) };
        let mut out = Vec::new();
        detector.handle(now, Input::Unresponsive { pid: pid.clone() }, &mut out);
        execute(detector, out, cx)
    }

    /// Reports whether the masters are known to have no leader.
    pub fn is_leaderless(&self) -> bool {
        matches!(self, Self::Detected(detector) if detector.is_leaderless())
    }

    /// Handles the end of an HTTP client's event stream.
    pub fn stream_ended(&mut self, now: Time) -> LeaderChange {
        match self {
            Self::Http(client) => client.leader_lost(now),
            _ => None,
        }
    }

    /// Returns the time at which [`LeaderFinder::tick`] is due.
    pub fn deadline(&self) -> Option<Time> {
        match self {
            Self::Fixed(leader) => leader.as_ref().map(|_| Time::default()),
            Self::Detected(detector) => detector.deadline(),
            Self::Http(client) => client.next_request,
        }
    }

    /// Performs the actions that are due.
    pub fn tick(&mut self, now: Time, cx: &mut Context<Message>) -> LeaderChange {
        match self {
            Self::Fixed(leader) => leader.take().map(Some),
            Self::Detected(detector) => {
                let mut out = Vec::new();
                detector.tick(now, &mut out);
                execute(detector, out, cx)
            }
            Self::Http(client) => {
                if client.next_request.is_some_and(|next_request| next_request <= now) {
                    client.ask(now, cx);
                }
                None
            }
        }
    }
}

fn execute(detector: &Detector, out: Vec<Output>, cx: &mut Context<Message>) -> LeaderChange {
    detector.check();
    let mut change = None;
    for output in out {
        match output {
            Output::Watch { to } => cx.send(&to, Message::WatchLeader),
            Output::Link { pid } => cx.link(&pid),
            Output::Unlink { pid } => cx.unlink(&pid),
            Output::Resolve { address, .. } => panic!("{address:?} is not an IP address"),
            Output::Detected(leader) => change = Some(leader),
        }
    }
    change
}

impl HttpClient {
    fn ask(&mut self, now: Time, cx: &mut Context<Message>) {
        // A redirect is followed once, so that the client does not wait for an unresponsive master again.
        let to = self.redirected_to.take().unwrap_or_else(|| {
            self.next = (self.next + 1) % self.masters.len();
            self.masters[self.next].clone()
        });
        cx.send(&to, Message::HttpLeaderQuery);
        self.next_request = Some(now + RESPONSE_TIMEOUT);
    }

    fn handle_redirect(&mut self, now: Time, from: &Pid, leader: Option<&Pid>) -> LeaderChange {
        if let Some(current) = &self.leader {
            // The master has rejected a call because it no longer leads.
            let deposed = current.pid == *from && leader != Some(from);
            return if deposed { self.leader_lost(now) } else { None };
        }
        match leader {
            Some(leader) if leader == from => {
                self.next_request = None;
                self.epoch += 1;
                self.leader = Some(Leader { pid: leader.clone(), epoch: self.epoch });
                Some(self.leader.clone())
            }
            Some(leader) => {
                self.redirected_to = Some(leader.clone());
                self.next_request = Some(now);
                None
            }
            None => {
                self.next_request = Some(now + RETRY_DELAY);
                None
            }
        }
    }

    fn leader_lost(&mut self, now: Time) -> LeaderChange {
        self.leader.take()?;
        self.next_request = Some(now + RETRY_DELAY);
        Some(None)
    }
}
