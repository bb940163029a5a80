//! Finds the directories to which the links of a sandbox lead. The task and its agent may be hostile.

use std::collections::BTreeMap;

use api::sandboxes::FileEntry;

use crate::tasks::cp::MAX_PATH_BYTES;

/// Maximum number of names that are inspected for one link. It also limits the recursion.
const MAX_STEPS: usize = 256;
/// Maximum number of directories of one task that are listed for its links. Each takes a request.
const MAX_LISTINGS: usize = 10_000;
/// Maximum number of entries that are cached for one task.
const MAX_CACHED_ENTRIES: usize = 200_000;

/// Reads a directory of the sandbox.
pub(super) type ListDirectory<'a> = dyn FnMut(&str) -> anyhow::Result<Vec<FileEntry>> + 'a;

/// The subdirectories and the links of a directory by their names, with the target of each link.
type Listing = BTreeMap<String, Option<String>>;

/// Resolves links through the listings of one sandbox, which have no inode numbers.
#[derive(Default)]
pub(super) struct LinkResolver {
    listings: BTreeMap<String, Listing>,
    cached_entries: usize,
    /// Nothing is listed after a failure, because each request to an unreachable agent waits for its timeout.
    has_failed: bool,
    /// Zero if the resolution of the current link has been abandoned.
    remaining_steps: usize,
}

/// Returns the path of an entry of a directory. The sandbox itself has the empty path.
pub(super) fn join(directory: &str, name: &str) -> String {
    if directory.is_empty() { name.to_owned() } else { format!("{directory}/{name}") }
}

impl LinkResolver {
    /// Returns the path without links of a directory that the agent has reached through a link.
    /// `directory` contains that link, and must have no links in its own path.
    pub(super) fn resolve(
        &mut self,
        directory: &str,
        target: &str,
        list: &mut ListDirectory<'_>,
    ) -> Option<String> {
        self.remaining_steps = MAX_STEPS;
        self.follow(directory, target, list).filter(|_| self.remaining_steps > 0)
    }

    fn follow(&mut self, directory: &str, target: &str, list: &mut ListDirectory<'_>) -> Option<String> {
        if target.len() > MAX_PATH_BYTES {
            return None;
        }
        let names: Vec<&str> = target.split('/').filter(|name| !matches!(*name, "" | ".")).collect();
        if !target.starts_with('/') {
            return self.walk(directory, &names, list);
        }
        // The target starts with the path of the sandbox, which only the agent has. That path contains a unique ID,
        // so the longest end of the target that exists in the sandbox is the part below that path.
        (0..=names.len()).find_map(|start| self.walk("", &names[start..], list))
    }

    fn walk(&mut self, start: &str, names: &[&str], list: &mut ListDirectory<'_>) -> Option<String> {
        let mut path = start.to_owned();
        for &name in names {
            self.remaining_steps = self.remaining_steps.checked_sub(1)?;
            if name == ".." {
                if path.is_empty() {
                    return None;
                }
                path.truncate(path.rfind('/').unwrap_or(0));
                continue;
            }
            let Some(entries) = self.listing(&path, list) else {
                self.remaining_steps = 0;
                return None;
            };
            path = match entries.get(name)?.clone() {
                Some(target) => self.follow(&path, &target, list)?,
                None => join(&path, name),
            };
        }
        Some(path)
    }

    fn listing(&mut self, directory: &str, list: &mut ListDirectory<'_>) -> Option<&Listing> {
        let has_room = self.listings.len() < MAX_LISTINGS && self.cached_entries < MAX_CACHED_ENTRIES;
        if has_room && !self.has_failed && !self.listings.contains_key(directory) {
            // The search then treats the link as a directory, and reports the errors of its own listings.
            let Ok(entries) = list(directory) else {
                self.has_failed = true;
                return None;
            };
            let entries = entries.into_iter().filter(|entry| entry.mode.starts_with(['d', 'l']));
            let listing: Listing = entries.map(|entry| (entry.name, entry.link)).collect();
            self.cached_entries += listing.len();
            self.listings.insert(directory.to_owned(), listing);
        }
        self.listings.get(directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreachable_agent_is_asked_only_once() {
        let mut requests = 0;
        let mut list = |_: &str| {
            requests += 1;
            anyhow::bail!("the agent is unreachable")
        };
        let mut resolver = LinkResolver::default();

        let results = ["a", "b"].map(|directory| resolver.resolve(directory, "out", &mut list));

        assert_eq!((results, requests), ([None, None], 1));
    }
}
