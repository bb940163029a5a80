//! The cache in which the dynamic linker of glibc looks up libraries. Source of the format: glibc's `dl-cache.h`.
//!
//! The cache of an image is edited here, because `ldconfig` would have to run on untrusted files, or come from the image.

use std::cmp::Ordering;
use std::ffi::{CStr, OsStr};
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use linux::if_present;

pub const PATH: &str = "/etc/ld.so.cache";

/// Maximum size of a cache, and of its decoded strings, in bytes. That of a full desktop has 200 KB.
const MAX_BYTES: usize = 16 << 20;
const MAGIC: &[u8] = b"glibc-ld.so.cache1.1";
const HEADER_BYTES: usize = 48;
const ENTRY_BYTES: usize = 24;
/// The start of the table that glibc has put before the present format until version 2.31.
const OLD_MAGIC: &[u8] = b"ld.so-1.7.0";
const OLD_HEADER_BYTES: usize = 16;
const OLD_ENTRY_BYTES: usize = 12;
const EXTENSION_MAGIC: u32 = 0xeaa4_2174;
/// The tag of the extension that names the subdirectories of `glibc-hwcaps`.
const HWCAPS_TAG: u32 = 1;
/// Maximum number of extensions, and of such names. There are two and three.
const MAX_EXTENSION_ITEMS: usize = 64;
/// The flags of a 64-bit library for this kind of machine.
const NATIVE_FLAGS: u32 = if cfg!(target_arch = "aarch64") { 0x0a03 } else { 0x0303 };

struct CacheEntry {
    flags: u32,
    name: Vec<u8>,
    path: Vec<u8>,
    /// The encoded requirements for the kernel and the processor.
    requirements: [u8; 12],
}

#[derive(Default)]
pub struct LinkerCache {
    entries: Vec<CacheEntry>,
    /// The subdirectories for newer processors, to which entries refer by their positions.
    hwcaps: Vec<Vec<u8>>,
}

impl LinkerCache {
    /// Reads a cache. A missing or damaged one is empty, as it is for the linker.
    #[expect(
        clippy::disallowed_methods,
        reason = "the file belongs to the host, or to an image in which nothing runs"
    )]
    pub fn read(path: &Path) -> io::Result<Self> {
        let Some(status) = if_present(fs::metadata(path))?.filter(fs::Metadata::is_file) else {
            return Ok(Self::default());
        };
        if status.len() > MAX_BYTES as u64 {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(Self::decode(&fs::read(path)?).unwrap_or_default())
    }

    fn decode(file: &[u8]) -> Option<Self> {
        let mut cache = file;
        if file.starts_with(OLD_MAGIC) {
            let old_bytes = OLD_HEADER_BYTES + word(file, 12)? as usize * OLD_ENTRY_BYTES;
            cache = file.get(old_bytes.next_multiple_of(8)..)?;
        }
        if !cache.starts_with(MAGIC) {
            return None;
        }
        let table = cache.get(HEADER_BYTES..HEADER_BYTES + word(cache, 20)? as usize * ENTRY_BYTES)?;
        // Many entries could refer to one long string.
        let mut budget = MAX_BYTES;
        let mut string = |offset: u32| {
            let bytes = CStr::from_bytes_until_nul(cache.get(offset as usize..)?).ok()?.to_bytes();
            budget = budget.checked_sub(bytes.len())?;
            Some(bytes.to_vec())
        };
        let mut decoded = Self::default();
        for entry in table.chunks(ENTRY_BYTES) {
            decoded.entries.push(CacheEntry {
                flags: word(entry, 0)?,
                name: string(word(entry, 4)?)?,
                path: string(word(entry, 8)?)?,
                requirements: entry.get(12..)?.try_into().ok()?,
            });
        }
        for offset in hwcaps_offsets(file, word(cache, 32)? as usize).unwrap_or_default() {
            decoded.hwcaps.push(string(offset)?);
        }
        Some(decoded)
    }

    /// Returns the names and the paths of the libraries for this kind of machine.
    pub fn libraries(&self) -> impl Iterator<Item = (&str, &Path)> {
        let native = self.entries.iter().filter(|entry| entry.flags == NATIVE_FLAGS);
        native.filter_map(|entry| {
            Some((str::from_utf8(&entry.name).ok()?, Path::new(OsStr::from_bytes(&entry.path))))
        })
    }

    /// Adds libraries under the names of their files, in place of those that have these names so far.
    pub fn add(&mut self, libraries: &[PathBuf]) {
        for path in libraries {
            let name = path.file_name().unwrap_or_default().as_bytes().to_vec();
            self.entries.retain(|entry| entry.flags != NATIVE_FLAGS || entry.name != name);
            let path = path.as_os_str().as_bytes().to_vec();
            self.entries.push(CacheEntry { flags: NATIVE_FLAGS, name, path, requirements: [0; 12] });
        }
        // The linker searches by bisection. The sort is stable, so entries of one name keep their order of preference.
        self.entries.sort_by(|one, other| compare_names(&other.name, &one.name));
    }

    pub fn encode(&self) -> Vec<u8> {
        let strings_start = HEADER_BYTES + self.entries.len() * ENTRY_BYTES;
        let mut strings = Vec::new();
        let mut store = |text: &[u8]| {
            let offset = strings_start + strings.len();
            strings.extend_from_slice(text);
            strings.push(0);
            offset as u32
        };
        let mut table = Vec::new();
        for entry in &self.entries {
            push_words(&mut table, &[entry.flags, store(&entry.name), store(&entry.path)]);
            table.extend(entry.requirements);
        }
        let hwcaps = Vec::from_iter(self.hwcaps.iter().map(|name| store(name)));
        strings.resize(strings.len().next_multiple_of(4), 0);
        let extension = (strings_start + strings.len()) as u32;
        let mut file = MAGIC.to_vec();
        push_words(&mut file, &[self.entries.len() as u32, strings.len() as u32, 0, extension, 0, 0, 0]);
        file.extend(table);
        file.extend(strings);
        // The only extension follows its description, which has six words.
        push_words(&mut file, &[EXTENSION_MAGIC, 1, HWCAPS_TAG, 0, extension + 24, hwcaps.len() as u32 * 4]);
        push_words(&mut file, &hwcaps);
        file
    }
}

fn word(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(offset..)?.first_chunk()?))
}

fn push_words(bytes: &mut Vec<u8>, words: &[u32]) {
    bytes.extend(words.iter().flat_map(|word| word.to_ne_bytes()));
}

/// Returns the offsets of the names in the extension for `glibc-hwcaps`, if the extensions at `start` include that one.
fn hwcaps_offsets(file: &[u8], start: usize) -> Option<Vec<u32>> {
    if word(file, start)? != EXTENSION_MAGIC {
        return None;
    }
    let count = (word(file, start + 4)? as usize).min(MAX_EXTENSION_ITEMS);
    let section =
        (0..count).map(|index| start + 8 + index * 16).find(|at| word(file, *at) == Some(HWCAPS_TAG))?;
    let offset = word(file, section + 8)? as usize;
    let names = (word(file, section + 12)? as usize / 4).min(MAX_EXTENSION_ITEMS);
    (0..names).map(|index| word(file, offset + index * 4)).collect()
}

/// A part of the name of a library. Numbers sort after all other characters, and by their values.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NamePart {
    Character(u8),
    Number(u64),
}

/// Compares two names as the linker does.
fn compare_names(one: &[u8], other: &[u8]) -> Ordering {
    name_parts(one).cmp(name_parts(other))
}

fn name_parts(name: &[u8]) -> impl Iterator<Item = NamePart> {
    name.chunk_by(|one, next| one.is_ascii_digit() && next.is_ascii_digit()).map(|part| {
        if part[0].is_ascii_digit() {
            let add_digit =
                |sum: u64, digit: &u8| sum.saturating_mul(10).saturating_add(u64::from(digit - b'0'));
            NamePart::Number(part.iter().fold(0, add_digit))
        } else {
            NamePart::Character(part[0])
        }
    })
}

/// Reports whether a file has the name of a shared library, such as `libcuda.so.1`.
pub fn is_library_name(name: &str) -> bool {
    name.starts_with("lib") && name.contains(".so")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn example() -> Vec<u8> {
        let mut cache = LinkerCache { hwcaps: vec![b"x86-64-v3".to_vec()], ..LinkerCache::default() };
        cache.add(&["/a/libz.so.9", "/a/libcuda.so.1", "/a/libz.so.10", "/a/libz3.so"].map(PathBuf::from));
        cache.add(&["/b/libcuda.so.1", "/b/libcuda.so"].map(PathBuf::from));
        cache.encode()
    }

    #[test]
    fn added_libraries_replace_others_and_are_in_the_order_of_the_linker() {
        let with_old_table = [OLD_MAGIC, &[0], &1_u32.to_ne_bytes(), &[0; 16], &example()].concat();
        for file in [example(), with_old_table] {
            let cache = LinkerCache::decode(&file).unwrap();
            let paths = Vec::from_iter(cache.libraries().map(|(_, path)| path.to_str().unwrap()));
            assert_eq!(
                paths,
                ["/a/libz3.so", "/a/libz.so.10", "/a/libz.so.9", "/b/libcuda.so.1", "/b/libcuda.so"]
            );
        }
        assert_eq!(LinkerCache::decode(&example()).unwrap().hwcaps, [b"x86-64-v3"]);
    }

    proptest! {
        #[test]
        fn damaged_cache_is_replaced_by_a_valid_one(changes in prop::collection::vec(any::<(usize, u8)>(), 1..8)) {
            let mut file = example();
            let length = file.len();
            for (position, byte) in changes {
                file[position % length] = byte;
            }
            let mut cache = LinkerCache::decode(&file).unwrap_or_default();
            cache.add(&["/new/libnew.so".into()]);
            let cache = LinkerCache::decode(&cache.encode()).unwrap();
            prop_assert!(cache.libraries().any(|(name, _)| name == "libnew.so"));
        }
    }
}
