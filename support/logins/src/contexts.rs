//! The file `~/.config/meseta/contexts.toml`, in which a user saves clusters with their logins. Drivers and commands share it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use libactor::login::Token;
use serde::{Deserialize, Serialize};

/// Environment variable that selects a context for one shell.
pub const VARIABLE: &str = "MESETA_CONTEXT";

/// Reason why no cluster can be selected, or the contexts cannot be changed.
#[derive(Debug, thiserror::Error)]
pub enum ContextError {
    /// No context has this name.
    #[error("unknown context '{0}'; 'meseta auth context list' shows all contexts")]
    Unknown(String),
    /// This user runs masters at these addresses, which may belong to different clusters.
    #[error("several masters run on this host ({}); select one with --master", .0.join(", "))]
    SeveralMasters(Vec<String>),
    /// The variable, file or context that the text names contains no valid token.
    #[error("{0}")]
    InvalidToken(String),
    /// The file of the contexts cannot be read or parsed.
    #[error("cannot read {}: {problem}; correct or remove it", path.display())]
    Read {
        /// The location of the file.
        path: PathBuf,
        /// The message of the system or of the parser.
        problem: String,
    },
    /// The file of the contexts cannot be replaced.
    #[error("cannot write {}: {error}", path.display())]
    Write {
        /// The location of the file.
        path: PathBuf,
        /// The message of the system.
        error: io::Error,
    },
    /// The environment names no directory for the file.
    #[error("cannot store contexts: set HOME or XDG_CONFIG_HOME")]
    NoHome,
}

/// The clusters that a user has stored.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contexts {
    /// Name of the context that commands use by default.
    pub current: Option<String>,
    /// The clusters by the names of their contexts.
    #[serde(default)]
    pub contexts: BTreeMap<String, SavedCluster>,
}

/// A cluster as a context stores it.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SavedCluster {
    /// Addresses as `host:port`.
    pub masters: Vec<String>,
    /// The whole token, with its secret.
    pub token: Option<String>,
}

impl Contexts {
    /// Reads the contexts of this user. A user without the file has none.
    ///
    /// # Errors
    /// The file cannot be read or parsed.
    pub fn load() -> Result<Self, ContextError> {
        let Some(path) = path() else { return Ok(Self::default()) };
        let failed = |problem: &str| ContextError::Read { path: path.clone(), problem: problem.to_owned() };
        match fs::read_to_string(&path) {
            Ok(text) => toml::from_str(&text).map_err(|error| failed(error.message())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(failed(&error.to_string())),
        }
    }

    /// Changes the file. Commands that do so at the same time take turns.
    ///
    /// # Errors
    /// The file cannot be read or written, or `change` fails, which leaves the file as it is.
    pub fn update(change: impl FnOnce(&mut Self) -> Result<(), ContextError>) -> Result<(), ContextError> {
        let path = path().ok_or(ContextError::NoHome)?;
        let failed = |error| ContextError::Write { path: path.clone(), error };
        let directory = path.with_file_name("");
        let lock = fs::create_dir_all(&directory).and_then(|()| File::open(&directory)).map_err(failed)?;
        lock.lock().map_err(failed)?;
        let mut contexts = Self::load()?;
        change(&mut contexts)?;
        let text = toml::to_string(&contexts).map_err(io::Error::other).map_err(failed)?;
        replace_private(&path, &text).map_err(failed)
    }

    /// Returns the name of the context that a command without `--context` uses.
    pub fn selected(&self) -> Option<String> {
        std::env::var(VARIABLE).ok().filter(|name| !name.is_empty()).or_else(|| self.current.clone())
    }

    /// Returns the cluster of a context.
    ///
    /// # Errors
    /// No context has this name.
    pub fn get(&self, name: &str) -> Result<&SavedCluster, ContextError> {
        self.contexts.get(name).ok_or_else(|| ContextError::Unknown(name.to_owned()))
    }
}

/// Replaces a token wherever this user has saved it, so that later commands no longer trust a retired authority.
///
/// # Errors
/// A file cannot be read or written.
pub fn replace_token(old: &Token, new: &Token) -> Result<(), ContextError> {
    let old = old.to_string();
    if let Some(path) = path().and_then(|path| path.with_file_name("token").canonicalize().ok())
        && fs::read_to_string(&path).is_ok_and(|text| text.trim() == old)
    {
        let failed = |error| ContextError::Write { path: path.clone(), error };
        let lock = File::open(path.with_file_name("")).map_err(failed)?;
        lock.lock().map_err(failed)?;
        replace_private(&path, &format!("{new}\n")).map_err(failed)?;
    }
    let is_old = |saved: &SavedCluster| saved.token.as_ref() == Some(&old);
    if !Contexts::load()?.contexts.values().any(is_old) {
        return Ok(());
    }
    Contexts::update(|all| {
        for saved in all.contexts.values_mut().filter(|saved| is_old(saved)) {
            saved.token = Some(new.to_string());
        }
        Ok(())
    })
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
