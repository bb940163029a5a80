//! Changes the members of a cluster: asks the leader, reports progress, and continues with the next leader
//! after a failover.

use std::fmt;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use api::ApiError;
use api::masters::{
    AddMaster, MasterStatus, Member, MemberId, MemberRole, NO_DISK, RemoveMaster, ReplaceMaster,
    TransferLeadership,
};
use libactor::Time;
use ureq::http::StatusCode;

use crate::leader::{RETRY_INTERVAL, in_background};
use crate::login::Server;
use crate::{Client, ClientError, ClusterStatus, Request, Response};

/// Number of status requests that the leader may leave unanswered in a row before another leader is looked
/// for.
const MAX_MISSED_STATUSES: u32 = 3;

/// Change of the cluster's members or its leader. Its text describes the completed change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a master that was started with `--join`.
    Add {
        /// The number of the new master.
        id: MemberId,
        /// Its address as `host:port`.
        address: String,
    },
    /// Removes a master for good.
    Remove {
        /// The number of the master.
        id: MemberId,
    },
    /// Adds `new` and removes `old` in one step. The same ID with an empty work directory is allowed.
    Replace {
        /// The master that is removed.
        old: MemberId,
        /// The master that is added.
        new: MemberId,
        /// Address of the new master as `host:port`.
        address: String,
    },
    /// Lets another master lead.
    Transfer {
        /// Master that shall lead; `None` lets the leader choose.
        to: Option<MemberId>,
    },
}

impl Change {
    /// Returns the request for this change. `disk` is the one that is replaced.
    fn request(&self, disk: Option<&str>) -> Request {
        match self.clone() {
            Self::Add { id, address } => Request::post("/masters/add", &AddMaster { id, address }),
            Self::Remove { id } => Request::post("/masters/remove", &RemoveMaster { id }),
            Self::Replace { old, new, address } => {
                let disk = disk.filter(|_| old == new).map(str::to_owned);
                Request::post("/masters/replace", &ReplaceMaster { old, new, address, disk })
            }
            Self::Transfer { to } => Request::post("/masters/transfer", &TransferLeadership { to }),
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { id, address } => write!(f, "added master {id} at {address}"),
            Self::Remove { id } => write!(f, "removed master {id}"),
            Self::Replace { old, new, address } => {
                write!(f, "replaced master {old} by master {new} at {address}")
            }
            Self::Transfer { to: Some(id) } => write!(f, "transferred leadership to master {id}"),
            Self::Transfer { to: None } => write!(f, "transferred leadership"),
        }
    }
}

/// Point at which the client stops waiting for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The new master is a member. The leader completes the change without the client.
    Started,
    /// The change is complete.
    Done,
}

/// Reason why a change of the members is not known to be complete.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// No master answers.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The leader has rejected the change.
    #[error(transparent)]
    Rejected(ApiError),
    /// A later leader has rejected the change, of which the first one may have made a part.
    #[error("{0} (the request was repeated, because the first leader was lost)")]
    RejectedAfterFailover(ApiError),
    /// The time is over, and the leader may still complete the change.
    #[error("timed out: the cluster has not yet {0}, but may still do so; see 'meseta cluster master list'")]
    TimedOut(Change),
}

/// Outcome of one request to a leader.
enum Attempt {
    Done,
    Rejected(ApiError),
    /// The master does not lead and has done nothing.
    NotLeading,
    /// The response is lost. The leader may have completed the change, or a part of it.
    Interrupted,
}

impl Attempt {
    fn of(response: &Response) -> Self {
        match response.status {
            StatusCode::OK => Self::Done,
            StatusCode::TEMPORARY_REDIRECT => Self::NotLeading,
            // The master was deposed during the change, or is shutting down.
            StatusCode::SERVICE_UNAVAILABLE => Self::Interrupted,
            _ => Self::Rejected(response.error()),
        }
    }
}

impl Client {
    /// Returns the first status in which a master leads, or else the status after `patience`.
    ///
    /// # Errors
    /// No master answers.
    pub fn status_after_election(&self, patience: Duration) -> Result<ClusterStatus, ClientError> {
        let is_electing = |status: &Result<ClusterStatus, ClientError>| match status {
            Ok(cluster) => cluster.leaderless_reason().is_some(),
            Err(error) => matches!(error, ClientError::NoLeader(_)),
        };
        self.poll(patience, || self.status(), is_electing)
    }

    /// Asks the leader for a change of the members, and waits for it. `report` receives the progress.
    ///
    /// # Errors
    /// The leader rejects the change, no master answers, or the change takes longer than `timeout`.
    pub fn change_members(
        &self,
        change: &Change,
        timeout: Duration,
        until: Until,
        report: fn(&str),
    ) -> Result<(), MembershipError> {
        let end = self.clock().now() + timeout;
        let mut progress = ChangeProgress { report, last: String::new(), until };
        let mut was_interrupted = false;
        let mut first_leader = None;
        let mut disk = None;
        loop {
            let cluster = match self.status() {
                Ok(cluster) => cluster,
                // The masters are starting or overloaded, which passes.
                Err(ClientError::NoLeader(problem)) if self.clock().now() < end => {
                    progress.report(problem);
                    self.pause();
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            let remaining = if was_interrupted {
                remaining_change(&cluster, change, first_leader)
            } else {
                Some(change.clone())
            };
            let Some(remaining) = remaining else { return Ok(()) };
            if let Some(leader) = cluster.leader() {
                if first_leader.is_none() {
                    first_leader = Some(leader.id);
                    disk = replaced_disk(leader, change);
                }
                match self.attempt(&leader.answered_at, &remaining, disk.as_deref(), end, &mut progress)? {
                    Attempt::Done => return Ok(()),
                    Attempt::Rejected(error) if was_interrupted => {
                        return Err(MembershipError::RejectedAfterFailover(error));
                    }
                    Attempt::Rejected(error) => return Err(MembershipError::Rejected(error)),
                    Attempt::NotLeading => {}
                    Attempt::Interrupted => was_interrupted = true,
                }
            } else {
                progress.report(cluster.leaderless_reason().unwrap_or_default());
            }
            if self.clock().now() >= end {
                return Err(MembershipError::TimedOut(change.clone()));
            }
            self.pause();
        }
    }

    /// Sends the change to the master at `host:port`, and reports its status until it responds.
    fn attempt(
        &self,
        address: &str,
        change: &Change,
        disk: Option<&str>,
        end: Time,
        progress: &mut ChangeProgress,
    ) -> Result<Attempt, MembershipError> {
        let request = change.request(disk).with_timeout(end.since(self.clock().now()));
        let client = self.clone();
        let leader = address.to_owned();
        let (sender, responses) = sync_channel(1);
        in_background(sender, move || client.exchange(&leader, Server::Master, &request))
            .map_err(|error| error.at(address))?;
        let mut missed = 0;
        loop {
            match responses.recv_timeout(RETRY_INTERVAL) {
                Ok(Ok(response)) => return Ok(Attempt::of(&response)),
                _ if self.clock().now() >= end => return Err(MembershipError::TimedOut(change.clone())),
                Ok(Err(_)) => {
                    progress.report("connection to the leader lost; looking for the next one".to_owned());
                    return Ok(Attempt::Interrupted);
                }
                Err(_) if missed >= MAX_MISSED_STATUSES => {
                    progress.report("the leader does not answer; looking for the next one".to_owned());
                    return Ok(Attempt::Interrupted);
                }
                Err(_) => {}
            }
            let Ok(status) = self.status_of(address) else {
                missed += 1;
                continue;
            };
            missed = 0;
            if progress.update(&status, change) {
                return Ok(Attempt::Done);
            }
        }
    }
}

/// Returns the disk that a change replaces, so that the masters recognise a repeated request.
fn replaced_disk(leader: &MasterStatus, change: &Change) -> Option<String> {
    let Change::Replace { old, .. } = change else { return None };
    let member = leader.masters.iter().find(|member| member.id == *old);
    Some(member.and_then(|member| member.disk.clone()).unwrap_or_else(|| NO_DISK.to_owned()))
}

/// Returns the part of a change that is left after its leader was lost. `first_leader` is the master that led
/// when the change was requested for the first time.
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

    /// Reports the progress that the leader's status shows. Returns whether the client can stop waiting.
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
