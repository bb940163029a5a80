//! The runbooks of docs/operations/recovery.md, with real processes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::masters::Masters;
use crate::support::{Meseta, get, wait_until};

/// Three masters, and an agent with the service `db`.
struct ServingCluster {
    agent: TidyAgent,
    masters: Masters,
    user: JobsUser,
    /// ID of the service's task.
    task: Value,
    directory: tempfile::TempDir,
}

/// Runs a command that needs no cluster.
#[track_caller]
pub(super) fn offline(words: &[&str], status: i32, part: &str) -> String {
    JobsUser(Vec::new()).expect(words, status, part)
}

impl ServingCluster {
    fn start(command: &str, account: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        let masters = Masters::start();
        let all = [1, 2, 3].map(|id| masters.address(id)).join(",");
        let agent = TidyAgent::start(directory.path(), &all, UNUSED_PORTS);
        let mut cluster = Self { agent, masters, user: JobsUser::of(&all), task: Value::Null, directory };
        let job = json!({
            "name": "db", "type": "service", "single": true, "command": command, "user": account,
            "resources": { "mem": 512 }, "volumes": [{ "path": "data", "size": 200 }],
        });
        fs::write(cluster.path("db.json"), job.to_string()).unwrap();
        cluster.user.expect(&["submit", &cluster.path("db.json")], 0, "");
        cluster.task = cluster.healthy_task();
        assert!(cluster.task.is_string());
        cluster
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    fn healthy_task(&self) -> Value {
        let job = self.user.until("db", |job| job["healthy"] == 1);
        assert_eq!(job["tasks"].as_array().unwrap().len(), 1, "{job:#}");
        job["tasks"][0]["id"].clone()
    }

    fn agent(&mut self) -> &mut Meseta {
        self.agent.0.as_mut().unwrap()
    }

    fn back_up(&self) {
        self.user.expect(&["cluster", "backup", "key", &self.path("key")], 0, "store it outside");
        self.user.expect(&["cluster", "backup", "--file", &self.path("backup")], 0, "wrote");
    }

    /// Kills all masters, and erases the disks of some.
    fn lose(&mut self, disks: &[usize]) {
        for id in 1..=3 {
            // This read waits until the master has all changes.
            get(&self.masters.address(id), "/masters/registry");
        }
        (1..=3).for_each(|id| self.masters.kill(id));
        for id in disks {
            fs::remove_dir_all(self.masters.directory(*id)).unwrap();
        }
    }

    fn recover_from_survivor(&mut self, id: usize) {
        offline(&["cluster", "master", "recover", &self.masters.work_dir(id)], 0, "May be lost");
        self.start_and_confirm(id);
    }

    fn recover_from_backup(&mut self, id: usize) {
        let flags = [
            &self.masters.work_dir(id),
            "--id",
            &id.to_string(),
            "--from",
            &self.path("backup"),
            "--key",
            &self.path("key"),
        ];
        offline(
            &[&["cluster", "master", "recover"], &flags[..]].concat(),
            0,
            "Lost: all changes of the last",
        );
        self.start_and_confirm(id);
    }

    fn start_and_confirm(&mut self, id: usize) {
        self.masters.restart(id);
        let address = self.masters.address(id);
        let user = JobsUser::of(&address);
        user.expect(&["cluster", "recovery", "status"], 0, "is on hold");
        user.expect(&["cluster", "recovery", "confirm"], 0, "1 of 1 known agents");
    }

    /// Starts two masters at the same time, so that they could found a cluster of their own.
    fn grow(&mut self, others: [usize; 2]) {
        let peers = self.masters.peers();
        for id in others {
            self.masters.launch(id, &[&peers]);
        }
        self.masters.status(|status| (1..=3).all(|id| Masters::is_voter(status, id)));
        assert_eq!(self.healthy_task(), self.task);
    }
}

#[test]
fn survivor_of_two_lost_masters_becomes_a_whole_cluster_again() {
    let mut cluster = ServingCluster::start("sleep 600", "");
    let work_dir = cluster.masters.work_dir(2);
    offline(&["cluster", "master", "recover", &work_dir], 1, "is in use by another master");
    cluster.masters.kill(2);
    cluster.masters.leader();
    offline(&["cluster", "master", "recover", &work_dir], 1, "still leads");
    cluster.masters.restart(2);

    cluster.lose(&[1, 3]);
    offline(&["cluster", "master", "recover", &work_dir, "--dry_run"], 0, "Jobs:      1 (");
    cluster.masters.launch(2, &[]);
    cluster.masters.process(2).wait_for("meseta cluster master recover");
    cluster.user.expect(&["status", "--master_timeout=1ms"], 69, "meseta cluster master recover");
    cluster.masters.kill(2);
    cluster.recover_from_survivor(2);
    cluster.grow([1, 3]);
    cluster.user.expect(&["submit", "--wait", "--", "true"], 0, "");
    cluster.masters.kill(2);
    assert_eq!(cluster.healthy_task(), cluster.task);
}

#[test]
fn older_backup_restores_jobs_teams_secrets_tokens_and_history() {
    let mut cluster = ServingCluster::start("sleep 600", "");
    let user = &cluster.user;
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", r#"echo sesame | "$0" "$@""#, env!("CARGO_BIN_EXE_meseta")]);
    assert!(Meseta::start_as(shell, &["secret", "set", "password", &user.0[0]], &[]).wait().0.success());
    user.expect(&["team", "create", "early"], 0, "");
    let token = user.expect(&["auth", "token", "create", "--principal=ada", "--role=admin"], 0, "");
    user.expect(&["submit", "--name=archived", "--wait", "--", "true"], 0, "");
    wait_until("the record must leave the store", || {
        get(&cluster.masters.address(cluster.masters.leader()), "/store/keys?prefix=accounting/outbox")
            .contains(r#""keys":[]"#)
    });
    cluster.back_up();
    user.expect(&["team", "create", "late"], 0, "");
    user.expect(&["cluster", "master", "transfer"], 0, "");

    cluster.lose(&[1, 2, 3]);
    cluster.recover_from_backup(3);
    cluster.grow([1, 2]);
    let user = &cluster.user;
    let login = [("MESETA_TOKEN", token.lines().next().unwrap())];
    let (_, teams, errors) = Meseta::start_with(&["team", "list", "-o", "name", &user.0[0]], &login).wait();
    assert!(teams.contains(&"early".into()) && !teams.contains(&"late".into()), "{teams:?} {errors:?}");
    assert!(!user.expect(&["team", "usage", "--tasks"], 0, "archived").contains("lost"));
    user.expect(&["run", "--secret_env=P=password", "--", "printenv", "P"], 0, "sesame");
}

#[test]
fn empty_masters_wait_for_a_slow_recovered_master() {
    let mut cluster = ServingCluster::start("sleep 600", "");
    cluster.lose(&[1]);
    // Master 1 needs the authority, and master 2 only the registry.
    fs::remove_dir_all(cluster.masters.directory(2).join("replica")).unwrap();
    cluster.recover_from_survivor(3);

    cluster.masters.process(3).signal(Signal::SIGSTOP);
    let peers = cluster.masters.peers();
    for (id, attempts) in [(1, 1), (2, 3)] {
        cluster.masters.launch(id, &[&peers]);
        for _ in 0..attempts {
            cluster.masters.process(id).wait_for("waiting for a master that runs but does not respond");
        }
    }
    cluster.masters.process(2).signal(Signal::SIGTERM);
    assert!(cluster.masters.take(2).wait().0.success());
    cluster.masters.launch(2, &[&peers]);
    cluster.masters.process(3).signal(Signal::SIGCONT);
    cluster.masters.status(|status| (1..=3).all(|id| Masters::is_voter(status, id)));
    assert_eq!(cluster.healthy_task(), cluster.task);
}

#[test]
fn old_majority_gets_no_agents_and_stops_for_good() {
    let mut cluster = ServingCluster::start("sleep 600", "");
    cluster.lose(&[]);
    cluster.recover_from_survivor(1);
    wait_until("the agent must store the recovery", || {
        Path::new(&cluster.path("agent/lineage.json")).exists()
    });

    // Without the recovered master, only the agent knows that the others are outdated, also after its restart.
    cluster.masters.kill(1);
    cluster.agent.0 = None;
    for id in [2, 3] {
        cluster.masters.launch(id, &[]);
    }
    let old_leader = cluster.masters.address(cluster.masters.leader());
    let work_dir = format!("--work_dir={}", cluster.path("agent"));
    let resources = format!("--resources=cpus:8;mem:8192;disk:1024;ports:[{UNUSED_PORTS}]");
    cluster.agent.0 = Some(Meseta::start(&[
        "agent",
        &work_dir,
        &cluster.user.0[0],
        &resources,
        "--ip=127.0.0.1",
        "--port=0",
    ]));
    cluster.agent().wait_for(&format!("replaced by a recovery from=masters@{old_leader}"));
    assert!(!get(&old_leader, "/tasks").contains("TASK_RUNNING"));

    cluster.masters.restart(1);
    let peer = format!("--from-peer={}", cluster.masters.address(1));
    for id in [2, 3] {
        let (status, _, log) = cluster.masters.take(id).wait();
        assert!(!status.success() && log.concat().contains("recovered without this master"), "{log:?}");
        let work_dir = cluster.masters.work_dir(id);
        offline(&["master", &work_dir, "--port=0"], 1, &format!("meseta cluster master repair {work_dir}"));
        offline(&["cluster", "master", "recover", &work_dir], 1, "already recovered");
        offline(&["cluster", "master", "repair", &work_dir, &peer], 0, "Start the master now");
    }
    cluster.agent().wait_for("reregistered agent_id=");
    cluster.grow([2, 3]);
}

#[test]
#[ignore = "nightly test: needs PostgreSQL"]
fn postgresql_retains_its_process_and_data_through_both_recoveries() {
    let programs = fs::read_dir("/usr/lib/postgresql").unwrap().next().unwrap().unwrap().path().join("bin");
    // The service has a network of its own, which a socket in the file system crosses.
    let sockets = tempfile::tempdir().unwrap();
    fs::set_permissions(&sockets, fs::Permissions::from_mode(0o777)).unwrap();
    let socket = sockets.path().display().to_string();
    let command = format!(
        "PATH={}; initdb -N -D data/db; exec postgres -D data/db -h '' -k {socket}",
        programs.display()
    );
    let query = |sql: &str| {
        let mut psql = std::process::Command::new(programs.join("psql"));
        let output =
            psql.args(["-XAt", "-h", &socket, "-U", "nobody", "-d", "postgres", "-c", sql]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    let mut cluster = ServingCluster::start(&command, "nobody");
    wait_until("PostgreSQL must start", || !query("CREATE TABLE orders AS SELECT 40 AS amount").is_empty());
    cluster.back_up();
    query("INSERT INTO orders VALUES (2)");
    let state = || query("SELECT sum(amount), pg_postmaster_start_time() FROM orders");
    let before = state();
    assert!(before.starts_with("42|"), "{before}");

    cluster.lose(&[2, 3]);
    cluster.recover_from_survivor(1);
    cluster.grow([2, 3]);
    assert_eq!(state(), before);
    // This backup is older than the first recovery.
    cluster.lose(&[1, 2, 3]);
    cluster.recover_from_backup(2);
    cluster.grow([1, 3]);
    cluster.user.expect(&["submit", "--wait", "--", "true"], 0, "");
    assert_eq!(state(), before);
}
