//! Traffic between tasks, and the state that crashes leave in the kernel.

use nix::sys::signal::{Signal, kill};

use super::site::{PrivateNetwork, ThreeHosts};
use crate::support::wait_until;

const WEB: &str = r#"
name = "web"
type = "service"
network = "cluster"
constraints = ["hostname == n0"]
command = "echo hello >index.html; exec busybox httpd -f -p 80"
ports = [{ container_port = 80, service_port = 8080 }]
readiness = { http = "/", interval = "200ms" }
shutdown_delay = "0s"
"#;

fn await_service_port(site: &ThreeHosts) {
    let script = "for host in 1 2 3; do busybox wget -qO- 192.0.2.$host:8080; done";
    wait_until("all hosts must serve the port", || site.router.try_shell(script).status.success());
}

#[test]
#[ignore = "system test: needs root, BusyBox, ip and iptables"]
fn tasks_on_other_hosts_reach_a_service_only_if_its_team_allows_that() {
    let site = ThreeHosts::start();
    site.router.shell("meseta team create guests --accounts=nobody");
    site.submit("--wait", WEB);
    await_service_port(&site);
    let run = |flags: &str, command: &str| {
        site.router.shell(&format!(
            "meseta run -q --network=cluster --constraint='hostname == n1' {flags} --command='{command}'"
        ))
    };
    let output = run("", "busybox wget -qO- web; getent hosts web web-0 | cut -f1 -d\" \"");
    let addresses = output.strip_prefix("hello\n").expect(&output).replace('\n', " ");
    let attempt = format!("for address in {addresses}; do busybox wget -qO- $address || echo refused; done");
    let as_guest = "--team=guests --user=nobody";
    assert_eq!(run(as_guest, &attempt), "refused\nrefused");
    site.submit("--wait", &format!("{WEB}discovery.open_to = ['guests']"));
    assert_eq!(run(as_guest, "until busybox wget -qO- web.default.meseta.internal; do :; done"), "hello");
    site.hosts[2].shell("iptables-nft -P FORWARD DROP");
    let report = || String::from_utf8(site.router.try_shell("meseta doctor").stdout).unwrap();
    wait_until("the doctor must name the firewall", || {
        let report = report();
        report.contains("192.0.2.3 for forwarded packets to the service port 8080")
            && report.contains("'iptables -I FORWARD -i meseta+ -j ACCEPT'")
    });
    site.hosts[2]
        .shell("iptables-nft -I FORWARD -i meseta+ -j ACCEPT; iptables-nft -I FORWARD -o meseta+ -j ACCEPT");
    await_service_port(&site);
}

#[test]
#[ignore = "system test: needs root, BusyBox, ip and nft"]
fn agent_that_is_killed_while_it_connects_containers_leaves_nothing() {
    let mut site = ThreeHosts::start();
    let before = site.hosts.each_ref().map(PrivateNetwork::snapshot);
    site.submit("--wait", WEB);
    let count_links =
        |site: &ThreeHosts| site.hosts[0].shell("ip -oneline link show type veth").matches("meseta.").count();
    site.router.shell(
        "meseta run -d --name=short --array=1-6 --network=cluster --constraint='hostname == n0' sleep 1000",
    );
    wait_until("a further container must be connected", || count_links(&site) > 1);
    site.agents[0] = None;
    kill(site.network_process(0).unwrap(), Signal::SIGKILL).unwrap();
    site.router.shell("meseta stop short");
    site.start_agent(0).wait_for("registered agent_id=");
    wait_until("only the service may have a link", || count_links(&site) == 1);
    await_service_port(&site);
    site.shut_down();
    for (host, before) in site.hosts.iter().zip(before) {
        wait_until("the host must be as it was before", || host.snapshot() == before);
    }
}

#[test]
#[ignore = "system test: needs root, ip and nft"]
fn stopped_local_cluster_leaves_the_host_as_it_was_and_can_be_deleted() {
    let host = PrivateNetwork::new();
    let before = host.snapshot();
    let state = tempfile::tempdir().unwrap();
    let run = |script: &str| {
        host.shell(&format!("unset MESOS_MASTER; export XDG_STATE_HOME={}; {script}", state.path().display()))
    };
    run("meseta local start --agents=1; trap 'meseta local stop' EXIT
        meseta submit --wait --name=web --instances=1 --network=cluster --host_port=31000:80 -- sleep 1000");
    assert_eq!(host.snapshot(), before);
    run("meseta local stop --delete");
}

#[test]
#[ignore = "system test: needs root, BusyBox, ip and nft"]
fn mapped_ports_and_forwarding_return_after_a_reload_of_the_firewall_and_of_sysctl() {
    let site = ThreeHosts::start();
    let host = &site.hosts[0];
    let switch_off = "echo 0 >/proc/sys/net/ipv4/ip_forward";
    host.shell(switch_off);
    site.router.shell(
        "meseta submit --wait --name=web --instances=1 --network=bridge --host_port=31000:80 \
         --constraint='hostname == n0' --command='echo hello >index.html; exec busybox httpd -f -p 80'",
    );
    let answers = || site.router.try_shell("timeout 3 busybox wget -qO- 192.0.2.1:31000").status.success();
    let tables = || host.shell("nft list tables | sort");
    wait_until("the port must be mapped", answers);
    let before = tables();
    assert!(before.contains("meseta_forwarding"), "{before}");
    for damage in ["nft flush ruleset", switch_off] {
        host.shell(damage);
        wait_until("the agent must restore its settings", || tables() == before && answers());
    }
}
