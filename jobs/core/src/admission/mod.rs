//! Turns the request of a user into new versions of jobs, or into a refusal.
//!
//! ```text
//!   Submission ──► next_versions: valid, and compatible with the job ──► admit: within the team's limits ──► AdmittedVersions
//! ```
//!
//! An [`Admission`] only reads, so a refused request changes nothing. Only `admit` creates the value that
//! `flows/submissions.rs` stores, so no version avoids the checks. The state of this part consists of three indexes:
//! the catalog of jobs, their claims, and their history.
//!
//! | module | content |
//! |---|---|
//! | `submissions`, `changes`, `applications` | the versions that a request creates |
//! | `allowances`, `qos`, `room`, `teams` | the classes, times and space that a team may use |
//! | `claims`, `routes`, `listings` | host names, ports and names in DNS |
//! | `detachments`, `writers` | the volumes that an update would drop, and the tasks that may write to a volume |
//! | `environments`, `private_texts`, `upload_keys`, `numbers` | the submitter's variables and other private texts, and the number of a job |
//! | `image_volumes` | the mounts for the directories that an image declares as a `VOLUME` |
//! | `uploads` | the order of the uploads that jobs merge into one volume |
//! | `networks` | the network of a job that names none |
//! | `fingerprints` | the hash of a file, before the scheduler chooses its network or size |
//! | `repetitions` | submissions whose private content equals the stored one |
//! | `requester` | the caller of a change |
//! | `previews` | the effect that a submission would have |
//! | `endings` | the results of jobs whose name a later job has taken |
//! | `catalog`, `history` | the lists of jobs, and the records that may be removed |
//! | `unfetched` | the results and the output that agents keep until somebody fetches them |
//! | `children` | the schedules that the removal of a job would leave waiting |

mod allowances;
mod applications;
mod catalog;
mod changes;
mod children;
mod claims;
mod detachments;
mod endings;
mod environments;
mod fingerprints;
mod history;
mod image_volumes;
mod listings;
mod networks;
mod numbers;
mod previews;
mod private_texts;
mod qos;
mod repetitions;
mod requester;
mod room;
mod routes;
mod submissions;
mod teams;
#[cfg(test)]
mod tests;
mod unfetched;
mod upload_keys;
mod uploads;
mod writers;

use std::collections::BTreeSet;

use access::AccessPolicy;
use api::job_file::JobId;
use libactor::Time;

pub use applications::ApplicationSubmission;
pub(super) use applications::ApplicationUpdate;
pub(super) use catalog::CatalogEntry;
pub use catalog::{JobCatalog, Shelf, ShelfKey, merge};
pub use endings::EarlierJob;
pub use environments::{DigestKey, EnvironmentParts};
pub(super) use history::{HistoryKey, Retention};
pub(crate) use image_volumes::remove_implied_surge;
pub(super) use networks::exposure;
pub use numbers::JobPart;
pub use requester::{InspectedUploads, Requester};
pub use submissions::{Submission, is_scaling};

use super::panics::RecentPanics;
use super::queue::QueueView;
use super::reconcile::StateSnapshot;
use super::recovery::RecoveryView;
use super::routing::IngressView;
use super::store::{JobVersion, Tables};
use claims::ClaimIndex;
use history::HistoryIndex;

/// The state of this part. A new leader derives it from the records.
#[derive(Debug, Default)]
pub(super) struct JobIndexes {
    pub(super) catalog: JobCatalog,
    pub(super) claims: ClaimIndex,
    pub(super) history: HistoryIndex,
}

/// Checks one request against the present state.
pub struct Admission<'v> {
    pub(super) tables: &'v Tables,
    pub(super) policy: &'v AccessPolicy,
    pub(super) catalog: &'v JobCatalog,
    pub(super) claims: &'v ClaimIndex,
    pub(super) recent_panics: &'v RecentPanics,
    pub(super) retention: Retention<'v>,
    pub(super) snapshot: StateSnapshot<'v>,
    pub(super) queue: QueueView<'v>,
    pub(super) recovery: RecoveryView<'v>,
    pub(super) ingress: IngressView<'v>,
    /// The addresses of the masters, separated by commas.
    pub(super) masters: &'v str,
    pub(super) requester: &'v Requester,
    /// Whether an operator is adjusting a job, so that it may exceed the classes and times of its team.
    pub(super) grants_exception: bool,
    /// The jobs that the request removes from their application. Its other jobs may take their ports and names.
    pub(super) leaving: BTreeSet<JobId>,
    pub(super) now: Time,
}

/// New versions of one team's jobs that have passed all checks together.
#[derive(Default)]
#[must_use]
pub(super) struct AdmittedVersions(Vec<JobVersion>);

impl AdmittedVersions {
    pub(super) fn into_versions(self) -> Vec<JobVersion> {
        self.0
    }
}
