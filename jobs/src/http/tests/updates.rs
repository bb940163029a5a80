//! Updates of services: their differences, their base, and their volumes.

use super::*;

const ORDERS: &str = "volumes=[{path='/data',name='orders'}]";

fn service(lines: &str) -> SubmitRequest {
    job(&format!("type='service';command='serve';{lines}"))
}

fn cluster_with(lines: &str) -> ModelCluster {
    let mut cluster = ModelCluster::new(1);
    cluster.post(jobs::SUBMIT, &service(lines)).unwrap();
    cluster.run(20);
    cluster
}

#[test]
fn update_detaches_only_the_volumes_that_its_request_names() {
    for (before, after, source) in [
        (ORDERS, "", "orders"),
        (ORDERS, "volumes=[{path='/dtaa',name='orders'}]", "orders"),
        (ORDERS, "volumes=[{path='/data',name='ordres'}]", "orders"),
        (ORDERS, "volumes=[{path='/data',name='orders',subpath='new'}]", "orders"),
        (ORDERS, "volumes=[{path='/data',tmpfs=true}]", "orders"),
        ("volumes=[{path='/data',host_path='/srv/db'}]", "", "/srv/db"),
    ] {
        let cluster = &mut cluster_with(before);
        let detaching =
            |name: &str| SubmitRequest { detach_volumes: vec![name.to_owned()], ..service(after) };
        for path in [jobs::PLAN, jobs::SUBMIT] {
            let refusal = cluster.post(path, &detaching("other")).unwrap_err().message;
            assert!(refusal.contains(&format!("--detach_volume={source} ")), "{refusal}");
            cluster.post(path, &detaching(source)).unwrap();
        }
    }
}

#[test]
fn stopped_service_retains_its_volume() {
    let cluster = &mut cluster_with(ORDERS);
    cluster.post(jobs::CHANGE, &json!({ "name": "a", "action": "stop" })).unwrap();
    cluster.run(10);
    assert_eq!(cluster.post(jobs::SUBMIT, &service("")).unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn rollback_needs_consent_only_after_the_update_has_finished() {
    let cluster = &mut cluster_with("");
    let mut rollback = json!({ "name": "a", "action": { "rollback": { "version": 1 } } });
    cluster.post(jobs::SUBMIT, &service(ORDERS)).unwrap();
    cluster.run(30);
    assert_eq!(cluster.post(jobs::CHANGE, &rollback).unwrap_err().code, ErrorCode::Conflict);
    rollback["detach_volumes"] = json!(["orders"]);
    cluster.post(jobs::CHANGE, &rollback).unwrap();
    cluster.run(30);

    cluster.post(jobs::SUBMIT, &service(ORDERS)).unwrap();
    rollback["detach_volumes"] = json!([]);
    cluster.post(jobs::CHANGE, &rollback).unwrap();
}

#[test]
fn update_of_an_outdated_version_is_refused_unless_it_is_a_repetition() {
    let cluster = &mut cluster_with("");
    let update = |token: &str| SubmitRequest {
        base_version: Some(1),
        token: Some(token.to_owned()),
        ..service("instances=2")
    };
    for _ in 0..2 {
        let receipt = cluster.post(jobs::SUBMIT, &update("first")).unwrap();
        assert_eq!(receipt["changes"], json!(["instances: none -> 2"]));
    }
    assert_eq!(cluster.post(jobs::SUBMIT, &update("second")).unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn removal_names_the_volumes_that_remain() {
    let removal = json!({ "name": "a", "action": jobs::JobAction::Remove { volumes: true } });
    let receipt = cluster_with(ORDERS).post(jobs::CHANGE, &removal).unwrap();
    assert!(receipt["warning"].as_str().unwrap().contains("remain: orders;"), "{receipt}");
    assert!(cluster_with("").post(jobs::CHANGE, &removal).unwrap()["warning"].is_null());
}

#[test]
fn retained_mount_of_the_image_excludes_a_surge() {
    let mount = "volumes=[{path='/data',name='image.db',subpath='data'}]";
    let cluster = &mut cluster_with(&format!("image='db';{mount}"));
    let refusal = cluster.post(jobs::SUBMIT, &service("image='db';update.max_surge=2")).unwrap_err();
    assert!(refusal.to_string().contains("max_surge"), "{refusal}");
}

#[test]
fn version_lists_the_numbers_of_ports_that_meseta_has_chosen() {
    let cluster = &mut cluster_with("network='cluster';ports=[{},{container_port=80}]");
    let chosen = |cluster: &ModelCluster| cluster.jobs.current(&"a".into()).chosen_ports.0.clone();
    assert_eq!(chosen(cluster), [8080]);
    let numbered =
        |lines: &str| service(&format!("network='cluster';ports=[{{container_port=8080}}];{lines}"));
    cluster.post(jobs::SUBMIT, &SubmitRequest { base_version: Some(1), ..numbered("instances=2") }).unwrap();
    assert_eq!(chosen(cluster), [8080]);
    cluster.post(jobs::SUBMIT, &numbered("instances=3")).unwrap();
    assert!(chosen(cluster).is_empty());
}
