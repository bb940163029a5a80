//! The types of this crate that later releases read.

use libactor::codec::FormatList;

use crate::edge::sandboxes::RunOwner;

/// Lists the records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    crate::checkpoint::codec::formats(list);
    list.json::<RunOwner>("owner of a sandbox");
}
