//! The network of a job that names none.

use api::cluster::{AgentCapacity, ClusterUpdate};
use libactor::Machine;
use protocol::features::HostFeature;

use super::*;

fn with_teams(agents: usize) -> ModelCluster {
    let mut cluster = ModelCluster::new(agents);
    cluster.jobs.set_policy(&access::AccessPolicy::default());
    cluster
}

fn chosen(cluster: &ModelCluster, mut job: Submission) -> String {
    cluster.jobs.admission(Requester::SCHEDULER).choose_network(&mut job);
    job.spec.task.network.unwrap_or_else(|| "host".to_owned())
}

/// Removes the network from the first agent.
fn remove_feature(cluster: &mut ModelCluster, feature: HostFeature) {
    let id = cluster.agents.keys().next().unwrap().clone();
    let missing_features = [feature].into_iter().collect();
    let limited = AgentCapacity { missing_features, network: None, ..cluster.capacity(&id) };
    let update =
        ClusterUpdate { agents: [(id, Some(limited))].into_iter().collect(), ..ClusterUpdate::default() };
    cluster.jobs.handle(cluster.now, Input::Cluster(update), &mut Vec::new());
}

#[test]
fn services_and_their_clients_join_the_cluster_network() {
    let mut cluster = with_teams(2);
    cluster.submit("old", "service", "command='x'", 1);
    assert_eq!(chosen(&cluster, submission("new", "batch", "command='python3 client.py'")), "host");
    assert_eq!(
        chosen(&cluster, submission("new", "batch", "command='curl api.ml.meseta.internal'")),
        "cluster"
    );
    cluster.submit("db", "service", "command='x';network='cluster'", 1);
    for (kind, lines, network) in [
        ("service", "command='x'", "cluster"),
        ("service", "command='x';ports=[{service_port=8080},{}]", "cluster"),
        ("service", "image='i';ports=[{host_port=31000,container_port=80}]", "cluster"),
        ("service", "command='x';ports=[{host_port=31000}]", "host"),
        ("service", "command='x';ports=[{service_port=8080,route.hosts=['a.example']}]", "host"),
        ("service", "command='x';every_agent=true", "host"),
        ("service", "image='i';docker={};ports=[{container_port=80}]", "bridge"),
        ("batch", "image='i'", "cluster"),
        ("batch", "command='python3 client.py'", "cluster"),
        ("batch", "command='psql -h localhost db'", "host"),
        ("batch", "command='psql -h db';nodes=1", "host"),
    ] {
        assert_eq!(chosen(&cluster, submission("new", kind, lines)), network, "{lines}");
    }
    let pool =
        Submission { lease: Some(api::jobs::MIN_LEASE), ..submission("new", "service", "command='x'") };
    assert_eq!(chosen(&cluster, pool), "host");
}

#[test]
fn images_on_a_laptop_get_its_localhost_only_if_they_name_it() {
    let mut cluster = with_teams(1);
    assert_eq!(chosen(&cluster, submission("new", "batch", "image='i'")), "host");
    let local_ip = Some([127, 0, 0, 1].into());
    cluster.jobs.set_port_settings(crate::PortSettings { local_ip, ..Default::default() });
    for (lines, network) in [
        ("image='i'", "cluster"),
        ("image='i';env.NO_PROXY='localhost'", "cluster"),
        ("image='i';command='curl localhost'", "host"),
        ("command='x'", "host"),
    ] {
        assert_eq!(chosen(&cluster, submission("new", "batch", lines)), network, "{lines}");
    }
}

#[test]
fn routed_or_private_port_is_not_mapped_to_its_host() {
    let cluster = with_teams(1);
    for (lines, is_mapped) in [
        ("ports=[{}]", false),
        ("ports=[{name='http',service_port=8080}]", false),
        ("ports=[{on_host=true}]", true),
        ("ports=[{name='meseta-actors'}]", true),
        ("ports=[{route.hosts=['a.example']}]", false),
        ("ports=[{}];network_access.segments=['back']", false),
    ] {
        let mut job = submission("web", "service", &format!("command='x';{lines}"));
        cluster.jobs.admission(Requester::SCHEDULER).choose_network(&mut job);
        assert_eq!(job.spec.task.needs_host_port(0), is_mapped, "{lines}");
    }
}

#[test]
fn port_is_exposed_only_as_far_as_its_file_asks() {
    use api::jobs::PortExposure::{Hosts, Loopback, NamedTeams, Route, Team};
    let cluster = with_teams(1);
    for (lines, on_servers, on_laptop) in [
        ("ports=[{name='http'}]", Team, Team),
        ("ports=[{name='metrics'}]", Team, Team),
        ("ports=[{}];discovery.open_to=['ml']", NamedTeams, NamedTeams),
        ("ports=[{service_port=8080,loopback=true}]", Loopback, Loopback),
        ("ports=[{route.hosts=['a.example']}]", Route, Loopback),
        ("ports=[{service_port=8080}]", Hosts, Loopback),
        ("ports=[{on_host=true}]", Hosts, Loopback),
        ("ports=[{host_port=31000}]", Hosts, Hosts),
    ] {
        let mut job = submission("web", "service", &format!("command='x';{lines}"));
        if job.spec.task.network.is_none() {
            cluster.jobs.admission(Requester::SCHEDULER).choose_network(&mut job);
        }
        let exposure = |local_ip| crate::admission::exposure(&job.spec, 0, false, local_ip);
        assert_eq!(
            (exposure(None), exposure(Some([127, 0, 0, 1].into()))),
            (on_servers, on_laptop),
            "{lines}"
        );
    }
}

#[test]
fn update_keeps_the_network() {
    for (network, ports) in [
        ("host", "[]"),
        ("none", "[]"),
        ("bridge", "[]"),
        ("bridge", "[{container_port=80}]"),
        ("cluster", "[{host_port=31000}]"),
    ] {
        let mut cluster = with_teams(1);
        cluster.submit("web", "service", &format!("command='x';network='{network}';ports={ports}"), 1);
        assert_eq!(
            chosen(&cluster, submission("web", "service", &format!("command='y';ports={ports}"))),
            network
        );
    }
}

#[test]
fn service_runs_without_the_network_and_names_what_is_missing() {
    let lines = "command='x';ports=[{service_port=8080}]";
    for (feature, remedy) in [
        (HostFeature::Slirp, "slirp4netns"),
        (HostFeature::TunDevice, "/dev/net/tun"),
        (HostFeature::Nftables, "nf_tables"),
        (HostFeature::Bridge, "user namespaces"),
    ] {
        let mut cluster = with_teams(1);
        remove_feature(&mut cluster, feature);
        assert_eq!(chosen(&cluster, submission("web", "service", lines)), "host");
        cluster.try_submit("web", "service", lines).unwrap();
        let warning = cluster.jobs.explainer().submission_warning(&"web".into()).unwrap();
        assert!(warning.contains(remedy), "{warning}");
    }
}

#[test]
fn update_closes_no_port_that_a_template_in_the_host_network_uses() {
    let mut cluster = with_teams(1);
    let db = |port: &str| format!("command='x';network='cluster';ports=[{{name='sql'{port}}}]");
    let reader = |network: &str| {
        let file = "{path='hosts',template=true,content='{{ instances(\"db\") }}'}";
        format!("command='x';network='{network}';files=[{file}]")
    };
    cluster.submit("db", "service", &db(",on_host=true"), 1);
    cluster.submit("proxy", "service", &reader("host"), 1);
    let refusal = cluster.try_submit("db", "service", &db("")).unwrap_err();
    assert!(format!("{refusal:?}").contains("on_host = true"), "{refusal:?}");
    cluster.submit("proxy", "service", &reader("cluster"), 1);
    cluster.try_submit("db", "service", &db("")).unwrap();
}
