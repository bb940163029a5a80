//! The reaction of services to new secrets, addresses and files.
//!
//! A job's record has the inputs that it has last seen. A review compares them with the present ones, so a change is
//! not lost in a failover, and the rollback of a failed update does not start that update again.
//!
//! | module | content |
//! |---|---|
//! | `secrets` | the times of the secrets' values, and the jobs that use a secret |
//! | `templates` | the files of a task with the addresses of services |
//! | `rewrites` | new files for running tasks |
//!
//! The record of a service has the times of its secrets, and hashes of the addresses in its templates. When they
//! change, the scheduler rolls out an ordinary update, or has the executors rewrite the files and signal their tasks.
//!
//! A template can allocate any amount of memory, so only the executor of its task evaluates it. The containerizer
//! mounts an empty file in memory at each path, and the executor fills it. Rendered files thus reach neither the
//! registry nor an API.

mod rewrites;
mod secrets;
mod templates;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::job_file::{ChangeReaction, JobId};
use protocol::task_files::TemplateNeeds;

pub(crate) use rewrites::RewriteAnswer;
pub use secrets::SecretIndex;
pub(crate) use templates::{TemplateView, address_bytes};

use crate::launch::json_hash;
use crate::store::{JobVersion, SeenInputs, Tables};

/// The state that a new leader derives from the records.
#[derive(Debug, Default)]
pub(crate) struct ConfigurationMemory {
    secrets: Arc<SecretIndex>,
    /// The active services with secrets or files.
    watches: BTreeMap<JobId, InputWatch>,
    /// The services whose templates name another service, by the name of that service.
    followers: BTreeMap<JobId, AddressFollowers>,
}

#[derive(Debug, Default)]
struct InputWatch {
    /// The number of the version whose files have these needs.
    version: u64,
    needs: Arc<TemplateNeeds>,
    rewrite: rewrites::RewriteProgress,
}

#[derive(Debug, Default)]
struct AddressFollowers {
    /// The hash of the followed service's version and ready tasks.
    state: u64,
    jobs: BTreeSet<JobId>,
}

impl Tables {
    fn address_state(&self, name: &JobId) -> u64 {
        let serving: Vec<_> =
            self.tasks(name).filter(|task| task.is_serving()).map(|task| &task.id).collect();
        json_hash(&(self.find_current(name).map(|version| version.at), serving))
    }
}

impl ConfigurationMemory {
    /// Returns the services whose templates name a job whose addresses have changed.
    /// Their reviews register them again.
    pub(crate) fn take_followers(&mut self, tables: &Tables, name: &JobId) -> BTreeSet<JobId> {
        if !tables.is_active(name) {
            self.watches.remove(name);
        }
        let followers = self.followers.get(name);
        if followers.is_some_and(|own| own.state != tables.address_state(name)) {
            return self.followers.remove(name).unwrap_or_default().jobs;
        }
        BTreeSet::new()
    }

    /// Registers the inputs of the current version of a service. Returns the needs of its files, if it reacts to changes.
    pub(crate) fn watch_inputs(
        &mut self,
        tables: &mut Tables,
        version: &JobVersion,
    ) -> Option<Arc<TemplateNeeds>> {
        let spec = &version.spec;
        let name = &spec.name;
        let has_inputs = !spec.task.files.is_empty() || spec.task.startup_secrets().next().is_some();
        if !has_inputs
            || version.counts_workers()
            || spec.service().is_some_and(|service| service.on_change == ChangeReaction::Ignore)
        {
            self.watches.remove(name);
            if tables.jobs[name].inputs.is_some() {
                tables.jobs.edit(name).inputs = None;
            }
            return None;
        }
        let watch = self.watches.entry(name.clone()).or_default();
        let previous = std::mem::replace(&mut watch.version, version.number);
        if previous != version.number {
            watch.needs = version.file_needs().clone();
        }
        let needs = watch.needs.clone();
        if previous != version.number
            && tables.find_version(name, previous).is_some_and(|old| old.spec.task.files != spec.task.files)
        {
            // A corrected text need not make a new kind of task, which would start without the delays of the old one.
            tables.jobs.edit(name).clear_delays();
        }
        for written in needs.services.union(&needs.instances) {
            let followed = templates::resolve(name, written);
            let state = tables.address_state(&followed);
            let new = AddressFollowers { state, jobs: BTreeSet::new() };
            self.followers.entry(followed).or_insert(new).jobs.insert(name.clone());
        }
        Some(needs)
    }

    /// Returns the inputs that a version has now. A removed secret retains its old stamp.
    pub(crate) fn present_inputs(
        &self,
        templates: &TemplateView<'_>,
        version: &JobVersion,
        needs: &TemplateNeeds,
        old: &SeenInputs,
    ) -> SeenInputs {
        let mut new = SeenInputs { secrets: BTreeMap::new(), addresses: BTreeMap::new(), ..old.clone() };
        for secret in version.spec.task.startup_secrets().chain(&needs.secrets) {
            let stamp = self.secrets.stamp(&version.owner(), secret).max(old.secrets.get(secret).copied());
            new.secrets.extend(stamp.map(|stamp| (secret.clone(), stamp)));
        }
        let files = templates.template_inputs(&version.spec, needs);
        for service in needs.services.union(&needs.instances) {
            new.addresses.insert(
                service.clone(),
                json_hash(&(files.services.get(service), files.instances.get(service))),
            );
        }
        new
    }

    /// Removes and returns all followers, some of which may have ended, or may no longer name a service.
    pub(crate) fn take_all_followers(&mut self) -> impl Iterator<Item = JobId> {
        std::mem::take(&mut self.followers).into_values().flat_map(|own| own.jobs)
    }
}

/// Returns the first name that has different values in two maps.
pub(crate) fn first_change<'a>(
    old: &'a BTreeMap<String, u64>,
    new: &BTreeMap<String, u64>,
) -> Option<&'a String> {
    old.iter().find(|(name, value)| new.get(*name).is_some_and(|other| other != *value)).map(|(name, _)| name)
}
