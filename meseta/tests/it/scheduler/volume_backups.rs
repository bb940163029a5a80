//! Volumes that outlive their hosts, with real processes.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use super::backups::{LOGIN, start_object_storage};
use super::{JobsUser, TidyAgent, UNUSED_PORTS};
use crate::masters::Masters;
use crate::support::{Meseta, wait_until};

/// Two agents, and the service `db`, which appends a line to its volume at each start.
struct StoringCluster {
    _agents: Vec<TidyAgent>,
    user: JobsUser,
    directories: [tempfile::TempDir; 2],
}

impl StoringCluster {
    fn start(masters: &str) -> Self {
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let mut agents = Vec::new();
        for directory in &directories {
            fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).unwrap();
            agents.push(TidyAgent::start(directory.path(), masters, UNUSED_PORTS));
        }
        let cluster = Self { _agents: agents, user: JobsUser::of(masters), directories };
        cluster.submit(Value::Null);
        cluster.await_rows("start");
        cluster
    }

    fn submit(&self, backup: Value) {
        let job = json!({
            "name": "db", "type": "service", "command": "printf start >>data/rows; exec sleep 600",
            "user": if nix::unistd::geteuid().is_root() { "nobody" } else { "" },
            "volumes": [{ "path": "data", "size": 100, "backup": backup }],
        });
        let file = self.directories[0].path().join("db.json");
        fs::write(&file, job.to_string()).unwrap();
        self.user.expect(&["submit", &file.display().to_string()], 0, "");
    }

    fn await_rows(&self, rows: &str) {
        wait_until(rows, || self.user.run(&["exec", "db", "--", "cat", "data/rows"]) == (0, rows.to_owned()));
    }

    fn await_message(&self, part: &str) -> Value {
        self.user.until("db", |job| job["message"].as_str().unwrap().contains(part))
    }

    fn lose_host_and_restore(&self, job: &Value) {
        self.user.expect(
            &["host", "gone", job["tasks"][0]["agent_id"].as_str().unwrap()],
            0,
            "of 'db' is lost",
        );
        self.await_message("meseta volume restore");
        self.user.expect(&["volume", "restore", "db"], 64, "are lost");
        self.user.expect(&["volume", "restore", "db", "--yes"], 0, "the jobs continue");
    }
}

#[test]
fn volume_is_moved_and_then_restored_after_the_loss_of_its_host_and_of_the_leader() {
    let mut masters = Masters::start();
    let cluster = StoringCluster::start(&[1, 2, 3].map(|id| masters.address(id)).join(","));
    cluster.user.expect(&["volume", "restore", "db", "--yes"], 66, "has no backups");
    cluster.user.expect(&["volume", "move", "db"], 0, "the jobs continue");
    cluster.await_rows("startstart");
    cluster.submit(json!({ "every": "1h", "command": "printf flushed >>data/rows" }));
    let job = cluster.await_message("was backed up");
    masters.kill(masters.leader());
    cluster.lose_host_and_restore(&job);
    cluster.await_rows("startstartflushedstart");
}

#[test]
fn master_gets_the_backups_that_it_lacks_and_their_loss_is_shown() {
    let mut masters = Masters::start();
    let cluster = StoringCluster::start(&[1, 2, 3].map(|id| masters.address(id)).join(","));
    cluster.submit(json!({ "every": "1h" }));
    cluster.await_message("was backed up");
    let leader = masters.leader();
    let [source, target] =
        [leader, leader + 1].map(|id| masters.directory(id % 3 + 1).join("backups/volumes"));
    fs::remove_dir_all(&target).unwrap();
    // A new leader checks the copies at once.
    masters.kill(leader);
    let compare = || std::process::Command::new("diff").arg("-r").args([&source, &target]).output().unwrap();
    cluster.user.until("db", |_| compare().status.success());
    for folder in [source, target] {
        fs::remove_dir_all(folder).unwrap();
    }
    cluster.await_message("has no backup");
}

#[test]
fn local_cluster_backs_up_a_volume_and_restores_it() {
    let mut local = Meseta::start(&["local", "--port=0"]);
    let address = local.wait_for("Web interface: http://").replace('/', "");
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let cluster = StoringCluster { _agents: Vec::new(), user: JobsUser::of(&address), directories };
    cluster.submit(json!({ "every": "1h", "command": "printf flushed >>data/rows" }));
    cluster.await_message("was backed up");
    cluster.user.expect(&["exec", "db", "--", "rm", "data/rows"], 0, "");
    cluster.user.expect(&["volume", "restore", "db", "--yes"], 0, "the jobs continue");
    cluster.await_rows("startflushedstart");
    local.signal(nix::sys::signal::Signal::SIGTERM);
    local.wait();
}

#[test]
fn archive_of_a_command_is_a_backup_only_if_that_command_succeeds() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = crate::support::start_master_with(directory.path(), &[]);
    let cluster = StoringCluster::start(&address);
    let dump = "printf dump >rows; tar -c rows";
    cluster.submit(json!({ "every": "10s", "archive": format!("{dump}; echo no login >&2; false") }));
    cluster.await_message("no login");
    cluster.user.expect(&["volume", "restore", "db", "--list"], 66, "has no backups");
    cluster.submit(json!({ "every": "10s", "archive": dump }));
    cluster.await_message("was backed up");
    cluster.user.expect(&["volume", "restore", "db", "--yes"], 0, "the jobs continue");
    cluster.await_rows("dumpstart");
}

#[test]
#[ignore = "system test: needs root"]
fn default_backup_of_a_busy_volume_shows_one_moment() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = crate::support::start_master_with(directory.path(), &[]);
    let cluster = StoringCluster::start(&address);
    // The files grow in turn, so their lengths differ by at most one.
    let writer = "cd data; head -c 500000 /dev/urandom >ballast; \
                  while true; do for file in 1 2 3 4 5 6 7 8 9; do printf x >>$file; done; done";
    let _writer = cluster.user.start(&["exec", "db", "--", "sh", "-c", writer]);
    wait_until("the writer runs", || cluster.user.run(&["exec", "db", "--", "test", "-e", "data/9"]).0 == 0);
    cluster.submit(json!({ "every": "1h" }));
    cluster.await_message("was backed up");
    cluster.user.expect(&["volume", "restore", "db", "--yes"], 0, "the jobs continue");
    cluster.await_rows("startstart");
    let sizes = cluster.user.expect(&["exec", "db", "--", "sh", "-c", "stat -c %s data/[1-9]"], 0, "");
    let sizes: Vec<u64> = sizes.lines().map(|size| size.parse().unwrap()).collect();
    assert!(sizes.iter().rev().is_sorted() && sizes[0] - sizes[8] <= 1, "{sizes:?}");
}

#[test]
#[ignore = "nightly test: needs SeaweedFS"]
fn volume_is_restored_from_a_bucket() {
    let directory = tempfile::tempdir().unwrap();
    let (_server, url) = start_object_storage(directory.path());
    let work_dir = format!("--work_dir={}/master", directory.path().display());
    let arguments = ["master", &work_dir, "--ip=127.0.0.1", "--port=0", "--backup_url=s3://site/prod"];
    let mut master = Meseta::start_with(&arguments, &[LOGIN[0], LOGIN[1], ("AWS_ENDPOINT_URL", &url)]);
    let cluster = StoringCluster::start(&master.wait_for("listening on master@"));
    cluster.submit(json!({ "every": "1h", "command": "head -c 9000000 /dev/urandom >data/ballast" }));
    cluster.lose_host_and_restore(&cluster.await_message("was backed up"));
    cluster.await_rows("startstart");
    assert!(!directory.path().join("master/backups/volumes").exists());
}
