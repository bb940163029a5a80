//! A job file or another user on the submitter's machine tries to collect secrets.

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::University;
use crate::support::Meseta;

const KEY: &str = "example-key";

#[test]
fn job_file_reads_nothing_outside_its_project_unless_the_user_allows_it() {
    let cluster = University::start();
    let home = tempfile::tempdir().unwrap();
    let project = home.path().join("shop");
    let key = home.path().canonicalize().unwrap().join("key");
    fs::create_dir(&project).unwrap();
    fs::write(&key, format!("A={KEY}")).unwrap();
    symlink("../key", project.join("link")).unwrap();
    let key = key.display().to_string();
    let job = "type = 'service'\ninstances = 0\ncommand = 'true'";
    let service = |keys: &str| format!("services:\n  web: {{image: box, scale: 0, {keys}}}\n");
    let cases = [
        ("job.toml", format!("name = 'a'\n{job}\nfiles = [{{ path = 'a', source = 'link' }}]"), key.as_str()),
        ("app.toml", format!("[jobs.a]\n{job}\nfiles = [{{ path = 'a', source = '../key' }}]"), &key),
        ("app.toml", format!("secrets.a.file = 'link'\n[jobs.a]\n{job}"), &key),
        ("app.toml", format!("secrets.a.env = 'CLOUD_KEY'\n[jobs.a]\n{job}"), "CLOUD_KEY"),
        ("compose.yaml", service("env_file: link"), &key),
        ("compose.yaml", service("label_file: ../key"), &key),
        ("compose.yaml", service("environment: [CLOUD_KEY]"), "CLOUD_KEY"),
        ("compose.yaml", service("command: 'echo ${CLOUD_KEY}'"), "CLOUD_KEY"),
        ("compose.yaml", service("secrets: [a]") + "secrets: {a: {environment: CLOUD_KEY}}", "CLOUD_KEY"),
        ("compose.yaml", service("configs: [{source: a, mode: 0444}]") + "configs: {a: {file: link}}", &key),
    ];
    for (name, text, wanted) in cases {
        let file = project.join(name);
        fs::write(&file, &text).unwrap();
        let plan = |flag: &str| {
            let master = format!("--master={}", cluster.address);
            let arguments = ["job", "plan", &master, flag, file.to_str().unwrap()];
            let variables = [("MESETA_TOKEN", cluster.owner.as_str()), ("CLOUD_KEY", KEY)];
            let (_, _, stderr) = Meseta::start_with(&arguments, &variables).wait();
            stderr.join("\n")
        };
        let flag = format!("--allow_read={wanted}");
        let refusal = plan("--allow_read=OTHER");
        assert!(refusal.contains(&flag), "{text}: {refusal}");
        let notes = plan(&flag);
        assert!(!notes.contains("allow_read") && !notes.contains("error"), "{text}: {notes}");
    }

    for (workplace, expected) in [("shared", "your whole environment"), ("upload", "--allow_read=")] {
        let file = project.join("batch.toml");
        fs::write(&file, format!("name = 'a'\ntype = 'batch'\ncommand = 'env'\nworkplace = '{workplace}'"))
            .unwrap();
        let refusal = cluster.command(&cluster.owner, &format!("submit {}", file.display())).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
#[ignore = "system test: needs root"]
fn command_sends_nothing_to_a_server_of_another_user() {
    const IMPOSTOR: u32 = 61_002;
    const LISTEN: &str = "import socket, sys
server = socket.create_server(('127.0.0.1', 0))
print('port', server.getsockname()[1], file=sys.stderr, flush=True)
while not (data := server.accept()[0].recv(99)).startswith((b'GET', b'POST')): pass
print('received', data.split()[1].decode(), file=sys.stderr, flush=True)";
    let mut python = Command::new("/usr/bin/python3");
    python.uid(IMPOSTOR).gid(IMPOSTOR);
    let mut impostor = Meseta::start_as(python, &["-c", LISTEN], &[]);
    let port = impostor.wait_for("port");
    for host in ["127.0.0.1", "localhost"] {
        let (status, _, stderr) = Meseta::start(&["task", "list", &format!("--master={host}:{port}")]).wait();
        assert!(!status.success() && stderr.join("\n").contains(&IMPOSTOR.to_string()), "{stderr:?}");
    }
    let mut first = std::net::TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
    std::io::Write::write_all(&mut first, b"GET /first").unwrap();
    assert_eq!(impostor.wait_for("received"), "/first");
}
