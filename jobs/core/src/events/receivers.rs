//! The receivers of teams and jobs, and the choice of those that get an event.

use api::events::EventKind;
use api::job_file::limits::MAX_NAME_BYTES;
use api::notifications::{MAX_RULES, NotifyRule, Recipient, UrlSource};
use libactor::Time;
use protocol::{Owner, TeamName};

use super::EventWriter;
use crate::answers::Refusal;
use crate::limits::{MAX_JOB_RECEIVERS, NOTICE_LIFETIME};
use crate::store::{EventId, JobVersion, LoggedEvent, ReceiverKey, ReceiverRecord};

impl ReceiverRecord {
    fn new(rule: NotifyRule, owner: Owner) -> Self {
        Self {
            rule,
            owner,
            used_at: Time::default(),
            delivered: 0,
            dropped: 0,
            announced_drops: 0,
            error: None,
            is_reported: false,
            failures: 0,
        }
    }
}

/// The kinds of recipients that the scheduler's settings permit.
#[derive(Clone, Debug, Default)]
pub struct DeliveryAbilities {
    /// The domains to which members can send mail; `*` stands for all. Absent without a mail server.
    pub mail_domains: Option<Vec<String>>,
    /// Whether the scheduler can read the cluster's secrets.
    pub reads_secrets: bool,
}

impl DeliveryAbilities {
    /// Checks that an owner can notify a recipient, as far as that is known without a connection.
    ///
    /// # Errors
    /// A setting is missing, or excludes the recipient.
    pub fn check(&self, to: &Recipient, owner: &Owner) -> Result<(), Refusal> {
        let problem = match (to, &self.mail_domains) {
            (Recipient::Mail(_), None) => {
                "the masters have no mail server; an administrator can set --smtp_url"
            }
            (Recipient::Mail(address), Some(domains)) if owner.submitter.is_some() => {
                let (_, domain) = address.split_once('@').unwrap_or_default();
                if domains.iter().any(|allowed| allowed == "*" || allowed.eq_ignore_ascii_case(domain)) {
                    return Ok(());
                }
                "its domain is not in the masters' --smtp_domains"
            }
            (Recipient::Webhook(_, UrlSource::Secret(_)), _) if !self.reads_secrets => {
                "this cluster's scheduler cannot read secrets; give the URL to 'meseta team notify add'"
            }
            (Recipient::Mail(_) | Recipient::Webhook(..), _) => return Ok(()),
        };
        Err(Refusal::Invalid(format!("cannot notify {to}: {problem}")))
    }
}

impl EventWriter<'_> {
    pub(crate) fn set_notify_rule(
        &mut self,
        name: &str,
        rule: NotifyRule,
        owner: Owner,
    ) -> Result<(), Refusal> {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || !name.chars().all(is_allowed) {
            let problem = format!(
                "the name of a rule must have 1 to {MAX_NAME_BYTES} letters, digits, '-', '_' and '.'"
            );
            return Err(Refusal::Invalid(problem));
        }

        let key = ReceiverKey { team: owner.team.clone(), name: name.to_owned() };
        if self.team_rules(&key.team).filter(|other| **other != key).count() >= MAX_RULES {
            return Err(Refusal::Conflict(format!("a team can have at most {MAX_RULES} rules; remove one")));
        }
        let record = match self.receivers.remove(&key) {
            Some(old) => ReceiverRecord { rule, owner, ..old },
            None => ReceiverRecord::new(rule, owner),
        };
        self.receivers.insert(key.clone(), record);
        self.leave_mailbox(&key);
        self.retry_soon(&key);
        Ok(())
    }

    /// Sends an event to an existing receiver alone.
    pub fn test_receiver(&mut self, key: &ReceiverKey) {
        let message = format!("test of the notification rule {key}");
        let event = self.new_event(EventKind::Info, key.team.clone(), &message);
        self.append_event(event.clone());
        self.enqueue_notice(key, &event);
        self.retry_soon(key);
    }

    pub fn remove_receiver(&mut self, key: &ReceiverKey) {
        self.remove_notices(key, EventId(u64::MAX));
        self.receivers.remove(key);
        self.leave_mailbox(key);
    }

    /// Removes the receivers of some teams, so that a later team of the same name does not inherit them.
    pub(crate) fn remove_receivers_of(&mut self, is_removed: impl Fn(&TeamName) -> bool) {
        for key in self.receivers.keys_where(|receiver| is_removed(&receiver.owner.team)) {
            self.remove_receiver(&key);
        }
    }

    /// Removes the receivers of dissolved teams, and those that no job has used for long.
    pub(crate) fn sweep_receivers(&mut self, is_dissolved: impl Fn(&TeamName) -> bool) {
        self.remove_receivers_of(is_dissolved);
        for key in self
            .receivers
            .keys_where(|receiver| receiver.used_at + 2 * NOTICE_LIFETIME <= self.conditions.now)
        {
            if !key.is_team_rule() && self.log.deliveries.is_idle(&key) {
                self.remove_receiver(&key);
            }
        }
    }

    fn team_rules(&self, team: &TeamName) -> impl Iterator<Item = &ReceiverKey> {
        self.receivers.keys_in(team).take_while(|key| key.is_team_rule())
    }

    pub(super) fn notify_team(&mut self, team: &TeamName, event: &LoggedEvent) {
        let is_interested = |key: &&ReceiverKey| {
            let ReceiverRecord { rule, is_reported, .. } = &self.receivers[*key];
            // By default, only the administrators learn about agents.
            let is_concerned = event.team == *team || !rule.on.is_empty();
            rule.includes(event.kind)
                && is_concerned
                && !(event.kind == EventKind::Undelivered && *is_reported)
        };
        for key in self.team_rules(team).filter(is_interested).cloned().collect::<Vec<_>>() {
            self.enqueue_notice(&key, event);
        }
    }

    pub(super) fn notify_for_job(&mut self, version: &JobVersion, event: &LoggedEvent) {
        for rule in version.spec.notify.iter().filter(|rule| rule.includes(event.kind)) {
            let environments = self.environments;
            let Some(to) = rule.to.unsealed(|digest| environments.private_text(&version.spec.name, digest))
            else {
                let message =
                    format!("cannot notify {}: its URL is no longer stored; submit the job again", rule.to);
                self.publish_undelivered(&event.team, &message);
                continue;
            };
            let covers = |other: &NotifyRule| other.to == to && other.includes(event.kind);
            if self.team_rules(&event.team).any(|key| covers(&self.receivers[key].rule)) {
                continue;
            }
            if let Some(key) = self.job_receiver(&event.team, &to, version.owner()) {
                self.enqueue_notice(&key, event);
            } else {
                let message = format!(
                    "cannot notify {}: jobs of the team keep {MAX_JOB_RECEIVERS} other receivers busy",
                    rule.to
                );
                self.publish_undelivered(&event.team, &message);
            }
        }
    }

    /// Returns the receiver that all jobs of an owner share for a recipient, unless there is no room for a new one.
    fn job_receiver(&mut self, team: &TeamName, to: &Recipient, owner: Owner) -> Option<ReceiverKey> {
        let receivers = &self.receivers;
        let existing = || receivers.keys_in(team).filter(|key| !key.is_team_rule());
        if let Some(key) =
            existing().find(|key| receivers[*key].rule.to == *to && receivers[*key].owner == owner)
        {
            return Some(key.clone());
        }
        if existing().count() >= MAX_JOB_RECEIVERS {
            let idle = existing().filter(|key| self.log.deliveries.is_idle(key));
            let oldest = idle.min_by_key(|key| receivers[*key].used_at)?.clone();
            self.remove_receiver(&oldest);
        }
        let key = ReceiverKey::of_jobs(team.clone(), self.random.next_u64());
        let rule = NotifyRule { to: to.clone(), on: [].into() };
        self.receivers.insert(key.clone(), ReceiverRecord::new(rule, owner));
        Some(key)
    }

    pub(super) fn publish_undelivered(&mut self, team: &TeamName, message: &str) {
        // The team gets an event. As a warning, this line would let a member flood the log.
        tracing::debug!(%team, reason = message, "notification failed");
        let event = self.new_event(EventKind::Undelivered, team.clone(), message);
        self.append_event(event.clone());
        self.notify_team(team, &event);
    }
}
