use clap::{Arg, Subcommand as _};

use super::*;
use crate::UserCommand;
use crate::exit::{USAGE, status_of};

/// Returns the commands for users, and small models of the daemons.
pub fn root() -> Command {
    let daemon = |name: &'static str| {
        Command::new(name).args(["work_dir", "port", "master"].map(|flag| Arg::new(flag).long(flag)))
    };
    UserCommand::augment_subcommands(Command::new(PROGRAM)).subcommands(["agent", "master"].map(daemon))
}

fn read(line: &str) -> anyhow::Result<CommandLine> {
    CommandLine::read(root, [PROGRAM].into_iter().chain(line.split_whitespace()).map(Into::into))
}

/// Parses a command line without the environment of the process.
pub fn parse(line: &str) -> anyhow::Result<UserCommand> {
    Ok(UserCommand::from_arg_matches(&read(line)?.matches(&BTreeMap::new())?)?)
}

/// Returns the message for an invalid command line.
#[track_caller]
pub fn rejection(line: &str) -> String {
    let Err(error) = parse(line) else { panic!("'{line}' is accepted") };
    assert_eq!(status_of(&error), USAGE, "{line}: {error}");
    error.to_string()
}

fn respelled(line: &str, variables: &[(&str, &str)]) -> String {
    let line = read(line).unwrap();
    let environment = variables.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
    let root = root();
    let command = grammar::descend(&root, line.path());
    spelling::respell(command, line.arguments(), &environment).unwrap().words.join(" ")
}

#[test]
fn definitions_are_consistent() {
    spelling::for_parsing(root()).debug_assert();
    spelling::for_display(root()).debug_assert();
}

#[test]
fn frequent_commands_do_not_build_the_whole_tree() {
    for typed in ["version", "--version", "submit -- true", "--master a:1 run true", "status web", "task ls"]
    {
        let arguments = [PROGRAM].into_iter().chain(typed.split(' ')).map(Into::into);
        let line = CommandLine::read(|| panic!("the whole tree was built"), arguments).unwrap();
        UserCommand::from_arg_matches(&line.matches(&BTreeMap::new()).unwrap()).unwrap();
    }
}

#[test]
fn status_does_not_build_the_flags_of_a_submission() {
    let tree = partial_tree(&["status".to_owned(), "web".to_owned()]).unwrap();
    assert!(tree.find_subcommand("status").is_some());
    assert!(tree.find_subcommand("submit").is_none());
}

#[test]
fn partial_trees_have_the_definitions_of_the_whole_tree() {
    let root = root();
    let describe =
        |command: &Command| format!("{:?}", command.clone().about("").long_about("").display_order(0));
    let words = |command: &Command| [command.get_name().to_owned()];
    for part in root.get_subcommands().filter_map(|command| partial_tree(&words(command))) {
        for command in part.get_subcommands() {
            assert_eq!(describe(command), describe(root.find_subcommand(command.get_name()).unwrap()));
        }
    }
}

#[test]
fn partial_trees_select_the_same_commands_as_the_whole_tree() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("compose.yaml");
    std::fs::write(&file, "services: {}").unwrap();
    let file = file.to_str().unwrap();
    let root = root();
    let verbs = root.find_subcommand("job").unwrap().get_subcommands();
    let mut commands: Vec<_> = verbs.map(|verb| format!("job {}", verb.get_name())).collect();
    commands.extend(root.get_subcommands().map(|command| command.get_name().to_owned()));
    for command in commands {
        for arguments in ["", file, &format!("--file {file}"), "web", "-- true", "--help"] {
            let typed = format!("{command} {arguments}");
            let words: Vec<_> = typed.split_whitespace().map(str::to_owned).collect();
            let Some(part) = partial_tree(&words) else { continue };
            let select =
                |tree: &Command| CommandLine::select(tree.clone(), Path::new(PROGRAM), words.clone());
            // After an error, `CommandLine::read` retries with the whole tree.
            if let Ok(line) = select(&part) {
                assert_eq!(line.selection, select(&root).unwrap().selection, "{typed}");
            }
        }
    }
    for verb in ["submit", "job plan"] {
        assert_eq!(read(&format!("{verb} {file}")).unwrap().name(), "up", "{verb}");
    }
}

#[test]
fn spellings_lead_to_their_commands() {
    for (typed, expected) in [
        ("", "help --short"),
        ("-h", "help --short"),
        ("tasks -a", "task list -a"),
        ("task --host S1", "task list --host S1"),
        ("task ls -o json", "task list -o json"),
        ("task kill -a list", "task kill -a list"),
        ("task describe a", "task show a"),
        ("agent --work_dir list", "agent --work_dir list"),
        ("agent --wrk_dir /a", "agent --wrk_dir /a"),
        ("--context prod host ls", "host list --context prod"),
        ("--master a:1 cluster masters remove 2", "cluster master rm --master a:1 2"),
        ("secrets delete rm", "secret rm rm"),
        ("jobs -w", "job list -w"),
        ("run ls", "run ls"),
        ("cluster", "help cluster"),
        ("host --help", "help host"),
        ("host drain -h", "help host drain --short"),
        ("master --version", "version"),
    ] {
        let line = read(typed).unwrap();
        assert_eq!([line.path(), line.arguments()].concat().join(" "), expected);
    }
    assert!(rejection("lgos").contains("did you mean 'log"));
}

#[test]
fn flags_of_a_program_are_not_those_of_the_command() {
    assert_eq!(read("run --name a df -h").unwrap().name(), "run");
    assert_eq!(read("run -h -- df").unwrap().name(), "help");
    assert_eq!(respelled("run --name a df --no-x -h", &[]), "--name=a df --no-x -h");
}

#[test]
fn flags_have_the_spellings_of_mesos() {
    assert_eq!(
        respelled("host --sort-by -mem --no-headers -wojson --master-timeout=1s", &[]),
        "--sort_by=-mem --headers=false --watch=true --output=json --master_timeout=1s"
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "a:1\n").unwrap();
    assert_eq!(respelled(&format!("host --master=file://{}", file.path().display()), &[]), "--master=a:1");
    parse("host -o json -o yaml --headers=0").unwrap();
}

#[test]
fn variables_also_set_the_flags_of_a_command_that_has_verbs() {
    let command =
        Command::new("backup").arg(Arg::new("master").long("master")).subcommand(Command::new("key"));
    let environment = BTreeMap::from([("MESOS_MASTER".to_owned(), "a:1".to_owned())]);
    assert_eq!(spelling::respell(&command, &[], &environment).unwrap().words, ["--master=a:1"]);
}

#[test]
fn variables_set_the_flags_that_the_command_line_leaves_open() {
    let variables =
        [("MESOS_MASTER", "a:1"), ("MESOS_NO_HEADERS", ""), ("MESOS_OUTPUT", ""), ("MESOS_X", "1")];
    assert_eq!(respelled("host", &variables), "--headers=false --master=a:1");
    assert_eq!(respelled("host --master=b:1 --headers", &variables), "--master=b:1 --headers=true");
    assert_eq!(respelled("host --context=prod", &variables[..1]), "--context=prod");
    assert_eq!(respelled("man", &[("MESOS_DIRECTORY", "/sandbox")]), "");
    let invalid = BTreeMap::from([("MESOS_OUTPUT".to_owned(), "xml".to_owned())]);
    let error = read("host").unwrap().matches(&invalid).unwrap_err().to_string();
    assert!(
        error.contains("'--output' (environment variable MESOS_OUTPUT): expected one of table"),
        "{error}"
    );
}

#[test]
fn mistakes_are_explained_in_one_line() {
    for (line, expected) in [
        ("host --wach", "unknown flag '--wach' (command line), did you mean '--watch'?"),
        ("host --master", "flag '--master' needs a value"),
        ("host --no-headers=1", "takes no value"),
        (
            "host --master=nowhere",
            "invalid value 'nowhere' for flag '--master' (command line): expected HOST",
        ),
        ("host --master=zk://a:x/mesos", "'a:x' is not an address"),
        ("host polish", "unknown action 'meseta host polish': expected list, show, demand, drain"),
        ("host drain", "<HOST>... is missing; expected 'meseta host drain"),
        ("host list S1", "too many arguments; expected 'meseta host list"),
        ("host deactivate S1 --wait", "unknown flag '--wait'"),
        ("auth --context=a", "'meseta auth' needs an action: login"),
    ] {
        let message = rejection(line);
        assert!(message.contains(expected) && !message.contains('\n'), "{line}: {message}");
    }
}

#[test]
fn tail_accepts_all_as_in_docker() {
    parse("logs --tail all web").unwrap();
    assert!(rejection("logs --tail some web").contains("whole number"));
}
