//! Decides which host names and addresses a certificate may contain: those of masters and of other agents are
//! refused. Otherwise, a node could pose as their HTTPS server.

use std::collections::BTreeMap;
use std::net::IpAddr;

use access::messages::AGENT;
use libactor::security::join::{NameRequest, RefusedName};
use registry::{AgentNode, MemberId, State};

/// Host names and addresses of the masters.
#[derive(Debug, Default)]
pub struct MasterHosts(BTreeMap<MemberId, MasterHost>);

#[derive(Debug)]
struct MasterHost {
    names: Vec<String>,
    ips: Vec<IpAddr>,
}

impl MasterHosts {
    /// Resolves the addresses of the masters.
    pub async fn resolve(registry: &State) -> Self {
        let mut hosts = BTreeMap::new();
        for (id, member) in &registry.masters {
            let name = member.address.rsplit_once(':').map_or(&*member.address, |(host, _)| host);
            // An error means that nobody can resolve the name at the moment.
            let resolved = tokio::net::lookup_host(&member.address).await.into_iter().flatten();
            let ips = resolved.map(|address| address.ip()).collect();
            hosts.insert(*id, MasterHost { names: vec![name.to_owned()], ips });
        }
        if let Some(leader) = &registry.leader
            && let Some(host) = hosts.get_mut(&leader.id)
        {
            host.names.push(leader.hostname.clone());
        }
        Self(hosts)
    }

    /// Returns the master that has a name, unless the node runs on the same host.
    fn owner(&self, request: &NameRequest, name: &str) -> Option<String> {
        let owns = |MasterHost { names, ips }: &MasterHost| {
            let has_name = is_among(name, names.iter().map(String::as_str), ips.iter());
            has_name && !ips.iter().any(|ip| request.is_from(*ip))
        };
        self.0.iter().find(|(_, host)| owns(host)).map(|(id, _)| format!("master {id}"))
    }
}

/// Returns those of the requested names that belong to others.
pub fn refused(request: &NameRequest, masters: &MasterHosts, registry: &State) -> Vec<RefusedName> {
    let refused = |name: &String| {
        let reason = if request.role != AGENT && name.parse::<IpAddr>().is_err() {
            "certificates of people and frameworks contain no host names".to_owned()
        } else {
            let owner = masters.owner(request, name).or_else(|| agent_with(request, name, registry))?;
            format!("it belongs to {owner}")
        };
        Some(RefusedName { name: name.clone(), reason })
    };
    request.names.iter().filter_map(refused).collect()
}

/// Returns the agent that has a name, unless it is the node itself, or was on the same host.
fn agent_with(request: &NameRequest, name: &str, registry: &State) -> Option<String> {
    let owns = |node: Option<&AgentNode>, hostname: Option<&str>| {
        // Agents of open clusters have proven nothing.
        let Some(node) = node.filter(|node| node.key != request.key) else { return false };
        is_among(name, hostname, &node.ip) && !node.ip.is_some_and(|ip| request.is_from(ip))
    };
    let mut admitted = registry.admitted.iter();
    let admitted = admitted.find(|(_, agent)| owns(agent.node.as_ref(), Some(&agent.info.hostname)));
    let unreachable = || {
        let mut unreachable = registry.unreachable.iter();
        let hostname = |host: &Option<registry::Host>| host.as_ref().map(|host| host.name.clone());
        unreachable.find(|(_, agent)| owns(agent.node.as_ref(), hostname(&agent.host).as_deref()))
    };
    let id = admitted.map(|(id, _)| id).or_else(|| unreachable().map(|(id, _)| id));
    id.map(|id| format!("agent {id}; if its host is lost, run 'meseta host gone {id}'"))
}

fn is_among<'a>(
    name: &str,
    names: impl IntoIterator<Item = &'a str>,
    ips: impl IntoIterator<Item = &'a IpAddr>,
) -> bool {
    let name = name.trim_end_matches('.');
    match name.parse::<IpAddr>() {
        Ok(ip) => ips.into_iter().any(|other| other.to_canonical() == ip.to_canonical()),
        Err(_) => names.into_iter().any(|other| other.trim_end_matches('.').eq_ignore_ascii_case(name)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use libactor::login::KeyFingerprint;
    use protocol::{AgentInfo, UnixTime};
    use registry::Operation;

    use super::*;

    fn registry() -> State {
        let members = [(MemberId(1), "0.1.0.1:5050".to_owned()), (MemberId(2), "0.1.0.2:5050".to_owned())];
        let mut registry = State::of_founders(&members.into());
        for (id, key, ip) in [("S1", 1, Some("0.1.0.11")), ("S2", 2, Some("0.1.0.12")), ("S3", 3, None)] {
            let agent = AgentInfo {
                domain: None,
                hostname: format!("{id}.example"),
                port: 5051,
                resources: Default::default(),
                attributes: Default::default(),
                id: Some(id.into()),
            };
            let node = AgentNode {
                key: KeyFingerprint::from_bytes([key; 32]),
                ip: ip.map(|ip| ip.parse().unwrap()),
                name: None,
            };
            registry.apply(&Operation::AdmitAgent { agent: Arc::new(agent), node: Some(node) });
        }
        registry.apply(&Operation::MarkAgentUnreachable { agent_id: "S2".into(), since: UnixTime(1) });
        registry
    }

    #[tokio::test]
    async fn certificates_contain_no_names_of_masters_and_other_agents() {
        let registry = registry();
        let masters = MasterHosts::resolve(&registry).await;
        let refused = |role: &str, key: u8, source: &str, names: &[&str]| {
            let request = NameRequest {
                role: role.to_owned(),
                key: KeyFingerprint::from_bytes([key; 32]),
                source: source.parse().unwrap(),
                names: names.iter().map(ToString::to_string).collect(),
            };
            let refused = super::refused(&request, &masters, &registry);
            refused.into_iter().map(|refused| refused.name).collect::<Vec<_>>()
        };
        let foreign = ["0.1.0.2", "0.1.0.11", "s1.example.", "0.1.0.12", "S2.example", "S3.example"];
        let own = ["0.1.0.99", "new.example"];
        assert_eq!(refused(AGENT, 9, "0.1.0.9", &[&foreign[..], &own].concat()), foreign);
        // An agent behind NAT renews its certificate from another address.
        assert_eq!(refused(AGENT, 1, "0.1.0.50", &["0.1.0.11", "S1.example"]), [""; 0]);
        // The work directory of the agent is new, or a master runs on the same host.
        assert_eq!(refused(AGENT, 9, "0.1.0.11", &["S1.example", "S2.example"]), ["S2.example"]);
        assert_eq!(refused(AGENT, 9, "0.1.0.2", &["0.1.0.2"]), [""; 0]);
        let person = refused("viewer", 9, "0.1.0.9", &["0.1.0.8", "0.1.0.11", "new.example"]);
        assert_eq!(person, ["0.1.0.11", "new.example"]);
    }
}
