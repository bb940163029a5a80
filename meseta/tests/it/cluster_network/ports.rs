//! The ports that the tasks of teams cannot take, and the ways to a published service.

use super::site::ThreeHosts;
use crate::support::wait_until;

/// Prints those of its arguments that any socket can bind: with TCP, UDP or MPTCP, over IPv4 or IPv6.
const BIND: &str = r#"
import socket, sys
def binds(port, *kind):
    try: socket.socket(*kind).bind(("", int(port))); return True
    except OSError: return False
kinds = [(family, *rest) for family in (2, 10) for rest in ((1, 0), (2, 0), (1, 262))]
print(*[port for port in sys.argv[1:] if any(binds(port, *kind) for kind in kinds)])
"#;
const AS_GUEST: &str = "--team=guests --user=nobody";

#[test]
#[ignore = "system test: needs root, ip and Python"]
fn task_of_a_team_cannot_bind_the_ports_of_daemons_and_services() {
    let mut site = ThreeHosts::start();
    site.router.shell("meseta team create guests --accounts=nobody");
    let on_first = "--constraint='hostname == n0'";
    let free = |flags: &str| {
        site.router
            .shell(&format!("meseta run -q {on_first} {flags} -- python3 -c '{BIND}' 5050 4799 15051 8888"))
    };
    assert_eq!(free(AS_GUEST), "8888");
    assert_eq!(free(""), "5050 4799 15051 8888");
    assert_eq!(free(&format!("{AS_GUEST} --network=bridge")), "5050 4799 15051 8888");

    let shared = tempfile::tempdir().unwrap();
    let directory = shared.path().display();
    site.router.shell(&format!(
        "chmod 777 {directory}; cat >{directory}/bind.py <<'END'{BIND}END
        meseta submit --wait --name=prober --network=host --instances=1 {on_first} {AS_GUEST} --command='cd {directory}
            while :; do python3 bind.py 5051 9000 9001 >new; mv new free; sleep 0.1; done'"
    ));
    let await_free = |expected: &str| {
        let read = || std::fs::read_to_string(shared.path().join("free"));
        wait_until(&format!("the free ports must be {expected}"), || {
            read().is_ok_and(|free| free.trim() == expected)
        });
    };
    let publish = |site: &ThreeHosts, port: u16| {
        let job = format!(
            "name='web'\ntype='service'\ninstances=0\nnetwork='host'\ncommand='true'\nports=[{{service_port={port}}}]"
        );
        site.submit("", &job);
    };
    await_free("9000 9001");
    publish(&site, 9000);
    await_free("9001");
    site.agents[0] = None;
    // The second result is from a probe that has started after the end of the agent.
    for _ in 0..2 {
        std::fs::remove_file(shared.path().join("free")).unwrap();
        await_free("9001");
    }
    site.start_agent(0).wait_for("registered agent_id=");
    publish(&site, 9001);
    await_free("9000");
}

#[test]
#[ignore = "system test: needs root, ip and Python"]
fn port_and_name_of_a_task_belong_to_that_task() {
    let mut site = ThreeHosts::start();
    site.router.shell("meseta team create guests --accounts=nobody");
    let job = format!(
        r#"
        name = "owner"
        type = "service"
        user = "nobody"
        network = "host"
        constraints = ["hostname == n0"]
        command = "exec sleep 600"
        ports = [{{ host_port = 31001 }}]
        [[sidecars]]
        name = "proxy"
        command = """test "$(python3 -c '{BIND}' 31000 31001)" = 31001 && echo has bound; exec sleep 600"""
        "#
    );
    site.submit("--team=guests --wait", &job);
    wait_until("a sidecar must get the port of its task", || {
        site.router.shell("meseta logs --team=guests owner+proxy").contains("has bound")
    });
    let run = format!("meseta run -q --network=host --constraint='hostname == n0' {AS_GUEST}");
    let probe = format!("-- python3 -c '{BIND}' 31000 31001 8888");
    let check_ports = |site: &ThreeHosts| {
        assert_eq!(site.router.shell(&format!("{run} {probe}")), "8888");
        assert_eq!(site.router.shell(&format!("meseta exec owner@guests {probe}")), "31001 8888");
    };
    check_ports(&site);
    site.agents[0] = None;
    site.start_agent(0).wait_for("registered agent_id=");
    check_ports(&site);

    let names = site.router.shell(&format!("{run} --command='ls $MESOS_SANDBOX/../../.. 2>&1; true'"));
    assert!(names.contains("Permission denied"), "{names}");

    // Nothing keeps an administrator's task from taking a port.
    let intruder = r#"
        name = "intruder"
        type = "service"
        network = "host"
        constraints = ["hostname == n0"]
        command = "exec python3 -c \"import socket, time; s = socket.create_server(('', 31002)); open('up', 'w'); time.sleep(600)\""
        readiness = { command = "test -e up", interval = "200ms" }
    "#;
    site.submit("--wait", intruder);
    let refusal = site.router.shell(&format!("! {run} --host_port=31002 -- true 2>&1"));
    assert!(refusal.contains("uses the task's port 31002"), "{refusal}");
}

#[test]
#[ignore = "system test: needs root, BusyBox, curl, HAProxy, ip and nft"]
fn routed_port_is_reachable_only_by_its_paths() {
    let site = ThreeHosts::start();
    site.router.shell("meseta cluster ingress start --constraint='hostname == n1'");
    let job = r#"
        name = "web"
        type = "service"
        network = "cluster"
        constraints = ["hostname == n0"]
        command = "mkdir public; echo hello | tee public/page private; exec busybox httpd -f -p 80"
        ports = [{ container_port = 80, route = { hosts = ["web.test"], paths = ["/public"], certificate = "none" } }]
        readiness = { http = "/private", interval = "200ms" }
    "#;
    site.submit("--wait", job);
    for (path, status) in [
        ("/public/page", "200"),
        ("/private", "404"),
        ("/public/../private", "400"),
        ("/public/%2E%2e%2fprivate", "400"),
    ] {
        let options = "-s --path-as-is -o /dev/null -w '%{http_code}' -H 'Host: web.test'";
        assert_eq!(site.router.shell(&format!("curl {options} http://192.0.2.2{path}")), status, "{path}");
    }
    assert!(!site.hosts[0].shell("nft list tables").contains("meseta-"), "the host must map no port");
}

#[test]
#[ignore = "system test: needs root, ip and Python"]
fn status_avoids_the_host_on_which_another_program_has_the_published_port() {
    let site = ThreeHosts::start();
    let submit = "meseta submit --wait --instances=1 --constraint='hostname == n0'";
    let listen = "import socket, time; s = socket.create_server(('', 8888)); time.sleep(600)";
    site.router.shell(&format!("{submit} --name=web --publish=8888 -- python3 -c \"{listen}\""));
    site.router.shell(&format!("{submit} --name=other --network=host -- python3 -c \"{listen}\""));
    let status = || site.router.shell("meseta status web 2>&1");
    wait_until("the conflict must be shown", || status().contains("another program on n0"));
    let text = status();
    assert!(text.contains(":8888 (only some hosts") && !text.contains("n0:8888"), "{text}");
    site.router.shell("meseta stop other");
    wait_until("the conflict must end", || status().contains("n0:8888 (every host"));
}

/// Returns whether a task on a host can connect to a port of the first host.
fn connects(site: &ThreeHosts, host: &str, flags: &str, port: u16) -> bool {
    let client = format!(
        "import socket; client = socket.socket(); client.settimeout(2); print(client.connect_ex((\"192.0.2.1\", {port})))"
    );
    site.router
        .shell(&format!("meseta run -q --constraint='hostname == {host}' {flags} -- python3 -c '{client}'"))
        == "0"
}

/// Starts a service of the team `ml` that listens on the ports 8888 and 31001 of the first host, and names only the second.
fn start_listener(site: &ThreeHosts) {
    site.router.shell("meseta team create guests --accounts=nobody; meseta team create ml --accounts=daemon");
    let job = r#"
        name = "listener"
        type = "service"
        user = "daemon"
        network = "host"
        constraints = ["hostname == n0"]
        ports = [{ host_port = 31001 }]
        command = ["python3", "-c", "import socket, time; all = [socket.create_server(('', port)) for port in (8888, 31001)]; time.sleep(600)"]
        readiness = { interval = "200ms" }
    "#;
    site.submit("--team=ml --wait", job);
}

#[test]
#[ignore = "system test: needs root, ip and Python"]
fn unpublished_port_is_closed_to_other_teams_on_all_hosts() {
    let site = ThreeHosts::start();
    start_listener(&site);
    for (host, network) in [("n0", "host"), ("n1", "host"), ("n0", "cluster"), ("n1", "cluster")] {
        let of_guest = format!("{AS_GUEST} --network={network}");
        assert!(connects(&site, host, &of_guest, 31001), "{host} {network}");
        assert!(!connects(&site, host, &of_guest, 8888), "{host} {network}");
        let of_team = format!("--team=ml --user=daemon --network={network}");
        assert!(connects(&site, host, &of_team, 8888), "{host} {network}");
    }
    assert!(connects(&site, "n1", "--network=host", 8888), "a sender without a team must get through");
}

#[test]
#[ignore = "system test: needs root, ip and Python"]
fn service_of_another_team_cuts_no_tunnel_to_an_earlier_listener() {
    let site = ThreeHosts::start();
    start_listener(&site);
    let job = "name='web'\ntype='service'\nuser='nobody'\nnetwork='host'\ncommand='exec sleep 600'\nports=[{service_port=8888},{service_port=8889}]";
    site.submit("--team=guests --wait", job);
    let bind = format!(
        "meseta run -q --network=host --constraint='hostname == n0' {AS_GUEST} -- python3 -c '{BIND}' 8888 8889"
    );
    wait_until("the agent must reserve the ports of the service", || site.router.shell(&bind).is_empty());
    assert!(connects(&site, "n1", "--network=host", 8888), "a sender without a team must get through");
    assert!(!connects(&site, "n1", &format!("{AS_GUEST} --network=host"), 8888));
}
