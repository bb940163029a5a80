//! The size of the state that a host gives its kernel.

use std::collections::BTreeSet;

use protocol::directory::{AgentServicePort, PortTransport};
use protocol::serving::Serving;

use super::{DB, address, directory, view_of};
use crate::core::announcement::{AnnouncedContainer, ServiceTag};
use crate::core::limits::MAX_TEAM_RULES;

#[test]
fn many_ports_of_a_team_share_a_bounded_number_of_rules() {
    let instance = |index| AnnouncedContainer {
        address: address(0, index),
        team: "alice".parse().unwrap(),
        service: Some(ServiceTag::of(DB)),
        index: index.into(),
        serving: Serving::Ready,
        segments: [].into(),
        is_internal: false,
    };
    for (ports, expected) in [(1, 200), (1024, MAX_TEAM_RULES)] {
        let mut directory = directory(1);
        let published = |port| AgentServicePort {
            port,
            transport: PortTransport::Tcp,
            container_port: 80,
            loopback: false,
        };
        directory.services.get_mut(DB).unwrap().published_ports = (0..ports).map(published).collect();
        let view = view_of(directory, (0..200).map(instance));
        let ports = view.desired_state([0; 32], Default::default()).unwrap().service_ports;
        let backends: Vec<_> = ports.into_iter().flat_map(|port| port.targets.backends).collect();
        assert_eq!(backends.len(), expected);
        assert_eq!(BTreeSet::from_iter(backends).len(), 200);
    }
}
