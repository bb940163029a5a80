//! Tests of the directory without a scheduler.

use libactor::{Time, Timers};

use super::ClusterNetwork;
use crate::core::fleet::Fleet;
use crate::core::store::{JobVersion, Tables};

#[test]
fn virtual_address_survives_a_failover_and_ends_with_its_service() {
    let mut tables = Tables::with_job(&JobVersion::sample("type='service';network='cluster'"));
    let name = api::job_file::JobId::from("sample");
    ClusterNetwork::default().update_listing(&mut tables, "first:5050", &name);
    let address = tables.addresses[&name].to_string();
    let mut network = ClusterNetwork::default();
    network.index_network(&tables);
    network.update_listing(&mut tables, "second:5050", &name);
    assert_eq!(network.reach_of(&name).unwrap().virtual_address, Some(address));
    tables.jobs.edit(&name).ended_at = Some(Time::default());
    network.update_listing(&mut tables, "second:5050", &name);
    network.update_directory(&mut tables, &Fleet::default(), &mut Timers::default(), Time::default());
    assert!(tables.addresses.is_empty());
}
