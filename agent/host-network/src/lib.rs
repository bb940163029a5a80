//! The network process: runs the network `cluster` on one host, and outlives its agent as containers do.
//!
//! `docs/internals/cluster-network.md` explains the design.
//!
//! | module | content |
//! |---|---|
//! | `core` | the machine, which decides where virtual addresses lead and what names mean |
//! | `edge` | the process ([`serve`]) with its sockets, and the changes of the kernel |
//! | `keeper` | the agent's side ([`NetworkKeeper`]), which starts, informs and replaces the process |
//! | `control`, `files` | the connection and the files that both sides share |

mod control;
mod core;
mod edge;
mod files;
mod keeper;
mod limits;
mod teardown;

pub use edge::{NetworkProcessError, serve};
pub use files::network_folder;
pub use keeper::NetworkKeeper;
pub use teardown::{remove_from_host, tear_down};

/// The hidden command of the program that calls [`serve`]. Its argument is the agent's work directory.
pub const COMMAND: &str = "network-process";

/// Lists the messages and records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl libactor::codec::FormatList) {
    list.message::<crate::core::HostAnnouncement>("meseta.network.Announcement");
    list.json::<files::StoredDirectory>("stored directory of the network");
}
