//! Keeps a master on the settings in its registry.
//!
//! A setting is a flag of `meseta master` whose name is in `meseta/daemon/src/master/setting_names.rs`. The registry
//! stores the values as texts, in one key of the store. So a setting has one parser and one description.
//!
//! 1. The command reads the file, and any files that its values name. A master never opens a path from a setting.
//! 2. The leader checks the values together with the flags of its own host, and commits them
//!    (`master/src/group/settings_api.rs`).
//! 3. Each master notices the new version on the thread of its replica, before it can start a term.
//! 4. `meseta/daemon/src/master/settings.rs` parses the combined flags, and publishes the parts for rules, logins,
//!    backups, uploads and accounting.
//! 5. If a setting of the master machine or of the scheduler has changed, the leader stands for a new term at once.
//!
//! The last step reuses the failover, which the simulation tests with every seed. So running machines need no second
//! way to change each of fifty values.
//!
//! A master that cannot use the values, for example because its program lacks a custom allocator, still follows the
//! rules and the limits, and uses its own flags for the master machine. For a single value that it cannot parse, it
//! keeps the one that it has used so far. In both cases, it logs an error, and `meseta doctor` fails.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use api::settings::{ClusterSettings, SettingValues};
use registry::State;

use super::master_actor::MasterActor;
use crate::RateLimits;
use crate::core::MasterConfig;

/// Gives the stored texts their meaning. The program implements it, because it declares the flags.
pub trait SettingsReader: Debug + Send + Sync {
    /// Returns the settings among the flags of this master.
    fn first_values(&self) -> SettingValues;

    /// Checks new values without using them. May block.
    ///
    /// # Errors
    /// A setting is unknown, is invalid, or contradicts another one.
    fn check(&self, values: &SettingValues) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;

    /// Lets the other parts of the process use these values, and returns the master's part unless that stays as it is.
    fn adopt(&self, values: &SettingValues) -> Option<SettingsUpdate>;

    /// Describes the values of the last call of `adopt`, or else the first ones.
    fn describe(&self) -> ClusterSettings;
}

/// The parts of a [`MasterStart`](super::MasterStart) that can change while a master runs.
#[derive(Debug)]
pub struct SettingsUpdate {
    /// Its rules apply at once, and the rest in the next term.
    pub config: MasterConfig,
    /// The content of `/flags`.
    pub flags: SettingValues,
    pub max_event_subscribers: usize,
    /// Maximum size of the keys of a principal, in bytes.
    pub store_quota: u64,
    pub rate_limits: RateLimits,
    /// Whether an authorizer supplies the ACLs, in place of `config`.
    pub keeps_acls: bool,
    /// Whether a value has changed that a leader reads at the start of its term.
    pub needs_new_term: bool,
}

/// Runs on the thread of the replica, so that no term starts with outdated settings.
pub(super) struct SettingsFollower {
    reader: Option<Arc<dyn SettingsReader>>,
    adopted_version: u64,
    pub(super) store_quota: Arc<AtomicU64>,
}

impl SettingsFollower {
    pub(super) fn new(reader: Option<Arc<dyn SettingsReader>>, store_quota: u64) -> Self {
        Self { reader, adopted_version: 0, store_quota: Arc::new(store_quota.into()) }
    }

    /// Adopts the settings if they have changed, and reports whether they need a new term.
    pub(super) fn follow(&mut self, state: &State, master: &mut MasterActor) -> bool {
        let Some(update) = self.read(state) else { return false };
        let needs_new_term = update.needs_new_term;
        self.store_quota.store(update.store_quota, Ordering::Relaxed);
        master.configure(update);
        needs_new_term
    }

    fn read(&mut self, state: &State) -> Option<SettingsUpdate> {
        let reader = self.reader.as_ref()?;
        if std::mem::replace(&mut self.adopted_version, state.settings_version()) == self.adopted_version {
            return None;
        }
        reader.adopt(&stored_values(state)?)
    }
}

pub(super) fn stored_values(state: &State) -> Option<SettingValues> {
    let decoded = serde_json::from_slice(&state.cluster_settings()?.value);
    decoded
        .inspect_err(
            |error| tracing::error!(%error, "cannot read the settings of the cluster; apply them again"),
        )
        .ok()
}
