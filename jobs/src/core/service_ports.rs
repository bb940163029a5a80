//! The ports of services at load balancers. Each number belongs to one active service, and stays over its
//! updates.

use std::collections::BTreeMap;

use api::job_file::{JobId, JobKind, JobSpec};

use super::{JobVersion, Jobs, Refusal};
use crate::limits::SERVICE_PORTS;

type Owners = BTreeMap<u16, JobId>;

impl Jobs {
    /// Gives each port of the services among some new versions its number.
    pub(super) fn assign_service_ports(&self, versions: &mut [JobVersion]) -> Result<(), Refusal> {
        let has_ports = |spec: &JobSpec| spec.kind() == JobKind::Service && !spec.ports.is_empty();
        let services: Vec<_> = versions.iter_mut().filter(|version| has_ports(&version.spec)).collect();
        if services.is_empty() {
            return Ok(());
        }
        let mut owners = Owners::new();
        for name in self.active_jobs() {
            owners.extend(self.current(name).service_ports.iter().map(|port| (*port, name.clone())));
        }
        for JobSpec { name, ports, .. } in services.iter().map(|version| &version.spec) {
            for port in ports.iter().filter_map(|port| port.service_port) {
                if let Some(other) = owners.insert(port, name.clone())
                    && other != *name
                {
                    let problem = format!("the service port {port} belongs to '{other}'; choose another one");
                    return Err(Refusal::Invalid(problem));
                }
            }
        }
        for version in services {
            version.service_ports = self.choose_service_ports(&version.spec, &mut owners)?;
        }
        Ok(())
    }

    fn choose_service_ports(&self, spec: &JobSpec, owners: &mut Owners) -> Result<Vec<u16>, Refusal> {
        let mut chosen = Vec::new();
        for (position, port) in spec.ports.iter().enumerate() {
            let is_free = |number: &u16| {
                let is_explicit = spec.ports.iter().any(|port| port.service_port == Some(*number));
                let is_foreign = owners.get(number).is_some_and(|owner| *owner != spec.name);
                !chosen.contains(number) && !is_explicit && !is_foreign
            };
            let number = port
                .service_port
                .or_else(|| self.previous_service_port(spec, position).filter(is_free))
                .or_else(|| SERVICE_PORTS.into_iter().find(|number| !owners.contains_key(number)));
            let Some(number) = number else {
                let problem = "all automatic service ports are used; set service_port";
                return Err(Refusal::Conflict(problem.to_owned()));
            };
            owners.insert(number, spec.name.clone());
            chosen.push(number);
        }
        Ok(chosen)
    }

    /// Returns the number that the current version has for a port: by its name, or else by its position.
    fn previous_service_port(&self, spec: &JobSpec, position: usize) -> Option<u16> {
        let old = self.find_current(&spec.name)?;
        let name = &spec.ports[position].name;
        let old_position = match name {
            Some(_) => old.spec.ports.iter().position(|other| other.name == *name)?,
            None => position,
        };
        old.service_ports.get(old_position).copied()
    }
}
