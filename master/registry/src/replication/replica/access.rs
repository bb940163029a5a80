//! Changes of tokens, revoked nodes, secrets and the store. The leader answers when a change is applied.

use super::{Proposal, Replica};
use crate::replication::input::{Output, ReplicaResponse, RequestId};
use crate::{AccessRejection, Operation, Outcome};

impl Replica {
    pub(super) fn propose_request(
        &mut self,
        request_id: RequestId,
        operation: Operation,
        out: &mut Vec<Output>,
    ) {
        let response = if self.leader_term.as_ref().is_none_or(|leader_term| !leader_term.announced) {
            ReplicaResponse::NotLeading { leader: self.leading_replica() }
        } else if self.propose_entry(&[operation], Some(request_id)) {
            return;
        } else {
            // Raft rejects proposals during a transfer of leadership, and when too much is uncommitted.
            ReplicaResponse::NotLeading { leader: None }
        };
        out.push(Output::Respond { request_id, response });
    }
}

/// Returns the response to the request of an applied proposal.
pub(super) fn applied(request_id: RequestId, outcome: Outcome) -> Output {
    if let Some(result) = outcome.written {
        return Output::Respond { request_id, response: ReplicaResponse::Written(result) };
    }
    let rejected = |rejection: AccessRejection| ReplicaResponse::Rejected(rejection.to_string());
    Output::Respond { request_id, response: outcome.rejection.map_or(ReplicaResponse::Done, rejected) }
}

/// Returns the responses to the requests of a former leader. Their changes may still be committed.
pub(super) fn deposed(proposals: impl IntoIterator<Item = Proposal>) -> impl Iterator<Item = Output> {
    let requests = proposals.into_iter().filter_map(|proposal| proposal.request);
    requests.map(|request_id| Output::Respond {
        request_id,
        response: ReplicaResponse::NotLeading { leader: None },
    })
}
