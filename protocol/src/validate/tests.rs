use super::*;
use crate::command::Environment;
use crate::limits::MAX_TASKS_IN_GROUP;
use crate::resources::{Reservation, ReservationKind, Scalar, Value};
use crate::step_history::{StepHistory, StepRecord};
use crate::task::{Task, TaskUsage};
use crate::wire::v1;
use crate::{Carried, KillPolicy, notation::Span};

#[track_caller]
fn assert_rejected(result: Result<(), Invalid>, part: &str) {
    let error = result.expect_err(part).to_string();
    assert!(error.contains(part), "{error:?} does not contain {part:?}");
}

#[test]
fn ids_are_validated() {
    for valid in ["a", "task-1", "a.b", "...", "20-S0", "naïve id", &"x".repeat(MAX_ID_BYTES)] {
        assert_eq!(task_id(&valid.into()), Ok(()), "{valid}");
    }
    assert_rejected(task_id(&"".into()), "The task id is empty");
    assert_rejected(executor_id(&".".into()), "The executor id can't be '.'");
    assert_rejected(agent_id(&"..".into()), "The agent id can't be '..'");
    assert_rejected(framework_id(&"a/b".into()), "The framework id 'a/b' must not contain '/'");
    assert_rejected(id("offer", "a\\b"), "must not contain '\\\\'");
    assert_rejected(id("container", "a\nb"), "The container id 'a\\nb' must not contain '\\n'");
    assert_rejected(task_id(&"a\0".into()), "must not contain '\\0'");
    assert_rejected(task_id(&"\u{85}".into()), "must not contain");
    assert_rejected(task_id(&"x".repeat(MAX_ID_BYTES + 1).into()), "longer than 255 bytes");
}

#[test]
fn roles_are_validated() {
    for valid in ["*", "prod", "a/b/c", "a-b", "a*", "...", "a.b"] {
        assert_eq!(role(&valid.into()), Ok(()), "{valid}");
    }
    for (invalid, expected) in [
        ("", "Role names cannot be the empty string"),
        ("/", "Role '/' cannot start with a slash"),
        ("/bad", "Role '/bad' cannot start with a slash"),
        ("x/", "Role 'x/' cannot end with a slash"),
        ("a//b", "Role 'a//b' cannot contain two adjacent slashes"),
        ("a/*", "Role 'a/*' cannot include '*' as a component"),
        (".", "Role '.' cannot include '.' as a component"),
        ("a/../b", "Role 'a/../b' cannot include '..' as a component"),
        ("-x", "Role component '-x' is invalid because it starts with a dash"),
        ("a/-x", "Role component '-x' is invalid because it starts with a dash"),
        ("a b", "Role component 'a b' is invalid because it contains backspace or whitespace"),
        ("a\tb", "Role component 'a\\tb' is invalid because it contains backspace or whitespace"),
        ("a(b)", "Role component 'a(b)' is invalid because it contains '('"),
    ] {
        assert_eq!(role(&invalid.into()).unwrap_err().to_string(), expected);
    }
    assert_rejected(role(&"b/".into()), "Role 'b/'");
    assert_rejected(role(&"x".repeat(256).into()), "longer than 255 bytes");
}

#[test]
fn several_roles_need_the_multi_role_capability() {
    let mut info = FrameworkInfo::new("test");
    assert_eq!(framework(&info), Ok(()));
    info.roles.clear();
    assert_rejected(framework(&info), "no role");
    info.roles.insert("-x".into());
    let error = framework(&info).unwrap_err().to_string();
    let expected = "Role component '-x' is invalid because it starts with a dash";
    assert_eq!(error, format!("'FrameworkInfo.role' is not a valid role: {expected}"));
    info.capabilities.insert(Capability::MultiRole);
    let error = framework(&info).unwrap_err().to_string();
    assert_eq!(error, format!("'FrameworkInfo.roles' contains invalid role: {expected}"));
    info.capabilities.clear();
    info.roles = ["a".into(), "b".into()].into();
    assert_eq!(framework(&info).unwrap_err().to_string(), SEVERAL_ROLES);
    info.capabilities.insert(Capability::MultiRole);
    assert_eq!(framework(&info), Ok(()));
    assert_eq!(suppressed_roles(&info, &["a".into()].into()), Ok(()));
    let error =
        suppressed_roles(&info, &["a".into(), "c".into(), "d".into()].into()).unwrap_err().to_string();
    assert_eq!(error, "Suppressed roles { c, d } are not contained in the set of roles");
    info.id = Some("a/b".into());
    assert_rejected(framework(&info), "The framework id");
    info.id = Some("f-0001".into());
    info.user = "no:body".into();
    assert_rejected(framework(&info), "The user 'no:body'");
    info.user = "nobody".into();
    info.failover_timeout = Duration::MAX;
    let many = FrameworkInfo {
        roles: (0..=MAX_ROLES).map(|number| Role::from(format!("r{number}"))).collect(),
        capabilities: [Capability::MultiRole].into(),
        ..FrameworkInfo::new("f")
    };
    assert_rejected(framework(&many), "1001 roles: at most 1000");
    assert_rejected(framework(&info), "failover timeout of the framework is longer than 15250");
}

#[test]
fn commands_are_validated() {
    assert_eq!(command(&CommandInfo::shell("")), Ok(()));
    assert_eq!(command(&CommandInfo::argv("ls", ["ls", ""]).env("A", "").env("B", "c=d")), Ok(()));
    assert_rejected(command(&CommandInfo::shell("a\0")), "The shell command must not contain NUL");
    assert_rejected(command(&CommandInfo::argv("", ["ls"])), "The command is empty");
    assert_rejected(
        command(&CommandInfo::argv("ls", ["ls", "\0"])),
        "An argument of the command must not contain NUL",
    );
    let with = |name: &str, value: &str| CommandInfo {
        environment: Environment(vec![(name.into(), value.into())]),
        ..CommandInfo::shell("true")
    };
    assert_rejected(command(&with("", "x")), "name of an environment variable is empty");
    assert_rejected(command(&with("A=B", "x")), "'A=B' must not contain '='");
    assert_rejected(command(&with("A\0", "x")), "'A\\0' must not contain");
    assert_rejected(command(&with("A", "\0")), "value of the environment variable 'A' must not contain NUL");
    let user = CommandInfo { user: Some("a\n".into()), ..CommandInfo::shell("true") };
    assert_rejected(command(&user), "The user 'a\\n'");
}

#[test]
fn output_files_must_be_in_the_sandbox() {
    let fetch = |value: &str, output_file: Option<&str>| {
        let uri = Uri {
            value: value.into(),
            executable: false,
            extract: true,
            cache: false,
            output_file: output_file.map(Into::into),
        };
        command(&CommandInfo { uris: vec![uri], ..CommandInfo::shell("true") })
    };
    assert_eq!(fetch("http://x/y", None), Ok(()));
    assert_eq!(fetch("http://x/y", Some("a/..b")), Ok(()));
    assert_rejected(fetch("", None), "A URI of the command is empty");
    for outside in ["", "/etc/passwd", "../x", "a/../../x", ".."] {
        assert_rejected(fetch("http://x/y", Some(outside)), "must be a path within the sandbox");
    }
}

fn valid_task() -> TaskInfo {
    let resources = "cpus:0.1;mem:32".parse().unwrap();
    TaskInfo::command("t1", "S0".into(), resources, CommandInfo::shell("true"))
}

#[test]
fn tasks_need_either_an_executor_or_a_command() {
    assert_eq!(task(&valid_task()), Ok(()));
    let executor = ExecutorInfo::new("e1", CommandInfo::argv("run", ["run"]));
    let custom = TaskInfo { command: None, executor: Some(executor.clone()), ..valid_task() };
    assert_eq!(task(&custom), Ok(()));
    assert_rejected(
        task(&TaskInfo { executor: Some(executor.clone()), ..valid_task() }),
        "both an executor and a command",
    );
    assert_rejected(task(&TaskInfo { command: None, ..valid_task() }), "neither an executor nor a command");
    let with = |executor| task(&TaskInfo { executor: Some(executor), ..custom.clone() });
    assert_rejected(
        with(ExecutorInfo { executor_id: "".into(), ..executor.clone() }),
        "The executor id is empty",
    );
    let empty = CommandInfo::argv("", ["x"]);
    assert_rejected(
        with(ExecutorInfo { command: empty, ..executor.clone() }),
        "The executor 'e1' is invalid: The command",
    );
    let half = "gpus:0.5".parse().unwrap();
    assert_rejected(with(ExecutorInfo { resources: half, ..executor.clone() }), "GPUs can't be shared");
    let revocable = Resource { revocable: true, ..Resource::scalar("cpus", Scalar::from_units(1)) };
    assert_rejected(
        with(ExecutorInfo { resources: revocable.into(), ..executor.clone() }),
        "'cpus' cannot be both revocable and non-revocable",
    );
    let long = Some(Duration::MAX);
    assert_rejected(with(ExecutorInfo { shutdown_grace_period: long, ..executor }), "shutdown grace period");
}

#[test]
fn tasks_need_ids_resources_and_valid_durations() {
    assert_rejected(task(&TaskInfo { task_id: "a/b".into(), ..valid_task() }), "The task id 'a/b'");
    assert_rejected(task(&TaskInfo { agent_id: "".into(), ..valid_task() }), "The agent id is empty");
    assert_rejected(task(&TaskInfo { resources: Resources::new(), ..valid_task() }), "uses no resources");
    assert_rejected(task(&TaskInfo { command: Some(CommandInfo::shell("\0")), ..valid_task() }), "NUL");
    let with = |text: &str| task(&TaskInfo { resources: text.parse().unwrap(), ..valid_task() });
    assert_eq!(with("gpus:2;cpus:1"), Ok(()));
    assert_rejected(with("gpus:1.5"), "'gpus' must be a whole number, not 1.5");
    let policy = KillPolicy::new(Some(Duration::MAX));
    assert_rejected(task(&TaskInfo { kill_policy: Some(policy), ..valid_task() }), "kill grace period");
    let most = Duration::from_nanos(MAX_DURATION_NANOS);
    assert_eq!(task(&TaskInfo { max_completion_time: Some(most), ..valid_task() }), Ok(()));
    let more = most + Duration::from_nanos(1);
    assert_rejected(
        task(&TaskInfo { max_completion_time: Some(more), ..valid_task() }),
        &Span(most).to_string(),
    );
}

#[test]
fn resources_must_be_unambiguous() {
    let both: Resources = [
        Resource::scalar("a", Scalar::from_units(1)),
        Resource::new("a", Value::Set(["x".to_owned()].into())),
    ]
    .into_iter()
    .collect();
    assert_rejected(resources(&both), "'a' has values of two types");
    let reserved = Resource {
        reservations: vec![Reservation {
            kind: ReservationKind::Dynamic,
            role: "-x".into(),
            principal: None,
            labels: Vec::new(),
            volume: None,
        }],
        ..Resource::scalar("cpus", Scalar::from_units(1))
    };
    assert_rejected(resources(&reserved.into()), "The resource 'cpus' is invalid: Role component '-x'");
    assert_rejected(
        resources(&Resource::scalar("a b", Scalar::from_units(1)).into()),
        "'a b' is not a valid name",
    );
    assert_eq!(resources(&"cpus:1;cpus(prod):2".parse().unwrap()), Ok(()));
}

/// Returns a command task and a task with a custom executor that both have these fields.
fn tasks_with(details: &v1::TaskInfo) -> [TaskInfo; 2] {
    let custom = ExecutorInfo::new("e1", CommandInfo::argv("run", ["run"]));
    let plain = TaskInfo { details: Carried::new(details), ..valid_task() };
    [plain.clone(), TaskInfo { command: None, executor: Some(custom), ..plain }]
}

#[test]
fn unsupported_fields_are_rejected() {
    let hostname = Some("a b".into());
    let container = v1::ContainerInfo { r#type: 2, hostname, ..Default::default() };
    let [command, custom] =
        tasks_with(&v1::TaskInfo { container: Some(container.clone()), ..Default::default() });
    assert_rejected(task(&command), "The container of the task is invalid: 'hostname'");
    assert_eq!(task(&custom), Ok(()), "the executor's to read");
    let details = v1::ExecutorInfo { container: Some(container), ..Default::default() };
    let mut with = custom.executor.clone().unwrap();
    with.details = Carried::new(&details);
    assert_rejected(
        task(&TaskInfo { executor: Some(with), ..custom }),
        "The container of the executor is invalid: 'hostname'",
    );
    let check = v1::TaskInfo { check: Some(v1::CheckInfo::default()), ..Default::default() };
    for task_info in tasks_with(&check) {
        assert_rejected(task(&task_info), "Task uses invalid check: CheckInfo must specify 'type'");
    }
    let limits =
        crate::ResourceLimits::parse(&[("cpus".to_owned(), v1::value::Scalar { value: 1.0 })].into())
            .unwrap();
    let [command, custom] = tasks_with(&v1::TaskInfo::default()).map(|task| TaskInfo { limits, ..task });
    assert_eq!(task(&command), Ok(()));
    assert_rejected(task(&custom), "'limits' of a task with a custom executor are not supported yet");
    let executor = custom.executor.as_ref().unwrap();
    assert_rejected(
        group_member(&custom, executor),
        "Resource limits may only be set for tasks within a task group",
    );
}

#[test]
fn limits_below_the_resources_are_rejected() {
    let limits =
        crate::ResourceLimits::parse(&[("cpus".to_owned(), v1::value::Scalar { value: 0.01 })].into())
            .unwrap();
    let [command, _] = tasks_with(&v1::TaskInfo::default()).map(|task| TaskInfo { limits, ..task });
    assert_rejected(task(&command), "The cpu limit must be greater than or equal to the cpu request");
}

#[test]
fn instructions_are_validated_and_count_toward_the_size() {
    let mut invalid = valid_task();
    invalid.needs.options.dns.push("name".to_owned());
    assert_rejected(task(&invalid), "is not an IP address");
    let mut large = valid_task();
    large.execution.setup.get_or_insert_default().stdin = Some("x".repeat(crate::limits::MAX_TASK_BYTES));
    assert_rejected(task(&large), "The description of the task has");
}

#[test]
fn instructions_for_a_custom_executor_are_refused() {
    let [_, mut custom] = tasks_with(&v1::TaskInfo::default());
    custom.needs.options.pids_limit = Some(10);
    assert_rejected(task(&custom), "A task with a custom executor cannot have");
}

#[test]
fn fields_for_display_are_accepted() {
    let network_infos = vec![v1::NetworkInfo::default()];
    let container = v1::ContainerInfo { r#type: 2, network_infos, ..Default::default() };
    let discovery = v1::DiscoveryInfo { name: Some("n".into()), ..Default::default() };
    let details =
        v1::TaskInfo { container: Some(container), discovery: Some(discovery), ..Default::default() };
    for task_info in tasks_with(&details) {
        assert_eq!(task(&task_info), Ok(()));
    }
}

/// The secret `hunter2`, as a framework sends it.
const SECRET: &str = r#"{"type": "VALUE", "value": {"data": "aHVudGVyMg=="}}"#;

/// Converts a task from Mesos's JSON.
fn task_from_json(fields: &str) -> TaskInfo {
    let json = format!(
        r#"{{"name": "t", "task_id": {{"value": "t"}}, "agent_id": {{"value": "s"}},
            "resources": [{{"name": "cpus", "type": "SCALAR", "scalar": {{"value": 1}}}}], {fields}}}"#
    );
    crate::wire::convert::task_info(crate::wire::decode(crate::wire::Format::Json, json.as_bytes()).unwrap())
}

fn command_with(secret: &str) -> String {
    format!(
        r#"{{"value": "true", "environment": {{"variables": [{{"name": "A", "type": "SECRET", "secret": {secret}}}]}}}}"#
    )
}

fn container_with(secret: &str) -> String {
    let source = format!(r#"{{"type": "SECRET", "secret": {secret}}}"#);
    format!(
        r#""container": {{"type": "MESOS", "volumes": [{{"container_path": "a", "mode": "RO", "source": {source}}}]}}"#
    )
}

#[test]
fn only_descriptions_for_processes_have_secrets() {
    let runs = r#""command": {"value": "true"}"#;
    let executor = r#""executor": {"executor_id": {"value": "e"}, "command": {"value": "true"}"#;
    let command = command_with(SECRET);
    for (fields, place) in [
        (format!(r#""command": {command}"#), "'A'"),
        (
            format!(r#"{runs}, "health_check": {{"type": "COMMAND", "command": {command}}}"#),
            "a volume or check",
        ),
        (
            format!(r#"{runs}, "check": {{"type": "COMMAND", "command": {{"command": {command}}}}}"#),
            "a volume or check",
        ),
        (format!("{runs}, {}", container_with(SECRET)), "a volume or check"),
        (format!("{executor}, {}}}", container_with(SECRET)), "a volume or check"),
        (format!("{executor}}}, {}", container_with(SECRET)), "a volume or check"),
    ] {
        let mut accepted = task_from_json(&fields);
        assert_eq!((task(&accepted), accepted.check_secret_values()), (Ok(()), Ok(())), "{fields}");
        let shown = |task: &TaskInfo| {
            let record = crate::Task::new("f".into(), task, crate::TaskState::Staging);
            format!("{task:?} {record:?}")
        };
        let wire = |task: &TaskInfo| {
            let wire = crate::wire::convert::task_info_to_wire(task, true);
            String::from_utf8(crate::wire::encode(crate::wire::Format::Json, &wire)).unwrap()
        };
        assert!(
            !shown(&accepted).contains("hunter2") && !shown(&accepted).contains("aHVudGVyMg"),
            "{fields}"
        );
        assert!(wire(&accepted).contains("aHVudGVyMg=="), "the executor gets it");
        accepted.remove_secret_values();
        assert!(!wire(&accepted).contains("aHVudGVyMg"), "{fields}");
        let error = accepted.check_secret_values().unwrap_err().to_string();
        assert!(error.contains(&format!("{place} is not available")), "{error}");
    }
}

#[test]
fn references_are_replaced_by_values() {
    let reference = r#"{"type": "REFERENCE", "reference": {"name": "db"}}"#;
    let command = command_with(reference);
    let mut task_info = task_from_json(&format!(
        r#""command": {command}, "health_check": {{"type": "COMMAND", "command": {command}}}, {}"#,
        container_with(reference)
    ));
    assert_eq!(task(&task_info), Ok(()));
    assert!(task_info.check_secret_values().is_err());
    assert_eq!(task_info.reveal_secrets(&mut |name| Err(Invalid(name.to_owned()))), Err("db".into()));
    let mut revealed = 0;
    let reveal = &mut |name: &str| {
        revealed += 1;
        Ok(format!("value of {name}").into())
    };
    task_info.reveal_secrets(reveal).unwrap();
    assert_eq!((revealed, task_info.check_secret_values()), (3, Ok(())));
    assert_eq!(task(&task_info), Ok(()));
    let fields = task_info.details();
    let volume = fields.container.unwrap().volumes[0].source.clone().unwrap().secret.unwrap();
    assert_eq!(volume.value.unwrap().data, "value of db");
    let health_check = crate::wire::convert::health_check(&fields.health_check.unwrap()).unwrap();
    let crate::Probe::Command(command) = health_check.probe else { panic!() };
    assert_eq!(command.variables(), Ok(vec![("A", "value of db")]));
}

#[test]
fn binary_secrets_become_files_and_are_refused_as_variables() {
    let reference = r#"{"type": "REFERENCE", "reference": {"name": "db"}}"#;
    let plain = r#"{"value": "true"}"#;
    let variable = format!(r#"{{"name": "A", "type": "SECRET", "secret": {reference}}}"#);
    let secret = format!(r#"{{"value": "true", "environment": {{"variables": [{variable}]}}}}"#);
    for value in [&b"a\0b"[..], b"\xff\n"] {
        let reveal = &mut |_: &str| Ok(value.into());
        let mut with_file = task_from_json(&format!(r#""command": {plain}, {}"#, container_with(reference)));
        with_file.reveal_secrets(reveal).unwrap();
        let volume = with_file.details().container.unwrap().volumes.remove(0);
        assert_eq!(volume.source.unwrap().secret.unwrap().value.unwrap().data, value);
        let in_check =
            format!(r#""command": {plain}, "health_check": {{"type": "COMMAND", "command": {secret}}}"#);
        for fields in [format!(r#""command": {secret}"#), in_check] {
            let error = task_from_json(&fields).reveal_secrets(reveal).unwrap_err();
            assert!(error.0.contains("'db' cannot be an environment variable"), "{error}");
        }
    }
}

#[test]
fn invalid_secrets_are_rejected() {
    let both = r#"{"type": "VALUE", "value": {"data": ""}, "reference": {"name": "db"}}"#;
    for (secret, error) in [
        (r#"{"type": "VALUE"}"#, "Secret of type VALUE must have the 'value' field set"),
        (r#"{"type": "REFERENCE"}"#, "Secret of type REFERENCE must have the 'reference' field set"),
        (both, "Secret of type VALUE must not have the 'reference' field set"),
        ("{}", "'secret.type' must be REFERENCE or VALUE"),
    ] {
        let fields = format!(r#""command": {{"value": "true"}}, {}"#, container_with(secret));
        assert_rejected(task(&task_from_json(&fields)), error);
    }
    // Pages show these fields.
    let with_secret =
        task_from_json(&format!(r#""command": {{"value": "true"}}, {}"#, container_with(SECRET)));
    let clear = TaskInfo { details: Carried::new(&with_secret.details()), ..with_secret };
    assert_rejected(task(&clear), "use 'set_details' for fields with secrets");
}

#[test]
fn a_conversion_error_rejects_the_task() {
    let problem = "not supported yet".to_owned();
    let error = task(&TaskInfo { problem: Some(problem.clone()), ..valid_task() }).unwrap_err();
    assert_eq!(error, Invalid(problem));
}

#[test]
fn descriptions_are_limited_in_size() {
    use crate::limits::{
        MAX_AGENT_BYTES, MAX_EXECUTOR_BYTES, MAX_FRAMEWORK_BYTES, MAX_GROUP_BYTES, MAX_TASK_BYTES,
    };
    use crate::{Attribute, AttributeValue, Attributes};
    let named = |bytes| FrameworkInfo { name: "x".repeat(bytes), ..FrameworkInfo::new("") };
    let rack = |bytes: usize| AgentInfo {
        domain: None,
        hostname: "host".into(),
        port: 1,
        resources: Default::default(),
        attributes: Attributes::from_iter([Attribute {
            name: "rack".into(),
            value: AttributeValue::Text("r".repeat(bytes)),
        }]),
        id: None,
    };
    assert_eq!(agent(&rack(MAX_AGENT_BYTES - 1000)), Ok(()));
    assert_rejected(agent(&rack(MAX_AGENT_BYTES)), "at most 2097152; shorten its attributes or resources");
    assert_eq!(framework(&named(MAX_FRAMEWORK_BYTES - 1000)), Ok(()));
    assert_rejected(framework(&named(MAX_FRAMEWORK_BYTES)), "The description of the framework has");
    assert_rejected(framework(&named(MAX_FRAMEWORK_BYTES)), "bytes: at most 262144; shorten its texts");

    let given = |bytes| ExecutorInfo {
        data: vec![0; bytes].into(),
        ..ExecutorInfo::new("e1", CommandInfo::argv("run", ["run"]))
    };
    assert_eq!(executor(&given(MAX_EXECUTOR_BYTES - 1000)), Ok(()));
    assert_rejected(executor(&given(MAX_EXECUTOR_BYTES)), "The description of the executor has");
    let custom = TaskInfo { command: None, executor: Some(given(MAX_EXECUTOR_BYTES)), ..valid_task() };
    assert_rejected(task(&custom), "bytes: at most 1048576; shorten its command");

    let task_with = |command| TaskInfo { command: Some(command), ..valid_task() };
    // Empty elements of a list count too.
    let empty = vec![String::new(); MAX_TASK_BYTES / size_of::<String>() + 1];
    assert_rejected(task(&task_with(CommandInfo::argv("run", empty))), "The description of the task has");
    let full = Environment(vec![("A".into(), "x".repeat(MAX_TASK_BYTES))]);
    let command = CommandInfo { environment: full, ..CommandInfo::shell("") };
    assert_rejected(task(&task_with(command)), "The description of the task has");
    let details = v1::TaskInfo {
        discovery: Some(v1::DiscoveryInfo { name: Some("x".repeat(MAX_TASK_BYTES)), ..Default::default() }),
        ..Default::default()
    };
    assert_rejected(
        task(&TaskInfo { details: Carried::new(&details), ..valid_task() }),
        "The description of the task has",
    );

    let tasks = vec![valid_task(); MAX_TASKS_IN_GROUP + 1];
    assert_eq!(group(&given(0), &tasks[1..]), Ok(()));
    assert_rejected(group(&given(0), &tasks), "The group has 1001 tasks: at most 1000");
    assert_rejected(
        group(&given(MAX_GROUP_BYTES / 1000), &tasks[1..]),
        "at most 15728640; shorten it, or launch fewer",
    );
}

#[test]
fn size_of_a_task_record_counts_its_history_of_steps() {
    let mut record = Task::new("f1".into(), &valid_task(), TaskState::Finished);
    record.statuses.push(TaskStatus::new("t1".into(), TaskState::Finished, Source::Executor));
    let without_steps = task_record_size(&record);
    let step = StepRecord { name: "x".repeat(30), hosts: "n".repeat(20), ..StepRecord::default() };
    let history = StepHistory { records: vec![step; 2], ..StepHistory::default() };
    record.statuses[0].usage =
        Some(Box::new(TaskUsage { steps: Some(history.into()), ..TaskUsage::default() }));
    assert_eq!(task_record_size(&record) - without_steps, 2 * (size_of::<StepRecord>() + 30 + 20));
}
