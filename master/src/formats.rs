//! The types of this crate that later releases read.

use libactor::codec::FormatList;

/// Lists the records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    list.json::<protocol::recovery::RecoveryHold>("recovery: marker");
    list.json::<registry::RecoveryRecord>("recovery: record of the masters");
    list.constant("recovery: key of the marker", protocol::recovery::HOLD_KEY);
}
