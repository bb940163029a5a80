//! Detection of the leader of a group of nodes.
//!
//! Each node of the group has an actor that knows the leader. A watcher sends it [`Watch`] and receives a
//! [`LeaderAnnouncement`], at once and at each change, as long as the watcher exists. Watching again yields
//! another announcement. A watcher watches all nodes of the group that it knows: when one freezes, the others
//! announce its successor.
//!
//! The [`Detector`] is the state machine of a watcher, and [`spawn`] runs one as an actor.
//! [`spawn_announcer`] starts an actor that announces a leader that is set from outside. The detector has a
//! state for each node:
//!
//! ```text
//!            due              found: Link, Watch       announcement
//!  Waiting ───────► Resolving ───────────────────► Watching ─────► responsive
//!     ▲                │ not found                    │ gone        │ gone
//!     └── 50 ms … 1 s ─┴──────────────────────────────┴─────────────┘
//! ```
//!
//! The detector combines the announcements by these rules:
//! - Once a rebuilt group has responded, the groups that it [supersedes](Lineage) are ignored for good, whatever their epochs.
//! - The newest epoch that any node has announced counts. Older ones are ignored as long as a responsive node
//!   is left.
//! - An epoch that displaces the leader is confirmed: the detector watches that node again. If the node then announces
//!   an older epoch, and no other node has announced the newer one, the older one counts.
//! - Only the leader's own node can announce the end of its term. Other nodes that announce `None` in the
//!   same epoch do not know the leader yet.
//! - A leader is detected when its own node has responded, and until that node is gone. Otherwise, nobody
//!   could reach the leader.
//!
//! The epoch is a part of the result, because an actor that leads again has lost its state of earlier terms.
//!
//! A simulated host, or any other program that runs machines, uses a `Detector` beside its own machine:
//!
//! ```
//! use libactor::detect::{Address, Detector, Input, Leader, LeaderAnnouncement, Output, Watch};
//! use libactor::{Machine, Pid, Time};
//!
//! /// Messages of the program.
//! enum Message {
//!     Watch(Watch),
//!     Leader(LeaderAnnouncement),
//! }
//!
//! struct WorkerHost {
//!     detector: Detector,
//!     leader: Option<Leader>,
//! }
//!
//! impl WorkerHost {
//!     fn new(seed: u64, now: Time) -> Self {
//!         let members = Address::list("10.0.0.1:5050,10.0.0.2:5050").expect("the addresses are valid");
//!         Self { detector: Detector::new("members", members, seed, now), leader: None }
//!     }
//!
//!     /// Handles a message. Exits are passed to both machines, as `Input::Exited`.
//!     fn message(&mut self, now: Time, from: Pid, message: Message, send: &mut dyn FnMut(&Pid, Message)) {
//!         if let Message::Leader(announcement) = message {
//!             let mut out = Vec::new();
//!             self.detector.handle(now, Input::Announcement { from, announcement }, &mut out);
//!             self.execute(out, send);
//!         }
//!     }
//!
//!     /// Called after every input, together with the other machine's deadline.
//!     fn deadline(&self) -> Option<Time> {
//!         self.detector.deadline()
//!     }
//!
//!     /// The first tick is due immediately and starts the detection.
//!     fn tick(&mut self, now: Time, send: &mut dyn FnMut(&Pid, Message)) {
//!         let mut out = Vec::new();
//!         self.detector.tick(now, &mut out);
//!         self.execute(out, send);
//!     }
//!
//!     fn execute(&mut self, out: Vec<Output>, send: &mut dyn FnMut(&Pid, Message)) {
//!         for output in out {
//!             match output {
//!                 Output::Watch { to } => send(&to, Message::Watch(Watch)),
//!                 Output::Link { pid: _ } | Output::Unlink { pid: _ } => { /* cx.link(&pid), cx.unlink(&pid) */ }
//!                 Output::Resolve { .. } => unreachable!("IP addresses are not resolved"),
//!                 // Pass it to the other machine as one of its inputs.
//!                 Output::Detected(leader) => self.leader = leader,
//!             }
//!         }
//!     }
//! }
//!
//! let now = Time::default();
//! let mut host = WorkerHost::new(1, now);
//! let mut sent = Vec::new();
//! host.tick(now, &mut |to, _| sent.push(to.clone()));
//! assert_eq!(sent.len(), 2);
//! let leader: Pid = "leader@10.0.0.2:5050".parse().unwrap();
//! let announcement = LeaderAnnouncement { epoch: 3, leader: Some(leader.clone()), members: Vec::new(), lineage: None };
//! host.message(now, sent[1].clone(), Message::Leader(announcement), &mut |_, _| {});
//! assert_eq!(host.leader, Some(Leader { pid: leader, epoch: 3 }));
//! ```
//!
//! A program that links to the leading actor itself must ensure that its own [`Unlink`](Output::Unlink)s and
//! those of the detector refer to different actors. This is the case because the actor that announces the
//! leader is never the leader itself.

mod actor;
mod address;
mod announced_leader;
mod announcer;
mod detector;
mod lineage;
mod watched_node;

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

use crate::Pid;

pub use actor::{GroupMemory, local_ip_towards, resolve, spawn, spawn_with_memory};
pub use address::{Address, AddressError, ResolveError};
pub use announcer::{Announcer, AnnouncerHandle, AnnouncerInput, AnnouncerOutput, spawn_announcer};
pub use detector::{Detector, Input, Output};
pub use lineage::Lineage;

/// Subscribes to the leader: the actor responds with a [`LeaderAnnouncement`] now and at each change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "libactor.detect.Watch")]
pub struct Watch;

/// The leader of a group as the sender knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "libactor.detect.Leads")]
pub struct LeaderAnnouncement {
    /// Increases with each leader. An announcement with a smaller epoch is outdated.
    pub epoch: u64,
    /// The leading actor. `None` if there is no leader in this epoch yet, or no longer.
    pub leader: Option<Pid>,
    /// Addresses of the group's nodes, as `host:port`.
    pub members: Vec<String>,
    /// Descent of the group. `None` if the node does not know it yet, or if the group is never rebuilt.
    pub lineage: Option<Lineage>,
}

/// A detected leader. The same actor with another epoch is another term: it starts without the messages that
/// were sent to it in earlier terms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// Address of the leading actor.
    pub pid: Pid,
    /// Epoch of its term.
    pub epoch: u64,
}
