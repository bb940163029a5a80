//! Values of a command's flags: reads the command line, combines all sources, and checks the values.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use protocol::notation::Span;

use super::error::{NO_MODULES, similar_flag};
use super::sources::read_value;
use super::{Flag, FlagError, FlagGroup, FlagKind, FlagSources};

const COMMAND_LINE: &str = "command line";
const DEFAULT: &str = "default";

/// Positional arguments that a command accepts besides its flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Positional {
    /// The command accepts flags only.
    None,
    /// The first argument that is not a flag ends the flags, as `--` does.
    Trailing,
    /// Flags and other arguments may be mixed.
    Anywhere,
}

/// Values of a command's flags, and its positional arguments.
#[derive(Debug)]
pub struct Flags {
    values: BTreeMap<&'static str, FlagValue>,
    declared: &'static [FlagGroup],
    /// Positional arguments in their order.
    pub arguments: Vec<String>,
    /// Parts of the configuration that have no effect, each with the reason. Daemons log them.
    pub warnings: Vec<String>,
    /// The unsupported flags, if [`FlagSources::lists_refusals`].
    pub refusals: Option<Vec<FlagError>>,
    /// Values that were read from a file, as they were given.
    references: BTreeMap<&'static str, String>,
}

#[derive(Clone, Debug, Default)]
struct FlagValue {
    text: String,
    /// Source of the value, for error messages.
    origin: String,
}

impl Flags {
    /// Reads and checks the flags of a command.
    ///
    /// # Errors
    /// Returns the first [`FlagError`].
    pub fn load(
        command: &'static str,
        declared: &'static [FlagGroup],
        positional: Positional,
        arguments: &[String],
        sources: &FlagSources,
    ) -> Result<Self, FlagError> {
        let mut flags = Self {
            values: BTreeMap::new(),
            declared,
            arguments: Vec::new(),
            warnings: Vec::new(),
            refusals: sources.lists_refusals.then(Vec::new),
            references: BTreeMap::new(),
        };
        flags.read_command_line(command, positional, arguments)?;
        flags.read_environment(sources)?;
        flags.read_config_file(command, sources)?;
        match flags.text("flags_dir").map(PathBuf::from) {
            Some(directory) => flags.read_directory(command, &directory, true)?,
            None => {
                for directory in &sources.directories {
                    flags.read_directory(command, directory, false)?;
                }
                sources.etc.iter().try_for_each(|etc| flags.read_packaged_files(command, etc))?;
            }
        }
        for flag in flags.declared() {
            if let Some(default) = flag.default {
                let value = || FlagValue { text: default.into(), origin: DEFAULT.into() };
                flags.values.entry(flag.name).or_insert_with(value);
            }
        }
        Ok(flags)
    }

    pub(super) fn declared(&self) -> impl Iterator<Item = &'static Flag> + use<> {
        self.declared.iter().flat_map(|group| group.flags)
    }

    fn read_command_line(
        &mut self,
        command: &'static str,
        positional: Positional,
        arguments: &[String],
    ) -> Result<(), FlagError> {
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let Some(body) = argument.strip_prefix("--") else {
                let given = argument.clone();
                if argument.starts_with('-') && argument.len() > 1 {
                    self.read_short_flags(command, argument, &mut arguments)?;
                    continue;
                }
                self.arguments.push(given.clone());
                match positional {
                    Positional::None => return Err(FlagError::UnexpectedArgument { given, command }),
                    Positional::Anywhere => continue,
                    Positional::Trailing => {
                        self.arguments.extend(arguments.cloned());
                        return Ok(());
                    }
                }
            };
            if body.is_empty() {
                self.arguments.extend(arguments.cloned());
                return match (positional, self.arguments.first()) {
                    (Positional::None, Some(given)) => {
                        Err(FlagError::UnexpectedArgument { given: given.clone(), command })
                    }
                    _ => Ok(()),
                };
            }
            let (name, value) = match body.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (body, None),
            };
            let Some((flag, negated)) = self.find(name) else {
                return Err(self.unknown(format!("--{name}"), COMMAND_LINE.into(), command));
            };
            let value = if flag.is_switch() { value } else { value.or_else(|| arguments.next().cloned()) };
            let value = given_value(flag, negated, &format!("--{name}"), value, COMMAND_LINE)?;
            self.set_by_argument(flag, value)?;
        }
        Ok(())
    }

    /// Reads an argument such as `-f`, `-it` or `-ojson`. The value of its last flag may be the next argument.
    fn read_short_flags(
        &mut self,
        command: &'static str,
        argument: &str,
        rest: &mut std::slice::Iter<'_, String>,
    ) -> Result<(), FlagError> {
        let mut letters = argument[1..].chars();
        while let Some(letter) = letters.next() {
            let Some(flag) = self.declared().find(|flag| flag.short == Some(letter)) else {
                return Err(self.unknown(argument.to_owned(), COMMAND_LINE.into(), command));
            };
            if !flag.is_switch() {
                let value = match letters.as_str() {
                    "" => rest.next().ok_or(FlagError::MissingValue { name: flag.name })?,
                    attached => attached.strip_prefix('=').unwrap_or(attached),
                };
                return self.set_by_argument(flag, value.to_owned());
            }
            self.set_by_argument(flag, true.to_string())?;
        }
        Ok(())
    }

    /// Stores a value of the command line. The last occurrence wins, unless the flag is repeatable.
    fn set_by_argument(&mut self, flag: &'static Flag, value: String) -> Result<(), FlagError> {
        let value = match self.values.remove(flag.name) {
            Some(previous) if flag.is_repeatable => format!("{},{value}", previous.text),
            _ => value,
        };
        self.set(flag, value, COMMAND_LINE.to_owned())
    }

    /// Checks and stores a value, unless a source of higher precedence has set the flag.
    pub(super) fn set(
        &mut self,
        flag: &'static Flag,
        value: String,
        origin: String,
    ) -> Result<(), FlagError> {
        if let Some(previous) = self.values.get(flag.name) {
            // A variable may override a file, but two variables or two files contradict each other.
            if level(&previous.origin) == level(&origin) && previous.text != value {
                let (name, first) = (flag.name, &previous.origin);
                self.warnings.push(format!("{origin} is ignored: {first} sets '--{name}' already"));
            }
            return Ok(());
        }
        self.references.remove(flag.name);
        self.references.extend(value_file(flag, &value).map(|_| (flag.name, value.clone())));
        let text = match value_file(flag, &value) {
            None => value,
            Some(path) => read_value(path).map_err(|error| FlagError::File {
                path: path.into(),
                purpose: format!("value of --{}", flag.name),
                error,
            })?,
        };
        let text = if flag.kind == FlagKind::Duration { with_long_unit(text) } else { text };
        if let Err(mut problem) = flag.kind.check(&text) {
            if text.starts_with("org_apache_mesos_") {
                problem = format!("{problem}. {NO_MODULES}");
            }
            return Err(FlagError::InvalidValue { name: flag.name, origin, value: text, problem });
        }
        if let FlagKind::Mesos(mesos) = flag.kind
            && !mesos.is_harmless(&text)
        {
            if mesos.is_rejected {
                let refusal = FlagError::Unsupported { name: flag.name, origin, advice: flag.help };
                let Some(refusals) = &mut self.refusals else { return Err(refusal) };
                refusals.push(refusal);
                return Ok(());
            }
            self.warnings.push(format!("flag '--{}' ({origin}) has no effect. {}", flag.name, flag.help));
        }
        self.values.insert(flag.name, FlagValue { text, origin });
        Ok(())
    }

    /// Finds a flag by its name or an alias, with `-` for `_` allowed. The second value is `true` if the name has the
    /// prefix `no-` of a negated switch.
    pub(super) fn find(&self, given: &str) -> Option<(&'static Flag, bool)> {
        let has_name = |flag: &Flag, name: &str| flag.name == name || flag.aliases.contains(&name);
        let name = given.replace('-', "_");
        if let Some(flag) = self.declared().find(|flag| has_name(flag, &name)) {
            return Some((flag, false));
        }
        let name = name.strip_prefix("no_")?;
        let flag = self.declared().find(|flag| flag.is_switch() && has_name(flag, name))?;
        Some((flag, true))
    }

    pub(super) fn unknown(&self, given: String, origin: String, command: &'static str) -> FlagError {
        let hint = similar_flag(&given, self.declared());
        FlagError::Unknown { given, origin, hint, command }
    }

    /// Returns the value of a flag. `None` if it is not set and has no default, or if the command does not declare it:
    /// code that several commands share reads the flags of all of them.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| value.text.as_str())
    }

    /// Returns whether a flag was set by the user, also if to its default value.
    pub fn is_set(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(|value| value.origin != DEFAULT)
    }

    /// Replaces or removes a value of Mesos's configuration, and records the reason as a warning.
    pub fn translate(&mut self, name: &'static str, text: Option<String>, reason: &str) {
        self.references.remove(name);
        self.values.remove(name);
        self.warnings.push(match &text {
            Some(text) => format!("using --{name}={text}: {reason}"),
            None => format!("--{name} is left out: {reason}"),
        });
        self.values.extend(text.map(|text| (name, FlagValue { text, origin: "translated".to_owned() })));
    }

    /// Returns the arguments that set all flags which are set and have a function.
    pub fn as_arguments(&self) -> Vec<String> {
        let set =
            self.declared().filter(|flag| self.is_set(flag.name) && !matches!(flag.kind, FlagKind::Mesos(_)));
        let value = |name| self.references.get(name).unwrap_or(&self.values[name].text);
        set.map(|flag| format!("--{}={}", flag.name, value(flag.name))).collect()
    }

    /// Returns the source of a flag's value, such as `command line`.
    pub fn origin(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(|value| value.origin.as_str())
    }

    /// Returns the positional arguments, to be matched against patterns.
    pub fn words(&self) -> Vec<&str> {
        self.arguments.iter().map(String::as_str).collect()
    }

    /// Returns the comma-separated values of a flag.
    pub fn list(&self, name: &str) -> Vec<&str> {
        self.text(name).unwrap_or_default().split(',').filter(|part| !part.is_empty()).collect()
    }

    /// Returns the value of a flag that the command can't do without.
    ///
    /// # Errors
    /// Returns [`FlagError::Required`] if the flag is not set.
    pub fn required(&self, name: &'static str) -> Result<&str, FlagError> {
        let help = self.declared().find(|flag| flag.name == name).map_or("", |flag| flag.help);
        self.text(name).ok_or(FlagError::Required { name, help })
    }

    /// Returns the value of a switch, `false` if it is not set.
    pub fn switch(&self, name: &str) -> bool {
        matches!(self.text(name), Some("true" | "1"))
    }

    /// Parses the value of a flag. [`Flags::load`] has checked its syntax by its [`FlagKind`].
    pub fn parsed<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.text(name).and_then(|text| text.parse().ok())
    }

    /// Returns the value of a flag of the kind [`FlagKind::Duration`].
    pub fn duration(&self, name: &str) -> Option<Duration> {
        self.parsed::<Span>(name).map(|span| span.0)
    }

    /// Stores the value of a duration flag in `target`, unless the flag is not set.
    pub fn assign_duration(&self, name: &str, target: &mut Duration) {
        *target = self.duration(name).unwrap_or(*target);
    }

    /// Returns the error for a value that has the right syntax but that the command can't use.
    pub fn invalid(&self, name: &'static str, problem: impl Into<String>) -> FlagError {
        let FlagValue { text, origin } = self.values.get(name).cloned().unwrap_or_default();
        let is_secret =
            self.declared().any(|flag| flag.name == name && matches!(flag.kind, FlagKind::Secret(_)));
        let text = if is_secret && text.contains('{') { "...".to_owned() } else { text };
        FlagError::InvalidValue { name, origin, value: text, problem: problem.into() }
    }

    /// Returns the names and values of all flags that are set or have a default, except for secrets, and for those of Mesos
    /// without a function here, whose values may be secrets, too.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let has_function = |name: &str| {
            let is_shown = |flag: &Flag| !matches!(flag.kind, FlagKind::Mesos(_) | FlagKind::Secret(_));
            self.declared().any(|flag| flag.name == name && is_shown(flag))
        };
        let values = self.values.iter().filter(move |(name, _)| has_function(name));
        values.map(|(name, value)| (*name, value.text.as_str()))
    }
}

/// Translates a duration such as `30s` to the notation of Mesos.
fn with_long_unit(text: String) -> String {
    let units = [('s', "secs"), ('m', "mins"), ('h', "hrs"), ('d', "days")];
    let translate = |(short, long)| {
        let number =
            text.strip_suffix(short).filter(|number| number.ends_with(|last: char| last.is_ascii_digit()))?;
        Some(format!("{number}{long}"))
    };
    units.into_iter().find_map(translate).unwrap_or(text)
}

/// Returns the precedence of a source: that of the command line is 0.
fn level(origin: &str) -> u8 {
    match origin.split(' ').next() {
        Some("command") => 0,
        Some("environment") => 1,
        _ => 2,
    }
}

/// Returns the value that a source gives to a flag as `given`. A switch needs none, and a negated one must have none.
pub(super) fn given_value(
    flag: &Flag,
    negated: bool,
    given: &str,
    value: Option<String>,
    origin: &str,
) -> Result<String, FlagError> {
    let has_value = value.as_ref().is_some_and(|value| !value.is_empty());
    match value {
        _ if flag.is_switch() && !has_value => Ok((!negated).to_string()),
        Some(_) if negated => {
            Err(FlagError::NegatedValue { given: given.into(), origin: origin.into(), name: flag.name })
        }
        Some(value) => Ok(value),
        None => Err(FlagError::MissingValue { name: flag.name }),
    }
}

/// Returns the file that a value refers to. As in Mesos, resources and ACLs may also be the plain path of a file.
fn value_file<'a>(flag: &Flag, value: &'a str) -> Option<&'a Path> {
    match flag.kind {
        // The value of an unsupported flag is not needed, and its file may not be readable.
        FlagKind::Mesos(_) if !flag.is_switch() => None,
        FlagKind::Resources | FlagKind::Acls if value.starts_with('/') => Some(Path::new(value)),
        // These flags name a file anyway, and its content must not appear in logs and pages.
        _ if flag.name.contains("credential") || flag.name == "jwt_secret_key" => None,
        _ => value.strip_prefix("file://").map(Path::new),
    }
}
