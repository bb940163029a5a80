//! The log: lines on standard error, or in a file with its warnings and errors on standard error too.
//! The [`STORE`] receives all lines as well.
//! Only this file uses tracing-subscriber.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, Mutex, MutexGuard};

use clap::Args;
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::writer::MakeWriterExt as _;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{Registry, fmt, reload};

use super::crash::{self, CrashDestinations};
use super::log_store::{LogDirectory, STORE};

/// Flags for the log of a daemon.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Logging")]
pub struct LogFlags {
    /// Log level: INFO, WARNING, ERROR or DEBUG, or per-module levels such as libactor=debug,info.
    #[arg(long, value_name = "LEVEL", default_value = "INFO")]
    pub logging_level: LogLevel,
    #[command(flatten)]
    pub output: LogOutputFlags,
}

impl LogFlags {
    /// Starts the log of this process.
    ///
    /// # Errors
    /// The log file cannot be written.
    pub fn start(&self, component: &str) -> Result<LogControl, LogFileError> {
        start(&self.logging_level, &self.output, component)
    }

    /// Starts the log of a master or an agent, with a copy and the reports of crashes in its work directory.
    ///
    /// # Errors
    /// The file in `--log_dir` cannot be written.
    pub fn start_in(&self, work_dir: &Path, component: &str) -> Result<LogControl, LogFileError> {
        let directory = LogDirectory::new(work_dir, component);
        send_crashes_to(self.output.file(component), Some(directory.crash_file()));
        let control = self.start(component)?;
        if let Err(error) = STORE.persist(directory) {
            tracing::warn!(%error, "cannot store the log in the work directory");
        }
        Ok(control)
    }
}

/// Flags for the log, apart from its level.
#[derive(Debug, Default, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Logging")]
pub struct LogOutputFlags {
    /// Log errors only.
    #[arg(long)]
    quiet: bool,
    /// Directory for log files; warnings and errors also go to standard error (default: log only to standard
    /// error).
    #[arg(long, value_name = "DIR")]
    log_dir: Option<PathBuf>,
}

impl LogOutputFlags {
    /// Returns the path of a component's log file, or `None` if the log only goes to standard error.
    pub fn file(&self, component: &str) -> Option<PathBuf> {
        Some(self.log_dir.as_ref()?.join(format!("{component}.log")))
    }
}

/// The events that are logged: a level as in Mesos, or levels of modules (`libactor=trace,info`).
#[derive(Clone, Debug)]
pub struct LogLevel(Targets);

/// A text that is no [`LogLevel`].
#[derive(Debug, thiserror::Error)]
#[error("expected INFO, WARNING, ERROR, DEBUG or levels of modules such as libactor=debug,info")]
pub struct ParseLevelError;

impl FromStr for LogLevel {
    type Err = ParseLevelError;

    fn from_str(text: &str) -> Result<Self, ParseLevelError> {
        let directives = parse_level(text).ok_or(ParseLevelError)?;
        directives.parse().map(Self).map_err(|_| ParseLevelError)
    }
}

/// The log file cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot write log file {path}: {error}; choose another --log_dir or fix its permissions")]
pub struct LogFileError {
    path: PathBuf,
    error: io::Error,
}

/// Changes the log of the running process.
#[derive(Clone, Debug)]
pub struct LogControl {
    handle: reload::Handle<Targets, Registry>,
    /// Level that the flags have set.
    initial: Targets,
    /// `None` if the log goes to standard error.
    file: Option<LogFile>,
}

impl LogControl {
    /// Sets the level of all modules. `None` restores the level that the flags have set.
    ///
    /// # Errors
    /// Describes the expected level.
    pub fn set_level(&self, level: Option<&str>) -> anyhow::Result<()> {
        let filter = match level {
            None => self.initial.clone(),
            Some(text) => {
                let level = text.parse::<LogLevel>();
                level.map_err(|error| anyhow::anyhow!("'{text}' is not a log level: {error}"))?.0
            }
        };
        Ok(self.handle.reload(filter)?)
    }

    /// Opens the log file again by its path, because another program has renamed it. If that fails, the log
    /// continues in the old file.
    pub fn reopen(&self) {
        match self.file.as_ref().map(LogFile::reopen) {
            None => tracing::info!(
                "received SIGHUP; the log goes to standard error, so there is no file to reopen"
            ),
            Some(Ok(())) => tracing::info!("received SIGHUP; reopened the log file"),
            Some(Err(error)) => tracing::error!(%error, "received SIGHUP, but cannot reopen the log file"),
        }
    }
}

/// Log file that can be replaced while other threads write to it.
#[derive(Clone, Debug)]
struct LogFile {
    path: PathBuf,
    file: Arc<Mutex<File>>,
}

impl LogFile {
    fn open(path: PathBuf) -> Result<Self, LogFileError> {
        let file = Arc::new(Mutex::new(open(&path)?));
        Ok(Self { path, file })
    }

    fn reopen(&self) -> Result<(), LogFileError> {
        let file = open(&self.path)?;
        *self.lock() = file;
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, File> {
        libactor::sync::lock(&self.file)
    }
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.lock().write(bytes)
    }

    /// Writes a line as a whole, so that a file never ends in the middle of one.
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.lock().write_all(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.lock().flush()
    }
}

/// Starts the log of this process.
///
/// # Errors
/// The log file cannot be written.
pub fn start(level: &LogLevel, output: &LogOutputFlags, component: &str) -> Result<LogControl, LogFileError> {
    let initial = if output.quiet { Targets::new().with_default(Level::ERROR) } else { level.0.clone() };
    let (filter, handle) = reload::Layer::new(initial.clone());
    let registry = tracing_subscriber::registry().with(filter);
    let file = output.file(component).map(LogFile::open).transpose()?;
    send_crashes_to(output.file(component), None);
    let store = || &STORE;
    let started = match file.clone() {
        None if io::stderr().is_terminal() => {
            let plain = fmt::layer().with_writer(store).with_ansi(false);
            registry.with(plain).with(fmt::layer().with_writer(io::stderr).with_ansi(true)).try_init()
        }
        None => {
            let lines = fmt::layer().with_writer(store.and(io::stderr)).with_ansi(false);
            registry.with(lines.log_internal_errors(false)).try_init()
        }
        Some(file) => {
            // The reason why a daemon cannot work must reach the terminal or the journal of whoever has
            // started it.
            let writer = store.and(move || file.clone()).and(io::stderr.with_max_level(Level::WARN));
            // A report of a failed write would panic if standard error is closed.
            registry
                .with(fmt::layer().with_writer(writer).with_ansi(false).log_internal_errors(false))
                .try_init()
        }
    };
    if let Err(error) = started {
        // Only tests start two components in one process. Both use the first log.
        tracing::debug!(%error, "the log was already started");
    }
    Ok(LogControl { handle, initial, file })
}

fn send_crashes_to(log_file: Option<PathBuf>, crash_file: Option<PathBuf>) {
    let store = |report: &str| {
        STORE.append(report.as_bytes());
        STORE.wait_for_write();
    };
    crash::set_destinations(CrashDestinations { log_file, crash_file, store });
}

fn open(path: &Path) -> Result<File, LogFileError> {
    std::fs::create_dir_all(path.parent().unwrap_or(Path::new("/")))
        .and_then(|()| OpenOptions::new().create(true).append(true).open(path))
        .map_err(|error| LogFileError { path: path.to_owned(), error })
}

/// Translates Mesos's names and numbers of levels to directives of tracing, and accepts such directives too.
/// Returns `None` for other words: tracing would take them for names of modules and log nothing else, so that
/// a typing error would silence the log.
fn parse_level(level: &str) -> Option<String> {
    let parts: Option<Vec<String>> = level
        .split(',')
        .map(str::trim)
        .map(|part| if part.contains('=') { Some(part.to_owned()) } else { level_name(part).map(Into::into) })
        .collect();
    Some(parts?.join(","))
}

fn level_name(level: &str) -> Option<&'static str> {
    Some(match level.to_ascii_uppercase().as_str() {
        "INFO" | "0" => "info",
        "WARNING" | "WARN" => "warn",
        "ERROR" | "FATAL" => "error",
        "DEBUG" | "1" => "debug",
        "TRACE" | "2" | "3" => "trace",
        "OFF" => "off",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_log_file_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log/agent.log");
        let old = directory.path().join("old");
        let mut file = LogFile::open(path.clone()).unwrap();
        file.write_all(b"one\n").unwrap();
        std::fs::rename(&path, &old).unwrap();
        file.write_all(b"two\n").unwrap();
        file.reopen().unwrap();
        file.write_all(b"three\n").unwrap();
        assert_eq!(std::fs::read_to_string(&old).unwrap(), "one\ntwo\n");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "three\n");
        // A directory in the place of the file can't be opened: the log continues in the old file.
        std::fs::remove_file(&path).unwrap();
        std::fs::create_dir(&path).unwrap();
        assert!(file.reopen().is_err());
        file.write_all(b"four\n").unwrap();
    }

    #[test]
    fn levels_are_parsed_and_unknown_words_rejected() {
        assert_eq!(parse_level("WARNING").as_deref(), Some("warn"));
        assert_eq!(parse_level("libactor=debug,INFO").as_deref(), Some("libactor=debug,info"));
        assert_eq!(parse_level("3").as_deref(), Some("trace"));
        for valid in ["WARNING", "libactor=debug,INFO", "3", "off", "agent::core=trace"] {
            parse_level(valid).unwrap().parse::<Targets>().unwrap();
        }
        for invalid in ["libactor=loud", "=debug=x", "a[b{c=1}]=debug"] {
            let parsed = parse_level(invalid).map(|directives| directives.parse::<Targets>().is_ok());
            assert_ne!(parsed, Some(true), "{invalid}");
        }
        for misspelled in ["INOF", "", "libactor", "info,loud"] {
            assert_eq!(parse_level(misspelled), None, "{misspelled}");
        }
    }
}
