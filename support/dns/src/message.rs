//! Queries and their replies.

use simple_dns::rdata::{OPT, RData, SOA};
use simple_dns::{CLASS, Name, OPCODE, Packet, PacketFlag, ResourceRecord};

use crate::limits::{CLASSIC_BYTES, EDNS_BYTES, MAX_QUERY_BYTES, MAX_QUERY_RECORDS};

/// The protocol over which a query has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DnsTransport {
    /// Large replies are truncated.
    Udp,
    /// Replies may have 64 KiB.
    Tcp,
}

/// The response to a query.
#[derive(Debug)]
pub struct DnsReply {
    /// The encoded DNS message.
    pub message: Vec<u8>,
    /// Whether the query is for another domain. The message is then sent only if no resolver answers.
    pub is_foreign: bool,
}

/// A query with exactly one question.
#[derive(Debug)]
pub struct DnsQuery<'a> {
    packet: Packet<'a>,
    transport: DnsTransport,
}

impl<'a> DnsQuery<'a> {
    /// Reads a message, unless it is malformed, too large, or a response.
    pub fn parse(message: &'a [u8], transport: DnsTransport) -> Option<Self> {
        // Each name can follow a chain of pointers through the whole message, so these checks precede the parser.
        let (counts, _) = message.get(4..12)?.as_chunks::<2>();
        let count = |section: usize| usize::from(u16::from_be_bytes(counts[section]));
        let records = count(1) + count(2) + count(3);
        if message.len() > MAX_QUERY_BYTES || count(0) != 1 || records > MAX_QUERY_RECORDS {
            return None;
        }
        let packet = Packet::parse(message).ok()?;
        (!packet.has_flags(PacketFlag::RESPONSE)).then_some(Self { packet, transport })
    }

    /// Returns the name of the question in lower case, without the final dot.
    pub fn name(&self) -> String {
        let labels = self.packet.questions[0].qname.as_bytes();
        labels.map(|label| String::from_utf8_lossy(label).to_ascii_lowercase()).collect::<Vec<_>>().join(".")
    }

    /// Returns whether this is a lookup, and not an update or a notification.
    pub fn is_lookup(&self) -> bool {
        self.packet.opcode() == OPCODE::StandardQuery
    }

    /// Returns a reply that has the question, but no records.
    pub fn empty_reply(&self) -> Packet<'a> {
        let query = &self.packet;
        let mut reply = Packet::new_reply(query.id());
        reply.questions.clone_from(&query.questions);
        *reply.opcode_mut() = query.opcode();
        *reply.opt_mut() = query.opt().map(|_| OPT {
            opt_codes: Vec::new(),
            udp_packet_size: EDNS_BYTES,
            version: 0,
            flags: 0,
        });
        if query.has_flags(PacketFlag::RECURSION_DESIRED) {
            reply.set_flags(PacketFlag::RECURSION_DESIRED);
        }
        reply
    }

    /// Encodes a reply, and truncates it to the size that the client accepts.
    pub fn encode(&self, mut reply: Packet<'_>) -> Option<Vec<u8>> {
        let accepted = self.packet.opt().map_or(0, |opt| opt.udp_packet_size);
        let limit = usize::from(match self.transport {
            DnsTransport::Udp => accepted.clamp(CLASSIC_BYTES, EDNS_BYTES),
            DnsTransport::Tcp => u16::MAX,
        });
        loop {
            let message = reply.build_bytes_vec_compressed().ok()?;
            if message.len() <= limit || reply.answers.is_empty() {
                return Some(message);
            }
            if std::mem::take(&mut reply.additional_records).is_empty() {
                reply.answers.truncate(reply.answers.len() * limit / message.len());
                reply.set_flags(PacketFlag::TRUNCATION);
            }
        }
    }
}

/// Returns the SOA record of a domain. Clients may cache the absence of a record for `ttl` seconds.
pub fn authority(domain: &str, ttl: u32) -> ResourceRecord<'_> {
    let name = Name::new_unchecked(domain);
    let soa = SOA {
        mname: name.clone(),
        rname: name.clone(),
        serial: 1,
        refresh: 60,
        retry: 600,
        expire: 86_400,
        minimum: ttl,
    };
    ResourceRecord::new(name, CLASS::IN, ttl, RData::SOA(soa))
}

#[cfg(test)]
mod tests {
    use simple_dns::{Question, TYPE};

    use super::*;

    #[test]
    fn query_with_many_bytes_or_records_is_rejected() {
        let is_accepted = |questions: usize, records: usize, padding: usize| {
            let mut packet = Packet::new_query(1);
            let question = Question::new(Name::new_unchecked("a"), TYPE::A.into(), CLASS::IN.into(), false);
            packet.questions = vec![question; questions];
            packet.additional_records = vec![authority("a", 1); records];
            let mut message = packet.build_bytes_vec().unwrap();
            message.resize(message.len().max(padding), 0);
            DnsQuery::parse(&message, DnsTransport::Tcp).is_some()
        };
        assert!(is_accepted(1, MAX_QUERY_RECORDS, MAX_QUERY_BYTES));
        assert!(!is_accepted(1, MAX_QUERY_RECORDS + 1, 0));
        assert!(!is_accepted(1, 0, MAX_QUERY_BYTES + 1));
        assert!(!is_accepted(0, 0, 0) && !is_accepted(2, 0, 0));
    }
}
