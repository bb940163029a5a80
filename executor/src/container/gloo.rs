//! The network interface of a gang that trains with PyTorch.
//!
//! PyTorch's library Gloo listens on the address of the host's name. Debian and Ubuntu map that name to a loopback
//! address, at which no other rank can connect. The scheduler knows the right address, but Gloo needs its interface.

use std::net::IpAddr;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use protocol::CommandInfo;
use protocol::container::TaskRuntime;

use super::launch::LaunchContext;

const INTERFACE_VARIABLE: &str = "GLOO_SOCKET_IFNAME";

/// Names the interface of the task's address, if the task is a rank and neither its user nor its agent has named one.
pub(super) fn add_interface(command: &mut CommandInfo, context: &LaunchContext) {
    let variables = &mut command.environment.0;
    let value_of = |wanted: &str| variables.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
    // Docker may give the command other interfaces than this process has.
    if value_of("PET_MASTER_ADDR").is_none()
        || value_of(INTERFACE_VARIABLE).is_some()
        || context.environment.iter().any(|(name, _)| name == INTERFACE_VARIABLE)
        || matches!(context.runtime, TaskRuntime::Docker { .. })
    {
        return;
    }
    let Some(Ok(own)) = value_of("MESETA_HOST_IP").map(|text| text.parse::<IpAddr>()) else { return };
    let interface = match getifaddrs() {
        Ok(mut interfaces) => interfaces.find(|interface| address_of(interface) == Some(own)),
        Err(error) => return tracing::warn!(%error, "cannot list the network interfaces for Gloo"),
    };
    variables.extend(interface.map(|found| (INTERFACE_VARIABLE.to_owned(), found.interface_name)));
}

fn address_of(interface: &InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address.as_ref()?;
    let version_4 = address.as_sockaddr_in().map(|address| address.ip().into());
    version_4.or_else(|| address.as_sockaddr_in6().map(|address| address.ip().into()))
}
