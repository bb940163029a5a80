//! Publishes the leader to clients of ZooKeeper, such as the agents and drivers of Apache Mesos.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use libactor::Clock;
use master::GroupHandle;
use nix::sys::resource::{Resource, getrlimit};
use protocol::messages::MasterInfo;
use protocol::wire::convert::master_info_to_wire;
use registry::State;
use registry::replication::{Leadership, MembersRequest, ReplicaResponse};
use zookeeper::{PublishedTerm, ZnodePath, ZnodeTree, ZooKeeperServer};

use crate::flags::{FlagValues, InvalidFlag, invalid};
use crate::process::random_seed;

/// Interval at which the registry is read for changes that leave the leader's address as it is, such as a new member.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// These clients need no login, so they get only one of this many parts of the limit of open files.
const FILE_LIMIT_PARTS: u64 = 4;

/// Flags for clients that find the leader through a `zk://` address.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Replication")]
pub struct ZooKeeperFlags {
    /// Port on which this master tells ZooKeeper clients who the leader is, usually 2181 (default: off).
    #[arg(long, value_name = "PORT")]
    pub(super) zk_port: Option<u16>,
    /// Path in the zk:// address that clients use with --zk_port.
    #[arg(long, value_name = "ZNODE", default_value = "/mesos")]
    zk_path: ZnodePath,
}

impl ZooKeeperFlags {
    /// Rejects a path that would have no effect.
    pub(super) fn check(&self, values: &FlagValues) -> Result<(), InvalidFlag> {
        if values.is_set("zk_path") && self.zk_port.is_none() {
            return Err(invalid("zk_path", "it has no effect without --zk_port"));
        }
        Ok(())
    }

    /// Opens the port, if one is set.
    pub(super) fn listen(&self, ip: IpAddr) -> Result<Option<LeaderPublisher>> {
        let Some(port) = self.zk_port else { return Ok(None) };
        let address = SocketAddr::new(ip, port);
        let (file_limit, _) = getrlimit(Resource::RLIMIT_NOFILE)?;
        let max_files = usize::try_from(file_limit / FILE_LIMIT_PARTS).unwrap_or(usize::MAX);
        let server = ZooKeeperServer::start(address, max_files, random_seed()?).map_err(|error| {
            invalid(
                "zk_port",
                format!("cannot listen on {address}: {error}; stop ZooKeeper, or choose another port"),
            )
        })?;
        Ok(Some(LeaderPublisher { server, path: self.zk_path.clone() }))
    }
}

/// The server, and the path under which it presents the leader.
pub(super) struct LeaderPublisher {
    server: ZooKeeperServer,
    path: ZnodePath,
}

impl LeaderPublisher {
    /// Publishes each leader until the master stops.
    pub(super) async fn follow(self, master: GroupHandle, clock: Clock) {
        tracing::info!("answering ZooKeeper clients at zk://{}{}", self.server.address(), self.path);
        let mut leadership = master.leadership();
        loop {
            let has_leader = *leadership.borrow_and_update() != Leadership::Leaderless;
            let mut term = None;
            if has_leader
                && let ReplicaResponse::Registry(state) = master.request(MembersRequest::LocalRegistry).await
            {
                term = published_term(&state);
            }
            self.server.publish(term.map(|term| ZnodeTree::new(&self.path, &term)));
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                () = clock.sleep(REFRESH_INTERVAL) => {}
            }
        }
    }
}

fn published_term(state: &State) -> Option<PublishedTerm> {
    let leader = state.leader.as_ref()?;
    let info = MasterInfo {
        // The ID that the leader reports to frameworks is not replicated. Clients only need a new one for each term.
        id: format!("{}-{}", leader.id, leader.since.0).into(),
        pid: leader.pid.clone(),
        hostname: leader.hostname.clone(),
        version: leader.version.clone(),
        domain: None,
    };
    Some(PublishedTerm {
        leader: master_info_to_wire(&info),
        since: leader.since,
        masters: state.masters.values().map(|member| member.address.clone()).collect(),
        membership_changes: state.masters.len() + 2 * state.former_masters.len(),
    })
}
