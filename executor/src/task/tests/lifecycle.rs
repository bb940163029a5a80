//! Scripts for the lifecycle. Each line is an input, and the outputs that it must cause.

use std::time::Duration;

use libactor::{Machine, Time};
use protocol::task::CommandRequest;
use protocol::task_files::FilesReceipt;
use protocol::time_limit::NewTimeLimit;
use protocol::volumes::BorrowedVolume;
use protocol::wire::convert::member_policy;
use protocol::{CheckStatus, CommandInfo, ContainerId, Label, Resources, TaskInfo};

use crate::checks::CheckReport;
use crate::container::end::CommandEnd;
use crate::container::link::{CommandEvent, CommandOrder};
use crate::task::lifecycle::{Input, Lifecycle, Output};

/// Parses a name with properties, such as `a kind=init`.
fn task(text: &str) -> TaskInfo {
    let mut words = text.split(' ');
    let mut task =
        TaskInfo::command(words.next().unwrap(), "agent".into(), Resources::new(), CommandInfo::shell(""));
    for (key, value) in words.map(|word| word.split_once('=').unwrap()) {
        match key {
            "limit" => task.max_completion_time = Some(seconds(value)),
            "guest" => task.needs.borrowed_volumes.push(BorrowedVolume {
                role: "r".into(),
                id: value.to_owned(),
                container_path: value.to_owned(),
                read_only: true,
                is_guest: true,
            }),
            "warn" => task.execution.warning = Some(value.parse().unwrap()),
            _ => task.labels.push(Label { key: format!("meseta.pod.{key}"), value: Some(value.to_owned()) }),
        }
    }
    task.supervision.member = member_policy(task.supervision.member, &task.labels).unwrap();
    task
}

fn container(name: &str) -> ContainerId {
    ContainerId::from("pod").child(name)
}

fn seconds(text: &str) -> Duration {
    Duration::from_secs(text.parse().unwrap())
}

fn input(words: &[&str]) -> Input {
    let event = match *words {
        ["start"] => return Input::Start,
        ["shutdown", within] => return Input::Shutdown { within: seconds(within) },
        ["limit", serial, limit] => {
            return Input::TimeLimit(NewTimeLimit { serial: serial.parse().unwrap(), limit: seconds(limit) });
        }
        ["kill", name, ..] => {
            return Input::Kill { task_id: name.into(), grace: words.get(2).copied().map(seconds) };
        }
        ["launched", _] => CommandEvent::Started { networks: None },
        ["exiting", _] => CommandEvent::Exited { wait_status: Ok(0) },
        ["replied", _] => CommandEvent::Reply(FilesReceipt { files_digest: 1, failure: None }),
        ["message"] => return Input::Message(CommandRequest::Notice(String::new())),
        ["rejected", _] => CommandEvent::NotStarted { message: "no".to_owned(), cause: None },
        ["checked", _, code] => {
            CommandEvent::Checked(CheckReport::Check(CheckStatus::Command(code.parse().ok())))
        }
        ["unhealthy", _] => CommandEvent::Checked(CheckReport::Kill { message: String::new() }),
        ["exited", _, status] => CommandEvent::Ended(Box::new(CommandEnd::new(Ok(status.parse().unwrap())))),
        _ => panic!("unknown input {words:?}"),
    };
    Input::Container { container_id: container(words[1]), event }
}

#[track_caller]
fn run(tasks: &str, script: &str) {
    let mut group =
        Lifecycle::new(tasks.split(", ").map(task).map(|task| (container(&task.name), task)), None);
    let mut now = Time::default();
    for line in script.lines() {
        let (cause, expected) = line.split_once(':').unwrap();
        let mut out = Vec::new();
        match cause.split_whitespace().collect::<Vec<_>>()[..] {
            ["after", span] => {
                now = now + seconds(span);
                assert_eq!(group.deadline(), Some(now), "{line}");
                group.tick(now, &mut out);
            }
            ["wait", span] => now = now + seconds(span),
            [word @ ("pause" | "continue")] => group.handle(now, Input::Pause(word == "pause"), &mut out),
            ref words => group.handle(now, input(words), &mut out),
        }
        group.check();
        let describe = |output| match output {
            Output::Launch { container_id, .. } => format!("launch {}", container_id.name()),
            Output::Order { container_id, order } => match order {
                CommandOrder::Expire => format!("expire {}", container_id.name()),
                CommandOrder::Terminate => format!("signal {} 15", container_id.name()),
                CommandOrder::Kill => format!("signal {} 9", container_id.name()),
                CommandOrder::Warn(warning) => format!("warn {} {}", container_id.name(), warning.name),
                CommandOrder::Pause => format!("pause {}", container_id.name()),
                CommandOrder::Continue => format!("continue {}", container_id.name()),
                CommandOrder::Message(_) => format!("message {}", container_id.name()),
            },
            Output::Reply(_) => "reply".to_owned(),
            Output::EndServing(task_id) => format!("unlist {task_id}"),
            Output::Withdraw(task_id) => format!("withdraw {task_id}"),
            Output::Update(status) => format!("{} {:?}", status.task_id, status.state),
        };
        assert_eq!(out.into_iter().map(describe).collect::<Vec<_>>().join(", "), expected.trim(), "{line}");
    }
    assert!(group.has_ended());
}

#[test]
fn failed_task_ends_its_group_and_finished_one_does_not() {
    let script = "start: a Starting, b Starting, c Starting, launch a, launch b, launch c
        launched a: a Running
        launched b: b Running
        launched c: c Running
        exited a 0: a Finished
        exited b 256: b Failed, c Killing, signal c 15
        after 3: signal c 9
        exited c 9: c Killed";
    run("a, b, c", script);
}

#[test]
fn init_tasks_run_in_order_and_sidecars_end_last() {
    let script = "start: m Starting, s Starting, i Starting, j Starting, launch i
        launched i: i Running
        exited i 0: i Finished, launch j
        launched j: j Running
        exited j 0: j Finished, launch m, launch s
        launched s: s Running
        launched m: m Running
        exited m 0: m Finished, signal s 15
        exited s 15: s Finished";
    run("m, s kind=sidecar, i kind=init, j kind=init", script);
}

#[test]
fn failed_init_task_prevents_the_others() {
    let script = "start: i Starting, m Starting, s Starting, launch i
        rejected i: i Failed, m Killed, s Killed";
    run("i kind=init, m, s kind=sidecar", script);
}

#[test]
fn kill_ends_the_group_and_later_kills_shorten_the_grace_period() {
    let script = "start: a Starting, b Starting, s Starting, launch a, launch b, launch s
        launched a: a Running
        launched s: s Running
        kill other:
        kill a 60: a Killing, signal a 15, b Killing, signal b 15
        rejected b: b Killed
        kill a 10:
        after 10: signal a 9
        exited a 9: a Killed, s Killing, signal s 15
        exited s 0: s Killed";
    run("a, b, s kind=sidecar", script);
}

#[test]
fn task_that_may_fail_is_killed_alone() {
    let script = "start: a Starting, b Starting, launch a, launch b
        launched a: a Running
        kill a: a Killing, signal a 15
        exited a 15: a Killed
        launched b: b Running
        exited b 0: b Finished";
    run("a on_failure=continue, b", script);
}

#[test]
fn group_runs_when_all_its_tasks_are_ready() {
    let script = "start: a Starting, b Starting, launch a, launch b
        launched a:
        launched b:
        checked a 1:
        checked a 0: a Running, b Running
        checked a 1: a Running
        unhealthy b: b Killing, signal b 15
        exited b 15: b Killed, a Killing, signal a 15
        checked a 0:
        exited a 15: a Killed";
    run("a readiness=check, b", script);
}

#[test]
fn completion_time_and_shutdown_limit_the_tasks_of_a_group() {
    let script = "start: a Starting, b Starting, launch a, launch b
        launched a: a Running
        after 7: withdraw a, expire a
        shutdown 1: b Killing, signal b 15
        launched b:
        after 1: signal a 9, signal b 9
        exited a 9: a Failed
        exited b 9: b Killed";
    run("a limit=7, b", script);
}

#[test]
fn sidecars_stop_last_in_a_shutdown_and_within_its_time() {
    let script = "start: m Starting, s Starting, launch m, launch s
        shutdown 4: m Killing, signal m 15
        after 3: signal m 9
        exited m 9: m Killed, s Killing, signal s 15
        after 1: signal s 9
        exited s 9: s Killed";
    run("m, s kind=sidecar", script);
}

#[test]
fn killed_sidecar_outlasts_the_tasks_that_are_stopping() {
    let script = "start: m Starting, s Starting, t Starting, launch m, launch s, launch t
        kill t: t Killing, signal t 15
        exited t 15: t Killed
        kill m: m Killing, signal m 15
        kill s:
        exited m 15: m Killed, s Killing, signal s 15
        exited s 15: s Killed";
    run(
        "m on_failure=continue, s kind=sidecar on_failure=continue, t kind=sidecar on_failure=continue",
        script,
    );
    let script = "start: m Starting, s Starting, launch m, launch s
        kill s 10: m Killing, signal m 15
        exited m 15: m Killed, s Killing, signal s 15
        after 10: signal s 9
        exited s 9: s Killed";
    run("m, s kind=sidecar", script);
}

#[test]
fn newest_time_limit_applies_to_the_main_tasks() {
    let script = "start: m Starting, s Starting, launch m, launch s
        launched m: m Running
        launched s: s Running
        limit 2 20:
        limit 1 9:
        after 20: withdraw m, expire m
        limit 3 99:
        after 3: signal m 9
        exited m 9: m Failed, s Killing, signal s 15
        exited s 15: s Killed";
    run("m limit=7, s kind=sidecar", script);
}

#[test]
fn only_tasks_with_a_time_limit_are_warned_before_it() {
    let script = "start: a Starting, s Starting, launch a, launch s
        launched a: a Running
        launched s: s Running
        after 50: warn a USR1
        limit 1 100:
        after 40: warn a USR1
        after 10: withdraw a, expire a
        exited a 15: a Failed, s Killing, signal s 15
        exited s 15: s Killed";
    run("a limit=60 warn=USR1@10, s kind=sidecar warn=USR1@10", script);
}

#[test]
fn kill_after_the_exit_of_a_command_does_not_change_its_result() {
    let script = "start: a Starting, launch a
        launched a: a Running
        exiting a: unlist a
        kill a:
        after 3: signal a 9
        exited a 0: a Finished";
    run("a", script);
}

#[test]
fn messages_reach_only_the_first_task_while_it_runs() {
    let script = "start: a Starting, b Starting, launch a, launch b
        launched b: b Running
        message:
        launched a: a Running
        message: message a
        exited a 0: a Finished
        message:
        exited b 0: b Finished";
    run("a, b", script);
}

#[test]
fn only_the_first_task_replies_to_the_framework() {
    let script = "start: a Starting, b Starting, launch a, launch b
        replied b:
        replied a: reply
        exited a 0: a Finished
        exited b 0: b Finished";
    run("a, b", script);
}

#[test]
fn guest_of_a_volume_starts_after_its_owner() {
    let script = "start: a Starting, g Starting, b Starting, launch a, launch b
        launched b: b Running
        launched a: a Running, launch g
        exited a 0: a Finished
        exited g 0: g Finished
        exited b 0: b Finished";
    run("a, g guest=v, b", script);
    let script = "start: g Starting, a Starting, launch a
        launched a: launch g, a Running
        exited g 0: g Finished
        exited a 0: a Finished";
    run("g guest=v, a", script);
}

#[test]
fn task_at_its_time_limit_is_withdrawn_from_traffic() {
    let script = "start: a Starting, launch a
        launched a: a Running
        after 7: withdraw a, expire a
        exited a 15: a Failed";
    run("a limit=7", script);
}

#[test]
fn time_of_a_shutdown_counts_from_its_start_for_tasks_that_are_stopping() {
    let script = "start: a Starting, b Starting, launch a, launch b
        kill a 60: a Killing, signal a 15
        kill b 10: b Killing, signal b 15
        after 10: signal b 9
        exited b 9: b Killed
        shutdown 4:
        after 4: signal a 9
        exited a 9: a Killed";
    run("a on_failure=continue, b on_failure=continue", script);
}

#[test]
fn shutdown_stops_sidecars_without_waiting_for_the_agent() {
    let script = "start: m Starting, s Starting, launch m, launch s
        shutdown 4: m Killing, signal m 15
        exiting m: unlist m, s Killing, signal s 15
        exited m 15: m Killed
        exited s 15: s Killed";
    run("m, s kind=sidecar", script);
}

#[test]
fn paused_group_starts_nothing_and_is_killed_without_running_again() {
    let script = "start: m Starting, i Starting, launch i
        launched i: i Running
        pause: pause i
        exited i 0: i Finished
        continue: launch m
        launched m: m Running
        pause: pause m
        wait 1:
        kill m: m Killing, signal m 15
        after 0: signal m 9
        continue:
        exited m 9: m Killed";
    run("m, i kind=init", script);
}
