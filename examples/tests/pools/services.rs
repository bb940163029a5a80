//! An actor service whose tasks are real processes, in a cluster with TLS and teams.

use protocol::actor_store::{ActorStoreOperation, IN_MASTERS, LOCATION_KEY};
use protocol::store::Transaction;

use super::*;

const BANK: &str = env!("CARGO_BIN_EXE_bank");
const LATER_BANK: &str = env!("CARGO_BIN_EXE_service_probe");

/// Stops a service when it is dropped. Its tasks would outlive the agents.
struct ServiceGuard {
    name: &'static str,
    master: String,
}

impl Drop for ServiceGuard {
    fn drop(&mut self) {
        let output =
            Command::new(meseta()).args(["stop", self.name, "--wait", "--master", &self.master]).output();
        assert!(
            output.as_ref().is_ok_and(|output| output.status.success()) || std::thread::panicking(),
            "{output:?}"
        );
    }
}

impl RealCluster {
    fn stop_at_end(&self, name: &'static str) -> ServiceGuard {
        ServiceGuard { name, master: self.address.clone() }
    }

    fn run_as_administrator(&self, program: impl AsRef<Path>, arguments: &[&str]) -> RunningProgram {
        self.own_as(None, program.as_ref().to_str().unwrap(), arguments)
    }

    /// Repeats a command until its output has a text, and returns that output.
    fn await_output(&self, program: impl AsRef<Path>, arguments: &[&str], text: &str) -> String {
        let script = r#"until output=$("$@" 2>&1); echo "$output" | grep -qF "$0"; do sleep 0.5; done; echo "$output""#;
        let words = [&["-c", script, text, program.as_ref().to_str().unwrap()], arguments].concat();
        self.own_as(None, "sh", &words).exits_with(0)
    }
}

#[test]
#[ignore = "system test: needs root"]
fn state_belongs_to_its_team_and_stays_until_it_is_deleted() {
    let cluster = RealCluster::start();
    let _service = cluster.stop_at_end("bank@alice");
    RunningProgram::start("chmod", &["755", cluster.directory.path().to_str().unwrap()]).exits_with(0);
    let alice = cluster.command(&["auth", "user", "add", "alice", "--account=nobody"]);
    let bob = cluster.command(&["auth", "user", "add", "bob"]);
    let bank = |arguments: &[&str]| cluster.own_as(Some(&alice), BANK, arguments).exits_with(0);
    let meseta_as =
        |token: &str, arguments: &[&str]| cluster.own_as(Some(token), meseta().to_str().unwrap(), arguments);
    bank(&[]);
    assert_contains(&bank(&["ada", "deposits", "100"]), &["ada has 100"]);
    let status = || meseta_as(&alice, &["status", "bank"]).exits_with(0);
    let shown = std::iter::repeat_with(status)
        .take(300)
        .find(|shown| shown.contains("Account"))
        .unwrap_or_else(status);
    assert_contains(&shown, &["SHARDS", "store: the masters; the team's services use ", "ada "]);

    let foreign = ["MESETA_TEAM=alice", BANK, "ada", "balance"];
    assert!(!cluster.own_as(Some(&bob), "env", &foreign).exits_with(1).contains("100"));
    assert_contains(
        &meseta_as(&alice, &["job", "delete-state", "bank", "--yes"]).exits_with(1),
        &["is running"],
    );
    meseta_as(&alice, &["job", "rm", "bank", "--wait"]).exits_with(0);
    assert_contains(
        &meseta_as(&bob, &["job", "delete-state", "bank@alice", "--yes"]).exits_with(77),
        &["bob"],
    );
    let question = meseta_as(&alice, &["job", "delete-state", "bank"]).exits_with(64);
    assert_contains(&question, &["This deletes 1 actor of 'bank@alice' for good", "--yes"]);
    bank(&[]);
    assert_contains(&bank(&["ada", "balance"]), &["ada has 100"]);

    meseta_as(&alice, &["stop", "bank", "--wait"]).exits_with(0);
    meseta_as(&alice, &["job", "delete-state", "bank", "--yes"]).exits_with(0);
    bank(&[]);
    assert_contains(&bank(&["ada", "balance"]), &["ada has 0"]);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn operator_lists_exports_deletes_and_imports_stored_actors() {
    let cluster = RealCluster::start();
    let _service = cluster.stop_at_end("bank");
    let bank = |arguments: &[&str]| cluster.run_as_administrator(BANK, arguments).exits_with(0);
    let state =
        |arguments: &[&str]| cluster.run_as_administrator(meseta(), &[&["job", "state"], arguments].concat());
    bank(&[]);
    bank(&["ada", "deposits", "100"]);
    assert_contains(&state(&["list", "bank"]).exits_with(0), &["Account", "ada"]);
    assert_contains(&state(&["show", "bank", "Account", "ada"]).exits_with(0), &[r#"{"balance":100}"#]);
    let line = r#"{"type":"Account","key":"ada","state":{"balance":100}}"#;
    assert_contains(&state(&["export", "bank"]).exits_with(0), &[line]);
    assert_contains(&state(&["delete", "bank", "Account", "--all"]).exits_with(64), &["1 actor", "--yes"]);
    state(&["delete", "bank", "Account", "--all", "--yes"]).exits_with(0);
    assert_contains(&bank(&["ada", "balance"]), &["ada has 0"]);

    let file = cluster.directory.path().join("bank.jsonl");
    std::fs::write(&file, format!("{line}\n{{}}\n")).unwrap();
    let import = state(&["import", "bank", file.to_str().unwrap()]).exits_with(1);
    assert_contains(&import, &["line 2, after 1 actor", "missing field `type`"]);
    assert_contains(&bank(&["ada", "balance"]), &["ada has 100"]);
    state(&["messages", "bank"]).exits_with(0);
    assert_contains(&state(&["discard", "bank", "7"]).exits_with(66), &["no failing message"]);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn connection_waits_for_a_master_that_stalls_longer_than_a_task_would_wait() {
    let cluster = RealCluster::start();
    let master = cluster.daemons[0].child.id().to_string();
    let script = r#"kill -STOP "$0"; (sleep 12; kill -CONT "$0") & exec "$1" ada balance"#;
    let answer = cluster.run_as_administrator("sh", &["-c", script, &master, BANK]).exits_with(1);
    assert_contains(&answer, &["has no actor service 'bank'"]);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn rollback_to_a_version_that_cannot_read_the_state_fails_and_changes_nothing() {
    let cluster = RealCluster::start();
    let _service = cluster.stop_at_end("bank");
    cluster.run_as_administrator(BANK, &[]).exits_with(0);
    cluster.run_as_administrator(LATER_BANK, &[]).exits_with(0);
    let status = cluster.command(&["status", "bank"]);
    assert_contains(&status, &["(only for `meseta_actors::connect`)", "(HTTP: POST /actors/"]);
    cluster.run_as_administrator(BANK, &["ada", "deposits", "100"]).exits_with(0);
    let refused = cluster.run_as_administrator(meseta(), &["rollback", "bank"]).exits_with(1);
    assert_contains(
        &refused,
        &["returns to its last working version", "Account 'ada': unknown field `deposits`"],
    );
    // As after any update that the scheduler has undone, the command reports that failure.
    let settled = cluster.run_as_administrator(meseta(), &["wait", "bank"]).exits_with(1);
    assert_contains(&settled, &["2/2 ready", "version 3 failed"]);
    assert_contains(&cluster.run_as_administrator(BANK, &["ada", "balance"]).exits_with(0), &["ada has 100"]);
    // The running tasks belong to that version already.
    let unchecked = cluster.run_as_administrator(meseta(), &["rollback", "bank", "2"]).exits_with(0);
    assert_contains(&unchecked, &["has started no task, so the state was not checked"]);
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn post_that_ends_its_process_is_named_and_the_service_continues() {
    let cluster = RealCluster::start();
    let _service = cluster.stop_at_end("bank");
    cluster.run_as_administrator(LATER_BANK, &[]).exits_with(0);
    cluster.run_as_administrator(LATER_BANK, &["bob"]).exits_with(0);
    cluster.await_output(
        meseta(),
        &["status", "bank"],
        "'Abort' in Account 'bob' seems to end the whole process",
    );
    cluster.await_output(BANK, &["bob", "balance"], "bob has 7");
}

#[test]
#[ignore = "system test: takes too long for every run"]
fn restore_from_a_backup_brings_back_the_state_of_that_time() {
    let mut cluster = RealCluster::start();
    let _service = cluster.stop_at_end("bank");
    let directory = cluster.directory.path().display().to_string();
    let key = format!("{directory}/key");
    let backup = format!("{directory}/backup");
    cluster.run_as_administrator(BANK, &[]).exits_with(0);
    cluster.run_as_administrator(BANK, &["ada", "deposits", "100"]).exits_with(0);
    cluster.run_as_administrator(meseta(), &["cluster", "backup", "key", &key]).exits_with(0);
    cluster.run_as_administrator(meseta(), &["cluster", "backup", "--file", &backup]).exits_with(0);
    cluster.run_as_administrator(BANK, &["ada", "deposits", "11"]).exits_with(0);

    drop(cluster.daemons.remove(0));
    let work_dir = format!("--work_dir={directory}/restored");
    let recover = ["cluster", "master", "recover", &work_dir, "--from", &backup, "--key", &key];
    RunningProgram::start(meseta(), &recover).exits_with(0);
    let port = format!("--port={}", cluster.address.rsplit(':').next().unwrap());
    cluster
        .daemons
        .insert(0, RunningProgram::start(meseta(), &["master", &work_dir, "--ip=127.0.0.1", &port]));
    cluster.await_output(meseta(), &["cluster", "recovery", "confirm"], "2 of 2 known agents");
    // The tasks have outlived the master, and one of them has the newer balance in its memory.
    assert_contains(&cluster.await_output(BANK, &["ada", "deposits", "1"], "ada has"), &["ada has 101"]);
}

#[test]
fn team_is_not_deleted_while_it_has_the_state_of_a_service() {
    let cluster = RealCluster::start();
    let run = |arguments: &[&str]| cluster.run_as_administrator(meseta(), arguments);
    run(&["team", "create", "shop"]).exits_with(0);
    let client = client::Client::new(client::Cluster { masters: vec![cluster.address.clone()], token: None });
    let state = Transaction::default().put(LOCATION_KEY, IN_MASTERS).put("a/Account/ada", "");
    client.control_actor_store(&"bank@shop".into(), ActorStoreOperation::Write(state)).unwrap();
    assert_contains(&run(&["team", "delete", "shop"]).exits_with(1), &["meseta job delete-state bank@shop"]);
    run(&["job", "delete-state", "bank@shop", "--yes"]).exits_with(0);
    run(&["team", "delete", "shop"]).exits_with(0);
}
