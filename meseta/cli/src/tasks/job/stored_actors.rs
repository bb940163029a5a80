//! `meseta job state`: reads and changes the stored actors of a running service.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use api::jobs::JobId;
use clap::{Args, Subcommand};
use meseta_actors::service::StoredState;
use meseta_actors::{Error, ServiceError, join_all};
use protocol::notation::counted;
use tokio::runtime::Runtime;

use crate::exit::{ExitError, INCOMPLETE, UNREACHABLE, not_found};
use crate::output::streams::print_note;
use crate::output::units::size;
use crate::output::{ListArgs, Listing, print, printable_json, single_line};
use crate::tasks::scheduler::SchedulerArgs;
use crate::tasks::volume::replace::confirm;

/// Number of actors that are imported or deleted at once.
const CONCURRENT_CHANGES: usize = 32;
/// Maximum length of a line of an import, in bytes. The line must fit into one message to a task.
const MAX_LINE_BYTES: u64 = 8 << 20;

/// The verbs of `meseta job state`.
#[derive(Debug, Subcommand)]
pub enum StateCommand {
    /// List the stored actors
    List {
        #[command(flatten)]
        service: ActorServiceArgs,
        /// List only the actors of this type
        #[arg(value_name = "TYPE")]
        type_name: Option<String>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Print the state of an actor as JSON
    Show {
        #[command(flatten)]
        service: ActorServiceArgs,
        /// The type of the actor
        #[arg(value_name = "TYPE")]
        type_name: String,
        /// The key of the actor
        key: String,
    },
    /// Print each actor's state and reminders as a line of JSON
    Export {
        #[command(flatten)]
        service: ActorServiceArgs,
        /// Export only the actors of this type
        #[arg(value_name = "TYPE")]
        type_name: Option<String>,
    },
    /// Store the actors of an export
    Import {
        #[command(flatten)]
        service: ActorServiceArgs,
        /// The export, or - for standard input
        file: PathBuf,
        /// Overwrite the actors that have another state or other reminders
        #[arg(long)]
        replace: bool,
    },
    /// Delete the state and the reminders of actors
    Delete {
        #[command(flatten)]
        service: ActorServiceArgs,
        /// The type of the actors
        #[arg(value_name = "TYPE")]
        type_name: String,
        /// The keys of the actors
        #[arg(value_name = "KEY", required_unless_present = "all", conflicts_with = "all")]
        keys: Vec<String>,
        /// Delete all actors of this type
        #[arg(long)]
        all: bool,
        /// Delete without asking
        #[arg(long)]
        yes: bool,
    },
    /// List the posts and reminders that fail or were set aside
    Messages {
        #[command(flatten)]
        service: ActorServiceArgs,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Remove a failing post or reminder without handling it
    Discard {
        #[command(flatten)]
        service: ActorServiceArgs,
        /// The messages, as 'meseta job state messages' lists them
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
}

/// The arguments that select an actor service.
#[derive(Debug, Args)]
pub struct ActorServiceArgs {
    /// The actor service, which must be running
    #[arg(value_name = "JOB")]
    name: JobId,
    #[command(flatten)]
    scheduler: SchedulerArgs,
}

impl ActorServiceArgs {
    fn connect(&self) -> anyhow::Result<StateConnection> {
        let client = self.scheduler.connect()?;
        let job = client.job(&self.name)?;
        let name = job.summary.name;
        ensure!(job.spec.task.serves_actors(), "the job '{name}' is no actor service");
        ensure!(
            !job.summary.state.has_ended(),
            "the service '{name}' is stopped, and only its tasks can read its actors; 'meseta restart {name}' starts it"
        );
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let state = runtime.block_on(StoredState::connect(client, name.exact())).map_err(with_status)?;
        Ok(StateConnection { state, runtime })
    }
}

/// Converts an error into one whose type decides the exit status.
fn with_status(error: Error) -> anyhow::Error {
    match error {
        Error::Cluster(error) => error.into(),
        Error::Service(error @ ServiceError::Unavailable(_)) => ExitError::new(UNREACHABLE, error).into(),
        error => error.into(),
    }
}

/// Returns the error of an export that has ended early. Without any output, its cause decides the exit status.
fn export_failure(error: Error, has_output: bool) -> anyhow::Error {
    let error = with_status(error);
    if has_output {
        ExitError::new(INCOMPLETE, format!("the export is incomplete: {error:#}")).into()
    } else {
        error.context("cannot export the actors")
    }
}

impl StateCommand {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::List { service, type_name, list } => {
                let connection = service.connect()?;
                return list.show(|| connection.actors(type_name.as_deref()));
            }
            Self::Messages { service, list } => {
                let connection = service.connect()?;
                return list.show(|| connection.messages());
            }
            Self::Show { service, type_name, key } => service.connect()?.show(&type_name, &key)?,
            Self::Export { service, type_name } => service.connect()?.export(type_name.as_deref())?,
            Self::Import { service, file, replace } => service.connect()?.import(&file, replace)?,
            Self::Delete { service, type_name, keys, all, yes } => {
                service.connect()?.delete(&type_name, (!all).then_some(keys), yes)?;
            }
            Self::Discard { service, ids } => service.connect()?.discard(&ids)?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

struct StateConnection {
    state: StoredState,
    runtime: Runtime,
}

impl StateConnection {
    fn wait<T>(&self, request: impl Future<Output = Result<T, Error>>) -> anyhow::Result<T> {
        self.runtime.block_on(request).map_err(with_status)
    }

    fn actors(&self, type_name: Option<&str>) -> anyhow::Result<Listing> {
        let mut listing = Listing::new(&["TYPE", "KEY", "SIZE", "REMINDERS"], &[]);
        for actor in self.wait(self.state.actors(type_name))? {
            let cells = [
                actor.type_name.clone(),
                actor.key.clone(),
                size(actor.state_bytes),
                actor.reminders.join(","),
            ];
            listing.push(cells, &actor);
        }
        Ok(listing)
    }

    fn messages(&self) -> anyhow::Result<Listing> {
        let mut listing = Listing::new(&["ID", "TYPE", "KEY", "MESSAGE", "STATE"], &[]);
        for message in self.wait(self.state.failing_messages())? {
            let state = if message.is_set_aside { "set aside" } else { "failing" };
            let cells = [&message.id, &message.type_name, &message.key, &message.message, state];
            listing.push(cells.map(str::to_owned), &message);
        }
        Ok(listing)
    }

    fn show(&self, type_name: &str, key: &str) -> anyhow::Result<()> {
        let json = self.wait(self.state.state(type_name, key))?;
        let json = json.ok_or_else(|| not_found(format!("{type_name} '{key}' has no stored state")))?;
        print(&format!("{}\n", printable_json(&json)));
        Ok(())
    }

    fn export(&self, type_name: Option<&str>) -> anyhow::Result<()> {
        let mut output = io::stdout().lock();
        let mut has_output = false;
        let write = |line: &str| {
            has_output = true;
            writeln!(output, "{}", printable_json(line))
        };
        let result = self.runtime.block_on(self.state.export(type_name, write));
        let oversized = match result {
            Ok(oversized) => oversized,
            Err(Error::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            Err(error) => return Err(export_failure(error, has_output)),
        };
        if oversized.is_empty() {
            return Ok(());
        }
        for actor in &oversized {
            let warning =
                format!("warning: the reminders of {} '{}' exceed 384 KB", actor.type_name, actor.key);
            print_note(&single_line(&warning));
        }
        let reason = format!(
            "the export has {} whose reminders are too large for an import; remove some reminders from those lines first",
            counted(oversized.len(), "actor")
        );
        Err(ExitError::new(INCOMPLETE, reason).into())
    }

    fn import(&self, file: &Path, replaces: bool) -> anyhow::Result<()> {
        let mut input: Box<dyn BufRead> = if file == "-" {
            Box::new(io::stdin().lock())
        } else {
            Box::new(BufReader::new(
                File::open(file).with_context(|| format!("cannot open {}", file.display()))?,
            ))
        };
        let mut lines_read = 0;
        let mut imported = 0;
        loop {
            let lines = read_lines(&mut input, &mut lines_read)?;
            if lines.is_empty() {
                print(&format!("imported {}\n", counted(imported, "actor")));
                return Ok(());
            }
            let results = self
                .runtime
                .block_on(join_all(lines.iter().map(|line| self.state.import(&line.text, replaces))));
            imported += results.iter().filter(|result| result.is_ok()).count();
            for (line, result) in lines.iter().zip(results) {
                let place = || {
                    format!(
                        "the import has stopped at line {}, after {}",
                        line.number,
                        counted(imported, "actor")
                    )
                };
                result.map_err(with_status).with_context(place)?;
            }
        }
    }

    fn require_stored(&self, type_name: &str, keys: &[String]) -> anyhow::Result<()> {
        for portion in keys.chunks(CONCURRENT_CHANGES) {
            let results =
                self.runtime.block_on(join_all(portion.iter().map(|key| self.state.exists(type_name, key))));
            for (key, exists) in portion.iter().zip(results) {
                if !exists.map_err(with_status)? {
                    return Err(not_found(format!(
                        "{type_name} '{key}' is not stored, so nothing was deleted"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Without `keys`, this deletes all actors of the type.
    fn delete(&self, type_name: &str, keys: Option<Vec<String>>, is_confirmed: bool) -> anyhow::Result<()> {
        let keys = match keys {
            Some(keys) => {
                self.require_stored(type_name, &keys)?;
                keys
            }
            None => {
                self.wait(self.state.actors(Some(type_name)))?.into_iter().map(|actor| actor.key).collect()
            }
        };
        let actors = counted(keys.len(), "actor");
        if !is_confirmed && !keys.is_empty() {
            print(&format!("This deletes {actors} of the type {type_name} for good, with all reminders.\n"));
            confirm()?;
        }
        for portion in keys.chunks(CONCURRENT_CHANGES) {
            let results =
                self.runtime.block_on(join_all(portion.iter().map(|key| self.state.delete(type_name, key))));
            for (key, result) in portion.iter().zip(results) {
                result.map_err(with_status).with_context(|| format!("cannot delete {type_name} '{key}'"))?;
            }
        }
        print(&format!("deleted {actors}\n"));
        Ok(())
    }

    fn discard(&self, ids: &[String]) -> anyhow::Result<()> {
        for id in ids {
            let missing = || {
                not_found(format!(
                    "no failing message has the ID '{id}'; 'meseta job state messages' lists them"
                ))
            };
            let message = self.wait(self.state.discard(id))?.ok_or_else(missing)?;
            let text = format!("discarded '{}' for {} '{}'", message.message, message.type_name, message.key);
            print(&format!("{}\n", single_line(&text)));
        }
        Ok(())
    }
}

/// A line of an export that is not blank.
#[derive(Debug)]
struct ImportLine {
    number: u64,
    text: String,
}

/// Reads the next lines that are imported at once.
fn read_lines(input: &mut impl BufRead, lines_read: &mut u64) -> anyhow::Result<Vec<ImportLine>> {
    let mut lines = Vec::new();
    while lines.len() < CONCURRENT_CHANGES {
        let number = *lines_read + 1;
        let mut text = String::new();
        let length = input
            .by_ref()
            .take(MAX_LINE_BYTES)
            .read_line(&mut text)
            .with_context(|| format!("cannot read line {number}"))?;
        if length == 0 {
            break;
        }
        ensure!((length as u64) < MAX_LINE_BYTES, "line {number} is longer than {}", size(MAX_LINE_BYTES));
        *lines_read = number;
        let text = text.trim_start_matches('\u{feff}').trim();
        if !text.is_empty() {
            lines.push(ImportLine { number, text: text.to_owned() });
        }
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::status_of;

    #[test]
    fn import_accepts_the_files_of_editors_and_counts_their_lines() {
        let lines = read_lines(&mut "\u{feff}{}\r\n\r\n[]".as_bytes(), &mut 0).unwrap();
        let lines = Vec::from_iter(lines.iter().map(|line| (line.number, line.text.as_str())));
        assert_eq!(lines, [(1, "{}"), (3, "[]")]);
        let endless = read_lines(&mut BufReader::new(io::repeat(b'x')), &mut 0).unwrap_err();
        assert!(endless.to_string().contains("line 1 is longer"), "{endless}");
    }

    #[test]
    fn service_that_is_away_is_unreachable_unless_an_export_has_started() {
        let away = || Error::Service(ServiceError::Unavailable("no task is running".to_owned()));
        assert_eq!(status_of(&with_status(away()).context("cannot delete")), UNREACHABLE);
        assert_eq!(status_of(&export_failure(away(), false)), UNREACHABLE);
        assert_eq!(status_of(&export_failure(away(), true)), INCOMPLETE);
    }
}
