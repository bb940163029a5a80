//! The timers of all parts.

use api::job_file::JobId;

use super::store::{ReceiverKey, TeamMailbox, VolumeKey};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Alarm {
    Review(JobId),
    Shortage(JobId),
    Autoscale(JobId),
    Delivery(ReceiverKey),
    Mailbox(TeamMailbox),
    Disk(VolumeKey),
    Directory,
    Subnets,
    Inputs(JobId),
    Pass,
    Quarantine(protocol::AgentId),
    Reconcile,
    Subscribe,
    Sweep,
}
