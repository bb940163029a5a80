//! The files of a sandbox that are results. The task and its agent choose all names, and may be hostile.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;

use anyhow::bail;
use api::sandboxes::FileEntry;
use client::MAX_LISTED_DIRECTORIES;
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};

use super::destination::DirectoryModes;
use super::is_reserved;
use super::links::{LinkResolver, ListDirectory, join};
use super::stamps::UploadStamps;
use crate::exit::invalid_flag;
use crate::tasks::cp::{MAX_DEPTH, MAX_PATH_BYTES, permission_bits, plain_name};

/// Maximum number of directories of one task that are searched: twice as many as a project may have.
const MAX_DIRECTORIES: usize = 200_000;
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
    physical: Rc<str>,
    /// The physical paths of the directories above it.
    above: Vec<Rc<str>>,
}

impl SearchedPath {
    /// Returns the path of an entry of this directory, or `None` for an unchanged link that leads to nothing in the sandbox.
    fn child(&self, name: &str, entry: &FileEntry, uploaded: &UploadStamps) -> Option<Self> {
        let mut real = join(&self.real, name);
        if uploaded.is_unchanged_link(&real, entry) {
            if entry.mode.starts_with('l') {
                return None;
            }
            real = uploaded.resolve(&real).unwrap_or(real);
        }
        let mut above = Vec::new();
        if entry.mode.starts_with('d') {
            above.extend(self.above.iter().chain([&self.physical]).cloned());
        }
        Some(Self { path: join(&self.path, name), real, physical: join(&self.physical, name).into(), above })
    }

    /// Reports whether a search of this directory would reach it again.
    fn is_cycle(&self) -> bool {
        self.above.iter().any(|directory| Path::new(&**directory).starts_with(&*self.physical))
    }
}

/// The results in one sandbox.
#[derive(Debug, Default)]
pub(super) struct FoundResults {
    /// The matching entries by their paths. The only directories among them are new links that form a cycle.
    pub(super) files: BTreeMap<String, FileEntry>,
    /// The modes of the directories above them.
    pub(super) modes: DirectoryModes,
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

    /// Returns the matching entries. `list` reads one or more of the first directories that it receives.
    pub(super) fn search(
        &self,
        uploaded: &UploadStamps,
        mut list: impl FnMut(&[String]) -> anyhow::Result<Vec<Vec<FileEntry>>>,
    ) -> anyhow::Result<FoundResults> {
        let mut search = ResultSearch {
            patterns: &self.0,
            uploaded,
            resolver: LinkResolver::default(),
            pending: vec![SearchedPath::default()],
            directories: 0,
            found: BTreeMap::new(),
            modes: DirectoryModes::default(),
        };
        while !search.pending.is_empty() {
            let next = search.pending.iter().rev().take(MAX_LISTED_DIRECTORIES);
            let listings = list(&Vec::from_iter(next.map(|directory| directory.path.clone())))?;
            let listed = search.pending.split_off(search.pending.len() - listings.len());
            let mut list_one = |path: &str| anyhow::Ok(list(&[path.to_owned()])?.swap_remove(0));
            for (directory, entries) in listed.iter().rev().zip(listings) {
                for entry in entries {
                    search.visit(directory, entry, &mut list_one)?;
                }
            }
        }
        let ResultSearch { found: files, mut modes, .. } = search;
        modes.retain_above(&files);
        Ok(FoundResults { files, modes })
    }
}

/// The state of the search in one sandbox.
struct ResultSearch<'a> {
    patterns: &'a [ResultPattern],
    uploaded: &'a UploadStamps,
    resolver: LinkResolver,
    /// The directories that have not been listed.
    pending: Vec<SearchedPath>,
    /// Number of the directories that have been found.
    directories: usize,
    found: BTreeMap<String, FileEntry>,
    modes: DirectoryModes,
}

impl ResultSearch<'_> {
    fn visit(
        &mut self,
        directory: &SearchedPath,
        entry: FileEntry,
        list: &mut ListDirectory<'_>,
    ) -> anyhow::Result<()> {
        let name = plain_name(&entry)?;
        // A hook of Git would run on the user's host. Some file systems ignore the case.
        let folded = name.to_lowercase();
        if folded == ".git" || (directory.real.is_empty() && is_reserved(&folded)) {
            return Ok(());
        }
        let Some(mut child) = directory.child(name, &entry, self.uploaded) else { return Ok(()) };
        let patterns = self.patterns;
        if entry.mode.starts_with('d') {
            if !patterns.iter().any(|pattern| pattern.leads_through(&child.path)) {
                return Ok(());
            }
            let is_new_link =
                entry.link.is_some() && !self.uploaded.is_unchanged_link(&child.physical, &entry);
            if let Some(target) = &entry.link
                && let Some(physical) = self.resolver.resolve(&directory.physical, target, list)
            {
                child.physical = physical.into();
            }
            if patterns.iter().any(|pattern| pattern.enters(&child)) {
                if child.path.split('/').count() > MAX_DEPTH || child.path.len() > MAX_PATH_BYTES {
                    bail!("{} is nested too deeply; do links form a cycle?", child.path);
                }
                self.directories += 1;
                self.modes.add(&child.path, permission_bits(&entry));
                self.pending.push(child);
            } else if is_new_link && patterns.iter().any(|pattern| pattern.selects(&child)) {
                self.found.insert(child.path, entry);
            }
        } else if patterns.iter().any(|pattern| pattern.selects(&child)) {
            self.found.insert(child.path, entry);
        }
        if self.directories > MAX_DIRECTORIES || self.found.len() > MAX_RESULTS {
            bail!("the task has too many files; name fewer of them, or let the job pack them with tar");
        }
        Ok(())
    }
}
