//! The example plug-ins, and plug-ins that fail.

use std::io::BufReader;
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol::wire::convert::libprocess::{pack, unpack};
use protocol::wire::convert::{framework_info_to_wire, task_info_to_wire};
use protocol::wire::v1::internal;
use protocol::{CommandInfo, FrameworkInfo, TaskInfo};

use super::configuration::write;
use super::wire::{post, receive};
use crate::support::{Meseta, get_with, start_agent_with, start_master, start_master_with};

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/plugins");

#[test]
#[ignore = "system test: needs Python"]
fn plugins_take_part_in_containers_and_their_failures_spare_the_agent() {
    let root = tempfile::tempdir().unwrap();
    let script = "#!/bin/sh\ncase $(cat) in *task-crash*) kill -9 $$;; *task-hang*) sleep 600;; *task-junk*) echo junk;; esac\n";
    let faulty = write(root.path(), "faulty", script);
    std::fs::set_permissions(&faulty, PermissionsExt::from_mode(0o755)).unwrap();
    let (_master, address) = start_master(root.path());
    let flags = [
        format!("--hooks=/bin/false,{EXAMPLES}/hook.sh"),
        format!("--isolator_programs={faulty},{EXAMPLES}/isolator.py"),
        format!("--logger_programs={EXAMPLES}/logger.py"),
    ];
    let mut agent = start_agent_with(root.path(), &address, &flags.each_ref().map(String::as_str), &[]);
    let run = |name: &str| {
        let command = "--command=test $HOST_KERNEL = $(uname -r) && nice";
        Meseta::start(&["run", &format!("--master={address}"), &format!("--name=task-{name}"), command])
            .wait()
    };
    for (name, reason) in [("crash", "SIGKILL"), ("hang", "no exit within"), ("junk", "expected value")] {
        let (status, _, errors) = run(name);
        assert!(!status.success() && errors.concat().contains(reason), "{errors:?}");
    }
    let (_, output, errors) = run("good");
    assert_eq!(output, ["19"], "{errors:?}");
    agent.wait_for(" stdout: '19'");
}

#[test]
#[ignore = "system test: needs Python"]
fn hooks_of_a_master_label_tasks_and_learn_of_removed_agents() {
    let root = tempfile::tempdir().unwrap();
    let flag = format!("--hooks=/bin/false,{EXAMPLES}/master_hook.py");
    let (mut master, address) = start_master_with(root.path(), &[&flag]);
    let agent = start_agent_with(root.path(), &address, &[], &[]);
    let (status, _, errors) =
        Meseta::start(&["run", &format!("--master={address}"), "--command=true"]).wait();
    assert!(status.success(), "{errors:?}");
    let tasks = get_with(&address, "/tasks", "");
    assert!(tasks.contains(r#"{"key":"owner","value":"operator"}"#), "{tasks}");
    kill(Pid::from_raw(agent.id() as i32), Signal::SIGUSR1).unwrap();
    master.wait_for("hook: removed agents: ");
}

#[test]
#[ignore = "system test: needs Python"]
fn hooks_of_a_master_label_the_tasks_of_a_libprocess_driver() {
    let root = tempfile::tempdir().unwrap();
    let (_master, address) = start_master_with(root.path(), &[&format!("--hooks={EXAMPLES}/master_hook.py")]);
    let _agent = start_agent_with(root.path(), &address, &[], &[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let master = format!("master@{address}");
    let driver = format!("driver@{}", listener.local_addr().unwrap());
    let framework = framework_info_to_wire(&FrameworkInfo::new("old"));
    post(&master, &driver, &pack(&internal::RegisterFrameworkMessage { framework }));
    let mut messages = BufReader::new(listener.accept().unwrap().0);
    let offers: internal::ResourceOffersMessage =
        unpack(&receive(&mut messages, "ResourceOffersMessage")).unwrap();
    let offer = offers.offers.into_iter().next().unwrap();
    let resources = "cpus:0.1;mem:32".parse().unwrap();
    let task = TaskInfo::command("t", offer.agent_id.into(), resources, CommandInfo::shell("true"));
    let tasks = vec![task_info_to_wire(&task, false)];
    let offer_ids = vec![offer.id];
    let launch =
        internal::LaunchTasksMessage { framework_id: offer.framework_id, tasks, offer_ids, filters: None };
    post(&master, &driver, &pack(&launch));
    receive(&mut messages, "StatusUpdateMessage");
    let tasks = get_with(&address, "/tasks", "");
    assert!(tasks.contains(r#"{"key":"owner","value":"operator"}"#), "{tasks}");
}

#[test]
#[ignore = "system test: needs Python"]
fn authenticator_grants_its_role_and_no_more() {
    let root = tempfile::tempdir().unwrap();
    let program = root.path().join("authenticator.py");
    symlink(format!("{EXAMPLES}/authenticator.py"), &program).unwrap();
    write(root.path(), "keys", "ann viewer 27042f4e6eca7d0b2a7ee4026df2ecfa51d3339e6d122aa099118ecd8563bad9");
    let flag = format!("--http_authenticators=basic,/bin/false,{}", program.display());
    let (mut master, address) = start_master_with(root.path(), &[&flag]);
    master.wait_for("master machine started");
    let status = |path, login| {
        get_with(&address, path, &format!("Authorization: Basic {login}\r\n"))[9..12].to_owned()
    };
    // The logins are ann:right and ann:wrong.
    assert_eq!(status("/slaves", "YW5uOnJpZ2h0"), "200");
    assert_eq!(status("/meseta/v1/tokens", "YW5uOnJpZ2h0"), "403");
    assert_eq!(status("/slaves", "YW5uOndyb25n"), "401");
}
