//! The types of this crate that other releases read.

use libactor_codec::FormatList;

use crate::detect::LeaderAnnouncement;
use crate::detect::Watch;
use crate::net::frame::Head;

/// Lists the messages and records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    list.constant("frame format", &crate::net::frame::VERSION.to_string());
    list.message::<Head>("head of a frame");
    list.message::<Watch>("libactor.detect.Watch");
    list.message::<LeaderAnnouncement>("libactor.detect.Leads");
    #[cfg(feature = "encryption")]
    list.json::<crate::security::join::JoinRequest>("request for a certificate");
    #[cfg(feature = "encryption")]
    list.json::<crate::security::join::JoinReply>("request for a certificate: reply");
}
