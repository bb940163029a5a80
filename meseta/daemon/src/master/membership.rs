//! ID of a master and the other masters of its cluster: `--id`, `--peers` and `--join`.
//!
//! | flags | a master with an empty work directory |
//! |---|---|
//! | none | forms a cluster of one, unless `founding` prevents it; others can be added later |
//! | `--id`, `--peers` | forms a new cluster together with the other masters in the list |
//! | `--id`, `--join` | waits until it is added to an existing cluster |
//!
//! Once the work directory has a registry, the registry decides, and the flags are only compared with it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::{Args, ValueEnum};
use cli::connection::parse_address;
use libactor::detect::Address;
use registry::MemberId;

use crate::flags::parsers::{duration, items};
use crate::flags::{InvalidFlag, invalid};
use crate::node::listen::ListenConfig;

/// With a shorter timeout, a busy disk or a thread that waits for a CPU would look like a failed leader. Not
/// in Mesos.
const MIN_ELECTION_TIMEOUT: Duration = Duration::from_millis(50);
/// Not in Mesos.
const MAX_ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Raft ticks per election timeout.
const TICKS_PER_ELECTION: u32 = 10;

/// Maximum number of masters in `--peers`: each change of the registry waits for a majority of them.
const MAX_PEERS: usize = 9;

/// Flags for the replicated registry.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Replication")]
pub struct ReplicationFlags {
    /// ID of this master in its cluster (default: the ID that the work directory records, or 1).
    #[arg(long, value_name = "N", value_parser = member_id)]
    id: Option<MemberId>,
    /// All masters of a new cluster, including this one (default: this master alone).
    #[arg(long, value_name = "ID=HOST:PORT,...", value_parser = peers)]
    peers: Option<BTreeMap<MemberId, String>>,
    /// Masters of an existing cluster; this master waits until 'meseta cluster master add' adds it.
    #[arg(long, value_name = "HOST:PORT,...", value_parser = joined_masters)]
    join: Option<JoinedMasters>,
    /// Refuse to found a cluster with an empty work directory, unless 'meseta cluster init' has prepared it.
    #[arg(long)]
    pub require_init: bool,
    /// Elect a new leader if the current one is silent for one to two times this long; allowed range: 50ms to
    /// 1mins.
    #[arg(long, value_name = "DURATION", default_value = "250ms", value_parser = election_timeout)]
    election_timeout: Duration,
    /// Where to store the registry: in the work directory, or in memory for tests.
    #[arg(long, value_name = "NAME", default_value = "replicated_log")]
    pub registry: RegistryStorage,
    /// Ignored: the quorum is the majority of the masters.
    #[arg(long, value_name = "N")]
    pub quorum: Option<usize>,
    /// Rejected: use --peers instead of ZooKeeper.
    #[arg(long, value_name = "URL")]
    pub zk: Option<String>,
}

impl ReplicationFlags {
    /// Returns the interval of Raft's ticks, which follows from `--election_timeout`.
    pub fn raft_tick(&self) -> Duration {
        self.election_timeout / TICKS_PER_ELECTION
    }

    /// Returns the addresses of all masters that the flags name, as `host:port`.
    pub fn masters(&self) -> Vec<String> {
        let peers = self.peers.iter().flat_map(BTreeMap::values);
        peers.chain(self.join.iter().flat_map(|masters| &masters.0)).cloned().collect()
    }
}

/// The values of `--registry`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum RegistryStorage {
    ReplicatedLog,
    InMemory,
}

/// The masters in `--join`, as `host:port`.
#[derive(Clone, Debug)]
struct JoinedMasters(Vec<String>);

/// The ID of a master, and how it finds its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Membership {
    /// `--id`. `None` selects the ID that the work directory records, or 1.
    pub id: Option<MemberId>,
    pub bootstrap: Bootstrap,
}

/// Start of a master whose work directory is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Bootstrap {
    /// Forms a cluster of one.
    SingleMaster,
    /// Forms a cluster of these masters, with their addresses as `host:port`. This master is one of them.
    NewCluster(BTreeMap<MemberId, String>),
    /// Joins the cluster of these masters, given as `host:port`.
    Join(Vec<String>),
}

impl Membership {
    /// Reads the flags. `port` is the advertised port of this master.
    ///
    /// # Errors
    /// A flag contradicts another one.
    pub fn from_flags(flags: &ReplicationFlags, port: u16) -> Result<Self, InvalidFlag> {
        let id = flags.id;
        let mut bootstrap = Bootstrap::SingleMaster;
        if let Some(JoinedMasters(masters)) = &flags.join {
            if flags.peers.is_some() {
                let problem =
                    "use --peers to create a new cluster, or --join to join an existing one, but not both";
                return Err(invalid("join", problem));
            }
            if id.is_none() {
                let problem = "--id is missing: choose an ID that no master of the cluster has ever had";
                return Err(invalid("join", problem));
            }
            bootstrap = Bootstrap::Join(masters.clone());
        } else if let Some(peers) = &flags.peers {
            check_own_entry(peers, id, port).map_err(|problem| invalid("peers", problem))?;
            bootstrap = Bootstrap::NewCluster(peers.clone());
        }
        if flags.registry == RegistryStorage::InMemory && bootstrap != Bootstrap::SingleMaster {
            let problem = "a replicated registry must survive restarts; use replicated_log, or remove --peers and --join";
            return Err(invalid("registry", problem));
        }
        Ok(Self { id, bootstrap })
    }

    /// Returns the ID for an empty work directory.
    pub fn initial_id(&self) -> MemberId {
        self.id.unwrap_or(MemberId(1))
    }

    /// Makes the advertised address of this master agree with `--peers`, where the other masters look for it.
    /// If the master listens on all addresses, the one in `--peers` is advertised.
    ///
    /// # Errors
    /// The address in `--peers` can't be resolved, belongs to another host, or differs from the flags.
    pub async fn choose_advertised_ip(&self, listen: &mut ListenConfig) -> Result<()> {
        let Bootstrap::NewCluster(peers) = &self.bootstrap else { return Ok(()) };
        let Some(own) = self.id.and_then(|id| peers.get(&id)) else { return Ok(()) };
        let failed = |problem: String| anyhow!("the address of this master in --peers, {own}, {problem}");
        let resolved = tokio::net::lookup_host(own).await.map_err(|error| {
            failed(format!(
                "can't be resolved ({error}); correct --peers or the name resolution of this host"
            ))
        })?;
        let mut resolved: Vec<_> = resolved.map(|address| address.ip()).collect();
        resolved.sort_by_key(IpAddr::is_ipv6);
        let list = || resolved.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match listen.configured_ip() {
            Some(configured) if resolved.contains(&configured) => Ok(()),
            Some(configured) => Err(failed(format!(
                "resolves to {}, but this master uses {configured}; make --ip (or --advertise_ip) and --peers agree, or \
                 correct --id",
                list()
            ))),
            None => {
                let local = resolved.iter().find(|ip| libactor::security::is_local(**ip));
                let remote = || {
                    failed(format!(
                        "resolves to {}, which is another host; correct --id, or set --advertise_ip if this master is \
                         reachable there",
                        list()
                    ))
                };
                listen.advertise_ip = Some(*local.ok_or_else(remote)?);
                Ok(())
            }
        }
    }

    /// Returns the addresses of the other masters that the flags name, as `host:port`.
    pub fn other_masters(&self) -> Vec<String> {
        match &self.bootstrap {
            Bootstrap::SingleMaster => Vec::new(),
            Bootstrap::Join(masters) => masters.clone(),
            Bootstrap::NewCluster(peers) => {
                let others = peers.iter().filter(|(id, _)| **id != self.initial_id());
                others.map(|(_, address)| address.clone()).collect()
            }
        }
    }

    /// Returns whether this master is the first one of a new cluster, and creates what its masters share.
    pub fn is_first(&self) -> bool {
        match &self.bootstrap {
            Bootstrap::SingleMaster => true,
            Bootstrap::Join(_) => false,
            Bootstrap::NewCluster(peers) => peers.keys().min() == Some(&self.initial_id()),
        }
    }
}

/// Parses the ID of a master.
pub fn member_id(text: &str) -> Result<MemberId> {
    text.parse().ok().context("expected a whole number above zero")
}

fn election_timeout(text: &str) -> Result<Duration> {
    let timeout = duration(text)?;
    ensure!((MIN_ELECTION_TIMEOUT..=MAX_ELECTION_TIMEOUT).contains(&timeout), "expected 50ms to 1mins");
    Ok(timeout)
}

/// Parses a list of masters: `ID=HOST:PORT,...`.
pub fn peers(text: &str) -> Result<BTreeMap<MemberId, String>> {
    let mut peers: BTreeMap<MemberId, String> = BTreeMap::new();
    for item in items(text) {
        let expected = || format!("'{item}' is not a master: expected ID=HOST:PORT, such as 1=host:5050");
        let (id, address) = item.split_once('=').with_context(expected)?;
        let id = member_id(id.trim()).ok().with_context(expected)?;
        let address = parse_address(address.trim()).with_context(expected)?;
        if let Some((other, _)) = peers.iter().find(|(_, known)| **known == address) {
            bail!("masters {other} and {id} have the same address");
        }
        ensure!(peers.insert(id, address).is_none(), "two masters have the ID {id}");
    }
    ensure!(
        (1..=MAX_PEERS).contains(&peers.len()),
        "expected 1 to {MAX_PEERS} masters; 3 or 5 are recommended"
    );
    Ok(peers)
}

/// Checks that `--peers` lists this master with its port.
fn check_own_entry(peers: &BTreeMap<MemberId, String>, id: Option<MemberId>, port: u16) -> Result<()> {
    let ids: Vec<_> = peers.keys().map(ToString::to_string).collect();
    let ids = ids.join(", ");
    let Some(id) = id else { bail!("--id is missing: which of {ids} is this master?") };
    let Some(own) = peers.get(&id) else {
        bail!("master {id} (--id) is not in the list ({ids}); correct --id or add this master");
    };
    let listed = own.parse::<Address>()?.port;
    ensure!(
        listed == port,
        "master {id} has port {listed} in the list, but this master uses port {port}; make --port (or \
         --advertise_port) and --peers agree"
    );
    Ok(())
}

fn joined_masters(text: &str) -> Result<JoinedMasters> {
    let parse =
        |item| parse_address(item).with_context(|| format!("'{item}' is not an address: expected HOST:PORT"));
    let masters = items(text).map(parse).collect::<Result<Vec<_>>>()?;
    ensure!(!masters.is_empty(), "expected the addresses of masters: HOST:PORT,HOST:PORT");
    Ok(JoinedMasters(masters))
}

/// Formats members in the syntax of `--peers`.
pub fn format_members<'a>(members: impl IntoIterator<Item = (&'a MemberId, &'a String)>) -> String {
    let members: Vec<_> = members.into_iter().map(|(id, address)| format!("{id}={address}")).collect();
    members.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::from_arguments;
    use crate::master::MasterFlags;

    fn parse(arguments: &[&str]) -> Result<Membership> {
        let values = from_arguments::<MasterFlags>(arguments)?;
        Membership::from_flags(&values.parse()?, 5050).map_err(|error| values.explain(error.into()))
    }

    #[test]
    fn flags_select_how_a_master_starts() {
        let single = parse(&[]).unwrap();
        assert_eq!(single, Membership { id: None, bootstrap: Bootstrap::SingleMaster });
        assert_eq!(single.initial_id(), MemberId(1));
        assert_eq!(parse(&["--id=7"]).unwrap().initial_id(), MemberId(7));
        let new = parse(&["--id=2", "--peers= 3=[::1]:1, 1=a:5051 ,2=B:5050,"]).unwrap();
        let Bootstrap::NewCluster(peers) = &new.bootstrap else { panic!("{new:?}") };
        assert_eq!(format_members(peers), "1=a:5051,2=b:5050,3=[::1]:1");
        let joining = parse(&["--id=4", "--join=a:5050, b:5050"]).unwrap();
        assert_eq!(joining.bootstrap, Bootstrap::Join(vec!["a:5050".into(), "b:5050".into()]));
        for replicated in ["--join=a:5050", "--peers=4=a:5050"] {
            assert!(parse(&["--id=4", "--registry=in_memory", replicated]).is_err());
        }
        assert!(parse(&["--registry=in_memory"]).is_ok());
    }

    #[tokio::test]
    async fn the_advertised_address_agrees_with_the_peers() {
        let listen = |ip: &str, advertise: Option<&str>| ListenConfig {
            ip: ip.parse().unwrap(),
            port: 5050,
            advertise_ip: advertise.map(|ip| ip.parse().unwrap()),
            advertise_port: None,
            http: Default::default(),
            policy: None,
            role: None,
            https: None,
            workers: 0,
            max_connections: 1,
        };
        // No host has an address in 0.0.0.0/8 (RFC 1122). A name with an empty label causes no query.
        for (own, ip, advertise, expected) in [
            ("127.0.0.1", "0.0.0.0", None, Ok(Some("127.0.0.1"))),
            ("127.0.0.1", "127.0.0.1", None, Ok(None)),
            ("0.1.0.1", "0.0.0.0", Some("0.1.0.1"), Ok(Some("0.1.0.1"))),
            ("0.1.0.1", "0.0.0.0", None, Err("resolves to 0.1.0.1, which is another host")),
            ("127.0.0.1", "127.0.0.2", None, Err("resolves to 127.0.0.1, but this master uses 127.0.0.2")),
            ("127.0.0.1", "0.0.0.0", Some("0.1.0.1"), Err("but this master uses 0.1.0.1")),
            ("no-such-host..invalid", "0.0.0.0", None, Err("can't be resolved")),
        ] {
            let membership = parse(&["--id=1", &format!("--peers=1={own}:5050,2=0.1.0.7:5050")]).unwrap();
            let mut listen = listen(ip, advertise);
            match (membership.choose_advertised_ip(&mut listen).await, expected) {
                (Ok(()), Ok(advertised)) => {
                    assert_eq!(listen.advertise_ip, advertised.map(|ip| ip.parse().unwrap()), "{own}")
                }
                (Err(error), Err(expected)) => {
                    assert!(error.to_string().contains(expected), "{own} {ip}: {error}")
                }
                (result, expected) => panic!("{own} {ip}: {result:?}, expected {expected:?}"),
            }
        }
    }

    #[test]
    fn contradictory_flags_are_rejected_with_a_remedy() {
        let many: Vec<_> = (1..=10).map(|id| format!("{id}=h{id}:5050")).collect();
        let many = format!("--peers={}", many.join(","));
        for (arguments, expected) in [
            (&["--id=0"][..], "expected a whole number above zero"),
            (&["--peers=1=a:5050,2=b:5050"], "--id is missing: which of 1, 2 is this master?"),
            (
                &["--id=3", "--peers=1=a:5050,2=b:5050"],
                "master 3 (--id) is not in the list (1, 2); correct --id",
            ),
            (&["--id=1", "--peers=1=a:5050,1=b:5050"], "two masters have the ID 1"),
            (&["--id=1", "--peers=1=a:5050,2=a:5050"], "masters 1 and 2 have the same address"),
            (&["--id=1", "--peers=1=A:5050,2=a:5050"], "masters 1 and 2 have the same address"),
            (&["--id=1", "--peers=a:5050"], "'a:5050' is not a master: expected ID=HOST:PORT"),
            (&["--id=1", "--peers=1=a"], "'1=a' is not a master: expected ID=HOST:PORT"),
            (&["--id=1", "--peers=0=a:5050"], "'0=a:5050' is not a master"),
            (&["--id=1", "--peers=1=master@a:5050"], "is not a master: expected ID=HOST:PORT"),
            (
                &["--id=1", "--peers=1=a:5051,2=b:5050"],
                "has port 5051 in the list, but this master uses port 5050; make",
            ),
            (&["--id=1", "--peers=,"], "expected 1 to 9 masters"),
            (&["--id=1", &many], "expected 1 to 9 masters; 3 or 5 are recommended"),
            (&["--join=a:5050"], "--id is missing: choose an ID that no master of the cluster has ever had"),
            (&["--id=4", "--join=a"], "'a' is not an address: expected HOST:PORT"),
            (&["--id=4", "--join=,"], "expected the addresses of masters"),
            (&["--id=1", "--peers=1=a:5050", "--join=b:5050"], "but not both"),
        ] {
            let error = parse(arguments).unwrap_err().to_string();
            assert!(error.contains(expected), "{arguments:?}: {error}");
            assert!(!error.contains('\n') && error.starts_with("invalid value '"), "{error}");
        }
    }
}
