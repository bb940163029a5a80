//! Routes, the reports of the ingress, and the streams of stopping instances.

use std::net::SocketAddr;

use api::ingress::{IngressCopy, IngressReport, ServedPort, ServedService};
use protocol::wire::v1::network_info::IpAddress;
use protocol::wire::v1::{self, ContainerStatus, NetworkInfo};
use protocol::{Carried, TaskState};

use super::*;
use crate::PortSettings;

fn routed(command: &str, route: &str) -> String {
    format!("command='{command}';ports=[{{route={{hosts=['a.example'],{route}}}}}]")
}

fn report(name: &str, host: &str, http_port: Option<u16>) -> IngressReport {
    let problem = http_port.is_none().then(|| "cannot listen".to_owned());
    let ports = vec![ServedPort { is_reachable: true, ..ServedPort::default() }];
    IngressReport {
        copy: IngressCopy {
            name: name.to_owned(),
            host: host.to_owned(),
            http_port,
            problem,
            ..IngressCopy::default()
        },
        services: [(id("web"), ServedService { version: 1, ports })].into(),
        ..IngressReport::default()
    }
}

#[test]
fn routes_and_labels_that_cannot_be_served_are_invalid() {
    for (lines, expected) in [
        ("ports=[{route={hosts=['*.example']}}]", "no host name"),
        ("ports=[{route={hosts=['10.0.0.1']}}]", "IP address"),
        ("ports=[{route={hosts=['a'],paths=['/a }']}}]", "must start with"),
        ("ports=[{route={hosts=['a'],certificate='none',hsts=true}}]", "needs a certificate"),
        ("ports=[{route={hosts=['a']},protocol='udp'}]", "needs a TCP port"),
        ("ports=[{route={hosts=['a']}}];labels.HAPROXY_0_VHOST='b'", "replace each other"),
        ("ports=[{}];labels.HAPROXY_0_BACKEND_HEAD='x'", "not supported"),
        ("ports=[{}];labels.HAPROXY_1_VHOST='a'", "names no TCP port"),
        ("ports=[{}];labels.HAPROXY_0_REDIRECT_TO_HTTPS='true'", "needs a host name"),
        (&format!("ports=[{{}}];labels.HAPROXY_GROUP='{}'", "a ".repeat(100_000)), "at most 512 bytes"),
    ] {
        let file = format!("name='a';type='service';command='x';{lines}").replace(';', "\n");
        let error = JobSpec::parse(&file).unwrap_err().to_string();
        assert!(error.contains(expected), "{lines}: {error}");
    }
    let left_out = submission(
        "a",
        "service",
        "command='x';ports=[{}];labels={HAPROXY_0_AUTH='x',MESETA_INGRESS='false'}",
    );
    assert!(!left_out.spec.task.is_routed(0));
}

#[test]
fn labels_count_with_each_word_and_each_port_that_reads_them() {
    let size =
        |lines: String| submission("a", "service", &format!("command='x';{lines}")).spec.balancer_bytes();
    let hosts = size(format!("ports=[{{}}];labels.HAPROXY_0_VHOST='{}'", "a,".repeat(30_000)));
    assert!(hosts > crate::limits::MAX_TEAM_ROUTE_BYTES, "{hosts}");
    let groups = size(format!("ports=[{}];labels.HAPROXY_GROUP='{}'", "{},".repeat(64), "a,".repeat(250)));
    assert!(groups > crate::limits::MAX_TEAM_ROUTE_BYTES / 2, "{groups}");
}

#[test]
fn routes_that_conflict_with_other_jobs_are_rejected() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("ingress", "service", "command='x';ingress={}", 1);
    cluster.submit("web", "service", &routed("x", "paths=['/api'],certificate='cluster'"), 1);
    for (lines, expected) in [
        (routed("x", "paths=['/api/']"), "a.example/api belongs to a port of 'web'"),
        (routed("x", "certificate='secret:site'"), "another certificate"),
        (routed("x", "certificate='acme'"), "no ACME server"),
        ("command='x';ports=[{service_port=443}]".to_owned(), "the ingress need the port 443"),
    ] {
        let refusal = cluster.try_submit("other", "service", &lines).unwrap_err().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
    cluster.submit("other", "service", &routed("x", "paths=['/']"), 1);
    cluster.submit("web", "service", &routed("x", "paths=['/v2']"), 9);
    assert_eq!(cluster.launched.len(), 3, "a new route must restart no task");
}

#[test]
fn address_works_only_while_every_host_serves_it() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("web", "service", &routed("x", "certificate='none'"), 5);
    for (report, expected) in [
        (report("first", "one", Some(8080)), "http://a.example:8080 works"),
        (report("standby", "one", None), "http://a.example:8080 works"),
        (
            report("third", "two", None),
            "http://a.example:8080 does not work: the ingress on two cannot listen",
        ),
    ] {
        cluster.jobs.at(cluster.now).ingress_reported(report).unwrap();
        assert_eq!(cluster.jobs.ingress_view().addresses_of(&id("web"))[0].to_string(), expected);
    }
    cluster.run(11);
    assert!(
        cluster.jobs.at(cluster.now).ingress_view().addresses_of(&id("web"))[0]
            .message
            .contains("no ingress runs")
    );
}

#[test]
fn replaced_instance_finishes_its_streams_within_a_limit() {
    for (more, stream_seconds, expected) in
        [("", 20, 20..24), ("update.deadline='15s'", 99, 40..50), ("single=true", 99, 0..5)]
    {
        let cluster = &mut ModelCluster::new(1);
        let file = |command| format!("{};{more}", routed(command, "drain_timeout='40s'"));
        cluster.submit("web", "service", &file("v1"), 5);
        let old = cluster.first_task();
        let task = cluster.jobs.tables.tasks.edit(&cluster.jobs.tables.task_keys()[&old].clone());
        task.ip = "10.0.0.1".to_owned();
        let address = SocketAddr::from(([10, 0, 0, 1], task.ports[0]));
        cluster.submit("web", "service", &file("v2"), 0);
        let ended_at = (0..99).find(|second| {
            let in_use = (*second < stream_seconds).then_some(address).into_iter().collect();
            cluster
                .jobs
                .at(cluster.now)
                .ingress_reported(IngressReport { in_use, ..IngressReport::default() })
                .unwrap();
            cluster.run(1);
            !cluster.running.contains_key(&old)
        });
        assert!(expected.contains(&ended_at.unwrap()), "{more}: {ended_at:?}");
        cluster.run(10);
        assert_eq!(cluster.census(command), "v2");
    }
}

#[test]
fn task_without_a_port_on_its_host_is_no_endpoint() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("web", "service", &routed("x", "hsts=true"), 5);
    let key = cluster.jobs.tables.task_keys()[&cluster.first_task()].clone();
    for (port, count) in [(31_000, 1), (0, 0)] {
        let task = cluster.jobs.tables.tasks.edit(&key);
        task.ip = "10.0.0.1".to_owned();
        task.ports[0] = port;
        assert_eq!(crate::views::endpoints(&cluster.jobs, &id("web")).ports[0].addresses.len(), count);
    }
}

#[test]
fn team_cannot_capture_ports_through_a_load_balancer() {
    let cluster = &mut ModelCluster::new(1);
    cluster.jobs.set_port_settings(PortSettings { of_daemons: [2181].into(), ..PortSettings::default() });
    for (port, expected) in [
        (31005, "is needed for the agent"),
        (5051, "is needed for the agent"),
        (5050, "port 5050"),
        (2181, "is needed for a daemon"),
        (8123, "default port of a daemon"),
        (29500, "outside of --service_ports"),
    ] {
        for lines in [
            format!("ports=[{{service_port={port}}}]"),
            format!("ports=[{{}}];labels.HAPROXY_0_PORT='{port}'"),
        ] {
            let refusal =
                cluster.try_submit("thief@ml", "service", &format!("command='x';{lines}")).unwrap_err();
            assert!(refusal.to_string().contains(expected), "{refusal}");
        }
    }
    cluster.submit("web@ml", "service", "command='x';ports=[{service_port=8080}]", 1);
}

#[test]
fn automatic_service_ports_of_teams_are_in_the_range_of_the_operator() {
    let cluster = &mut ModelCluster::new(1);
    let of_services = [(5050, 5060)].into_iter().collect();
    cluster.jobs.set_port_settings(PortSettings { of_services, of_daemons: [5052].into(), local_ip: None });
    cluster.submit("web@ml", "service", "command='x';ports=[{}]", 1);
    assert_eq!(cluster.jobs.current(&id("web@ml")).service_ports, [5053]);
}

#[test]
fn address_at_a_load_balancer_without_reports_is_not_called_broken() {
    let cluster = &mut ModelCluster::new(1);
    cluster.submit("old", "service", "command='x';ports=[{}];labels.HAPROXY_0_VHOST='b.example'", 1);
    assert_eq!(cluster.jobs.ingress_view().addresses_of(&id("old")), []);
    cluster.submit("web", "service", &routed("x", "certificate='none'"), 1);
    cluster.jobs.at(cluster.now).ingress_report_refused();
    assert_eq!(cluster.jobs.ingress_view().addresses_of(&id("web")), []);
    cluster.run(11);
    assert_eq!(cluster.jobs.at(cluster.now).ingress_view().addresses_of(&id("web")).len(), 1);
}

#[test]
fn route_in_the_cluster_network_takes_a_host_port_only_without_root_or_teams_or_by_labels() {
    let route = "ports=[{container_port=8000,route.hosts=['a.example']}]";
    let labels = "ports=[{container_port=8000}];labels.HAPROXY_0_VHOST='a.example'";
    let teams = access::AccessPolicy::default();
    let mesos = access::AccessPolicy::mesos(access::Acls::default());
    for (policy, ports, is_rootless, is_mapped) in [
        (&teams, route, false, false),
        (&teams, route, true, true),
        (&teams, labels, false, true),
        (&mesos, route, false, true),
    ] {
        let cluster = &mut ModelCluster::new(1);
        cluster.jobs.set_policy(policy);
        cluster.network_ability.identity.is_rootless = is_rootless;
        cluster.run(2);
        cluster.submit("web", "service", &format!("command='x';network='cluster';{ports}"), 2);
        let network = cluster.launched[0].details().container.unwrap().network_infos.remove(0);
        assert_eq!(network.port_mappings.len(), usize::from(is_mapped));
        let address = IpAddress { ip_address: Some("10.200.0.2".into()), ..IpAddress::default() };
        let network_infos = vec![NetworkInfo { ip_addresses: vec![address], ..network }];
        let container_status = Some(ContainerStatus { network_infos, ..ContainerStatus::default() });
        let details = Carried::new(&v1::TaskStatus { container_status, ..v1::TaskStatus::default() });
        cluster.report(&cluster.first_task(), TaskState::Running, |status| status.details = details);
        cluster.run(1);
        cluster.fail_over();
        cluster.run(2);
        let addresses = crate::views::endpoints(&cluster.jobs, &id("web")).ports.remove(0).addresses;
        assert_eq!(addresses.len(), 1);
        assert_eq!(addresses[0].to_string() == "10.200.0.2:8000", !is_mapped);
        let report = IngressReport { in_use: [addresses[0]].into(), ..IngressReport::default() };
        cluster.jobs.at(cluster.now).ingress_reported(report).unwrap();
        let (_, task) = cluster.jobs.tables.task(&cluster.first_task()).unwrap();
        assert!(cluster.jobs.ingress_view().is_used_by_ingress(task));
    }
}
