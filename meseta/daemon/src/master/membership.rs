//! ID of a master and the other masters of its cluster: `--id`, `--peers` and `--join`.
//!
//! | flags | a master with an empty work directory |
//! |---|---|
//! | none | forms a cluster of one; others can be added later |
//! | `--id`, `--peers` | forms a new cluster together with the other masters in the list |
//! | `--id`, `--join` | waits until it is added to an existing cluster |
//!
//! Once the work directory has a registry, the registry decides, and the flags are only compared with it.

use std::collections::BTreeMap;
use std::net::{IpAddr, UdpSocket};

use libactor::detect::Address;
use registry::MemberId;

use crate::flags::{FlagError, Flags};
use crate::runtime::ListenConfig;

/// Maximum number of masters in `--peers`: each change of the registry waits for a majority of them.
const MAX_PEERS: usize = 9;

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
    /// A flag is invalid, or contradicts another one.
    pub fn from_flags(flags: &Flags, port: u16) -> Result<Self, FlagError> {
        let id = flags.text("id").map(str::parse::<MemberId>).transpose();
        let id = id.map_err(|_| flags.invalid("id", "expected a whole number above zero"))?;
        let bootstrap = match (flags.text("peers"), flags.text("join")) {
            (None, None) => Bootstrap::SingleMaster,
            (Some(peers), None) => Bootstrap::NewCluster(parse_peers(flags, peers, id, port)?),
            (None, Some(join)) => Bootstrap::Join(parse_join(flags, join, id)?),
            (Some(_), Some(_)) => {
                let problem =
                    "use --peers to create a new cluster, or --join to join an existing one, but not both";
                return Err(flags.invalid("join", problem));
            }
        };
        Ok(Self { id, bootstrap })
    }

    /// Returns the ID for an empty work directory.
    pub fn initial_id(&self) -> MemberId {
        self.id.unwrap_or(MemberId(1))
    }

    /// Makes the advertised address of this master agree with `--peers`, where the other masters look for it. If the master
    /// listens on all addresses, the one in `--peers` is advertised.
    ///
    /// # Errors
    /// The address in `--peers` can't be resolved, belongs to another host, or differs from the flags.
    pub async fn choose_advertised_ip(&self, listen: &mut ListenConfig) -> Result<(), String> {
        let Bootstrap::NewCluster(peers) = &self.bootstrap else { return Ok(()) };
        let Some(own) = self.id.and_then(|id| peers.get(&id)) else { return Ok(()) };
        let failed = |problem: String| format!("the address of this master in --peers, {own}, {problem}");
        let resolved = tokio::net::lookup_host(own).await.map_err(|error| {
            failed(format!(
                "can't be resolved ({error}); correct --peers or the name resolution of this host"
            ))
        })?;
        let mut resolved: Vec<_> = resolved.map(|address| address.ip()).collect();
        resolved.sort_by_key(IpAddr::is_ipv6);
        let list = || resolved.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let configured = listen.advertise_ip.or_else(|| (!listen.ip.is_unspecified()).then_some(listen.ip));
        match configured {
            Some(configured) if resolved.contains(&configured) => Ok(()),
            Some(configured) => Err(failed(format!(
                "resolves to {}, but this master uses {configured}; make --ip (or --advertise_ip) and --peers agree, or \
                 correct --id",
                list()
            ))),
            None => {
                // Only addresses of this host can be bound.
                let local = resolved.iter().find(|ip| UdpSocket::bind((**ip, 0)).is_ok());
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

    /// Returns whether the cluster has, or will have, several masters.
    pub fn is_replicated(&self) -> bool {
        self.bootstrap != Bootstrap::SingleMaster
    }
}

fn parse_peers(
    flags: &Flags,
    text: &str,
    id: Option<MemberId>,
    port: u16,
) -> Result<BTreeMap<MemberId, String>, FlagError> {
    let invalid = |problem: String| flags.invalid("peers", problem);
    let mut peers: BTreeMap<MemberId, String> = BTreeMap::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (peer, address) = parse_member(part).ok_or_else(|| {
            invalid(format!("'{part}' is not a master: expected ID=HOST:PORT, such as 1=host:5050"))
        })?;
        if let Some((other, _)) = peers.iter().find(|(_, known)| **known == address) {
            return Err(invalid(format!("masters {other} and {peer} have the same address")));
        }
        if peers.insert(peer, address).is_some() {
            return Err(invalid(format!("two masters have the ID {peer}")));
        }
    }
    if !(1..=MAX_PEERS).contains(&peers.len()) {
        return Err(invalid(format!("expected 1 to {MAX_PEERS} masters; 3 or 5 are recommended")));
    }
    let ids: Vec<_> = peers.keys().map(ToString::to_string).collect();
    let ids = ids.join(", ");
    let Some(id) = id else {
        return Err(invalid(format!("--id is missing: which of {ids} is this master?")));
    };
    let Some(own) = peers.get(&id) else {
        return Err(invalid(format!(
            "master {id} (--id) is not in the list ({ids}); correct --id or add this master"
        )));
    };
    match parse_port(own) {
        Some(listed) if listed != port => Err(invalid(format!(
            "master {id} has port {listed} in the list, but this master uses port {port}; make --port (or --advertise_port) \
             and --peers agree"
        ))),
        _ => Ok(peers),
    }
}

fn parse_join(flags: &Flags, text: &str, id: Option<MemberId>) -> Result<Vec<String>, FlagError> {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let parse = |part: &str| {
        let invalid = || flags.invalid("join", format!("'{part}' is not an address: expected HOST:PORT"));
        parse_address(part).ok_or_else(invalid)
    };
    let masters: Vec<_> = parts.map(parse).collect::<Result<_, _>>()?;
    if masters.is_empty() {
        return Err(flags.invalid("join", "expected the addresses of masters: HOST:PORT,HOST:PORT"));
    }
    if id.is_none() {
        let problem = "--id is missing: choose an ID that no master of the cluster has ever had";
        return Err(flags.invalid("join", problem));
    }
    Ok(masters)
}

/// Parses a master of the form `ID=HOST:PORT`.
pub fn parse_member(text: &str) -> Option<(MemberId, String)> {
    let (id, address) = text.split_once('=')?;
    Some((id.trim().parse().ok()?, parse_address(address.trim())?))
}

/// Parses an address of the form `HOST:PORT`.
pub fn parse_address(text: &str) -> Option<String> {
    (!text.contains('@') && text.parse::<Address>().is_ok()).then(|| text.to_ascii_lowercase())
}

fn parse_port(address: &str) -> Option<u16> {
    address.parse::<Address>().ok().map(|address| address.port)
}

/// Formats members in the syntax of `--peers`.
pub fn format_members<'a>(members: impl IntoIterator<Item = (&'a MemberId, &'a String)>) -> String {
    let members: Vec<_> = members.into_iter().map(|(id, address)| format!("{id}={address}")).collect();
    members.join(",")
}

#[cfg(test)]
mod tests {
    use super::super::FLAGS;
    use super::*;
    use crate::flags::{FlagSources, Positional};

    fn parse(arguments: &[&str]) -> Result<Membership, String> {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let flags =
            Flags::load("master", FLAGS, Positional::None, &arguments, &FlagSources::default()).unwrap();
        Membership::from_flags(&flags, 5050).map_err(|error| error.to_string())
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
        assert!(joining.is_replicated() && new.is_replicated() && !single.is_replicated());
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
            join_token: None,
            role: None,
            https: None,
            workers: 0,
        };
        // No host has 192.0.2.1 (RFC 5737).
        for (own, ip, advertise, expected) in [
            ("127.0.0.1", "0.0.0.0", None, Ok(Some("127.0.0.1"))),
            ("127.0.0.1", "127.0.0.1", None, Ok(None)),
            ("192.0.2.1", "0.0.0.0", Some("192.0.2.1"), Ok(Some("192.0.2.1"))),
            ("192.0.2.1", "0.0.0.0", None, Err("resolves to 192.0.2.1, which is another host")),
            ("127.0.0.1", "127.0.0.2", None, Err("resolves to 127.0.0.1, but this master uses 127.0.0.2")),
            ("127.0.0.1", "0.0.0.0", Some("192.0.2.1"), Err("but this master uses 192.0.2.1")),
            ("no-such-host.invalid", "0.0.0.0", None, Err("can't be resolved")),
        ] {
            let membership = parse(&["--id=1", &format!("--peers=1={own}:5050,2=192.0.2.7:5050")]).unwrap();
            let mut listen = listen(ip, advertise);
            match (membership.choose_advertised_ip(&mut listen).await, expected) {
                (Ok(()), Ok(advertised)) => {
                    assert_eq!(listen.advertise_ip, advertised.map(|ip| ip.parse().unwrap()), "{own}")
                }
                (Err(error), Err(expected)) => assert!(error.contains(expected), "{own} {ip}: {error}"),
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
            let error = parse(arguments).unwrap_err();
            assert!(error.contains(expected), "{arguments:?}: {error}");
            assert!(!error.contains('\n') && error.starts_with("invalid value '"), "{error}");
        }
    }
}
