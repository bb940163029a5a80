//! Answers the requests of one client, without I/O.
//!
//! Clients cannot create nodes, so a session owns nothing and never needs to expire. A master continues any session
//! that a client presents. A client that reconnects sends its watches and the last transaction ID that it has seen.
//! If that ID is not the current one, all those watches fire.
//!
//! A master records watches only for nodes that exist, which bounds the memory of a session. `limits.rs` has the
//! other bounds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::limits::{MAX_SESSION_TIMEOUT_MS, MIN_SESSION_TIMEOUT_MS};
use crate::tree::ZnodeTree;
use crate::wire::{FieldReader, FieldWriter, MalformedFrame, PASSWORD, ResultCode, operation};

/// The request ID and the transaction ID of a notification.
const NOTIFICATION: i32 = -1;
/// The state of the session in a notification.
const CONNECTED: i32 = 3;

/// A change of which clients are notified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ZnodeEvent {
    Created = 1,
    Deleted = 2,
    DataChanged = 3,
    ChildrenChanged = 4,
}

/// A request for one notification: of this event, or of the deletion of the node.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ZnodeWatch {
    path: String,
    event: ZnodeEvent,
}

/// Reason why a request has no result.
enum RequestFailure {
    Refused(ResultCode),
    Malformed,
}

impl From<MalformedFrame> for RequestFailure {
    fn from(_: MalformedFrame) -> Self {
        Self::Malformed
    }
}

/// The session on one connection. Its methods append the frames for the client to `out`.
#[derive(Debug)]
pub struct ZooKeeperSession {
    tree: Arc<ZnodeTree>,
    /// Only nodes that exist are watched, which bounds the set. No client can predict the name of a future node.
    watches: BTreeSet<ZnodeWatch>,
    /// Time after which a silent client is disconnected.
    pub(crate) timeout: Duration,
    pub(crate) is_closed: bool,
}

impl ZooKeeperSession {
    /// Answers the first frame of a connection. A client without a session gets `new_id`, which must not be zero. Any
    /// other client continues its session, whichever master has opened it.
    ///
    /// # Errors
    /// The frame is malformed.
    pub fn open(
        frame: &[u8],
        new_id: i64,
        tree: Arc<ZnodeTree>,
        out: &mut Vec<u8>,
    ) -> Result<Self, MalformedFrame> {
        let mut request = FieldReader(frame);
        let _protocol_version = request.int()?;
        let _last_zxid = request.long()?;
        let timeout_ms = request.int()?.clamp(MIN_SESSION_TIMEOUT_MS, MAX_SESSION_TIMEOUT_MS);
        let previous_id = request.long()?;
        let _password = request.bytes()?;
        let id = if previous_id == 0 { new_id } else { previous_id };
        let mut response = FieldWriter::default().int(0).int(timeout_ms).long(id).bytes(PASSWORD);
        // Only clients that send the flag `readOnly` expect it. If it were set, they would look for another server.
        if request.flag().is_ok() {
            response = response.flag(false);
        }
        out.extend(response.into_frame());
        let timeout = Duration::from_millis(timeout_ms.unsigned_abs().into());
        Ok(Self { tree, watches: BTreeSet::new(), timeout, is_closed: false })
    }

    /// Answers one request.
    ///
    /// # Errors
    /// The frame is malformed.
    pub fn handle(&mut self, frame: &[u8], out: &mut Vec<u8>) -> Result<(), MalformedFrame> {
        let mut request = FieldReader(frame);
        let header = FieldWriter::default().int(request.int()?).long(self.tree.zxid);
        let response = match self.execute(&mut request, out) {
            Ok(body) => header.int(ResultCode::Success as i32).raw(&body.0),
            Err(RequestFailure::Refused(code)) => header.int(code as i32),
            Err(RequestFailure::Malformed) => return Err(MalformedFrame),
        };
        out.extend(response.into_frame());
        Ok(())
    }

    /// Replaces the tree, and notifies the client of the changes that it watches.
    pub fn update(&mut self, tree: Arc<ZnodeTree>, out: &mut Vec<u8>) {
        let previous = std::mem::replace(&mut self.tree, tree);
        self.watches.retain(|ZnodeWatch { path, event }| {
            let Some((before, now)) = previous.node(path).zip(self.tree.node(path)) else {
                notify(ZnodeEvent::Deleted, path, out);
                return false;
            };
            let is_unchanged = if *event == ZnodeEvent::ChildrenChanged {
                before.children == now.children
            } else {
                before.data == now.data
            };
            if !is_unchanged {
                notify(*event, path, out);
            }
            is_unchanged
        });
    }

    fn execute(
        &mut self,
        request: &mut FieldReader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<FieldWriter, RequestFailure> {
        let code = request.int()?;
        match code {
            operation::EXISTS
            | operation::GET_DATA
            | operation::GET_CHILDREN
            | operation::GET_CHILDREN_WITH_STAT => {
                return self.read(code, request);
            }
            operation::SYNC => return Ok(FieldWriter::default().bytes(request.string()?)),
            // Everybody may read and nobody may write, so a login changes nothing.
            operation::PING | operation::AUTHENTICATE => {}
            operation::SET_WATCHES => self.restore_watches(request, out)?,
            operation::CLOSE => self.is_closed = true,
            _ => return Err(RequestFailure::Refused(self.refusal(code, request)?)),
        }
        Ok(FieldWriter::default())
    }

    fn refusal(&self, code: i32, request: &mut FieldReader<'_>) -> Result<ResultCode, MalformedFrame> {
        let creates = operation::CREATIONS.contains(&code);
        // Clients create the directory before they read it, and expect this error if it exists.
        Ok(if creates && self.tree.node(request.string()?).is_some() {
            ResultCode::NodeExists
        } else if creates || operation::CHANGES.contains(&code) {
            ResultCode::NotPermitted
        } else {
            ResultCode::Unimplemented
        })
    }

    fn read(&mut self, code: i32, request: &mut FieldReader<'_>) -> Result<FieldWriter, RequestFailure> {
        let path = request.string()?;
        let wants_watch = request.flag()?;
        let node = self.tree.node(path).ok_or(RequestFailure::Refused(ResultCode::NoNode))?;
        let lists = matches!(code, operation::GET_CHILDREN | operation::GET_CHILDREN_WITH_STAT);
        if wants_watch {
            let event = if lists { ZnodeEvent::ChildrenChanged } else { ZnodeEvent::DataChanged };
            self.watches.insert(ZnodeWatch { path: path.to_owned(), event });
        }
        let mut body = FieldWriter::default();
        if lists {
            body = body.strings(&node.children);
        }
        if code == operation::GET_DATA {
            body = body.bytes(&node.data);
        }
        if code != operation::GET_CHILDREN {
            body = body.raw(&self.tree.stat(node));
        }
        Ok(body)
    }

    /// Restores the watches of a client that has reconnected. If it has last seen another tree, all of them fire.
    fn restore_watches(
        &mut self,
        request: &mut FieldReader<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), MalformedFrame> {
        let is_current = request.long()? == self.tree.zxid;
        for event in [ZnodeEvent::DataChanged, ZnodeEvent::Created, ZnodeEvent::ChildrenChanged] {
            let has_existed = event != ZnodeEvent::Created;
            for path in BTreeSet::from_iter(request.strings()?) {
                let exists = self.tree.node(path).is_some();
                if exists && has_existed && is_current {
                    self.watches.insert(ZnodeWatch { path: path.to_owned(), event });
                } else if exists {
                    notify(event, path, out);
                } else if has_existed {
                    notify(ZnodeEvent::Deleted, path, out);
                }
            }
        }
        Ok(())
    }
}

fn notify(event: ZnodeEvent, path: &str, out: &mut Vec<u8>) {
    let header =
        FieldWriter::default().int(NOTIFICATION).long(NOTIFICATION.into()).int(ResultCode::Success as i32);
    out.extend(header.int(event as i32).int(CONNECTED).bytes(path).into_frame());
}
