//! The requests of users, and the checks of new versions.

mod adjustments;
mod allowances;
mod applications;
mod catalog;
mod changes;
mod claims;
mod deployments;
mod environments;
mod history;
mod listings;
mod numbers;
mod room;
mod routes;
mod submissions;
mod teams;

pub use catalog::JobCatalog;
pub(crate) use catalog::merge;
pub(super) use claims::ClaimIndex;
pub use deployments::DeploymentStage;
pub use environments::EnvironmentParts;
pub(super) use history::HistoryIndex;
pub use numbers::JobPart;
pub use submissions::Submission;
