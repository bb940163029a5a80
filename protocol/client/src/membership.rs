//! Changes the members of a cluster: asks the leader, reports progress, and continues with the next leader after a
//! failover.

use std::time::Duration;

use libactor::Time;
use registry::MemberId;
use registry::replication::NO_DISK;

use super::super::CommandError;
use super::arguments::Change;
use crate::master_client::{
    ClusterStatus, MasterClient, MasterStatus, Member, MemberRole, Request, Response, send, status_of,
};

/// Number of status requests that the leader may leave unanswered in a row before another leader is looked for.
const MAX_MISSED_STATUSES: u32 = 3;

/// Point at which the command stops waiting for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The new master is a member. The leader completes the change without the command.
    Started,
    Done,
}

/// Outcome of one request to a leader.
enum Attempt {
    Done,
    /// The master does not lead and has done nothing.
    NotLeading,
    /// The response is lost. The leader may have completed the change, or a part of it.
    Interrupted,
}

/// Asks the leader for a change and waits for it. `report` receives the progress.
///
/// # Errors
/// The leader rejects the change, no master answers, or the change takes longer than `timeout`.
pub async fn change(
    client: &mut MasterClient,
    change: &Change,
    timeout: Duration,
    until: Until,
    report: fn(&str),
) -> Result<(), CommandError> {
    let end = client.clock.now() + timeout;
    let mut progress = ChangeProgress { report, last: String::new(), until };
    let mut interrupted = false;
    // Master that led at first, and disk that is replaced.
    let (mut first_leader, mut disk) = (None, None);
    loop {
        let cluster = client.status().await?;
        let remaining = match interrupted {
            true => remaining_change(&cluster, change, first_leader),
            false => Some(change.clone()),
        };
        let Some(remaining) = remaining else { return Ok(()) };
        match cluster.leader() {
            None => progress.report(cluster.leaderless_reason().unwrap_or_default()),
            Some(leader) => {
                if first_leader.is_none() {
                    (first_leader, disk) = (Some(leader.id), replaced_disk(leader, change));
                }
                let request = remaining.request(disk.as_deref());
                let attempt =
                    attempt(client, leader, (&remaining, &request), end, interrupted, &mut progress);
                match attempt.await? {
                    Attempt::Done => return Ok(()),
                    Attempt::NotLeading => {}
                    Attempt::Interrupted => interrupted = true,
                }
            }
        }
        if client.clock.now() >= end {
            return Err(timed_out(change));
        }
        client.pause().await;
    }
}

/// Sends the change to one master, and reports its status until it responds.
async fn attempt(
    client: &MasterClient,
    leader: &MasterStatus,
    (change, request): (&Change, &Request),
    end: Time,
    repeated: bool,
    progress: &mut ChangeProgress,
) -> Result<Attempt, CommandError> {
    let address = &leader.answered_at;
    let mut response = std::pin::pin!(send(address, request, end.since(client.clock.now())));
    let mut missed = 0;
    loop {
        let status = async {
            client.pause().await;
            status_of(address).await
        };
        tokio::select! {
            biased;
            response = &mut response => return match response {
                Ok(Response { status: 200, .. }) => Ok(Attempt::Done),
                Ok(Response { status: 307, .. }) => Ok(Attempt::NotLeading),
                // The master was deposed during the change, or is shutting down.
                Ok(Response { status: 503, .. }) => Ok(Attempt::Interrupted),
                Ok(Response { body, .. }) if repeated => {
                    Err(format!("{body} (the request was repeated, because the first leader was lost)").into())
                }
                Ok(Response { body, .. }) => Err(body.into()),
                Err(_) if client.clock.now() >= end => Err(timed_out(change)),
                Err(_) => {
                    progress.report("connection to the leader lost; looking for the next one".to_owned());
                    Ok(Attempt::Interrupted)
                }
            },
            status = status => match status {
                Ok(status) => {
                    missed = 0;
                    if progress.update(&status, change) {
                        return Ok(Attempt::Done);
                    }
                }
                Err(_) => {
                    missed += 1;
                    if missed >= MAX_MISSED_STATUSES {
                        progress.report("the leader does not answer; looking for the next one".to_owned());
                        return Ok(Attempt::Interrupted);
                    }
                }
            },
        }
    }
}

fn timed_out(change: &Change) -> CommandError {
    format!("timed out: the cluster has not yet {change}, but may still do so; see 'meseta masters'").into()
}

/// Returns the disk that a change replaces, so that the masters recognise a repeated request.
fn replaced_disk(leader: &MasterStatus, change: &Change) -> Option<String> {
    let Change::Replace { old, .. } = change else { return None };
    // Older masters do not know the disk.
    leader.masters.iter().find(|member| member.disk.is_some())?;
    let member = leader.masters.iter().find(|member| member.id == *old);
    Some(member.and_then(|member| member.disk.clone()).unwrap_or_else(|| NO_DISK.to_owned()))
}

/// Returns the part of a change that is left after its leader was lost. `first_leader` is the master that led when the
/// change was requested for the first time.
fn remaining_change(
    cluster: &ClusterStatus,
    change: &Change,
    first_leader: Option<MemberId>,
) -> Option<Change> {
    let Some(leader) = cluster.leader() else { return Some(change.clone()) };
    let member = |id: MemberId| leader.masters.iter().find(|member| member.id == id);
    let votes = |id: MemberId, address: &String| {
        member(id).is_some_and(|member| member.address == *address && member.role != MemberRole::Learner)
    };
    let done = match change {
        Change::Add { id, address } => votes(*id, address),
        Change::Remove { id } => member(*id).is_none(),
        Change::Replace { old, new, address } if old == new => {
            if member(*old).is_some_and(|member| member.role == MemberRole::Learner) {
                // The old disk is removed already. To replace the master again would remove the new one.
                return Some(Change::Add { id: *new, address: address.clone() });
            }
            // A master that is replaced by itself did not answer before: if it answers, it is the new one.
            votes(*new, address) && cluster.0.contains_key(new)
        }
        Change::Replace { old, new, address } => votes(*new, address) && member(*old).is_none(),
        Change::Transfer { to: Some(to) } => leader.id == *to,
        Change::Transfer { to: None } => first_leader.is_some_and(|first| first != leader.id),
    };
    (!done).then(|| change.clone())
}

/// Reports the progress of a change, without repeating a message.
struct ChangeProgress {
    report: fn(&str),
    last: String,
    until: Until,
}

impl ChangeProgress {
    fn report(&mut self, message: String) {
        if message != self.last {
            (self.report)(&message);
            self.last = message;
        }
    }

    /// Reports the progress that the leader's status shows. Returns whether the command can stop waiting.
    fn update(&mut self, status: &MasterStatus, change: &Change) -> bool {
        let Some(in_progress) = &status.change else { return false };
        let new = match change {
            Change::Add { id, .. } | Change::Replace { new: id, .. } => Some(*id),
            Change::Remove { .. } | Change::Transfer { .. } => None,
        };
        let learner = status.masters.iter().find(|member| Some(member.id) == new);
        let learner = learner.filter(|member| member.role == MemberRole::Learner);
        if self.until == Until::Started && learner.is_some() {
            return true;
        }
        self.report(match learner {
            Some(learner) if learner.active == Some(false) => format!(
                "{in_progress}: no answer from {}; is the master running, and is the address right?",
                learner.address
            ),
            Some(Member { matched: Some(matched), .. }) => {
                format!("{in_progress}: {matched} of {} log entries copied", status.commit)
            }
            _ => in_progress.clone(),
        });
        false
    }
}

#[cfg(test)]
mod tests;
