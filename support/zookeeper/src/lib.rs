//! The read-only part of ZooKeeper's protocol with which clients of Mesos find the leading master.
//!
//! | module | content |
//! |---|---|
//! | `wire` | frames, and the fields in them |
//! | `tree` | the nodes that a master presents |
//! | `session` | answers the requests of one client; no I/O |
//! | `server` | the sockets of a master |
//! | `url`, `lookup` | `zk://` addresses, and the client that reads the masters behind one |
//! | `source` | the value of `--master` for agents and drivers |
//!
//! A Mesos client finds the leader in three steps. It lists a directory in ZooKeeper, reads the child
//! `json.info_NUMBER` with the lowest number, and watches the directory for changes.
//!
//! The Rust libraries for ZooKeeper are clients. The server needs its own encoder and decoder, and with those the
//! lookup takes about a hundred lines.

mod limits;
mod lookup;
mod server;
mod session;
mod source;
#[cfg(test)]
mod tests;
mod tree;
mod url;
mod wire;

pub use lookup::LookupError;
pub use server::ZooKeeperServer;
pub use session::ZooKeeperSession;
pub use source::MasterSource;
pub use tree::{InvalidZnodePath, PublishedTerm, ZnodePath, ZnodeTree};
pub use url::ZooKeeperUrl;
pub use wire::MalformedFrame;
