//! The values of a Compose file, with the places where they were written.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::rc::Rc;

use crate::ComposeRemark;

/// A Compose file, with the context in which its values are interpreted.
#[derive(Clone)]
pub(crate) struct ComposeFile {
    pub path: PathBuf,
    /// The absolute directory at which relative paths start.
    pub directory: PathBuf,
    pub variables: Rc<BTreeMap<String, String>>,
}

impl ComposeFile {
    /// Returns the absolute form of a path in this file, without `~`, `.` and `..`.
    pub(crate) fn resolve(&self, path: &str) -> PathBuf {
        if let Ok(rest) = Path::new(path).strip_prefix("~")
            && let Some(home) = self.variables.get("HOME")
        {
            return without_dots(&Path::new(home).join(rest));
        }
        without_dots(&self.directory.join(path))
    }

    pub(crate) fn remark(&self, line: usize, message: impl Into<String>) -> ComposeRemark {
        ComposeRemark { file: self.path.clone(), line, message: message.into() }
    }
}

/// Simplifies an absolute path, which need not exist.
pub(crate) fn without_dots(path: &Path) -> PathBuf {
    let mut simple = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            simple.pop();
        } else {
            simple.push(component);
        }
    }
    simple
}

/// The way in which a value combines with that of an earlier file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MergeTag {
    Merge,
    Override,
    Reset,
}

/// A value of YAML. Numbers remain texts, because each of them can also come from a variable.
#[derive(Clone)]
pub(crate) enum YamlValue {
    Null,
    Text { text: String, is_quoted: bool },
    List(Vec<YamlNode>),
    Map(BTreeMap<String, YamlNode>),
}

#[derive(Clone)]
pub(crate) struct YamlNode {
    pub value: YamlValue,
    pub tag: MergeTag,
    pub file: Rc<ComposeFile>,
    pub line: usize,
    /// The text as the file has it, if the value of a variable has become a part of it.
    pub template: Option<Rc<str>>,
    /// The keys that the translation has looked up in this mapping. All others are unknown.
    pub known_keys: RefCell<BTreeSet<&'static str>>,
}

impl YamlNode {
    pub(crate) fn new(file: &Rc<ComposeFile>, line: usize, value: YamlValue) -> Self {
        Self {
            value,
            tag: MergeTag::Merge,
            file: Rc::clone(file),
            line,
            template: None,
            known_keys: RefCell::default(),
        }
    }

    /// Returns another value at the same place.
    pub(crate) fn with(&self, value: YamlValue) -> Self {
        Self { template: self.template.clone(), ..Self::new(&self.file, self.line, value) }
    }

    pub(crate) fn remark(&self, message: impl Into<String>) -> ComposeRemark {
        self.file.remark(self.line, message)
    }

    pub(crate) fn text(&self) -> Option<&str> {
        if let YamlValue::Text { text, .. } = &self.value { Some(text) } else { None }
    }

    pub(crate) fn map(&self) -> Option<&BTreeMap<String, Self>> {
        if let YamlValue::Map(map) = &self.value { Some(map) } else { None }
    }

    pub(crate) fn map_mut(&mut self) -> Option<&mut BTreeMap<String, Self>> {
        if let YamlValue::Map(map) = &mut self.value { Some(map) } else { None }
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.map()?.get(key)
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.map_mut()?.get_mut(key)
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Self> {
        self.map_mut()?.remove(key)
    }

    /// Returns the items of a list, or the values of a mapping.
    pub(crate) fn children_mut(&mut self) -> Vec<&mut Self> {
        match &mut self.value {
            YamlValue::Null | YamlValue::Text { .. } => Vec::new(),
            YamlValue::List(items) => items.iter_mut().collect(),
            YamlValue::Map(map) => map.values_mut().collect(),
        }
    }

    /// Estimates the memory of a copy.
    pub(crate) fn bytes(&self) -> usize {
        let content: usize = match &self.value {
            YamlValue::Null => 0,
            YamlValue::Text { text, .. } => text.len(),
            YamlValue::List(items) => items.iter().map(Self::bytes).sum(),
            YamlValue::Map(map) => map.iter().map(|(key, value)| key.len() + value.bytes()).sum(),
        };
        size_of::<Self>() + content
    }

    pub(crate) fn depth(&self) -> usize {
        let deepest = match &self.value {
            YamlValue::Null | YamlValue::Text { .. } => None,
            YamlValue::List(items) => items.iter().map(Self::depth).max(),
            YamlValue::Map(map) => map.values().map(Self::depth).max(),
        };
        deepest.map_or(0, |depth| depth + 1)
    }
}
