//! The flags that `meseta local start` keeps for the next start.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow};
use libactor::security::write_private;
use linux::if_present;
use nix::unistd::geteuid;

use super::directory::FLAGS_FILE;
use crate::flags::FlagValues;

/// Flags that describe one command rather than the cluster.
const NOT_REMEMBERED: [&str; 2] = ["json", "work_dir"];

/// The flags of the earlier starts of a cluster.
pub(super) struct RememberedFlags {
    path: PathBuf,
    /// The values by the names of their flags.
    values: BTreeMap<String, String>,
}

impl RememberedFlags {
    /// Reads the flags of the cluster in a directory, except for those that `given` replaces.
    pub(super) fn read(work_dir: &Path, given: &FlagValues) -> Result<Self> {
        let path = work_dir.join(FLAGS_FILE);
        let mut values = read_own_file(&path).map_err(|error| {
            anyhow!("cannot read {}: {error}; delete it to start with the default flags", path.display())
        })?;
        values.retain(|name, _| !given.is_set(name));
        Ok(Self { path, values })
    }

    /// Returns the flags as arguments of `meseta local`.
    pub(super) fn arguments(&self) -> impl Iterator<Item = String> {
        self.values.iter().map(|(name, value)| format!("--{name}={value}"))
    }

    /// Returns a sentence that names the flags, if there are any. It omits the values, which may be secrets.
    pub(super) fn notice(&self) -> Option<String> {
        if self.values.is_empty() {
            return None;
        }
        let names = Vec::from_iter(self.values.keys().map(|name| format!("--{name}"))).join(", ");
        Some(format!("Reusing {names} from the last start (saved in {}).\n", self.path.display()))
    }

    /// Adds the flags on the command line, and stores all of them.
    pub(super) fn store_with(mut self, given: &FlagValues) -> Result<()> {
        for value in given.on_command_line().filter(|value| !NOT_REMEMBERED.contains(&value.name())) {
            self.values.insert(value.name().to_owned(), value.with_absolute_path()?);
        }
        let text = serde_json::to_string_pretty(&self.values)? + "\n";
        write_private(&self.path, text.as_bytes()).map_err(|error| {
            anyhow!("the cluster is running, but {} cannot be written: {error}", self.path.display())
        })
    }
}

fn read_own_file(path: &Path) -> io::Result<BTreeMap<String, String>> {
    let Some(file) = if_present(File::open(path))? else { return Ok(BTreeMap::new()) };
    // In a shared directory, another user could plant `--insecure`.
    if file.metadata()?.uid() != geteuid().as_raw() {
        return Err(io::Error::other("it belongs to another user"));
    }
    Ok(serde_json::from_slice(io::read_to_string(file)?.as_bytes())?)
}
