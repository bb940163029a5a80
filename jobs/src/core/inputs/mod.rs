//! The facts outside a job file on which its tasks depend: load, secrets and addresses.
//!
//! This part observes them, and returns what should change: a size, new files, or the cause for an update.
//! `flows/inputs.rs` stores the change, and the reconciler then treats it like a change by a user.
//!
//! | module | state | result |
//! |---|---|---|
//! | `autoscaler` | recent measurements of load | the number of instances |
//! | `configuration` | the stamps of secrets, and the followers of addresses | files, or the cause for an update |
//! | `credentials` | the secret of this term | keys and tokens for launches |

mod autoscaler;
mod configuration;
mod credentials;
#[cfg(test)]
mod tests;

pub(super) use autoscaler::{Autoscaler, Resize, ScalingView, is_used};
pub use configuration::SecretIndex;
pub(super) use configuration::{
    ConfigurationMemory, RewriteAnswer, TemplateView, address_bytes, first_change,
};
pub(super) use credentials::CredentialIssuer;
pub use credentials::MasterContact;
pub(crate) use credentials::is_plain_script;
