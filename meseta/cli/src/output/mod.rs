//! Output of commands: lists in all formats, and progress.

mod listing;
mod progress;
pub mod units;
mod yaml;

use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use libactor::Clock;
use serde_json::Value;

pub use self::listing::{ListedObject, Listing};
pub use self::progress::Progress;
use crate::commands::{CommandError, print_error, printable};
use crate::exit;
use crate::flags::{Flag, FlagGroup, FlagKind, Flags};

/// Pause between two updates of a list.
pub const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// Flags of all commands that print a list.
pub const LIST_FLAGS: FlagGroup = FlagGroup {
    title: "Output",
    flags: &[
        Flag::new(
            "output",
            FlagKind::OneOf(&["table", "wide", "json", "yaml", "name"]),
            "Format; 'wide' has further columns, 'name' only the first one",
        )
        .short('o')
        .default_value("table"),
        Flag::new(
            "filter",
            FlagKind::Text("COLUMN=VALUE,..."),
            "Show only matching rows; also COLUMN!=VALUE, * in values, or a text that any column contains",
        )
        .repeatable(),
        Flag::new("sort_by", FlagKind::Text("COLUMN"), "Sort by a column; -COLUMN reverses the order"),
        Flag::new("headers", FlagKind::Switch, "Print the names of the columns").default_value("true"),
        Flag::new("watch", FlagKind::Switch, "Update the output until it is interrupted").short('w'),
    ],
};

/// Returns whether standard output is a terminal that understands escape sequences.
pub fn is_terminal() -> bool {
    io::stdout().is_terminal() && !is_dumb()
}

fn is_dumb() -> bool {
    std::env::var_os("TERM").is_some_and(|name| name == "dumb")
}

/// Returns whether standard output may have colors.
pub fn has_colors() -> bool {
    is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Returns the format that `--output` or `--json` selects.
pub fn format(flags: &Flags) -> &str {
    if flags.switch("json") { "json" } else { flags.text("output").unwrap_or("table") }
}

/// Formats a value for scripts, if the flags select JSON or YAML.
pub fn structured(flags: &Flags, value: &Value) -> Option<String> {
    match format(flags) {
        "json" => Some(format!("{value:#}\n")),
        "yaml" => Some(yaml::document(value)),
        _ => None,
    }
}

/// Rejects the flags of a group that only another action of the command uses.
pub fn reject_flags(flags: &Flags, group: FlagGroup, action: &str) -> Result<(), CommandError> {
    match group.flags.iter().find(|flag| flags.origin(flag.name) == Some("command line")) {
        Some(flag) => Err(flags.invalid(flag.name, format!("only '{action}' has this flag")).into()),
        None => Ok(()),
    }
}

/// Filters and sorts a list as the flags request.
pub fn arrange(flags: &Flags, listing: &mut Listing) -> Result<(), CommandError> {
    for condition in flags.list("filter") {
        listing.filter(condition).map_err(|problem| flags.invalid("filter", problem))?;
    }
    if let Some(column) = flags.text("sort_by") {
        listing.sort_by(column).map_err(|problem| flags.invalid("sort_by", problem))?;
    }
    Ok(())
}

/// Formats a list as the flags request.
pub fn render(flags: &Flags, listing: &Listing) -> String {
    let lines = match format(flags) {
        "json" | "yaml" => return structured(flags, &listing.json()).unwrap_or_default(),
        "name" => listing.rows.iter().map(|row| row.cells[0].clone()).collect(),
        _ if listing.is_single => listing.details(),
        format if flags.switch("headers") => {
            [listing.lines(format == "wide", has_colors()), listing.notes.clone()].concat()
        }
        format => listing.lines(format == "wide", has_colors()).split_off(1),
    };
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Prints a list as [`LIST_FLAGS`] request. With `--watch`, a terminal is redrawn, and a pipe gets each change.
///
/// # Errors
/// The first list cannot be fetched, or a later one for another reason than an unreachable cluster.
pub async fn show(
    flags: &Flags,
    mut fetch: impl AsyncFnMut() -> Result<Listing, CommandError>,
) -> Result<ExitCode, CommandError> {
    let watches = flags.switch("watch");
    let redraws = watches && is_terminal() && matches!(format(flags), "table" | "wide");
    let mut previous = None;
    loop {
        match fetch().await {
            Ok(mut listing) => {
                arrange(flags, &mut listing)?;
                let (mut text, content) = (render(flags, &listing), watches.then(|| listing.json()));
                if redraws {
                    text = frame(text.lines().take(terminal_size().1.saturating_sub(1))) + "\n";
                } else if previous.is_some() && previous == content {
                    text.clear();
                } else if previous.is_some() && format(flags) == "yaml" {
                    text.insert_str(0, "---\n");
                }
                if !write(&text)? || !watches {
                    return Ok(ExitCode::SUCCESS);
                }
                previous = content;
            }
            Err(error) if previous.is_some() && exit::status_of(&error) == exit::UNREACHABLE => {
                print_error("", &error.to_string())
            }
            Err(error) => return Err(error),
        }
        Clock::real().sleep(REFRESH_INTERVAL).await;
    }
}

/// Writes to standard output. Returns whether it still has a reader.
pub fn write(text: &str) -> io::Result<bool> {
    let mut output = io::stdout().lock();
    match output.write_all(text.as_bytes()).and_then(|()| output.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true),
    }
}

/// Returns the numbers of columns and lines of the terminal.
pub fn terminal_size() -> (usize, usize) {
    let size = termion::terminal_size().ok().filter(|(columns, lines)| *columns > 0 && *lines > 0);
    size.map_or((80, 24), |(columns, lines)| (columns.into(), lines.into()))
}

/// Returns the text that replaces the content of a terminal by these lines. Long ones are cut.
pub fn frame<'a>(lines: impl Iterator<Item = &'a str>) -> String {
    use termion::{clear, cursor, style};
    let width = terminal_size().0.saturating_sub(1);
    let lines: Vec<String> =
        lines.map(|line| format!("{}{}{}", cut(line, width), style::Reset, clear::UntilNewline)).collect();
    format!("{}{}{}", cursor::Goto(1, 1), lines.join("\r\n"), clear::AfterCursor)
}

/// Returns the start of a line that fits into a number of columns. Sequences for colors need no room.
fn cut(line: &str, columns: usize) -> &str {
    let (mut width, mut is_in_sequence) = (0, false);
    for (index, letter) in line.char_indices() {
        if is_in_sequence || letter == '\x1b' {
            is_in_sequence = letter != 'm';
        } else {
            width += unicode_width::UnicodeWidthChar::width(letter).unwrap_or_default();
        }
        if width > columns {
            return &line[..index];
        }
    }
    line
}

/// Returns a text of others as one line that cannot control the terminal.
pub fn single_line(text: &str) -> String {
    match text.contains(char::is_control) {
        true => printable(text).replace('\n', "\\n"),
        false => text.to_owned(),
    }
}
