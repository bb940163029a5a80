//! Lists large directories in pages. The agent stores nothing between two pages.

use std::collections::BinaryHeap;
use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStrExt;

use libactor::http::{escape_invalid, unescape_invalid};
use linux::task_dir::Resolver;
use protocol::limits::MAX_LISTED_LINKS;

use super::limits::{LISTED_ENTRIES, PAGE_BYTES, PAGED_ENTRIES};
use super::list::{List, ListLimits};
use super::{FileInfo, Files, FilesError};

/// The entries that a client requests.
#[derive(Clone, Debug, Default)]
pub struct PageQuery {
    /// Paths of the directories.
    pub directories: Vec<String>,
    /// The name after which the first directory continues.
    pub after: Option<String>,
    /// The only name that is listed. Absent: all names.
    pub name: Option<String>,
}

/// The entries of the first requested directories.
#[derive(Debug, Default)]
pub struct DirectoryPage {
    /// The entries of each directory, sorted by name. Their paths are only the names, and they have no owners.
    pub listings: Vec<Result<Vec<FileInfo>, FilesError>>,
    /// The name after which the last listing continues, if it is incomplete.
    pub after: Option<String>,
    /// The directories among the listings that the client may not read.
    pub denied: Vec<String>,
}

impl Files {
    /// Lists directories below a virtual path, as far as one page has room. It follows all links that it lists.
    ///
    /// # Errors
    /// The file system does not respond.
    pub async fn list_page(&self, directory: &str, query: PageQuery) -> Result<DirectoryPage, FilesError> {
        let files = self.clone();
        let directory = directory.to_owned();
        let room = ListLimits { entries: LISTED_ENTRIES, bytes: PAGE_BYTES, links: MAX_LISTED_LINKS };
        self.run_blocking(move || Ok(list_within(&files, &directory, query, room, PAGED_ENTRIES))).await
    }
}

pub(super) fn list_within(
    files: &Files,
    base: &str,
    query: PageQuery,
    room: ListLimits,
    max_names: usize,
) -> DirectoryPage {
    let mut writer = PageWriter { files, name: query.name, after: query.after, room, max_names, scanned: 0 };
    let mut listings = Vec::new();
    let mut denied = Vec::new();
    for path in &query.directories {
        let listing = writer.list(base, path);
        // The path of a directory may take as many steps as a link, and its error may repeat that path.
        writer.charge(0, listing.as_ref().err().map_or(0, |error| error.to_string().len()), 1);
        if listing.as_ref().is_err_and(FilesError::is_denial) {
            denied.push(path.clone());
        }
        listings.push(listing);
        if writer.is_full() || writer.scanned >= max_names {
            break;
        }
    }
    DirectoryPage { after: writer.after.filter(|_| !listings.is_empty()), listings, denied }
}

struct PageWriter<'a> {
    files: &'a Files,
    name: Option<String>,
    /// The name after which the current directory continues.
    after: Option<String>,
    room: ListLimits,
    /// Maximum number of names in a directory.
    max_names: usize,
    /// Number of the names that have been read, also those that are not listed.
    scanned: usize,
}

impl PageWriter<'_> {
    fn is_full(&self) -> bool {
        self.room.entries == 0 || self.room.bytes == 0 || self.room.links == 0
    }

    fn charge(&mut self, entries: usize, bytes: usize, links: usize) {
        self.room.entries = self.room.entries.saturating_sub(entries);
        self.room.bytes = self.room.bytes.saturating_sub(bytes);
        self.room.links = self.room.links.saturating_sub(links);
    }

    fn list(&mut self, base: &str, path: &str) -> Result<Vec<FileInfo>, FilesError> {
        let after = self.after.take();
        let found = self.files.find_below(base, path)?;
        let failed = |error| FilesError::system(&found.path, &error);
        let Some(mut list) = List::open(&found, Resolver::Kernel, usize::MAX)? else { return Ok(Vec::new()) };
        let names = match self.name.as_deref().map(spellings) {
            Some(names) => names,
            None => self.first_names(&list, &found.path, after.as_deref())?,
        };
        let mut infos = Vec::new();
        let mut names = names.into_iter().peekable();
        while let Some((text, name)) = names.next() {
            self.charge(1, text.len(), 0);
            match list.entry(&name) {
                Ok(_) if self.files.shared.hidden_names.contains(&text.as_str()) => {}
                Ok((status, link)) => {
                    self.charge(0, link.as_ref().map_or(0, String::len), usize::from(link.is_some()));
                    infos.push(FileInfo { link, ..FileInfo::without_owners(text.clone(), &status) });
                }
                // The entry was removed in the meantime.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(failed(error)),
            }
            if self.is_full() && self.name.is_none() && names.peek().is_some() {
                self.after = Some(text);
                break;
            }
        }
        Ok(infos)
    }

    /// Returns the next names in their order, each as text and as stored: one more than the page has room for.
    fn first_names(
        &mut self,
        list: &List<'_>,
        path: &str,
        after: Option<&str>,
    ) -> Result<Vec<(String, OsString)>, FilesError> {
        let failed = |error| FilesError::system(path, &error);
        let mut first = BinaryHeap::new();
        for (count, name) in list.directory.names().map_err(failed)?.enumerate() {
            self.scanned += 1;
            if count >= self.max_names {
                return Err(FilesError::Invalid(format!(
                    "'{path}' has more than {} entries.",
                    self.max_names
                )));
            }
            let name = name.map_err(failed)?;
            let text = escape_invalid(name.as_bytes());
            if after.is_none_or(|after| text.as_str() > after) {
                first.push((text, name));
            }
            if first.len() > self.room.entries + 1 {
                first.pop();
            }
        }
        Ok(first.into_sorted_vec())
    }
}

/// Returns the names that are listed as this text.
fn spellings(text: &str) -> Vec<(String, OsString)> {
    let mut names = vec![text.as_bytes().to_vec(), unescape_invalid(text)];
    names.dedup();
    let is_plain = !matches!(text, "" | "." | "..") && !text.contains(['/', '\0']);
    names.retain(|name| is_plain && escape_invalid(name) == text);
    names.iter().map(|name| (text.to_owned(), std::ffi::OsStr::from_bytes(name).to_owned())).collect()
}
