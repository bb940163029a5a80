//! Membership changes: one at a time, in steps. The operator gets the response when the other voters know the result.

use std::collections::VecDeque;

use api::masters::NO_DISK;
use protocol::validate::Invalid;
use raft::ProgressState;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};

use super::Replica;
use crate::replication::input::{Leadership, MembersRequest, Output, ReplicaResponse, RequestId};
use crate::replication::limits::{
    CATCH_UP_ELECTIONS, CATCH_UP_ENTRIES, CHANGE_ELECTIONS, TRANSFER_ELECTIONS,
};
use crate::{MemberId, Operation, codec};

/// A membership change in progress.
#[derive(Debug)]
pub(super) struct MembershipChange {
    request_id: RequestId,
    request: MembersRequest,
    steps: VecDeque<Step>,
    /// Tick at which the current step started.
    since: u64,
    /// Index of the proposed entry.
    index: Option<u64>,
}

#[derive(Debug)]
enum Step {
    /// Propose a log entry.
    Propose { changes: Vec<(ConfChangeType, MemberId)>, operations: Vec<Operation> },
    /// Wait until a learner has nearly caught up.
    CatchUp { id: MemberId },
    /// Wait until the voters that respond know that an entry is committed. Until then they count votes as before, and the
    /// operator must not give up this master.
    Announce { index: u64 },
    /// Wait until another master leads. Then the change is done, or the operator repeats the request there.
    HandOver { to: MemberId, done: bool },
}

impl MembershipChange {
    /// Returns whether the request cancels the change: an operator may remove a master that never catches up.
    fn is_cancelled_by(&self, request: &MembersRequest) -> bool {
        match (self.steps.front(), request) {
            (Some(Step::CatchUp { id }), MembersRequest::Remove { id: removed }) => id == removed,
            _ => false,
        }
    }

    pub(super) fn description(&self) -> String {
        let what = match &self.request {
            MembersRequest::Add { id, address } => format!("adding master {id} at {address}"),
            MembersRequest::Remove { id } => format!("removing master {id}"),
            MembersRequest::Replace { old, new, address, .. } => {
                format!("replacing master {old} by master {new} at {address}")
            }
            _ => "transferring leadership".to_owned(),
        };
        match self.steps.front() {
            Some(Step::CatchUp { id }) => format!("{what}: waiting for master {id} to catch up"),
            Some(Step::HandOver { to, .. }) => format!("{what}: waiting for master {to} to lead"),
            _ => what,
        }
    }
}

impl Replica {
    pub(super) fn on_change(
        &mut self,
        request_id: RequestId,
        request: MembersRequest,
        out: &mut Vec<Output>,
    ) {
        let response = |response| Output::Respond { request_id, response };
        if self.leader_term.as_ref().is_none_or(|leader_term| !leader_term.announced) {
            out.push(response(ReplicaResponse::NotLeading { leader: self.leading_replica() }));
            return;
        }
        if let Some(change) = self.change.take_if(|change| change.is_cancelled_by(&request)) {
            let why = "the master was removed before it had caught up".to_owned();
            out.push(Output::Respond {
                request_id: change.request_id,
                response: ReplicaResponse::Rejected(why),
            });
        }
        if let Some(change) = &self.change {
            let why = format!("another change is in progress ({}): wait until it ends", change.description());
            out.push(response(ReplicaResponse::Rejected(why)));
            return;
        }
        match self.plan(&request) {
            Err(why) => out.push(response(ReplicaResponse::Rejected(why.0))),
            Ok(steps) if steps.is_empty() => out.push(response(ReplicaResponse::Done)),
            Ok(steps) => {
                self.change =
                    Some(MembershipChange { request_id, request, steps, since: self.ticks, index: None });
                self.drive_change(out);
            }
        }
    }

    pub(super) fn leading_replica(&self) -> Option<libactor::Pid> {
        self.peers.get(&MemberId(self.node.raft.leader_id)).and_then(|peer| peer.pid.clone())
    }

    /// Returns the steps of a change, none if it is already in effect. Continues a change that an earlier leader has
    /// started.
    fn plan(&self, request: &MembersRequest) -> Result<VecDeque<Step>, Invalid> {
        let me = self.identity.id;
        match request {
            MembersRequest::Add { id, address } => match self.state.masters.get(id) {
                Some(member) if member.address == *address => Ok(self.remaining_join_steps(*id, address)),
                _ => {
                    self.reject_number(*id)?;
                    self.reject_address(*id, address)?;
                    Ok(self.remaining_join_steps(*id, address))
                }
            },
            MembersRequest::Remove { id } => {
                self.reject_unknown(*id)?;
                self.reject_minority(*id, None)?;
                if *id == me {
                    return self.transfer_leadership(None, false);
                }
                Ok(VecDeque::from([remove_step(*id)]))
            }
            MembersRequest::Replace { old, new, address, disk } if old == new => {
                self.plan_new_disk(*old, address, disk.as_deref())
            }
            MembersRequest::Replace { old, new, address, .. } => self.plan_replacing(*old, *new, address),
            MembersRequest::Transfer { to } => {
                if let Some(id) = to {
                    self.reject_unknown(*id)?;
                }
                if *to == Some(me) { Ok(VecDeque::new()) } else { self.transfer_leadership(*to, true) }
            }
            MembersRequest::Status
            | MembersRequest::Registry
            | MembersRequest::LocalRegistry
            | MembersRequest::ChangeAccess(_)
            | MembersRequest::ResealStore(_)
            | MembersRequest::WriteStore(_) => Ok(VecDeque::new()),
        }
    }

    /// Returns the steps that replace the disk of a master, of which `replaced` is the old one.
    fn plan_new_disk(
        &self,
        id: MemberId,
        address: &str,
        replaced: Option<&str>,
    ) -> Result<VecDeque<Step>, Invalid> {
        let member = self.state.masters.get(&id);
        if member.is_none() && self.state.former_masters.contains_key(&id) {
            self.reject_address(id, address)?;
            return Ok(self.remaining_join_steps(id, address));
        }
        self.reject_unknown(id)?;
        let there = member.is_some_and(|member| member.address == address);
        let disk =
            member.and_then(|member| member.disk).map_or_else(|| NO_DISK.to_owned(), |disk| disk.short());
        let came_back = replaced.is_some_and(|replaced| replaced != disk);
        if there && (came_back || self.members.learners.contains(&id.0)) {
            // To remove the master again would mark its new disk as an old one.
            return Ok(self.remaining_join_steps(id, address));
        }
        let lost = self.peers.get(&id).is_none_or(|peer| peer.lost);
        let me = self.identity.id;
        if there && id != me && self.responds(id) && !lost {
            return Err(Invalid(format!(
                "master {id} is running with the work directory that the cluster knows, so there is nothing to replace. \
                 To give it a new work directory, stop it first"
            )));
        }
        self.reject_address(id, address)?;
        self.reject_minority(id, None)?;
        if id == me {
            return self.transfer_leadership(None, false);
        }
        let mut steps = VecDeque::from([remove_step(id)]);
        steps.extend(join_steps(id, address));
        Ok(steps)
    }

    fn plan_replacing(&self, old: MemberId, new: MemberId, address: &str) -> Result<VecDeque<Step>, Invalid> {
        let started = self.state.masters.get(&new).is_some_and(|member| member.address == address);
        if started && self.votes(new) && self.state.former_masters.contains_key(&old) {
            return Ok(VecDeque::new());
        }
        self.reject_unknown(old)?;
        if !started {
            self.reject_number(new)?;
            self.reject_address(new, address)?;
        } else if self.votes(new) {
            return Err(Invalid(format!("master {new} already votes: remove master {old} instead")));
        }
        // The new master counts as responding, because it must catch up first.
        let others: Vec<_> =
            self.members.voters.iter().map(|id| MemberId(*id)).filter(|id| *id != old).collect();
        let responding = others.iter().filter(|id| self.responds(**id)).count() + 1;
        if responding * 2 <= others.len() + 1 {
            self.reject_minority(old, Some(new))?;
        }
        if old == self.identity.id {
            return self.transfer_leadership(None, false);
        }
        let mut steps: VecDeque<Step> =
            if started { VecDeque::new() } else { VecDeque::from([add_learner(new, address)]) };
        steps.push_back(Step::CatchUp { id: new });
        let changes = vec![(ConfChangeType::AddNode, new), (ConfChangeType::RemoveNode, old)];
        // The old master stays in the registry until the joint change is complete, because its vote counts until then.
        steps.push_back(Step::Propose { changes, operations: Vec::new() });
        Ok(steps)
    }

    /// Returns the remaining steps until a master votes.
    fn remaining_join_steps(&self, id: MemberId, address: &str) -> VecDeque<Step> {
        let mut steps = VecDeque::from(join_steps(id, address));
        if self.votes(id) {
            steps.clear();
        } else if self.members.learners.contains(&id.0) {
            steps.pop_front();
        }
        steps
    }

    /// Returns the step that transfers leadership to `to`, or to the most up-to-date master that responds.
    fn transfer_leadership(&self, to: Option<MemberId>, done: bool) -> Result<VecDeque<Step>, Invalid> {
        let progress = |id: &MemberId| self.node.raft.prs().get(id.0).map_or(0, |progress| progress.matched);
        let others = self.members.voters.iter().map(|id| MemberId(*id)).filter(|id| *id != self.identity.id);
        let able = others.filter(|id| self.responds(*id) && to.is_none_or(|to| to == *id));
        let best = able.max_by_key(|id| (progress(id), std::cmp::Reverse(*id)));
        match (best, to) {
            (Some(to), _) => Ok(VecDeque::from([Step::HandOver { to, done }])),
            (None, Some(to)) if !self.votes(to) => {
                Err(Invalid(format!("master {to} cannot lead: it does not vote")))
            }
            (None, Some(to)) => Err(Invalid(format!("master {to} cannot lead: it does not respond"))),
            (None, None) => Err(Invalid("no other voting master responds, so none can take over".to_owned())),
        }
    }

    /// Executes steps as far as possible.
    fn drive_change(&mut self, out: &mut Vec<Output>) {
        let Some(change) = &mut self.change else { return };
        let Some(step) = change.steps.front() else {
            let request_id = change.request_id;
            self.change = None;
            out.push(Output::Respond { request_id, response: ReplicaResponse::Done });
            return;
        };
        match step {
            Step::Propose { changes, operations } => {
                // Raft ignores a change that is proposed while another one is not applied yet.
                if change.index.is_some() || self.node.raft.has_pending_conf() || self.leader_term.is_none() {
                    return;
                }
                let single = |(kind, id): &(ConfChangeType, MemberId)| ConfChangeSingle {
                    change_type: *kind,
                    node_id: id.0,
                    ..Default::default()
                };
                let changes: Vec<_> = changes.iter().map(single).collect();
                let change_v2 = ConfChangeV2 { changes: changes.into(), ..Default::default() };
                let context =
                    if operations.is_empty() { Vec::new() } else { codec::encode_operations(operations) };
                if self.node.propose_conf_change(context, change_v2).is_ok() {
                    change.index = Some(self.node.raft.raft_log.last_index());
                }
            }
            &Step::CatchUp { id } => {
                if self.has_caught_up(id) {
                    self.next_step(out);
                }
            }
            &Step::Announce { index } => {
                if self.voters_know_commit(index) {
                    self.next_step(out);
                }
            }
            Step::HandOver { to, .. } => {
                let to = to.0;
                if self.is_raft_leader() && self.node.raft.lead_transferee.is_none() {
                    self.node.transfer_leader(to);
                    self.after_step(out);
                }
            }
        }
    }

    /// Returns whether a learner responds and has nearly the whole log.
    pub(super) fn has_caught_up(&self, id: MemberId) -> bool {
        let last = self.node.raft.raft_log.last_index();
        let near = self.node.raft.prs().get(id.0).is_some_and(|progress| {
            // Without new proposals, Raft keeps a follower that has everything in the probe state.
            progress.state != ProgressState::Snapshot
                && progress.matched > 0
                && progress.matched + CATCH_UP_ENTRIES >= last
        });
        near && self.responds(id)
    }

    fn voters_know_commit(&self, index: u64) -> bool {
        let voters = self.members.voters.iter().map(|id| MemberId(*id));
        let mut others = voters.filter(|id| *id != self.identity.id && self.responds(*id));
        others.all(|id| {
            self.node.raft.prs().get(id.0).is_some_and(|progress| progress.committed_index >= index)
        })
    }

    fn next_step(&mut self, out: &mut Vec<Output>) {
        if let Some(change) = &mut self.change {
            change.steps.pop_front();
            change.since = self.ticks;
            change.index = None;
            self.drive_change(out);
        }
    }

    /// Handles an applied membership change, which may be one of an earlier leader.
    pub(super) fn change_is_applied(&mut self, index: u64, out: &mut Vec<Output>) {
        let proposed = self.change.as_ref().and_then(|change| change.index);
        // A joint change is completed by a second entry.
        if proposed.is_some_and(|proposed| proposed <= index) && self.members.voters_outgoing.is_empty() {
            if let Some(change) = self.change.as_mut().filter(|change| change.steps.len() == 1) {
                change.steps.push_back(Step::Announce { index });
            }
            self.next_step(out);
        }
    }

    pub(super) fn change_is_deposed(&mut self, out: &mut Vec<Output>) {
        let Some(change) = &self.change else { return };
        if !matches!(change.steps.front(), Some(Step::HandOver { .. })) || self.ended {
            let request_id = change.request_id;
            self.change = None;
            out.push(Output::Respond { request_id, response: ReplicaResponse::NotLeading { leader: None } });
        }
    }

    pub(super) fn change_tick(&mut self, out: &mut Vec<Output>) {
        if self.leader_term.is_some()
            && !self.members.voters_outgoing.is_empty()
            && !self.node.raft.has_pending_conf()
        {
            // Raft completes a joint change by itself, unless the leader changed in between.
            if let Err(error) = self.node.propose_conf_change(Vec::new(), ConfChangeV2::default()) {
                tracing::debug!("the joint change continues: {error}");
            }
        }
        self.drive_change(out);
        let Some(change) = &self.change else { return };
        let request_id = change.request_id;
        let since = change.since;
        let response = match change.steps.front() {
            Some(Step::HandOver { done, .. }) if !self.is_raft_leader() => {
                match (&self.disposition, done) {
                    (Leadership::Following { .. }, true) => ReplicaResponse::Done,
                    (Leadership::Following { .. }, false) => {
                        ReplicaResponse::NotLeading { leader: self.leading_replica() }
                    }
                    _ if self.passed(since, TRANSFER_ELECTIONS * 4) => ReplicaResponse::NotLeading { leader: None },
                    _ => return,
                }
            }
            Some(Step::HandOver { to, .. }) if self.passed(since, TRANSFER_ELECTIONS) => {
                self.node.raft.abort_leader_transfer();
                ReplicaResponse::Rejected(format!("master {to} has not taken over in time; this master still leads"))
            }
            Some(Step::CatchUp { id }) if self.passed(since, CATCH_UP_ELECTIONS) => ReplicaResponse::Rejected(format!(
                "master {id} has not caught up and does not vote yet. Start it and repeat the request, or remove it"
            )),
            Some(Step::Propose { .. } | Step::Announce { .. }) if self.passed(since, CHANGE_ELECTIONS) => ReplicaResponse::Rejected(
                "the masters have not agreed in time. The change may still take effect: check `meseta cluster master list` before you repeat it"
                    .to_owned(),
            ),
            _ => return,
        };
        self.change = None;
        out.push(Output::Respond { request_id, response });
    }
}

fn add_learner(id: MemberId, address: &str) -> Step {
    let operations = vec![Operation::AddMaster { id, address: address.to_owned() }];
    Step::Propose { changes: vec![(ConfChangeType::AddLearnerNode, id)], operations }
}

fn join_steps(id: MemberId, address: &str) -> [Step; 3] {
    let promote = Step::Propose { changes: vec![(ConfChangeType::AddNode, id)], operations: Vec::new() };
    [add_learner(id, address), Step::CatchUp { id }, promote]
}

fn remove_step(id: MemberId) -> Step {
    let operations = vec![Operation::RemoveMaster { id }];
    Step::Propose { changes: vec![(ConfChangeType::RemoveNode, id)], operations }
}
