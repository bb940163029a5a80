//! Tests of single placements without a queue.

use super::Placer;
use crate::fleet::{Fleet, Obstacle};
use crate::store::JobVersion;
use crate::tests::sample::SampleState;

#[test]
fn placer_returns_the_first_obstacle() {
    let mut state = SampleState::default();
    state.fleet = Fleet::sample(&[2]);
    let sites = state.snapshot().sites;
    let host = state.fleet.all().next().unwrap();
    for (lines, obstacle) in [
        ("ports=[{}]", None),
        ("resources.cpus=3", Some(Obstacle::Resource("cpus".to_owned()))),
        ("ports=[{host_port=80}]", Some(Obstacle::Port(Some(80)))),
        ("network='cluster'", Some(Obstacle::NoClusterNetwork)),
    ] {
        let placer = Placer::new(&sites, &JobVersion::sample(&format!("type='service';{lines}")), []);
        assert_eq!(placer.fit(&sites, host, &host.free, 0).err(), obstacle);
    }
}

#[test]
fn unique_constraint_counts_running_and_newly_placed_instances() {
    let mut state = SampleState::new("type='service';instances=3;constraints=['hostname UNIQUE']");
    state.run(0);
    let sites = state.snapshot().sites;
    let mut placer = Placer::new(&sites, state.job().version, state.tables.tasks.values());
    let hosts = Vec::from_iter(state.fleet.all());
    assert!(matches!(placer.check_constraints(hosts[0]), Err(Obstacle::Constraint(_))));
    assert_eq!(placer.check_constraints(hosts[1]), Ok(()));
    placer.count(hosts[1], true);
    assert!(placer.check_constraints(hosts[1]).is_err());
}

#[test]
fn fixed_port_is_missing_from_the_rest_of_an_agent() {
    let state = SampleState::new("type='service';ports=[{host_port=31005}]");
    let sites = state.snapshot().sites;
    let placer = Placer::new(&sites, state.job().version, []);
    let host = state.fleet.all().next().unwrap();
    let fit = placer.fit(&sites, host, &host.free, 0).unwrap();
    assert_eq!(fit.ports, [31005]);
    assert_eq!(placer.fit(&sites, host, &fit.rest, 1).err(), Some(Obstacle::Port(Some(31005))));
}
