//! `meseta secret`, and tasks with secrets, with a real master and agent.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::support::{LocalCluster, Meseta, get, start_agent, start_master_with, wait_until};

const FIRST: &str = "first-value-of-the-secret-4711";
const SECOND: &str = "second-value-of-the-secret-4712";
/// Prints a hash of the secret, so that the output does not contain it.
const PRINT_HASH: &str = "printf %s \"$PASSWORD\" | sha256sum";

/// Runs a program with a text as its standard input. Returns its exit code and its output.
fn pipe(mut command: Command, input: impl AsRef<[u8]>) -> (Option<i32>, String) {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_ref()).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

pub(crate) fn secret(address: &str, arguments: &[&str], input: impl AsRef<[u8]>) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_meseta"));
    command.arg("secret").args(arguments).arg(format!("--master={address}"));
    pipe(command, input)
}

fn hash(text: impl AsRef<[u8]>) -> String {
    pipe(Command::new("sha256sum"), text).1.trim().to_owned()
}

/// Starts a job with the secret `db` in its environment.
fn start(address: &str, command: &str, token: &str) -> Meseta {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap();
    start_with(address, command, &["--secret_env=PASSWORD=db", &format!("--user={}", user.name)], token)
}

fn start_with(address: &str, command: &str, flags: &[&str], token: &str) -> Meseta {
    let master = format!("--master={address}");
    let command = format!("--command={command}");
    let arguments = [&["run", &master, "--resources=cpus:0.1;mem:32", &command], flags].concat();
    Meseta::start_with(&arguments, &[("MESETA_TOKEN", token)])
}

/// Returns texts by which a secret can be found: itself, and in base64 without the end, which may differ.
fn traces(secret: &str) -> [String; 2] {
    let whole = &secret[..secret.len() / 3 * 3];
    let base64 = pipe(Command::new("base64"), whole).1.trim().to_owned();
    [secret.to_owned(), base64]
}

/// Returns the files below a directory that contain one of the texts.
pub(crate) fn files_with(directory: &Path, texts: &[&str]) -> String {
    let mut grep = Command::new("grep");
    grep.args(["--recursive", "--files-with-matches", "--text", "--fixed-strings", "--devices=skip"]);
    grep.env("LC_ALL", "C");
    grep.args(texts.iter().map(|text| format!("--regexp={text}"))).arg(directory);
    // The file at which a network namespace is mounted cannot be read.
    let is_namespace =
        |line: &str| line.contains("/provisioner/") && line.ends_with("/network: Invalid argument\n");
    pipe(grep, "").1.split_inclusive('\n').filter(|line| !is_namespace(line)).collect()
}

#[test]
fn tasks_get_secrets_that_no_file_page_or_log_contains() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let address = cluster.address.clone();
    let set = |value: &str| secret(&address, &["set", "db"], value);
    assert_eq!(set(FIRST), (Some(0), "secret db is set\n".to_owned()));

    // A task continues with its secret when its agent returns.
    let finish = directory.path().join("finish");
    let wait = format!("while ! test -e {}; do sleep 0.05; done; {PRINT_HASH}", finish.display());
    let mut job = start(&address, &wait, "");
    job.wait_for_start();
    cluster.agent.signal(Signal::SIGKILL);
    let (_, _, first_log) = cluster.agent.wait();
    let agent = start_agent(directory.path(), &address);

    assert_eq!(set(SECOND).0, Some(0));
    let (_, stdout, stderr) = start(&address, PRINT_HASH, "").wait();
    assert_eq!(stdout, [hash(SECOND)], "{stderr:?}");
    let texts = [traces(FIRST), traces(SECOND)].concat();
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    assert_eq!(files_with(directory.path(), &texts), "");
    for path in
        ["/state", "/tasks", "/frameworks", "/slaves", "/meseta/v1/secrets", "/masters/registry", "/flags"]
    {
        let page = get(&address, path);
        assert!(!page.is_empty() && !texts.iter().any(|text| page.contains(text)), "{path}: {page}");
    }
    // The search finds what there is.
    fs::write(&finish, FIRST).unwrap();
    assert_eq!(files_with(directory.path(), &texts).trim_end(), finish.display().to_string());
    let (_, stdout, stderr) = job.wait();
    assert_eq!(stdout, [hash(FIRST)], "{stderr:?}");

    fs::remove_file(finish).unwrap();
    agent.signal(Signal::SIGUSR1);
    cluster.master.signal(Signal::SIGTERM);
    let logs = [first_log, agent.wait().2, cluster.master.wait().2].concat();
    assert!(logs.iter().any(|line| line.contains("secret set name=db")), "{logs:#?}");
    assert!(!logs.iter().any(|line| texts.iter().any(|text| line.contains(text))), "{logs:#?}");
    assert_eq!(files_with(directory.path(), &texts), "");
}

#[test]
#[ignore = "system test: needs root"]
fn secret_volumes_survive_their_agent_and_leave_nothing() {
    assert!(nix::unistd::geteuid().is_root(), "only root can mount file systems");
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let address = cluster.address.clone();
    assert_eq!(secret(&address, &["set", "db"], FIRST).0, Some(0));

    // A file that other users can see ends the task.
    let signals = tempfile::tempdir().unwrap();
    fs::set_permissions(signals.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let finish = signals.path().join("finish");
    let wait = format!("while ! test -e {}; do sleep 0.05; done", finish.display());
    let command = format!("id -un; stat -c '%U %a' keys/db; {wait}; sha256sum < keys/db");
    let mut job = start_with(&address, &command, &["--secret_volume=keys/db=db", "--user=nobody"], "");
    job.wait_for_start();
    cluster.agent.signal(Signal::SIGKILL);
    let (_, _, first_log) = cluster.agent.wait();
    let agent = start_agent(directory.path(), &address);

    let texts = traces(FIRST);
    let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
    let is_clean = || {
        assert_eq!(files_with(directory.path(), &texts), "");
        for path in ["/state", "/tasks", "/frameworks"] {
            let page = get(&address, path);
            assert!(!page.is_empty() && !texts.iter().any(|text| page.contains(text)), "{path}: {page}");
        }
    };
    is_clean();
    fs::write(&finish, "").unwrap();
    let (_, stdout, stderr) = job.wait();
    assert_eq!(stdout, ["nobody", "nobody 400", &hash(FIRST)], "{stderr:?}");
    is_clean();
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(&directory.path().display().to_string()), "{mounts}");

    agent.signal(Signal::SIGUSR1);
    cluster.master.signal(Signal::SIGTERM);
    let logs = [first_log, agent.wait().2, cluster.master.wait().2].concat();
    assert!(!logs.iter().any(|line| texts.iter().any(|text| line.contains(text))), "{logs:#?}");
}

#[test]
fn only_frameworks_of_listed_principals_get_a_secret() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let address = &cluster.address;
    let token = |principal: &str| {
        let master = format!("--master={address}");
        let principal = format!("--principal={principal}");
        let created =
            Meseta::start(&["auth", "token", "create", &master, &principal, "--role=framework"]).wait();
        created.1.join("")
    };
    // The tasks run as the user of this test, who may be root.
    let grant = ["team", "add", "users", "--privileges=root", &format!("--master={address}")];
    assert!(Meseta::start(&grant).wait().0.success());
    let alice = token("alice");
    let bob = token("bob");
    assert_eq!(secret(address, &["set", "db", "--principals=alice"], FIRST).0, Some(0));
    let (_, stdout, stderr) = start(address, PRINT_HASH, &alice).wait();
    assert_eq!(stdout, [hash(FIRST)], "{stderr:?}");
    let (status, _, stderr) = start(address, PRINT_HASH, &bob).wait();
    let reason = "There is no secret 'db' for the principal 'bob'";
    assert!(!status.success() && stderr.iter().any(|line| line.contains(reason)), "{stderr:?}");

    // A new value keeps the principals.
    assert_eq!(secret(address, &["set", "db"], SECOND).0, Some(0));
    let (_, table) = secret(address, &["list"], "");
    assert_eq!(table, "NAME  VERSION  PRINCIPALS\ndb    2        alice\n");
    let (_, stdout, stderr) = start(address, PRINT_HASH, &alice).wait();
    assert_eq!(stdout, [hash(SECOND)], "{stderr:?}");
    assert_eq!(secret(address, &["rm", "db"], ""), (Some(0), "secret db is removed\n".to_owned()));
    assert!(secret(address, &["rm", "db"], "").1.contains("there is no such secret"));
    let (status, _, stderr) = start(address, PRINT_HASH, "").wait();
    assert!(!status.success() && stderr.iter().any(|line| line.contains("no secret 'db'")), "{stderr:?}");
    let list: Value = serde_json::from_str(&secret(address, &["list", "--json"], "").1).unwrap();
    assert_eq!(list["secrets"], Value::Array(Vec::new()));
}

#[test]
fn variables_get_every_byte_of_a_text_and_refuse_other_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let address = &cluster.address;
    let run = || start_with(address, PRINT_HASH, &["--secret_env=PASSWORD=db"], "").wait();
    let (code, output) = secret(address, &["set", "db"], " pässword\r\n");
    assert!(code == Some(0) && output.contains("ends with a newline"), "{output}");
    let (_, stdout, stderr) = run();
    assert_eq!(stdout, [hash(" pässword\r\n")], "{stderr:?}");

    assert_eq!(secret(address, &["set", "db"], b"\x30\x82\xff").0, Some(0));
    let (status, _, stderr) = run();
    assert!(!status.success() && stderr.iter().any(|line| line.contains("mount it as a file")), "{stderr:?}");
    let (code, output) = secret(address, &["set", "db"], vec![0xff; (64 << 10) + 1]);
    assert!(code != Some(0) && output.contains("at most 65536 bytes"), "{output}");
}

#[test]
#[ignore = "system test: needs root"]
fn files_get_every_byte_of_a_secret() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let all_bytes: Vec<u8> = (0..=255).cycle().take(64 << 10).collect();
    for value in [&b"-----BEGIN KEY-----\nabc\n-----END KEY-----\n"[..], b"a\0b", &all_bytes] {
        assert_eq!(
            secret(&cluster.address, &["set", "db"], value),
            (Some(0), "secret db is set\n".to_owned())
        );
        let (_, stdout, stderr) =
            start_with(&cluster.address, "sha256sum <db", &["--secret_volume=db=db"], "").wait();
        assert_eq!(stdout, [hash(value)], "{stderr:?}");
    }
}

#[test]
fn rendered_file_follows_its_secret_and_reaches_no_disk() {
    rewrite_file_after_a_new_secret("");
}

#[test]
fn task_with_sidecars_gets_new_files_and_a_signal() {
    rewrite_file_after_a_new_secret(crate::support::SIDECARS);
}

fn rewrite_file_after_a_new_secret(sidecars: &str) {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let address = &cluster.address;
    let run = |words: &[&str]| {
        let (status, stdout, stderr) =
            Meseta::start(&[words, &[&format!("--master={address}")]].concat()).wait();
        assert!(status.success(), "{stderr:?}");
        stdout
    };
    let job = directory.path().join("api.toml");
    let lines = [
        "name = 'api'",
        "type = 'service'",
        sidecars,
        "on_change = 'SIGHUP'",
        "update.min_healthy_time = 0",
        r#"command = "trap 'sha256sum <etc/a' HUP; sha256sum <etc/a; while :; do sleep 600 & wait; done""#,
        "files = [{ path = 'etc/a', source = 'a.j2', template = true }]",
    ];
    fs::write(&job, lines.join("\n")).unwrap();
    fs::write(directory.path().join("a.j2"), "{{ env.MESETA_JOB }}={{ secret('db') }}").unwrap();
    secret(address, &["set", "db"], FIRST);
    run(&["submit", job.to_str().unwrap(), "--wait"]);
    let has_read = |value: &str| run(&["logs", "api"]).concat().contains(&hash(format!("api={value}")));
    wait_until("the task reads its file", || has_read(FIRST));
    assert!(secret(address, &["set", "db"], FIRST).1.contains("the same as before"));
    assert!(secret(address, &["set", "db"], SECOND).1.contains("api gets new files"));
    wait_until("the task reads its file again", || has_read(SECOND));
    assert_eq!(files_with(directory.path(), &[FIRST, SECOND]), "");
    assert!(secret(address, &["rm", "db"], "").1.contains("it is used by api;"));
    assert_eq!(secret(address, &["rm", "db", "--force"], "").0, Some(0));
    run(&["stop", "api", "--wait"]);
}

#[test]
fn open_clusters_have_no_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(directory.path(), &["--insecure"]);
    let (code, output) = secret(&address, &["set", "db"], FIRST);
    assert!(code == Some(1) && output.contains("this cluster is open (--insecure)"), "{output}");
}
