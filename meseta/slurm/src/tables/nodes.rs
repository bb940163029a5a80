//! The values of nodes that `sinfo` and `scontrol` show.

use api::jobs::{NodeReport, NodeState};

use super::NULL;
use crate::values::size::whole;
use crate::values::state::StateNames;

/// Returns the names that `sinfo` has for a state.
pub(crate) fn state_names(state: NodeState) -> StateNames {
    let both = |short, long| StateNames { short, long };
    match state {
        NodeState::Idle => both("idle", "idle"),
        NodeState::Mixed => both("mix", "mixed"),
        NodeState::Allocated => both("alloc", "allocated"),
        NodeState::Draining => both("drng", "draining"),
        NodeState::Drained => both("drain", "drained"),
        NodeState::Down => both("down*", "down*"),
    }
}

/// Formats some of a node's GPUs as a generic resource, such as `gpu:a100:4`.
pub(crate) fn gres(node: &NodeReport, gpus: f64) -> String {
    match &node.gpu_model {
        _ if whole(node.total.gpus) == 0 => NULL.to_owned(),
        Some(model) => format!("gpu:{}:{}", model.replace(' ', "_"), whole(gpus)),
        None => format!("gpu:{}", whole(gpus)),
    }
}

/// Returns the disk space of a node, in megabytes.
pub(crate) fn disk(node: &NodeReport) -> u64 {
    node.total.all.parse::<protocol::Resources>().map_or(0, |all| whole(all.scalar("disk").as_f64()))
}
