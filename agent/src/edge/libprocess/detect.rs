//! Detection of a leading master of Apache Mesos. Its masters announce their leader only in ZooKeeper, so they are asked over HTTP.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use libactor::detect::{self, Address, GroupMemory, Leader};
use libactor::libprocess::{is_same_host, is_trusted_listener};
use libactor::{Node, Pid, SpawnError};
use net_client::http::{self, Encryption, OpenResponse};
use protocol::messages::MASTERS;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use zookeeper::MasterSource;

/// Time in which masters of Meseta usually respond. Masters of Mesos are only searched after it.
const HEAD_START: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 16 << 10;

/// The leading master, as it changes.
#[derive(Debug)]
pub struct DetectedMasters {
    /// The leader of either kind.
    pub any: watch::Receiver<Option<Leader>>,
    /// The leader if it is a master of Meseta.
    pub native: watch::Receiver<Option<Leader>>,
    /// The addresses of all masters of Meseta.
    pub members: watch::Receiver<BTreeSet<Address>>,
    /// Whether most of these masters are known to be stopped, or to have no leader.
    pub is_leaderless: watch::Receiver<bool>,
}

/// Starts to detect the leader among masters of Meseta or of Mesos. The latter cannot prove who they are: they are followed if the
/// operator `accepts_mesos`, or if they run as a trusted user of this host. `memory` is from earlier agent processes.
/// The search starts with `masters`, and asks `source` for others while there is no leader.
///
/// # Errors
/// The node runs a detector already, or is shutting down.
pub fn start(
    node: &Node,
    source: MasterSource,
    masters: Vec<Address>,
    accepts_mesos: bool,
    memory: GroupMemory,
) -> Result<DetectedMasters, SpawnError> {
    let mut detector =
        detect::spawn_with_memory(node, crate::shell::DETECTOR, MASTERS, masters.clone(), memory.clone())?;
    let mut search = MasterSearch {
        source,
        masters,
        accepts_mesos,
        any: watch::Sender::new(None),
        native: watch::Sender::new(None),
    };
    let node = node.clone();
    let detected = DetectedMasters {
        any: search.any.subscribe(),
        native: search.native.subscribe(),
        members: memory.members.subscribe(),
        is_leaderless: memory.is_leaderless.subscribe(),
    };
    libactor::task::spawn_local(async move {
        for round in 1.. {
            // The detector ends meanwhile: a master of Mesos would log each of its connections as an error.
            match search.follow_native(detector).await {
                Some(SearchResult::MesosLeader(leader)) => search.follow_mesos(leader).await,
                Some(SearchResult::OtherMasters(masters)) => {
                    // The members of the previous masters may belong to another cluster.
                    memory.members.send_modify(BTreeSet::clear);
                    search.masters = masters;
                }
                None => return,
            }
            // An error means that the node is shutting down.
            let Ok(next) = detect::spawn_with_memory(
                &node,
                &format!("detector({round})"),
                MASTERS,
                search.masters.clone(),
                memory.clone(),
            ) else {
                return;
            };
            detector = next;
        }
    });
    Ok(detected)
}

/// Reason why a detector without a leader is stopped.
enum SearchResult {
    MesosLeader(SocketAddr),
    OtherMasters(Vec<Address>),
}

/// The leader that a master of Mesos names.
#[derive(Debug, PartialEq, Eq)]
enum MesosReply {
    Accepted(SocketAddr),
    Unproven(SocketAddr),
}

struct MasterSearch {
    source: MasterSource,
    masters: Vec<Address>,
    accepts_mesos: bool,
    any: watch::Sender<Option<Leader>>,
    native: watch::Sender<Option<Leader>>,
}

impl MasterSearch {
    /// Reports the leaders that the detector finds. Returns when there is none, but the search has another result.
    async fn follow_native(&self, mut detector: watch::Receiver<Option<Leader>>) -> Option<SearchResult> {
        loop {
            let leader = detector.borrow_and_update().clone();
            self.native.send_replace(leader.clone());
            self.any.send_replace(leader.clone());
            tokio::select! {
                changed = detector.changed() => changed.ok()?,
                address = self.wait_for_mesos(), if leader.is_none() => return Some(SearchResult::MesosLeader(address)),
                masters = self.source.changed(&self.masters), if leader.is_none() => {
                    return Some(SearchResult::OtherMasters(masters));
                }
            }
        }
    }

    async fn wait_for_mesos(&self) -> SocketAddr {
        sleep(HEAD_START).await;
        let mut has_warned = false;
        loop {
            for master in &self.masters {
                match timeout(REQUEST_TIMEOUT, self.ask(master)).await {
                    Ok(Some(MesosReply::Accepted(leader))) => return leader,
                    Ok(Some(MesosReply::Unproven(leader))) if !std::mem::replace(&mut has_warned, true) => {
                        tracing::warn!(
                            %leader,
                            "ignoring a master of Apache Mesos, which cannot prove its identity; accept it with --mesos_masters"
                        )
                    }
                    _ => {}
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Asks a master for its leader. Returns `None` unless it is a master of Mesos.
    async fn ask(&self, master: &Address) -> Option<MesosReply> {
        let master = *detect::resolve(master).await.ok()?.first()?;
        // An impostor could name any port on which root listens.
        let is_trusted = self.accepts(master);
        let leader = mesos_leader(master).await?;
        let is_accepted = is_trusted && self.accepts(leader);
        Some(if is_accepted { MesosReply::Accepted(leader) } else { MesosReply::Unproven(leader) })
    }

    fn accepts(&self, leader: SocketAddr) -> bool {
        self.accepts_mesos || is_trusted_listener(leader)
    }

    /// Reports a leader of Mesos, and returns when it does not lead any more.
    async fn follow_mesos(&self, leader: SocketAddr) {
        let pid = Pid::libprocess("master", leader);
        tracing::info!(%pid, "master of Apache Mesos detected; the connection is not encrypted");
        self.any.send_replace(Some(Leader { pid, epoch: 0 }));
        // A busy master must not lose its agents, whose return would add to its load.
        let patience = REQUEST_TIMEOUT * 12;
        while timeout(patience, mesos_leader(leader)).await == Ok(Some(leader)) && self.accepts(leader) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the leader that a master names, if this is a master of Mesos.
async fn mesos_leader(master: SocketAddr) -> Option<SocketAddr> {
    let page = get(master, "/version").await?.read(MAX_RESPONSE_BYTES).await.ok()?;
    let version: MasterVersion = serde_json::from_slice(&page).ok()?;
    if version.build_time.is_none() || version.meseta_version.is_some() {
        return None;
    }
    let location = get(master, "/master/redirect").await?.location()?.to_ascii_lowercase();
    let leader: Address = location.split_once("//")?.1.trim().trim_end_matches('/').parse().ok()?;
    let addresses = detect::resolve(&leader).await.unwrap_or_default();
    // The name of the host may be unknown here, or stand for another address than that at which the master listens.
    let is_own_host =
        addresses.is_empty() || addresses.iter().any(|address| is_same_host(address.ip(), master.ip()));
    if is_own_host { Some(SocketAddr::new(master.ip(), leader.port)) } else { addresses.first().copied() }
}

/// The fields of `/version` by which the masters of Mesos differ from other servers.
#[derive(Deserialize)]
struct MasterVersion {
    build_time: Option<IgnoredAny>,
    meseta_version: Option<IgnoredAny>,
}

async fn get(server: SocketAddr, path: &str) -> Option<OpenResponse> {
    http::get(server, Encryption::None, path, &[]).await.ok()
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use nix::unistd::{Uid, setfsuid};

    use super::*;

    /// Starts a server of a user that answers one search as a master of Mesos does.
    fn start_master(user: u32, leader: SocketAddr) -> Address {
        let previous = setfsuid(Uid::from_raw(user));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        setfsuid(previous);
        let address = listener.local_addr().unwrap();
        let responses = [
            "200 OK\r\nConnection: close\r\nContent-Length: 16\r\n\r\n{\"build_time\":1}".to_owned(),
            format!("307 Temporary Redirect\r\nLocation: //{leader}\r\nContent-Length: 0\r\n\r\n"),
        ];
        std::thread::spawn(move || {
            for response in responses {
                let (mut client, _) = listener.accept().unwrap();
                BufReader::new(&client).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(client, "HTTP/1.1 {response}").unwrap();
            }
        });
        address.to_string().parse().unwrap()
    }

    #[tokio::test]
    #[ignore = "system test: needs root"]
    async fn impostor_cannot_redirect_an_agent_to_a_port_of_root() {
        let of_root = TcpListener::bind("127.0.0.1:0").unwrap();
        let leader = of_root.local_addr().unwrap();
        let search = MasterSearch {
            source: MasterSource::Listed(Vec::new()),
            masters: Vec::new(),
            accepts_mesos: false,
            any: watch::Sender::new(None),
            native: watch::Sender::new(None),
        };
        assert_eq!(search.ask(&start_master(0, leader)).await, Some(MesosReply::Accepted(leader)));
        assert_eq!(search.ask(&start_master(4321, leader)).await, Some(MesosReply::Unproven(leader)));
    }
}
