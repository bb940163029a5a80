//! The parts that `meseta cluster dns` and the name servers of the network `cluster` share.
//!
//! | module | content |
//! |---|---|
//! | `message` | reads queries, and encodes replies within the size that the client accepts; no I/O |
//! | `server` | serves a [`Responder`] over UDP and TCP |
//! | `forward` | passes queries for other domains to resolvers |

mod forward;
mod limits;
mod message;
mod server;

pub use message::{DnsQuery, DnsReply, DnsTransport, authority};
pub use server::{DnsServer, Responder};
