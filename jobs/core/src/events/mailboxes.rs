//! The limit of mails. It belongs to a team and a mailbox, because members can create receivers at will.

use std::collections::BTreeMap;

use api::notifications::Recipient;
use protocol::TeamName;

use crate::limits::MAX_TEAM_MAILBOXES;
use crate::store::{ReceiverKey, TeamMailbox};

impl TeamMailbox {
    /// Returns the mailbox of a recipient, unless it is a webhook.
    pub(super) fn of(team: &TeamName, to: &Recipient) -> Option<Self> {
        let Recipient::Mail(address) = to else { return None };
        let (user, domain) = address.split_once('@')?;
        let user = user.split_once('+').map_or(user, |(user, _)| user);
        Some(Self { team: team.clone(), address: format!("{user}@{domain}").to_ascii_lowercase() })
    }
}

/// The mailboxes that are getting a mail or have just got one, each with its waiting receivers in order.
#[derive(Debug, Default)]
pub(super) struct BusyMailboxes(BTreeMap<TeamName, BTreeMap<String, Vec<ReceiverKey>>>);

impl BusyMailboxes {
    /// Reserves a mailbox for one mail. Returns `false` if the receiver must wait for a release instead.
    pub(super) fn reserve(&mut self, mailbox: &TeamMailbox, key: &ReceiverKey) -> bool {
        let busy = self.0.entry(mailbox.team.clone()).or_default();
        let is_full = busy.len() >= MAX_TEAM_MAILBOXES;
        if let Some(waiting) = busy.get_mut(&mailbox.address) {
            waiting.push(key.clone());
        } else if is_full && let Some(waiting) = busy.values_mut().min_by_key(|waiting| waiting.len()) {
            // The release of any mailbox makes room.
            waiting.push(key.clone());
        } else {
            busy.insert(mailbox.address.clone(), Vec::new());
            return true;
        }
        false
    }

    /// Ends a reservation, and returns the receivers that have waited for it.
    pub(super) fn release(&mut self, mailbox: &TeamMailbox) -> Vec<ReceiverKey> {
        let Some(busy) = self.0.get_mut(&mailbox.team) else { return Vec::new() };
        let waiting = busy.remove(&mailbox.address).unwrap_or_default();
        if busy.is_empty() {
            self.0.remove(&mailbox.team);
        }
        waiting
    }

    pub(super) fn remove_waiting(&mut self, key: &ReceiverKey) {
        let Some(busy) = self.0.get_mut(&key.team) else { return };
        for waiting in busy.values_mut() {
            waiting.retain(|other| other != key);
        }
    }
}
