//! The types of this crate that later releases read.

use libactor::codec::FormatList;

use crate::login::host::VouchedAccount;

/// Lists the records of this crate, for the tests of compatibility.
pub fn formats(list: &mut impl FormatList) {
    backup::formats(list);
    list.json::<VouchedAccount>("account for which an agent vouches");
    list.json::<access::keyring::StoredKeyring>("keyring of a master");
    list.json::<access::keyring::ClusterKeys>("keys in the registry");
    list.json::<registry::KeyChange>("change of the keys in the registry");
    list.json::<crate::agent::known_masters::StoredMasters>("masters that an agent has learned of");
    list.json::<crate::agent::signing::SigningHistory>("retired signing keys of an agent");
}
