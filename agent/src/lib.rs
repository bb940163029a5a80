//! The agent of Meseta: offers the resources of a host to the master, runs executors, and forwards their status
//! updates.
//!
//! | module | contents |
//! |---|---|
//! | [`core`] | the agent's state machine, which makes all decisions |
//! | [`checkpoint`] | the on-disk state that survives a restart of the agent |
//! | [`interface`] | the calls on the containerizer, in whose containers executors run |
//! | [`edge`] | the HTTP endpoints, the metrics, and the resources of the host |
//! | [`oversubscription`] | estimates revocable resources, and selects containers to preempt |
//! | [`sandbox_gc`] | removes the sandboxes of completed executors |
//! | [`access`] | tokens, revoked nodes and the policy of the cluster |
//! | [`shell`] | runs the state machine: [`shell::start`] |
//! | [`crash_points`] | named points at which tests crash the process |
//!
//! The state machine never blocks, reads a clock or accesses a file: it turns inputs into outputs.
//!
//! ```
//! use agent::core::{Agent, AgentConfig, Input, Output};
//! use libactor::detect::Leader;
//! use libactor::{Machine, Time};
//! use protocol::{AgentInfo, messages::AgentCall};
//!
//! let info = AgentInfo {
//!     domain: None,
//!     hostname: "node7".into(),
//!     port: 5051,
//!     resources: "cpus:4;mem:2048".parse()?,
//!     attributes: Default::default(),
//!     id: None,
//! };
//! let pid = "slave(1)@10.0.0.7:5051".parse()?;
//! let mut agent = Agent::new(AgentConfig::new(pid, info, "0.1.0"), 42, Time::default());
//! let mut outputs = Vec::new();
//! // A new agent has no checkpoint. It destroys any containers that an earlier agent has left behind.
//! agent.handle(Time::default(), Input::Start, &mut outputs);
//! assert!(matches!(outputs.pop(), Some(Output::RecoverContainers { .. })));
//! let recovered = Input::ContainersRecovered { containers: Default::default(), usage: Default::default() };
//! agent.handle(Time::default(), recovered, &mut outputs);
//! let master = Some(Leader { pid: "master@10.0.0.1:5050".parse()?, epoch: 1 });
//! agent.handle(Time::default(), Input::MasterDetected { master }, &mut outputs);
//! assert!(matches!(outputs[0], Output::Link { .. }));
//! assert!(matches!(&outputs[1], Output::ToMaster { call: AgentCall::Register { .. }, .. }));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests create their own files"))]

pub mod access;
pub mod checkpoint;
pub mod core;
pub mod edge;
mod formats;
pub mod oversubscription;
pub mod shell;

pub use agent_base::host::crash_points;
pub use agent_base::{interface, sandbox_gc};
pub use formats::formats;
