//! Networks and published ports of a task or a group.

use protocol::container::BRIDGE_NETWORK;
use protocol::resources::Value;
use protocol::wire::v1::NetworkInfo;
use protocol::wire::v1::network_info::PortMapping;
use protocol::{Ranges, Resource, Resources};

/// Describes networks, and adds the published ports to the resources. The first network maps them; by default, that is the bridge.
///
/// # Errors
/// A published port is not of the form `31000:80` or `31000:80/udp`.
pub(crate) fn networks<'a>(
    names: impl Iterator<Item = &'a str>,
    published: impl Iterator<Item = &'a str>,
    resources: &mut Resources,
) -> Result<Vec<NetworkInfo>, &'static str> {
    let mappings: Option<Vec<_>> = published.map(port_mapping).collect();
    let mut mappings = mappings.ok_or("expected the ports of agent and container, such as 31000:80")?;
    let mut names = Vec::from_iter(names);
    if !mappings.is_empty() {
        let ports = Ranges::from_iter(
            mappings.iter().map(|one| (u64::from(one.host_port), u64::from(one.host_port))),
        );
        *resources += &Resources::from_iter([Resource::new("ports", Value::Ranges(ports))]);
        names.extend(names.is_empty().then_some(BRIDGE_NETWORK));
    }
    let describe = |name: &str| NetworkInfo {
        name: Some(name.into()),
        port_mappings: std::mem::take(&mut mappings),
        ..Default::default()
    };
    Ok(names.into_iter().map(describe).collect())
}

fn port_mapping(text: &str) -> Option<PortMapping> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let (host, container) = ports.split_once(':')?;
    let port = |text: &str| text.parse::<u16>().ok().map(u32::from);
    Some(PortMapping {
        host_port: port(host)?,
        container_port: port(container)?,
        protocol: Some(protocol.into()),
    })
}
