//! The bodies of the fuzz targets. `fuzz/README.md` explains how to run them.
//!
//! Each body takes arbitrary bytes the way that real input takes, and panics if it finds a fault.
//!
//! | module | content |
//! |---|---|
//! | `connections` | frames and heads of requests, which a real node reads from a socket |
//! | `calls` | calls of the HTTP APIs, and messages of libprocess |
//! | `model_master` | a master machine that receives the calls |
//! | `job_requests` | job files and requests for the scheduler of jobs |
//! | `dns` | queries for the name server |
//! | `leader_detection` | requests of ZooKeeper clients |
//! | `unpacking`, `jail` | layers and archives, and the mount namespace in which they are unpacked |

mod calls;
mod connections;
mod dns;
mod jail;
mod job_requests;
mod leader_detection;
mod model_master;
mod unpacking;

pub use calls::{calls_json, calls_protobuf, libprocess_messages};
pub use connections::{frames, request_heads};
pub use dns::dns_queries;
pub use job_requests::{job_files, marathon_json};
pub use leader_detection::zookeeper_requests;
pub use unpacking::{archives, archives_in_jail, layers};

/// Separates the records of an input. Unlike a length, it stays valid when the fuzzer inserts or removes bytes.
pub const SEPARATOR: &[u8] = b"\n%%\n";

/// Result of an input. The tests require that seeds are accepted, so that the fuzzer starts behind the parsers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Accepted,
    /// At least one part of the input was invalid.
    Rejected,
}

impl Verdict {
    fn of(is_accepted: bool) -> Self {
        if is_accepted { Self::Accepted } else { Self::Rejected }
    }
}

/// Splits an input at each [`SEPARATOR`].
pub fn records(mut input: &[u8]) -> Vec<&[u8]> {
    let mut records = Vec::new();
    while let Some(end) = input.windows(SEPARATOR.len()).position(|window| window == SEPARATOR) {
        records.push(&input[..end]);
        input = &input[end + SEPARATOR.len()..];
    }
    records.push(input);
    records
}

/// A record that starts with a line of text, such as the name of a message.
pub struct TitledRecord<'a> {
    pub title: &'a str,
    pub body: &'a [u8],
}

impl<'a> TitledRecord<'a> {
    /// Returns `None` if the first line is not UTF-8.
    pub fn parse(record: &'a [u8]) -> Option<Self> {
        let mut parts = record.splitn(2, |byte| *byte == b'\n');
        let title = str::from_utf8(parts.next()?).ok()?;
        Some(Self { title, body: parts.next().unwrap_or_default() })
    }
}
