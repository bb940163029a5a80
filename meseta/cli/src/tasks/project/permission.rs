//! The one rule for the files and variables that a job file may read on its submitter's machine.
//!
//! A job file may come from somebody else, and its job shows what it has read to a whole team. It therefore reads only
//! the files of its project, and what the user has named on the command line.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use client::Client;
use compose::LocalReads;
use nix::unistd::geteuid;

use crate::exit::usage;

/// The variables that describe the user's session, and contain no secrets.
const PUBLIC_VARIABLES: [&str; 10] =
    ["GID", "HOME", "HOSTNAME", "LANG", "LC_ALL", "LOGNAME", "PWD", "TZ", "UID", "USER"];
/// The start of the variables that configure Compose.
const COMPOSE_PREFIX: &str = "COMPOSE_";
/// The hidden file that belongs to a project, also if that is in the home directory.
const VARIABLES_FILE: &str = ".env";
/// Bits of a mode that permit all users to read, and to write.
const ALL_READ: u32 = 0o004;
const ALL_WRITE: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// Reports whether several people store their files in a directory, as in `/tmp`. A user's own directory does not count,
/// because some file systems show every mode as open to all.
fn is_common(directory: &Path) -> bool {
    directory.metadata().is_ok_and(|about| {
        about.mode() & ALL_WRITE != 0 && (about.mode() & STICKY != 0 || about.uid() != geteuid().as_raw())
    })
}

/// The flag that lets a job file read more than its project.
#[derive(Clone, Debug, Default, Args)]
pub(in crate::tasks) struct ReadFlags {
    /// Let the file read these paths outside its project, or these variables of your environment
    #[arg(long, value_name = "PATH|VARIABLE,...", value_delimiter = ',')]
    allow_read: Vec<String>,
}

impl ReadFlags {
    /// Returns what a job file in a directory may read.
    ///
    /// # Errors
    /// The directory does not exist.
    pub(in crate::tasks) fn permission(&self, directory: &Path) -> anyhow::Result<ReadPermission> {
        let home = std::env::home_dir().and_then(|home| home.canonicalize().ok());
        let mut permission = ReadPermission::new(directory, home)?;
        for entry in &self.allow_read {
            permission.allow_path(Path::new(entry));
            permission.allow_variable(entry);
        }
        Ok(permission)
    }
}

/// The files and variables that one job file may read.
#[derive(Debug)]
pub(in crate::tasks) struct ReadPermission {
    /// The directory of the job file, without links.
    directory: PathBuf,
    /// The repository that contains the job file, or else its directory.
    project: PathBuf,
    home: Option<PathBuf>,
    allowed_paths: Vec<PathBuf>,
    allowed_variables: Vec<String>,
}

impl ReadPermission {
    pub(super) fn new(directory: &Path, home: Option<PathBuf>) -> anyhow::Result<Self> {
        let directory = Path::new(".")
            .join(directory)
            .canonicalize()
            .context("cannot find the directory of the job file")?;
        let contains_home = |above: &Path| home.as_ref().is_some_and(|home| home.starts_with(above));
        // Anybody could create `.git` in a common directory such as `/scratch`.
        let owner = |path: &Path| path.metadata().ok().map(|about| about.uid());
        let is_repository = |above: &&Path| {
            let has_same_owner =
                [above.join(".git"), above.to_path_buf()].iter().all(|path| owner(path) == owner(&directory));
            has_same_owner && !contains_home(above) && !is_common(above)
        };
        let repository = directory.ancestors().find(is_repository);
        let project = repository.unwrap_or(&directory).to_owned();
        Ok(Self { directory, project, home, allowed_paths: Vec::new(), allowed_variables: Vec::new() })
    }

    /// Returns the directory at which the relative paths of the job file start.
    pub(in crate::tasks) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Reports whether a directory without links encloses the job file, and is no common one.
    pub(in crate::tasks) fn is_enclosed_by(&self, directory: &Path) -> bool {
        self.directory.starts_with(directory) && !is_common(directory)
    }

    /// Allows a path that the user has named, with everything below it.
    pub(in crate::tasks) fn allow_path(&mut self, path: &Path) {
        self.allowed_paths.extend(path.canonicalize());
    }

    /// Allows a variable that the user has named.
    pub(in crate::tasks) fn allow_variable(&mut self, name: &str) {
        self.allowed_variables.push(name.to_owned());
    }

    fn is_allowed(&self, path: &Path) -> bool {
        self.allowed_paths.iter().any(|allowed| path.starts_with(allowed))
    }

    fn is_in_project(&self, path: &Path) -> bool {
        path.starts_with(&self.project) && !self.has_keys(path)
    }

    /// Reports whether the job file may read a path without links.
    fn covers(&self, path: &Path) -> bool {
        self.is_allowed(path) || (self.is_in_project(path) && !self.is_private_in_common_place(path))
    }

    /// Reports whether the project is a common directory, and a path in it is no file that all users can read.
    fn is_private_in_common_place(&self, path: &Path) -> bool {
        let is_public = |part: &Path| part.metadata().is_ok_and(|about| about.mode() & ALL_READ != 0);
        let mut inner = path.ancestors().take_while(|above| *above != self.project);
        is_common(&self.project) && (path.is_dir() || !inner.all(is_public))
    }

    /// Reports whether a path in a project around the home directory is that directory, or one of its hidden entries.
    fn has_keys(&self, path: &Path) -> bool {
        let Some(home) = self.home.as_ref().filter(|home| home.starts_with(&self.project)) else {
            return false;
        };
        let is_hidden =
            |below: &Path| below != Path::new(VARIABLES_FILE) && below.to_string_lossy().starts_with('.');
        home.starts_with(path) || path.strip_prefix(home).is_ok_and(is_hidden)
    }

    fn covers_variable(&self, name: &str) -> bool {
        PUBLIC_VARIABLES.contains(&name)
            || name.starts_with(COMPOSE_PREFIX)
            || self.allowed_variables.iter().any(|allowed| allowed == name)
    }

    /// Checks that a path without links is in the project or allowed. Mounts need that on any cluster.
    ///
    /// # Errors
    /// The job file may not read it.
    pub(super) fn check_path(&self, path: &Path) -> anyhow::Result<()> {
        if self.is_allowed(path) || self.is_in_project(path) {
            Ok(())
        } else {
            Err(self.refusal(&[path.display().to_string()]))
        }
    }

    /// Returns the existing paths and the set variables that the job file may not read.
    fn denied(&self, reads: &LocalReads) -> Vec<String> {
        let denied_path = |path: &PathBuf| match path.canonicalize() {
            Ok(real) => (!self.covers(&real)).then_some(real),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            // A path can be opened although its links are too long to be resolved.
            Err(_) => Some(path.clone()),
        };
        let paths = reads.paths.iter().filter_map(denied_path).map(|path| path.display().to_string());
        let is_denied = |name: &&String| !self.covers_variable(name) && std::env::var_os(name).is_some();
        paths.chain(reads.variables.iter().filter(is_denied).cloned()).collect()
    }

    /// Checks everything that a job file has read, before any of it goes to a cluster that teams share.
    ///
    /// # Errors
    /// The job file may not read some of it, or the cluster does not answer.
    pub(in crate::tasks) fn check(&self, reads: &LocalReads, client: &Client) -> anyhow::Result<()> {
        let denied = self.denied(reads);
        if denied.is_empty() || !client.job_defaults()?.has_teams {
            return Ok(());
        }
        Err(self.refusal(&denied))
    }

    fn refusal(&self, denied: &[String]) -> anyhow::Error {
        usage(format!(
            "the file reads paths or variables outside of the project {}; if you trust the file, add --allow_read={}",
            self.project.display(),
            denied.join(",")
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn job_file_reads_only_its_project_and_what_the_user_allows() {
        let directory = tempfile::tempdir().unwrap();
        let home = directory.path().canonicalize().unwrap();
        for name in [".ssh", "shop/.git", "shop/deploy", "other"] {
            fs::create_dir_all(home.join(name)).unwrap();
        }
        for name in [".ssh/key", ".env", "notes", "shop/app.conf", "other/app.conf"] {
            fs::write(home.join(name), "").unwrap();
        }
        symlink("../../.ssh/key", home.join("shop/deploy/link")).unwrap();
        for (place, path, is_allowed) in [
            ("shop/deploy", "../app.conf", true),
            ("shop/deploy", "link", false),
            ("shop/deploy", "../../other/app.conf", false),
            ("other", "..", false),
            (".", "notes", true),
            (".", ".env", true),
            (".", ".ssh/key", false),
            (".", ".", false),
        ] {
            let mut permission = ReadPermission::new(&home.join(place), Some(home.clone())).unwrap();
            let path = home.join(place).join(path);
            let reads = LocalReads { paths: [path.clone()].into(), ..LocalReads::default() };
            assert_eq!(permission.denied(&reads).is_empty(), is_allowed, "{path:?}");
            permission.allow_path(&path);
            assert!(permission.denied(&reads).is_empty(), "{path:?}");
        }
    }

    #[test]
    fn common_directory_is_no_project() {
        let directory = tempfile::tempdir().unwrap();
        let common = directory.path().canonicalize().unwrap();
        for name in [".git", "bob", "alice"] {
            fs::create_dir(common.join(name)).unwrap();
        }
        for name in ["app.conf", "ticket", "alice/notes"] {
            fs::write(common.join(name), "").unwrap();
        }
        for (name, mode) in [("", 0o1777), ("app.conf", 0o644), ("ticket", 0o600), ("alice", 0o700)] {
            fs::set_permissions(common.join(name), fs::Permissions::from_mode(mode)).unwrap();
        }
        symlink("loop", common.join("loop")).unwrap();
        for (place, path, is_allowed) in [
            ("", "app.conf", true),
            ("", "ticket", false),
            ("", "alice/notes", false),
            ("", "loop", false),
            ("", "bob", false),
            ("bob", "app.conf", false),
        ] {
            let permission = ReadPermission::new(&common.join(place), None).unwrap();
            let reads = LocalReads { paths: [common.join(path)].into(), ..LocalReads::default() };
            assert_eq!(permission.denied(&reads).is_empty(), is_allowed, "{place}: {path}");
        }
        assert!(!ReadPermission::new(&common, None).unwrap().is_enclosed_by(&common));
        fs::set_permissions(&common, fs::Permissions::from_mode(0o777)).unwrap();
        ReadPermission::new(&common.join("bob"), None).unwrap().check_path(&common).unwrap();
    }
}
