//! The durable records of all parts. This part makes no decisions.
//!
//! A table remembers which records were edited. After each tick, [`WriteGate`] turns them into one ordered write, and
//! holds the outputs back until that write is durable. Every part may read all [`Tables`].
//!
//! | module | content |
//! |---|---|
//! | `records`, `table`, `keys` | the tables, in the order in which they are written |
//! | `job`, `attempt`, `volumes`, `events`, `hosts`, `cluster` | the records |
//! | `indexes`, `task_index`, `version_index` | the summaries that tables maintain, so that questions need no scan |
//! | `causes` | the causes for which attempts end, with their effects |
//! | `queries`, `positions` | the questions that the records alone answer |
//! | `digests`, `environments` | the builds of images and the variables that versions share |
//! | `step_budget` | the bound on the steps in the rows for accounting |
//! | `times` | the correction of records after a clock was wrong |
//! | `gate`, `revisions` | the pending write, and the counter of changes for clients |
//! | `unreviewed` | the jobs that need a review because their records have changed |
//! | `tokens` | the signatures by which the tokens of tasks survive a restore |
//! | `encoded` | the waiting jobs that a new leader decodes after it has started to serve |
//! | `loader`, `unreadable` | records that are damaged |

mod attempt;
mod causes;
mod cluster;
mod digests;
mod encoded;
mod environments;
mod events;
mod gate;
mod hosts;
mod indexes;
mod job;
mod keys;
mod loader;
mod positions;
mod queries;
mod records;
mod revisions;
mod step_budget;
mod table;
mod task_index;
#[cfg(test)]
mod tests;
mod times;
mod tokens;
mod unreadable;
mod unreviewed;
mod version_index;
mod volumes;

pub(crate) use attempt::UnfetchedData;
pub use attempt::{Attempt, SidecarTask};
pub(super) use attempt::{
    ElementNotes, ElementResult, IdleRule, IdleWarning, LateRanks, MemberEnd, TaskIdleness,
};
pub(super) use causes::EndEffect;
pub use causes::{AttemptEnd, ClusterFault, EndCause, StopCause, StopRequest, TaskEnd};
pub use cluster::{
    AppGroup, Deployment, EnvironmentKey, NumberCounter, Quarantine, ShareKey, ShareRecord, SubnetLease,
};
pub(super) use cluster::{ConfirmedRecovery, FrameworkRecord};
pub(crate) use encoded::EncodedRecord;
pub(crate) use environments::{UPLOAD_CONTENT, UPLOAD_KEY, holder_of, upload_digest};
pub(super) use events::TeamMailbox;
pub use events::{EventId, LoggedEvent, NoticeKey, ReceiverKey, ReceiverRecord, Shortage};
pub(super) use gate::WriteGate;
pub(super) use hosts::HostRecord;
pub(super) use indexes::count_down;
pub(super) use job::{
    ChosenPorts, InstanceEnd, JobEnding, JobRecovery, LimitDelivery, Outcome, RecordedEvent, RestartCount,
    Retry, Rollout, SeenInputs, SettledDependency, Tally,
};
pub use job::{
    EnvironmentReference, ImageDigests, JobOrigin, JobRecord, JobResult, JobVersion, Mandate, PanicMark,
    responsible_team,
};
pub(super) use keys::{JobKey, RecordKey};
pub use keys::{TaskKey, VersionKey, VolumeKey};
pub(super) use loader::JobRecordKey;
pub(super) use positions::{
    Wanted, each_position, elements_at, elements_of, free_positions, max_active, only, positions_of,
    positions_of_tasks, retry_key,
};
pub use records::{RecordChange, StoredRecord, Tables};
pub(super) use revisions::Revisions;
pub(super) use table::{ChargedRecord, Table, record_bytes};
pub(super) use task_index::TaskCondition;
pub(super) use unreadable::{Impairment, ThawedJob, UnreadableJob};
pub(super) use version_index::JobUse;
pub use volumes::{DiskClaim, DiskZone, PluginVolume};
pub(super) use volumes::{DiskNode, Reserver, UnownedVolume, VolumeClaim};
