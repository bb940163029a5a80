//! The adapters on a model of a cluster, also together with Meseta's own API.

mod fields;
mod metronome;
mod teams;

use access::{AccessPolicy, Acls};
use jobs::model::{self, ModelCluster, variable};
use libactor::http::HttpRequest;
use libactor::{Identity, Random};
use serde_json::{Value, json};

struct ApiClient {
    cluster: ModelCluster,
    policy: AccessPolicy,
    identity: Identity,
    /// The header with the ignored fields of the last request.
    ignored: String,
    /// The header with the warning of the last request.
    warning: Option<String>,
}

impl ApiClient {
    fn new() -> Self {
        Self {
            cluster: ModelCluster::new(3),
            policy: AccessPolicy::mesos(Acls::default()),
            identity: Identity::Trusted,
            ignored: String::new(),
            warning: None,
        }
    }

    fn send(&mut self, line: &str, body: Value) -> (u16, String) {
        let request = model::request(line, body.to_string().into()).unwrap();
        let request = HttpRequest { identity: self.identity.clone(), ..request };
        let jobs = self.cluster.jobs.at(self.cluster.now);
        let response = model::respond(jobs, &self.policy, &crate::adapters(), request);
        self.ignored = response
            .headers
            .get("meseta-ignored-fields")
            .map_or("", |fields| fields.to_str().unwrap())
            .to_owned();
        self.warning = response.headers.get("meseta-warning").map(|text| text.to_str().unwrap().to_owned());
        response.status_and_text()
    }

    #[track_caller]
    fn expect(&mut self, status: u16, line: &str, body: Value) -> Value {
        let (actual, text) = self.send(line, body);
        assert_eq!(actual, status, "{line}: {text}");
        serde_json::from_str(&text).unwrap_or(text.into())
    }

    #[track_caller]
    fn get(&mut self, path: &str) -> Value {
        self.expect(200, &format!("GET {path}"), Value::Null)
    }
}

fn app() -> Value {
    json!({
        "id": "/shop/web", "cmd": "serve", "cpus": 0.1, "instances": 2, "ports": [0], "uris": ["file:///a.tgz"],
        "constraints": [["rack", "GROUP_BY", 3]], "env": { "A": "1", "B": { "secret": "s" } }, "secrets": { "s": { "source": "db" } },
        "healthChecks": [{ "protocol": "MESOS_HTTP" }], "labels": { "HAPROXY_GROUP": "external" }, "minimumHealthCapacity": 0.5,
        "container": { "type": "MESOS", "volumes": [{ "containerPath": "x", "hostPath": "/x", "mode": "RO" }] },
    })
}

fn pod() -> Value {
    let container = |name| {
        json!({ "name": name, "exec": { "command": { "shell": "x" } }, "resources": { "cpus": 0.1, "mem": 32 },
        "endpoints": [{ "name": name }], "volumeMounts": [{ "name": "v", "mountPath": "v" }] })
    };
    json!({ "id": "pod", "containers": [container("a"), container("b")], "volumes": [{ "name": "v" }] })
}

#[test]
fn app_that_is_sent_back_restarts_nothing() {
    let mut client = ApiClient::new();
    let id = client.expect(201, "POST /v2/apps", app())["deployments"][0]["id"].clone();
    assert_eq!(client.ignored, "/minimumHealthCapacity");
    assert_eq!(client.get("/v2/deployments")[0]["id"], id);
    assert_eq!(client.expect(409, "PUT /v2/apps/shop/web", json!({ "mem": 64 }))["deployments"][0]["id"], id);
    client.cluster.run(3);
    let mut shown = client.get("/v2/apps/shop/web?embed=app.taskStats")["app"].take();
    assert_eq!([&shown["tasksHealthy"], &shown["portDefinitions"][0]["port"]], [2, 10_000]);
    shown["instances"] = 3.into();
    client.expect(200, "PUT /v2/apps/shop/web?partialUpdate=False", shown);
    assert_eq!(client.ignored, "");
    client.cluster.run(3);
    assert_eq!((client.cluster.launched.len(), client.get("/v2/deployments")), (3, json!([])));
    let task = &client.cluster.launched[0];
    assert_eq!([&task.name, variable(task, "MARATHON_APP_RESOURCE_MEM")], ["web.shop", "128.0"]);
}

#[test]
fn query_that_would_be_applied_to_each_app_is_bounded() {
    let mut client = ApiClient::new();
    client.get(&format!("/v2/apps?{}", "embed=apps.tasks&".repeat(100)));
    client.expect(414, &format!("GET /v2/apps?{}", "embed=apps.tasks&".repeat(1000)), Value::Null);
}

#[test]
fn definitions_retain_no_unchecked_json() {
    let mut client = ApiClient::new();
    let mut app = app();
    app["env"]["B"]["unknown"] = json!([{ "": { "": 1 } }]);
    let (_, refusal) = client.send("POST /v2/apps", app);
    assert!(refusal.contains("nested fields"), "{refusal}");
}

#[test]
fn queue_lists_pods_and_the_times_of_offers() {
    let mut client = ApiClient::new();
    let mut pod = pod();
    pod["containers"][0]["resources"]["cpus"] = 1000.into();
    client.expect(201, "POST /v2/pods", pod);
    client.expect(201, "POST /v2/apps", json!({ "id": "app", "cmd": "x", "cpus": 3, "instances": 4 }));
    client.cluster.run(5);
    let queue = client.get("/v2/queue?embed=lastUnusedOffers")["queue"].take();
    assert_eq!([&queue[0]["app"]["id"], &queue[1]["pod"]["id"]], ["/app", "/pod"]);
    let summary = &queue[0]["processedOffersSummary"];
    assert_eq!(summary["lastUsedOfferAt"], "2026-03-01T00:00:02.000Z");
    // Nothing has changed since the pass that has launched the first instances.
    assert_eq!(summary["lastUnusedOfferAt"], "2026-03-01T00:00:02.000Z");
    assert_eq!(queue[1]["lastUnusedOffers"][0]["timestamp"], "2026-03-01T00:00:02.000Z");
    assert_eq!(queue[1]["processedOffersSummary"].get("lastUsedOfferAt"), None);
}

#[test]
fn post_and_put_warn_of_an_app_that_no_agent_can_run() {
    let mut client = ApiClient::new();
    client.cluster.run(1);
    client.expect(
        201,
        "POST /v2/apps",
        json!({ "id": "a", "cmd": "x", "ports": [80], "requirePorts": true }),
    );
    assert!(client.warning.take().unwrap().contains("the port 80 is not available"));
    client.expect(201, "PUT /v2/apps/b", json!({ "cmd": "x" }));
    assert_eq!(client.warning, None);
    client.expect(200, "PUT /v2/apps/b?force=true", json!({ "cpus": 1000 }));
    assert!(client.warning.unwrap().starts_with("/b: the job can never fit"));
}

#[test]
fn virtual_ips_and_their_clients_use_the_network_of_the_cluster() {
    let mut client = ApiClient::new();
    let app = |id: &str, vip: &str| json!({ "id": id, "cmd": "x", "portDefinitions": [{ "labels": { "VIP_0": vip } }] });
    client.expect(201, "POST /v2/apps", app("db", "/shop/db:5432"));
    assert_eq!(client.ignored, "");
    client.expect(422, "POST /v2/apps", app("bad", "/db"));
    let vip = "shopdb.marathon.l4lb.thisdcos.directory:5432";
    client.expect(201, "POST /v2/apps", json!({ "id": "web", "cmd": format!("x {vip}") }));
    let networks = json!([{ "mode": "container", "name": "dcos" }]);
    client.expect(201, "POST /v2/apps", json!({ "id": "api", "cmd": "x", "networks": networks }));
    let jobs = &client.cluster.jobs;
    assert!(jobs.reach_of(&"db".into()).unwrap().vips.contains(vip));
    assert_eq!(
        ["db", "web", "api"].map(|name| jobs.current(&name.into()).spec.task.joins_cluster_network()),
        [false, true, true]
    );
}

#[test]
fn chronos_jobs_have_the_time_zones_of_java_and_name_their_files() {
    let mut client = ApiClient::new();
    let job = |zone: &str| {
        let fetch = json!([{ "uri": "http://a/b", "output_file": "input.dat" }]);
        json!({ "name": "a", "command": "x", "schedule": "R/2030-07-01T08:00:00Z/P1D", "scheduleTimeZone": zone, "fetch": fetch })
    };
    for (zone, time) in [
        ("PST", "15:00"),
        ("EST", "13:00"),
        ("GMT", "08:00"),
        ("GMT-8", "16:00"),
        ("GMT+530", "02:30"),
        ("GMT+5:30", "02:30"),
    ] {
        client.expect(204, "POST /v1/scheduler/iso8601", job(zone));
        client.cluster.run(1);
        assert_eq!(
            client.cluster.jobs.explainer().explain(&"a".into()),
            format!("next run at 2030-07-01T{time}:00.000Z"),
            "{zone}"
        );
    }
    assert_eq!(client.ignored, "");
    assert_eq!(
        client.cluster.jobs.current(&"a".into()).spec.task.fetch[0].output_file.as_deref(),
        Some("input.dat")
    );
    for zone in ["XYZ", "GMT+", "GMT+99", "GMT+é1"] {
        client.expect(400, "POST /v1/scheduler/iso8601", job(zone));
    }
}

#[test]
fn errors_are_those_of_marathon() {
    let mut client = ApiClient::new();
    let expected =
        r#"{"message":"Invalid JSON","details":[{"path":"/cpus","errors":["error.expected.jsnumber"]}]}"#;
    assert_eq!(client.send("POST /v2/apps", json!({ "id": "a", "cpus": "1" })), (422, expected.to_owned()));
    let error =
        client.expect(422, "POST /v2/groups", json!({ "id": "g", "groups": [{ "id": "h", "apps": [{}] }] }));
    assert_eq!(
        error["details"],
        json!([{ "path": "/groups(0)/apps(0)/id", "errors": ["'id' is undefined on object: {}"] }])
    );
    assert_eq!(client.expect(404, "PATCH /v2/apps/x", json!({}))["message"], "App '/x' does not exist");
    client.expect(
        422,
        "POST /v2/apps",
        json!({ "id": "a", "cmd": "x", "container": { "linuxInfo": { "seccomp": {} } } }),
    );
    client.expect(405, "GET /v2/events", Value::Null);
}

#[test]
fn group_starts_apps_after_their_dependencies_and_can_be_restored() {
    let mut client = ApiClient::new();
    let apps = json!([{ "id": "web", "cmd": "x", "dependencies": ["db"] }, { "id": "db", "cmd": "x" }]);
    let version =
        client.expect(201, "POST /v2/groups", json!({ "id": "shop", "apps": apps }))["version"].take();
    client.cluster.run(5);
    client.expect(200, "PUT /v2/groups/shop", json!({ "apps": [apps[1]] }));
    client.cluster.run(5);
    client.expect(404, "GET /v2/apps/shop/web", Value::Null);
    client.expect(200, "PUT /v2/groups/shop", json!({ "version": version }));
    client.cluster.run(5);
    assert_eq!(
        client.cluster.launched.iter().map(|task| &task.name).collect::<Vec<_>>(),
        ["db.shop", "web.shop", "web.shop"]
    );
    assert_eq!(client.get("/v2/groups")["groups"][0]["apps"][1]["tasksRunning"], 1);
}

#[test]
fn pod_runs_as_one_group() {
    let mut client = ApiClient::new();
    client.expect(201, "POST /v2/pods", pod());
    client.cluster.run(3);
    let status = client.get("/v2/pods/pod::status");
    let port = &status["instances"][0]["containers"][1]["endpoints"][0]["allocatedHostPort"];
    assert_eq!(
        (&status["status"], variable(&client.cluster.launched[1], "ENDPOINT_B")),
        (&json!("STABLE"), &*port.to_string())
    );
    client.expect(202, "DELETE /v2/pods/pod", Value::Null);
}

#[test]
fn persistent_volume_of_a_pod_has_one_mount() {
    let mut client = ApiClient::new();
    let mount = |path| json!({ "name": "v", "mountPath": path });
    let mut pod = pod();
    pod["volumes"][0]["persistent"] = json!({ "size": 10 });
    for (first, second) in
        [(json!([mount("x")]), json!([mount("x")])), (json!([mount("x"), mount("y")]), json!([]))]
    {
        pod["containers"][0]["volumeMounts"] = first;
        pod["containers"][1]["volumeMounts"] = second;
        let reply = client.expect(422, "POST /v2/pods", pod.clone()).to_string();
        assert!(reply.contains("can be mounted only once"), "{reply}");
    }
    pod["containers"][0]["volumeMounts"] = json!([mount("x")]);
    client.expect(201, "POST /v2/pods", pod);
}

#[test]
fn jobs_need_the_permissions_of_a_framework() {
    let mut client = ApiClient::new();
    let rules = json!([
        { "principals": { "values": ["alice"] }, "users": { "values": ["alice"] } },
        { "principals": { "type": "ANY" }, "users": { "type": "NONE" } },
    ]);
    client.policy =
        AccessPolicy::mesos(json!({ "run_tasks": rules, "view_tasks": rules }).to_string().parse().unwrap());
    let file = |user| json!({ "job": { "name": "a", "type": "batch", "command": "x", "user": user } });
    for (role, user, status) in
        [("viewer", "alice", 403), ("framework", "root", 403), ("framework", "alice", 200)]
    {
        client.identity = Identity::verified(role, Some("alice".into()));
        client.expect(status, "POST /meseta/v1/jobs/submit", file(user));
    }
    assert_eq!(client.cluster.jobs.current(&"a".into()).owner().submitter.as_deref(), Some("alice"));
    client.expect(403, "POST /v2/apps", json!({ "id": "b", "cmd": "x", "user": "root" }));
    client.expect(
        403,
        "POST /v1/scheduler/iso8601",
        json!({ "name": "c", "command": "x", "schedule": "R//P1D", "runAsUser": "root" }),
    );
    client.identity = Identity::verified("framework", Some("bob".into()));
    assert_eq!(client.get("/meseta/v1/jobs"), json!({ "jobs": [], "next": null, "counts": null }));
    client.expect(404, "GET /meseta/v1/jobs/status?name=a", Value::Null);
    client.policy = AccessPolicy::mesos(Acls::default());
    client.expect(403, "POST /meseta/v1/jobs/change", json!({ "name": "a", "action": "stop" }));
    client.expect(403, "POST /meseta/v1/jobs/submit", file("bob"));
    client.identity = Identity::verified("viewer", Some("bob".into()));
    client.expect(403, "POST /v2/groups", json!({ "id": "g" }));
    client.identity = Identity::verified("operator", Some("bob".into()));
    client.expect(200, "POST /meseta/v1/jobs/change", json!({ "name": "a", "action": "stop" }));
}

#[test]
fn job_without_a_user_runs_as_its_submitter_also_after_updates_of_others() {
    let mut client = ApiClient::new();
    client.identity = Identity::verified("framework", Some("alice".into()));
    client.expect(201, "POST /v2/apps", json!({ "id": "a", "cmd": "x" }));
    assert_eq!(client.cluster.jobs.current(&"a".into()).spec.task.user, "alice");
    client.identity = Identity::Trusted;
    client.expect(200, "PUT /v2/apps/a?force=true", json!({ "cmd": "y" }));
    assert_eq!(client.cluster.jobs.current(&"a".into()).spec.task.user, "alice");
}

#[test]
fn small_requests_cause_little_work() {
    let mut client = ApiClient::new();
    for constraints in
        [vec!["a LIKE .{99}".to_owned(); 10_000], vec![format!("a LIKE {}", "x".repeat(60_000))]]
    {
        let (_, reason) =
            client.send("POST /meseta/v1/jobs/plan", json!({ "job": { "constraints": constraints } }));
        assert!(reason.contains("64 constraints of 1024 bytes"), "{reason}");
    }
    assert!(client.send("PUT /v2/apps", vec![app(); 2001].into()).1.contains("at most 2000 constraints"));
    let job = json!({ "name": "a..b", "type": "batch", "command": "x".repeat(300_000) });
    client.expect(400, "POST /meseta/v1/jobs/plan", json!({ "job": job }));
    client.send(
        "POST /v2/apps",
        json!({ "id": "a", "secrets": { "k".repeat(100_000): { "source": "s", "odd": 1 } } }),
    );
    assert!(client.ignored.ends_with("k/odd"), "{}", client.ignored);
}

#[test]
fn service_cannot_take_the_traffic_of_another_principal() {
    let mut client = ApiClient::new();
    let app =
        |id: &str, label: &str, value: &str| json!({ "id": id, "cmd": "x", "labels": { label: value } });
    client.expect(201, "POST /v2/apps", app("shop", "HAPROXY_0_VHOST", "shop.example"));
    client.identity = Identity::verified("framework", Some("bob".into()));
    client.expect(403, "POST /v2/apps", app("a", "HAPROXY_0_VHOST", "x,Shop.example"));
    client.expect(403, "POST /v2/apps", app("a", "HAPROXY_0_PORT", "010000"));
    client.expect(
        403,
        "POST /meseta/v1/jobs/submit",
        json!({ "job": { "name": "shop-", "type": "batch", "command": "x" } }),
    );
    client.expect(201, "POST /v2/apps", app("a", "HAPROXY_0_VHOST", "bob.example"));
}

/// Replaces a random part of a value.
fn mutate(value: &mut Value, random: &mut Random) {
    let odd = json!([
        null,
        true,
        0,
        -1,
        1e300,
        3,
        70_000,
        "",
        "/",
        "../é",
        "x y",
        "sick",
        "exit 1",
        [],
        [[]],
        {},
        [{}]
    ]);
    let mut parts: Vec<&mut Value> = match value {
        Value::Object(fields) => fields.values_mut().collect(),
        Value::Array(items) => items.iter_mut().collect(),
        _ => Vec::new(),
    };
    random.shuffle(&mut parts);
    match parts.pop().filter(|_| random.chance(850)) {
        Some(part) => mutate(part, random),
        None => *value = odd[random.below(17) as usize].clone(),
    }
}

#[test]
fn no_sequence_of_requests_makes_the_scheduler_panic() {
    let file = |kind, more| crate::json::merged(json!({ "name": "a", "type": kind, "command": "x" }), more);
    let mut requests = vec![
        ("PUT /v2/apps/a?force=true".to_owned(), app()),
        (
            "PUT /v2/groups/shop?force=true".into(),
            json!({ "apps": [app()], "groups": [{ "id": "g" }], "dependencies": ["/a"] }),
        ),
        ("PUT /v2/pods/pod?force=true".into(), pod()),
        (
            "POST /v1/scheduler/iso8601".into(),
            json!({ "name": "a", "command": "exit 0", "schedule": "R//PT2S", "cpus": "1" }),
        ),
        (
            "POST /meseta/v1/jobs/submit".into(),
            file("service", json!({ "instances": 2, "volumes": [{ "path": "d", "size": 1 }] })),
        ),
        (
            "POST /meseta/v1/jobs/submit".into(),
            file("service", json!({ "instances": 3, "update": { "canaries": 1, "deadline": 3 } })),
        ),
        (
            "POST /meseta/v1/jobs/submit".into(),
            file("service", json!({ "single": true, "update": { "auto_rollback": false, "deadline": 3 } })),
        ),
        ("POST /meseta/v1/jobs/submit".into(), file("batch", json!({ "array": "1-3", "retries": 1 }))),
        ("POST /meseta/v1/jobs/plan".into(), file("batch", json!({ "nodes": 2, "ports": [{}] }))),
    ];
    let actions = json!([
        { "scale": { "instances": 1 } }, "stop", "restart", { "rollback": {} }, "promote",
        { "remove": { "volumes": true } }, "trigger", { "signal": "SIGUSR1" },
    ]);
    for action in crate::json::items(&actions) {
        for name in ["a", "a:1"] {
            requests
                .push(("POST /meseta/v1/jobs/change".to_owned(), json!({ "name": name, "action": action })));
        }
    }
    let reads = "meseta/v1/jobs/status?name=a meseta/v1/jobs meseta/v1/jobs/endpoints v2/groups v2/queue \
                 v2/deployments v2/pods/::status v1/scheduler/graph/csv";
    requests.extend(reads.split(' ').map(|path| (format!("GET /{path}"), Value::Null)));
    requests.extend(
        ["v2/groups?force=true", "v2/apps/a/tasks?wipe=true"]
            .map(|path| (format!("DELETE /{path}"), Value::Null)),
    );
    let mut client = ApiClient::new();
    let mut random = Random::new(1);
    let count = std::env::var("MESETA_RANDOM_REQUESTS").map_or(1500, |text| text.parse().unwrap());
    for _ in 0..count {
        let (line, mut body) = requests[random.below(requests.len() as u64) as usize].clone();
        (0..random.below(2)).for_each(|_| mutate(&mut body, &mut random));
        client.send(&line, if body.get("type").is_some() { json!({ "job": body }) } else { body });
        client.cluster.run(random.below(2));
    }
    assert!(client.cluster.launched.len() > count / 20, "{}", client.cluster.launched.len());
}

/// Submits a job, and returns the user with which its first task replaces that of the image.
fn first_user(line: &str, body: Value) -> Option<String> {
    let mut client = ApiClient::new();
    client.identity = Identity::verified("framework", Some("alice".into()));
    let (status, text) = client.send(line, body);
    assert!(status < 300, "{text}");
    client.cluster.run(2);
    let task = &client.cluster.launched[0];
    let has_image_user = task.command.as_ref().and_then(protocol::container::image_user).is_some();
    task.command.clone().unwrap().user.filter(|_| !has_image_user)
}

#[test]
fn named_user_replaces_that_of_the_image_and_the_submitter_does_not() {
    for (fields, expected) in [
        ("user = 'nobody'", Some("nobody")),
        ("user = '1000:1000'", Some("1000:1000")),
        ("user = 'root'\ndocker = {}", Some("root")),
        ("user = 'nobody'\nsidecars = [{ name = 's', command = 'x' }]", Some("nobody")),
        ("", None),
    ] {
        let file = format!("name = 'a'\ntype = 'service'\nimage = 'app'\n{fields}");
        let job = api::job_file::JobSpec::parse(&file).unwrap();
        let user = first_user("POST /meseta/v1/jobs/submit", json!({ "job": job, "default_user": "bob" }));
        assert_eq!(user.as_deref(), expected, "{fields}");
    }
    for kind in ["MESOS", "DOCKER"] {
        for user in [Some("nobody"), None] {
            let app = json!({ "id": "a", "user": user, "container": { "type": kind, "docker": { "image": "app" } } });
            assert_eq!(first_user("POST /v2/apps", app).as_deref(), user);
        }
    }
}

#[test]
fn scaling_a_missing_group_creates_it() {
    let api = &mut ApiClient::new();
    api.expect(201, "PUT /v2/groups/new", json!({ "scaleBy": 2 }));
    assert_eq!(api.get("/v2/groups/new")["apps"], json!([]));
}

#[test]
fn large_documents_are_rejected_before_their_translation() {
    let mut client = ApiClient::new();
    let mut check = |line: &str, base: Value, fields: Value, problem: &str| {
        let (status, reason) = client.send(line, crate::json::merged(base, fields));
        assert!(status == 422 && reason.contains(problem), "{status}: {reason:.300}");
    };
    for (fields, problem) in [
        (json!({ "secrets": { "s": { "source": "x".repeat(2000) } } }), "at most 1024 bytes"),
        (json!({ "healthChecks": vec![json!({}); 10_001] }), "at most 10000 entries"),
        (json!({ "other": [vec![0; 200_000]] }), "at most 200000 values"),
    ] {
        check("POST /v2/apps", app(), fields, problem);
    }
    let container = pod()["containers"][0].take();
    let mut mounting = container.clone();
    mounting["volumeMounts"] = vec![container["volumeMounts"][0].clone(); 65].into();
    let environment = json!({ "A": "x".repeat(100_000) });
    for (fields, problem) in [
        (json!({ "containers": vec![&container; 66] }), "at most 65 entries"),
        (json!({ "containers": [mounting] }), "each with 64 mounts"),
        (json!({ "containers": vec![&container; 20], "environment": environment }), "in each container"),
    ] {
        check("POST /v2/pods", pod(), fields, problem);
    }
}
