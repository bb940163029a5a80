//! Tests of all sources of flags.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use protocol::Attributes;

use super::parsers::{ResourcesText, SecretFile, SecretText, duration, port};
use super::*;

#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
struct TestFlags {
    #[arg(long)]
    work_dir: Option<PathBuf>,
    #[arg(long, default_value = "5050", value_parser = port)]
    port: u16,
    #[arg(long)]
    quiet: bool,
    #[arg(long, default_value = "15secs", value_parser = duration, alias = "slave_ping_timeout")]
    agent_ping_timeout: Duration,
    #[arg(long)]
    attributes: Option<Attributes>,
    #[arg(long)]
    resources: Option<ResourcesText>,
    #[arg(long)]
    ip: Option<String>,
    #[arg(long)]
    docker_config: Option<SecretText>,
    #[arg(long)]
    credentials: Option<SecretFile>,
}

impl DaemonFlags for TestFlags {
    const COMMAND: &'static str = "master";
    const MESOS_FLAGS: &'static [&'static [MesosFlag]] = &[&[
        MesosFlag::ineffective("webui_dir", "There are no web pages"),
        MesosFlag::fixed_switch(
            "authenticate_agents",
            false,
            "Agents are not authenticated; remove the flag",
        )
        .aliases(&["authenticate_slaves"]),
        MesosFlag::unsupported("authorizers", &["local"], "There is no authorization; remove the flag"),
    ]];
}

fn load(arguments: &[&str], sources: &FlagSources) -> Result<FlagValues, FlagError> {
    let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
    FlagValues::load::<TestFlags>(&arguments, sources)
}

impl FlagValues {
    fn typed(&self) -> TestFlags {
        self.parse().unwrap()
    }

    /// Returns a value as `/flags` shows it.
    fn text(&self, name: &str) -> Option<&str> {
        self.public().find(|value| value.name() == name).map(|value| value.text.as_str())
    }
}

/// Returns the environment of a daemon.
fn environment(variables: &[(&str, &str)]) -> FlagSources {
    let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    FlagSources { environment: variables.collect(), is_daemon: true, ..FlagSources::default() }
}

/// Returns a directory with files, given as relative paths and contents.
fn directory(files: &[(&str, &str)]) -> (tempfile::TempDir, FlagSources) {
    let directory = tempfile::tempdir().unwrap();
    for (name, value) in files {
        let path = directory.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, value).unwrap();
    }
    let sources = FlagSources { directories: vec![directory.path().into()], ..FlagSources::default() };
    (directory, sources)
}

fn error(arguments: &[&str]) -> String {
    load(arguments, &FlagSources::default()).unwrap_err().to_string()
}

#[test]
fn command_line_wins_over_environment_over_files_over_defaults() {
    let directory = tempfile::tempdir().unwrap();
    for (name, value) in [("port", "3\n"), ("work_dir", "/files\n"), ("?quiet", "")] {
        std::fs::write(directory.path().join(name), value).unwrap();
    }
    let environment = [("MESOS_PORT", "2"), ("MESOS_SLAVE_PING_TIMEOUT", "2mins")];
    let sources = FlagSources {
        etc: None,
        lists_refusals: false,
        config_file: None,
        environment: environment.map(|(name, value)| (name.into(), value.into())).into(),
        directories: vec![directory.path().into(), "/nonexistent".into()],
        is_daemon: false,
    };
    let flags = load(&["--port=1"], &sources).unwrap();
    assert_eq!(flags.text("port"), Some("1"));
    let flags = load(&[], &sources).unwrap();
    assert_eq!(flags.text("port"), Some("2"));
    assert_eq!(flags.text("work_dir"), Some("/files"));
    assert_eq!(flags.typed().agent_ping_timeout, Duration::from_secs(120));
    assert!(flags.typed().quiet);
    let flags = load(&["--no-quiet"], &sources).unwrap();
    assert!(!flags.typed().quiet);
    assert_eq!(load(&[], &FlagSources::default()).unwrap().text("port"), Some("5050"));
}

#[test]
fn names_accept_dashes_and_values_may_be_separate_arguments() {
    let none = FlagSources::default();
    for arguments in
        [&["--work_dir", "/x"][..], &["--work_dir=/x"], &["--work-dir=/x"], &["--work-dir", "/x"]]
    {
        assert_eq!(load(arguments, &none).unwrap().text("work_dir"), Some("/x"));
    }
    assert_eq!(load(&["--port=1", "--port=2"], &none).unwrap().text("port"), Some("2"), "the last wins");
}

#[test]
fn values_are_read_from_file_urls() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "7777\n").unwrap();
    let flags = load(&[&format!("--port=file://{}", file.path().display())], &FlagSources::default());
    assert_eq!(flags.unwrap().text("port"), Some("7777"));
    assert!(error(&["--port=file:///nonexistent"]).contains("cannot read /nonexistent (value of --port)"));
}

#[test]
fn errors_are_one_line_and_say_what_to_do() {
    for (arguments, expected) in [
        (
            &["--prot=1"][..],
            "unknown flag '--prot' (command line), did you mean '--port'?; see 'meseta help master'",
        ),
        (&["--zzzzzzzzzz"], "unknown flag '--zzzzzzzzzz' (command line); see 'meseta help master'"),
        (&["-p"], "unknown flag '-p' (command line)"),
        (&["--work_dir"], "flag '--work_dir' needs a value: --work_dir=VALUE"),
        (&["--port=x"], "invalid value 'x' for flag '--port' (command line): expected a port, 0 to 65535"),
        (
            &["--quiet=maybe"],
            "invalid value 'maybe' for flag '--quiet' (command line): expected true or false",
        ),
        (&["--agent_ping_timeout=15"], "invalid value '15' for flag '--agent_ping_timeout' (command line): "),
        (&["stray"], "unexpected argument 'stray'; see 'meseta help master'"),
    ] {
        let message = error(arguments);
        assert!(message.starts_with(expected), "{arguments:?}: {message}");
        assert!(!message.contains('\n'), "{message}");
    }
}

#[test]
fn files_that_name_no_flag_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("prot"), "1").unwrap();
    let sources = FlagSources { directories: vec![directory.path().into()], ..FlagSources::default() };
    let message = load(&[], &sources).unwrap_err().to_string();
    assert!(
        message.contains("unknown flag 'prot' (file ") && message.contains("did you mean '--port'?"),
        "{message}"
    );
}

#[test]
fn secrets_appear_in_no_list_and_no_message() {
    let arguments = [r#"--docker_config={"auths": "hidden"}"#, "--credentials=file:///missing"];
    let flags = load(&arguments, &FlagSources::default()).unwrap();
    assert_eq!(flags.text("docker_config"), None);
    assert_eq!(SecretFile::path(&flags.typed().credentials), Some("/missing"));
    assert_eq!(
        flags.explain(invalid("docker_config", "expected an object").into()).to_string(),
        "invalid value '...' for flag '--docker_config' (command line): expected an object"
    );
}

#[test]
fn durations_are_reported_in_the_notation_of_mesos() {
    for (given, reported) in [("30s", "30secs"), ("1.5mins", "1.5mins"), ("1h30m", "90mins")] {
        let flags = load(&[&format!("--agent_ping_timeout={given}")], &FlagSources::default()).unwrap();
        assert_eq!(flags.text("agent_ping_timeout"), Some(reported));
    }
}

#[test]
fn variables_may_be_in_small_letters_and_switches_without_value() {
    let sources =
        environment(&[("MESOS_attributes", "rack:r1"), ("MESOS_resources", "cpus:1"), ("MESOS_QUIET", "")]);
    let flags = load(&[], &sources).unwrap();
    assert_eq!((flags.text("attributes"), flags.text("resources")), (Some("rack:r1"), Some("cpus:1")));
    assert!(flags.typed().quiet && flags.warnings.is_empty(), "{:?}", flags.warnings);
    for negated in ["MESOS_NO-QUIET", "MESOS_no_quiet"] {
        assert_eq!(load(&[], &environment(&[(negated, "")])).unwrap().text("quiet"), Some("false"));
        let message = load(&[], &environment(&[(negated, "true")])).unwrap_err().to_string();
        assert!(message.contains("takes no value"), "{message}");
    }
    assert!(load(&["--quiet="], &FlagSources::default()).unwrap().typed().quiet);
    let (_directory, sources) = directory(&[("?no-quiet", ""), ("port", "7")]);
    assert_eq!(load(&[], &sources).unwrap().text("quiet"), Some("false"));
    let (_directory, sources) = directory(&[("quiet", "\n")]);
    assert!(load(&[], &sources).unwrap().typed().quiet);
}

#[test]
fn directories_of_attributes_and_resources_are_combined() {
    let files = [
        ("attributes/rack", "north-west\n"),
        ("attributes/zone", " a "),
        ("attributes/zone.dpkg-old", "b"),
        ("resources/cpus", "1.5\n"),
        ("resources/ports", "[1-2]"),
    ];
    let (_directory, sources) = directory(&files);
    let flags = load(&[], &sources).unwrap();
    assert_eq!(flags.text("attributes"), Some("rack:north-west;zone:a"));
    assert_eq!(flags.text("resources"), Some("cpus:1.5;ports:[1-2]"));
    let flags = load(&["--attributes=rack:x"], &sources).unwrap();
    assert_eq!(flags.text("attributes"), Some("rack:x"));
    let (_directory, sources) = directory(&[("resources/cpus", "many")]);
    let message = load(&[], &sources).unwrap_err().to_string();
    assert!(message.contains("invalid value 'cpus:many' for flag '--resources' (directory "), "{message}");
}

#[test]
fn nothing_is_ignored_silently() {
    let files =
        [("port", "1"), ("port.dpkg-dist", "2"), ("work_dir~", "/x"), ("conf.d/port", "3"), (".hidden", "")];
    let (_directory, sources) = directory(&files);
    let flags = load(&[], &sources).unwrap();
    assert_eq!((flags.text("port"), flags.text("work_dir")), (Some("1"), None));
    let warnings = flags.warnings.join("\n");
    for ignored in ["port.dpkg-dist is ignored", "work_dir~ is ignored", "conf.d is ignored: only files"] {
        assert!(warnings.contains(ignored), "{warnings}");
    }
    let sources = environment(&[
        ("MESOS_PROT", "1"),
        ("MESOS_SANDBOX", "/x"),
        ("MESOS_PORT", "1"),
        ("MESOS_port", "2"),
    ]);
    let warnings = load(&[], &sources).unwrap().warnings;
    let expected = [
        "environment variable MESOS_PROT is ignored: it names no flag, did you mean '--port'?",
        "environment variable MESOS_port is ignored: environment variable MESOS_PORT sets '--port' already",
    ];
    assert_eq!(warnings, expected);
    let flags = load(&[], &environment(&[("MESOS_WORK_DIR", ""), ("MESOS_PORT", "")])).unwrap();
    assert_eq!((flags.text("work_dir"), flags.text("port"), flags.warnings.len()), (None, Some("5050"), 2));
    let warnings = load(&["--webui_dir=/x"], &FlagSources::default()).unwrap().warnings;
    assert_eq!(warnings, ["flag '--webui_dir' (command line) has no effect. There are no web pages"]);
}

#[test]
fn unsupported_flags_of_mesos_are_accepted_only_if_they_request_nothing() {
    for harmless in ["--authenticate_slaves=false", "--no-authenticate_agents", "--authorizers=local"] {
        let flags = load(&[harmless], &FlagSources::default()).unwrap();
        assert!(flags.warnings.is_empty(), "{:?}", flags.warnings);
    }
    assert_eq!(
        error(&["--authenticate_slaves"]),
        "flag '--authenticate_agents' of Mesos (command line) is not supported. Agents are not authenticated; remove the flag"
    );
    let message =
        load(&[], &environment(&[("MESOS_AUTHORIZERS", "file:///secret")])).unwrap_err().to_string();
    assert!(
        message.contains("(environment variable MESOS_AUTHORIZERS)") && !message.contains("secret"),
        "{message}"
    );
    let overridden =
        load(&["--no-authenticate_agents"], &environment(&[("MESOS_AUTHENTICATE_AGENTS", "true")]));
    assert!(overridden.is_ok());
}

#[test]
fn variables_of_libprocess_apply_to_daemons() {
    let flags = load(&[], &environment(&[("LIBPROCESS_IP", "10.0.0.1")])).unwrap();
    assert_eq!(flags.text("ip"), Some("10.0.0.1"));
    let flags = load(&[], &environment(&[("LIBPROCESS_IP", "10.0.0.1"), ("MESOS_IP", "10.0.0.2")])).unwrap();
    assert_eq!(flags.text("ip"), Some("10.0.0.2"));
    let tls = [("LIBPROCESS_SSL_ENABLED", "1"), ("LIBPROCESS_SSL_VERIFY_CERT", "true")];
    let message = load(&[], &environment(&tls)).unwrap_err().to_string();
    assert!(
        message.contains("LIBPROCESS_SSL_VERIFY_CERT is not supported. HTTP clients log in"),
        "{message}"
    );
    let tls = [("SSL_ENABLED", "false"), ("SSL_VERIFY_CERT", "true")];
    assert!(load(&[], &environment(&tls)).is_ok());
}

#[test]
fn resources_may_be_json_from_a_plain_path() {
    let json = r#"[{"name": "cpus", "type": "SCALAR", "scalar": {"value": 2}}]"#;
    let (directory, _) = directory(&[("resources.json", json)]);
    let path = format!("--resources={}", directory.path().join("resources.json").display());
    for value in [format!("--resources={json}"), path.clone(), path.replace("=/", "=file:///")] {
        assert_eq!(load(&[&value], &FlagSources::default()).unwrap().text("resources"), Some(json));
    }
}

#[test]
fn no_tls_variable_is_ignored() {
    for setting in
        ["ENABLED=yes", "ENABLE_TLS_V1_2=false", "CIPHERS=x", "VERIFY_SERVER_CERT=1", "REQIRE_CERT=1"]
    {
        let setting = format!("LIBPROCESS_SSL_{setting}");
        let variable = setting.split_once('=').unwrap();
        let error = load(&[], &environment(&[("LIBPROCESS_SSL_ENABLED", "1"), variable])).unwrap_err();
        assert!(error.to_string().contains(variable.0), "{error}");
    }
}
