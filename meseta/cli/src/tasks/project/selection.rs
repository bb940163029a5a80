//! The files of a sandbox that are results. The task and its agent choose all names, and may be hostile.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::bail;
use api::sandboxes::FileEntry;
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use protocol::limits::MAX_LISTED_LINKS;

use super::is_reserved;
use super::links::{LinkResolver, join};
use super::stamps::UploadStamps;
use crate::exit::invalid_flag;
use crate::tasks::cp::{MAX_DEPTH, plain_name};

/// Maximum number of directories of one task that are searched. Each takes a request.
const MAX_DIRECTORIES: usize = 10_000;
/// Maximum number of result files of one job.
pub(super) const MAX_RESULTS: usize = 200_000;

/// One entry of a job's `results`.
#[derive(Debug)]
pub(super) struct ResultPattern {
    pub(super) text: String,
    /// The matching paths, and everything below them.
    files: GlobSet,
    /// The directories that lead to those paths.
    parents: GlobSet,
    /// Whether it starts with a dot. The sandbox is also the task's home, so wildcards skip its hidden entries.
    names_hidden: bool,
}

fn glob_set(patterns: impl IntoIterator<Item = String>) -> Result<GlobSet, globset::Error> {
    let mut set = GlobSetBuilder::new();
    for pattern in patterns {
        set.add(GlobBuilder::new(&pattern).literal_separator(true).build()?);
    }
    set.build()
}

impl ResultPattern {
    fn parse(text: &str) -> Result<Self, globset::Error> {
        let names: Vec<&str> = text.split('/').filter(|name| !matches!(*name, "" | ".")).collect();
        let whole = if names.is_empty() { "*".to_owned() } else { names.join("/") };
        Ok(Self {
            text: text.to_owned(),
            names_hidden: whole.starts_with('.'),
            files: glob_set([format!("{whole}/**"), whole])?,
            parents: glob_set((1..names.len()).map(|length| names[..length].join("/")))?,
        })
    }

    pub(super) fn matches(&self, path: &str) -> bool {
        self.names_hidden == path.starts_with('.') && self.files.is_match(path)
    }

    /// Reports whether a file is a result. A file that also matches without the uploaded links comes back only once.
    fn selects(&self, file: &SearchedPath) -> bool {
        self.matches(&file.path) && (file.path == file.real || !self.matches(&file.real))
    }

    /// Reports whether a directory can contain results.
    fn leads_through(&self, path: &str) -> bool {
        self.matches(path) || (self.names_hidden == path.starts_with('.') && self.parents.is_match(path))
    }

    /// Reports whether a directory is searched. The pattern must spell out a link that forms a cycle.
    fn enters(&self, directory: &SearchedPath) -> bool {
        let path = &directory.path;
        if directory.is_cycle() {
            return Path::new(self.text.trim_start_matches("./")).starts_with(path);
        }
        self.leads_through(path)
    }
}

/// A path in a sandbox, which may pass through links.
#[derive(Default)]
struct SearchedPath {
    path: String,
    /// The same place without the uploaded links.
    real: String,
    /// For a directory: the same place without any links, as far as they can be resolved.
    physical: String,
    /// The physical paths of the directories above it.
    above: Vec<String>,
}

impl SearchedPath {
    /// Returns the path of an entry of this directory, or `None` for an unchanged link that leads to nothing in the sandbox.
    /// `links` is the number of links in this directory.
    fn child(&self, name: &str, entry: &FileEntry, links: usize, uploaded: &UploadStamps) -> Option<Self> {
        let mut real = join(&self.real, name);
        if uploaded.is_unchanged_link(&real, entry) {
            let target = uploaded.resolve(&real);
            if entry.mode.starts_with('l') && (links <= MAX_LISTED_LINKS || target.is_none()) {
                return None;
            }
            real = target.unwrap_or(real);
        }
        let mut above = Vec::new();
        if entry.mode.starts_with('d') {
            above.extend(self.above.iter().chain([&self.physical]).cloned());
        }
        Some(Self { path: join(&self.path, name), real, physical: join(&self.physical, name), above })
    }

    /// Reports whether a search of this directory would reach it again.
    fn is_cycle(&self) -> bool {
        self.above.iter().any(|directory| Path::new(directory).starts_with(&self.physical))
    }
}

/// All entries of a job's `results`.
#[derive(Debug)]
pub(in crate::tasks) struct ResultPatterns(pub(super) Vec<ResultPattern>);

impl ResultPatterns {
    pub(in crate::tasks) fn parse(texts: &[String]) -> anyhow::Result<Self> {
        let parse = |text: &String| {
            ResultPattern::parse(text).map_err(|error| invalid_flag("results", text, error.kind()))
        };
        Ok(Self(texts.iter().map(parse).collect::<anyhow::Result<_>>()?))
    }

    /// Returns the matching entries by their paths. The only directories among them are new links that form a cycle.
    /// `list` reads a directory of the sandbox.
    pub(super) fn search(
        &self,
        uploaded: &UploadStamps,
        mut list: impl FnMut(&str) -> anyhow::Result<Vec<FileEntry>>,
    ) -> anyhow::Result<BTreeMap<String, FileEntry>> {
        let mut found = BTreeMap::new();
        let mut pending = vec![SearchedPath::default()];
        let mut directories = 0;
        let mut resolver = LinkResolver::default();
        while let Some(directory) = pending.pop() {
            if directory.path.split('/').count() > MAX_DEPTH {
                bail!("{} is nested too deeply; do links form a cycle?", directory.path);
            }
            let entries = list(&directory.path)?;
            let links = entries.iter().filter(|entry| entry.link.is_some()).count();
            for entry in entries {
                let name = plain_name(&entry)?;
                // A hook of Git would run on the user's host. Some file systems ignore the case.
                let folded = name.to_lowercase();
                if folded == ".git" || (directory.real.is_empty() && is_reserved(&folded)) {
                    continue;
                }
                let Some(mut child) = directory.child(name, &entry, links, uploaded) else { continue };
                if entry.mode.starts_with('d') {
                    if !self.0.iter().any(|pattern| pattern.leads_through(&child.path)) {
                        continue;
                    }
                    let is_new_link =
                        entry.link.is_some() && !uploaded.is_unchanged_link(&child.physical, &entry);
                    if let Some(target) = &entry.link
                        && let Some(physical) = resolver.resolve(&directory.physical, target, &mut list)
                    {
                        child.physical = physical;
                    }
                    if self.0.iter().any(|pattern| pattern.enters(&child)) {
                        directories += 1;
                        pending.push(child);
                    } else if is_new_link && self.0.iter().any(|pattern| pattern.selects(&child)) {
                        found.insert(child.path, entry);
                    }
                } else if self.0.iter().any(|pattern| pattern.selects(&child)) {
                    found.insert(child.path, entry);
                }
            }
            if directories > MAX_DIRECTORIES || found.len() > MAX_RESULTS {
                bail!("the task has too many files; name fewer of them, or let the job pack them with tar");
            }
        }
        Ok(found)
    }
}
