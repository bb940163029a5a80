//! Publishes tokens and revoked nodes to this process and to agents, and secrets and revisions of the store to this process.

use std::sync::Arc;

use access::{ACCESS, AccessPolicy, AccessState};
use libactor::SpawnError;
use libactor::publish::spawn_publisher;
use tokio::sync::watch;

use crate::edge::MasterContext;
use crate::edge::store::Revisions;
use registry::replication::Leadership;
use registry::{Secrets, State};

/// The published state. The actor [`ACCESS`] sends it to agents.
pub(super) struct AccessPublisher {
    own: watch::Sender<Arc<AccessState>>,
    agents: watch::Sender<Arc<AccessState>>,
    secrets: watch::Sender<Arc<Secrets>>,
    revisions: watch::Sender<Revisions>,
    site: MasterContext,
}

impl AccessPublisher {
    /// Starts with the recovered registry. That may lack revocations, so agents receive nothing before this master has led.
    ///
    /// # Errors
    /// The node is shutting down.
    pub(super) fn start(
        site: &MasterContext,
        state: &State,
        secrets: watch::Sender<Arc<Secrets>>,
        revisions: watch::Sender<Revisions>,
        mut leadership: watch::Receiver<Leadership>,
    ) -> Result<(Self, watch::Receiver<Arc<AccessState>>), SpawnError> {
        site.replica.set_access(state.access.clone());
        let (own, published) = watch::channel(state.access.clone());
        let latest = published.clone();
        let clock = site.node.clock().clone();
        site.node.metrics().pulled("keys/expiring_tokens", move || {
            let state = latest.borrow().clone();
            state.tokens.expiring(protocol::UnixTime(clock.now().as_nanos())).count() as f64
        });
        let (agents, sent) = watch::channel(Arc::new(state.access.for_agents()));
        let leads = async move {
            if leadership.wait_for(|leadership| *leadership == Leadership::Leading).await.is_err() {
                std::future::pending().await
            }
        };
        spawn_publisher(&site.node, ACCESS, sent, leads)?;
        Ok((Self { own, agents, secrets, revisions, site: site.clone() }, published))
    }

    /// Publishes what has changed since the last call.
    pub(super) fn publish(&self, state: &State) {
        if !Arc::ptr_eq(&state.secrets, &self.secrets.borrow()) {
            self.secrets.send_replace(state.secrets.clone());
        }
        if !Arc::ptr_eq(&state.hosts, &self.site.hosts.borrow()) {
            self.site.hosts.send_replace(state.hosts.clone());
        }
        let addresses = state.masters.values().map(|member| &member.address);
        if !addresses.clone().eq(self.site.master_addresses.borrow().iter()) {
            self.site.master_addresses.send_replace(addresses.cloned().collect());
        }
        let revision = state.scheduler_revision();
        self.site.scheduler_revision.send_if_modified(|known| std::mem::replace(known, revision) != revision);
        // Owners are never removed, so the revisions alone show a change.
        let current = state.store.values().map(|keys| keys.revision);
        if !current.clone().eq(self.revisions.borrow().values().copied()) {
            self.revisions.send_replace(state.store.keys().cloned().zip(current).collect());
        }
        self.publish_access(&state.access);
    }

    fn publish_access(&self, state: &Arc<AccessState>) {
        if Arc::ptr_eq(state, &self.own.borrow()) {
            return;
        }
        self.site.replica.set_access(state.clone());
        let policy = &self.site.policy;
        policy.set(AccessPolicy { directory: state.policy.directory.clone(), ..policy.current() });
        let older = self.own.borrow().clone();
        let is_new = self.own.send_if_modified(|current| {
            let is_new = current != state;
            *current = state.clone();
            is_new
        });
        if is_new {
            self.agents.send_modify(|part| *part = Arc::new(state.for_agents_after(&older, part)));
        }
    }
}
