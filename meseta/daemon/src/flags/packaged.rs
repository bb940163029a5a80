//! The files that the start script of Mesos's packages reads besides the directories of flags:
//! `/etc/default/mesos*` with shell variables, and those in `/etc/mesos`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use cli::arguments::read_value;

use super::error::FlagError;
use super::origin::Origin;
use super::values::FlagValues;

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

impl FlagValues {
    pub(super) fn read_packaged_files(&mut self, etc: &Path) -> Result<(), FlagError> {
        let is_master = self.command == "master";
        let own: &[&str] =
            if is_master { &["mesos-master", "mesos"] } else { &["mesos-agent", "mesos-slave", "mesos"] };
        let zookeeper = if is_master { "ZK" } else { "MASTER" };
        for path in own.iter().map(|name| etc.join("default").join(name)) {
            let variables = self.read_assignments(&path)?;
            self.read_variables(variables, &path)?;
        }
        let path = etc.join("mesos/zk");
        self.read_variables([(zookeeper.to_owned(), Some(read_if_present(&path)?))].into(), &path)?;
        self.read_shared_directory(&etc.join("mesos"))
    }

    /// Returns the variables of a shell script. Any other command could set a security flag, and is an error.
    fn read_assignments(&mut self, path: &Path) -> Result<BTreeMap<String, Option<String>>, FlagError> {
        let mut variables = BTreeMap::new();
        for (line, number) in read_if_present(path)?.lines().zip(1..) {
            let origin = Origin::ScriptLine { path: path.to_owned(), line: number };
            for statement in statements(line) {
                let words = Vec::from_iter(statement.split_whitespace());
                let runs_commands = unquoted(statement).any(|(_, letter)| matches!(letter, '&' | '|'))
                    || (words.len() > 1 && unquoted(statement).any(|(_, letter)| letter == ';'));
                if let Some((name, value)) = assignment(statement).filter(|_| !runs_commands) {
                    // The file of ZooKeeper's address is read separately.
                    let names_masters = ["ZK", "MASTER", "MESOS_ZK", "MESOS_MASTER"].contains(&name);
                    if !(names_masters && value.contains("/etc/mesos/zk")) {
                        variables.insert(name.to_owned(), shell_words(value).map(|words| words.join(" ")));
                    }
                    continue;
                }
                match words.as_slice() {
                    ["export", names @ ..] if names.iter().all(|name| is_name(name)) => {}
                    [command @ ("ulimit" | "umask"), ..] if !runs_commands => {
                        self.warnings.push(format!("{origin} is ignored: set '{command}' in the service"));
                    }
                    _ => {
                        let problem =
                            "the line needs a shell; replace it by lines of the form NAME=VALUE".to_owned();
                        return Err(FlagError::Syntax { origin: origin.to_string(), problem });
                    }
                }
            }
        }
        Ok(variables)
    }

    /// Reads the flags in `/etc/mesos`. It also has those of the other daemon, and files that flags refer to.
    fn read_shared_directory(&mut self, directory: &Path) -> Result<(), FlagError> {
        let files = match self.configuration_files(directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            files => files.map_err(|error| self.unreadable(directory, error))?,
        };
        for (name, path) in files.into_iter().filter(|(name, _)| name != "zk") {
            let is_path = |text: String| text.starts_with('/') || text.starts_with("file://");
            match self.find(name.trim_start_matches('?')) {
                None if name.starts_with('?') => {
                    self.warnings.push(format!("file {} is ignored: it names no flag", path.display()));
                }
                None => {}
                Some(named) if self.is_set(&named.flag.name) => {}
                Some(named) if named.flag.names_file() && !read_value(&path).is_ok_and(is_path) => {
                    let path = path.display();
                    let name = &named.flag.name;
                    self.warnings.push(format!("file {path} is ignored: to use it, pass --{name}={path}"));
                }
                Some(_) => self.read_flag_file(&name, &path)?,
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
            let origin = Origin::ScriptVariable { path: path.to_owned(), name: variable.clone() };
            let computed = || FlagError::Syntax {
                origin: origin.to_string(),
                problem: "the value needs a shell; replace it by its result".to_owned(),
            };
            let listed = VARIABLES.iter().find(|(name, _)| *name == variable).map(|(_, flag)| *flag);
            match listed.or(variable.strip_prefix("MESOS_")).and_then(|name| self.find(&name.to_lowercase()))
            {
                Some(named) if self.is_set(&named.flag.name) => {}
                // Agents and frameworks of Mesos may still need the file.
                Some(named) if named.flag.name == "zk" && (self.is_set("peers") || self.is_set("join")) => {}
                Some(named) => {
                    let value = value.ok_or_else(computed)?;
                    self.set(named, Some(value), origin)?;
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
    let mut quote = None;
    let mut is_escaped = false;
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
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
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
