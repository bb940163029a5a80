//! The data types that Meseta's components share: IDs, resources, tasks, offers, status updates, and the messages that
//! masters, agents, executors and schedulers exchange.
//!
//! All types are plain values. They can be calculated with, parsed, printed and validated, but nothing in this crate
//! does I/O, waits or reads a clock.
//!
//! | module | contents |
//! |---|---|
//! | [`id`] | IDs of frameworks, agents, tasks and others, [`Uuid`] |
//! | [`resources`] | [`Resources`] with their arithmetic, text and JSON formats |
//! | [`attribute`] | attributes of agents |
//! | [`notation`] | Mesos's notation of durations, sizes and rates, such as `15secs` and `512MB` |
//! | [`framework`], [`agent`], [`executor`], [`command`], [`task`], [`check`], [`status`], [`offer`], [`operation`] | descriptions of the objects of a cluster |
//! | [`container`] | images and networks of containers, and how executors run tasks in them |
//! | [`pod`] | task groups of the default executor |
//! | [`change`] | reservations and persistent volumes |
//! | [`validate`] | validation of single values, which does not depend on the state of the cluster |
//! | [`messages`] | messages between components, such as [`messages::SchedulerCall`] and [`messages::Event`] |
//! | [`roles`] | the roles in certificates, and the messages that each may send |
//! | [`archive`] | the tar archives in which files come back from a sandbox |
//! | [`store`] | the key-value store that masters offer to frameworks |
//! | [`version`] | the release, which nodes compare when they connect |
//! | [`wire`] | Mesos's protobuf and JSON messages, and their conversion |
//!
//! ```
//! use protocol::resources::Resources;
//!
//! let total: Resources = "cpus:4;mem:2048;ports:[31000-32000]".parse()?;
//! let task: Resources = "cpus:0.1;mem:32".parse()?;
//! assert!(total.contains(&task));
//! assert_eq!((total - task).to_string(), "cpus:3.9;mem:2016;ports:[31000-32000]");
//! # Ok::<(), protocol::resources::ParseResourcesError>(())
//! ```

#![warn(missing_docs)]

pub mod actor_store;
pub mod agent;
pub mod archive;
pub mod attribute;
mod carried;
pub mod change;
pub mod check;
pub mod command;
pub mod conditions;
pub mod constraints;
pub mod container;
pub mod container_options;
pub mod directory;
pub mod domain;
pub mod executor;
pub mod features;
pub mod framework;
pub mod gpus;
mod hash;
pub mod id;
pub mod idle;
pub mod interactive;
mod invalid;
pub mod job_access;
mod label;
pub mod limits;
mod member_id;
pub mod messages;
pub mod notation;
pub mod offer;
pub mod operation;
pub mod output;
pub mod pattern;
pub mod planning;
pub mod pod;
pub mod private_text;
mod quota;
pub mod rate_budget;
mod reason;
pub mod recovery;
mod resource_limits;
pub mod resources;
pub mod roles;
pub mod sealed_upload;
pub mod secret;
pub mod serving;
pub mod setup;
pub mod status;
pub mod step_history;
pub mod steps;
pub mod store;
pub mod task;
pub mod task_files;
mod task_state;
pub mod team;
#[cfg(test)]
mod testing;
pub mod time;
pub mod time_limit;
pub mod upload;
pub mod user;
pub mod validate;
pub mod version;
pub mod volumes;
pub mod wire;

pub use agent::AgentInfo;
pub use attribute::{Attribute, AttributeValue, Attributes};
pub use carried::Carried;
pub use change::{Conversion, ResourceChange};
pub use check::{Check, CheckStatus, HealthCheck, Probe, ProbeTiming};
pub use command::{Command, CommandInfo, Environment, Uri};
pub use constraints::{AttributeConstraint, OfferConstraints, Predicate, Selector};
pub use domain::FaultDomain;
pub use executor::ExecutorInfo;
pub use framework::{Capability, FrameworkInfo};
pub use hash::stable_hash;
pub use id::{
    AgentId, ContainerId, ExecutorId, FrameworkId, MasterId, OfferId, OperationId, Role, TaskId, Uuid,
};
pub use label::Label;
pub use member_id::{MemberId, ParseMemberIdError};
pub use offer::{Filters, InverseOffer, Offer, Operation, Unavailability};
pub use operation::{OperationKind, OperationState, OperationStatus};
pub use quota::{Amounts, DEFAULT_WEIGHT, Quota};
pub use resource_limits::{Limit, ResourceLimits};
pub use resources::{Ranges, Resource, Resources, Scalar};
pub use secret::{CarriedSecrets, MissingSecret, SecretText, SecretVariable};
pub use status::{Reason, Source, StatusUpdate, TaskStatus};
pub use task::{KillPolicy, Task, TaskInfo, TaskSpec, TaskState};
pub use team::{JobClass, Owner, QosName, TeamName};
pub use time::UnixTime;
