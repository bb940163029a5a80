//! The chain `FORWARD` of iptables, as far as it is stored in nftables.
//!
//! A packet must pass every table, so no rule in the network's own table can undo a drop in that chain. Docker sets the
//! chain's policy to drop without the operator's knowledge. On such a host, two rules at the end of the chain exempt the
//! network from the policy, while all explicit rules still apply. The policy of any other firewall is the
//! operator's decision, and `meseta doctor` reports its effects.

use std::io;

use linux::netlink::{APPEND, CREATE, DUMP, attribute, find, text};
use nix::libc;

use super::layout::{self, INTERFACE_PREFIX};
use crate::network::Subnet;
use crate::network::nftables::{IpVersion, TableBatch, Term, encode_rule, read_objects};

const TABLE: &str = "filter";
const FORWARD: &str = "FORWARD";
/// A chain that shows that Docker manages the firewall.
const DOCKER_CHAIN: &str = "DOCKER-USER";
/// Number of digits of a network's ID in the name of its bridge. Source: Docker.
const DOCKER_ID_DIGITS: usize = 12;
const NFTA_CHAIN_NAME: u16 = 3;
const NFTA_CHAIN_POLICY: u16 = 5;
const NFTA_RULE_CHAIN: u16 = 2;
const NFTA_RULE_HANDLE: u16 = 3;
const NFTA_RULE_USERDATA: u16 = 7;

/// Returns the bridges whose containers rely on Docker's policy.
pub(super) fn docker_bridges() -> io::Result<Vec<String>> {
    let mut names = layout::interface_names()?;
    names.retain(|name| {
        name == "docker0" || name.strip_prefix("br-").is_some_and(|id| id.len() == DOCKER_ID_DIGITS)
    });
    Ok(names)
}

/// Adds the exceptions from Docker's policy if they are missing.
pub(super) fn open(subnet: Subnet) -> io::Result<()> {
    let chain = |name| read_objects(TABLE, libc::NFT_MSG_GETCHAIN, 0, &[text(NFTA_CHAIN_NAME, name)]);
    let dropping = libc::NF_DROP.to_be_bytes();
    if !chain(FORWARD)?.iter().any(|chain| find(chain, NFTA_CHAIN_POLICY) == Some(&dropping[..])) {
        return Ok(());
    }
    if !chain(DOCKER_CHAIN)?.is_empty() && own_handles(subnet)?.is_empty() {
        let mut batch = TableBatch::new(IpVersion::V4, TABLE);
        for side in
            [Term::InputInterface(INTERFACE_PREFIX, true), Term::OutputInterface(INTERFACE_PREFIX, true)]
        {
            let rule = encode_rule(&[side, Term::Accept]);
            let comment = attribute(NFTA_RULE_USERDATA, &comment(subnet));
            batch.push(
                libc::NFT_MSG_NEWRULE,
                CREATE | APPEND,
                &[text(NFTA_RULE_CHAIN, FORWARD), rule, comment],
            );
        }
        batch.commit()?;
    }
    Ok(())
}

/// Removes the exceptions of an agent, if it has any.
pub(super) fn close(subnet: Subnet) -> io::Result<()> {
    let mut batch = TableBatch::new(IpVersion::V4, TABLE);
    for handle in own_handles(subnet)? {
        batch.push(
            libc::NFT_MSG_DELRULE,
            0,
            &[text(NFTA_RULE_CHAIN, FORWARD), attribute(NFTA_RULE_HANDLE, &handle)],
        );
    }
    batch.commit()
}

/// Encodes the comment that marks an agent's rules: its type, its length, and the text.
fn comment(subnet: Subnet) -> Vec<u8> {
    let text = format!("{}\0", layout::table(subnet));
    [&[0, text.len() as u8], text.as_bytes()].concat()
}

fn own_handles(subnet: Subnet) -> io::Result<Vec<Vec<u8>>> {
    let comment = comment(subnet);
    let rules = read_objects(TABLE, libc::NFT_MSG_GETRULE, DUMP, &[text(NFTA_RULE_CHAIN, FORWARD)])?;
    let own = rules.iter().filter(|rule| find(rule, NFTA_RULE_USERDATA) == Some(&comment[..]));
    Ok(own.filter_map(|rule| find(rule, NFTA_RULE_HANDLE)).map(<[u8]>::to_vec).collect())
}
