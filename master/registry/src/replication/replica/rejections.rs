//! Reasons to reject a membership change.

use super::Replica;
use crate::MemberId;
use crate::replication::limits::MAX_MEMBERS;
use protocol::validate::Invalid;

impl Replica {
    /// Returns whether a master has sent a message recently. Always true for this one.
    pub(super) fn responds(&self, id: MemberId) -> bool {
        let received = self.peers.get(&id).and_then(|peer| peer.received);
        id == self.identity.id || received.is_some_and(|since| !self.passed(since, 2))
    }

    pub(super) fn votes(&self, id: MemberId) -> bool {
        self.members.voters.contains(&id.0)
    }

    pub(super) fn reject_unknown(&self, id: MemberId) -> Result<(), Invalid> {
        if self.state.masters.contains_key(&id) {
            return Ok(());
        }
        let known: Vec<String> = self.state.masters.keys().map(MemberId::to_string).collect();
        Err(Invalid(format!("there is no master {id}; there are {}", known.join(", "))))
    }

    /// Rejects a member id that cannot be given to a new master.
    pub(super) fn reject_number(&self, id: MemberId) -> Result<(), Invalid> {
        if id.0 == 0 {
            return Err(Invalid("0 is not the number of a master: numbers begin at 1".to_owned()));
        }
        if let Some(member) = self.state.masters.get(&id) {
            return Err(Invalid(format!(
                "number {id} is in use by the master at {}: choose another one",
                member.address
            )));
        }
        if self.state.former_masters.contains_key(&id) {
            return Err(Invalid(format!(
                "number {id} was used before: choose another one, or replace master {id} by itself if it has a new disk"
            )));
        }
        if self.state.masters.len() >= MAX_MEMBERS {
            return Err(Invalid(format!("a cluster can have at most {MAX_MEMBERS} masters")));
        }
        Ok(())
    }

    pub(super) fn reject_address(&self, id: MemberId, address: &str) -> Result<(), Invalid> {
        let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
        if port.and_then(|(_, port)| port.parse::<u16>().ok()).is_none_or(|port| port == 0)
            || address.len() > 261
        {
            return Err(Invalid(format!(
                "expected host:port as the address of master {id}, not {address:?}"
            )));
        }
        let other =
            self.state.masters.iter().find(|(other, member)| **other != id && member.address == address);
        match other {
            Some((other, _)) => Err(Invalid(format!("master {other} already has the address {address}"))),
            None => Ok(()),
        }
    }

    /// Rejects a change after which no majority of the voters would respond.
    pub(super) fn reject_minority(&self, leaves: MemberId, comes: Option<MemberId>) -> Result<(), Invalid> {
        let stay = self.members.voters.iter().map(|id| MemberId(*id)).filter(|id| *id != leaves);
        let after: Vec<MemberId> = stay.chain(comes).collect();
        if after.is_empty() {
            return Err(Invalid(format!(
                "master {leaves} is the last one that votes: add another master first"
            )));
        }
        let silent: Vec<String> =
            after.iter().filter(|id| !self.responds(**id)).map(MemberId::to_string).collect();
        if (after.len() - silent.len()) * 2 > after.len() {
            return Ok(());
        }
        Err(Invalid(format!(
            "without master {leaves} there would be no majority: of {} remaining voters, these do not respond: {}. \
             Start them, or remove them first",
            after.len(),
            silent.join(", ")
        )))
    }
}
