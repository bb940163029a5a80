//! Tests of the indexes, and a sample fleet for the tests of the higher parts.

use api::cluster::AgentCapacity;
use protocol::AgentInfo;

use super::{Fleet, HostOrder, Load};

impl Fleet {
    /// Returns the agents `a0`, `a1` and so on, with these numbers of CPUs.
    pub(in crate::core) fn sample(sizes: &[u32]) -> Self {
        let mut fleet = Self::default();
        for (number, cpus) in sizes.iter().enumerate() {
            let name = format!("a{number}");
            let resources = format!("cpus:{cpus};mem:4096;disk:4096;ports:[31000-31009]").parse().unwrap();
            let info = AgentInfo {
                hostname: name.clone(),
                resources,
                port: 5051,
                attributes: Default::default(),
                domain: None,
                id: None,
            };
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
