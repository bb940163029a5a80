//! The scheduler's view of the secrets. It contains nothing that depends on their values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{ChangeReaction, JobId};
use api::secrets::{SecretEffect, SecretList, SecretUse};
use protocol::{Owner, TeamName};

use super::ConfigurationMemory;
use crate::store::{JobUse, JobVersion, Tables};

/// The secrets of all teams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecretIndex(BTreeMap<TeamName, BTreeMap<String, IndexedSecret>>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct IndexedSecret {
    team: TeamName,
    stamp: u64,
    /// Unlike the stamp, this also rises when a value is set again after the loss of its key.
    version: u64,
    principals: BTreeSet<String>,
}

impl SecretIndex {
    /// Adds or replaces a secret. `stamp` rises with each new value, and `principals` may use a secret of the team `default`.
    pub fn insert(&mut self, team: TeamName, name: &str, stamp: u64, principals: BTreeSet<String>) {
        self.add(name, IndexedSecret { team, stamp, version: 0, principals });
    }

    fn add(&mut self, name: &str, secret: IndexedSecret) {
        self.0.entry(secret.team.clone()).or_default().insert(name.to_owned(), secret);
    }

    /// Returns the secret that the master gives to a task: that of its team, or else a shared one.
    fn find(&self, owner: &Owner, name: &str) -> Option<&IndexedSecret> {
        let of_team = |team: &TeamName| self.0.get(team)?.get(name);
        let is_shared = |secret: &&IndexedSecret| {
            owner.submitter.as_ref().is_none_or(|own| secret.principals.contains(own))
        };
        let own = of_team(&owner.team).filter(|_| !owner.team.is_default());
        own.or_else(|| of_team(&TeamName::default()).filter(is_shared))
    }

    pub(super) fn version(&self, owner: &Owner, name: &str) -> Option<u64> {
        self.find(owner, name).map(|secret| secret.version)
    }

    pub(super) fn stamp(&self, owner: &Owner, name: &str) -> Option<u64> {
        self.find(owner, name).map(|secret| secret.stamp)
    }
}

impl From<SecretList> for SecretIndex {
    fn from(list: SecretList) -> Self {
        let mut index = Self::default();
        for secret in list.secrets {
            if let Ok(team) = secret.team.parse() {
                let stamp = secret.changed_millis();
                index.add(
                    &secret.name,
                    IndexedSecret { team, stamp, version: secret.version, principals: secret.principals },
                );
            }
        }
        index
    }
}

/// Returns the effect of a new value on a job, if the job names the secret.
fn effect_on(version: &JobVersion, secret: &str) -> Option<SecretEffect> {
    let spec = &version.spec;
    let is_at_startup = spec.task.startup_secrets().any(|name| name == secret);
    let is_in_file = !spec.task.files.is_empty() && version.file_needs().secrets.contains(secret);
    if !is_at_startup && !is_in_file {
        let is_needed = spec.task.pull_secret.as_deref() == Some(secret)
            || spec.task.certificate_secrets().any(|name| name == secret);
        return is_needed.then_some(SecretEffect::NextUse);
    }
    let is_ignored = spec.service().is_none_or(|service| service.on_change == ChangeReaction::Ignore);
    Some(if is_ignored || version.counts_workers() {
        SecretEffect::NextUse
    } else if spec.rewrites_files() && !is_at_startup {
        SecretEffect::Rewrite
    } else {
        SecretEffect::Update
    })
}

impl ConfigurationMemory {
    pub(crate) fn has_secret(&self, owner: &Owner, name: &str) -> bool {
        self.secrets.find(owner, name).is_some()
    }

    /// Returns the jobs with a secret that was set again after the loss of its key.
    pub(crate) fn users_of_repaired(&self, tables: &Tables, secrets: &SecretIndex) -> BTreeSet<JobId> {
        let mut users = BTreeSet::new();
        for (name, new) in secrets.0.values().flatten() {
            let old = self.secrets.0.get(&new.team).and_then(|own| own.get(name));
            if old.is_some_and(|old| old.stamp == new.stamp && old.version < new.version) {
                users.extend(self.uses_of_secret(tables, &new.team, name).map(|one| one.job));
            }
        }
        users
    }

    /// Returns the services that may use a secret which has changed.
    pub(crate) fn replace_secrets(&mut self, secrets: &Arc<SecretIndex>) -> Vec<JobId> {
        let old = std::mem::replace(&mut self.secrets, secrets.clone());
        let has_changed = |team: &TeamName| old.0.get(team) != secrets.0.get(team);
        let teams: BTreeSet<&TeamName> =
            old.0.keys().chain(secrets.0.keys()).filter(|team| has_changed(team)).collect();
        let is_concerned =
            |name: &&JobId| teams.contains(&name.team()) || teams.contains(&TeamName::default());
        self.watches.keys().filter(is_concerned).cloned().collect()
    }

    /// Returns the active jobs that need a secret, also for the rollback of an unfinished update.
    pub(crate) fn uses_of_secret(
        &self,
        tables: &Tables,
        team: &TeamName,
        secret: &str,
    ) -> impl Iterator<Item = SecretUse> {
        let teams: Vec<TeamName> =
            if team.is_default() { tables.jobs.teams().cloned().collect() } else { vec![team.clone()] };
        let effect = move |version: &JobVersion| {
            let effect = effect_on(version, secret)?;
            let owner = version.owner();
            let source = self.secrets.find(&owner, secret).map_or(&owner.team, |found| &found.team);
            (owner.team == *team || source == team).then_some(effect)
        };
        let names = teams.into_iter().flat_map(move |own| {
            let mut names: BTreeSet<&JobId> =
                tables.jobs_with(JobUse::Secret(own.clone(), secret.to_owned())).collect();
            names.extend(tables.jobs_with(JobUse::IndirectSecrets(own)));
            names
        });
        names.filter(|name| tables.is_active(name)).filter_map(move |name| {
            let of_fallback = || effect(tables.fallback(name)?).map(|_| SecretEffect::NextUse);
            let mut effect = effect(tables.current(name)).or_else(of_fallback)?;
            if effect == SecretEffect::Rewrite && tables.tasks(name).any(|task| task.keeps_files) {
                effect = SecretEffect::NextUse;
            }
            Some(SecretUse { job: name.clone(), effect })
        })
    }
}
