//! Edits the files of an image for one container: links, the cache of the dynamic linker, and the name of its user.
//!
//! The image is untrusted, and this process is root. The edits therefore run when the image is the root directory and only
//! `/dev` is mounted in it, so that no link leads to a file of the host. Files are replaced and never opened for writing.
#![expect(
    clippy::disallowed_methods,
    reason = "the image is the root directory here, so the kernel confines every path"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use linux::if_present;

use crate::host::context::{During, StepError};
use crate::host::linker_cache::{self, LinkerCache};
use crate::plan::layout::DRIVER_LIBRARIES;
use crate::plan::{ImageEdits, NamedAccount, UserIds};

/// The directory in which NVIDIA's images have newer libraries of the driver, for CUDA's forward compatibility.
const COMPAT_DIRECTORY: &str = "/usr/local/cuda/compat";
/// Maximum number of files to use from that directory, which has about a dozen.
const MAX_COMPAT_FILES: usize = 256;
/// The file that retains the libraries in the cache if the container runs `ldconfig`. It sorts before those of the image.
const LINKER_CONFIGURATION: &str = "/etc/ld.so.conf.d/00-gpu-driver.conf";
/// Maximum size of `/etc/passwd` and `/etc/group`, in bytes.
const MAX_TABLE_BYTES: u64 = 1 << 20;

/// Applies the edits for a container with this user. New files belong to `owner`, the ID of the image's root on the host.
pub(super) fn apply(edits: &ImageEdits, user: &UserIds, owner: u32) -> Result<(), StepError> {
    let image = ImageFiles { owner };
    let newer = match edits.driver_major {
        Some(major) => newer_libraries(major).during(format_args!("cannot list '{COMPAT_DIRECTORY}'"))?,
        None => Vec::new(),
    };
    let mut links: BTreeMap<PathBuf, PathBuf> = edits.links.clone();
    for path in &newer {
        // That directory is in LD_LIBRARY_PATH, which the linker prefers to its cache.
        let alias = Path::new(DRIVER_LIBRARIES).join(path.file_name().unwrap_or_default());
        links.entry(alias).and_modify(|target| target.clone_from(path));
    }
    for (path, target) in &links {
        image.link(path, target).during(format_args!("cannot create the link '{}'", path.display()))?;
    }
    if !edits.libraries.is_empty() {
        image
            .add_libraries(&edits.libraries, &newer)
            .during("cannot add the GPU driver to the linker's cache")?;
    }
    if let Some(account) = &edits.account {
        image.add_account(account, user).during("cannot add the user to /etc/passwd and /etc/group")?;
    }
    Ok(())
}

/// Returns the image's libraries for forward compatibility, if they are of a newer driver than this one.
fn newer_libraries(driver_major: u32) -> io::Result<Vec<PathBuf>> {
    if !Path::new(COMPAT_DIRECTORY).is_dir() {
        return Ok(Vec::new());
    }
    let mut names = Vec::new();
    for entry in fs::read_dir(COMPAT_DIRECTORY)?.take(MAX_COMPAT_FILES) {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    let major = |name: &String| name.strip_prefix("libcuda.so.")?.split_once('.')?.0.parse::<u32>().ok();
    if names.iter().filter_map(major).all(|major| major <= driver_major) {
        return Ok(Vec::new());
    }
    let libraries = names.iter().filter(|name| linker_cache::is_library_name(name));
    Ok(libraries.map(|name| Path::new(COMPAT_DIRECTORY).join(name)).collect())
}

/// Creates files in the image, for its root.
struct ImageFiles {
    owner: u32,
}

impl ImageFiles {
    fn add_libraries(&self, of_driver: &[PathBuf], newer: &[PathBuf]) -> io::Result<()> {
        let mut cache = LinkerCache::read(Path::new(linker_cache::PATH))?;
        cache.add(of_driver);
        cache.add(newer);
        self.write(Path::new(linker_cache::PATH), &cache.encode())?;
        let mut lines = Vec::new();
        for libraries in [newer, of_driver] {
            for directory in BTreeSet::from_iter(libraries.iter().filter_map(|path| path.parent())) {
                lines.extend_from_slice(directory.as_os_str().as_bytes());
                lines.push(b'\n');
            }
        }
        self.write(Path::new(LINKER_CONFIGURATION), &lines)
    }

    fn add_account(&self, NamedAccount { name, home }: &NamedAccount, user: &UserIds) -> io::Result<()> {
        let UserIds { uid, gid, .. } = user;
        let passwd = read_table("/etc/passwd")?;
        // The first row for an ID counts, and the image may have an unrelated user with this one.
        if name_of(&passwd, *uid) != Some(name.as_str()) {
            let rows = format!("{name}:x:{uid}:{gid}::{home}:/bin/sh\n{passwd}");
            self.write(Path::new("/etc/passwd"), rows.as_bytes())?;
        }
        let groups = read_table("/etc/group")?;
        if name_of(&groups, *gid).is_none() {
            self.write(Path::new("/etc/group"), format!("{name}:x:{gid}:\n{groups}").as_bytes())?;
        }
        Ok(())
    }

    fn link(&self, path: &Path, target: &Path) -> io::Result<()> {
        self.make_room(path)?;
        symlink(target, path)?;
        self.hand_over(path)
    }

    fn write(&self, path: &Path, content: &[u8]) -> io::Result<()> {
        self.make_room(path)?;
        let mut file = File::create_new(path)?;
        file.write_all(content)?;
        file.set_permissions(Permissions::from_mode(0o644))?;
        self.hand_over(path)
    }

    /// Creates the missing directories above a path, and removes the file or the link that is there.
    fn make_room(&self, path: &Path) -> io::Result<()> {
        let missing = Vec::from_iter(path.ancestors().skip(1).take_while(|parent| !parent.exists()));
        for directory in missing.into_iter().rev() {
            // A link to a volume leads nowhere yet.
            if_present(fs::remove_file(directory))?;
            fs::create_dir(directory)?;
            fs::set_permissions(directory, Permissions::from_mode(0o755))?;
            self.hand_over(directory)?;
        }
        if_present(fs::remove_file(path)).map(drop)
    }

    fn hand_over(&self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.owner), Some(self.owner))
    }
}

/// Reads `/etc/passwd` or `/etc/group`. The result is empty if the image has no such regular file.
fn read_table(path: &str) -> io::Result<String> {
    match if_present(fs::metadata(path))?.filter(fs::Metadata::is_file) {
        None => Ok(String::new()),
        Some(status) if status.len() > MAX_TABLE_BYTES => Err(io::ErrorKind::FileTooLarge.into()),
        Some(_) => Ok(String::from_utf8_lossy(&fs::read(path)?).into_owned()),
    }
}

/// Returns the name in the first row of such a table that has this ID.
fn name_of(table: &str, id: u32) -> Option<&str> {
    let row = table.lines().find(|row| row.split(':').nth(2).is_some_and(|field| field.parse() == Ok(id)))?;
    row.split(':').next()
}
