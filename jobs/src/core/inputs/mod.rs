//! The facts outside a job file that its tasks depend on: load, secrets, addresses and images.

mod autoscaler;
mod configuration;
mod credentials;
mod digests;

pub(super) use autoscaler::Autoscaler;
pub use configuration::SecretIndex;
pub(super) use configuration::{ConfigurationMemory, address_bytes};
pub(super) use credentials::CredentialIssuer;
pub use credentials::MasterContact;
pub(crate) use credentials::is_plain_script;
