//! Reads the files of a project into one tree: with variables, overrides, `extends` and `include`.

mod env_file;
mod merge;
mod node;
mod variables;
mod yaml;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;

pub(crate) use env_file::EnvFile;
pub(crate) use node::{ComposeFile, MergeTag, YamlNode, YamlValue, without_dots};
use variables::Interpolation;

use crate::ComposeRemark;
use crate::key::ComposeKey;
use crate::limits::{MAX_DEPTH, MAX_TEXT_BYTES};
use crate::remarks::RemarkLog;

/// Reads a file of limited size.
pub(crate) fn read_bytes(path: &Path, log: &RemarkLog) -> io::Result<Vec<u8>> {
    log.note_path(path);
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_TEXT_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_TEXT_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(bytes)
}

/// Reads a text file. Returns `None` after a problem.
pub(crate) fn read_text(path: &Path, log: &RemarkLog) -> Option<String> {
    match read_bytes(path, log).and_then(|bytes| String::from_utf8(bytes).map_err(io::Error::other)) {
        Ok(text) => {
            log.charge(path, text.len())?;
            Some(text.trim_start_matches('\u{feff}').to_owned())
        }
        Err(error) => {
            log.refuse(ComposeRemark {
                file: path.to_owned(),
                line: 0,
                message: format!("cannot read the file: {error}"),
            });
            None
        }
    }
}

/// Returns the variables of a project: the `outer` ones, over those of the files or else of `.env`.
pub(crate) fn project_variables(
    directory: &Path,
    files: &[PathBuf],
    outer: &BTreeMap<String, String>,
    log: &RemarkLog,
) -> BTreeMap<String, String> {
    let default = Some(directory.join(".env")).filter(|path| files.is_empty() && path.is_file());
    let mut variables = BTreeMap::new();
    for path in files.iter().chain(&default) {
        if let Some(text) = read_text(path, log) {
            EnvFile { path, text: &text, is_raw: false }.read_into(&mut variables, outer, log);
        }
    }
    variables.extend(outer.clone());
    variables
}

/// Reads Compose files. Its methods return `None` after they have logged a problem.
#[derive(Clone, Copy)]
pub(crate) struct ProjectReader<'a> {
    pub log: &'a RemarkLog,
    /// The number of `include` and `extends` that have led here.
    pub depth: usize,
}

impl ProjectReader<'_> {
    /// Combines files that share the directory and the variables of `context`.
    pub(crate) fn read(self, paths: &[PathBuf], context: &ComposeFile) -> Option<YamlNode> {
        let mut project = YamlNode::new(&Rc::new(context.clone()), 0, YamlValue::Map(BTreeMap::new()));
        for path in paths {
            let mut root = self.read_file(ComposeFile { path: path.clone(), ..context.clone() })?;
            if let Some(include) = root.remove("include") {
                let key = ComposeKey::new(&include, "include", self.log);
                for item in key.items() {
                    let included = self.descend(&item)?.include(&item)?;
                    add_included(&mut project, included, &item)?;
                }
                key.refuse_unknown_keys();
            }
            let written = root.clone();
            for (name, service) in root.get_mut("services").and_then(YamlNode::map_mut).into_iter().flatten()
            {
                self.extend(name, service, &written)?;
            }
            merge::merge(&mut project, root);
        }
        merge::remove_resets(&mut project);
        Some(project)
    }

    /// Reads one file, without the files that it refers to.
    pub(crate) fn read_file(self, file: ComposeFile) -> Option<YamlNode> {
        let file = Rc::new(file);
        let text = read_text(&file.path, self.log)?;
        let mut root = YamlNode::new(&file, 0, YamlValue::Map(BTreeMap::new()));
        for mut document in yaml::parse(&text, &file, self.log)? {
            self.interpolate(&mut document);
            for service in document.get_mut("services").into_iter().flat_map(YamlNode::children_mut) {
                merge::normalize(service);
            }
            merge::merge(&mut root, document);
        }
        if root.map().is_none() {
            self.log.refuse(root.remark("this is not a Compose file: start it with 'services:'"));
            return None;
        }
        Some(root)
    }

    fn interpolate(self, node: &mut YamlNode) {
        if let YamlValue::Text { text, .. } = &mut node.value {
            let scopes = [&*node.file.variables];
            let before = self.log.substitutions.get();
            let context =
                Interpolation { scopes: &scopes, file: &node.file.path, line: node.line, log: self.log };
            let template = std::mem::take(text);
            *text = context.apply(&template);
            node.template = (self.log.substitutions.get() > before).then(|| template.into());
        }
        for child in node.children_mut() {
            self.interpolate(child);
        }
    }

    fn descend(self, key: &ComposeKey<'_>) -> Option<Self> {
        if self.depth >= MAX_DEPTH {
            return key.fail("leads back to itself: remove the cycle");
        }
        Some(Self { depth: self.depth + 1, ..self })
    }

    fn include(self, item: &ComposeKey<'_>) -> Option<YamlNode> {
        let files = |key: ComposeKey<'_>| {
            key.items().iter().map(ComposeKey::existing_file).collect::<Option<Vec<_>>>()
        };
        let paths = files(item.short_or("path"))?;
        let Some(path) = paths.first().cloned() else { return item.fail("names no file: add 'path'") };
        let directory =
            item.long("project_directory").path().unwrap_or_else(|| without_dots(&path.join("..")));
        let variables =
            project_variables(&directory, &files(item.long("env_file"))?, &item.file().variables, self.log);
        self.log.charge(&path, variables.iter().map(|(name, value)| name.len() + value.len()).sum())?;
        self.read(&paths, &ComposeFile { path, directory, variables: Rc::new(variables) })
    }

    /// Replaces a service by its combination with the service that it extends.
    fn extend(self, name: &str, service: &mut YamlNode, root: &YamlNode) -> Option<()> {
        let Some(extends) = service.remove("extends") else { return Some(()) };
        let key = ComposeKey::new(&extends, &format!("services.{name}.extends"), self.log);
        let base_name = key.short_or("service").required()?;
        let mut other = None;
        if key.long("file").is_set() {
            let path = key.long("file").existing_file()?;
            let directory = without_dots(&path.join(".."));
            other = Some(self.read_file(ComposeFile { path, directory, ..key.file().clone() })?);
        }
        key.refuse_unknown_keys();
        let root = other.as_ref().unwrap_or(root);
        let Some(base) = root.get("services").and_then(|services| services.get(base_name)) else {
            return key
                .fail(&format!("names the service '{base_name}', which is not defined: correct the name"));
        };
        self.log.charge(&base.file.path, base.bytes())?;
        let mut base = base.clone();
        self.descend(&key)?.extend(base_name, &mut base, root)?;
        merge::merge(&mut base, service.clone());
        service.value = base.value;
        Some(())
    }
}

/// Adds an included project, unless it would silently change a service of another one.
fn add_included(project: &mut YamlNode, mut included: YamlNode, item: &ComposeKey<'_>) -> Option<()> {
    for (name, service) in included.get("services").and_then(YamlNode::map).into_iter().flatten() {
        let earlier = project.get("services").and_then(|services| services.get(name));
        if earlier.is_some_and(|earlier| earlier.file.path != service.file.path) {
            return item.fail(&format!("defines the service '{name}' a second time: rename one of them"));
        }
    }
    included.remove("name");
    merge::merge(project, included);
    Some(())
}
