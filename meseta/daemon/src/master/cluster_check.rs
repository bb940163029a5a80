//! Compares the flags of a master with the cluster that it belongs to. Where they differ, the cluster is right.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use libactor::Node;
use master::group::{GroupHandle, member_id_at};
use registry::MemberId;
use registry::replication::{Leadership, MembersRequest, ReplicaResponse, Status};
use tokio::time::timeout;

use super::super::CommandError;
use super::membership::{Bootstrap, Membership, format_members};
use super::mesos_flags;
use crate::flags::Flags;

/// Time without a leader after which a warning is logged. Elections are shorter.
const LEADERLESS_WARNING_DELAY: Duration = Duration::from_secs(2);

/// Logs each change of the leader, and with the first leader the differences between flags and cluster. Returns only if the
/// work directory belongs to another cluster than the flags describe, with an error message.
pub async fn watch_leadership(
    node: &Node,
    handle: &GroupHandle,
    flags: &Flags,
    membership: &Membership,
) -> String {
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
            Leadership::Leaderless => tracing::warn!("no leading master is known"),
        }
        if current != Leadership::Leaderless && !checked {
            checked = true;
            if let Err(error) = check(node, handle, flags, membership).await {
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
    flags: &Flags,
    membership: &Membership,
) -> Result<(), String> {
    let ReplicaResponse::Status(status) = handle.request(MembersRequest::Status).await else { return Ok(()) };
    reject_foreign_cluster(membership, &status)?;
    let members = status.masters.iter().map(|member| (&member.id, &member.address));
    let cluster = status.cluster.map(|cluster| cluster.to_string());
    tracing::info!(cluster, members = format_members(members), "connected to the cluster");
    let registered = match status.masters.iter().find(|member| member.id == status.id) {
        Some(member) => resolve(&member.address).await,
        None => None,
    };
    for warning in warnings(flags, membership, &status, node.address(), registered) {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// Detects a work directory of another cluster: none of the other masters in `--peers` is a member of the directory's
/// cluster.
fn reject_foreign_cluster(membership: &Membership, status: &Status) -> Result<(), String> {
    let Bootstrap::NewCluster(peers) = &membership.bootstrap else { return Ok(()) };
    let mut others = peers.iter().filter(|(id, _)| **id != status.id).peekable();
    let is_member = |address: &String| status.masters.iter().any(|member| member.address == *address);
    if others.peek().is_none() || others.any(|(_, address)| is_member(address)) {
        return Ok(());
    }
    let members = status.masters.iter().map(|member| (&member.id, &member.address));
    Err(format!(
        "the work directory belongs to cluster {}, whose masters are {}; none of them is in --peers. Use the --work_dir of \
         this master in the cluster of --peers, or remove --peers",
        status.cluster.map_or_else(String::new, |cluster| cluster.to_string()),
        format_members(members)
    ))
}

/// Fails if another process with the same ID answers at the registered address of this master: two masters that vote under
/// one ID could elect two leaders.
pub async fn reject_duplicate(
    node: &Node,
    id: MemberId,
    registered: Option<&String>,
) -> Result<(), CommandError> {
    let Some(address) = registered else { return Ok(()) };
    let own = node.address();
    let Some(resolved) = resolve(address).await.filter(|resolved| *resolved != own) else { return Ok(()) };
    match member_id_at(node, resolved).await {
        Some(other) if other == id => Err(format!(
            "master {id} is already running at {address}, and this one is at {own}; each master needs its own --id and its own \
             --work_dir, which must not be a copy of another"
        )
        .into()),
        _ => Ok(()),
    }
}

/// Resolves `host:port`, and prefers IPv4 addresses.
async fn resolve(address: &str) -> Option<SocketAddr> {
    let mut addresses: Vec<SocketAddr> = tokio::net::lookup_host(address).await.ok()?.collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.first().copied()
}

/// Returns warnings for the operator. `own` is the address of this master, `registered` the resolved address that the cluster
/// has for it.
fn warnings(
    flags: &Flags,
    membership: &Membership,
    status: &Status,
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
            "flag '--peers={}' is ignored: the masters of this cluster are {}; use 'meseta masters' to change them",
            format_members(peers),
            format_members(&members)
        ));
    }
    warnings.extend(mesos_flags::quorum_warning(flags, members.len()));
    if !matches!(membership.bootstrap, Bootstrap::NewCluster(_)) {
        warnings.extend(mesos_flags::even_members_warning(members.len()));
    }
    let id = status.id;
    if let Some(address) = members.get(&id)
        && registered != Some(own)
    {
        warnings.push(format!(
            "this master advertises {own}, but the cluster has {address} for it; correct --ip and --port (or --advertise_ip and \
             --advertise_port), or use an empty --work_dir and run 'meseta masters replace {id} {id}={own}'"
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use registry::replication::{MasterRole, MasterStatus};

    use super::super::FLAGS;
    use super::*;
    use crate::flags::{FlagSources, Positional};

    fn master(arguments: &[&str], members: &[&str]) -> (Flags, Membership, Status) {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let flags =
            Flags::load("master", FLAGS, Positional::None, &arguments, &FlagSources::default()).unwrap();
        let membership = Membership::from_flags(&flags, 5050).unwrap();
        let member = |(at, address): (usize, &&str)| MasterStatus {
            id: MemberId(at as u64 + 1),
            address: (*address).to_owned(),
            disk: None,
            role: MasterRole::Follower,
            matched: None,
            active: None,
        };
        let status = Status {
            cluster: None,
            id: MemberId(1),
            term: 1,
            leader: None,
            commit: 1,
            applied: 1,
            log: (1, 1),
            snapshot: (0, 0),
            masters: members.iter().enumerate().map(member).collect(),
            change: None,
        };
        (flags, membership, status)
    }

    fn warnings_for(arguments: &[&str], members: &[&str], registered: &str) -> Vec<String> {
        let (flags, membership, status) = master(arguments, members);
        let own = "10.0.0.1:5050".parse().unwrap();
        warnings(&flags, &membership, &status, own, registered.parse().ok())
    }

    #[test]
    fn work_directories_of_other_clusters_are_rejected() {
        let check = |peers: &str, members: &[&str]| {
            let (_, membership, status) = master(&["--id=1", peers], members);
            reject_foreign_cluster(&membership, &status)
        };
        let single = check("--peers=1=a:5050,2=b:5050,3=c:5050", &["a:5050"]).unwrap_err();
        assert!(single.contains("whose masters are 1=a:5050; none of them is in --peers"), "{single}");
        assert!(check("--peers=1=a:5050,2=b:5050,3=c:5050", &["x:5050", "y:5050"]).is_err());
        assert_eq!(check("--peers=1=a:5050,2=b:5050,3=c:5050", &["a:5050", "c:5050", "d:5050"]), Ok(()));
        assert_eq!(check("--peers=1=a:5050", &["a:5050", "b:5050"]), Ok(()));
    }

    #[test]
    fn each_difference_causes_one_warning() {
        let (three, two) = (["a:5050", "b:5050", "c:5050"], ["a:5050", "b:5050"]);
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
