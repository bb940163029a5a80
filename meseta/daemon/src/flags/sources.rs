//! Sources of flags besides the command line: the environment, and directories with one file per flag.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use cli::arguments::read_value;

use super::error::FlagError;
use super::origin::Origin;
use super::values::FlagValues;

/// Prefix of environment variables that set flags. The rest of the name may be in upper or lower case, as in
/// Mesos.
const VARIABLE_PREFIX: &str = "MESOS_";

/// Variables with the prefix that Mesos's packages, images and executors set, and that are not flags.
const OTHER_VARIABLES: &[&str] = &[
    "agent_endpoint",
    "allocation_role",
    "build_version",
    "checkpoint",
    "container_id",
    "container_ip",
    "directory",
    "executor_id",
    "framework_id",
    "home",
    "native_java_library",
    "native_library",
    "sandbox",
    "slave_id",
    "slave_pid",
    "subscription_backoff_max",
    "task_id",
    "version",
];

/// Variables of libprocess that apply to daemons whose flag is not set.
const LIBPROCESS_VARIABLES: [(&str, &str); 4] = [
    ("LIBPROCESS_IP", "ip"),
    ("LIBPROCESS_ADVERTISE_IP", "advertise_ip"),
    ("LIBPROCESS_ADVERTISE_PORT", "advertise_port"),
    ("LIBPROCESS_NUM_WORKER_THREADS", "worker_threads"),
];

/// Variables of libprocess that configure TLS. They apply if `LIBPROCESS_SSL_ENABLED` is true.
const TLS_VARIABLES: [(&str, &str); 2] = [("CERT_FILE", "https_certificate"), ("KEY_FILE", "https_key")];

/// Prefixes of the variables for TLS. Source: Mesos, where the second one is deprecated.
const TLS_PREFIXES: [&str; 2] = ["LIBPROCESS_SSL_", "SSL_"];

/// Returns advice if a variable for TLS, named without its prefix, is not understood or requests something
/// that is missing.
fn tls_problem(name: &str, value: &str) -> Option<&'static str> {
    const VERSIONS: &str = "TLS 1.2 and 1.3 are always served, and no other versions; unset it";
    let is_on = matches!(value, "1" | "true");
    let is_off = matches!(value, "0" | "false");
    match name {
        "ENABLED" | "SUPPORT_DOWNGRADE" | "ENABLE_TLS_V1_3" => {
            (!is_on && !is_off).then_some("Set it to true or false")
        }
        "REQUIRE_CERT" | "REQUIRE_CLIENT_CERT" | "VERIFY_CERT" | "VERIFY_SERVER_CERT" => {
            (!is_off).then_some(CLIENT_CERTIFICATES)
        }
        "ENABLE_SSL_V3" | "ENABLE_TLS_V1_0" | "ENABLE_TLS_V1_1" => (!is_off).then_some(VERSIONS),
        "ENABLE_TLS_V1_2" => (!is_on).then_some(VERSIONS),
        "CIPHERS" | "ECDH_CURVES" => (value != "auto")
            .then_some("Ciphers and curves are fixed, and all have forward secrecy; unset it"),
        // In Mesos, these only configure the verification that is rejected above. OpenSSL itself reads
        // SSL_CERT_DIR.
        "CA_FILE"
        | "CA_DIR"
        | "VERIFY_DEPTH"
        | "VERIFY_IPADD"
        | "HOSTNAME_VALIDATION_SCHEME"
        | "CERT_DIR" => None,
        _ => TLS_VARIABLES
            .iter()
            .all(|(known, _)| *known != name)
            .then_some("libprocess has no such setting; check its spelling"),
    }
}

const CLIENT_CERTIFICATES: &str = "HTTP clients log in with passwords or tokens, and nodes always have certificates of the cluster; unset it";

/// Flags that may be directories with one file per attribute or resource. Source: Mesosphere's packages of
/// Mesos.
const DIRECTORY_FLAGS: [&str; 2] = ["attributes", "resources"];

/// Ends of the names of files that package managers and editors leave beside a configuration file.
const BACKUP_SUFFIXES: &[&str] = &[
    "~",
    ".bak",
    ".dpkg-bak",
    ".dpkg-dist",
    ".dpkg-new",
    ".dpkg-old",
    ".dpkg-remove",
    ".dpkg-tmp",
    ".orig",
    ".rpmnew",
    ".rpmorig",
    ".rpmsave",
    ".save",
    ".swp",
    ".ucf-dist",
    ".ucf-new",
    ".ucf-old",
];

/// Sources of flags besides the command line. Tests pass their own.
#[derive(Debug, Default)]
pub struct FlagSources {
    /// Environment variables by name.
    pub environment: BTreeMap<String, String>,
    /// Directories with one file per flag, in the order in which they are read. Missing directories are
    /// skipped, and
    /// `--flags_dir` replaces them all.
    pub directories: Vec<PathBuf>,
    /// TOML file that is read if it exists. `--config` replaces it.
    pub config_file: Option<PathBuf>,
    /// Whether the command is a daemon, whose environment is made for it: unknown variables are probably
    /// mistakes, and those of libprocess apply.
    pub is_daemon: bool,
    /// The directory with `mesos/` and `default/mesos*`. `--flags_dir` replaces these too.
    pub etc: Option<PathBuf>,
    /// Whether unsupported flags are listed in [`FlagValues::refusals`] instead of being an error.
    pub lists_refusals: bool,
}

impl FlagSources {
    /// Returns the environment of this process.
    pub fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        let environment = std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect();
        Self { environment, ..Self::default() }
    }

    /// Returns the environment of a daemon, its file in `/etc/meseta`, and these directories.
    pub fn of_daemon(name: &str, directories: &[&str]) -> Self {
        let directories = directories.iter().map(PathBuf::from).collect();
        let config_file = Some(format!("/etc/meseta/{name}.toml").into());
        Self { directories, config_file, is_daemon: true, etc: Some("/etc".into()), ..Self::of_process() }
    }
}

impl FlagValues {
    pub(super) fn read_environment(&mut self, sources: &FlagSources) -> Result<(), FlagError> {
        for (variable, value) in &sources.environment {
            let Some(name) = variable.strip_prefix(VARIABLE_PREFIX).map(str::to_lowercase) else { continue };
            let origin = Origin::Variable(variable.clone());
            match self.find(&name) {
                // Scripts set variables to the values of others, which may not exist.
                Some(named) if value.is_empty() && !named.flag.is_switch() => {
                    self.warnings.push(format!("{origin} is ignored: it is empty"));
                }
                Some(named) => self.set(named, Some(value.clone()), origin)?,
                None if sources.is_daemon && !OTHER_VARIABLES.contains(&name.as_str()) => {
                    let hint = self.hint(&name);
                    self.warnings.push(format!("{origin} is ignored: it names no flag{hint}"));
                }
                None => {}
            }
        }
        if sources.is_daemon {
            self.read_libprocess_variables(&sources.environment)?;
        }
        Ok(())
    }

    pub(super) fn read_libprocess_variables(
        &mut self,
        environment: &BTreeMap<String, String>,
    ) -> Result<(), FlagError> {
        for (variable, flag) in LIBPROCESS_VARIABLES {
            if let Some(value) = environment.get(variable) {
                self.set_if_declared(flag, value.clone(), variable.to_owned())?;
            }
        }
        TLS_PREFIXES.into_iter().try_for_each(|prefix| self.read_tls_variables(prefix, environment))
    }

    /// Applies a variable of libprocess, if this daemon has the flag that replaces it.
    fn set_if_declared(&mut self, flag: &str, value: String, variable: String) -> Result<(), FlagError> {
        let Some(named) = self.find(flag) else { return Ok(()) };
        self.set(named, Some(value), Origin::Variable(variable))
    }

    /// Applies the TLS configuration of libprocess. Mesos rejects connections without TLS unless a variable
    /// allows them.
    fn read_tls_variables(
        &mut self,
        prefix: &str,
        environment: &BTreeMap<String, String>,
    ) -> Result<(), FlagError> {
        let value_of = |name: &str| environment.get(&format!("{prefix}{name}")).map(String::as_str);
        if matches!(value_of("ENABLED"), None | Some("" | "0" | "false")) {
            return Ok(());
        }
        for (variable, value) in environment {
            if let Some(advice) = variable.strip_prefix(prefix).and_then(|name| tls_problem(name, value)) {
                return Err(FlagError::UnsupportedVariable { variable: variable.clone(), advice });
            }
        }
        for (name, flag) in TLS_VARIABLES {
            if let Some(value) = value_of(name) {
                self.set_if_declared(flag, value.to_owned(), format!("{prefix}{name}"))?;
            }
        }
        let requires_https = !matches!(value_of("SUPPORT_DOWNGRADE"), Some("1" | "true"));
        self.set_if_declared(
            "require_https",
            requires_https.to_string(),
            format!("{prefix}SUPPORT_DOWNGRADE"),
        )
    }

    pub(super) fn read_directory(&mut self, directory: &Path, is_required: bool) -> Result<(), FlagError> {
        let paths = match self.configuration_files(directory) {
            Ok(paths) => paths,
            Err(error) if error.kind() == io::ErrorKind::NotFound && !is_required => return Ok(()),
            Err(error) => return Err(self.unreadable(directory, error)),
        };
        paths.iter().try_for_each(|(name, path)| self.read_flag_file(name, path))
    }

    /// Reads the file or the directory of one flag.
    pub(super) fn read_flag_file(&mut self, name: &str, path: &Path) -> Result<(), FlagError> {
        if path.is_dir() {
            return self.read_directory_flag(name, path);
        }
        let origin = Origin::File(path.to_owned());
        // An empty file '?quiet' sets a switch, and '?no-quiet' clears it.
        let switch = name.strip_prefix('?');
        let Some(named) = self.find(switch.unwrap_or(name)) else {
            return Err(self.unknown(name.to_owned(), &origin));
        };
        let value = switch.is_none().then(|| read_value(path)).transpose();
        let value = value.map_err(|error| self.unreadable(path, error))?;
        self.set(named, value, origin)
    }

    /// Reads a directory with one file per attribute or resource, such as `attributes/rack`.
    fn read_directory_flag(&mut self, name: &str, directory: &Path) -> Result<(), FlagError> {
        let Some(named) = self.find(name).filter(|named| DIRECTORY_FLAGS.contains(&named.flag.name.as_str()))
        else {
            let path = directory.display();
            self.warnings.push(format!("directory {path} is ignored: only files set flags"));
            return Ok(());
        };
        let files = self.configuration_files(directory).map_err(|error| self.unreadable(directory, error))?;
        let mut items = Vec::new();
        for (name, path) in files {
            let value = read_value(&path).map_err(|error| self.unreadable(directory, error))?;
            items.push(format!("{name}:{}", value.trim()));
        }
        if items.is_empty() {
            return Ok(());
        }
        self.set(named, Some(items.join(";")), Origin::Directory(directory.to_owned()))
    }

    /// Returns the error for a file or directory with flags that cannot be read.
    pub(super) fn unreadable(&self, path: &Path, error: io::Error) -> FlagError {
        FlagError::File {
            path: path.to_owned(),
            purpose: format!("flags of 'meseta {}'", self.command),
            error,
        }
    }

    /// Returns the names and paths of a directory's entries in order, without hidden files and backups.
    pub(super) fn configuration_files(&mut self, directory: &Path) -> io::Result<Vec<(String, PathBuf)>> {
        let mut files = Vec::new();
        for entry in std::fs::read_dir(directory)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if BACKUP_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
                let path = entry.path();
                self.warnings
                    .push(format!("file {} is ignored: its name is that of a backup", path.display()));
            } else if !name.starts_with('.') {
                files.push((name, entry.path()));
            }
        }
        files.sort();
        Ok(files)
    }
}
