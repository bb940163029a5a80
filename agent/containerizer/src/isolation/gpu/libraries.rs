//! The names under which programs load the libraries of the driver.
#![expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]

use std::collections::BTreeSet;
use std::ffi::CStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use linux::if_present;

use crate::host::files;

/// The start of every ELF file.
const ELF_MAGIC: &[u8] = b"\x7fELF";
/// The start of one for a 64-bit, little-endian machine. NVIDIA has drivers for no other hosts.
const NATIVE_MAGIC: &[u8] = b"\x7fELF\x02\x01";
/// Maximum size of the dynamic section that is searched for a name, in bytes: 4096 entries.
const MAX_DYNAMIC_BYTES: u64 = 1 << 16;
/// The lowest major version of a driver. Lower numbers in the names of files are versions of the libraries themselves.
const MIN_DRIVER_MAJOR: u32 = 300;
/// Names that programs open although they are no sonames, by the soname. Source: NVIDIA's container toolkit.
const FURTHER_NAMES: [(&str, &str); 3] = [
    ("libcuda.so.1", "libcuda.so"),
    ("libnvidia-opticalflow.so.1", "libnvidia-opticalflow.so"),
    ("libGLX_nvidia.so.0", "libGLX_indirect.so.0"),
];

/// A shared library of the host.
pub(super) struct LibraryFile {
    /// The name by which programs refer to it.
    soname: Option<String>,
}

impl LibraryFile {
    /// Reads a library. Returns `None` if it is for 32-bit programs, whose libraries have the same names.
    pub(super) fn read(path: &Path) -> io::Result<Option<Self>> {
        let file = File::open(path)?;
        let start = read_at(&file, 0, NATIVE_MAGIC.len())?;
        if start == NATIVE_MAGIC {
            return Ok(Some(Self { soname: soname(&file)? }));
        }
        Ok((!start.starts_with(ELF_MAGIC)).then_some(Self { soname: None }))
    }

    /// Returns the names of the library at this path: its own, its soname, and those of the links beside it.
    pub(super) fn names(self, path: &Path) -> io::Result<BTreeSet<String>> {
        let mut names = BTreeSet::from_iter(self.soname.filter(|name| !name.contains('/')));
        let path = fs::canonicalize(path)?;
        let directory = path.parent().unwrap_or(&path);
        let own = path.file_name().unwrap_or_default().to_string_lossy();
        let stem = own.split(".so").next().unwrap_or_default();
        for name in files::names(directory)?.into_iter().filter(|name| name.starts_with(stem)) {
            if if_present(fs::canonicalize(directory.join(&name)))?.as_ref() == Some(&path) {
                names.insert(name);
            }
        }
        for (soname, further) in FURTHER_NAMES {
            if names.contains(soname) {
                names.insert(further.to_owned());
            }
        }
        Ok(names)
    }
}

/// Reports whether the name of a library ends with the version of another driver. An empty `version` is unknown.
pub(super) fn is_of_other_driver(path: &Path, version: &str) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some((_, own)) = name.split_once(".so.") else { return false };
    let major = own.split_once('.').and_then(|(major, _)| major.parse::<u32>().ok());
    major.is_some_and(|major| major >= MIN_DRIVER_MAJOR) && !version.is_empty() && own != version
}

/// Returns `DT_SONAME` of a 64-bit ELF file. Source of the offsets: the System V ABI.
fn soname(file: &File) -> io::Result<Option<String>> {
    const SECTION_BYTES: usize = 64;
    const ENTRY_BYTES: usize = 16;
    const SHT_DYNAMIC: u64 = 6;
    const DT_SONAME: u64 = 14;
    const MAX_NAME_BYTES: usize = 256;
    let header = read_at(file, 0, 64)?;
    let section_count = number(&header, 60, 2) as usize;
    let table = read_at(file, number(&header, 40, 8), section_count * SECTION_BYTES)?;
    let sections = Vec::from_iter(table.chunks(SECTION_BYTES));
    let offset_of = |section: &[u8]| number(section, 24, 8);
    let Some(dynamic) = sections.iter().find(|section| number(section, 4, 4) == SHT_DYNAMIC) else {
        return Ok(None);
    };
    let Some(strings) = sections.get(number(dynamic, 40, 4) as usize) else { return Ok(None) };
    let entries = read_at(file, offset_of(dynamic), number(dynamic, 32, 8).min(MAX_DYNAMIC_BYTES) as usize)?;
    let Some(entry) = entries.chunks(ENTRY_BYTES).find(|entry| number(entry, 0, 8) == DT_SONAME) else {
        return Ok(None);
    };
    let name = read_at(file, offset_of(strings).saturating_add(number(entry, 8, 8)), MAX_NAME_BYTES)?;
    Ok(CStr::from_bytes_until_nul(&name).ok().map(|name| name.to_string_lossy().into_owned()))
}

/// Reads a part of a regular file. The result is shorter if the file ends before.
fn read_at(file: &File, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    let count = file.read_at(&mut bytes, offset)?;
    bytes.truncate(count);
    Ok(bytes)
}

/// Decodes a little-endian number. Missing bytes count as zeros.
fn number(bytes: &[u8], offset: usize, length: usize) -> u64 {
    bytes.iter().skip(offset).take(length).rfold(0, |sum, byte| sum << 8 | u64::from(*byte))
}
