//! Reports to the machine which agents the node refuses because they run another release.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use libactor::{Clock, Identity, RefusedPeer, ShellHandle, Time};
use net_client::http::{Encryption, GetError};
use protocol::AgentId;
use serde::Deserialize;

use crate::core::Input;
use crate::core::agents::{AgentClaim, OtherRelease, RefusedAgent};
use crate::core::limits::LINK_SILENCE;

/// Pause between two reports. Each one costs a pass over all agents.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of refused connections in one report. A refused peer tries again within a second.
const MAX_REFUSALS: usize = 100_000;
/// Time in which a peer without a certificate must report its ID.
const STATE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for such requests between two reports.
const SEARCH_TIME: Duration = Duration::from_secs(4);
/// Time after which a peer is asked again, because another agent may have taken its address.
const ID_LIFETIME: Duration = Duration::from_secs(60);
/// Maximum size of the response with that ID, in bytes.
const MAX_STATE_BYTES: usize = 16 << 20;
/// Maximum number of such requests at one time.
const MAX_STATE_REQUESTS: usize = 16;

/// The part of an agent's `/state` that names the agent. The HTTP API is the same in all releases.
#[derive(Deserialize)]
struct AgentState {
    id: AgentId,
}

#[derive(Debug, thiserror::Error)]
enum StateError {
    #[error(transparent)]
    Request(#[from] GetError),
    #[error("no response within {STATE_TIMEOUT:?}")]
    Timeout(#[from] tokio::time::error::Elapsed),
    #[error("the response is not the state of an agent: {0}")]
    Response(#[from] serde_json::Error),
}

/// The search for the ID of a peer that has no certificate.
#[derive(Default)]
struct IdSearch {
    id: Option<AgentId>,
    /// The end of the last request, so that peers that never respond do not keep the others waiting.
    asked_at: Option<Time>,
    refused_at: Time,
}

/// Runs until the machine has stopped.
pub(crate) async fn follow(shell: ShellHandle<Input>) {
    let node = shell.me().node().clone();
    let clock = node.clock();
    let mut refusals = node.watch_refusals(MAX_REFUSALS);
    let mut peers = Vec::new();
    let mut searches = BTreeMap::<SocketAddr, IdSearch>::new();
    while refusals.recv_many(&mut peers, MAX_REFUSALS).await > 0 {
        let now = clock.now();
        searches.retain(|_, search| now.since(search.refused_at) < LINK_SILENCE);
        let mut refused = Vec::new();
        for RefusedPeer { address, identity, is_older } in peers.drain(..) {
            let claim = if identity == Identity::Trusted {
                let search = searches.entry(address).or_default();
                search.refused_at = now;
                search.id.clone().map(AgentClaim::Id)
            } else {
                identity.node().map(|node| AgentClaim::Key(node.key))
            };
            let release = if is_older { OtherRelease::Older } else { OtherRelease::Newer };
            refused.extend(claim.map(|claim| RefusedAgent { claim, release }));
        }
        if shell.feed(Input::Refused(refused)).await.is_err() {
            return;
        }
        tokio::join!(clock.sleep(REPORT_INTERVAL), search_ids(&mut searches, clock));
    }
}

/// Asks peers for their IDs, but only for so long that the known agents are reported again in time.
async fn search_ids(searches: &mut BTreeMap<SocketAddr, IdSearch>, clock: &Clock) {
    let is_old = |search: &IdSearch| search.asked_at.is_some_and(|at| clock.now().since(at) >= ID_LIFETIME);
    let open = searches.iter().filter(|(_, search)| search.id.is_none() || is_old(search));
    let mut order = Vec::from_iter(open.map(|(address, search)| (search.asked_at, *address)));
    order.sort();
    let requests = stream::iter(order).map(|(_, address)| async move { (address, read_id(address).await) });
    let responses = requests.buffer_unordered(MAX_STATE_REQUESTS).take_until(clock.sleep(SEARCH_TIME));
    for (address, response) in responses.collect::<Vec<_>>().await {
        let search = searches.entry(address).or_default();
        search.asked_at = Some(clock.now());
        match response {
            Ok(id) => search.id = Some(id),
            // An agent that has never registered has no ID.
            Err(StateError::Response(_)) => search.id = None,
            // Masters and frameworks are refused too.
            Err(error) => tracing::debug!(%address, %error, "a refused peer reports no ID of an agent"),
        }
    }
}

async fn read_id(address: SocketAddr) -> Result<AgentId, StateError> {
    let request = async {
        let response = net_client::http::get(address, Encryption::None, "/slave(1)/state", &[]).await?;
        response.read(MAX_STATE_BYTES).await
    };
    let body = libactor::timeout(STATE_TIMEOUT, request).await??;
    Ok(serde_json::from_slice::<AgentState>(&body)?.id)
}
