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

mod rewrites;
mod secrets;
mod templates;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::events::EventKind;
use api::job_file::{ChangeReaction, JobId};
use protocol::task_files::TemplateNeeds;

pub use secrets::SecretIndex;
pub(in crate::core) use templates::address_bytes;

use crate::core::Jobs;
use crate::core::admission::Submission;
use crate::core::alarms::Alarm;
use crate::core::store::{JobVersion, SeenInputs};
use crate::launch::json_hash;
use crate::limits::INPUTS_INTERVAL;

/// The state that a new leader derives from the records.
#[derive(Debug, Default)]
pub(in crate::core) struct ConfigurationMemory {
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

impl Jobs {
    /// Starts an update of a service, or sends new files to its tasks, if its inputs have changed.
    pub(in crate::core) fn review_inputs(&mut self, name: &JobId) {
        let version = self.current(name).clone();
        let spec = &version.spec;
        let has_inputs = !spec.files.is_empty() || spec.startup_secrets().next().is_some();
        if !has_inputs || spec.on_change == ChangeReaction::Ignore {
            self.configuration.watches.remove(name);
            if self.tables.jobs[name].inputs.is_some() {
                self.tables.jobs.edit(name).inputs = None;
            }
            return;
        }
        let watch = self.configuration.watches.entry(name.clone()).or_default();
        let previous = std::mem::replace(&mut watch.version, version.number);
        if previous != version.number {
            watch.needs = Arc::new(spec.file_needs());
        }
        let needs = watch.needs.clone();
        if previous != version.number
            && self.find_version(name, previous).is_some_and(|old| old.spec.files != spec.files)
        {
            // A corrected text need not make a new kind of task, which would start without the delays of the old one.
            self.tables.jobs.edit(name).clear_delays();
        }
        for written in needs.services.union(&needs.instances) {
            let followed = templates::resolve(name, written);
            let state = self.address_state(&followed);
            let new = AddressFollowers { state, jobs: BTreeSet::new() };
            self.configuration.followers.entry(followed).or_insert(new).jobs.insert(name.clone());
        }
        if spec.on_change.rewrites() {
            self.compare_inputs(&version, &TemplateNeeds::default());
            self.send_files(name, &needs);
        } else {
            self.compare_inputs(&version, &needs);
        }
    }

    fn compare_inputs(&mut self, version: &JobVersion, needs: &TemplateNeeds) {
        let name = &version.spec.name;
        let old = self.tables.jobs[name].inputs.as_deref().cloned().unwrap_or_default();
        let mut new = SeenInputs { secrets: BTreeMap::new(), addresses: BTreeMap::new(), ..old.clone() };
        for secret in version.spec.startup_secrets().chain(&needs.secrets) {
            let stamp = self
                .configuration
                .secrets
                .stamp(&version.owner(), secret)
                .max(old.secrets.get(secret).copied());
            new.secrets.extend(stamp.map(|stamp| (secret.clone(), stamp)));
        }
        let files = self.template_inputs(&version.spec, needs);
        for service in needs.services.union(&needs.instances) {
            new.addresses.insert(
                service.clone(),
                json_hash(&(files.services.get(service), files.instances.get(service))),
            );
        }
        let mut cause =
            first_change(&old.secrets, &new.secrets).map(|secret| format!("the secret '{secret}' changed"));
        let has_tasks = self.tasks(name).any(|task| task.template == version.template && !task.is_stopping());
        if cause.is_none()
            && let Some(service) = first_change(&old.addresses, &new.addresses)
        {
            if has_tasks && (version.at..version.at + INPUTS_INTERVAL).contains(&self.now) {
                self.timers.set(Alarm::Inputs(name.clone()), version.at + INPUTS_INTERVAL);
                return;
            }
            cause = Some(format!("the addresses of '{service}' changed"));
        }
        if new.secrets != old.secrets {
            // Launches may have failed for lack of the right value.
            self.tables.jobs.edit(name).clear_delays();
        }
        if let Some(cause) = cause {
            new.outdated_until = self.tables.jobs[name].launched;
            // A new value may also repair an update that has failed.
            if has_tasks || (self.tables.jobs[name].is_overdue() && new.secrets != old.secrets) {
                self.update_for_inputs(version, &cause);
            }
            new.cause = cause;
        }
        if new != old {
            self.tables.jobs.edit(name).inputs = Some(Box::new(new));
        }
    }

    /// Replaces the tasks by those of the same images. An update that waits for its promotion continues to wait.
    fn update_for_inputs(&mut self, current: &JobVersion, cause: &str) {
        let name = &current.spec.name;
        let next = self.next_version(Submission::from(current));
        let digests = current.digests.clone();
        let version = JobVersion {
            template: next.number,
            configured_at: next.at,
            note: cause.to_owned(),
            digests,
            ..next
        };
        let installed = if self.canaries(name).is_some() {
            self.install(vec![version])
        } else {
            self.install_without_canaries(version)
        };
        if let Err(refusal) = installed {
            self.report_input_failure(name, format!("cannot update after {cause}: {refusal}"));
        }
    }

    fn report_input_failure(&mut self, name: &JobId, failure: String) {
        self.record_event_as(name, EventKind::UpdateFailed, &failure);
        self.tables.jobs.edit(name).update_failure = Some(failure);
    }

    /// Returns a warning if instances have outdated inputs, and no update is replacing them.
    pub(crate) fn inputs_warning(&self, name: &JobId) -> Option<String> {
        let job = &self.tables.jobs[name];
        let inputs = job.inputs.as_deref().filter(|_| job.rollout.is_none())?;
        if inputs.has_failed_rewrite && job.update_failure.is_some() && job.is_active() {
            return Some("has instances with outdated files".to_owned());
        }
        let mut tasks = self.tables.tasks.of(name);
        let is_outdated = tasks.any(|(key, task)| key.serial <= inputs.outdated_until && !task.is_stopping());
        is_outdated.then(|| {
            format!("has instances from before {}; 'meseta restart {name}' replaces them", inputs.cause)
        })
    }

    fn address_state(&self, name: &JobId) -> u64 {
        let serving: Vec<_> =
            self.tasks(name).filter(|task| task.is_serving()).map(|task| &task.id).collect();
        json_hash(&(self.find_current(name).map(|version| version.at), serving))
    }

    /// Wakes the services whose templates name a job that was just reviewed. Their reviews register them again.
    pub(in crate::core) fn wake_address_followers(&mut self, name: &JobId) {
        if !self.is_active(name) {
            self.configuration.watches.remove(name);
        }
        let followers = self.configuration.followers.get(name);
        if followers.is_some_and(|own| own.state != self.address_state(name)) {
            self.stale.extend(self.configuration.followers.remove(name).unwrap_or_default().jobs);
        }
    }

    /// Forgets the followers that have ended, or no longer name a service.
    pub(in crate::core) fn sweep_address_followers(&mut self) {
        let followers = std::mem::take(&mut self.configuration.followers);
        self.stale.extend(followers.into_values().flat_map(|own| own.jobs));
    }
}

/// Returns the first name that has different values in two maps.
fn first_change<'a>(old: &'a BTreeMap<String, u64>, new: &BTreeMap<String, u64>) -> Option<&'a String> {
    old.iter().find(|(name, value)| new.get(*name).is_some_and(|other| other != *value)).map(|(name, _)| name)
}
