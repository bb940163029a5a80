//! The facts outside a job file on which its tasks depend: load, secrets and addresses.
//!
//! This part observes them, and returns a size, new files, or the inputs that it has seen. `flows/inputs.rs` decides
//! whether changed inputs cause an update, which the reconciler then treats like a change by a user.
//!
//! | module | state | result |
//! |---|---|---|
//! | `autoscaler` | recent measurements of load | the number of instances |
//! | `configuration` | the stamps of secrets, and the followers of addresses | files, and the present inputs |
//! | `credentials` | the secret of this term | keys and tokens for launches |
//!
//! # State
//! The state in the table exists only in memory. The record of a job stores its number of instances and the inputs that it
//! has last seen. The record of an attempt stores the hash of its token.
//!
//! # Invariants
//! - A review compares the stored inputs with the present ones, so a failover loses no change.
//! - The number of instances belongs to no version, so submissions and rollbacks retain it.
//! - A new leader measures for a whole `scale_down_after` before it removes an instance.
//! - The index of secrets contains nothing that depends on their values.
//! - Files may be sent twice, because an executor signals its command only if their content differs.

mod autoscaler;
mod configuration;
mod credentials;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use api::job_file::JobId;

use crate::store::Tables;

pub(super) use autoscaler::{Resize, ScalingView, is_used};
pub use configuration::SecretIndex;
pub(super) use configuration::{RewriteAnswer, TemplateView, address_bytes, first_change};
pub use credentials::{MasterContact, is_plain_script};

/// The state of this part that a failover discards.
#[derive(Debug, Default)]
pub struct InputMemory {
    pub(super) autoscalers: BTreeMap<JobId, autoscaler::Autoscaler>,
    pub(super) configuration: configuration::ConfigurationMemory,
    pub issuer: credentials::CredentialIssuer,
}

impl InputMemory {
    pub(crate) fn check_autoscalers(&self, tables: &Tables) {
        for (name, job) in
            tables.jobs.iter().filter(|(name, job)| job.is_active() && !tables.is_unreadable(name))
        {
            let Some(rules) = tables.current(name).spec.autoscale() else { continue };
            let is_bounded = job.scaled_to.is_some_and(|size| (rules.min..=rules.max).contains(&size));
            assert!(is_bounded, "{name} must stay within its bounds");
            assert!(self.autoscalers.contains_key(name), "{name} must be observed");
        }
    }

    /// Reports whether the tasks of an owner get a stored secret for a name.
    pub fn has_secret(&self, owner: &protocol::Owner, name: &str) -> bool {
        self.configuration.has_secret(owner, name)
    }
}
