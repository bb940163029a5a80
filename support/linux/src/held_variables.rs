//! Variables that a process holds in memory for another one, which must not store them.
//!
//! The environment of a command is no such place: a program can overwrite it, as Redis does for its title.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::Path;

use rustix::fs::{MemfdFlags, Mode, OFlags, memfd_create, open};

const NAME: &str = "meseta-variables";
/// Maximum size of the variables, in bytes. No command can have more.
const MAX_BYTES: u64 = 8 << 20;
/// Number of a process's descriptors that are searched.
const MAX_DESCRIPTORS: usize = 1024;

/// Lets [`read`] find variables in this process, until the returned file is closed.
///
/// # Errors
/// The process lacks memory or descriptors.
pub fn hold<'a>(variables: impl IntoIterator<Item = (&'a str, &'a str)>) -> io::Result<File> {
    let mut file = File::from(memfd_create(NAME, MemfdFlags::CLOEXEC)?);
    let entries = Vec::from_iter(variables.into_iter().map(|(name, value)| format!("{name}={value}\0")));
    file.write_all(entries.concat().as_bytes())?;
    Ok(file)
}

/// Returns the variables that a process holds, unless it has none or is not accessible.
pub fn read(pid: i32) -> Option<BTreeMap<String, String>> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.take(MAX_DESCRIPTORS).flatten();
    let text = descriptors
        .map(|entry| entry.path())
        .filter(|path| is_holder(path))
        .find_map(|path| content(&path))?;
    let entries = text.split('\0').filter_map(|entry| entry.split_once('='));
    Some(entries.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

fn is_holder(descriptor: &Path) -> bool {
    fs::read_link(descriptor).is_ok_and(|target| target == Path::new(&format!("/memfd:{NAME} (deleted)")))
}

/// The process may have replaced its descriptor by now, so the file is pinned and checked before it is opened.
fn content(descriptor: &Path) -> Option<String> {
    let pinned = File::from(open(descriptor, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?);
    let own = format!("/proc/self/fd/{}", pinned.as_raw_fd());
    if !is_holder(Path::new(&own)) || !pinned.metadata().ok()?.is_file() {
        return None;
    }
    let mut text = String::new();
    File::open(own).ok()?.take(MAX_BYTES).read_to_string(&mut text).ok()?;
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_found_while_they_are_held() {
        let pid = std::process::id().cast_signed();
        let file = hold([("A", "1=2\n"), ("B", "")]).unwrap();
        let found = read(pid).unwrap();
        assert_eq!([&found["A"], &found["B"]], ["1=2\n", ""]);
        drop(file);
        assert_eq!(read(pid), None);
    }
}
