//! The actor `master` of a master that does not lead. It redirects HTTP requests to the leader and drops messages from
//! agents and schedulers. Source: Mesos drops them too.

use std::sync::Arc;

use libactor::shell::{self, Accept, Edge, ShellInstall};
use libactor::{Counter, Machine, Me, Message, Node, Pid, SpawnError, Time};
use protocol::messages::{AgentCall, SchedulerCall};

use crate::edge::NAME;
use crate::edge::{Api, MasterContext, routes};

/// A machine without behaviour.
struct Idle;

impl Machine for Idle {
    type Input = ();
    type Output = ();

    fn handle(&mut self, _: Time, (): (), _: &mut Vec<()>) {}

    fn deadline(&self) -> Option<Time> {
        None
    }

    fn tick(&mut self, _: Time, _: &mut Vec<()>) {}
}

struct StandbyEdge {
    dropped: Counter,
}

impl Edge<Idle> for StandbyEdge {
    fn execute(&mut self, (): (), _: &Me) {}

    fn exited(&mut self, _: Pid) -> Option<()> {
        None
    }
}

impl<T: Message> Accept<T, Idle> for StandbyEdge {
    fn input(&mut self, from: Pid, _: T) -> Option<()> {
        tracing::debug!(%from, "dropping a message for the leader: this master does not lead");
        self.dropped.increment();
        None
    }
}

/// Starts a standby if the name is free.
///
/// # Errors
/// See [`Node::spawn`].
pub(super) fn start(site: &MasterContext) -> Result<(), SpawnError> {
    let api = api(site);
    shell::spawn(&site.node, NAME, Idle, edge(&site.node), |all| install(all, &api)).map(drop)
}

/// Replaces the actor `master` by a standby.
///
/// # Errors
/// The node is shutting down.
pub(super) fn replace(site: &MasterContext) -> Result<(), SpawnError> {
    let api = api(site);
    shell::spawn_replacing(&site.node, NAME, Idle, edge(&site.node), |all| install(all, &api)).map(drop)
}

/// A standby has no event subscribers.
fn api(site: &MasterContext) -> Arc<Api> {
    Api::new(site, false, 0)
}

fn edge(node: &Node) -> StandbyEdge {
    StandbyEdge { dropped: node.metrics().counter("master/dropped_messages") }
}

fn install(install: &mut ShellInstall<'_, Idle, StandbyEdge>, api: &Arc<Api>) {
    install.message::<SchedulerCall>();
    install.message::<AgentCall>();
    routes::install(install, api);
}
