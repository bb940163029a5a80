//! Protection of the daemons: who may connect, log in and join.
//!
//! | module | contents |
//! |---|---|
//! | [`policy`] | authenticates HTTP requests, and restricts messages to the roles of their senders |
//! | [`realm`] | Mesos's realms of paths |
//! | [`access`], [`tokens`] | tokens and revoked nodes of the registry |
//! | [`audit`] | the log of changes and rejected requests |
//! | [`credentials`] | password files of Mesos |
//! | [`admission`], [`names`] | decide which nodes get a certificate, and for which names |
//! | [`join_tokens`] | tokens with which nodes of other hosts join |
//! | [`master`], [`agent`] | certificates and keys in the work directories |
//! | [`command_line`] | moves the join token out of the process list |

pub mod access;
pub mod admission;
pub mod agent;
pub mod audit;
mod authenticators;
pub mod command_line;
mod credentials;
mod join_tokens;
pub mod master;
mod names;
pub mod policy;
mod realm;
mod tokens;

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libactor::login::Token;

use crate::flags::{FlagError, Flags};

/// Lifetime of the certificates of nodes. They are renewed when two thirds of it have passed.
pub const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);
/// Interval at which a daemon checks whether its certificate is due for renewal.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);

/// Creates the private directory for certificates and keys in a work directory.
///
/// # Errors
/// The directory cannot be created.
fn directory(work_dir: &Path) -> io::Result<PathBuf> {
    let path = work_dir.join("security");
    DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
    Ok(path)
}

/// Reads `--join_token`: a token, or the path of a file that contains one.
///
/// # Errors
/// The text is not a token, or the file cannot be read.
pub fn join_token(flags: &Flags) -> Result<Option<Token>, FlagError> {
    let Some(given) = flags.text("join_token").filter(|text| !text.is_empty()) else { return Ok(None) };
    let invalid = |problem: String| flags.invalid("join_token", problem);
    let text = match given.contains('/') {
        false => given.to_owned(),
        true => match std::fs::read_to_string(given.trim_start_matches("file://")) {
            Ok(text) => text,
            // The token is only needed once, and may have been removed since.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(invalid(error.to_string())),
        },
    };
    text.parse().map(Some).map_err(|error: libactor::login::ParseTokenError| invalid(error.to_string()))
}
