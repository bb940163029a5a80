//! Turns the words of a command line into a typed command, in three steps.
//!
//! 1. `grammar` finds the command: it knows plurals, synonyms and default verbs.
//! 2. `spelling` rewrites Mesos's ways to set a flag (`--no-NAME`, `MESOS_NAME`, `file://`) as plain arguments.
//! 3. clap parses and checks these arguments, and `errors` reports a mistake in one line.
//!
//! The commands therefore use plain derives of clap, and all follow the same conventions.

mod applications;
mod errors;
pub(crate) mod grammar;
mod habits;
pub mod old_names;
pub(crate) mod scan;
pub(crate) mod spelling;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use clap::{ArgMatches, Command, FromArgMatches};

use self::grammar::Selection;
pub use self::spelling::read_value;
use crate::exit::usage;
use crate::tasks::TaskCommand;

/// Name of the program in messages and manual pages.
pub(crate) const PROGRAM: &str = "meseta";

/// A command line whose command is known, and whose flags are not parsed yet.
#[derive(Clone, Debug)]
pub struct CommandLine {
    selection: Selection,
    /// Definition of the first command of the path, with its verbs.
    definition: Command,
    typed_name: String,
}

impl CommandLine {
    /// Finds the command that the arguments of a process select. The first argument is the name of the program.
    /// `--help` and `--version` select the commands `help` and `version`.
    ///
    /// `root` builds the tree of all commands. That takes milliseconds, so frequent commands do without it.
    ///
    /// # Errors
    /// The tree has no such command.
    pub fn read(
        root: fn() -> Command,
        arguments: impl IntoIterator<Item = OsString>,
    ) -> anyhow::Result<Self> {
        let mut arguments = arguments.into_iter();
        let program = arguments.next().unwrap_or_default();
        let words: Vec<_> = arguments.map(|argument| argument.to_string_lossy().into_owned()).collect();
        // Help, and the advice about an unknown verb, need the whole tree.
        if let Some(part) = partial_tree(&words)
            && let Ok(line) = Self::select(part, program.as_ref(), words.clone())
        {
            return Ok(line);
        }
        Self::select(root(), program.as_ref(), words)
    }

    fn select(mut root: Command, program: &Path, words: Vec<String>) -> anyhow::Result<Self> {
        let words = old_names::expand(&root, program, words)?;
        let typed = grammar::select(&root, words)?;
        let typed_name = typed.path.join(" ");
        let selection = applications::redirect(&root, typed);
        let definition = root.find_subcommand_mut(&selection.path[0]).map(std::mem::take);
        let definition =
            definition.ok_or_else(|| usage(format!("unknown command '{}'", selection.path[0])))?;
        Ok(Self { selection, definition, typed_name })
    }

    /// Returns the name of the command without its verb, such as `host`.
    pub fn name(&self) -> &str {
        self.definition.get_name()
    }

    /// Returns the command with its verbs for messages. It stays `job plan` when that command runs as a form of `up`.
    pub fn typed_name(&self) -> &str {
        &self.typed_name
    }

    /// Returns the names of the command and of its verb, such as `host` and `drain`.
    pub fn path(&self) -> &[String] {
        &self.selection.path
    }

    /// Returns the definition of the last command of the path.
    pub(crate) fn command(&self) -> &Command {
        grammar::descend(&self.definition, &self.path()[1..])
    }

    /// Returns all other words, as the user has typed them.
    pub fn arguments(&self) -> &[String] {
        &self.selection.arguments
    }

    /// Parses the command line into the enum from which the root of the tree is derived.
    ///
    /// # Errors
    /// A flag, an argument or an environment variable is invalid.
    pub fn parse<T: FromArgMatches>(&self) -> anyhow::Result<T> {
        Ok(T::from_arg_matches_mut(&mut self.matches(&environment())?)?)
    }

    /// Parses the command line into the arguments of the last command of the path.
    ///
    /// # Errors
    /// A flag, an argument or an environment variable is invalid.
    pub fn parse_arguments<T: FromArgMatches>(&self) -> anyhow::Result<T> {
        let mut matches = self.matches(&environment())?;
        while let Some((_, inner)) = matches.remove_subcommand() {
            matches = inner;
        }
        Ok(T::from_arg_matches_mut(&mut matches)?)
    }

    fn matches(&self, environment: &BTreeMap<String, String>) -> anyhow::Result<ArgMatches> {
        let root = Command::new(PROGRAM).subcommand(self.definition.clone());
        let command = self.command();
        let respelled = spelling::respell(command, self.arguments(), environment)?;
        let parser = spelling::for_parsing(root).no_binary_name(true);
        let parsed = parser.try_get_matches_from(self.path().iter().chain(&respelled.words));
        parsed.map_err(|error| usage(errors::describe(&error, command, self.path(), &respelled.variables)))
    }
}

/// Returns the part of the tree that a command line needs, if its command is a frequent one.
fn partial_tree(words: &[String]) -> Option<Command> {
    let definitions = match grammar::noun(words)? {
        "version" => vec![Command::new("version")],
        name => TaskCommand::frequent_definitions(name)?,
    };
    Some(Command::new(PROGRAM).subcommands(definitions))
}

fn environment() -> BTreeMap<String, String> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
}
