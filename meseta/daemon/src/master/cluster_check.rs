//! Compares the flags of a master with the cluster that it belongs to. Where they differ, the cluster is
//! right.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, bail};
use api::masters::MasterStatus;
use libactor::Node;
use master::group::{GroupHandle, member_id_at};
use registry::MemberId;
use registry::replication::{Leadership, MembersRequest, ReplicaResponse};
use tokio::time::timeout;

use super::membership::{Bootstrap, Membership, format_members};

/// Time without a leader after which a warning is logged. Elections are shorter.
const LEADERLESS_WARNING_DELAY: Duration = Duration::from_secs(2);

/// Logs each change of the leader, and with the first leader the differences between flags and cluster.
/// Returns only if the work directory belongs to another cluster than the flags describe.
pub async fn watch_leadership(
    node: &Node,
    handle: &GroupHandle,
    quorum: Option<usize>,
    membership: &Membership,
) -> anyhow::Error {
    let mut standing = handle.leadership();
    let mut logged = Leadership::Leaderless;
    let mut checked = false;
    loop {
        let current = standing.borrow_and_update().clone();
        let delay = if current == Leadership::Leaderless { LEADERLESS_WARNING_DELAY } else { Duration::ZERO };
        if let Ok(changed) = timeout(delay, standing.changed()).await {
            match changed {
                Ok(()) => continue,
                // The master has ended, and `run_master` handles that.
                Err(_) => return std::future::pending().await,
            }
        }
        match &current {
            _ if current == logged && checked => {}
            Leadership::Leading => tracing::info!("elected as the leading master"),
            Leadership::Following { leader } => tracing::info!(%leader, "following the leading master"),
            Leadership::Leaderless => tracing::warn!(
                "no leading master is known; if most masters are lost for good, use 'meseta cluster master recover'"
            ),
        }
        if current != Leadership::Leaderless && !checked {
            checked = true;
            if let Err(error) = check(node, handle, quorum, membership).await {
                return error;
            }
        }
        logged = current;
        if standing.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

async fn check(
    node: &Node,
    handle: &GroupHandle,
    quorum: Option<usize>,
    membership: &Membership,
) -> Result<()> {
    let ReplicaResponse::Status(status) = handle.request(MembersRequest::Status).await else { return Ok(()) };
    reject_foreign_cluster(membership, &status)?;
    let members = status.masters.iter().map(|member| (&member.id, &member.address));
    let cluster = status.cluster.map(|cluster| cluster.to_string());
    tracing::info!(cluster, members = format_members(members), "connected to the cluster");
    let registered = match status.masters.iter().find(|member| member.id == status.id) {
        Some(member) => resolve(&member.address).await,
        None => None,
    };
    for warning in warnings(quorum, membership, &status, node.address(), registered) {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// Detects a work directory of another cluster: none of the other masters in `--peers` is a member of the
/// directory's cluster.
fn reject_foreign_cluster(membership: &Membership, status: &MasterStatus) -> Result<()> {
    let Bootstrap::NewCluster(peers) = &membership.bootstrap else { return Ok(()) };
    let mut others = peers.iter().filter(|(id, _)| **id != status.id).peekable();
    let is_member = |address: &String| status.masters.iter().any(|member| member.address == *address);
    if others.peek().is_none() || others.any(|(_, address)| is_member(address)) {
        return Ok(());
    }
    let members = status.masters.iter().map(|member| (&member.id, &member.address));
    bail!(
        "the work directory belongs to cluster {}, whose masters are {}; none of them is in --peers. Use the --work_dir of \
         this master in the cluster of --peers, or remove --peers",
        status.cluster.map_or_else(String::new, |cluster| cluster.to_string()),
        format_members(members)
    )
}

/// Fails if another process with the same ID answers at the registered address of this master: two masters
/// that vote under one ID could elect two leaders.
pub async fn reject_duplicate(node: &Node, id: MemberId, registered: Option<&String>) -> Result<()> {
    let Some(address) = registered else { return Ok(()) };
    let own = node.address();
    let Some(resolved) = resolve(address).await.filter(|resolved| *resolved != own) else { return Ok(()) };
    match member_id_at(node, resolved).await {
        Some(other) if other == id => bail!(
            "master {id} is already running at {address}, and this one is at {own}; each master needs its own --id and its own \
             --work_dir, which must not be a copy of another"
        ),
        _ => Ok(()),
    }
}

/// Resolves `host:port`, and prefers IPv4 addresses.
pub async fn resolve(address: &str) -> Option<SocketAddr> {
    let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host(address).await.ok()?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.first().copied()
}

/// Returns warnings for the operator. `own` is the address of this master, `registered` the resolved address
/// that the cluster has for it.
fn warnings(
    quorum: Option<usize>,
    membership: &Membership,
    status: &MasterStatus,
    own: SocketAddr,
    registered: Option<SocketAddr>,
) -> Vec<String> {
    let members: BTreeMap<MemberId, String> =
        status.masters.iter().map(|member| (member.id, member.address.clone())).collect();
    let mut warnings = Vec::new();
    if let Bootstrap::NewCluster(peers) = &membership.bootstrap
        && *peers != members
    {
        warnings.push(format!(
            "flag '--peers={}' is ignored: the masters of this cluster are {}; use 'meseta cluster master' to change them",
            format_members(peers),
            format_members(&members)
        ));
    }
    warnings.extend(quorum_warning(quorum, members.len()));
    if !matches!(membership.bootstrap, Bootstrap::NewCluster(_)) {
        warnings.extend(even_members_warning(members.len()));
    }
    let id = status.id;
    if let Some(address) = members.get(&id)
        && registered != Some(own)
    {
        warnings.push(format!(
            "this master advertises {own}, but the cluster has {address} for it; correct --ip and --port (or --advertise_ip and \
             --advertise_port), or use an empty --work_dir and run 'meseta cluster master replace {id} {id}={own}'"
        ));
    }
    warnings
}

/// Logs a warning for the number of masters that a new cluster has, if it is even.
pub fn warn_about_members(membership: &Membership, created: bool) {
    if let Bootstrap::NewCluster(peers) = &membership.bootstrap
        && created
        && let Some(warning) = even_members_warning(peers.len())
    {
        tracing::warn!("{warning}");
    }
}

/// Returns a warning if the number of masters is even.
fn even_members_warning(masters: usize) -> Option<String> {
    (masters > 0 && masters.is_multiple_of(2)).then(|| {
        let fewer = masters - 1;
        let tolerated = fewer / 2;
        format!("{masters} masters survive the loss of {tolerated}, as {fewer} would; use an odd number")
    })
}

/// Returns a warning if `--quorum` is set: the majority of the members decides.
fn quorum_warning(quorum: Option<usize>, masters: usize) -> Option<String> {
    let quorum = quorum?;
    let majority = masters / 2 + 1;
    let reason = format!("the quorum is always the majority of the {masters} masters, which is {majority}");
    Some(if quorum == majority {
        format!("flag '--quorum={quorum}' is not needed: {reason}")
    } else {
        format!("flag '--quorum={quorum}' is ignored: {reason}")
    })
}

#[cfg(test)]
mod tests {
    use api::masters::{LogRange, Member, MemberRole, SnapshotSize};

    use super::*;
    use crate::flags::from_arguments;
    use crate::master::MasterFlags;
    use crate::master::membership::ReplicationFlags;

    #[test]
    fn even_numbers_of_masters_cause_a_warning() {
        for odd in [1, 3, 5, 7, 9] {
            assert_eq!(even_members_warning(odd), None);
        }
        let warning = |masters| even_members_warning(masters).unwrap();
        assert_eq!(warning(2), "2 masters survive the loss of 0, as 1 would; use an odd number");
        assert_eq!(warning(4), "4 masters survive the loss of 1, as 3 would; use an odd number");
    }

    fn master(arguments: &[&str], members: &[&str]) -> (ReplicationFlags, Membership, MasterStatus) {
        let flags = from_arguments::<MasterFlags>(arguments).unwrap().parse().unwrap();
        let membership = Membership::from_flags(&flags, 5050).unwrap();
        let member = |(at, address): (usize, &&str)| Member {
            id: MemberId(at as u64 + 1),
            address: (*address).to_owned(),
            disk: None,
            role: MemberRole::Follower,
            matched: None,
            active: None,
        };
        let status = MasterStatus {
            answered_at: String::new(),
            version: protocol::version::RELEASE.to_owned(),
            protocol: protocol::version::PROTOCOL,
            cluster: None,
            id: MemberId(1),
            term: 1,
            leader: None,
            commit: 1,
            applied: 1,
            log: LogRange { first: 1, last: 1 },
            snapshot: SnapshotSize { index: 0, bytes: 0 },
            masters: members.iter().enumerate().map(member).collect(),
            change: None,
        };
        (flags, membership, status)
    }

    fn warnings_for(arguments: &[&str], members: &[&str], registered: &str) -> Vec<String> {
        let (flags, membership, status) = master(arguments, members);
        let own = "10.0.0.1:5050".parse().unwrap();
        warnings(flags.quorum, &membership, &status, own, registered.parse().ok())
    }

    #[test]
    fn work_directories_of_other_clusters_are_rejected() {
        let check = |peers: &str, members: &[&str]| {
            let (_, membership, status) = master(&["--id=1", peers], members);
            reject_foreign_cluster(&membership, &status).map_err(|error| error.to_string())
        };
        let single = check("--peers=1=a:5050,2=b:5050,3=c:5050", &["a:5050"]).unwrap_err();
        assert!(single.contains("whose masters are 1=a:5050; none of them is in --peers"), "{single}");
        assert!(check("--peers=1=a:5050,2=b:5050,3=c:5050", &["x:5050", "y:5050"]).is_err());
        assert_eq!(check("--peers=1=a:5050,2=b:5050,3=c:5050", &["a:5050", "c:5050", "d:5050"]), Ok(()));
        assert_eq!(check("--peers=1=a:5050", &["a:5050", "b:5050"]), Ok(()));
    }

    #[test]
    fn each_difference_causes_one_warning() {
        let three = ["a:5050", "b:5050", "c:5050"];
        let two = ["a:5050", "b:5050"];
        let peers = "--peers=3=c:5050,1=a:5050,2=b:5050";
        let own = "10.0.0.1:5050";
        assert_eq!(warnings_for(&["--id=1", peers], &three, own), [""; 0]);
        assert_eq!(warnings_for(&[], &three[..1], own), [""; 0]);
        let moved = "advertises 10.0.0.1:5050, but the cluster has a:5050 for it";
        for (arguments, members, registered, expected) in [
            (&["--id=1", peers][..], &two[..], own, "the masters of this cluster are 1=a:5050,2=b:5050; use"),
            (
                &["--quorum=2"],
                &three,
                own,
                "'--quorum=2' is not needed: the quorum is always the majority of the 3 masters, which is 2",
            ),
            (
                &["--quorum=3"],
                &three,
                own,
                "'--quorum=3' is ignored: the quorum is always the majority of the 3 masters, which is 2",
            ),
            (&[], &two, own, "2 masters survive the loss of 0"),
            (&[], &three, "10.0.0.9:5050", moved),
            (&[], &three, "", moved),
        ] {
            let warnings = warnings_for(arguments, members, registered);
            assert_eq!(warnings.len(), 1, "{arguments:?}: {warnings:?}");
            assert!(warnings[0].contains(expected), "{arguments:?}: {warnings:?}");
        }
    }
}
