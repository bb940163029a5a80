//! Endpoints by which operators and administrators change the cluster.
//!
//! | module | content |
//! |---|---|
//! | [`tokens`], [`secrets`] | tokens, revoked nodes, and secrets for tasks |
//! | [`teams`], [`team_settings`] | teams and users |
//! | [`administrator`] | the check of their clients, and their requests to the replica |
//! | [`secret_values`] | the encryption of secrets |
//! | [`secret_budgets`] | the rate at which tasks receive secrets |
//! | [`external_secrets`] | secrets that a program fetches from another store |
//! | [`hosts`] | the attributes that agents may have |
//! | [`diagnosis`] | the condition and the logs of all daemons |
//! | [`can_i`] | explains permissions |
//! | [`masters`] | endpoints of the replica: members and registry |
//! | [`changes`], [`weights`], [`quotas`], [`maintenance`] | Mesos's older endpoints that change something |
//! | [`recovery`] | the hold of a restored cluster |
//! | [`whitelist`] | the file with the hosts whose agents are offered |

mod administrator;
pub(super) mod can_i;
pub(super) mod changes;
pub(crate) mod current_keys;
pub(crate) mod diagnosis;
pub(crate) mod external_secrets;
pub(super) mod hosts;
pub(super) mod keys;
pub(super) mod maintenance;
pub(crate) mod maintenance_status;
pub(crate) mod masters;
pub(super) mod quotas;
pub(super) mod recovery;
pub(crate) mod secret_budgets;
pub(crate) mod secret_values;
pub(crate) mod secrets;
mod team_settings;
pub(super) mod teams;
pub(crate) mod tokens;
pub(super) mod weights;
pub(crate) mod whitelist;
