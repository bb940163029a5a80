//! The classes, times and waiting jobs that administrators allow.

use protocol::JobClass;

use super::*;

fn batch(fields: Value) -> Value {
    merged(json!({ "type": "batch" }), fields)
}

fn limit(seconds: u64) -> Value {
    json!({ "set": { "time_limit_ms": 1000 * seconds } })
}

#[test]
fn no_path_gives_a_job_a_class_that_its_team_lacks() {
    let mut client = cluster();
    let refusal = client.by("bob").submit(403, "a@ml", batch(json!({ "class": "urgent" })));
    assert!(text(&refusal["message"]).contains("--classes=service,normal,scavenger,urgent"), "{refusal}");
    client.submit(200, "a@ml", batch(json!({ "class": "normal" })));
    client.act(403, "a@ml", json!({ "set": { "class": "urgent" } }));
    client.act(400, "a@ml", json!({ "set": { "class": "service" } }));
    client.submit(200, "old@ml", json!({ "instances": 2, "class": "service" }));

    client.update_ml(|team| team.classes = Some([JobClass::Scavenger].into()));
    client.act(200, "a@ml", json!({ "set": { "priority": 3 } }));
    client.act(200, "a@ml", "stop");
    client.act(403, "a@ml", "restart");
    client.act(403, "old@ml", json!({ "scale": { "instances": 3 } }));
    client.act(200, "old@ml", json!({ "scale": { "instances": 1 } }));
    client.expect(201, "POST /teams/ml/v2/apps", json!({ "id": "app", "cmd": "x" }));
    assert_eq!(client.job("app@ml")["spec"]["class"], "scavenger");
}

#[test]
fn default_time_is_stored_and_the_maximum_also_limits_scheduled_runs() {
    let mut client = cluster();
    Arc::make_mut(&mut client.policy.rules).max_time_secs = Some(3601);
    client.by("bob").submit(200, "own", batch(json!({})));
    assert_eq!(client.job("own")["spec"]["time_limit"], "3601s");
    client.submit(409, "long", batch(json!({ "time_limit": "2h" })));
    client.submit(400, "warned", batch(json!({ "signal": "USR1@2h" })));

    client.update_ml(|team| team.queue.max_time_secs = Some(7200));
    client.update_ml(|team| team.queue.default_time_secs = Some(600));
    let yearly = json!({ "type": "scheduled", "schedule": { "cron": "0 0 1 1 *" } });
    client.submit(200, "short@ml", yearly.clone());
    client.submit(200, "long@ml", merged(yearly, json!({ "time_limit": "2h" })));
    client.act(200, "short@ml", "trigger");
    assert_eq!(client.job("short@ml:1")["spec"]["time_limit"], "10mins");
    client.act(200, "short@ml:1", limit(300));

    client.change_policy(
        json!({ "add_user": { "name": "bob", "teams": {}, "queue": { "max_time_secs": 60 } } }),
    );
    client.act(409, "long@ml", "trigger");
    assert_eq!(client.submit(200, "own", batch(json!({})))["changed"], false);
}

#[test]
fn waiting_jobs_are_limited_for_teams_and_users_also_after_a_failover() {
    let mut client = cluster();
    let huge = || batch(json!({ "resources": { "cpus": 99 } }));
    client.update_ml(|team| team.queue.waiting_jobs = Some(1));
    client
        .change_policy(json!({ "add_user": { "name": "bob", "teams": {}, "queue": { "waiting_jobs": 2 } } }));
    client.by("bob").submit(200, "running@ml", batch(json!({})));
    client.submit(200, "a@ml", huge());
    client.cluster.fail_over();
    client.by("alice").submit(409, "b@ml", huge());
    client.by("bob").submit(200, "b", huge());
    assert!(text(&client.submit(409, "c", huge())["message"]).contains("the user 'bob'"));
    client.act(200, "a@ml", "stop");
    client.submit(200, "c@ml", huge());
    client.act(409, "a@ml", "restart");
}

#[test]
fn labels_for_load_balancers_are_limited_for_each_team() {
    let mut client = cluster();
    let fields = |host: &str| {
        let labels = json!({ "HAPROXY_0_VHOST": vec![host; 2200].join(","), "HAPROXY_0_ENABLED": "false" });
        json!({ "instances": 0, "ports": [{}], "labels": labels })
    };
    for number in 0..9 {
        client.by("bob").submit(200, &format!("web{number}@ml"), fields("x"));
    }
    assert!(client.submit(409, "last@ml", fields("x")).to_string().contains("at most 1 MB"));
    client.by("eve").submit(200, "web@eve", fields("y"));
}

#[test]
fn short_intervals_are_limited_for_each_team() {
    let mut client = cluster();
    let every = |interval: &str| json!({ "type": "scheduled", "schedule": { "interval": interval } });
    for number in (0..10).chain([0]) {
        client.by("bob").submit(200, &format!("tick{number}@ml"), every("1s"));
    }
    assert!(client.submit(409, "last@ml", every("30s")).to_string().contains("at most 600 runs"));
    client.submit(200, "minutely@ml", every("1m"));
    client.submit(200, "monthly@ml", every("P1M"));
    client.act(200, "tick0@ml", "stop");
    client.submit(200, "last@ml", every("30s"));
    client.act(409, "tick0@ml", "restart");
    client.by("eve").submit(200, "tick@eve", every("1s"));
}

#[test]
fn only_operators_let_running_tasks_delay_other_jobs() {
    let mut client = cluster();
    client.update_ml(|team| team.queue.max_time_secs = Some(1000));
    client.by("bob").submit(200, "a@ml", batch(json!({ "time_limit": 500, "class": "scavenger" })));
    client.act(200, "a@ml", limit(400));
    client.act(403, "a@ml", limit(500));
    client.act(403, "a@ml", json!({ "rollback": {} }));
    client.act(403, "a@ml", json!({ "set": { "class": "normal" } }));
    client.submit(403, "a@ml", batch(json!({ "time_limit": 500 })));
    client.by("operator").act(200, "a@ml", limit(2000));
    client.act(400, "a@ml", json!({ "set": { "time_limit_ms": u64::MAX } }));
    client.by("bob").submit(200, "b@ml", batch(json!({ "time_limit": 5, "after": ["a"] })));
    client.act(200, "b@ml", limit(1000));
    client.act(409, "b@ml", limit(1001));
}

#[test]
fn member_cannot_release_the_hold_of_an_operator() {
    let mut client = cluster();
    client.by("bob").submit(200, "a@ml", batch(json!({})));
    client.by("carol").act(403, "a@ml", "hold");
    client.by("operator").act(200, "a@ml", "hold");
    client.by("bob").act(200, "a@ml", "hold");
    client.act(403, "a@ml", "release");
    client.by("operator").act(200, "a@ml", "release");
    client.act(409, "a@ml", "release");
}

#[test]
fn service_does_not_evade_the_time_limit_of_a_team_without_that_class() {
    let mut client = cluster();
    client.update_ml(|team| team.queue.max_time_secs = Some(60));
    client.by("bob").submit(200, "granted@ml", json!({}));

    client.update_ml(|team| team.classes = Some([JobClass::Normal, JobClass::Scavenger].into()));
    client.submit(403, "endless@ml", json!({ "class": "normal" }));
    client.submit(200, "idle@ml", json!({}));
    assert_eq!(client.job("idle@ml")["spec"]["class"], "scavenger");

    client.update_ml(|team| team.classes = Some([JobClass::Normal].into()));
    client.submit(403, "endless@ml", json!({}));
    client.submit(200, "short@ml", batch(json!({})));
}

#[test]
fn pool_evades_the_maximum_time_neither_by_a_long_lease_nor_by_a_long_grace() {
    let mut client = cluster();
    client.update_ml(|team| team.queue.max_time_secs = Some(100));
    let pool = |grace: &str| {
        let job = json!({ "name": "pool@ml", "type": "service", "command": "x", "kill_grace": grace });
        json!({ "job": job, "lease_ms": 86_400_000 })
    };
    client.by("bob").expect(400, "POST /meseta/v1/jobs/submit", pool("2h"));
    client.expect(200, "POST /meseta/v1/jobs/submit", pool("3s"));
    client.cluster.run(100);
    assert!(client.cluster.jobs.is_active(&"pool@ml".into()));
    client.cluster.run(100);
    assert!(!client.cluster.jobs.is_active(&"pool@ml".into()));
}
