//! Contexts: named clusters with their logins, stored in `~/.config/meseta/contexts.toml`.

pub mod local;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::commands::CommandError;
use crate::exit::not_found;

/// Environment variable that selects a context for one shell.
pub const VARIABLE: &str = "MESETA_CONTEXT";

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    /// Name of the context that commands use by default.
    pub current: Option<String>,
    #[serde(default)]
    pub contexts: BTreeMap<String, SavedCluster>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedCluster {
    /// Addresses as `host:port`.
    pub masters: Vec<String>,
    pub token: Option<String>,
}

impl Contexts {
    /// Reads the contexts of this user. A user without the file has none.
    pub fn load() -> Result<Self, CommandError> {
        let Some(path) = path() else { return Ok(Self::default()) };
        let failed =
            |problem: &str| format!("cannot read {}: {problem}; correct or remove it", path.display()).into();
        match fs::read_to_string(&path) {
            Ok(text) => toml::from_str(&text).map_err(|error| failed(error.message())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(failed(&error.to_string())),
        }
    }

    /// Changes the file. Commands that do so at the same time take turns.
    pub fn update(change: impl FnOnce(&mut Self) -> Result<(), CommandError>) -> Result<(), CommandError> {
        let path = path().ok_or("cannot store contexts: set HOME or XDG_CONFIG_HOME")?;
        let failed = |error: io::Error| format!("cannot write {}: {error}", path.display());
        let directory = path.with_file_name("");
        let lock = fs::create_dir_all(&directory).and_then(|()| File::open(&directory)).map_err(failed)?;
        lock.lock().map_err(failed)?;
        let mut contexts = Self::load()?;
        change(&mut contexts)?;
        Ok(replace_private(&path, &toml::to_string(&contexts)?).map_err(failed)?)
    }

    /// Returns the name of the context that a command without `--context` uses.
    pub fn selected(&self) -> Option<String> {
        std::env::var(VARIABLE).ok().filter(|name| !name.is_empty()).or_else(|| self.current.clone())
    }

    pub fn get(&self, name: &str) -> Result<&SavedCluster, CommandError> {
        let unknown =
            || not_found(format!("unknown context '{name}'; 'meseta context list' shows all contexts"));
        self.contexts.get(name).ok_or_else(unknown)
    }
}

fn path() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let directory = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?;
    Some(directory.join("meseta/contexts.toml"))
}

fn replace_private(path: &Path, text: &str) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(new, path)
}
