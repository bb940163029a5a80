//! Teams, tickets and assigned attributes at a real agent.

use super::*;

/// A cluster in which alice runs the task `p` for the team `ml`. Bob deploys there too, and carol views.
struct TeamCluster {
    _run: Meseta,
    cluster: PodCluster,
    task: Value,
    alice: String,
}

impl PodCluster {
    /// Runs a command that must succeed as an administrator, and returns its output.
    #[track_caller]
    fn administer(&self, line: &str) -> String {
        let (status, stdout, stderr) = self.start_as("", line).wait();
        assert!(status.success(), "{line}: {stderr:?}");
        stdout.concat()
    }

    fn start_as(&self, token: &str, line: &str) -> Meseta {
        let arguments: Vec<_> = line.split(' ').collect();
        Meseta::start_with(&arguments, &[("MESETA_TOKEN", token), ("MESOS_MASTER", &self.address)])
    }

    /// Creates a token, and waits until the agent has received it.
    fn token_of(&self, principal: &str, role: &str) -> String {
        let token = self.administer(&format!("auth token create --principal={principal} --role={role}"));
        eventually(200, || self.at_agent(&format!("Bearer {token}"), "/flags").0);
        token
    }

    fn at_agent(&self, login: &str, path: &str) -> (u16, String) {
        get(login, &self.api.replace("/api/v1", path))
    }
}

fn get(login: &str, url: &str) -> (u16, String) {
    let mut response = client().get(url).header("authorization", login).call().unwrap();
    (response.status().as_u16(), response.body_mut().read_to_string().unwrap())
}

impl TeamCluster {
    fn start() -> Self {
        let mut cluster =
            PodCluster::start(if nix::unistd::geteuid().is_root() { &[] } else { &["--no-switch_user"] });
        cluster.administer("auth user add alice --account=nobody");
        cluster.administer("team create ml --members=alice,bob,carol:view");
        cluster.token = cluster.token_of("alice", "framework");
        let mut run = cluster.meseta(&[
            "run",
            "--team=ml",
            "--name=p",
            "--user=nobody",
            "--command=echo up; exec sleep 600",
        ]);
        run.wait_for("up");
        let only_task = || cluster.page("/meseta/v1/tasks")["tasks"][0].take();
        eventually(json!("TASK_RUNNING"), || only_task()["state"].take());
        Self { _run: run, task: only_task(), alice: cluster.token.clone(), cluster }
    }

    fn field(&self, name: &str) -> &str {
        self.task[name].as_str().unwrap()
    }

    /// Returns the header with which alice logs in by a ticket.
    fn ticket(&self, scope: Value) -> String {
        let request = client().post(format!("http://{}/meseta/v1/agents/ticket", self.cluster.address));
        let request = request
            .header("authorization", format!("Bearer {}", self.alice))
            .content_type("application/json");
        let body = json!({ "agent_id": self.cluster.agent_id, "scope": scope }).to_string();
        let issued = request.send(body).unwrap().body_mut().read_to_string().unwrap();
        format!(
            "Ticket {}",
            serde_json::from_str::<Value>(&issued).unwrap()["ticket"].as_str().expect(&issued)
        )
    }
}

#[test]
fn team_sees_a_task_but_only_its_account_enters_it() {
    let team = TeamCluster::start();
    let cluster = &team.cluster;
    for (principal, role, sees, enters) in [
        ("alice", "framework", true, true),
        ("bob", "framework", true, false),
        ("carol", "viewer", true, false),
        ("olga", "operator", true, false),
        ("eve", "framework", false, false),
    ] {
        let token = cluster.token_of(principal, role);
        for page in ["/state", "/containers", "/monitor/statistics", "/files/debug"] {
            let (status, body) = cluster.at_agent(&format!("Bearer {token}"), page);
            let shown = ["id", "framework_id"].map(|name| body.contains(team.field(name)));
            assert_eq!((status, shown), (200, [sees; 2]), "{page} for {principal}: {body}");
        }
        for via in ["agent", "master"] {
            let line = format!("exec --via={via} {} true", team.field("id"));
            let (status, _, stderr) = cluster.start_as(&token, &line).wait();
            assert_eq!(status.success(), enters, "{principal} via {via}: {stderr:?}");
        }
    }
}

#[test]
fn commands_log_in_at_agents_only_with_tickets() {
    let team = TeamCluster::start();
    let cluster = &team.cluster;
    let admin = cluster.token_of("ada", "admin");
    for line in [format!("exec --via=agent {} true", team.field("id")), "host image prune".to_owned()] {
        let (status, _, stderr) = cluster.start_as(&admin, &line).wait();
        assert!(status.success(), "{line}: {stderr:?}");
    }
    let log = || fs::read_to_string(cluster.path("agent/audit.log")).unwrap();
    eventually(true, || log().contains("WAIT_CONTAINER"));
    let log = log();
    assert!(log.contains(r#""role":"ticket""#) && !log.contains(r#""role":"admin""#), "{log}");
}

#[test]
fn audit_log_names_the_files_of_archives_and_the_denied_ones() {
    let team = TeamCluster::start();
    let cluster = &team.cluster;
    let login = format!("Bearer {}", team.alice);
    let at_agent = cluster.api.replace("/api/v1", &format!("/files/archive?path={}", team.field("sandbox")));
    let task = format!("framework_id={}&task_id={}", team.field("framework_id"), team.field("id"));
    let at_master = format!("http://{}/meseta/v1/sandbox/archive?{task}", cluster.address);
    for (daemon, url) in [("agent", at_agent), ("master", at_master)] {
        // The requests differ only beyond the names that fit into a line, and the denied file is not in the first part.
        for last in ["stdout", "../denied"] {
            let paths = Vec::from_iter((0..300).map(|number| format!("f{number}")).chain([last.to_owned()]));
            let request = client().post(&url).header("authorization", &login);
            request.send(json!({ "paths": paths }).to_string()).unwrap().body_mut().read_to_vec().unwrap();
        }
        let count = |name: &str, status: &str| {
            let log = fs::read_to_string(cluster.path(&format!("{daemon}/audit.log"))).unwrap();
            log.lines().filter(|line| line.contains(name) && line.contains(status)).count()
        };
        eventually((2, 1), || (count(r#""f0""#, r#""status":200"#), count("../denied", r#""status":403"#)));
    }
}

#[test]
fn session_ends_when_its_user_leaves_the_team() {
    let TeamCluster { _run, cluster, task, .. } = &mut TeamCluster::start();
    let id = child(&task["container_id"], "shell");
    let mut session = cluster.session(&id, "echo ready; exec sleep 600", false);
    session.expect("ready");
    cluster.administer("team remove ml --members=alice");
    assert_eq!(session.record(), None);
}

#[test]
fn ticket_serves_one_purpose_at_one_agent_until_its_token_is_revoked() {
    let team = TeamCluster::start();
    let cluster = &team.cluster;
    let stdout = format!("/files/download?path={}/stdout", team.field("sandbox"));
    let ticket = team.ticket(json!({ "sandbox": team.field("sandbox") }));
    assert_eq!(cluster.at_agent(&ticket, &stdout), (200, "up\n".to_owned()));
    let archive_status = |ticket: &str| {
        let url = cluster.api.replace("/api/v1", &format!("/files/archive?path={}", team.field("sandbox")));
        client().post(url).header("authorization", ticket).send(r#"{"paths":["stdout"]}"#).unwrap().status()
    };
    assert_eq!(archive_status(&ticket), 200);
    assert_eq!(cluster.at_agent(&ticket, "/state").0, 403);
    assert_eq!(get(&ticket, &format!("http://{}/state", cluster.address)).0, 401);
    let attach = call("ATTACH_CONTAINER_OUTPUT", json!({ "container_id": team.task["container_id"] }));
    for scope in [
        json!({ "sandbox": "/" }),
        json!({ "sandbox": "/frameworks/F/executors/other/runs/latest" }),
        json!({ "container": "other" }),
        json!("images"),
    ] {
        let other = team.ticket(scope.clone());
        assert_eq!(cluster.at_agent(&other, &stdout).0, 403, "{scope}");
        assert_eq!(archive_status(&other), 403, "{scope}");
        let request =
            client().post(&cluster.api).header("authorization", other).content_type("application/json");
        assert_eq!(request.send(&attach).unwrap().status(), 403, "{scope}");
    }
    cluster.administer(&format!("auth token revoke {}", team.alice));
    // Not a download, which the revocation would interrupt.
    eventually(401, || cluster.at_agent(&ticket, "/state").0);
    assert_eq!(cluster.at_agent(&ticket, &stdout).0, 401);
}

#[test]
#[ignore = "system test: needs a file system with extended attributes"]
fn sandbox_has_its_owner_after_the_agent_has_forgotten_the_task() {
    let mut team = TeamCluster::start();
    team.cluster.administer(&format!("task kill {}", team.field("id")));
    eventually(Vec::new(), || team.cluster.processes());
    let agent = team.cluster.agent.take().unwrap();
    agent.signal(Signal::SIGTERM);
    agent.wait();
    team.cluster.start_agent();
    let query = ["framework_id", "agent_id"].map(|name| format!("&{name}={}", team.field(name))).concat();
    let url = format!(
        "http://{}/meseta/v1/sandbox/download?path=stdout&task_id={}{query}",
        team.cluster.address,
        team.field("id")
    );
    for (principal, status) in [("carol", 200), ("eve", 403)] {
        let login = format!("Bearer {}", team.cluster.token_of(principal, "viewer"));
        assert_eq!(get(&login, &url).0, status, "{principal}");
    }
}

#[test]
fn attributes_come_from_the_join_token_and_from_administrators() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = PodCluster::start(&[]);
    let token = cluster.administer("auth token create --role=agent --attributes=zone:finance");
    let flags = [&format!("--join_token={token}"), "--attributes=rack:r1", "--hostname=vault"];
    let _agent = start_agent_with(directory.path(), &cluster.address, &flags, &[]);
    let attributes = || cluster.page("/slaves")["slaves"][1]["attributes"].take();
    eventually(json!({ "rack": "r1", "zone": "finance" }), attributes);
    cluster.administer("host assign vault --attributes=tier:gold");
    eventually(json!({ "rack": "r1", "tier": "gold" }), attributes);
}
