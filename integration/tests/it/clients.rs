//! Unmodified third-party clients for Mesos, with a master and an agent as processes: pymesos from PyPI and
//! mesos-framework from npm.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;

use crate::daemons::{MasterAndAgent, target_directory};

/// Time after which a script gives up, in seconds.
const SCRIPT_TIMEOUT_SECS: &str = "60";
/// Unpacks the pure Python part of http-parser. Newer versions of Python cannot build its C extension.
const UNPACK: &str = "
import glob, sys, sysconfig, tarfile
with tarfile.open(glob.glob(sys.argv[1] + '/http[-_]parser-*.tar.gz')[0]) as package:
    for member in package.getmembers():
        inner = member.name.split('/', 1)[-1]
        if inner.startswith('http_parser/') and inner.endswith('.py'):
            member.name = inner
            package.extract(member, sysconfig.get_path('purelib'))
";

#[test]
fn pymesos_runs_tasks() {
    run("pymesos_tasks.py", &["8", SCRIPT_TIMEOUT_SECS]);
}

#[test]
fn pymesos_reconciles_and_kills_a_task() {
    run("pymesos_kill.py", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
fn pymesos_receives_a_failed_health_check() {
    run("pymesos_health.py", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
fn pymesos_runs_a_custom_executor() {
    run("pymesos_executor.py", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
fn mesos_framework_runs_tasks() {
    run_with(node_client(), "mesos_framework.js", &[SCRIPT_TIMEOUT_SECS]);
}

#[test]
fn clients_of_marathon_and_chronos_manage_jobs() {
    run_with(marathon_clients().as_deref().map_err(Clone::clone), "marathon_apps.py", &[]);
}

/// Returns a Python interpreter with the packages marathon and chronos-python.
fn marathon_clients() -> Result<PathBuf, String> {
    let folder = target_directory().join("clients/marathon-0.13.0").display().to_string();
    let python = format!("{folder}/bin/python3");
    if run_command(&python, &["-c", "import marathon, chronos"]).is_err() {
        run_command("python3", &["-m", "venv", &folder])?;
        run_command(
            &python,
            &["-m", "pip", "--quiet", "install", "marathon==0.13.0", "chronos-python==1.2.1"],
        )?;
    }
    Ok(python.into())
}

fn run(script: &str, arguments: &[&str]) {
    run_with(python_client(), script, arguments);
}

/// Runs a script with an interpreter that has the client. Prints the reason if there is none.
fn run_with(interpreter: Result<&Path, String>, script: &str, arguments: &[&str]) {
    let interpreter = match interpreter {
        Ok(interpreter) => interpreter,
        Err(reason) => {
            println!("SKIPPED: {script}: {reason}");
            return;
        }
    };
    let directory = tempfile::tempdir().unwrap();
    let daemons = MasterAndAgent::start(directory.path());
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(script);
    let mut command = Command::new(interpreter);
    command.current_dir(directory.path()).env("NODE_PATH", node_modules());
    let output = command.arg(script).arg(daemons.address.to_string()).args(arguments).output().unwrap();
    assert!(
        output.status.success(),
        "{}\n{}",
        text(&output),
        executor_output(&directory.path().join("agent"))
    );
}

/// Returns a Python interpreter that has the client, or the reason why there is none.
fn python_client() -> Result<&'static Path, String> {
    static CLIENT: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    CLIENT.get_or_init(install).as_deref().map_err(Clone::clone)
}

fn install() -> Result<PathBuf, String> {
    let folder = target_directory().join("clients/pymesos-0.3.15");
    let (python, done) = (folder.join("bin/python3"), folder.join("complete"));
    if done.exists() {
        return Ok(python);
    }
    if folder.exists() {
        std::fs::remove_dir_all(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
    }
    let folder = folder.display().to_string();
    let sources = format!("{folder}/sources");
    run_command("python3", &["-m", "venv", &folder])?;
    let program = python.display().to_string();
    let pip = |arguments: &[&str]| run_command(&program, &[&["-m", "pip", "--quiet"], arguments].concat());
    pip(&["install", "six", "addict", "kazoo"])?;
    pip(&["install", "--no-deps", "pymesos==0.3.15"])?;
    pip(&["download", "--no-deps", "--no-binary", ":all:", "http-parser==0.9.0", "--dest", &sources])?;
    run_command(&program, &["-c", UNPACK, &sources])?;
    run_command(&program, &["-c", "import pymesos"])?;
    std::fs::write(&done, "").map_err(|error| error.to_string())?;
    Ok(python)
}

/// Returns the Node.js interpreter after installing the client in [`node_modules`].
fn node_client() -> Result<&'static Path, String> {
    static CLIENT: OnceLock<Result<(), String>> = OnceLock::new();
    let installed = CLIENT.get_or_init(|| {
        let folder = target_directory().join("clients/mesos-framework-0.5.3");
        if folder.join("complete").exists() {
            return Ok(());
        }
        std::fs::create_dir_all(&folder).map_err(|error| error.to_string())?;
        let prefix = folder.display().to_string();
        run_command(
            "npm",
            &["install", "--prefix", &prefix, "--no-save", "--ignore-scripts", "mesos-framework@0.5.3"],
        )?;
        std::fs::write(folder.join("complete"), "").map_err(|error| error.to_string())
    });
    installed.clone().map(|()| Path::new("node"))
}

fn node_modules() -> PathBuf {
    target_directory().join("clients/mesos-framework-0.5.3/node_modules")
}

fn run_command(program: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.map_err(|error| format!("cannot run {program}: {error}"))?;
    let last = || text(&output).lines().last().unwrap_or_default().to_owned();
    output
        .status
        .success()
        .then_some(())
        .ok_or_else(|| format!("{program} {}: {}", arguments.join(" "), last()))
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[output.stdout.as_slice(), &output.stderr].concat()).into_owned()
}

/// Returns everything that executors have written to stdout and stderr.
fn executor_output(folder: &Path) -> String {
    let mut output = String::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            let path = entry.path();
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(path);
            } else if path.ends_with("stdout") || path.ends_with("stderr") {
                output +=
                    &format!("{}:\n{}\n", path.display(), std::fs::read_to_string(&path).unwrap_or_default());
            }
        }
    }
    output
}
