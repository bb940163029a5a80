//! The nodes that a master presents: a chain of directories, with the node of the leader at its end.
//!
//! Each leader records its address and the start of its term in the registry. Every master derives the same tree from
//! that record, so nothing else is stored or replicated:
//!
//! | node | data |
//! |---|---|
//! | `/`, and each directory down to `--zk_path` | the addresses of all masters, separated by commas |
//! | `json.info_NUMBER` in that directory | the leader's `MasterInfo`, as JSON |
//!
//! Only the leader has a node, because Raft has no order of succession that the numbers could express. `NUMBER`
//! follows from the time at which the term started. A master that is elected again therefore gets a new node, and its
//! clients register again. The number of the term would not do, because it can repeat after a recovery from a backup.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use protocol::UnixTime;
use protocol::wire::{self, v1};

use crate::limits::MAX_PATH_BYTES;
use crate::wire::FieldWriter;

/// Start of the name of a master's node. Source: Mesos.
pub(crate) const MASTER_PREFIX: &str = "json.info_";

/// An absolute path, such as `/mesos`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZnodePath(String);

/// A text is not the path of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a path such as /mesos, of at most {MAX_PATH_BYTES} bytes")]
pub struct InvalidZnodePath;

impl ZnodePath {
    pub(crate) fn child(&self, name: &str) -> Self {
        Self(format!("{}/{name}", self.0.trim_end_matches('/')))
    }
}

impl FromStr for ZnodePath {
    type Err = InvalidZnodePath;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let relative = text.strip_prefix('/').ok_or(InvalidZnodePath)?;
        if text.len() > MAX_PATH_BYTES || text.contains("//") || text.contains(char::is_control) {
            return Err(InvalidZnodePath);
        }
        Ok(Self(format!("/{}", relative.trim_end_matches('/'))))
    }
}

impl fmt::Display for ZnodePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The replicated facts from which every master derives the same tree.
#[derive(Clone, Debug)]
pub struct PublishedTerm {
    pub leader: v1::MasterInfo,
    /// Start of the term. Unlike the number of a term, it does not repeat after a cluster is restored.
    pub since: UnixTime,
    /// Addresses of all masters, as `host:port`.
    pub masters: Vec<String>,
    /// Number of times that a master was added or removed.
    pub membership_changes: usize,
}

/// A node of the tree.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Znode {
    pub(crate) data: Vec<u8>,
    pub(crate) children: Vec<String>,
}

/// All nodes that clients can read during one term.
#[derive(Debug, PartialEq, Eq)]
pub struct ZnodeTree {
    /// Identifies this state of the tree, in place of ZooKeeper's transaction ID.
    pub(crate) zxid: i64,
    since_ms: i64,
    nodes: BTreeMap<String, Znode>,
}

impl ZnodeTree {
    /// Builds the tree in which the leader is the only child of `directory`.
    pub fn new(directory: &ZnodePath, term: &PublishedTerm) -> Self {
        let since_ms = (term.since.0 / 1_000_000).cast_signed();
        // Clients detect a new term by a new number, which Mesos parses as a signed 32-bit integer.
        let leader = directory.child(&format!("{MASTER_PREFIX}{:010}", since_ms % i64::from(i32::MAX)));
        let mut nodes = BTreeMap::new();
        let mut path = ZnodePath("/".to_owned());
        for name in leader.0.split('/').skip(1) {
            let node = Znode { data: term.masters.join(",").into_bytes(), children: vec![name.to_owned()] };
            nodes.insert(path.to_string(), node);
            path = path.child(name);
        }
        let mut data = Vec::new();
        wire::to_json(&term.leader, &mut data);
        nodes.insert(leader.0, Znode { data, children: Vec::new() });
        let zxid = term.since.0.wrapping_add(term.membership_changes as u64).cast_signed();
        Self { zxid, since_ms, nodes }
    }

    /// Returns a node. Some clients append a slash to the path of a directory.
    pub(crate) fn node(&self, path: &str) -> Option<&Znode> {
        self.nodes.get(path).or_else(|| self.nodes.get(path.strip_suffix('/')?))
    }

    /// Returns the fields of ZooKeeper's record `Stat` for a node.
    pub(crate) fn stat(&self, node: &Znode) -> Vec<u8> {
        let stat = FieldWriter::default()
            .long(self.zxid) // czxid
            .long(self.zxid) // mzxid
            .long(self.since_ms) // ctime
            .long(self.since_ms) // mtime
            .int(0) // version
            .int(0) // cversion
            .int(0) // aversion
            .long(0) // ephemeralOwner
            .length(node.data.len())
            .length(node.children.len())
            .long(self.zxid); // pzxid
        stat.0
    }
}
