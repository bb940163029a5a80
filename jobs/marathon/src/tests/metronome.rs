//! The API of Metronome.

use serde_json::{Value, json};

use super::ApiClient;
use crate::json::{items, merged};

fn job(id: &str, command: &str) -> Value {
    json!({ "id": id, "run": { "cmd": command, "cpus": 0.1, "mem": 32, "disk": 0 } })
}

fn with_run(fields: Value) -> Value {
    json!({ "id": "a", "run": merged(job("a", "exit 1")["run"].take(), fields) })
}

#[test]
fn job_without_a_schedule_runs_only_on_request() {
    let api = &mut ApiClient::new();
    api.expect(201, "POST /v1/jobs", job("night.report", "exit 0"));
    api.expect(409, "POST /v1/jobs", job("night.report", "exit 1"));
    api.cluster.run(5);
    assert!(api.cluster.launched.is_empty());
    assert_eq!(api.get("/v1/scheduler/jobs"), json!([]));

    let run = api.expect(201, "POST /v1/jobs/night.report/runs", Value::Null);
    assert_eq!(run["createdAt"], "2026-03-01T00:00:06.000+0000");
    assert_eq!(run.get("completedAt"), Some(&Value::Null));
    assert_eq!(api.get("/v1/queue"), json!([{ "jobId": "night.report", "runs": [{ "runId": "1" }] }]));
    api.cluster.run(5);
    assert_eq!(api.get("/v1/jobs/night.report/runs/1")["status"], "SUCCESS");
    let listed = &api.get("/v1/jobs?embed=history&embed=activeRuns")[0];
    assert_eq!(listed["history"]["successCount"], 1);
    assert_eq!(
        listed["history"]["successfulFinishedRuns"][0]["tasks"],
        json!([api.cluster.launched[0].task_id])
    );
    assert_eq!(listed.get("activeRuns"), None);
}

#[test]
fn schedule_survives_updates_and_failovers() {
    let api = &mut ApiClient::new();
    let mut schedule =
        json!({ "id": "s", "cron": "* * * * *", "enabled": false, "concurrencyPolicy": "FORBID" });
    api.expect(201, "POST /v1/jobs", job("a", "old"));
    api.expect(201, "POST /v1/jobs/a/schedules", schedule.clone());
    api.expect(409, "POST /v1/jobs/a/schedules", schedule.clone());
    api.expect(200, "PUT /v1/jobs/a", job("a", "new"));
    api.cluster.run(1);
    api.cluster.fail_over();
    api.cluster.run(70);
    assert!(api.cluster.launched.is_empty());

    schedule["enabled"] = true.into();
    for (policy, runs) in [("FORBID", 1), ("ALLOW", 3)] {
        schedule["concurrencyPolicy"] = policy.into();
        api.expect(200, "PUT /v1/jobs/a/schedules/s", schedule.clone());
        api.cluster.run(120);
        assert_eq!(items(&api.get("/v1/jobs/a/runs")).len(), runs, "{policy}");
    }
    api.expect(200, "DELETE /v1/jobs/a/schedules/s", Value::Null);
    api.expect(404, "GET /v1/jobs/a/schedules/s", Value::Null);
    api.expect(200, "POST /v1/jobs/a/runs/2/actions/stop", Value::Null);
    api.cluster.run(120);
    assert_eq!(items(&api.get("/v1/jobs/a/runs")).len(), 2);
    api.expect(409, "DELETE /v1/jobs/a", Value::Null);
    api.expect(200, "DELETE /v1/jobs/a?stopCurrentJobRuns=true", Value::Null);
    assert_eq!(
        api.expect(404, "GET /v1/jobs/a", Value::Null),
        json!({ "id": "a", "message": "Job not found" })
    );
}

#[test]
fn one_body_can_have_a_job_and_its_schedule() {
    let api = &mut ApiClient::new();
    let schedule =
        json!({ "id": "s", "cron": "20 2 * * *", "timezone": "GMT+1", "startingDeadlineSeconds": 60 });
    let created =
        api.expect(201, "POST /v0/scheduled-jobs", merged(job("a", "x"), json!({ "schedules": [schedule] })));
    assert_eq!(created["schedules"][0]["nextRunAt"], "2026-03-01T01:20:00.000+0000");
    assert_eq!(api.ignored, "");
    assert_eq!(api.expect(200, "PUT /v0/scheduled-jobs/a", created.clone()), created);
    api.expect(422, "PUT /v0/scheduled-jobs/a", job("b", "x"));
    api.expect(200, "PUT /v0/scheduled-jobs/a", job("a", "x"));
    assert_eq!(api.get("/v1/jobs/a/schedules"), json!([]));
}

#[test]
fn dependent_job_runs_after_its_parent() {
    let api = &mut ApiClient::new();
    let after = |id, parent| merged(job(id, "exit 0"), json!({ "dependencies": [{ "id": parent }] }));
    api.expect(422, "POST /v1/jobs", after("b", "a"));
    api.expect(201, "POST /v1/jobs", job("a", "exit 0"));
    api.expect(201, "POST /v1/jobs", after("b", "a"));
    api.expect(422, "PUT /v1/jobs/a", after("a", "b"));
    api.expect(422, "POST /v1/jobs/b/schedules", json!({ "id": "s", "cron": "* * * * *" }));
    api.expect(409, "DELETE /v1/jobs/a", Value::Null);
    api.expect(201, "POST /v1/jobs/a/runs", Value::Null);
    api.cluster.run(10);
    assert_eq!(api.get("/v1/jobs/b?embed=historySummary")["historySummary"]["successCount"], 1);
}

#[test]
fn restart_policy_limits_the_retries() {
    for (restart, attempts) in [
        (json!({ "policy": "NEVER" }), 1),
        (json!({ "policy": "ON_FAILURE", "activeDeadlineSeconds": 60 }), 3),
        (json!({ "policy": "ON_FAILURE" }), 5),
    ] {
        let api = &mut ApiClient::new();
        api.expect(201, "POST /v1/jobs", with_run(json!({ "restart": restart })));
        api.expect(201, "POST /v1/jobs/a/runs", Value::Null);
        api.cluster.run(145);
        assert_eq!(api.cluster.launched.len(), attempts, "{restart}");
    }
}

#[test]
fn fields_of_a_run_reach_its_task() {
    let api = &mut ApiClient::new();
    let job = with_run(json!({
        "ucr": { "image": { "id": "alpine:3", "kind": "docker" } },
        "env": { "A": "1", "B": { "secret": "s" } },
        "secrets": { "s": { "source": "db" } },
        "volumes": [{ "containerPath": "key", "secret": "s" }, { "containerPath": "/x", "hostPath": "/x", "mode": "RW" }],
        "placement": { "constraints": [{ "attribute": "rack", "operator": "EQ", "value": "r2" }] },
        "artifacts": [{ "uri": "file:///a.tgz" }],
        "taskKillGracePeriodSeconds": 7,
    }));
    api.expect(201, "POST /v1/jobs", job);
    assert_eq!(api.ignored, "");
    api.expect(201, "POST /v1/jobs/a/runs", Value::Null);
    api.cluster.run(1);
    let task = &api.cluster.launched[0];
    assert_eq!(task.agent_id.as_str(), "a2");
    assert_eq!(jobs::model::variable(task, "A"), "1");
    let spec = &api.cluster.jobs.current(&"a:1".into()).spec;
    assert_eq!(spec.task.image.as_deref(), Some("alpine:3"));
    assert_eq!(spec.task.secrets["B"], "db");
}

#[test]
fn invalid_jobs_are_rejected() {
    let api = &mut ApiClient::new();
    let with_schedules = |schedules| merged(job("a", "x"), json!({ "schedules": schedules }));
    for body in [
        json!([]),
        json!({ "id": "a" }),
        job("a@ml", "x"),
        job("a", ""),
        with_run(json!({ "args": ["x"] })),
        with_run(json!({ "restart": { "policy": "ALWAYS" } })),
        with_run(json!({ "ucr": { "image": { "id": "x", "kind": "appc" } } })),
        with_schedules(json!("daily")),
        with_schedules(json!([{ "id": "s", "cron": "0 0 30 2 *" }])),
    ] {
        api.expect(422, "POST /v1/jobs", body);
    }
}

#[test]
fn run_fails_only_if_it_has_not_started_by_its_deadline() {
    let api = &mut ApiClient::new();
    let schedules = json!([{ "id": "s", "cron": "20 2 * * *", "startingDeadlineSeconds": 20 }]);
    for (id, cpus, status) in [("small", 1, "ACTIVE"), ("large", 99, "FAILED")] {
        let run = json!({ "cmd": "x", "cpus": cpus, "mem": 32 });
        api.expect(201, "POST /v0/scheduled-jobs", json!({ "id": id, "run": run, "schedules": schedules }));
        api.expect(201, &format!("POST /v1/jobs/{id}/runs"), Value::Null);
        api.cluster.run(15);
        assert_ne!(api.get(&format!("/v1/jobs/{id}/runs/1"))["status"], "FAILED");
        api.cluster.run(7);
        assert_eq!(api.get(&format!("/v1/jobs/{id}/runs/1"))["status"], status);
    }
}
