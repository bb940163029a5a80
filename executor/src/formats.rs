//! The types of this crate that later releases read.

use libactor::codec::FormatList;

/// Lists the records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    // The executor of a pod can launch further containers after an upgrade of its agent.
    list.json::<protocol::pod::MemberLaunch>("launch of a container in a pod");
    list.json::<protocol::task::ContainerResult>("result of a container in a pod");
}
