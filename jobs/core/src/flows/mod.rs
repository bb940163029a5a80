//! The methods of [`Jobs`](super::Jobs): the changes that concern several parts, with the rules that join these parts.
//!
//! | trigger | modules |
//! |---|---|
//! | each tick | `decision`, which explains the order of all steps |
//! | a request of a user | `submissions`, `changes`, `adjustments`, `elements`, `leases`, `deployments`, `teams`, `volume_copies` |
//! | a job needs a review | `review`, then `rollouts`, `runs`, `stops`, `lost_tasks`, `shortages` |
//! | a pass of the queue | `queue`, `launches`, `volumes` |
//! | a message of the master or an agent | `framework`, `updates`, `results`, `faults`, `silent_hosts`, `idleness`, `inputs`, `routing` |
//! | a failover | `loading` |
//! | the time | `clock`, `history` |
//! | a restore or a panic | `recovery`, `settlement`, `replay`, `panics` |
//!
//! All of them use `views` to reach a part, `records` to count revisions, and `events` to inform users.

mod adjustments;
mod changes;
mod clock;
mod decision;
mod deployments;
mod elements;
mod events;
mod faults;
mod framework;
mod history;
mod idleness;
mod inputs;
mod launches;
mod leases;
mod loading;
mod lost_tasks;
mod panics;
mod queue;
mod records;
mod recovery;
mod replay;
mod results;
mod review;
mod rollouts;
mod routing;
mod runs;
mod settlement;
mod shortages;
mod silent_hosts;
mod stops;
mod submissions;
mod teams;
mod updates;
mod views;
mod volume_copies;
mod volumes;

pub use deployments::DeploymentStage;
