//! Crashes, and the changes that other programs make.

use std::net::Ipv4Addr;

use super::hosts::{PORT, ROUTER, TestSwitch, VIRTUAL, host_address};
use super::traffic::map_port;
use crate::network::cluster::NetworkConflict;

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn next_process_removes_what_a_killed_one_has_left() {
    let mut site = TestSwitch::new(&[0, 1, 2]);
    let before = site.hosts[0].snapshot();
    let web = site.start(0, "shop", "web");
    map_port(&site.hosts[0], 31000, web.address.into());
    site.balance(&[&web]);
    site.agents[0].restart();
    site.remove(2);
    site.apply();
    let state = site.hosts[0].snapshot() + &site.hosts[0].shell("bridge fdb; ip neighbor");
    assert!(!state.contains("10.200.2.") && !state.contains("192.0.2.3"), "{state}");
    site.agents[0].restart();
    site.agents[0].entry.subnet = "10.200.9.0/24".parse().unwrap();
    site.apply();
    site.agents[0].restart();
    site.remove(0);
    assert_eq!(site.hosts[0].snapshot(), before);
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn next_process_does_not_wait_for_the_disk() {
    let mut site = TestSwitch::new(&[0, 1]);
    site.apply();
    let list = format!("ls --inode --full-time {}", site.agents[0].directory.path().display());
    let before = site.router.shell(&list);
    site.agents[0].restart();
    site.apply();
    assert_eq!(site.router.shell(&list), before);
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn removed_rules_routes_and_tunnels_are_restored() {
    let mut site = TestSwitch::new(&[0, 1]);
    let client = site.start(0, "shop", "client");
    let web = site.start(1, "shop", "web");
    site.balance(&[&web]);
    for damage in [
        "nft flush ruleset",
        "nft flush table ip meseta_cluster_0ac80000",
        "echo 0 >/proc/sys/net/ipv4/ip_forward",
        "ip link set meseta.t0ac800v down",
        "ip link delete meseta.t0ac800v",
        "ip route flush 10.200.1.0/24 table all",
    ] {
        site.hosts[0].shell(damage);
        site.apply();
        assert_eq!(client.call(VIRTUAL), "web", "{damage}");
    }
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn policy_of_docker_is_passed_and_that_of_the_operator_is_respected() {
    let mut site = TestSwitch::new(&[0, 1]);
    let client = site.start(0, "shop", "client");
    let web = site.start(1, "shop", "web");
    site.hosts[0].shell("iptables-nft -P FORWARD DROP");
    site.apply();
    assert!(!site.hosts[0].shell("iptables-nft -S").contains("meseta"));
    let before = site.hosts[0]
        .shell("iptables-nft -N DOCKER-USER; iptables-nft -A FORWARD -j DOCKER-USER; iptables-nft -S");
    site.apply();
    site.apply();
    site.router.serve(ROUTER, PORT, "outside");
    assert_eq!([web.address, ROUTER].map(|address| client.call(address)), ["web", "outside"]);
    assert_eq!(site.hosts[0].shell("iptables-nft -S").matches("meseta.+").count(), 2);
    site.remove(0);
    assert_eq!(site.hosts[0].shell("iptables-nft -S"), before);
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn addresses_of_hosts_are_not_captured() {
    let mut site = TestSwitch::new(&[0, 1]);
    let overlapping = "192.0.2.0/24".parse().unwrap();
    site.agents[1].entry.subnet = overlapping;
    site.desired.virtual_addresses.insert(host_address(1), Vec::new());
    assert_eq!(
        site.apply_on(0),
        [NetworkConflict::Overlap(overlapping), NetworkConflict::AddressInUse(host_address(1))]
    );
    site.hosts[1].serve(host_address(1), PORT, "host");
    assert_eq!(site.hosts[0].as_user().call(host_address(1), PORT), "host");
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn thousands_of_services_are_added_and_removed_at_once() {
    let mut site = TestSwitch::new(&[0]);
    let web = site.start(0, "shop", "web");
    site.apply();
    let before = site.hosts[0].snapshot();
    let nth = |number: u32| Ipv4Addr::from_bits(VIRTUAL.to_bits() + number);
    site.desired.virtual_addresses = (0..2000).map(|number| (nth(number), vec![web.address; 3])).collect();
    site.apply();
    assert_eq!(web.call(nth(1999)), "web");
    site.desired.virtual_addresses.clear();
    site.apply();
    assert_eq!(site.hosts[0].snapshot(), before);
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn host_with_a_full_disk_reaches_a_new_host() {
    let mut site = TestSwitch::new(&[0, 1]);
    let client = site.start(0, "shop", "client");
    let web = site.start(1, "shop", "web");
    let late = site.agents.remove(1);
    site.apply();
    let next_record = site.agents[0].directory.path().join("tunnels.new");
    site.router.shell(&format!("ln -s /dev/full {}", next_record.display()));
    site.agents.push(late);
    assert!(matches!(site.apply_on(0)[..], [NetworkConflict::NotRecorded(_)]));
    site.apply_on(1);
    assert_eq!(client.call(web.address), "web");
    site.router.shell(&format!("rm {}", next_record.display()));
    site.apply();
}
