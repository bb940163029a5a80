//! Names and virtual addresses while daemons are killed. The host `n0` has a client, and the others a web server each.

use nix::sys::signal::{Signal, kill};

use super::site::ThreeHosts;
use crate::support::wait_until;

/// Returns a service whose instances answer with the names of their hosts. The realm makes each process recognizable.
fn service(site: &ThreeHosts, fields: &str) -> String {
    let realm = site.directory.path().display();
    format!(
        r#"
type = "service"
network = "cluster"
command = "echo $HOST >index.html; touch ready; exec busybox httpd -f -p 80 -r {realm}/$HOST"
ports = [{{ container_port = 80 }}]
readiness = {{ http = "/ready", interval = "200ms" }}
{fields}"#
    )
}

fn task_pid(site: &ThreeHosts, host: usize) -> String {
    site.router.shell(&format!("pgrep --oldest -f '^busybox httpd .* {}'", site.work_dir(host).display()))
}

/// Runs a script in the client's container, which needs no agent.
fn in_client(site: &ThreeHosts, script: &str) -> String {
    site.router.shell(&format!("nsenter --net --mount --target {} sh -c '{script}'", task_pid(site, 0)))
}

fn responders(site: &ThreeHosts) -> String {
    in_client(
        site,
        "(curl -s --fail-early --connect-timeout 1 -m 5 http://web/?[1-20] || echo failure) | sort -u | xargs",
    )
}

fn check_names(site: &ThreeHosts) {
    let address = in_client(site, "dig +short web.");
    assert!(address.starts_with("10."), "{address}");
    assert_eq!(in_client(site, "dig +short +tcp shop_web"), address);
    let instances = in_client(site, "dig +short web-0 web-1 | sort");
    assert_eq!(instances.lines().count(), 2);
    assert_eq!(in_client(site, "dig +short tasks.web | sort"), instances);
}

fn kill_network_process(site: &ThreeHosts, host: usize) {
    let old = site.network_process(host).unwrap();
    kill(old, Signal::SIGKILL).unwrap();
    wait_until("the network process must end", || site.network_process(host) != Some(old));
}

#[test]
#[ignore = "system test: needs root, busybox, curl and dig"]
fn names_and_virtual_addresses_work_without_masters_and_agents() {
    reach_service_without_daemons("");
}

#[test]
#[ignore = "system test: needs root, busybox, curl and dig"]
fn instances_with_sidecars_are_checked_and_reached_without_masters_and_agents() {
    reach_service_without_daemons(crate::support::SIDECARS);
}

fn reach_service_without_daemons(sidecars: &str) {
    let mut site = ThreeHosts::start();
    assert_eq!(site.network_process(0), None);
    let web = r#"name = "shop/web"
instances = 2
discovery = { aliases = ["shop_web"] }
constraints = ["hostname UNLIKE n0", "hostname UNIQUE"]"#;
    site.submit("--wait", &service(&site, &format!("{web}\n{sidecars}")));
    site.submit("--wait", &service(&site, "name = 'shop/client'\nconstraints = ['hostname IS n0']"));
    wait_until("both instances must answer", || responders(&site) == "n1 n2");

    site.master = None;
    site.agents[0] = None;
    site.agents[1] = None;
    check_names(&site);
    let server = task_pid(&site, 1);
    site.router.shell(&format!("rm /proc/{server}/cwd/ready"));
    wait_until("the failed check must remove its instance", || responders(&site) == "n2");

    kill_network_process(&site, 2);
    kill_network_process(&site, 0);
    let lookup = in_client(&site, "dig +tries=1 +timeout=1 web || true");
    assert!(lookup.contains("timed out"), "a client does not repeat a refused lookup: {lookup}");
    site.start_agent(0);
    site.router.shell(&format!("touch /proc/{server}/cwd/ready"));
    wait_until("new processes must take over", || responders(&site) == "n1 n2");

    site.router.shell("ip link set v2 nomaster");
    wait_until("the lost host must get no connections", || responders(&site) == "n1");
    site.router.shell(&format!("ip link set v2 master switch; kill -9 {server}"));
    wait_until("the returned host must replace the dead task", || responders(&site) == "n2");

    // An agent that shuts down waits for a master.
    site.start_master();
    site.start_agent(1).wait_for("listening on ");
    site.shut_down();
    for (index, host) in site.hosts.iter().enumerate() {
        wait_until("the network process must exit", || site.network_process(index).is_none());
        assert!(!host.snapshot().contains("meseta"), "{}", host.snapshot());
    }
}
