//! The caller of a change, as far as the admission depends on it.

use std::collections::BTreeSet;

use access::{Level, Subject};
use protocol::upload::ChunkHash;

/// The facts about the uploads of a request that only the masters' store has.
#[derive(Clone, Debug, Default)]
pub struct InspectedUploads {
    /// The uploads of the request that need a key.
    pub sealed: BTreeSet<ChunkHash>,
    /// The uploads of the stored jobs that the masters no longer have.
    pub lost: BTreeSet<ChunkHash>,
}

/// The caller of a change. It can differ from the owner of the job, for example if a teammate restarts that job.
#[derive(Clone, Debug)]
pub struct Requester {
    /// Whether the caller is an administrator, so that no limit of a team applies to the change.
    pub(super) is_admin: bool,
    /// The principal who must be allowed to charge the job's account. Absent for operators and administrators.
    pub(super) member: Option<String>,
    /// The volumes with data that the caller has agreed to detach, by their names or host paths.
    pub detached_volumes: Vec<String>,
    /// Empty for a plan, which needs no upload.
    pub uploads: InspectedUploads,
}

impl Requester {
    /// The scheduler itself, for example when it starts a scheduled run. All limits of the job's team apply.
    pub const SCHEDULER: &Self = &Self {
        is_admin: false,
        member: None,
        detached_volumes: Vec::new(),
        uploads: InspectedUploads { sealed: BTreeSet::new(), lost: BTreeSet::new() },
    };

    /// Returns the requester for a client of the API.
    pub fn of(subject: &Subject) -> Self {
        let member = subject.principal.clone().filter(|_| subject.level < Some(Level::Operator));
        Self { is_admin: subject.is_admin(), member, ..Self::SCHEDULER.clone() }
    }
}
