use std::borrow::Cow;

use protocol::UnixTime;
use protocol::notation::Span;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema, schema_for};
use serde_json::{Value, json};

use super::*;

impl<T> JsonSchema for Written<T> {
    fn schema_name() -> Cow<'static, str> {
        "TextOrNumber".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["string", "number"] })
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

#[test]
fn published_schema_is_current() {
    let mut schema = schema_for!(JobFile).to_value();
    remove_nulls(&mut schema);
    schema["required"] = json!(["name", "type"]);
    let text = format!("{schema:#}\n");
    match std::env::var_os("UPDATE_GOLDEN") {
        Some(_) => {
            std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/job.schema.json"), text).unwrap()
        }
        None => assert!(text == SCHEMA, "run this test with UPDATE_GOLDEN=1"),
    }
}

#[test]
fn documented_files_are_valid_and_survive_json() {
    let pages = [
        include_str!("../../../../docs/services/services.md"),
        include_str!("../../../../docs/batch/batch.md"),
    ];
    let files: Vec<_> = pages
        .iter()
        .flat_map(|page| page.split("```toml").skip(1))
        .filter_map(|rest| rest.split("```").next())
        .collect();
    assert!(files.len() >= 4);
    for file in files {
        let spec = JobFile::parse(file).unwrap();
        assert_eq!(JobFile::parse(&spec.to_toml().unwrap()).as_ref(), Ok(&spec));
        assert_eq!(JobFile::parse(&spec.to_json().to_string()), Ok(spec));
    }
}

#[test]
fn errors_name_line_field_and_remedy() {
    for (rest, expected) in [
        ("[resources]\ncpu = 1", "line 5: unknown field 'resources.cpu': use 'cpus'"),
        ("resources.mem = '2XB'", "line 4: '2XB' is not a size such as 512MB"),
        ("\narray = '0-9'", "line 5: 'array' is not for services: remove it"),
        ("array = '9-0'", "is not an array"),
        ("constraints = ['rack ~ 1']", "is not a constraint"),
        ("[health]\nhttp = '/'\nport = 'web'", "line 6: 'health.port' must be a number, or name"),
        ("schedule.cron = '0 0 30 2 *'", "names a date that never comes"),
        ("kill_grace = -1", "is not a duration"),
        ("single = true\ninstances = 2", "line 5: 'instances' can be at most 1"),
    ] {
        let error = JobFile::parse(&format!("name = 'a'\ntype = 'service'\ncommand = 'x'\n{rest}"))
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
    let error = JobFile::parse("{\n\"name\": \"a\",\n\"instances\": \"two\"\n}").unwrap_err().to_string();
    assert!(error.starts_with("line 3: 'instances' must be a whole number"), "{error}");
}

#[test]
fn fields_without_an_effect_are_refused() {
    for (rest, field) in [
        ("type = 'batch'\nuser = '1000:1000'", "user"),
        ("type = 'batch'\nenv.A = 'a'\nsecrets.A = 's'", "env"),
        (
            "type = 'batch'\nsidecars = [{ name = 's', command = 'x', env.A = 'a', secrets.A = 's' }]",
            "sidecars.env",
        ),
        ("type = 'batch'\nfetch = [{ uri = '/a.tgz', executable = true, extract = true }]", "fetch.extract"),
        ("type = 'batch'\nrestart.delay = '1m'", "restart"),
        ("type = 'batch'\nshare_cgroups = true", "share_cgroups"),
        ("type = 'batch'\nready.command = 'x'", "ready"),
        ("type = 'batch'\nextra_networks = ['b']", "extra_networks"),
        ("type = 'batch'\nimage = 'i'\ndocker = {}\ntty = true", "tty"),
        (
            "type = 'batch'\nsidecars = [{ name = 's', command = 'x', init = true, ready.port = 1 }]",
            "sidecars.ready",
        ),
        ("type = 'batch'\nsidecars = [{ name = 's', command = 'x', user = '1:1' }]", "sidecars.user"),
        ("type = 'service'\nsidecars = [{ name = 's', command = 'x', main = true }]", "sidecars.main"),
        ("type = 'service'\nreadiness = { port = 80, grpc = '' }", "readiness"),
        ("type = 'batch'\nimage = 'i'\ndocker.parameters = ['entrypoint=y']", "command"),
        ("type = 'batch'\nimage = 'i'\nuser = 'app'\ndocker.parameters = ['user=0']", "user"),
        ("type = 'service'\nhealth = { command = 'x', port = 80 }", "health.port"),
        ("type = 'service'\nreadiness = { port = 80, statuses = [200] }", "readiness.statuses"),
        ("type = 'service'\nsingle = true\nupdate.max_surge = 1", "update.max_surge"),
        ("type = 'scheduled'\nschedule = { parents = ['b'], time_zone = 'UTC' }", "schedule.time_zone"),
    ] {
        let error = JobFile::parse(&format!("name = 'a'\ncommand = 'x'\n{rest}")).unwrap_err().to_string();
        assert!(error.contains(&format!("'{field}' ")), "{error}");
    }
}

/// Stored jobs have their values as they were written, so no notation may be dropped.
#[test]
fn durations_and_sizes_of_stored_jobs_stay_readable() {
    for (text, millis) in [
        ("90", 90_000),
        ("0.5", 500),
        ("1e3", 1_000_000),
        ("1h30m", 5_400_000),
        ("1 hour, 30 minutes", 5_400_000),
        ("PT5M", 300_000),
        ("2days", 172_800_000),
        ("1.5mins", 90_000),
    ] {
        assert_eq!(Span::read(text).map(|span| span.0.as_millis()), Ok(millis), "{text}");
    }
    for (text, megabytes) in
        [("128", "128"), ("0.1", "0.1"), ("1e3", "1000"), ("1.5G", "1536"), ("2 Gi", "2048")]
    {
        assert_eq!(text.parse::<Written<ByteSize>>().unwrap().amount().to_string(), megabytes, "{text}");
    }
    assert!(Span::read("3651days").is_err());
}

fn series(start: &str, next: impl Fn(UnixTime) -> Option<UnixTime>) -> String {
    let times = std::iter::successors(parse_time(start), |time| next(*time)).skip(1).take(3);
    times.map(|time| format_time(time)[5..16].to_owned()).collect::<Vec<_>>().join(" ")
}

#[test]
fn cron_jobs_run_once_when_the_clocks_change() {
    for (cron, zone, start, expected) in [
        ("30 2 * * *", "Europe/Berlin", "2026-03-28T00:00Z", "03-28T01:30 03-29T01:30 03-30T00:30"),
        ("30 2 * * *", "Europe/Berlin", "2026-10-24T00:00Z", "10-24T00:30 10-25T00:30 10-26T01:30"),
        ("0 * * * *", "America/New_York", "2026-11-01T04:30Z", "11-01T05:00 11-01T06:00 11-01T07:00"),
        ("0 * * * *", "America/New_York", "2026-03-08T05:30Z", "03-08T06:00 03-08T07:00 03-08T08:00"),
        ("@daily", "America/Santiago", "2026-09-05T00:00Z", "09-05T04:00 09-06T04:00 09-07T03:00"),
        ("15 2 * * *", "Australia/Lord_Howe", "2026-10-02T00:00Z", "10-02T15:45 10-03T15:45 10-04T15:15"),
        ("0 9 13 * 7", "UTC", "2026-03-02T00:00Z", "03-08T09:00 03-13T09:00 03-15T09:00"),
        ("*/30 9 * mar mon-fri", "UTC", "2026-03-06T00:00Z", "03-06T09:00 03-06T09:30 03-09T09:00"),
    ] {
        let parsed = Cron::read(cron).unwrap();
        let zone = Zone::read(zone).unwrap();
        assert_eq!(series(start, |time| parsed.next(time, Some(&zone))), expected, "{cron}");
    }
}

#[test]
fn ranges_of_cron_wrap_around() {
    for (range, list) in [
        ("0 9 * * sat-sun", "0 9 * * 0,6"),
        ("0 9 * * 6-7", "0 9 * * sun,sat"),
        ("0 9 * * fri-tue/2", "0 9 * * fri,sun,tue"),
        ("0 9 * * 7-1", "0 9 * * sun,mon"),
        ("58-1 22-2 1 nov-feb *", "58,59,0,1 22,23,0,1,2 1 11,12,1,2 *"),
    ] {
        assert_eq!(Cron::read(range).unwrap(), Cron::read(list).unwrap(), "{range}");
    }
}

#[test]
fn intervals_do_not_drift() {
    for (interval, zone, expected) in [
        ("R/2025-12-31T10:00:00Z/P1M", None, "01-31T10:00 02-28T10:00 03-31T10:00"),
        ("R/2026-03-28T10:00:00Z/P1D", Some("Europe/Berlin"), "03-28T09:00 03-29T08:00 03-30T08:00"),
        ("R/1960-01-01T00:00:00+00:10/PT1H", None, "01-01T00:50 01-01T01:50 01-01T02:50"),
    ] {
        let interval = Interval::read(interval).unwrap();
        let zone = zone.map(|name| Zone::read(name).unwrap());
        assert_eq!(
            series("2026-01-01T00:00Z", |time| interval.next(time, zone.as_ref(), UnixTime::default())),
            expected
        );
    }
    assert!(["PT0S", "-P1D", "R/x/P1D", "R/P1D"].iter().all(|text| Interval::read(text).is_err()));
}

#[test]
fn mistakes_are_marked_and_get_a_remedy() {
    for (text, marked, remedy) in [
        ("replicas = 3", "replicas", "instances = 3"),
        ("workingDir = '/'", "workingDir", "'cwd'"),
        ("comand = 'x'", "comand", "did you mean 'command'?"),
        ("[resources]\ninstances = 2", "instances", "above the first [table]"),
        ("canaries = 1", "canaries", "[update]"),
        ("[[sidecars]]\n[[sidecars]]\nresources.cpus = '250m'", "'250m'", "cpus = 0.25"),
        ("ports = [{}, '8080:80']", "'8080:80'", "service_port = 8080, container_port = 80"),
        ("volumes = ['/a:/b:ro']", "'/a:/b:ro'", r#"path = "/b", host_path = "/a", read_only"#),
        ("env = { 'ä' = 'ö', N = 17 }", "17", r#"write "17""#),
        ("ports = ['80']", "'80'", r#"network = "cluster""#),
        ("ports = [{ route = 'a.b' }]", "'a.b'", r#"hosts = ["a.b"]"#),
        ("volumes = ['./a:/b']", "'./a:/b'", r#"local = "./a""#),
        ("volumes = ['a:/b']", "'a:/b'", r#"name = "a""#),
        ("env = ['A=b']", "['A=b']", "env = {"),
        ("after = 'db'", "'db'", r#"write ["db"]"#),
        ("time_limit = '2-12:00:00'", "'2-12:00:00'", "2d12h"),
        ("image = nginx", "nginx", r#"image = "nginx""#),
        ("# a\nservices:\n  web:", "services:", "meseta up FILE"),
        (
            "\n {\"cwd\": null, \"command\": \"a:\\\"\\/\",\n\"ports\": [{}, {\"to\": 1}]}",
            "\"to\"",
            "container_port",
        ),
        ("name='a'\ntype='batch'\nimage='i'\nports=[{}, {container_port=1}]", "container_port", "bridge"),
    ] {
        let error = JobFile::parse(text).unwrap_err();
        let [problem] = &error.problems[..] else { panic!("{error}") };
        assert_eq!(problem.place.map(|place| &text[place.bytes(text)]), Some(marked), "{error}");
        assert!(problem.remedy.as_ref().is_some_and(|own| own.contains(remedy)), "{error}");
    }
}

#[test]
fn several_mistakes_are_reported_up_to_a_limit() {
    let lines: Vec<String> = (0..50).map(|number| format!("x{number} = 1")).collect();
    assert_eq!(JobFile::parse(&lines.join("\n")).unwrap_err().problems.len(), limits::MAX_PROBLEMS);
}

#[test]
fn examples_for_foreign_fields_are_valid() {
    for habit in habits::FIELD_HABITS {
        for table in habit.tables.split(' ') {
            let header = match table {
                "" => String::new(),
                "ports" | "volumes" => format!("[[{table}]]"),
                _ => format!("[{table}]"),
            };
            JobFile::parse_incomplete(&format!("{header}\n{}", habit.example)).unwrap();
            for name in habit.names.split(' ') {
                let error = JobFile::parse(&format!("{header}\n'{name}' = 1")).unwrap_err();
                assert!(error.to_string().contains(habit.example), "{error}");
            }
        }
    }
}

#[test]
fn templates_are_valid_with_and_without_their_optional_lines() {
    for kind in [JobKind::Service, JobKind::Batch, JobKind::Scheduled] {
        let text = kind.template(&"shop/api".into());
        assert_eq!(JobFile::parse(&text).unwrap().name, "shop/api");
        let lines =
            text.lines().map(|line| if line.contains(" = ") { line.trim_start_matches('#') } else { line });
        let spec = JobFile::parse(&lines.collect::<Vec<_>>().join("\n")).unwrap();
        assert_eq!(spec.kind(), kind);
        assert_eq!(JobFile::parse(&spec.to_toml().unwrap()), Ok(spec));
    }
}

#[test]
fn stored_array_of_gangs_is_read_back() {
    let spec = JobFile::parse("name = 'a'\ntype = 'batch'\ncommand = 'x'\narray = '1-3'\nnodes = 2").unwrap();
    let stored = spec.serialize_briefly(serde_json::value::Serializer).unwrap();
    assert_eq!(JobFile::parse(&stored.to_string()), Ok(spec));
}

#[test]
fn request_compiles_a_limited_amount_of_patterns() {
    let read = |text: &str| serde_json::from_value::<JobFile>(json!({ "constraints": vec![text; 64] }));
    read("rack LIKE r[1-4]").unwrap();
    let error = read(&format!("a LIKE {}", "x".repeat(300))).unwrap_err().to_string();
    assert!(error.contains("use fewer patterns"), "{error}");
}

#[test]
fn long_lists_of_sidecars_and_jobs_are_rejected_while_they_are_read() {
    let job = json!({ "sidecars": vec![json!({ "name": "s" }); 65] });
    let error = serde_json::from_value::<JobFile>(job).unwrap_err().to_string();
    assert!(error.contains("more than 64 sidecars"), "{error}");
    let request = json!({ "name": "a", "jobs": vec![json!({}); 101] });
    let error = serde_json::from_value::<crate::application::UpRequest>(request).unwrap_err().to_string();
    assert!(error.contains("more than 100 jobs"), "{error}");
}

#[test]
fn deeply_nested_toml_is_rejected_before_it_is_parsed() {
    let nested = |depth: usize| {
        let level = format!("{{{}a=", "a.".repeat(depth - 1));
        format!("{}1{}", level.repeat(depth), "}".repeat(depth))
    };
    for start in ["x = ", "x: "] {
        let error = JobFile::parse_incomplete(&format!("{start}{}", nested(79))).unwrap_err().to_string();
        assert!(error.contains("nested brackets"), "{error}");
    }
    JobFile::parse_incomplete(&format!("x = {}", nested(limits::MAX_TOML_NESTING))).unwrap_err();
    JobFile::parse_incomplete(&format!("command = '{}'", nested(79))).unwrap();
}

#[test]
fn syntax_error_in_a_long_line_of_a_template_is_reported() {
    let file = json!({ "path": "f", "template": true, "content": "x".repeat(66_000) + "{{ ? }}" });
    assert!(serde_json::from_value::<JobFileEntry>(file).unwrap().needs().is_err());
}

#[test]
fn mismatched_brackets_do_not_hide_the_depth_of_toml() {
    let text = format!("x={}1{}", "{]a=".repeat(20), "}".repeat(20));
    let error = JobFile::parse_incomplete(&text).unwrap_err().to_string();
    assert!(error.contains("nested brackets"), "{error}");
}

#[test]
fn job_slightly_above_the_limit_of_patterns_is_invalid_but_readable() {
    let text = format!("a LIKE {}", "x".repeat(300));
    let read = |count: usize| {
        let job = json!({ "name": "a", "type": "batch", "command": "x", "constraints": vec![&text; count] });
        serde_json::from_value::<JobFile>(job).unwrap()
    };
    let count = limits::MAX_PATTERN_MEMORY_BYTES / read(1).constraints[0].pattern_bytes() + 1;
    let error = read(count).validate().unwrap_err().to_string();
    assert!(error.contains("use fewer patterns"), "{error}");
}

#[test]
fn conversion_retains_every_field_of_each_kind() {
    for fields in [
        "type='service';team='ml';title='t';priority=2;single=true;on_change='ignore'",
        "type='service';instances=1;update.canaries=1;shutdown_delay=3;readiness.command='y'",
        "type='service';autoscale={max=3,cpu_percent=50};before_update.command='y'",
        "type='service';every_agent=true;network='cluster';discovery.aliases=['b']",
        "type='batch';array='1-9%2';retries=2;retry_on=[3];results=['out'];streams.stdout='log'",
        "type='batch';nodes=2;end_with_rank_0=true;time_limit='1h';signal='USR1@2m'",
        "type='scheduled';schedule.interval='1h';nodes=2;steps.tasks=4",
    ] {
        let file = JobFile::parse(&format!("name='a';command='x';{fields}").replace(';', "\n")).unwrap();
        let spec = file.to_spec().unwrap();
        assert_eq!(spec.to_file(), file);
        assert_eq!(json!(spec), file.to_json());
        assert_eq!(serde_json::from_value::<JobSpec>(file.to_json()).unwrap(), spec);
    }
}

#[test]
fn change_between_labels_and_a_route_needs_new_tasks_in_the_cluster_network() {
    let task_fields = |lines: &str| {
        let text =
            format!("name='a';type='service';command='x';network='cluster';{lines}").replace(';', "\n");
        JobFile::parse(&text).unwrap().to_spec().unwrap().task_fields()
    };
    let route =
        |host: &str| task_fields(&format!("ports=[{{container_port=80,route={{hosts=['{host}']}}}}]"));
    assert_eq!(route("a.example"), route("b.example"));
    assert_ne!(
        route("a.example"),
        task_fields("ports=[{container_port=80}];labels.HAPROXY_0_VHOST='a.example'")
    );
}

#[test]
fn changes_do_not_confirm_the_private_script_of_another_account() {
    let job = |user: &str, script: &str| {
        let text = format!(
            "name='a';type='batch';command='x';streams.stdout='log';user='{user}';scripts.run='{script}'"
        );
        JobFile::parse(&text.replace(';', "\n")).unwrap().to_spec().unwrap()
    };
    let old = job("alice", "secret");
    assert_eq!(job("bob", "secret").changes_since(&old), job("bob", "guess").changes_since(&old));
    assert_eq!(job("alice", "secret").changes_since(&old), Vec::<String>::new());
}
