//! Fills a cluster, and saves its data and its report in the folder of its release.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use protocol::actor_store::ActorStoreOperation;
use protocol::store::Transaction;

use super::cluster::{ACTOR_SERVICE, Installation, ReleaseCluster, tar};
use super::{DATA, REPORT, SECRET, releases};
use crate::support::wait_until;

/// The records contain this path.
const DIRECTORY: &str = "/tmp/meseta-release";

/// Each job with the exit status of `meseta wait`, if it starts.
const JOBS: [(&str, Option<i32>, &str); 6] = [
    (
        "db",
        Some(0),
        "type='service';command='echo rows > data/file && exec sleep 600';secrets.PASSWORD='password';\
         volumes=[{path='data',size='1MB'}];health={command='test -s data/file',interval='1s'}",
    ),
    ("sweep@ml", Some(0), "type='batch';user='nobody';array='1-2';command='echo result'"),
    ("broken", Some(3), "type='batch';command='exit 3'"),
    ("later", None, "type='batch';command='true';queue.begin='2100-01-01T00:00:00Z'"),
    ("dependent", None, "type='batch';command='true';after=['later']"),
    (
        "report",
        None,
        "type='scheduled';command='true';workplace='shared';cwd='/';resources.cpus=2;\
         schedule.interval='R/2100-01-01T00:00:00Z/P1D'",
    ),
];

fn fill(installation: Installation<'_>, cluster: &ReleaseCluster<'_>) {
    let directory = installation.directory;
    cluster.run("team create ml --members=alice:manage,bob:view --accounts=nobody");
    let token = cluster.run("auth token create --role=framework --principal=alice --expires=never");
    fs::write(directory.join("token"), token).unwrap();
    fs::write(directory.join("secret"), SECRET).unwrap();
    for name in ["password", "key@ml"] {
        let mut set = Command::new(installation.program);
        set.args(["secret", "set", name, "--master", &cluster.address]);
        assert!(set.stdin(fs::File::open(directory.join("secret")).unwrap()).status().unwrap().success());
    }
    for (name, status, fields) in JOBS {
        fs::write(directory.join("job.toml"), format!("name='{name}';{fields}").replace(';', "\n")).unwrap();
        cluster.run(if fields.contains("workplace") {
            "submit job.toml --export=NONE"
        } else {
            "submit job.toml"
        });
        if status.is_some() {
            let (ended, ..) = installation.start(&format!("wait {name} --master={}", cluster.address)).wait();
            assert_eq!(ended.code(), status, "{name}");
        }
    }
    cluster.run("stop db --wait");
    cluster.run("job trigger report");
    cluster.run("wait report:1");
    ureq::put(format!("http://{}/store/keys/checkpoint", cluster.address)).send("17").unwrap();
    let state = Transaction::default().put("control/location", "masters").put("a/Counter/visits", "42");
    if let Err(error) =
        cluster.client().control_actor_store(&ACTOR_SERVICE.into(), ActorStoreOperation::Write(state))
    {
        assert!(error.to_string().contains("serve no actor services"), "{error}");
    }
    let accounted = || cluster.get("/meseta/v1/usage/tasks")["tasks"].as_array().unwrap().len();
    wait_until("the ended tasks must reach the accounting", || accounted() == 5);
}

#[test]
#[ignore = "helper: 'cargo xtask record-release' starts it as root, in namespaces of its own"]
fn record_the_data_of_a_release() {
    let program = std::env::var_os("MESETA_RECORDED_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_meseta").into());
    let directory = Path::new(DIRECTORY);
    let installation = Installation { program: &PathBuf::from(program), directory };
    // A recording that has failed leaves its directory behind.
    linux::if_present(fs::remove_dir_all(directory)).unwrap();
    fs::create_dir(directory).unwrap();
    fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).unwrap();
    let version = installation.run("--version");
    let target = releases().join(version.split_whitespace().nth(1).unwrap());
    assert!(
        !target.exists(),
        "{} exists, and the data of a published release must not change",
        target.display()
    );

    // The daemons remember these ports. No test listens on them.
    let cluster = ReleaseCluster::start(installation, 1, 2);
    fill(installation, &cluster);
    cluster.run("cluster backup key backup.key");
    cluster.run("cluster backup --file=cluster.backup");
    let report = cluster.report();
    cluster.stop();

    fs::create_dir_all(&target).unwrap();
    fs::write(target.join(REPORT), serde_json::to_string_pretty(&report).unwrap() + "\n").unwrap();
    let archive = format!("--file={}", target.join(DATA).display());
    // The logs describe this machine, and the reserve is a large empty file.
    let create = "--create --gzip --exclude=log --exclude=reserve* --exclude=backups master agent cluster.backup backup.key token";
    tar(directory, &Vec::from_iter([archive.as_str()].into_iter().chain(create.split(' '))));
    fs::remove_dir_all(directory).unwrap();
}
