//! Conversion between the messages of [`v1`](super::v1) and Meseta's types.
//!
//! Fields that Meseta interprets are converted. Fields that it only prints or passes on are kept in their
//! encoded form ([`Carried`](crate::Carried)). If a task requires an unsupported feature,
//! [`TaskInfo::problem`](crate::TaskInfo::problem) names it. No message can cause a panic.
//!
//! | from Mesos's message | to Mesos's message | |
//! |---|---|---|
//! | [`scheduler_call`] | [`scheduler_event`] | between a scheduler and the master |
//! | [`executor_call`] | [`executor_event`] | between an executor and its agent |
//! | [`task_info`] | [`task_info_to_wire`], [`task_to_wire`] | |
//! | [`task_status`] | [`task_status_to_wire`] | |
//! | [`executor_info`] | [`executor_info_to_wire`] | |
//! | [`check`], [`health_check`] | | |
//! | [`command`], [`kill_policy`], [`labels`] | `…_to_wire` | |
//! | [`framework_info`], [`agent_info`], [`offer_constraints`] | `…_to_wire` | |
//! | [`resources`], [`allocated_to`], [`attributes`] | `…_to_wire` | |
//! | | [`offer_to_wire`], [`master_info_to_wire`], [`weight_to_wire`] | |
//! | [`duration`], [`time`], [`seconds`], [`fault_domain`] | `…_to_wire` | |
//! | `From`, both ways | | IDs: `v1::TaskId::from(&task_id)` |
//!
//! Resources have two formats: the older one (`role`, `reservation`) and the refined one (`reservations`).
//! Both are accepted. `refined` selects the format of converted messages; clients with the capability
//! RESERVATION_REFINEMENT get the refined one.

mod agent_info;
mod attributes;
mod check;
mod command;
mod disk;
mod domain;
mod error;
mod executor_call;
mod executor_event;
mod executor_info;
mod framework_info;
mod ids;
mod labels;
pub mod libprocess;
mod master_info;
mod offer;
mod offer_constraints;
mod offer_filters;
mod operation;
mod resource;
mod resources;
mod scheduler_call;
mod scheduler_event;
mod secret;
mod task;
mod task_info;
mod task_labels;
mod task_status;
#[cfg(test)]
mod tests;
mod times;

pub use agent_info::{agent_info, agent_info_to_wire};
pub use attributes::{attributes, attributes_to_wire};
pub use check::{check, health_check};
pub use command::{command, command_to_wire};
pub use domain::{fault_domain, fault_domain_to_wire};
pub use error::CallError;
pub use executor_call::executor_call;
pub use executor_event::{ExecutorEventContext, executor_event};
pub use executor_info::{executor_info, executor_info_to_wire};
pub use framework_info::{framework_info, framework_info_to_wire, framework_labels, read_framework_labels};
pub use labels::{labels, labels_to_wire};
pub use master_info::master_info_to_wire;
pub use offer::{inverse_offer_to_wire, offer_to_wire, weight_to_wire};
pub use offer_constraints::{offer_constraints, offer_constraints_to_wire};
pub use operation::{operation_state_to_wire, resource_change, resource_change_to_wire};
pub use resources::{allocated_to, resources, resources_to_endpoint, resources_to_wire};
pub use scheduler_call::scheduler_call;
pub use scheduler_event::{EventContext, scheduler_event};
pub use task::task_to_wire;
pub use task_info::{task_info, task_info_to_wire};
pub(crate) use task_labels::READINESS_LABEL;
pub use task_labels::{member_policy, origin_text, read_task_labels, status_labels};
pub use task_status::{task_status, task_status_to_wire};
pub use times::{
    duration, duration_to_wire, kill_policy, kill_policy_to_wire, seconds, time, time_to_wire,
    unavailability_to_wire,
};
