//! Masters and agents as processes of the program `meseta`, on free ports.

#[path = "../support/process.rs"]
mod process;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::SystemTime;

pub(crate) use self::process::{DaemonExit, Meseta};
use crate::http::TIMEOUT;

/// A dropped agent unregisters, because it would otherwise leave its executors running.
const AGENTS_UNREGISTER: bool = true;

pub(crate) struct MasterAndAgent {
    pub(crate) address: SocketAddr,
    _master: Meseta,
    _agent: Meseta,
}

impl MasterAndAgent {
    pub(crate) fn start(directory: &Path) -> Self {
        let folder = |name: &str| format!("--work_dir={}", directory.join(name).display());
        let mut master = Meseta::start(&["master", &folder("master"), "--ip=127.0.0.1", "--port=0"]);
        let address = master.address();
        let master_flag = format!("--master={address}");
        let resources = "--resources=cpus:4;mem:2048;disk:1024";
        let mut agent = Meseta::start(&[
            "agent",
            &folder("agent"),
            &master_flag,
            "--ip=127.0.0.1",
            "--port=0",
            resources,
        ]);
        agent.wait_for("registered agent_id=");
        Self { address, _master: master, _agent: agent }
    }
}

/// Returns the build directory. This test program is in its subdirectory `build/PACKAGE/HASH/out`.
fn target_directory() -> PathBuf {
    let own = std::env::current_exe().expect("the test program must have a path");
    own.ancestors().nth(5).expect("the test program must be below target/PROFILE").to_owned()
}

/// Returns the path of `meseta`. If the program is older than its sources, it is built first. This is
/// necessary if only the tests of this package run. `MESETA_IS_BUILT` is set by callers that have built the whole workspace.
pub(crate) fn meseta_program() -> &'static Path {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| {
        let path = target_directory().join("meseta");
        let built = std::fs::metadata(&path).and_then(|data| data.modified()).ok();
        let is_built = std::env::var_os("MESETA_IS_BUILT").is_some();
        if !is_built && built.is_none_or(|built| newest_source() > built) {
            let release = target_directory().ends_with("release");
            let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
            cargo.args(["build", "--package", "meseta"]).args(release.then_some("--release"));
            assert!(cargo.status().expect("cargo must run").success(), "cannot build meseta");
        }
        path
    })
}

fn newest_source() -> SystemTime {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let crates = [
        "protocol",
        "libactor",
        "master",
        "agent",
        "executor",
        "scheduler-driver",
        "jobs",
        "meseta",
        "support",
    ];
    let mut folders: Vec<PathBuf> = crates.iter().map(|name| root.join(name)).collect();
    let mut newest = SystemTime::UNIX_EPOCH;
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a crate must have sources").flatten() {
            let Ok(data) = entry.metadata() else { continue };
            if data.is_dir() {
                folders.extend(Some(entry.path()).filter(|path| !path.ends_with("tests")));
            } else if folder.iter().any(|part| part == "src")
                && let Ok(modified) = data.modified()
            {
                newest = newest.max(modified);
            }
        }
    }
    newest
}
