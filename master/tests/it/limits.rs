//! Calls that exceed a limit.

use crate::script::Script;

fn ready() -> Script {
    let mut script = Script::new();
    for line in ["s1 subscribe", "a1 register h1 cpus:4;mem:1024;disk:1000"] {
        script.feed(line).expect("a valid line");
    }
    script
}

fn many(count: usize, word: impl Fn(usize) -> String) -> String {
    (0..count).map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn call_that_reconciles_too_many_tasks_is_ignored() {
    let mut script = ready();
    let reconcile = format!("s1 0000 reconcile {}", many(50_001, |number| format!("t{number}")));
    assert_eq!(script.feed(&reconcile), Ok(vec![]));
    assert_eq!(script.feed("counters dropped_messages"), Ok(vec!["  dropped_messages = 1".to_owned()]));
}

#[test]
fn call_that_launches_too_many_tasks_rejects_each_and_returns_the_offer() {
    let mut script = ready();
    let tasks = many(50_001, |number| format!("t{number}@S0{{cpus:0.001}}"));
    let output = script.feed(&format!("s1 0000 accept O0 {tasks} refuse=0s")).expect("a valid line");
    let rejected = |line: &&String| line.contains("A call can launch at most 50000 tasks, not 50001");
    assert_eq!(output.iter().filter(rejected).count(), 50_001, "{:?}", output.first());
    let output = script.feed("+1s").expect("a valid line");
    assert!(output.iter().any(|line| line.starts_with("s1 <- offer O1 S0")), "{output:?}");
}

#[test]
fn call_with_too_many_operations_applies_none() {
    let mut script = ready();
    let operations = many(1001, |_| "reserve{cpus(r,DYNAMIC):0.001}".to_owned());
    let output = script.feed(&format!("s1 0000 accept O0 {operations} launch t@S0{{cpus:1}}")).unwrap();
    assert!(output.iter().any(|line| line.contains("at most 1000 operations")), "{output:?}");
    assert!(!output.iter().any(|line| line.starts_with("a1 <-")), "{output:?}");
}

#[test]
fn call_with_an_endless_list_is_ignored() {
    let mut script = ready();
    let tasks = many(102_401, |number| format!("t{number}@S0{{cpus:0.001}}"));
    assert_eq!(script.feed(&format!("s1 0000 accept O0 {tasks}")), Ok(vec![]));
}

#[test]
fn group_with_too_many_tasks_is_rejected() {
    let mut script = ready();
    let tasks = many(1_001, |number| format!("t{number}@S0{{cpus:0.001}}"));
    let output = script.feed(&format!("s1 0000 accept O0 group+e1{{cpus:0.5;mem:64;disk:10}} {tasks}"));
    let output = output.expect("a valid line");
    let rejected = |line: &&String| line.contains("The group has 1001 tasks: at most 1000");
    assert_eq!(output.iter().filter(rejected).count(), 1_001, "{:?}", output.first());
}

#[test]
fn rejection_does_not_repeat_an_invalid_id() {
    let mut script = ready();
    let output = script.feed(&format!("s1 0000 accept ={} t1@S0{{cpus:1}}", "x".repeat(10_000)));
    let output = output.expect("a valid line").join("\n");
    assert!(output.contains("is no longer valid") && output.len() < 1_000, "{output}");
}

#[test]
fn large_records_of_tasks_are_charged_to_their_team() {
    let mut script = Script::new();
    let mut feed = |line: &str| script.feed(line).expect("a valid line").join("\n");
    feed(
        r#"policy {"update_team": {"name": "users", "expected": {}, "team": {"limits": {"stored_bytes": 10000}}}}"#,
    );
    feed("a1 register h1 cpus:4");
    feed("as framework bob");
    feed("s1 subscribe user=bob");
    let tasks = many(6, |number| format!("t{number}@S0{{cpus:0.1}}"));
    feed(&format!("s1 0000 accept O0 label={} {tasks} refuse=0s", "x".repeat(900_000)));
    let rejected = feed("s1 0000 accept O1 t@S0{cpus:0.1} refuse=600s");
    assert!(rejected.contains("need too much of the master's memory"), "{rejected}");

    feed("as framework alice");
    feed("s2 subscribe user=alice");
    assert!(feed("s2 0001 accept O2 t@S0{cpus:0.1} refuse=600s").contains("run 0001/t"));
    feed("s2 0001 suppress");

    // The ended tasks are still in the history, which has to make room.
    feed("as framework bob");
    for number in 0..6 {
        feed(&format!("a1 update 0000 t{number} FINISHED u{number}"));
        feed(&format!("s1 0000 ack S0 t{number} u{number}"));
    }
    feed("+10s");
    let output = feed("s1 0000 accept O3 t@S0{cpus:0.1}");
    assert!(output.contains("run 0000/t"), "{output}");
}

#[test]
fn invalid_role_of_a_reported_framework_is_ignored() {
    let mut script = Script::new();
    let role = "a/".repeat(200) + "a";
    let line = format!("a1 reregister =S77 h1 cpus:4 framework==G:{role} task==G/t1:RUNNING{{cpus:1}}");
    script.feed(&line).expect("a valid line");
    let framework = script.master.frameworks().values().next().expect("the framework of the task");
    assert!(framework.info.roles.iter().all(protocol::Role::is_default));
}

#[test]
fn long_reason_is_not_copied_for_each_task() {
    let mut script = Script::new();
    let mut feed = |line: &str| script.feed(line).expect("a valid line");
    feed("s1 subscribe roles=a suppressed=a multi_role partition_aware meseta.planning=true");
    feed("a1 register h1 cpus:8");
    let duplicates = many(2, |_| "x".repeat(100_000) + "@S0{cpus:1}");
    let output = feed(&format!("s1 0000 accept direct:S0/a {duplicates} short@S0{{cpus:1}}"));
    let status = output.iter().find(|line| line.contains("TASK_ERROR short")).expect("a rejection");
    assert!(status.contains("duplicate ID") && status.len() < 5_000, "{status:.200}");
}

#[test]
fn framework_with_a_large_description_launches_fewer_tasks_in_a_call() {
    let mut script = Script::new();
    let mut feed = |line: &str| script.feed(line).expect("a valid line");
    feed(&format!("s1 subscribe name={}", "x".repeat(250_000)));
    feed("a1 register h1 cpus:4;mem:1024");
    let tasks = many(1_100, |number| format!("t{number}@S0{{cpus:0.001}}"));
    let output = feed(&format!("s1 0000 accept O0 {tasks}"));
    assert_eq!(output.iter().filter(|line| line.contains("use several calls")).count(), 1_100);
}

#[test]
fn long_reason_is_not_copied_for_each_member_of_a_group() {
    let tasks = format!("short@S0{{cpus:1}} problem={} bad@S0{{cpus:1}}", "x".repeat(100_000));
    let output = ready().feed(&format!("s1 0000 accept O0 group+e1{{cpus:0.5;mem:64;disk:10}} {tasks}"));
    let output = output.expect("a valid line");
    let status = output.iter().find(|line| line.contains("TASK_ERROR short")).expect("a rejection");
    assert!(status.contains("xxx") && status.len() < 5_000, "{status:.200}");
}

#[test]
fn only_a_planning_framework_reserves_a_volume_without_a_limit() {
    for (label, expected) in [("", "without a limit needs"), (" meseta.planning=true", "a1 <- apply")] {
        let mut script = Script::new();
        for line in [&format!("s1 subscribe roles=r{label}"), "a1 register h1 cpus:4;mem:1024;disk:9", "+1s"]
        {
            script.feed(line).expect("a valid line");
        }
        let output = script.feed("s1 0000 accept O0 reserve_unlimited/id{disk(r,DYNAMIC):1}");
        let output = output.expect("a valid line").join("\n");
        assert!(output.contains(expected), "{output}");
    }
}

/// Returns a master with teams and an agent, whose next calls come from an ordinary user.
fn ready_for_a_member() -> Script {
    let mut script = Script::new();
    let team = r#"policy {"create_team": {"name": "ml", "team": {"roles": ["ml"], "members": {"alice": "deploy"}}}}"#;
    for line in [team, "a1 register h1 cpus:4;mem:1024", "as framework mallory"] {
        script.feed(line).expect("a valid line");
    }
    script
}

#[test]
fn messages_of_a_team_cannot_fill_the_link_to_an_agent() {
    let mut script = ready_for_a_member();
    script.feed("s1 subscribe").unwrap();
    let flood = format!("s1 0000 message S0 e1 {}", "x".repeat(1 << 20));
    let forwarded = (0..20).filter(|_| !script.feed(&flood).unwrap().is_empty()).count();
    assert_eq!(forwarded, 8);
    script.feed("as framework alice").unwrap();
    script.feed("s2 subscribe").unwrap();
    assert_eq!(script.feed("s2 0001 message S0 e1 hello").unwrap(), ["a1 <- message 0001/e1 hello"]);
}

#[test]
fn invalid_ids_are_not_forwarded_to_agents() {
    let mut script = ready();
    let long = "x".repeat(10_000);
    for line in [format!("s1 0000 shutdown {long} S0"), format!("s1 0000 ack S0 {long} u1")] {
        assert_eq!(script.feed(&line), Ok(vec![]));
    }
}

#[test]
fn frameworks_of_a_team_share_a_limit_of_roles() {
    let mut script = ready_for_a_member();
    let roles = many(128, |number| format!("users/mallory/r{number}")).replace(' ', ",");
    let first = script.feed(&format!("s1 subscribe roles={roles} multi_role")).unwrap().join("\n");
    assert!(first.contains("subscribed 0000"), "{first}");
    script.feed("s4 subscribe").unwrap();
    let again = script.feed(&format!("s2 subscribe id=0000 roles={roles} multi_role")).unwrap().join("\n");
    assert!(again.contains("subscribed 0000"), "{again}");
    let second = script.feed(&format!("s3 subscribe roles={roles} multi_role")).unwrap().join("\n");
    assert!(second.contains("257 roles together"), "{second}");
}

#[test]
fn reconciliation_reports_a_running_task_once() {
    let mut script = ready();
    script.feed("s1 0000 accept O0 t1@S0{cpus:1}").unwrap();
    assert_eq!(script.feed("s1 0000 reconcile t1 t1 t1").unwrap().len(), 1);
}

#[test]
fn gang_with_thousands_of_resource_names_is_rejected() {
    let mut script = Script::new();
    script.feed("s1 subscribe meseta.gangs=true").unwrap();
    let resources = many(1000, |number| format!("r{number}:1")).replace(' ', ";");
    script.feed(&format!("s1 0000 request 1{{{resources}}}")).unwrap();
    let explanation = script.feed("why 0000").unwrap().join("\n");
    assert!(explanation.contains("name fewer resources"), "{explanation}");
}

#[test]
fn descriptions_of_executors_are_charged_to_their_team() {
    let mut script = Script::new();
    let mut feed = |line: &str| script.feed(line).expect("a valid line").join("\n");
    feed(
        r#"policy {"update_team": {"name": "users", "expected": {}, "team": {"limits": {"stored_bytes": 10000}}}}"#,
    );
    feed("a1 register h1 cpus:4");
    feed("as framework bob");
    feed("s1 subscribe user=bob");
    let command = "x".repeat(900_000);
    let tasks = many(6, |number| format!("t{number}@S0{{cpus:0.1}}+e{number}!{command}{{cpus:0.1}}"));
    feed(&format!("s1 0000 accept O0 {tasks} refuse=0s"));
    let rejected = feed("s1 0000 accept O1 t@S0{cpus:0.1} refuse=600s");
    assert!(rejected.contains("need too much of the master's memory"), "{rejected}");
}

#[test]
fn size_of_a_group_is_checked_before_its_tasks_are_authorized() {
    let mut script = ready_for_a_member();
    script.feed("s1 subscribe user=root").unwrap();
    let tasks = many(1_001, |number| format!("t{number}@S0{{cpus:0.001}}"));
    let output = script.feed(&format!("s1 0000 accept O0 group+e1{{cpus:0.5;mem:64}} {tasks}")).unwrap();
    assert!(output[0].contains("The group has 1001 tasks"), "{}", output[0]);
}
