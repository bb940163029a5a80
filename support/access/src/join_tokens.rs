//! Tokens with which nodes of other hosts join, and their files in the work directory of a master.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use libactor::login::{Fingerprint, Token};
use libactor::security::{Authority, write_private};
use tokio::sync::watch;

use crate::AccessState;
use crate::messages::{AGENT, MASTER};

/// File with the generation of the tokens. Without it, they are the first ones.
const GENERATION: &str = "join_generation";

/// Tokens with which nodes of other hosts join. They follow from the key of the authority, so every master
/// knows them.
#[derive(Clone, Debug)]
pub struct JoinTokens {
    pub agent: Token,
    pub master: Token,
}

impl JoinTokens {
    /// Returns the tokens of a generation; operators replace them by starting the next one.
    pub fn new(authority: &Authority, generation: u64) -> Self {
        let fingerprint = Fingerprint::of_certificate(authority.certificate());
        let token = |role: &str| {
            Token::derive(&authority.key(), &format!("{role} {generation}"))
                .with_fingerprint(fingerprint.clone())
        };
        Self { agent: token(AGENT), master: token(MASTER) }
    }
}

/// The files of the join tokens.
#[derive(Clone, Debug)]
pub struct JoinTokenFiles {
    directory: PathBuf,
    generation: Arc<AtomicU64>,
}

impl JoinTokenFiles {
    /// Writes the files, with the newest tokens that this master knows.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn open(directory: &Path, authority: &Authority) -> io::Result<Self> {
        let path = directory.join(GENERATION);
        let generation = match std::fs::read_to_string(&path) {
            Ok(text) => text.trim().parse().map_err(|error| {
                io::Error::other(format!("{}: expected a number: {error}", path.display()))
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            Err(error) => return Err(error),
        };
        let files =
            Self { directory: directory.to_owned(), generation: Arc::new(AtomicU64::new(generation)) };
        files.write(&JoinTokens::new(authority, generation))?;
        Ok(files)
    }

    /// Returns how often the tokens have been replaced.
    pub fn generation(&self) -> u64 {
        self.generation.load(Ordering::Relaxed)
    }

    /// Returns the path of the token for agents.
    pub fn agent_token(&self) -> PathBuf {
        self.directory.join("agent_token")
    }

    /// Writes new tokens whenever an administrator replaces them, until the master ends.
    pub fn follow(&self, authority: Arc<Authority>, mut access: watch::Receiver<Arc<AccessState>>) {
        let files = self.clone();
        tokio::task::spawn_local(async move {
            loop {
                let generation = access.borrow_and_update().join_generation;
                if generation > files.generation() {
                    files.generation.store(generation, Ordering::Relaxed);
                    let written = write_line(&files.directory.join(GENERATION), &generation);
                    let written =
                        written.and_then(|()| files.write(&JoinTokens::new(&authority, generation)));
                    match written {
                        Ok(()) => tracing::info!(generation, "join tokens replaced"),
                        Err(error) => tracing::error!(%error, "cannot write the new join tokens"),
                    }
                }
                // An error means that the master is ending.
                if access.changed().await.is_err() {
                    return;
                }
            }
        });
    }

    fn write(&self, tokens: &JoinTokens) -> io::Result<()> {
        write_line(&self.agent_token(), &tokens.agent)?;
        write_line(&self.directory.join("master_token"), &tokens.master)
    }
}

fn write_line(path: &Path, value: &impl Display) -> io::Result<()> {
    write_private(path, format!("{value}\n").as_bytes())
}
