//! The packets that a host forwards for others than Meseta's containers.

use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;

use protocol::TeamName;
use protocol::wire::v1::NetworkInfo;

use super::hosts::{PORT, ROUTER, TestNetwork, TestSwitch, host_address};
use crate::network::{NetworkSettings, bridge, remove_shared_parts};

const SWITCH_OFF: &str = "echo 0 >/proc/sys/net/ipv4/ip_forward";
const SETTING: &str = "cat /proc/sys/net/ipv4/ip_forward";

/// Connects a computer to the first host, in the subnet 198.18.`number`.0/24: at a card, or at a new bridge.
fn add_neighbor(site: &TestSwitch, number: u8, bridge: Option<&str>) -> TestNetwork {
    let neighbor = TestNetwork::new();
    let path = format!("/proc/{}/fd/{}", std::process::id(), neighbor.file.as_raw_fd());
    let card = format!("eth{number}");
    let host = &site.hosts[0];
    host.shell(&format!("ip link add {card} up type veth peer name eth0 netns {path}"));
    if let Some(bridge) = bridge {
        host.shell(&format!("ip link add {bridge} up type bridge; ip link set {card} master {bridge}"));
    }
    host.shell(&format!("ip address add 198.18.{number}.1/24 dev {}", bridge.unwrap_or(&card)));
    neighbor.shell(&format!(
        "ip address add 198.18.{number}.2/24 dev eth0; ip link set eth0 up; ip route add default via 198.18.{number}.1"
    ));
    site.router.shell(&format!("ip route add 198.18.{number}.0/24 via {}", host_address(0)));
    // The link is ready when the host answers.
    assert_eq!(neighbor.call(Ipv4Addr::new(198, 18, number, 1), 1), "refused");
    neighbor
}

/// Returns whether the first host forwards a datagram of a neighbor. A datagram of the host itself follows it.
fn is_forwarded(site: &TestSwitch, neighbor: &TestNetwork) -> bool {
    let receiver = site.router.socket(ROUTER, 0);
    let target = receiver.local_addr().unwrap();
    neighbor.socket(Ipv4Addr::UNSPECIFIED, 0).send_to(b"neighbor", target).unwrap();
    assert_eq!(neighbor.call(host_address(0), 1), "refused");
    site.hosts[0].socket(Ipv4Addr::UNSPECIFIED, 0).send_to(b"host", target).unwrap();
    receiver.recv(&mut [0; 16]).unwrap() == b"neighbor".len()
}

fn join_bridge(host: &TestNetwork) -> TestNetwork {
    let container = TestNetwork::new();
    let settings = NetworkSettings::default();
    host.run(|| {
        bridge::add(&settings, &TeamName::default(), &container.file, "eth0", &NetworkInfo::default())
    })
    .unwrap();
    container
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn host_forwards_only_for_containers_also_after_restarts_and_reloads() {
    let mut site = TestSwitch::new(&[0]);
    site.hosts[0].shell(SWITCH_OFF);
    site.router.serve(ROUTER, PORT, "outside");
    let strangers = [add_neighbor(&site, 1, None), add_neighbor(&site, 2, Some("br-lan"))];
    let client = site.start(0, "shop", "client");
    for damage in ["true", "nft flush ruleset", "nft flush table ip meseta_forwarding", SWITCH_OFF] {
        site.hosts[0].shell(damage);
        site.agents[0].restart();
        site.apply();
        assert_eq!(client.call(ROUTER), "outside", "{damage}");
        assert!(!strangers.iter().any(|stranger| is_forwarded(&site, stranger)), "{damage}");
    }
    site.remove(0);
    assert_eq!(site.hosts[0].shell(&format!("{SETTING}; nft list tables")), "0\n");
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn cards_forward_although_the_kernel_has_changed_only_the_switch_of_the_host() {
    let mut site = TestSwitch::new(&[0]);
    site.hosts[0].shell(SWITCH_OFF);
    site.router.serve(ROUTER, PORT, "outside");
    let stranger = add_neighbor(&site, 1, None);
    let earlier = site.start(0, "shop", "earlier");
    site.apply();
    // Two agents that switch forwarding on at the same moment can leave this state.
    site.hosts[0].shell(
        "cd /proc/sys/net/ipv4/conf; for card in *; do [ $card = all ] || echo 0 >$card/forwarding; done",
    );

    site.apply();

    assert_eq!(earlier.call(ROUTER), "outside");
    assert_eq!(site.start(0, "shop", "later").call(ROUTER), "outside");
    assert!(!is_forwarded(&site, &stranger));
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn bridge_opens_the_host_for_later_guests_but_not_for_later_cards() {
    let site = TestSwitch::new(&[0]);
    site.hosts[0].shell(SWITCH_OFF);
    site.router.serve(ROUTER, PORT, "outside");
    assert_eq!(join_bridge(&site.hosts[0]).call(ROUTER, PORT), "outside");
    assert!(!is_forwarded(&site, &add_neighbor(&site, 1, None)));
    for (number, name) in [(2, "docker0"), (3, "machines")] {
        assert_eq!(add_neighbor(&site, number, Some(name)).call(ROUTER, PORT), "outside", "{name}");
    }
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn router_remains_a_router() {
    for settings in ["ip_forward", "conf/eth0/forwarding conf/eth1/forwarding"] {
        let mut site = TestSwitch::new(&[0]);
        site.hosts[0].shell(SWITCH_OFF);
        site.router.serve(ROUTER, PORT, "outside");
        let neighbor = add_neighbor(&site, 1, None);
        site.hosts[0].shell(&format!("for one in {settings}; do echo 1 >/proc/sys/net/ipv4/$one; done"));
        site.apply();
        assert_eq!(neighbor.call(ROUTER, PORT), "outside", "{settings}");
        site.remove(0);
        assert_eq!(neighbor.call(ROUTER, PORT), "outside", "{settings}");
    }
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn only_the_cards_that_forwarded_before_continue_to_forward() {
    for new_cards_forward in [false, true] {
        let mut site = TestSwitch::new(&[0]);
        site.hosts[0].shell(SWITCH_OFF);
        site.router.serve(ROUTER, PORT, "outside");
        let [routed, stranger] = [1, 2].map(|number| add_neighbor(&site, number, None));
        site.hosts[0].shell(&format!(
            "cd /proc/sys/net/ipv4/conf; echo 1 >eth0/forwarding; echo 1 >eth1/forwarding; echo {} >default/forwarding",
            u8::from(new_cards_forward)
        ));
        let client = site.start(0, "shop", "client");
        site.apply();
        assert_eq!(client.call(ROUTER), "outside");
        assert_eq!(routed.call(ROUTER, PORT), "outside");
        assert!(!is_forwarded(&site, &stranger));
        assert_eq!(is_forwarded(&site, &add_neighbor(&site, 3, None)), new_cards_forward);
    }
}

#[test]
#[ignore = "system test: needs root, ip, nft and iptables"]
fn shared_parts_are_removed_after_the_last_container() {
    let site = TestSwitch::new(&[0]);
    let host = &site.hosts[0];
    host.shell(SWITCH_OFF);
    let before = host.snapshot();
    site.router.serve(ROUTER, PORT, "outside");
    let container = join_bridge(host);
    host.run(remove_shared_parts).unwrap();
    assert_eq!(container.call(ROUTER, PORT), "outside");
    container.shell("ip link delete eth0");
    host.run(remove_shared_parts).unwrap();
    assert_eq!(host.snapshot(), before);
    assert_eq!(host.shell(SETTING), "0\n");
}
