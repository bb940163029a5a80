//! Tests of the isolators for namespaces, mounts, resource limits and privileges, with real containers.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use agent::core::ContainerSpec;
use containerizer::isolation::filesystem::PrivateTmp;
use containerizer::{Containerizer, LauncherKind, ProcessConfig};
use protocol::wire::v1::linux_info::IpcMode;
use protocol::wire::v1::r_limit_info::{RLimit, r_limit::Type};
use protocol::wire::v1::secret::Value as SecretValue;
use protocol::wire::v1::volume::{self, Mode, source};
use protocol::wire::v1::{
    CapabilityInfo, ContainerInfo, LinuxInfo, RLimitInfo, Secret, Volume, capability_info,
};
use protocol::{Carried, CommandInfo};

use crate::containers::{TestContainerizer, marked_processes, spec, unique, wait_ready};

/// Creates a containerizer with these isolators, which needs root.
pub(crate) fn containers_with(isolation: &str) -> TestContainerizer {
    containers_configured(isolation, |_| {})
}

pub(crate) fn containers_configured(
    isolation: &str,
    set: impl FnOnce(&mut ProcessConfig),
) -> TestContainerizer {
    TestContainerizer::with(LauncherKind::Cgroup, |config| {
        config.isolation = isolation.to_owned();
        set(config);
    })
}

pub(crate) fn spec_with_info(id: &str, script: &str, info: &ContainerInfo) -> ContainerSpec {
    ContainerSpec { container: Carried::new(info), ..spec(id, CommandInfo::shell(script)) }
}

pub(crate) fn linux(linux_info: LinuxInfo) -> ContainerInfo {
    ContainerInfo { linux_info: Some(linux_info), ..ContainerInfo::default() }
}

impl TestContainerizer {
    /// Runs a container until it exits. Returns its exit status and output.
    pub(crate) async fn run(&mut self, spec: ContainerSpec) -> (i32, String) {
        let sandbox = self.sandbox(spec.container_id.as_str());
        self.containerizer.launch(spec);
        assert_eq!(self.launched().await.map(drop), Ok(()));
        let status = self.exited().await;
        let [out, err] = ["stdout", "stderr"].map(|name| fs::read_to_string(sandbox.join(name)).unwrap());
        (status, format!("{out}{err}"))
    }

    pub(crate) async fn rejection(&mut self, spec: ContainerSpec) -> String {
        self.containerizer.launch(spec);
        self.launched().await.expect_err("the container must be rejected")
    }

    /// Checks that no mount of a container is visible to this process.
    fn assert_no_mounts(&self) {
        let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
        let own = self.directory.path().display().to_string();
        assert!(!mounts.contains(&own), "{mounts}");
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn container_only_sees_its_own_processes() {
    let mut containers = containers_with("namespaces/pid");
    let id = unique("pid");
    // The executor has ID 2: process 1 is the launcher's, which reaps.
    let script = "echo $$; (sh -c 'sleep 0.01' &); ls /proc | grep -c '^[0-9]'; kill -9 -1; exit 4";
    let (status, output) = containers.run(spec_with_info(&id, script, &ContainerInfo::default())).await;
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(lines[0], "2");
    assert!(lines[1].parse::<u32>().unwrap() <= 6, "{output}");
    assert_eq!(status, 4, "`kill -1` does not reach the init process");
    containers.assert_no_mounts();
    let shared = linux(LinuxInfo { share_pid_namespace: Some(true), ..LinuxInfo::default() });
    let (_, output) = containers.run(spec_with_info(&unique("shared"), "echo $$", &shared)).await;
    assert!(output.trim().parse::<u32>().unwrap() > 2, "{output}");
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn container_that_kills_everything_only_kills_itself() {
    let mut containers = containers_with("namespaces/pid");
    let neighbor = unique("neighbor");
    let ready = containers.ready_pipe();
    let script = format!("echo ready > {}; sleep 1000", ready.display());
    containers.containerizer.launch(spec_with_info(&neighbor, &script, &ContainerInfo::default()));
    assert!(containers.launched().await.is_ok());
    wait_ready(&ready).await;
    let (status, output) = containers
        .run(spec_with_info(
            &unique("killer"),
            "trap '' TERM; kill -9 -1; for p in /proc/[0-9]*; do kill -9 ${p#/proc/}; done",
            &ContainerInfo::default(),
        ))
        .await;
    // The script kills its own shell. The init process ignores the signal.
    assert_eq!(status, 137, "{output}");
    assert!(!marked_processes(&neighbor).is_empty());
    containers.containerizer.destroy(&neighbor.as_str().into());
    assert_eq!(containers.exited().await, 137);
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn shared_memory_is_private() {
    let mut containers = containers_with("namespaces/ipc");
    let id = unique("shm");
    let beacon = format!("/dev/shm/{id}");
    fs::write(&beacon, "").unwrap();
    let script = format!(
        "ls -A /dev/shm | wc -l; stat -fc '%b %S' /dev/shm; touch /dev/shm/x{id}; stat -Lc %i /proc/self/ns/ipc"
    );
    let own = fs::read_link("/proc/self/ns/ipc").unwrap().display().to_string();
    let private =
        LinuxInfo { ipc_mode: Some(IpcMode::Private as i32), shm_size: Some(3), ..LinuxInfo::default() };
    let (status, output) = containers.run(spec_with_info(&id, &script, &linux(private))).await;
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!((status, &lines[..2]), (0, &["0", "768 4096"][..]), "{output}");
    assert!(!own.contains(lines[2]), "{own} {output}");
    assert!(!Path::new(&format!("/dev/shm/x{id}")).exists());
    let shared = LinuxInfo { ipc_mode: Some(IpcMode::ShareParent as i32), ..LinuxInfo::default() };
    let script = format!("test -e {beacon} && stat -Lc %i /proc/self/ns/ipc");
    let (status, output) = containers.run(spec_with_info(&unique("shared"), &script, &linux(shared))).await;
    assert!(status == 0 && own.contains(output.trim()), "{own} {output}");
    let odd =
        LinuxInfo { ipc_mode: Some(IpcMode::ShareParent as i32), shm_size: Some(3), ..LinuxInfo::default() };
    let reason = containers.rejection(spec_with_info(&unique("odd"), "true", &linux(odd))).await;
    assert!(reason.contains("'shm_size' requires a container with its own /dev/shm"), "{reason}");
    fs::remove_file(&beacon).unwrap();
    containers.assert_no_mounts();
}

pub(crate) fn volume(container_path: &str, mode: Mode, source: volume::Source) -> Volume {
    Volume {
        container_path: container_path.to_owned(),
        mode: mode as i32,
        source: Some(source),
        ..Volume::default()
    }
}

pub(crate) fn host(path: &Path) -> volume::Source {
    let host_path = source::HostPath { path: path.display().to_string(), ..source::HostPath::default() };
    let kind = Some(source::Type::HostPath as i32);
    volume::Source { r#type: kind, host_path: Some(host_path), ..volume::Source::default() }
}

pub(crate) fn own(path: &str) -> volume::Source {
    let kind = Some(source::sandbox_path::Type::Self_ as i32);
    let sandbox_path = source::SandboxPath { path: path.to_owned(), r#type: kind };
    let kind = Some(source::Type::SandboxPath as i32);
    volume::Source { r#type: kind, sandbox_path: Some(sandbox_path), ..volume::Source::default() }
}

pub(crate) fn secret(data: &'static [u8]) -> volume::Source {
    let value = Some(SecretValue { data: data.into() });
    let secret = Secret { value, ..Secret::default() };
    let kind = Some(source::Type::Secret as i32);
    volume::Source { r#type: kind, secret: Some(secret), ..volume::Source::default() }
}

pub(crate) fn volumes(volumes: Vec<Volume>) -> ContainerInfo {
    ContainerInfo { volumes, ..ContainerInfo::default() }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn volumes_are_mounted_and_read_only_ones_reject_writes() {
    let mut containers = containers_with("filesystem/linux");
    let id = unique("volumes");
    let data = containers.directory.path().join("data");
    fs::create_dir_all(data.join("deep")).unwrap();
    fs::write(data.join("words"), "here\n").unwrap();
    let requested = volumes(vec![
        volume("ro", Mode::Ro, host(&data)),
        volume("a/rw", Mode::Rw, host(&data)),
        volume("words", Mode::Ro, host(&data.join("words"))),
        volume("/mnt", Mode::Rw, own("kept/here")),
    ]);
    let script = "cat ro/words words; touch ro/x ro/deep/x; echo more >> words; touch a/rw/y; touch /mnt/z; \
                  ls kept/here; grep -c $MESOS_SANDBOX /proc/self/mountinfo";
    let (status, output) = containers.run(spec_with_info(&id, script, &requested)).await;
    assert_eq!(status, 0, "{output}");
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(&lines[..4], ["here", "here", "z", "4"], "{output}");
    assert_eq!(output.matches("Read-only file system").count(), 3, "{output}");
    assert!(data.join("y").exists() && !data.join("x").exists() && !data.join("deep/x").exists());
    assert!(fs::read_dir("/mnt").unwrap().flatten().all(|entry| entry.file_name() != "z"));
    assert_eq!(
        fs::read_dir(containers.sandbox(&id).join("ro")).unwrap().count(),
        0,
        "only mounted in the container's namespace"
    );
    containers.assert_no_mounts();
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn sandbox_volume_belongs_to_the_tasks_user() {
    let mut containers = containers_with("filesystem/linux");
    let id = unique("owner");
    let requested = volumes(vec![volume("/mnt", Mode::Rw, own("kept/here"))]);
    let spec =
        spec_with_info(&id, "id -un; touch /mnt/z && stat -c %U kept kept/here kept/here/z", &requested);
    let (status, output) = containers.run(ContainerSpec { user: Some("nobody".into()), ..spec }).await;
    assert_eq!((status, output.as_str()), (0, "nobody\nnobody\nnobody\nnobody\n"));
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn volumes_outside_their_base_are_rejected() {
    let mut containers = containers_with("filesystem/linux");
    let victim = containers.directory.path().join("victim");
    fs::create_dir(&victim).unwrap();
    let data = containers.directory.path().join("data");
    fs::create_dir(&data).unwrap();
    for (volume, reason) in [
        (volume("../x", Mode::Rw, host(&data)), "without '..'"),
        (volume(".", Mode::Rw, host(&data)), "must be below the sandbox"),
        (volume("/no/such/path", Mode::Rw, host(&data)), "must exist on the agent"),
        (volume("x", Mode::Rw, host(Path::new("/no/such/path"))), "No such file"),
        (volume("x", Mode::Rw, own("../../x")), "without '..'"),
        (volume("x", Mode::Rw, own("/etc")), "must be relative"),
        (volume("trap/x", Mode::Rw, host(&data)), "Not a directory"),
        (volume("trap", Mode::Rw, host(&data)), "Too many levels of symbolic links"),
        (volume("x", Mode::Rw, own("trap/x")), "Not a directory"),
    ] {
        let id = unique("escape");
        let sandbox = containers.sandbox(&id);
        fs::create_dir_all(&sandbox).unwrap();
        symlink(&victim, sandbox.join("trap")).unwrap();
        let error = containers.rejection(spec_with_info(&id, "true", &volumes(vec![volume]))).await;
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(fs::read_dir(&victim).unwrap().count(), 0);
    containers.assert_no_mounts();
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn output_is_not_written_through_a_symlink() {
    let mut containers = containers_with("posix/cpu");
    let id = unique("output");
    let victim = containers.directory.path().join("victim");
    fs::write(&victim, "").unwrap();
    fs::create_dir_all(containers.sandbox(&id)).unwrap();
    symlink(&victim, containers.sandbox(&id).join("stdout")).unwrap();
    let (_, output) = containers.run(spec(&id, CommandInfo::shell("echo harm"))).await;
    assert_eq!(output.trim(), "harm");
    assert_eq!(fs::read_to_string(&victim).unwrap(), "");
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn tmp_is_private() {
    let private = |config: &mut ProcessConfig| config.settings.filesystem.private_tmp = PrivateTmp::Always;
    let mut containers = containers_configured("filesystem/linux", private);
    let id = unique("tmp");
    let beacon = tempfile::NamedTempFile::new_in("/tmp").unwrap();
    let script = format!(
        "test ! -e {}; echo $?; touch /tmp/{id} /var/tmp/{id}; stat -c %a /tmp; pwd; test -e $MESOS_SANDBOX/stdout && echo here",
        beacon.path().display()
    );
    let (status, output) = containers.run(spec_with_info(&id, &script, &ContainerInfo::default())).await;
    let sandbox = containers.sandbox(&id);
    assert_eq!((status, output), (0, format!("0\n1777\n{}\nhere\n", sandbox.display())));
    assert!(!Path::new("/tmp").join(&id).exists() && !Path::new("/var/tmp").join(&id).exists());
    assert!(sandbox.join(".meseta-tmp/tmp").join(&id).exists());
    containers.assert_no_mounts();
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn teams_share_no_tmp_but_retain_their_working_directory_there() {
    let mut containers = containers_with("filesystem/linux");
    let project = tempfile::tempdir_in("/tmp").unwrap();
    let name = unique("left");
    let of_team = |team: &str, script: String| ContainerSpec {
        team: team.parse().unwrap(),
        ..spec(&unique(team), CommandInfo::shell(&script))
    };
    let script = format!("touch /tmp/{name} {}/result", project.path().display());
    let writer = ContainerSpec { command_paths: vec![project.path().to_owned()], ..of_team("ml", script) };
    assert_eq!(containers.run(writer).await, (0, String::new()));
    assert!(project.path().join("result").exists());
    let script = format!("test ! -e /tmp/{name} && test ! -e {}", project.path().display());
    assert_eq!(containers.run(of_team("web", script)).await, (0, String::new()));
}

#[libactor::test]
#[ignore = "system test: needs root, cgroups, IPv6 and Python"]
async fn unpublished_port_of_a_task_is_closed_only_to_other_teams() {
    const SERVER: &str = "import socket, sys, time
server = socket.create_server((sys.argv[1], 0), family=socket.AF_INET6 if ':' in sys.argv[1] else socket.AF_INET)
open(sys.argv[2], 'w').write(f'{server.getsockname()[1]}\\n')
time.sleep(600)";
    const CLIENT: &str = "import socket, sys; socket.create_connection(sys.argv[1:], 2)";
    let mut containers = containers_with("network/localhost");
    let of_team = |team: &str, script: String| ContainerSpec {
        team: team.parse().unwrap(),
        ..spec(&unique(team), CommandInfo::shell(&script))
    };
    for (team, bound, ip, is_open) in [
        ("ml", "127.0.0.1", "127.0.0.1", false),
        ("ml", "::1", "::1", false),
        ("ml", "0.0.0.0", "127.0.0.2", false),
        ("ml", "0.0.0.0", "127.0.1.1", false),
        ("default", "127.0.1.1", "127.0.1.1", true),
        ("default", "::1", "::1", false),
        ("default", "0.0.0.0", "127.0.0.1", true),
    ] {
        let report = containers.directory.path().join(unique("port"));
        nix::unistd::mkfifo(&report, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let server = of_team(team, format!("exec python3 -c \"{SERVER}\" {bound} {}", report.display()));
        let server_id = server.container_id.clone();
        containers.containerizer.launch(server);
        containers.launched().await.unwrap();
        let port = tokio::task::spawn_blocking(|| fs::read_to_string(report)).await.unwrap().unwrap();
        for (client, is_served) in [(team, true), ("default", true), ("web", is_open)] {
            let (status, output) =
                containers.run(of_team(client, format!("python3 -c '{CLIENT}' {ip} {port}"))).await;
            assert_eq!(status == 0, is_served, "{client} to {team} on {bound}: {output}");
        }
        std::net::TcpStream::connect((ip, port.trim().parse().unwrap())).unwrap();
        containers.containerizer.destroy(&server_id);
        containers.exited().await;
    }
}

#[libactor::test]
#[ignore = "system test: needs root, cgroups, TCP-MD5 and Python"]
async fn signed_connection_has_room_for_the_label_of_its_team() {
    const SCRIPT: &str = "import socket, struct
TCP_MD5SIG = 14
peer = struct.pack('HH4s', socket.AF_INET, 0, socket.inet_aton('127.0.0.1'))
server, client = socket.socket(), socket.socket()
for one in server, client: one.setsockopt(socket.IPPROTO_TCP, TCP_MD5SIG, struct.pack('128sBBHi80s', peer, 0, 0, 3, 0, b'key'))
server.bind(('127.0.0.1', 0))
server.listen()
client.settimeout(10)
client.connect(server.getsockname())";
    let mut containers = containers_with("network/localhost");
    let command = CommandInfo::shell(format!("python3 -c \"{SCRIPT}\""));
    let task = ContainerSpec { team: "ml".parse().unwrap(), ..spec(&unique("signed"), command) };
    assert_eq!(containers.run(task).await, (0, String::new()));
}

fn limits(rlimits: Vec<RLimit>) -> ContainerInfo {
    ContainerInfo { rlimit_info: Some(RLimitInfo { rlimits }), ..ContainerInfo::default() }
}

fn limit(kind: Type, soft: Option<u64>, hard: Option<u64>) -> RLimit {
    RLimit { r#type: Some(kind as i32), soft, hard }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn rlimits_are_applied() {
    let mut containers = containers_with("auto");
    let requested = limits(vec![
        limit(Type::RlmtNofile, Some(50), Some(60)),
        limit(Type::RlmtFsize, Some(1024), Some(1024)),
        limit(Type::RlmtCore, Some(0), Some(0)),
    ]);
    let script = "ulimit -Sn; ulimit -Hn; ulimit -n 61 2>&1 | grep -c 'not permitted'; ulimit -c; \
                  head -c 4096 /dev/zero > big; stat -c %s big";
    // On most hosts, root may raise its hard limits.
    let spec = spec_with_info(&unique("limits"), script, &requested);
    let (status, output) = containers.run(ContainerSpec { user: Some("nobody".into()), ..spec }).await;
    assert!(status == 0 && output.starts_with("50\n60\n1\n0\n1024\n"), "{status} {output}");
    for (requested, reason) in [
        (limit(Type::RlmtNofile, Some(2), Some(1)), "'soft' exceeds 'hard'"),
        (limit(Type::RlmtNofile, Some(2), None), "set both"),
        (limit(Type::Unknown, None, None), "unknown type"),
    ] {
        let error =
            containers.rejection(spec_with_info(&unique("odd"), "true", &limits(vec![requested]))).await;
        assert!(error.contains(reason), "{error}");
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn hard_limit_above_the_agents_own_is_rejected() {
    let mut containers = containers_with("posix/rlimits");
    // The kernel never allows an unlimited number of files, not even with CAP_SYS_RESOURCE.
    let spec = spec_with_info(&unique("raise"), "true", &limits(vec![limit(Type::RlmtNofile, None, None)]));
    let reason = containers.rejection(spec).await;
    assert!(
        reason.contains("RLMT_NOFILE to infinity") && reason.contains("cannot raise a hard limit"),
        "{reason}"
    );
}

pub(crate) fn capabilities(all: &[capability_info::Capability]) -> Option<CapabilityInfo> {
    Some(CapabilityInfo { capabilities: all.iter().map(|one| *one as i32).collect() })
}

const CAPS: &str = "grep -E 'Cap(Eff|Prm|Bnd|Amb)' /proc/self/status | tr -d '\\t' | tr '\\n' ' '";

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn container_has_exactly_the_requested_capabilities() {
    use capability_info::Capability::{Chown, Kill, NetRaw};
    let set = |config: &mut ProcessConfig| {
        config.settings.capabilities.bounding = Some("CHOWN,KILL,NET_RAW".parse().unwrap());
    };
    let mut containers = containers_configured("linux/capabilities", set);
    let requested = LinuxInfo {
        effective_capabilities: capabilities(&[NetRaw]),
        bounding_capabilities: capabilities(&[NetRaw, Kill]),
        ..LinuxInfo::default()
    };
    // The result must be the same for root and for another user.
    for user in [None, Some("nobody".to_owned())] {
        let spec = ContainerSpec { user, ..spec_with_info(&unique("caps"), CAPS, &linux(requested.clone())) };
        let (_, output) = containers.run(spec).await;
        let [one, two] = ["0000000000002000", "0000000000002020"];
        assert_eq!(output.trim(), format!("CapPrm:{one} CapEff:{one} CapBnd:{two} CapAmb:{one}"));
    }
    let bound = LinuxInfo { bounding_capabilities: capabilities(&[Chown]), ..LinuxInfo::default() };
    let user = Some("nobody".to_owned());
    let spec = ContainerSpec { user, ..spec_with_info(&unique("bound"), CAPS, &linux(bound.clone())) };
    let (_, output) = containers.run(spec).await;
    let [none, one] = ["0000000000000000", "0000000000000001"];
    assert_eq!(output.trim(), format!("CapPrm:{none} CapEff:{none} CapBnd:{one} CapAmb:{none}"));
    let (_, output) = containers.run(spec_with_info(&unique("root"), CAPS, &linux(bound))).await;
    assert!(output.starts_with(&format!("CapPrm:{one} CapEff:{one} CapBnd:{one}")), "{output}");
    let beyond = LinuxInfo {
        effective_capabilities: capabilities(&[NetRaw]),
        bounding_capabilities: capabilities(&[Kill]),
        ..LinuxInfo::default()
    };
    let reason = containers.rejection(spec_with_info(&unique("beyond"), "true", &linux(beyond))).await;
    assert!(reason.contains("NET_RAW: it is not in the bounding set"), "{reason}");
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn capabilities_are_limited_by_the_agents_flags() {
    use capability_info::Capability::{Chown, NetRaw};
    let set = |config: &mut ProcessConfig| {
        config.settings.capabilities.bounding = Some("CHOWN,KILL".parse().unwrap());
        config.settings.capabilities.effective = Some("KILL".parse().unwrap());
    };
    let mut containers = containers_configured("linux/capabilities", set);
    let (_, output) =
        containers.run(spec_with_info(&unique("default"), CAPS, &ContainerInfo::default())).await;
    assert!(output.contains("CapEff:0000000000000020 CapBnd:0000000000000021"), "{output}");
    for (name, requested) in [
        ("CHOWN", LinuxInfo { effective_capabilities: capabilities(&[Chown]), ..LinuxInfo::default() }),
        ("", LinuxInfo { effective_capabilities: capabilities(&[NetRaw]), ..LinuxInfo::default() }),
    ] {
        let spec = spec_with_info(&unique("asks"), CAPS, &linux(requested));
        match name {
            "" => {
                assert!(containers.rejection(spec).await.contains("NET_RAW: it is not in the bounding set"))
            }
            _ => assert!(containers.run(spec).await.1.contains("CapEff:0000000000000001")),
        }
    }
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn set_user_id_programs_gain_no_privileges() {
    for (isolation, gained) in [("posix/cpu", "0"), ("linux/nnp", "65534")] {
        let mut containers = containers_with(isolation);
        // A set-user-ID program that belongs to root.
        let path = containers.directory.path().join("id");
        fs::copy("/usr/bin/id", &path).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o4755)).unwrap();
        let spec = spec(&unique("nnp"), CommandInfo::shell(format!("{} -u", path.display())));
        let (_, output) = containers.run(ContainerSpec { user: Some("nobody".into()), ..spec }).await;
        assert_eq!(output.trim(), gained, "{isolation}");
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn supplementary_groups_of_the_user_are_set() {
    let groups = tempfile::NamedTempFile::new().unwrap();
    fs::write(&groups, "second:x:54321:nobody\n").unwrap();
    // All tests of a process share the threads that look up users, so the other file needs a process of its own.
    let script =
        "mount --bind $0 /etc/group && exec $1 --exact --ignored isolation::nobody_has_a_second_group";
    let mut command = std::process::Command::new("unshare");
    command.args(["--mount", "sh", "-c", script]).arg(groups.path()).arg(std::env::current_exe().unwrap());
    let output = command.output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}

#[libactor::test]
#[ignore = "helper: supplementary_groups_of_the_user_are_set starts it"]
async fn nobody_has_a_second_group() {
    let mut containers = containers_with("auto");
    let spec = spec(&unique("groups"), CommandInfo::shell("id -G"));
    let (_, output) = containers.run(ContainerSpec { user: Some("nobody".into()), ..spec }).await;
    assert!(output.split_whitespace().any(|group| group == "54321"), "{output}");
}

#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn features_without_an_isolator_are_rejected() {
    let mut containers = containers_with("posix/cpu");
    let pids = LinuxInfo { share_pid_namespace: Some(false), ..LinuxInfo::default() };
    let memory = LinuxInfo { shm_size: Some(1), ..LinuxInfo::default() };
    let caps = LinuxInfo { effective_capabilities: capabilities(&[]), ..LinuxInfo::default() };
    for (requested, isolator) in [
        (volumes(vec![volume("x", Mode::Rw, own("y"))]), "filesystem/linux"),
        (limits(vec![limit(Type::RlmtCore, None, None)]), "posix/rlimits"),
        (linux(caps), "linux/capabilities"),
        (linux(pids), "namespaces/pid"),
        (linux(memory), "namespaces/ipc"),
    ] {
        let reason = containers.rejection(spec_with_info(&unique("lacks"), "true", &requested)).await;
        assert!(reason.contains(&format!("which needs '{isolator}' in the agent's --isolation")), "{reason}");
    }
}

/// The kernel never releases such memory by itself.
#[libactor::test]
#[ignore = "system test: needs root and cgroups"]
async fn shared_memory_is_released_with_its_container() {
    let mut containers = containers_with("auto");
    let id = unique("leak");
    let neighbor = format!("/dev/shm/{}", unique("neighbor"));
    fs::write(&neighbor, "").unwrap();
    let segments = || fs::read_to_string("/proc/sysvipc/shm").unwrap().lines().count();
    let before = segments();
    let script = format!("head -c 1000000 /dev/zero > /dev/shm/{id} && ipcmk -M 1000000 && ipcmk -Q");
    let (status, output) = containers.run(spec_with_info(&id, &script, &ContainerInfo::default())).await;
    assert_eq!(status, 0, "{output}");
    assert!(!Path::new("/dev/shm").join(&id).exists());
    assert_eq!(segments(), before);
    fs::remove_file(neighbor).expect("files of others remain");
}
