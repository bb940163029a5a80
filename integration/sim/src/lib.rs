//! Simulation of whole clusters: the real state machines on virtual time, connected by a seeded network with
//! faults.
//!
//! [`SimulatedCluster`] derives everything from one seed: the number of masters, agents and frameworks, their
//! resources and tasks, all delays and all faults. Hosts run the machines and replace their shells and edges:
//!
//! | host | machine | simulated |
//! |---|---|---|
//! | [`replica::ReplicaHost`] | `registry::replication::Replica` | a [`disk`] with delays, which loses unsynced writes |
//! | [`master::MasterHost`], [`master::Standby`] | `master::core::Master`, while its replica leads | messages between the two within their process |
//! | [`agent::AgentHost`] | `agent::core::Agent` | a containerizer whose launches take time and may fail, and whose GPUs may report errors; the HTTP API for executors |
//! | [`executor::ExecutorHost`] | `executor::core::Session` | tasks with random durations and results; some executors use HTTP, and their connections break |
//! | [`jobs_host::JobsHost`] | `jobs::core::Jobs`, in [`SimulatedCluster::with_jobs`] | users who submit files; lost responses of the store |
//! | [`framework::FrameworkHost`] | `scheduler_driver::core::Session` | a scheduler that accepts, declines, kills, reconciles, suppresses and fails over; some use HTTP ([`scheduler_http`]) |
//!
//! Agents and frameworks find the leader with a [`leader_finder`]. An [`operator`] adds, removes and replaces
//! masters. Some frameworks never repeat anything, and some make calls that must have no effect
//! ([`framework::Behavior`]). Besides processes and connections, disks, clocks, flags and full queues cause faults.
//!
//! A run has several phases ([`RunPhase`]). While faults are injected, no invariant may be violated. Then the
//! faults end, nothing new is launched, and the cluster must converge. Finally all tasks are killed, and
//! nothing may be left. The [`invariants`] are in one file each; the [`history`] tells them which faults, reported
//! exits and subscriptions there were. In addition, each machine checks its own
//! after every input.
//!
//! A failing seed prints the command that repeats it: `MESETA_SIM_SEED=17 cargo test-part meseta-cluster-sim
//! sim_replay -- --ignored --nocapture`. `MESETA_SIM_SEEDS` sets the number of seeds, `MESETA_SIM_LINES` the number of
//! trace lines that are printed.
//!
//! In a [`SimulatedCluster::stateful`] cluster, frameworks and operators also change reservations, volumes and quotas.
//! In [`SimulatedCluster::with_teams`], several [`teams`] share the cluster, and one of them is hostile.
//! The [`testbed`] runs generated jobs without and with faults, for a comparison of their results.
//! [`SimulatedCluster::calm`] builds clusters for directed scenarios. [`drill`] has fake masters that exercise one kind of component each.

pub mod agent;
pub mod agent_disk;
mod cluster;
pub mod disk;
pub mod drill;
pub mod executor;
mod executor_http;
pub mod framework;
pub mod greedy;
pub mod history;
pub mod invariants;
mod job_parts;
pub mod jobs_host;
pub mod leader_finder;
pub mod master;
pub mod master_group;
mod message;
mod misbehavior;
pub mod operator;
pub mod replica;
mod resource_changes;
mod scheduler_actions;
pub mod scheduler_http;
mod service_inputs;
pub mod teams;
pub mod testbed;
mod workload;

pub use cluster::{RunPhase, SimulatedCluster};
pub use message::{GroupMessage, Message};
