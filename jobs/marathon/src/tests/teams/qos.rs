//! A site's names for classes, and their limits.

use jobs::model::ModelCluster;

use super::*;

fn define(client: &mut ApiClient, table: Value) {
    Arc::make_mut(&mut client.policy.rules).qos = serde_json::from_value(table).unwrap();
    client.cluster.jobs.set_policy(&client.policy);
    client.by("bob").cluster.run(6);
}

fn in_qos(name: &str, fields: Value) -> Value {
    merged(json!({ "type": "batch", "queue": { "qos": name }, "resources": { "cpus": 0.5 } }), fields)
}

fn move_to(name: &str) -> Value {
    json!({ "set": { "qos": name } })
}

fn running(client: &ApiClient, name: &str) -> usize {
    client.cluster.jobs.tasks(&name.into()).count()
}

#[test]
fn unknown_qos_is_refused_once_the_site_defines_any() {
    let mut client = cluster();
    let receipt = client.by("bob").submit(200, "a", in_qos("long", json!({})));
    assert!(text(&receipt["warning"]).contains("--qos=long has no effect"));
    define(&mut client, json!({ "low": { "class": "scavenger", "limits": { "max_time_secs": 600 } } }));
    client.submit(400, "b", in_qos("long", json!({})));
    client.submit(400, "b", in_qos("service", json!({})));
    client.submit(400, "b", in_qos("low", json!({ "class": "normal" })));
    client.submit(200, "b", in_qos("LOW", json!({})));
    let spec = &client.job("b")["spec"];
    assert_eq!([&spec["class"], &spec["time_limit"]], ["scavenger", "10mins"]);
}

#[test]
fn no_change_of_a_job_evades_the_limits_of_a_qos() {
    let mut client = cluster();
    define(
        &mut client,
        json!({ "small": { "max_cpus": 1, "user_submitted_jobs": 3, "limits": { "max_time_secs": 600, "max_nodes": 1 } } }),
    );
    client.submit(200, "first", in_qos("normal", json!({ "time_limit": 600 })));
    client.act(403, "first", move_to("small"));
    let waiting = || json!({ "after": ["first"], "time_limit": 600 });
    for (name, excess) in [
        ("long", json!({ "time_limit": 601 })),
        ("wide", json!({ "nodes": 2 })),
        ("large", json!({ "resources": { "cpus": 2 } })),
        ("many", json!({ "array": "1-4" })),
        ("slow", json!({ "kill_grace": "2h" })),
    ] {
        client.submit(409, name, in_qos("small", merged(waiting(), excess.clone())));
        client.submit(200, name, in_qos("normal", merged(waiting(), excess)));
        client.act(409, name, move_to("small"));
    }
    client.submit(200, "a", in_qos("small", merged(waiting(), json!({ "array": "1-3" }))));
    client.act(409, "a", json!({ "set": { "time_limit_ms": 601_000 } }));
    client.act(200, "a", json!({ "set": { "priority": 1 } }));
    client.cluster.fail_over();
    client.submit(409, "b", in_qos("small", waiting()));
    client.act(200, "a", move_to("normal"));
    client.submit(200, "b", in_qos("small", waiting()));
    client.act(409, "a", json!({ "rollback": {} }));
}

#[test]
fn qos_grants_its_class_only_to_listed_teams_and_only_within_its_limits() {
    let mut client = cluster();
    define(
        &mut client,
        json!({ "open": { "class": "urgent" }, "owner": { "class": "urgent", "limits": { "teams": ["ml"] } } }),
    );
    client.submit(403, "a", in_qos("owner", json!({})));
    client.submit(403, "a@ml", in_qos("open", json!({})));
    client.submit(400, "a@ml", in_qos("owner", json!({ "type": "service" })));
    client.submit(200, "a@ml", in_qos("owner", json!({ "resources": { "cpus": 99 } })));
    client.act(403, "a@ml", json!({ "set": { "class": "urgent" } }));
    client.act(403, "a@ml", move_to("open"));
}

#[test]
fn qos_counts_the_running_array_tasks_and_gangs_of_a_user_in_all_teams() {
    let mut client = cluster();
    define(&mut client, json!({ "few": { "user_running_jobs": 3 }, "normal": { "user_cpus": 1 } }));
    client.submit(200, "gang", in_qos("few", json!({ "nodes": 2 })));
    client.submit(200, "a@ml", in_qos("few", json!({ "array": "1-9" })));
    assert_eq!(running(&client, "a@ml"), 2);
    assert_eq!(client.job("a@ml")["waiting"], "qos_job_limit");
    client.act(200, "gang", "stop");
    assert_eq!(running(&client, "a@ml"), 3);
    client.submit(200, "plain", json!({ "type": "batch", "array": "1-2", "resources": { "cpus": 1 } }));
    assert_eq!(client.job("plain")["waiting"], "qos_cpu_limit");
    client.by("alice").submit(200, "b@ml", in_qos("few", json!({})));
    assert_eq!(running(&client, "b@ml"), 1);
}

#[test]
fn jobs_of_a_removed_qos_wait_until_they_get_another_one() {
    let mut client = cluster();
    define(&mut client, json!({ "old": { "user_running_jobs": 1 } }));
    client.submit(200, "a", in_qos("old", json!({})));
    client.submit(200, "b", in_qos("old", json!({})));
    define(&mut client, json!({}));
    assert_eq!(running(&client, "a@bob"), 1);
    assert_eq!(client.job("b")["waiting"], "unknown_qos");
    client.act(200, "b", move_to("normal"));
    assert_eq!(running(&client, "b@bob"), 1);
}

#[test]
fn higher_qos_starts_first() {
    let mut client = cluster();
    define(&mut client, json!({ "high": { "priority": 1 } }));
    client.update_ml(|team| team.queue.running_jobs = Some(1));
    for (name, qos) in [("a@ml", "normal"), ("b@ml", "normal"), ("c@ml", "high")] {
        client.submit(200, name, in_qos(qos, json!({})));
    }
    assert_eq!(running(&client, "c@ml"), 0);
    client.act(200, "a@ml", "stop");
    assert_eq!(running(&client, "c@ml"), 1);
}

#[test]
fn running_job_retains_its_class_when_its_qos_gets_another_one() {
    let mut client = cluster();
    define(&mut client, json!({ "x": {} }));
    client.submit(200, "a", in_qos("x", json!({})));
    define(&mut client, json!({ "x": { "class": "scavenger" } }));
    client.act(200, "a", json!({ "set": { "priority": 1 } }));
    assert_eq!(client.job("a")["spec"]["class"], "normal");
}

#[test]
fn default_time_of_a_partition_wins_over_the_maximum_time_of_a_qos() {
    let mut client = cluster();
    let limits = access::JobLimits { default_time_secs: Some(600), ..Default::default() };
    Arc::make_mut(&mut client.policy.rules).partitions.insert("short".to_owned(), limits);
    define(&mut client, json!({ "long": { "limits": { "max_time_secs": 3600 } } }));
    client.submit(200, "a", json!({ "type": "batch", "queue": { "qos": "long", "partitions": ["short"] } }));
    assert_eq!(client.job("a")["spec"]["time_limit"], "10mins");
}

#[test]
fn qos_limits_the_gpus_of_a_job_and_of_a_user() {
    let mut client = cluster();
    client.cluster = ModelCluster::with_agent("cpus:8;mem:8192;gpus:8");
    define(&mut client, json!({ "few": { "max_gpus": 2, "user_gpus": 3 } }));
    let with_gpus = |gpus: u32| in_qos("few", json!({ "resources": { "cpus": 0.5, "gpus": gpus } }));
    let error = client.submit(409, "a", with_gpus(3));
    assert!(text(&error["message"]).contains("QOSMaxGRESPerJob"), "{error}");
    client.submit(200, "a", with_gpus(2));
    client.submit(200, "b", with_gpus(2));
    assert_eq!(client.job("b")["waiting"], "qos_gpu_limit");
    client.act(200, "a", "stop");
    assert_eq!(running(&client, "b@bob"), 1);
}

#[test]
fn pool_cannot_change_its_account() {
    let mut client = cluster();
    let job = json!({ "name": "pool", "type": "service", "command": "x" });
    client.by("bob").expect(
        200,
        "POST /meseta/v1/jobs/submit",
        json!({ "job": job, "lease_ms": 86_400_000 }),
    );
    let error = client.submit(409, "pool", json!({ "queue": { "account": "ml" } }));
    assert!(text(&error["message"]).contains("cannot change its class or its account"), "{error}");
}
