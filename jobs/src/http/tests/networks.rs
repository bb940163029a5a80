//! The networks of the services whose submission names none.

use super::*;

/// Submits a service through the HTTP API, as a script does.
fn submit(cluster: &mut ModelCluster, lines: &str) -> Value {
    let body = serde_json::to_vec(&job(&format!("type='service';command='serve';{lines}"))).unwrap();
    let mut request = model::request(&format!("POST {}", jobs::SUBMIT), body).unwrap();
    request.identity = Identity::verified("framework", Some("bob".into()));
    // With the permissions of Mesos, no service would join the network.
    let response = model::respond(cluster.jobs.at(cluster.now), &AccessPolicy::default(), &[], request);
    let (status, text) = response.status_and_text();
    assert_eq!(status, 200, "{text}");
    cluster.run(10);
    serde_json::from_str(&text).unwrap()
}

fn only_job(cluster: &ModelCluster) -> jobs::JobId {
    cluster.jobs.tables().jobs.keys().next().unwrap().clone()
}

fn network(cluster: &ModelCluster) -> Option<&str> {
    cluster.jobs.current(&only_job(cluster)).spec.task.network.as_deref()
}

#[test]
fn stored_service_without_a_network_stays_on_its_host() {
    for lines in ["ports=[]", "ports=[{}]", "ports=[{service_port=8080}]"] {
        let cluster = &mut ModelCluster::new(1);
        // The host's network is stored as no network.
        submit(cluster, &format!("{lines};network='host'"));
        cluster.fail_over();
        cluster.run(10);
        assert_eq!(network(cluster), None);
        assert_eq!(submit(cluster, lines)["changed"], false);
        assert_eq!(cluster.launched.len(), 1);

        assert_eq!(submit(cluster, &format!("{lines};env.A='1'"))["changed"], true);
        let name = only_job(cluster);
        cluster.jobs.at(cluster.now).stop(&name);
        cluster.run(10);
        submit(cluster, lines);
        assert_eq!(network(cluster), None);
    }
}

#[test]
fn new_service_joins_the_cluster_unless_it_maps_a_port() {
    for (lines, expected) in [
        ("ports=[{service_port=8080}]", "cluster"),
        ("network='bridge';ports=[{service_port=8080,container_port=80}]", "bridge"),
    ] {
        let cluster = &mut ModelCluster::new(1);
        submit(cluster, lines);
        assert_eq!(network(cluster), Some(expected));
    }
}
