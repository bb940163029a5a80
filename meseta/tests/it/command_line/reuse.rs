//! A container runs the next task of its user only if the last one has left nothing in it.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use nix::libc::{SYS_add_key, SYS_mq_open, SYS_request_key};
use nix::sys::signal::{Signal, kill};
use serde_json::Value;

use super::Workplace;
use crate::support::{TIMEOUT, start_agent_with, wait_until};

/// Number of tasks in each array. A task may start while the container of its predecessor is still being tested.
const TASKS: usize = 4;
/// Prints the start time of the supervisor, and the name of the cgroup.
const IDENTIFY: &str = "echo $(cut -d' ' -f22 /proc/1/stat) $(sed -n 's|^0::.*/||p' /proc/self/cgroup)";

/// Long enough for the next task even on an emulated machine.
const IDLE_TIME: &str = "--container_idle_time=20secs";

impl Workplace {
    fn start_for_all_users() -> Self {
        let place = Self::start_with(&[], &["--private_tmp", IDLE_TIME]);
        fs::set_permissions(place.path(""), fs::Permissions::from_mode(0o777)).unwrap();
        place
    }

    /// Runs a script in tasks that follow each other, and that must all succeed. Returns their distinct containers.
    #[track_caller]
    fn run_series(&self, name_and_flags: &str, script: &str) -> BTreeSet<String> {
        let flags = format!("--cpus=0.1 --mem=64MB --array=1-{TASKS}%1 --name={name_and_flags}");
        let job = self
            .spawn(&format!("submit --wait {flags} --command"), &[&format!("set -e; {IDENTIFY}; {script}")]);
        // On an emulated machine, a series takes almost as long as a test usually waits.
        let (status, _, errors) = job.wait_at_most(4 * TIMEOUT);
        let name = name_and_flags.split(' ').next().unwrap();
        assert!(status.success(), "{name}: {errors:?} {}", self.succeed(&format!("logs {name}")));
        let lines = self.succeed(&format!("logs {name} --stdout --no-prefix"));
        assert_eq!(lines.lines().count(), TASKS, "{name}: {lines}");
        lines.lines().map(str::to_owned).collect()
    }

    /// The private `/tmp` of an idle container is removed after its cgroups.
    fn await_no_idle_tmp(&self) {
        wait_until("no idle container has a /tmp", || {
            fs::read_dir(self.path("agent/idle")).unwrap().count() == 0
        });
    }

    fn ended_tasks(&self) -> Vec<Value> {
        serde_json::from_str(&self.succeed("team usage --tasks -o json")).unwrap()
    }
}

fn has_cgroup(container: &str) -> bool {
    let name = container.split(' ').nth(1).unwrap();
    !Command::new("find").args(["/sys/fs/cgroup", "-name", name]).output().unwrap().stdout.is_empty()
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn tasks_of_one_user_share_a_container_until_it_expires() {
    let place = Workplace::start_for_all_users();
    let script = "test $PWD = $MESOS_SANDBOX; test ! -e own; touch own; rm $(mktemp); test $(umask) = 0022; \
                  test $(cat /proc/self/oom_score_adj) = 200; test $(ls /proc/self/fd | wc -l) -le 5; \
                  test -d .meseta-tmp; echo to $MESETA_INDEX >/dev/stderr";
    let containers = place.run_series("clean --user=nobody", script);
    assert!(containers.len() < TASKS, "{containers:?}");
    assert_eq!(place.spawn("logs clean --stderr --no-prefix", &[]).wait().2.len(), TASKS);
    let of_root = place.run_series("other", "true");
    assert!(of_root.len() < TASKS && of_root.is_disjoint(&containers), "{of_root:?}");
    wait_until("the idle containers have ended", || {
        !containers.iter().chain(&of_root).any(|one| has_cgroup(one))
    });
    place.await_no_idle_tmp();
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn idle_time_of_zero_gives_each_task_a_new_container() {
    let place = Workplace::start_with(&[], &["--container_idle_time=0secs"]);
    assert_eq!(place.run_series("new", "true").len(), TASKS);
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn container_with_a_leftover_runs_no_further_task() {
    let place = Workplace::start_for_all_users();
    let create_queue = format!("perl -e 'exit(syscall({SYS_mq_open}, my $name = \"q\", 0302, 0600, 0) < 0)'");
    for (name, script) in [
        ("tmp --user=nobody", "mkdir /tmp/left"),
        ("var-tmp --user=nobody", "mkdir /var/tmp/left"),
        ("shm --user=nobody", "mkdir /dev/shm/left"),
        ("segment --user=nobody", "ipcmk --shmem 4096 >&2"),
        ("semaphore --user=nobody", "ipcmk --semaphore 1 >&2"),
        ("messages --user=nobody", "ipcmk --queue >&2"),
        ("posix-queue --user=nobody", &create_queue),
        ("limit --user=nobody", "test $(ulimit -n) != 99; prlimit --pid 1 --nofile=99"),
        ("nice --user=nobody", "test $(nice) = 0; renice -n 3 -p 1 >&2"),
        ("io-priority --user=nobody", "ionice -c 3 -p 1"),
        ("moved-tmp --user=nobody", "mv .meseta-tmp mine; mkdir -p .meseta-tmp/tmp .meseta-tmp/var_tmp"),
        ("beside-tmp", "mkdir .meseta-tmp/left"),
        ("moved-source", "mv .meseta-tmp/tmp mine"),
        ("mount", "test ! -e /mnt/left; mount -t tmpfs none /mnt; touch /mnt/left"),
        ("mode", "test -k /tmp; chmod 777 /tmp"),
        ("cache --user=nobody", "head -c 20M /dev/zero >big"),
    ] {
        assert_eq!(place.run_series(name, script).len(), TASKS, "{name}");
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn next_task_finds_no_process_key_or_changed_cgroup() {
    let place = Workplace::start_for_all_users();
    let arguments = "my $type = \"user\", my $name = \"left\"";
    let key = format!(
        "perl -e 'exit(syscall({SYS_request_key}, {arguments}, 0, 0) >= 0)'; \
         perl -e 'exit(syscall({SYS_add_key}, {arguments}, my $value = \"x\", 1, -3) < 0)'"
    );
    let cgroup = "set -- $(find /sys/fs/cgroup -name pids.max -path \"*/$(sed -n 's|^0::.*/||p' /proc/self/cgroup)/*\"); \
                  test $(cat $1) != 77; echo 77 >$1";
    for (name, script) in [
        ("process --user=nobody", "test -z \"$(grep -lx sleep /proc/[0-9]*/comm)\"; setsid sleep 1000 &"),
        ("key --user=nobody", &key),
        ("cgroup", cgroup),
    ] {
        assert!(place.run_series(name, script).len() < TASKS, "{name}");
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn task_is_not_charged_for_an_earlier_one() {
    let place = Workplace::start_for_all_users();
    let hog = "head -c $((MESETA_INDEX / 2 * 4))M /dev/zero >cached; head -c 6M /dev/zero | tail | wc -c >&2; timeout 3 sh -c 'while :; do :; done' || true";
    let containers = place.run_series("uneven", &format!("if [ $MESETA_INDEX -le 2 ]; then {hog}; fi"));
    assert!(containers.len() < TASKS, "{containers:?}");
    wait_until("all tasks are in the accounts", || place.ended_tasks().len() == TASKS);
    // Only the peak may be absent, if that of an earlier task hides it.
    assert!(place.ended_tasks().iter().all(|task| task["used"]["cpu_ms"].is_u64()));
    for measure in ["cpu_ms", "peak_mem_bytes"] {
        let mut used = Vec::from_iter(
            place.ended_tasks().iter().map(|task| task["used"][measure].as_u64().unwrap_or(0)),
        );
        used.sort();
        let margin = if measure == "cpu_ms" { used[TASKS - 2] / 2 } else { 4 << 20 };
        assert!(
            used[TASKS - 3] + margin < used[TASKS - 2],
            "only two tasks have done the work: {measure} {used:?}"
        );
        assert!(measure == "cpu_ms" || used[TASKS - 3] < 4 << 20, "cached files are not passed on: {used:?}");
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn task_that_vanishes_without_its_agent_is_charged() {
    // The agents of other tests would remove the empty cgroup, as that of an agent which has ended.
    let flags = ["--cgroups_root=meseta-test-vanished"];
    let mut place = Workplace::start_with(&[], &flags);
    let script = format!("head -c 6M /dev/zero | tail >/dev/null; touch {}; sleep 600", place.path("done"));
    place.spawn("submit --name=lost --cpus=0.1 --mem=64MB --command", &[&script]).wait();
    wait_until("the task has done its work", || fs::exists(place.path("done")).unwrap());
    let supervisor = place.supervisor();
    place.agent = None;
    kill(supervisor, Signal::SIGKILL).unwrap();
    wait_until("the container has ended", || {
        fs::read(format!("/proc/{supervisor}/cmdline")).unwrap_or_default().is_empty()
    });
    place.restart_agent(&flags);
    wait_until("the task is in the accounts", || !place.ended_tasks().is_empty());
    let used = &place.ended_tasks()[0]["used"];
    assert!(used["cpu_ms"].is_u64() && used["peak_mem_bytes"].as_u64() > Some(6 << 20), "{used}");
    place.succeed("stop lost");
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn tasks_run_once_if_the_agent_crashes_between_them() {
    let mut place = Workplace::start_for_all_users();
    for point in ["container-detached", "container-idle", "container-taken", "container-handed-over"] {
        place.agent = None;
        let flags = [
            "--resources=cpus:4;mem:1024;disk:1024",
            "--hostname=node1",
            "--gc_disk_headroom=0",
            "--private_tmp",
            IDLE_TIME,
        ];
        let agent =
            start_agent_with(place.directory.path(), &place.address, &flags, &[("MESETA_DIE_AT", point)]);
        let flags = format!("--name={point} --cpus=0.1 --mem=64MB --array=1-{TASKS}%1");
        place.spawn(&format!("submit {flags} --command"), &[IDENTIFY]).wait();
        assert_eq!(agent.wait().0.signal(), Some(Signal::SIGKILL as i32), "{point}");
        place.restart_agent(&["--private_tmp"]);
        place.succeed(&format!("wait {point}"));
        let containers = place.succeed(&format!("logs {point} --all --stdout --no-prefix"));
        assert_eq!(containers.lines().count(), TASKS, "{point}: {containers}");
        wait_until(&format!("the cgroups of {point} are removed"), || !containers.lines().any(has_cgroup));
        place.await_no_idle_tmp();
    }
}

#[test]
#[ignore = "system test: needs root and cgroups"]
fn task_in_a_reused_container_survives_its_agent() {
    let mut place = Workplace::start_with(&[], &[IDLE_TIME]);
    let report = place.path("container");
    // The first task whose cgroup has the ID of another container waits.
    let script = format!(
        "cd {}; if ! grep -q ${{MESETA_CONTAINER_MARK#*/}} /proc/self/cgroup && mkdir once; then {IDENTIFY} >{report}; {}; echo survived; fi",
        place.path(""),
        place.gate("go")
    );
    place
        .spawn(
            &format!("submit --name=series --cpus=0.1 --mem=64MB --array=1-{TASKS}%1 --command"),
            &[&script],
        )
        .wait();
    let container = || fs::read_to_string(&report).unwrap_or_default();
    wait_until("a task runs in a reused container", || container().ends_with('\n'));
    place.restart_agent(&[]);
    place.run_series("meanwhile", "true");
    assert!(has_cgroup(container().trim_end()));
    place.open("go");
    place.succeed("wait series");
    assert_eq!(place.succeed("logs series --stdout --no-prefix"), "survived");
    wait_until("the cgroups are removed", || !has_cgroup(container().trim_end()));
}
