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
