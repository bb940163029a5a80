//! `meseta cluster migrate`, and links with the names of Mesos's programs.

use std::path::Path;
use std::process::Command;

use super::apache::PROGRAM;
use crate::support::{Meseta, get};

pub(super) fn write(root: &Path, name: &str, text: &str) -> String {
    let path = root.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

fn assert_migrates(argument: &str, code: i32, expected: &[&str]) {
    let (status, output, errors) = Meseta::start(&["cluster", "migrate", argument]).wait();
    let text = [output, errors].concat().join("\n");
    assert_eq!(status.code(), Some(code), "{text}");
    expected.iter().for_each(|part| assert!(text.contains(part), "{part}: {text}"));
    assert!(!text.contains("zk://"), "{text}");
}

#[test]
fn files_of_the_packages_become_command_lines() {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("etc/mesos/zk", "zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/mesos\n"),
        ("etc/default/mesos", "LOGS=/var/log/mesos # comment\nULIMIT=\"-n 8192\"\n"),
        ("etc/default/mesos-master", "ZK=`cat /etc/mesos/zk`\nIP=10.0.0.2\nexport MESOS_AUTHENTICATE=true\n"),
        ("etc/mesos-master/quorum", "2"),
        ("etc/mesos-slave/attributes/rack", "r1"),
        ("etc/mesos-slave/?no-switch_user", ""),
    ] {
        write(root.path(), name, text);
    }
    let expected = [
        " --id=2 ",
        " --permissions=mesos",
        " --peers=1=10.0.0.1:5050,2=10.0.0.2:5050,3=10.0.0.3:5050",
        " --authenticate_frameworks=true",
        " --log_dir=/var/log/mesos",
        " --master=10.0.0.1:5050,10.0.0.2:5050,10.0.0.3:5050",
        " --attributes=rack:r1",
        " --switch_user=false",
        "ULIMIT is ignored",
    ];
    assert_migrates(root.path().to_str().unwrap(), 0, &expected);
    write(root.path(), "etc/default/mesos", "MESOS_ACLS=$(cat acls)");
    assert_migrates(root.path().to_str().unwrap(), 64, &["MESOS_ACLS: the value needs a shell"]);
}

#[test]
fn no_line_of_a_default_file_hides_a_security_setting() {
    let root = tempfile::tempdir().unwrap();
    let migrate = |text: &str, code, expected: &[&str]| {
        write(root.path(), "etc/default/mesos-master", text);
        assert_migrates(root.path().to_str().unwrap(), code, expected);
    };
    for line in [
        "export MESOS_CLUSTER=a MESOS_AUTHENTICATE=true # B=c",
        "MESOS_CLUSTER='a';export MESOS_AUTHENTICATE=true",
        "ZK=`cat /etc/mesos/zk` MESOS_CLUSTER=a; MESOS_AUTHENTICATE=true\nexport MESOS_AUTHENTICATE\nulimit -n 8192",
    ] {
        migrate(line, 0, &[" --cluster=a ", " --authenticate_frameworks=true"]);
    }
    migrate("MESOS_CREDENTIALS=/etc/mesos/zk-logins", 0, &[" --credentials=/etc/mesos/zk-logins"]);
    migrate("MESOS_CLUSTER='a B=c; #'", 0, &["'--cluster=a B=c; #'"]);
    for line in [
        ". /etc/more",
        "A=1; source /etc/more",
        "[ -f x ] && export MESOS_AUTHENTICATE=true",
        "if true; then",
    ] {
        migrate(&format!("# comment\n{line}"), 64, &["mesos-master, line 2: the line needs a shell"]);
    }
}

#[test]
fn shared_directory_sets_the_flags_of_both_daemons() {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("mesos/acls", r#"{"permissive":false}"#),
        ("mesos/?authenticate", ""),
        ("mesos/attributes/rack", "r1"),
        ("mesos/cluster", "overridden"),
        ("mesos/credentials", "ann secret"),
        ("mesos/server.pem", ""),
        ("mesos-master/cluster", "main"),
        ("mesos-slave/port", "5052"),
    ] {
        write(root.path(), name, text);
    }
    let expected = [
        r#"{"permissive":false}"#,
        " --authenticate_frameworks=true",
        " --cluster=main",
        " --attributes=rack:r1",
        "mesos/credentials is ignored: to use it, pass --credentials=",
        "without --ip, only this host reaches the master",
    ];
    assert_migrates(root.path().to_str().unwrap(), 0, &expected);
}

#[test]
fn local_cluster_ignores_no_variable_in_silence() {
    let start = |variable| Meseta::start_with(&["local", "--agents=1", "--run=true"], &[variable]).wait();
    for variable in [
        ("MESOS_AUTHENTICATE", "true"),
        ("MESOS_ACLS", "{}"),
        ("MESOS_CREDENTIALS", "/etc/mesos/credentials"),
        ("MESOS_AUTHENTICATE_HTTP_EXECUTORS", "true"),
    ] {
        let (status, _, errors) = start(variable);
        assert!(
            !status.success() && errors.concat().contains("'meseta local' cannot apply it"),
            "{errors:?}"
        );
    }
    for variable in [("MESOS_AUTHENTICATE", "false"), ("MESOS_ISOLATION", "linux/seccomp")] {
        let (status, _, errors) = start(variable);
        assert!(
            status.success() && errors.concat().contains(&format!("{} is ignored", variable.0)),
            "{errors:?}"
        );
    }
    let variables = [("LIBPROCESS_SSL_ENABLED", "true"), ("LIBPROCESS_SSL_REQUIRE_CERT", "true")];
    let (_, _, errors) = Meseta::start_with(&["local", "--run=true"], &variables).wait();
    assert!(errors.concat().contains("LIBPROCESS_SSL_REQUIRE_CERT is not supported"), "{errors:?}");
}

#[test]
fn mesos_execute_translates_zookeeper_and_explains_missing_flags() {
    let root = tempfile::tempdir().unwrap();
    let link = root.path().join("mesos-execute");
    std::os::unix::fs::symlink(PROGRAM, &link).unwrap();
    for (flag, expected) in [
        ("--master_timeout=100ms", "127.0.0.99:5050"),
        ("--no-shell", "after '--'"),
        ("--volumes=[]", "Use --volume="),
        ("--task={}", "--task_group"),
    ] {
        let arguments = ["--master=zk://127.0.0.99:2181/mesos", "--command=true", flag];
        let errors = Meseta::start_as(Command::new(&link), &arguments, &[]).wait().2.concat();
        assert!(errors.contains(expected) && !errors.contains("invalid value"), "{errors}");
    }
}

#[test]
fn migration_lists_every_refusal() {
    let line = "MESOS_AUTHENTICATEE=a /usr/sbin/mesos-slave --master=zk://a:2181/mesos --resources='cpus(prod):8;mem:1' --modules=b";
    assert_migrates(
        line,
        1,
        &[
            "ACTION NEEDED: flag '--authenticatee'",
            "ACTION NEEDED: flag '--modules'",
            " '--resources=cpus(prod):8;mem:1'",
        ],
    );
}

#[test]
fn links_behave_like_the_programs_of_mesos() {
    let root = tempfile::tempdir().unwrap();
    let start = |name: &str, line: String| {
        std::os::unix::fs::symlink(PROGRAM, root.path().join(name)).unwrap();
        Meseta::start_as(Command::new(root.path().join(name)), &line.split(' ').collect::<Vec<_>>(), &[])
    };
    let work = root.path().display();
    let credentials = write(root.path(), "credentials", "ann hidden-secret");
    let mut master = start(
        "mesos-master",
        format!(
            "--ip=127.0.0.1 --port=0 --zk=zk://localhost:2181/mesos --quorum=1 --work_dir={work}/m --cluster=main --authenticate \
         --authenticators=crammd5 --credentials=file://{credentials} --acls={{}} --roles=a,b --weights=a=2"
        ),
    );
    let address = master.wait_for("listening on master@");
    let mut agent = start("mesos-slave.sh", format!("--master={address} --port=0 --work_dir={work}/a"));
    agent.wait_for("registered agent_id=");
    assert!(!get(&address, "/flags").contains("hidden-secret"));
    assert_eq!(start("mesos-resolve", address.clone()).wait().1, [address.as_str()]);
    let (_, output, errors) = start(
        "mesos-execute",
        format!("--master={address} --name=t --command=uname --checkpoint --kill_after=5mins"),
    )
    .wait();
    assert_eq!(output, ["Linux"], "{errors:?}");
    assert!(errors.concat().contains("TASK_FINISHED"), "{errors:?}");
    assert!(start("mesos-local", "--num_slaves=1 --run=true".to_owned()).wait().0.success());
}
