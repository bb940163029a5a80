//! Tests of the indexes, and a sample fleet for the tests of the higher parts.

use api::cluster::AgentCapacity;
use protocol::AgentInfo;

use super::{Fleet, HostOrder, Load};

impl Fleet {
    /// Returns the agents `a0`, `a1` and so on, with these numbers of CPUs. All run the CSI plugin `cloud`.
    pub(crate) fn sample(sizes: &[u32]) -> Self {
        let mut fleet = Self::default();
        for (number, cpus) in sizes.iter().enumerate() {
            let name = format!("a{number}");
            let resources = format!("cpus:{cpus};mem:4096;disk:4096;ports:[31000-31009]").parse().unwrap();
            let attributes = format!("csi/cloud:{name}").parse().unwrap();
            let info = AgentInfo { attributes, ..AgentInfo::new(name.clone(), 5051, resources) };
            fleet.set(&name.into(), Some(AgentCapacity::idle(info.into(), format!("10.0.0.{number}:5051"))));
        }
        fleet
    }
}

#[test]
fn indexes_skip_small_and_excluded_agents() {
    let mut fleet = Fleet::sample(&[8, 1, 4, 6]);
    fleet.exclude(&"a3".into(), true);
    let need = Load { cpus: 2000, ..Load::default() };
    let found = |order| fleet.hosts(order, need).map(|host| host.id.as_str()).collect::<Vec<_>>();
    assert_eq!(found(HostOrder::Pack), ["a2", "a0"]);
    assert_eq!(found(HostOrder::Spread), ["a0", "a2"]);
    fleet.check();
}

#[test]
fn indexes_follow_an_agent_that_is_deactivated_leaves_and_returns() {
    let mut fleet = Fleet::sample(&[2, 4]);
    let id = protocol::AgentId::from("a1");
    let active = fleet.agent(&id).unwrap().clone();
    let deactivated = AgentCapacity { deactivated: true, ..active.clone() };
    for (capacity, usable) in [(Some(deactivated), 1), (None, 1), (Some(active), 2)] {
        fleet.set(&id, capacity);
        assert_eq!(fleet.hosts(HostOrder::Pack, Load::default()).count(), usable);
        fleet.check();
    }
}
