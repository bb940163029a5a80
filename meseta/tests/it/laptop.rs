//! `meseta local` in the background, and images without root.

use std::fs;
use std::io::{self, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Meseta, get, processes_with, unique_mark, wait_until, wait_until_gone};

/// Prepares a home directory for the user `daemon`, with the program and an image whose files have two owners.
const PREPARE_HOME: &str = r#"
    ln "$0" meseta 2>/dev/null || cp "$0" meseta
    mkdir -p lower/bin lower/etc lower/srv lower/old/dir upper
    cp /bin/busybox lower/bin
    for name in sh id stat su cat httpd touch; do ln -s busybox lower/bin/$name; done
    printf 'root:x:0:0::/:/bin/sh\napp:x:999:999::/srv:/bin/sh\n' > lower/etc/passwd
    echo welcome > lower/srv/index.html
    chown -R 999:999 lower/srv
    chmod 700 lower/srv
    touch upper/.wh.old
    for layer in lower upper; do tar -C $layer -cf $layer.tar .; done
    printf '{"rootfs": {"diff_ids": ["sha256:%s", "sha256:%s"]}}' $(sha256sum lower.tar upper.tar | cut -c-64) > config
    echo '[{"Config": "config", "Layers": ["lower.tar", "upper.tar"]}]' > manifest.json
    tar -cf app.tar manifest.json config lower.tar upper.tar
    echo daemon:300000:65536 > delegated
    chown daemon .
"#;

/// The support of a host for user namespaces.
#[derive(Clone, Copy)]
enum NamespaceSupport {
    SubordinateIds,
    SingleId,
    Forbidden,
}

/// The home directory of a user. Its cluster is stopped on drop.
struct Laptop {
    home: TempDir,
    /// The simulated host of an ordinary user. Absent for the real host and the user of the test.
    support: Option<NamespaceSupport>,
}

impl Laptop {
    fn new() -> Self {
        Self { home: tempfile::tempdir().unwrap(), support: None }
    }

    fn without_root(support: NamespaceSupport) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut prepare = Command::new("sh");
        prepare.args(["-ec", PREPARE_HOME, env!("CARGO_BIN_EXE_meseta")]).current_dir(home.path());
        assert!(prepare.status().unwrap().success());
        Self { home, support: Some(support) }
    }

    fn spawn(&self, arguments: &[&str]) -> Meseta {
        let mut command = self.support.map_or_else(|| Command::new(env!("CARGO_BIN_EXE_meseta")), on_host);
        command.current_dir(self.home.path());
        let home = self.home.path().to_str().unwrap();
        let state = self.home.path().join("state");
        let environment = [("HOME", home), ("TMPDIR", home), ("XDG_STATE_HOME", state.to_str().unwrap())];
        Meseta::start_as(command, arguments, &environment).slow()
    }

    /// Returns the output of a command that must succeed.
    fn output(&self, arguments: &[&str]) -> String {
        let (status, stdout, stderr) = self.spawn(arguments).wait();
        assert!(status.success(), "{arguments:?}: {stdout:?} {stderr:?}");
        stdout.join("\n")
    }

    /// Returns the messages of a command that must fail.
    fn error(&self, arguments: &[&str]) -> String {
        let (status, stdout, stderr) = self.spawn(arguments).wait();
        assert!(!status.success(), "{arguments:?}: {stdout:?}");
        stderr.join("\n")
    }

    /// Starts the cluster, which must log nothing, and returns its summary.
    fn start(&self, flags: &[&str]) -> Value {
        let registry = format!("--docker_registry={}", self.home.path().display());
        let arguments = [&["local", "start", "--port=0", "--json", &registry], flags].concat();
        let (status, stdout, mut stderr) = self.spawn(&arguments).wait();
        // The tests themselves may run with a low priority.
        stderr.retain(|line| !line.starts_with("containers inherit"));
        assert!(status.success() && stderr.is_empty(), "{stderr:#?}");
        serde_json::from_str(&stdout.concat()).unwrap()
    }

    fn in_image(&self, flags: &[&str], script: &str) -> String {
        self.output(&[&["run", "--image=app", "--command", script], flags].concat())
    }

    fn work_dir(&self) -> PathBuf {
        self.home.path().join("state/meseta/local")
    }
}

impl Drop for Laptop {
    fn drop(&mut self) {
        self.spawn(&["local", "stop"]).wait();
    }
}

/// Returns a command that runs the program as the user `daemon`, with mounts that simulate a host.
fn on_host(support: NamespaceSupport) -> Command {
    let prefix = match support {
        NamespaceSupport::SubordinateIds => {
            "mount --bind delegated /etc/subuid; mount --bind delegated /etc/subgid
             mount -t tmpfs none /dev/net; mknod -m 666 /dev/net/tun c 10 200; exec"
        }
        NamespaceSupport::SingleId => "mount --bind /dev/null /etc/subuid; exec",
        // The kernel denies user namespaces to a process with another root directory.
        NamespaceSupport::Forbidden => "mount --rbind / /mnt; exec chroot /mnt",
    };
    let script = format!(r#"{prefix} setpriv --reuid=daemon --regid=daemon --groups=4 "$HOME/meseta" "$@""#);
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", &script, "sh"]);
    command
}

/// Reports whether a port that answers on 127.0.0.1 is still free on another address of this host.
fn is_only_on_localhost(port: u16) -> bool {
    TcpListener::bind(("127.0.0.2", port)).is_ok()
}

fn await_content(path: &Path, expected: &str) {
    wait_until(expected, || fs::read_to_string(path).is_ok_and(|text| text == expected));
}

#[test]
fn services_volumes_and_secrets_survive_a_stop_and_a_kill_but_tasks_do_not() {
    let laptop = Laptop::new();
    laptop.start(&[]);
    let report = laptop.home.path().join("report");
    let mark = unique_mark();
    let job = format!(
        r#"name = "db"
        type = "service"
        command = "printf $WORD >> data/runs; cp data/runs {}; {mark} exec sleep 600"
        volumes = [{{ path = "data", size = "1MB" }}]
        secrets.WORD = "word""#,
        report.display()
    );
    fs::write(laptop.home.path().join("db.toml"), job).unwrap();
    let mut set_secret = Command::new("sh");
    set_secret.args(["-c", r#"printf x | "$0" secret set word"#, env!("CARGO_BIN_EXE_meseta")]);
    assert!(set_secret.env("XDG_STATE_HOME", laptop.home.path().join("state")).status().unwrap().success());
    laptop.output(&["submit", "db.toml"]);
    wait_until("the task must start", || !processes_with(&mark).is_empty());

    laptop.output(&["local", "stop"]);
    assert!(processes_with(&mark).is_empty());
    assert!(laptop.error(&["local", "status"]).contains("meseta local start"));
    let summary = laptop.start(&[]);
    await_content(&report, "xx");
    wait_until("the task must start again", || !processes_with(&mark).is_empty());

    kill(Pid::from_raw(summary["pid"].as_i64().unwrap().try_into().unwrap()), Signal::SIGKILL).unwrap();
    wait_until_gone(&mark);
    laptop.start(&[]);
    await_content(&report, "xxx");
}

#[test]
fn second_start_changes_nothing_and_deletion_spares_other_files() {
    let laptop = Laptop::new();
    laptop.start(&[]);
    assert_eq!(laptop.output(&["local", "status", "--json"]), laptop.output(&["local", "start", "--json"]));
    fs::write(laptop.work_dir().join("notes"), "").unwrap();
    laptop.output(&["local", "stop", "--delete"]);
    let left = fs::read_dir(laptop.work_dir()).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(Vec::from_iter(left), ["notes"]);
}

#[test]
fn flags_of_successful_starts_are_remembered_until_they_are_replaced() {
    let laptop = Laptop::new();
    fs::write(laptop.home.path().join("size"), "cpus:1").unwrap();
    laptop.start(&["--agents=1", "--resources=file://size"]);
    laptop.output(&["local", "stop"]);
    let stored = fs::read_to_string(laptop.work_dir().join("local-flags.json")).unwrap();
    assert!(stored.contains("file:///"), "{stored}");

    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    laptop.error(&["local", "start", &format!("--port={}", taken.local_addr().unwrap().port())]);
    let output = laptop.output(&["local", "start"]);
    assert!(output.starts_with("Reusing --agents, ") && output.contains("with 1 agent is"), "{output}");
    laptop.output(&["local", "stop"]);
    assert_eq!(laptop.start(&["--agents=2"])["agents"], 2);
}

#[test]
fn stop_is_not_logged_as_a_lost_connection() {
    let laptop = Laptop::new();
    laptop.start(&[]);
    laptop.output(&["local", "stop"]);
    // The first line of the log creates its directory.
    let files = fs::read_dir(laptop.work_dir().join("local-master/log")).into_iter().flatten();
    let log: String = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    assert!(!log.contains("connect"), "{log}");
}

#[test]
#[ignore = "system test: needs root"]
fn missing_cgroups_neither_fail_tasks_with_limits_nor_alarm_the_doctor() {
    let laptop = Laptop::without_root(NamespaceSupport::SingleId);
    laptop.start(&["--agents=1"]);
    let job = r#"name = "limited"
        type = "batch"
        command = "true"
        limits = { cpus = 2, mem = "1GB" }"#;
    fs::write(laptop.home.path().join("job.toml"), job).unwrap();
    laptop.output(&["submit", "job.toml", "--wait"]);
    // The exit status also depends on the free space of this host.
    let (_, findings, _) = laptop.spawn(&["doctor"]).wait();
    let cgroups = Vec::from_iter(findings.iter().filter(|line| line.contains("cgroups")));
    assert!(matches!(cgroups[..], [line] if line.starts_with("skipped")), "{findings:#?}");
}

#[test]
fn browsers_cannot_use_a_name_that_the_local_network_could_rebind() {
    let laptop = Laptop::new();
    let summary = laptop.start(&["--agents=1"]);
    for (host, status) in [("localhost", 200), ("[::1]", 200), ("evil", 403), ("evil.example", 403)] {
        let mut stream = TcpStream::connect(summary["address"].as_str().unwrap()).unwrap();
        let headers = format!("Host: {host}:5050\r\nUser-Agent: Mozilla/5.0\r\nConnection: close");
        write!(stream, "GET /state HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        let response = io::read_to_string(stream).unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{host}: {response}");
    }
}

#[test]
#[ignore = "system test: needs root"]
fn other_users_cannot_enter_a_sandbox_that_its_task_has_opened() {
    let laptop = Laptop::without_root(NamespaceSupport::SingleId);
    fs::set_permissions(laptop.home.path(), fs::Permissions::from_mode(0o755)).unwrap();
    laptop.start(&["--agents=1"]);
    let mut task = laptop.spawn(&[
        "run",
        "--workplace=sandbox",
        "--command=chmod 777 .; echo sandbox=$PWD; exec sleep 600",
    ]);
    let sandbox = PathBuf::from(task.wait_for("sandbox="));
    let is_open =
        |path: &Path| Command::new("test").arg("-x").arg(path).uid(2).gid(2).status().unwrap().success();
    assert!(is_open(&laptop.work_dir()));
    assert!(sandbox.is_dir() && !is_open(&sandbox), "{sandbox:?}");
}

#[test]
fn failed_start_in_the_background_shows_its_reason() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--port={}", taken.local_addr().unwrap().port());
    let error = Laptop::new().error(&["local", "start", &port]);
    assert!(error.contains("in use"), "{error}");
}

#[test]
fn batch_job_fits_beside_a_service_on_one_cpu() {
    let laptop = Laptop::new();
    laptop.start(&["--agents=1", "--resources=cpus:1;mem:1024"]);
    laptop.output(&["submit", "--name=web", "--instances=1", "--command=sleep 600", "--wait"]);
    assert_eq!(laptop.output(&["run", "--", "id", "-u"]), nix::unistd::geteuid().to_string());
}

#[test]
#[ignore = "system test: needs root, uidmap and slirp4netns"]
fn images_have_their_users_and_ports_with_subordinate_ids() {
    let laptop = Laptop::without_root(NamespaceSupport::SubordinateIds);
    let port = TcpListener::bind("0.0.0.0:0").unwrap().local_addr().unwrap().port();
    laptop.start(&["--agents=1", &format!("--resources=ports:[{port}-{port}]")]);
    let script = "id -u; stat -c %u /srv; su app -c 'touch /srv/new && id -u > /dev/stdout'; test ! -e /old";
    assert_eq!(laptop.in_image(&[], script), "0\n999\n999");
    assert_eq!(laptop.in_image(&["--user=app"], "id -u; ! touch /etc/new"), "999");

    let mapping = format!("--host_port={port}:80");
    let server = "--command=httpd -h /srv; echo listening; exec busybox sleep 600";
    let mut web = laptop.spawn(&["run", "--name=web", "--image=app", &mapping, server]);
    web.wait_for("listening");
    assert!(get(&format!("127.0.0.1:{port}"), "/").ends_with("welcome\n"));
    assert!(is_only_on_localhost(port));
    assert_eq!(laptop.output(&["exec", "web", "--", "cat", "/srv/index.html"]), "welcome");
    laptop.output(&["local", "stop", "--delete"]);
    assert_eq!(fs::read_dir(laptop.work_dir()).unwrap().count(), 0);
}

#[test]
#[ignore = "system test: needs root and uidmap"]
fn user_of_an_image_works_in_the_uploaded_project() {
    let laptop = Laptop::without_root(NamespaceSupport::SubordinateIds);
    laptop.start(&["--agents=1"]);
    let home = laptop.home.path();
    std::fs::write(home.join(".mesetaignore"), "/*\n!/src\n").unwrap();
    std::fs::create_dir(home.join("src")).unwrap();
    std::fs::write(home.join("src/input"), "data").unwrap();
    let flags = ["--workplace=upload", "--user=app", "--cwd=src", "--results=output"];
    laptop.in_image(&flags, "cat input >copy && cat copy >../output");
    assert_eq!(std::fs::read_to_string(home.join("output")).unwrap(), "data");
}

#[test]
#[ignore = "system test: needs root and uidmap"]
fn image_without_a_c_library_has_slurms_commands() {
    let laptop = Laptop::without_root(NamespaceSupport::SubordinateIds);
    laptop.start(&["--agents=1"]);
    let script = "srun squeue -h -j $SLURM_JOB_ID -o %T";
    assert_eq!(laptop.in_image(&["--nodes=1", "--steps", "--user=app"], script), "RUNNING");
}

#[test]
#[ignore = "system test: needs root"]
fn one_user_owns_the_whole_image_without_subordinate_ids() {
    let laptop = Laptop::without_root(NamespaceSupport::SingleId);
    let summary = laptop.start(&["--agents=1"]);
    assert!(summary["limits"].to_string().contains("images cannot switch users"), "{summary}");
    let script = "id -u; stat -c %u /srv; touch /srv/new /etc/new && test ! -e /old";
    assert_eq!(laptop.in_image(&[], script), "65534\n65534");
    assert_eq!(laptop.in_image(&["--user=app"], script), "999\n999");
    assert_eq!(laptop.in_image(&["--user=root"], script), "0\n0");
    // In the namespace, all other users have the same ID, which must not be trusted.
    assert!(get(summary["address"].as_str().unwrap(), "/state").starts_with("HTTP/1.1 40"));
}

#[test]
#[ignore = "system test: needs root"]
fn commands_still_run_if_the_host_forbids_user_namespaces() {
    let laptop = Laptop::without_root(NamespaceSupport::Forbidden);
    assert!(laptop.error(&["local", "start", "--port=0", "--user_namespaces=on"]).contains("does not allow"));
    let summary = laptop.start(&["--agents=1"]);
    assert!(summary["limits"].to_string().contains("images cannot run"), "{summary}");
    assert_eq!(laptop.output(&["run", "--", "id", "-un"]), "daemon");
    assert!(laptop.error(&["run", "--image=app", "--", "id"]).contains("allows user namespaces"));
}

#[test]
#[ignore = "system test: needs root, uidmap and slirp4netns"]
fn services_have_names_and_service_ports_without_root() {
    let laptop = Laptop::without_root(NamespaceSupport::SubordinateIds);
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    laptop.start(&[]);
    // A pull from a registry acts as another user, which closes the cluster's entries in /proc. It need not succeed.
    laptop.error(&["run", &format!("--image=localhost:{}/none", address.port()), "--", "true"]);
    let other_program = TcpListener::bind(address).unwrap();
    let publish = format!("--publish={}", address.port());
    let server = "--command=busybox hostname >/srv/name; httpd -h /srv; exec httpd -f -h /srv -p $PORT";
    let output = laptop.output(&["submit", "--name=web", "--image=app", &publish, server, "--wait"]);
    assert!(output.contains("names: web"), "{output}");
    let shows = |text: &str| wait_until(text, || laptop.output(&["status", "web"]).contains(text));
    shows("belongs to another program");
    drop(other_program);
    shows(&format!("{address} (not reachable from other computers)"));
    assert!(get(&address.to_string(), "/").ends_with("welcome\n"));
    assert!(is_only_on_localhost(address.port()));
    assert_eq!(laptop.in_image(&[], "busybox wget -qO- $(busybox wget -qO- web/name)"), "welcome");
    assert_eq!(laptop.output(&["run", "--command=busybox wget -qO- $(echo bew | busybox rev)"]), "welcome");
    assert!(
        laptop
            .error(&["run", "--network=host", "--command=echo bad address; false"])
            .contains("--network=cluster")
    );
    laptop.output(&["local", "stop"]);
    wait_until("the service port must close", || TcpStream::connect(address).is_err());
}

#[test]
#[ignore = "system test: needs root, uidmap and slirp4netns"]
fn containers_need_a_login_and_reach_localhost_only_if_it_is_shared() {
    let laptop = Laptop::without_root(NamespaceSupport::SubordinateIds);
    let request = |summary: &Value, ip: &str| {
        let port = summary["address"].as_str().unwrap().rsplit_once(':').unwrap().1;
        format!("busybox wget -qO /dev/null http://{ip}:{port}/state 2>&1 && echo served || true")
    };
    let summary = laptop.start(&["--agents=1"]);
    assert!(laptop.in_image(&[], &request(&summary, "10.0.2.2")).contains("can't connect"));
    let on_host = request(&summary, "127.0.0.1");
    assert!(laptop.in_image(&["--network=host"], &on_host).contains("401"));
    laptop.output(&[
        "submit",
        "--name=app",
        "--instances=1",
        "--image=app",
        "--network=host",
        "--wait",
        "--command=busybox sleep 600",
    ]);
    assert!(laptop.output(&["exec", "app", "--", "sh", "-c", &on_host]).contains("401"));
    assert_eq!(laptop.output(&["run", "--command", &on_host]), "served");

    laptop.output(&["local", "stop"]);
    let summary = laptop.start(&["--share_localhost"]);
    for network in ["--network=cluster", "--network=bridge"] {
        assert!(laptop.in_image(&[network], &request(&summary, "10.0.2.2")).contains("401"), "{network}");
    }
}
