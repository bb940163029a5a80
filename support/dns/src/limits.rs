//! Limits of the DNS servers.

use std::time::Duration;

/// Size of a UDP response without EDNS, in bytes.
pub(crate) const CLASSIC_BYTES: u16 = 512;
/// Maximum size of a UDP response, in bytes: larger ones are fragmented.
pub(crate) const EDNS_BYTES: u16 = 1232;
/// Maximum size of a UDP message that is read, in bytes.
pub(crate) const MAX_DATAGRAM_BYTES: usize = 4096;
/// Maximum size of a query, in bytes. The longest name with padding and a signature needs less.
pub(crate) const MAX_QUERY_BYTES: usize = EDNS_BYTES as usize;
/// Maximum number of records in a query. A lookup has at most its options, a signature, and the serial of a zone.
pub(crate) const MAX_QUERY_RECORDS: usize = 8;
/// Time that a TCP client or a resolver has for one message.
pub(crate) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time after which the next resolver is asked too. The first one should usually win, as it may know private names.
pub(crate) const RESOLVER_HEAD_START: Duration = Duration::from_millis(400);
/// Maximum number of TCP connections of a server.
pub(crate) const MAX_CONNECTIONS: usize = 256;
/// Maximum number of TCP connections from one address, so that no host excludes the others.
pub(crate) const MAX_CONNECTIONS_OF_HOST: usize = MAX_CONNECTIONS / 8;
/// Pause after a connection could not be accepted, for example for lack of descriptors.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
