//! The flags of a daemon as the readers of the sources need them, derived from the daemon's struct.

use std::any::TypeId;
use std::error::Error as _;
use std::num::ParseIntError;
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::{Arg, ArgAction, Args, Command};
use protocol::Attributes;
use protocol::notation::{Span, Switch};

use super::mesos::MesosFlag;
use super::parsers::{ResourcesText, SecretFile, SecretText, VariableList};

/// The struct with all flags of a daemon.
pub trait DaemonFlags: Args {
    /// Name of the command, such as `master`.
    const COMMAND: &'static str;
    /// Tables of the flags that Mesos has in addition.
    const MESOS_FLAGS: &'static [&'static [MesosFlag]];
}

/// Returns the command of a daemon for the help, the manual and the completion.
pub fn command<T: DaemonFlags>() -> Command {
    let names: Vec<&str> = T::MESOS_FLAGS.iter().copied().flatten().map(|flag| flag.name).collect();
    let command = T::augment_args(Command::new(T::COMMAND));
    let own = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    command.after_help(format!(
        "{own}Flags of Mesos that have no effect, or must have their default: {}.\n\n\
         Flags can also be set as environment variables (MESOS_WORK_DIR for --work_dir). The value \
         file:///PATH is read from that file.",
        names.join(", ")
    ))
}

/// Returns a parser for the fields of a struct, in which each flag takes a value, as in `--quiet=false`.
pub(super) fn parser<T: Args>(name: &'static str) -> Command {
    T::augment_args(bare_command(name)).mut_args(|argument| match argument.get_action() {
        ArgAction::SetTrue if argument.get_default_values().is_empty() => {
            argument.action(ArgAction::Set).default_value("false")
        }
        _ => argument.action(ArgAction::Set),
    })
}

fn bare_command(name: &'static str) -> Command {
    Command::new(name).no_binary_name(true).disable_help_flag(true)
}

/// Types of values that the sources treat in a special way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlagKind {
    /// Needs no value, and can be negated with `no-`.
    Switch,
    Duration,
    /// The flag has the type [`SecretText`].
    Secret,
    /// The flag has the type [`SecretFile`].
    SecretFile,
    Resources,
    Attributes,
    Json,
    /// A list of the form `KEY=VALUE,...`, which is a table in TOML.
    Pairs,
    Other,
}

/// The declaration that a flag was derived from.
#[derive(Debug)]
pub(super) enum Definition {
    /// A field of the daemon's struct.
    Field(Box<Arg>),
    Mesos(&'static MesosFlag),
}

/// One flag of a daemon.
#[derive(Debug)]
pub(super) struct Flag {
    /// Name with underscores, as in Mesos.
    pub name: String,
    pub kind: FlagKind,
    pub definition: Definition,
}

impl Flag {
    /// Returns the flags of a daemon: the fields of its struct in their order, and then those of Mesos.
    pub(super) fn all<T: DaemonFlags>() -> Vec<Self> {
        let mut flags = Vec::new();
        for argument in parser::<T>(T::COMMAND).get_arguments() {
            let name = argument.get_id().to_string();
            let definition = Definition::Field(Box::new(argument.clone()));
            flags.push(Self { name, kind: kind_of(argument), definition });
        }
        for flag in T::MESOS_FLAGS.iter().copied().flatten() {
            let kind = if flag.is_switch { FlagKind::Switch } else { FlagKind::Other };
            flags.push(Self { name: flag.name.to_owned(), kind, definition: Definition::Mesos(flag) });
        }
        flags
    }

    /// Returns whether this is the flag's name or one of its former names.
    pub(super) fn has_name(&self, name: &str) -> bool {
        let is_alias = match &self.definition {
            Definition::Field(argument) => argument.get_all_aliases().is_some_and(|all| all.contains(&name)),
            Definition::Mesos(flag) => flag.aliases.contains(&name),
        };
        self.name == name || is_alias
    }

    pub(super) fn is_switch(&self) -> bool {
        self.kind == FlagKind::Switch
    }

    /// Returns clap's declaration, unless the flag is one of Mesos without a function.
    pub(super) fn field(&self) -> Option<&Arg> {
        match &self.definition {
            Definition::Field(argument) => Some(argument),
            Definition::Mesos(_) => None,
        }
    }

    pub(super) fn default_value(&self) -> Option<&str> {
        self.field()?.get_default_values().first()?.to_str()
    }

    /// Returns whether the value is the path of a file, and not its content.
    pub(super) fn names_file(&self) -> bool {
        self.kind != FlagKind::Secret && self.field().and_then(placeholder) == Some("FILE")
    }

    /// Checks a value and returns it. Switches and durations are returned in Mesos's notation, in which
    /// clients of `/flags` expect them.
    ///
    /// # Errors
    /// Describes the expected value.
    pub(super) fn check(&self, text: &str) -> anyhow::Result<String> {
        // The values of Mesos's flags are checked by their declaration, which has the advice.
        let Some(argument) = self.field() else { return Ok(text.to_owned()) };
        if self.is_switch() {
            let Ok(Switch(value)) = text.parse() else { bail!("expected true or false") };
            return Ok(value.to_string());
        }
        let alone = bare_command("check").arg(argument.clone());
        let parsed = alone.try_get_matches_from([format!("--{}={text}", self.name)]);
        parsed.map_err(|error| expectation(argument, &error))?;
        Ok(match self.kind {
            FlagKind::Duration if Span::parse_mesos(text).is_err() => text.parse::<Span>()?.to_string(),
            _ => text.to_owned(),
        })
    }
}

/// Describes the value that a flag expects, in one line.
fn expectation(argument: &Arg, error: &clap::Error) -> anyhow::Error {
    let choices = argument.get_possible_values();
    let choices: Vec<&str> = choices.iter().map(|choice| choice.get_name()).collect();
    match error.source() {
        Some(source) if source.is::<ParseIntError>() => anyhow!("expected a whole number"),
        Some(source) => anyhow!("{source}"),
        None if choices.is_empty() => anyhow!("expected a value that is not empty"),
        None => anyhow!("expected one of {}", choices.join(", ")),
    }
}

/// Returns the word that stands for the value in the help, such as `DIR`.
fn placeholder(argument: &Arg) -> Option<&str> {
    Some(argument.get_value_names()?.first()?.as_str())
}

fn kind_of(argument: &Arg) -> FlagKind {
    let kinds = [
        (TypeId::of::<bool>(), FlagKind::Switch),
        (TypeId::of::<Duration>(), FlagKind::Duration),
        (TypeId::of::<SecretText>(), FlagKind::Secret),
        (TypeId::of::<SecretFile>(), FlagKind::SecretFile),
        (TypeId::of::<ResourcesText>(), FlagKind::Resources),
        (TypeId::of::<Attributes>(), FlagKind::Attributes),
        // The values of variables may contain commas, so a table of them becomes JSON instead of pairs.
        (TypeId::of::<VariableList>(), FlagKind::Other),
    ];
    let field_type = argument.get_value_parser().type_id();
    match kinds.into_iter().find(|(known, _)| field_type == *known) {
        Some((_, kind)) => kind,
        None if placeholder(argument).is_some_and(|text| text.contains('=')) => FlagKind::Pairs,
        None if placeholder(argument) == Some("JSON|FILE") => FlagKind::Json,
        None => FlagKind::Other,
    }
}
