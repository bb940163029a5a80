//! The types of this crate that other releases read.

use libactor::Request;
use libactor::codec::FormatList;

use crate::edge::inspector::Inspect;
use crate::edge::inspector::IssueTicket;
use crate::edge::sandboxes::RunOwner;

/// Lists the messages and records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    containerizer::formats(list);
    host_network::formats(list);
    crate::checkpoint::codec::formats(list);
    list.message::<Inspect>("meseta.agent.Inspect");
    list.message::<<Inspect as Request>::Reply>("meseta.agent.Inspect: reply");
    list.message::<IssueTicket>("meseta.agent.IssueTicket");
    list.message::<<IssueTicket as Request>::Reply>("meseta.agent.IssueTicket: reply");
    list.json::<RunOwner>("owner of a sandbox");
}
