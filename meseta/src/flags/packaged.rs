//! The files that the start script of Mesos's packages reads besides the directories of flags: `/etc/default/mesos*` with shell
//! variables, and `/etc/mesos/zk`.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use super::load::given_value;
use super::sources::read_value;
use super::{FlagError, Flags};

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
    pub(super) fn read_packaged_files(&mut self, command: &str, etc: &Path) -> Result<(), FlagError> {
        let (own, zookeeper): (&[&str], _) = match command {
            "master" => (&["mesos-master", "mesos"], "ZK"),
            _ => (&["mesos-agent", "mesos-slave", "mesos"], "MASTER"),
        };
        for path in own.iter().map(|name| etc.join("default").join(name)) {
            let text = read_if_present(&path)?;
            // That file is read below.
            let lines = text
                .lines()
                .map(str::trim)
                .filter(|line| !line.starts_with('#') && !line.contains("/etc/mesos/zk"));
            let variables = lines.filter_map(|line| {
                let (name, value) = line.trim_start_matches("export ").split_once('=')?;
                Some((name.trim().to_owned(), shell_words(value).map(|words| words.join(" "))))
            });
            self.read_variables(variables.collect(), &path)?;
        }
        let path = etc.join("mesos/zk");
        self.read_variables([(zookeeper.to_owned(), Some(read_if_present(&path)?))].into(), &path)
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
