//! The files that the start script of Mesos's packages reads besides the directories of flags: `/etc/default/mesos*` with shell
//! variables, and those in `/etc/mesos`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use super::load::given_value;
use super::sources::{read_value, unreadable_flags};
use super::{FlagError, FlagKind, Flags};

/// Variables of the script, with their flags.
const VARIABLES: [(&str, &str); 7] = [
    ("ZK", "zk"),
    ("MASTER", "master"),
    ("IP", "ip"),
    ("PORT", "port"),
    ("CLUSTER", "cluster"),
    ("LOGS", "log_dir"),
    ("ISOLATION", "isolation"),
];

impl Flags {
    pub(super) fn read_packaged_files(&mut self, command: &'static str, etc: &Path) -> Result<(), FlagError> {
        let (own, zookeeper): (&[&str], _) = match command {
            "master" => (&["mesos-master", "mesos"], "ZK"),
            _ => (&["mesos-agent", "mesos-slave", "mesos"], "MASTER"),
        };
        for path in own.iter().map(|name| etc.join("default").join(name)) {
            let variables = self.read_assignments(&path)?;
            self.read_variables(variables, &path)?;
        }
        let path = etc.join("mesos/zk");
        self.read_variables([(zookeeper.to_owned(), Some(read_if_present(&path)?))].into(), &path)?;
        self.read_shared_directory(command, &etc.join("mesos"))
    }

    /// Returns the variables of a shell script. Any other command could set a security flag, and is an error.
    fn read_assignments(&mut self, path: &Path) -> Result<BTreeMap<String, Option<String>>, FlagError> {
        let mut variables = BTreeMap::new();
        for (line, number) in read_if_present(path)?.lines().zip(1..) {
            let origin = || format!("file {}, line {number}", path.display());
            for statement in statements(line) {
                let words = Vec::from_iter(statement.split_whitespace());
                let runs_commands = unquoted(statement).any(|(_, letter)| matches!(letter, '&' | '|'))
                    || (words.len() > 1 && unquoted(statement).any(|(_, letter)| letter == ';'));
                match (assignment(statement), words.as_slice()) {
                    // That file is read separately.
                    (Some(("ZK" | "MASTER" | "MESOS_ZK" | "MESOS_MASTER", value)), _)
                        if value.contains("/etc/mesos/zk") && !runs_commands => {}
                    (Some((name, value)), _) if !runs_commands => {
                        variables.insert(name.to_owned(), shell_words(value).map(|words| words.join(" ")));
                    }
                    (_, ["export", names @ ..]) if names.iter().all(|name| is_name(name)) => {}
                    (_, [command @ ("ulimit" | "umask"), ..]) if !runs_commands => {
                        self.warnings
                            .push(format!("{} is ignored: set '{command}' in the service", origin()));
                    }
                    _ => {
                        let problem =
                            "the line needs a shell; replace it by lines of the form NAME=VALUE".to_owned();
                        return Err(FlagError::Syntax { origin: origin(), problem });
                    }
                }
            }
        }
        Ok(variables)
    }

    /// Reads the flags in `/etc/mesos`. It also has those of the other daemon, and files that flags refer to.
    fn read_shared_directory(&mut self, command: &'static str, directory: &Path) -> Result<(), FlagError> {
        let files = match self.configuration_files(directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            files => files.map_err(|error| unreadable_flags(command, directory, error))?,
        };
        for (name, path) in files.into_iter().filter(|(name, _)| name != "zk") {
            let is_path = |text: String| text.starts_with('/') || text.starts_with("file://");
            match self.find(name.trim_start_matches('?')) {
                None if name.starts_with('?') => {
                    self.warnings.push(format!("file {} is ignored: it names no flag", path.display()));
                }
                None => {}
                Some((flag, _)) if self.is_set(flag.name) => {}
                Some((flag, _))
                    if flag.kind == FlagKind::Text("FILE") && !read_value(&path).is_ok_and(is_path) =>
                {
                    let (path, name) = (path.display(), flag.name);
                    self.warnings.push(format!("file {path} is ignored: to use it, pass --{name}={path}"));
                }
                Some(_) => self.read_flag_file(command, &name, &path)?,
            }
        }
        Ok(())
    }

    /// Applies the variables of a file. Those without a value need a shell.
    fn read_variables(
        &mut self,
        variables: BTreeMap<String, Option<String>>,
        path: &Path,
    ) -> Result<(), FlagError> {
        let mut of_libprocess = BTreeMap::new();
        for (variable, value) in variables.into_iter().filter(|(_, value)| value.as_deref() != Some("")) {
            let origin = format!("file {}, {variable}", path.display());
            let computed = || FlagError::Syntax {
                origin: origin.clone(),
                problem: "the value needs a shell; replace it by its result".to_owned(),
            };
            let listed = VARIABLES.iter().find(|(name, _)| *name == variable).map(|(_, flag)| *flag);
            match listed.or(variable.strip_prefix("MESOS_")).and_then(|name| self.find(&name.to_lowercase()))
            {
                Some((flag, _)) if self.is_set(flag.name) => {}
                // Agents and frameworks of Mesos may still need the file.
                Some((flag, _)) if flag.name == "zk" && (self.is_set("peers") || self.is_set("join")) => {}
                Some((flag, negated)) => {
                    let value =
                        given_value(flag, negated, &variable, Some(value.ok_or_else(computed)?), &origin)?;
                    self.set(flag, value, origin)?;
                }
                None if variable.starts_with("LIBPROCESS_") || variable.starts_with("SSL_") => {
                    of_libprocess.insert(variable, value.ok_or_else(computed)?);
                }
                None => self.warnings.push(format!("{origin} is ignored: it names no flag")),
            }
        }
        self.read_libprocess_variables(&of_libprocess)
    }
}

fn read_if_present(path: &Path) -> Result<String, FlagError> {
    match read_value(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        result => result.map_err(|error| FlagError::File {
            path: path.into(),
            purpose: "configuration of Mesos".to_owned(),
            error,
        }),
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// Returns the name of the variable that a text starts to assign, and the rest of the text.
fn assignment(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix("export ").unwrap_or(text).trim_start();
    text.split_once('=').filter(|(name, _)| is_name(name))
}

/// Returns the characters of a line that are neither quoted nor escaped, with their positions.
fn unquoted(line: &str) -> impl Iterator<Item = (usize, char)> {
    let (mut quote, mut is_escaped) = (None, false);
    line.char_indices().filter(move |(_, letter)| {
        match (quote, *letter) {
            _ if is_escaped => is_escaped = false,
            (None | Some('"'), '\\') => is_escaped = true,
            (Some(open), letter) => quote = quote.filter(|_| open != letter),
            (None, '\'' | '"') => quote = Some(*letter),
            (None, _) => return true,
        }
        false
    })
}

/// Splits a line before each further assignment, and removes its comment.
fn statements(line: &str) -> Vec<&str> {
    let starts_comment = |(at, letter): &(usize, char)| {
        *letter == '#' && line[..*at].chars().next_back().is_none_or(char::is_whitespace)
    };
    let line = &line[..unquoted(line).find(starts_comment).map_or(line.len(), |(at, _)| at)];
    let gaps = unquoted(line).filter(|(_, letter)| matches!(letter, ';' | ' ' | '\t')).map(|(at, _)| at);
    let ends = gaps.filter(|at| assignment(&line[at + 1..]).is_some()).chain([line.len()]);
    let mut start = 0;
    let parts = ends.map(|end| line[std::mem::replace(&mut start, end)..end].trim_matches([';', ' ', '\t']));
    parts.filter(|part| !part.is_empty()).collect()
}

/// Splits a line into words as a shell does. Returns `None` if it has substitutions or an open quote.
pub fn shell_words(line: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => (quote, word) = (Some(letter), word.or(Some(String::new()))),
            (None | Some('"'), '$' | '`') => return None,
            (None | Some('"'), '\\') => match letters.next()? {
                '\n' => {}
                escaped => word.get_or_insert_default().push(escaped),
            },
            (None, '#') if word.is_none() => break,
            (None, _) if letter.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}
