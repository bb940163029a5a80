//! Typed access to the keys of a Compose file.
//!
//! A lookup records its key. Whatever nobody has looked up is refused at the end, so no key can be ignored by mistake.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;

use api::job_file::Written;
use protocol::notation::{ByteSize, Span};
use protocol::private_text::mark;

use crate::document::{ComposeFile, YamlNode, YamlValue};
use crate::remarks::{MISSING_GRANT, RemarkLog};

/// Minimum similarity of a known key that is suggested for an unknown one.
const MIN_SIMILARITY: f64 = 0.85;

/// A key, which may be absent. A getter returns nothing if the key is absent, or after it has refused the value.
#[derive(Clone)]
pub(crate) struct ComposeKey<'a> {
    node: Option<&'a YamlNode>,
    /// The key's node, or the nearest one around an absent key.
    place: &'a YamlNode,
    /// The full name, such as `services.db.ports`.
    name: String,
    pub log: &'a RemarkLog,
}

impl<'a> ComposeKey<'a> {
    pub(crate) fn new(node: &'a YamlNode, name: &str, log: &'a RemarkLog) -> Self {
        Self { node: Some(node), place: node, name: name.to_owned(), log }
    }

    fn child(&self, key: &str) -> Self {
        let node = self.node.and_then(|node| node.get(key));
        let name = if self.name.is_empty() { key.to_owned() } else { format!("{:.200}.{key}", self.name) };
        Self { node, place: node.unwrap_or(self.place), name, log: self.log }
    }

    pub(crate) fn value(&self) -> &'a YamlValue {
        self.node.map_or(&YamlValue::Null, |node| &node.value)
    }

    pub(crate) fn file(&self) -> &'a ComposeFile {
        &self.place.file
    }

    pub(crate) fn is_set(&self) -> bool {
        !matches!(self.value(), YamlValue::Null)
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.value(), YamlValue::Map(_))
    }

    /// Reports whether the key has a value other than `false` or an empty one.
    pub(crate) fn is_used(&self) -> bool {
        match self.value() {
            YamlValue::Null => false,
            YamlValue::Text { text, .. } => !text.is_empty() && text != "false",
            YamlValue::List(items) => !items.is_empty(),
            YamlValue::Map(map) => !map.is_empty(),
        }
    }

    /// Reports whether the value is empty because its variables could not be substituted.
    pub(crate) fn lacks_variable(&self) -> bool {
        self.raw() == Some("") && self.log.has_problem_at(&self.file().path, self.place.line)
    }

    /// Refuses the project. The problem continues a sentence that starts with the key, and ends with a remedy.
    pub(crate) fn refuse(&self, problem: &str) {
        self.log.refuse(self.place.remark(format!("'{}' {problem}", self.name)));
    }

    pub(crate) fn fail<T>(&self, problem: &str) -> Option<T> {
        self.refuse(problem);
        None
    }

    pub(crate) fn warn(&self, message: &str) {
        self.log.warn(self.place.remark(format!("'{}' {message}", self.name)));
    }

    /// Records a message for the case that the cluster refuses the application with this phrase.
    pub(crate) fn hint(&self, phrase: &str, message: &str) {
        self.log.hint(phrase, self.place.remark(format!("'{}' {message}", self.name)));
    }

    /// Records the flags of `meseta team add` that the key needs, and what the user can do without them.
    pub(crate) fn needs_grant(&self, flags: &str, alternative: &str) {
        self.hint(MISSING_GRANT, &format!("needs the grant {flags}: without it, {alternative}"));
    }

    /// Warns about each of these keys that the mapping uses.
    pub(crate) fn without_effect(&self, keys: &[&'static str], reason: &str) {
        for key in keys.iter().map(|key| self.get(key)).filter(Self::is_used) {
            key.warn(&format!("has no effect: {reason}"));
        }
    }

    /// Refuses each of these keys that the mapping uses.
    pub(crate) fn unsupported(&self, keys: &[&'static str], remedy: &str) {
        for key in keys.iter().map(|key| self.get(key)).filter(Self::is_used) {
            key.refuse(&format!("is not supported: {remedy}"));
        }
    }

    fn expect_map(&self) {
        if self.is_used() && !self.is_map() {
            self.refuse("must be a mapping: write lines of the form 'key: value', without a dash");
        }
    }

    /// Looks up a key of the specification.
    pub(crate) fn get(&self, key: &'static str) -> Self {
        self.expect_map();
        self.long(key)
    }

    /// Looks up a key that only the long syntax of a value has.
    pub(crate) fn long(&self, key: &'static str) -> Self {
        if let Some(node) = self.node {
            node.known_keys.borrow_mut().insert(key);
        }
        self.child(key)
    }

    /// Returns the value itself in the short syntax, and one of its keys in the long syntax.
    pub(crate) fn short_or(&self, key: &'static str) -> Self {
        if self.is_map() { self.get(key) } else { self.clone() }
    }

    /// Returns another key if this one is absent.
    pub(crate) fn or(self, other: Self) -> Self {
        if !self.is_set() {
            return other;
        }
        if other.is_set() && other.place.text() != self.place.text() {
            other.warn(&format!("has no effect: '{}' replaces it", self.name));
        }
        self
    }

    /// Looks up a name that the user has chosen.
    pub(crate) fn entry(&self, name: &str) -> Option<Self> {
        Some(self.child(name)).filter(|entry| entry.node.is_some())
    }

    /// Returns the entries of a mapping whose names the user chooses.
    pub(crate) fn entries(&self) -> BTreeMap<&'a str, Self> {
        self.expect_map();
        let names = self.node.and_then(YamlNode::map).into_iter().flat_map(BTreeMap::keys);
        names.map(|name| (name.as_str(), self.child(name))).collect()
    }

    /// Returns the items of a list. Any other value counts as the only item.
    pub(crate) fn items(&self) -> Vec<Self> {
        match self.value() {
            YamlValue::List(items) => {
                items.iter().map(|item| Self::new(item, &self.name, self.log)).collect()
            }
            _ if self.is_used() => vec![self.clone()],
            _ => Vec::new(),
        }
    }

    /// Returns a string, which may be empty.
    pub(crate) fn raw(&self) -> Option<&'a str> {
        match self.value() {
            YamlValue::Null => None,
            YamlValue::Text { text, .. } => Some(text),
            YamlValue::List(_) | YamlValue::Map(_) => self.fail("must be a single value: put it in quotes"),
        }
    }

    /// Reports whether the value of a variable has become a part of this key's text.
    pub(crate) fn is_private(&self) -> bool {
        self.node.is_some_and(|node| node.template.is_some())
    }

    /// Returns a string, which may be empty, with a mark if it is private.
    pub(crate) fn marked(&self) -> Option<String> {
        self.raw().map(|text| if self.is_private() { mark(text) } else { text.to_owned() })
    }

    /// Returns a string that is not empty.
    pub(crate) fn text(&self) -> Option<&'a str> {
        self.raw().filter(|text| !text.is_empty())
    }

    pub(crate) fn required(&self) -> Option<&'a str> {
        self.text().or_else(|| self.fail("is missing or empty: give it a value"))
    }

    pub(crate) fn string(&self) -> Option<String> {
        self.text().map(str::to_owned)
    }

    pub(crate) fn strings(&self) -> Vec<String> {
        self.items().iter().filter_map(Self::string).collect()
    }

    /// Returns the words of a command, from a list or from a string with the quotes of a shell. The private ones have marks.
    pub(crate) fn words(&self) -> Option<Vec<String>> {
        if matches!(self.value(), YamlValue::List(_)) {
            return Some(self.items().iter().map(|item| item.marked().unwrap_or_default()).collect());
        }
        // Compose has no comments in commands, so the library must not see a '#'. No argument can contain a NUL.
        let split = |text: &str| shlex::split(&text.replace('#', "\0"));
        let Some(words) = split(self.raw()?) else {
            return self.fail("has a quote that is not closed: close it, or write the command as a list");
        };
        if let Some(word) = words.iter().find(|word| ["&&", "||", "|", ">", ">>"].contains(&word.as_str())) {
            self.warn(&format!("runs without a shell, so '{word}' is only an argument: use sh -c '...'"));
        }
        let written = self
            .place
            .template
            .as_deref()
            .map(|template| split(&template.replace("$$", "$")).unwrap_or_default());
        let finish = |word: &String| {
            let text = word.replace('\0', "#");
            if written.as_ref().is_some_and(|written| !written.contains(word)) { mark(&text) } else { text }
        };
        Some(words.iter().map(finish).collect())
    }

    pub(crate) fn boolean(&self) -> Option<bool> {
        match self.text()?.to_lowercase().as_str() {
            "true" | "yes" | "y" | "on" => Some(true),
            "false" | "no" | "n" | "off" => Some(false),
            other => self.fail(&format!("cannot be '{other}': write true or false")),
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        self.boolean() == Some(true)
    }

    pub(crate) fn number<T: FromStr>(&self) -> Option<T> {
        let text = self.text()?;
        text.parse()
            .ok()
            .or_else(|| self.fail(&format!("cannot be '{text}': write a whole number within its range")))
    }

    /// Converts a text that stems from this key into a value of the job file.
    pub(crate) fn convert<T: FromStr<Err: Display>>(&self, text: &str) -> Option<T> {
        text.parse().map_or_else(|error: T::Err| self.fail(&format!("is invalid: {error}")), Some)
    }

    pub(crate) fn parse<T: FromStr<Err: Display>>(&self) -> Option<T> {
        self.convert(self.text()?)
    }

    /// Returns a duration. For Docker, zero means the default.
    pub(crate) fn period(&self) -> Option<Written<Span>> {
        self.parse::<Written<Span>>().filter(|span| !span.0.is_zero())
    }

    /// Returns a size. For Docker, zero means the default.
    pub(crate) fn size(&self) -> Option<Written<ByteSize>> {
        self.convert_size(self.text()?)
    }

    /// Converts a size, which counts bytes if it has no unit.
    pub(crate) fn convert_size(&self, text: &str) -> Option<Written<ByteSize>> {
        let unit = if text.ends_with(['b', 'B']) { "" } else { "B" };
        self.convert::<Written<ByteSize>>(&format!("{}{unit}", text.to_uppercase())).filter(|size| size.0 > 0)
    }

    /// Returns the permissions of a file. A number without quotes and without a leading zero is decimal.
    pub(crate) fn mode(&self) -> Option<u32> {
        let text = self.text()?;
        let is_octal =
            text.starts_with('0') || matches!(self.value(), YamlValue::Text { is_quoted: true, .. });
        let mode = u32::from_str_radix(text.trim_start_matches("0o"), if is_octal { 8 } else { 10 });
        mode.ok().or_else(|| self.fail(&format!("cannot be '{text}': write a mode such as 0440")))
    }

    /// Returns the value of one of the project's variables.
    pub(crate) fn lookup(&self, name: &str) -> Option<&'a str> {
        self.log.note_variable(name);
        self.place.file.variables.get(name).map(String::as_str)
    }

    /// Returns the value of the variable that the key names.
    pub(crate) fn variable(&self) -> Option<String> {
        let name = self.text()?;
        let Some(value) = self.lookup(name) else {
            return self.fail(&format!(
                "needs the variable {name}: set it in .env, in the environment or with --var"
            ));
        };
        self.log.charge(&self.file().path, value.len())?;
        Some(value.to_owned())
    }

    pub(crate) fn path(&self) -> Option<PathBuf> {
        Some(self.file().resolve(self.text()?))
    }

    pub(crate) fn existing_file(&self) -> Option<PathBuf> {
        let text = self.required()?;
        let path = Some(self.file().resolve(text)).filter(|path| path.exists() && !path.is_dir());
        path.or_else(|| {
            self.fail(&format!("names the file {text}, which does not exist: create it, or correct the path"))
        })
    }

    /// Refuses all keys within this one that were not looked up, except for the extensions of other tools.
    pub(crate) fn refuse_unknown_keys(&self) {
        if matches!(self.value(), YamlValue::List(_)) {
            self.items().iter().for_each(Self::refuse_unknown_keys);
        }
        if !self.is_map() {
            return;
        }
        let known = self.place.known_keys.borrow();
        for (name, key) in self.entries() {
            if known.is_empty() || known.contains(name) {
                key.refuse_unknown_keys();
            } else if name == "x-meseta" && !self.name.is_empty() {
                key.refuse("is in the wrong place: put it directly under a service");
            } else if !name.starts_with("x-") {
                let similarity = |other: &str| strsim::jaro_winkler(name, other);
                let nearest =
                    known.iter().max_by(|left, right| similarity(left).total_cmp(&similarity(right)));
                match nearest.filter(|other| similarity(other) >= MIN_SIMILARITY) {
                    Some(other) => key.refuse(&format!("is not a key of Compose: did you mean '{other}'?")),
                    None => key.refuse("is not a key of Compose: check its indentation, or remove it"),
                }
            }
        }
    }
}
