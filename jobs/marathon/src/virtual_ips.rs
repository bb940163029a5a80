//! Maps the overlay network and the virtual IPs of DC/OS to the network `cluster`.

use api::job_file::{DockerSpec, JobSpec, SpecError, Workload};
use jobs::core::JobOrigin;
use protocol::container::{BRIDGE_NETWORK, CLUSTER_NETWORK};
use protocol::directory::VIP_DOMAIN;

/// The name of the overlay network. Source: DC/OS.
const DCOS_NETWORK: &str = "dcos";
/// The first number for the ports whose programs read their number from `$PORT0` and so on.
const FIRST_DYNAMIC_PORT: u16 = 20_001;

/// Moves a job into the network `cluster` if it asks for that of DC/OS, or if it uses the name of a VIP, which resolves
/// only there.
pub(crate) fn adapt(spec: &mut JobSpec, origin: &JobOrigin) -> Result<(), SpecError> {
    spec.validate_vips()?;
    let has_plain_docker = spec.task.docker.as_ref().is_none_or(|docker| *docker == DockerSpec::default());
    let is_client = origin.document().contains(VIP_DOMAIN) && has_plain_docker;
    let joins = match spec.task.network.as_deref() {
        None | Some(BRIDGE_NETWORK) => is_client,
        Some(name) => [DCOS_NETWORK, CLUSTER_NETWORK].contains(&name),
    };
    if joins {
        spec.task.network = Some(CLUSTER_NETWORK.to_owned());
        spec.task.docker.take_if(|_| has_plain_docker);
        for (port, number) in spec.task.ports.iter_mut().zip(FIRST_DYNAMIC_PORT..u16::MAX) {
            // Marathon's clients expect a host port for each port.
            port.on_host = true;
            port.container_port = port.inner_number().or(Some(number));
        }
    }
    if let Workload::Service(service) = &mut spec.workload
        && (joins || spec.task.ports.iter().any(|port| port.vips().next().is_some()))
    {
        service.shutdown_delay = None;
    }
    Ok(())
}
