//! Tests of single placements without a queue.

use access::{AccessPolicy, Acls};

use super::{Placer, Sites};
use crate::core::fleet::{Fleet, Obstacle};
use crate::core::store::{JobVersion, Tables};
use crate::core::volumes::{DiskMemory, VolumeView};

#[test]
fn placer_returns_the_first_obstacle() {
    let fleet = &Fleet::sample(&[2]);
    let tables = &Tables::default();
    let disks = DiskMemory::default();
    let sites = Sites {
        tables,
        fleet,
        volumes: VolumeView { tables, fleet, disks: &disks, policy: &AccessPolicy::mesos(Acls::default()) },
        network: &Default::default(),
        faults: &Default::default(),
        rosters: &Default::default(),
        default_partition: &[],
        salt: 0,
    };
    let host = fleet.all().next().unwrap();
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
