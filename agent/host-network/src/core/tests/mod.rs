//! Tests of the machine, and the cluster that they share.

mod exchange;
mod names;
mod relations;
mod rules;
mod scale;
mod seals;
mod simulation;
mod world;

use std::net::Ipv4Addr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use protocol::AgentId;
use protocol::directory::{
    COMMON_SEGMENT, HostIdentity, ListedHost, ListedService, NetworkDirectory, ServiceMembership,
};

use super::announcement::AnnouncedContainer;
use super::{LocalContainer, NameCatalog, NetworkView};

/// The key of the service whose instances the tests start.
const DB: &str = "shop/db@alice";
const DB_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 192, 0, 1);

fn address(host: usize, index: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 193 + (host / 256) as u8, host as u8, index + 2)
}

fn host_of(address: Ipv4Addr) -> usize {
    (address.to_bits() - subnet(0).network().to_bits()) as usize / 256
}

fn subnet(host: usize) -> Ipv4Net {
    Ipv4Net::new(address(host, 0), 24).unwrap().trunc()
}

fn agent_id(host: usize) -> AgentId {
    format!("agent-{host}").as_str().into()
}

fn directory(hosts: usize) -> NetworkDirectory {
    let listed = |host| ListedHost {
        address: ([198, 18, (host / 256) as u8, host as u8], 5051).into(),
        subnet: subnet(host),
        identity: HostIdentity::default(),
    };
    let service = ListedService {
        team: "alice".parse().unwrap(),
        group: "shop".into(),
        names: vec!["db".into(), "shop_db".into(), "db.example.com".into()],
        full_name: "db.shop.alice.meseta.internal".into(),
        address: DB_ADDRESS,
        segments: [COMMON_SEGMENT.into(), "shop/back".into(), "/shared".into()].into(),
        open_to: ["carol".parse().unwrap()].into(),
        is_public: false,
        published_ports: Vec::new(),
        virtual_ports: Vec::new(),
        instance_hosts: None,
    };
    NetworkDirectory {
        lost_subnets: [].into(),
        reserved_ports: [].into(),
        range: "10.192.0.0/12".parse().unwrap(),
        hosts: (0..hosts).map(|host| (agent_id(host), listed(host))).collect(),
        services: [(DB.to_owned(), service)].into(),
    }
}

/// Returns a directory whose service all hosts use.
fn public_directory(hosts: usize) -> NetworkDirectory {
    let mut directory = directory(hosts);
    directory.services.get_mut(DB).unwrap().is_public = true;
    directory
}

/// Returns the view of a host that uses all services.
fn view_of(directory: NetworkDirectory, containers: impl Iterator<Item = AnnouncedContainer>) -> NetworkView {
    let services = directory.services.keys().cloned().collect();
    NetworkView::new(catalog(0, directory), 1, None, services, [].into(), containers)
}

/// Returns the container of a batch job.
fn task(host: usize, team: &str) -> LocalContainer {
    LocalContainer {
        address: address(host, 100),
        team: team.parse().unwrap(),
        membership: ServiceMembership::default(),
    }
}

fn catalog(host: usize, directory: NetworkDirectory) -> Arc<NameCatalog> {
    Arc::new(NameCatalog::new(&agent_id(host), directory).unwrap())
}

fn instance(host: usize, index: u8) -> LocalContainer {
    let membership = ServiceMembership {
        group: "shop".into(),
        service: Some(DB.into()),
        index: index.into(),
        ..ServiceMembership::default()
    };
    LocalContainer { address: address(host, index), team: "alice".parse().unwrap(), membership }
}
