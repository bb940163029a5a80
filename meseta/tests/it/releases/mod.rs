//! The work directories and backups that earlier releases have written still open, and show what they showed then.

mod cluster;
mod recording;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tempfile::TempDir;

use self::cluster::{ClusterReport, Installation, ReleaseCluster, tar};
use crate::support::{Meseta, apply_settings, wait_until};

/// The archive with the work directories, a backup, its key, and the token of a user.
const DATA: &str = "data.tar.gz";
/// The file with the [`ClusterReport`] of the program that has written the data.
const REPORT: &str = "report.json";
/// The value of each secret.
const SECRET: &str = "recorded-secret";

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases")
}

/// A copy of the data of a release.
struct RecordedRelease {
    report: ClusterReport,
    directory: TempDir,
}

impl RecordedRelease {
    fn unpack(folder: &Path) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let archive = folder.join(DATA);
        // With their old times, the sandboxes would expire.
        let extract = ["--extract", "--touch", "--no-same-owner", "--same-permissions", "--file"];
        tar(directory.path(), &[&extract[..], &[archive.to_str().unwrap()]].concat());
        Self { report: serde_json::from_slice(&fs::read(folder.join(REPORT)).unwrap()).unwrap(), directory }
    }

    fn all() -> impl Iterator<Item = Self> {
        fs::read_dir(releases()).unwrap().map(|folder| Self::unpack(&folder.unwrap().path()))
    }

    fn installation(&self) -> Installation<'_> {
        Installation { program: Path::new(env!("CARGO_BIN_EXE_meseta")), directory: self.directory.path() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Returns the names of the backups that precede an upgrade.
    fn upgrade_backups(&self) -> Vec<String> {
        let names =
            fs::read_dir(self.path("master/backups")).unwrap().map(|entry| entry.unwrap().file_name());
        names
            .map(|name| name.into_string().unwrap())
            .filter(|name| name.starts_with("before-upgrade"))
            .collect()
    }

    /// Compares a cluster with the report, and uses the values that no report shows.
    fn compare(&self, cluster: ReleaseCluster<'_>) {
        let report = cluster.report();
        for (name, expected) in &self.report {
            assert_contains(report.get(name).unwrap_or(&Value::Null), expected, name);
        }
        let master = format!("--master={}", cluster.address);
        let login = [("MESETA_TOKEN", &*self.read("token"))];
        let (_, secrets, errors) = Meseta::start_with(&["secret", "list", &master], &login).wait();
        assert!(
            secrets.concat().contains("key") && !secrets.concat().contains("password"),
            "{secrets:?} {errors:?}"
        );
        let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap().name;
        assert_eq!(
            cluster
                .run(&format!("run --user={user} --secret_env=VALUE=password --command=env"))
                .matches(SECRET)
                .count(),
            1
        );
        cluster.stop();
    }

    /// Restores a backup in place of the master's work directory, and compares the cluster.
    fn restore(&self, backup: &str, key: &str) {
        fs::rename(self.path("master"), self.path("lost")).unwrap();
        self.installation()
            .run(&format!("cluster master recover --work_dir=master --from={backup} --key={key}"));
        let cluster = ReleaseCluster::start(self.installation(), 0, 0);
        cluster.run("cluster recovery confirm");
        self.compare(cluster);
    }
}

/// Asserts that a value has all parts of an earlier one. A later release may add fields.
fn assert_contains(actual: &Value, expected: &Value, place: &str) {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            // The agent has another port now.
            for (name, expected) in expected.iter().filter(|(name, _)| *name != "agent_address") {
                let actual = actual.get(name).unwrap_or_else(|| panic!("{place} lacks {name}"));
                assert_contains(actual, expected, &format!("{place}.{name}"));
            }
        }
        (Value::Array(actual), Value::Array(expected)) if actual.len() == expected.len() => {
            for (index, (actual, expected)) in actual.iter().zip(expected).enumerate() {
                assert_contains(actual, expected, &format!("{place}[{index}]"));
            }
        }
        _ => assert_eq!(actual, expected, "{place}"),
    }
}

fn assert_fails(process: Meseta, message: &str) {
    let exit = process.wait_for_exit();
    assert!(exit.code == Some(1) && exit.log.concat().contains(message), "{exit:#?}");
}

#[test]
fn work_directories_of_each_release_open() {
    for release in RecordedRelease::all() {
        release.compare(ReleaseCluster::start(release.installation(), 0, 0));
        let agent = fs::read_dir(release.path("agent/slaves")).unwrap().next().unwrap().unwrap().path();
        let framework = fs::read_dir(agent.join("frameworks")).unwrap().next().unwrap().unwrap().path();
        assert_eq!(fs::metadata(framework.join("executors")).unwrap().permissions().mode() & 0o777, 0o711);
        for mark in ["agent/agent.format", "agent/run/runtime.format"] {
            assert_eq!(release.read(mark), release.read("master/master.format"));
        }
    }
}

#[test]
fn backup_of_each_release_is_restored() {
    for release in RecordedRelease::all() {
        release.restore("cluster.backup", "backup.key");
    }
}

/// An obstacle ends the daemon before each write of the upgrade, as a crash would.
#[test]
fn interrupted_upgrade_continues_and_leaves_a_backup_of_the_old_data() {
    let release = RecordedRelease::unpack(&releases().join("0.2.0"));
    let installation = release.installation();
    fs::write(release.path("master/backups"), "").unwrap();
    assert_fails(installation.start_master(0), "cannot write the backup that must precede the upgrade");
    fs::remove_file(release.path("master/backups")).unwrap();
    fs::create_dir(release.path("master/backups")).unwrap();
    fs::write(release.path("master/backups/.partial-1"), "half a backup").unwrap();
    for kind in ["master", "agent"] {
        let obstacle = release.path(&format!("{kind}/{kind}.format.new"));
        fs::create_dir(&obstacle).unwrap();
        let daemon = if kind == "master" {
            installation.start_master(0)
        } else {
            installation.start_agent("127.0.0.1:1", 0)
        };
        assert_fails(daemon, "cannot write to");
        assert_eq!(release.read(&format!("{kind}/{kind}.format")), "5\n");
        fs::remove_dir(&obstacle).unwrap();
    }
    // One master is killed as soon as the format has changed, and the next one after it has converted the registry.
    let master = installation.start_master(0);
    wait_until("the format must change", || release.read("master/master.format") != "5\n");
    drop(master);
    let backups = release.upgrade_backups();
    assert_eq!(backups.len(), 1, "a failed upgrade must leave no backup");
    installation.start_master(0).wait_for("leads in term");

    let cluster = ReleaseCluster::start(installation, 0, 0);
    // Release 0.3.0 stores this fingerprint for the same run. Tasks carry it, so it must never change.
    let run = cluster.get("/store/keys/jobs/versions/report:1@000000000001");
    assert_eq!(run["Version"]["submitted_fingerprint"], 12_957_466_383_142_502_623_u64);
    let retention =
        "backup_count = 1\nbackup_days = 0\njobs_history = '36500days'\naccounting_history = '36500days'";
    apply_settings(&cluster.address, retention).unwrap();
    cluster.run("cluster backup --file=new.backup");
    release.compare(cluster);
    assert_eq!(release.upgrade_backups(), backups);
    for name in &backups {
        let summary = installation
            .run(&format!("cluster backup inspect master/backups/{name} --key=master/{name}.key --json"));
        assert_eq!(serde_json::from_str::<Value>(&summary).unwrap()["manifest"]["format"], 5);
    }
    release.restore(&format!("lost/backups/{}", backups[0]), &format!("lost/{}.key", backups[0]));
}
