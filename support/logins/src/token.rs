//! The token that a user has outside of any context.

use std::path::PathBuf;

use libactor::login::{ParseTokenError, Token};

/// Environment variable with the token of a framework or operator.
pub const TOKEN_VARIABLE: &str = "MESETA_TOKEN";

/// The reason why the token of this user cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FindTokenError {
    /// The variable or the file contains something else than a token.
    #[error("{origin}: {source}")]
    Malformed {
        /// Name of the variable, or path of the file.
        origin: String,
        /// The difference from a token.
        source: ParseTokenError,
    },
    /// The file exists, but cannot be read.
    #[error("{}: {source}", .path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
}

/// Returns the token of this user: `MESETA_TOKEN`, or else the content of `~/.config/meseta/token`.
///
/// # Errors
/// The variable or the file contains no valid token. The message says which.
pub fn find_token() -> Result<Option<Token>, FindTokenError> {
    let parse = |text: &str, origin: &str| match text.parse() {
        Ok(token) => Ok(Some(token)),
        Err(source) => Err(FindTokenError::Malformed { origin: origin.to_owned(), source }),
    };
    if let Some(text) = std::env::var(TOKEN_VARIABLE).ok().filter(|text| !text.is_empty()) {
        return parse(&text, TOKEN_VARIABLE);
    }
    let home = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".config"));
    let Some(directory) = std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).or(home) else {
        return Ok(None);
    };
    let path = directory.join("meseta/token");
    match std::fs::read_to_string(&path) {
        Ok(text) => parse(&text, &path.display().to_string()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(FindTokenError::Unreadable { path, source }),
    }
}
