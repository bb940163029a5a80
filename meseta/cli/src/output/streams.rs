//! Standard output and standard error, and the abilities of the terminal behind them.

use std::io::{self, IsTerminal as _, Write as _};

use ratatui::layout::Size;

use super::escape::printable;

/// Size that is assumed if the terminal reports none.
const DEFAULT_SIZE: Size = Size::new(80, 24);

/// Prints the output of a command. A closed pipe (`meseta help | head`) is not an error.
pub fn print(text: &str) {
    if let Err(error) = write(text) {
        print_error("", &format!("cannot write the output: {error}"));
    }
}

/// Writes to standard output. Returns whether it still has a reader.
///
/// # Errors
/// The text cannot be written for another reason, such as a full disk.
pub fn write(text: &str) -> io::Result<bool> {
    let mut output = io::stdout().lock();
    match output.write_all(text.as_bytes()).and_then(|()| output.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true),
    }
}

/// Prints an error of a command on standard error, in one line. `command` may be empty.
pub fn print_error(command: &str, error: &str) {
    print_progress(command, &error.replace('\n', " "));
}

/// Prints a remark on standard error.
pub fn print_note(text: &str) {
    print_progress("", text);
}

/// Prints the progress of a command on standard error. `command` may be empty.
pub fn print_progress(command: &str, progress: &str) {
    let space = if command.is_empty() { "" } else { " " };
    let line = format!("meseta{space}{command}: {}\n", printable(progress));
    // If standard error is closed, the command continues, and its exit status still reports the result.
    let _ = io::stderr().lock().write_all(for_stderr(&line).as_bytes());
}

/// Adapts lines to a terminal that a remote program controls, where a line feed does not return to the first column.
pub fn for_stderr(lines: &str) -> String {
    if io::stderr().is_terminal() && ratatui::crossterm::terminal::is_raw_mode_enabled().unwrap_or(false) {
        return format!("\n{lines}").replace('\n', "\r\n");
    }
    lines.to_owned()
}

/// Returns whether standard output is a terminal that understands escape sequences.
pub fn is_terminal() -> bool {
    io::stdout().is_terminal() && !is_dumb()
}

pub(super) fn is_dumb() -> bool {
    std::env::var_os("TERM").is_some_and(|name| name == "dumb")
}

/// Returns whether standard output may have colors.
pub fn has_colors() -> bool {
    is_terminal() && allows_colors()
}

pub(super) fn allows_colors() -> bool {
    !is_dumb() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Returns the numbers of columns and lines of the terminal.
pub fn terminal_size() -> Size {
    let size = ratatui::crossterm::terminal::size().map(Size::from);
    size.ok().filter(|size| size.width > 0 && size.height > 0).unwrap_or(DEFAULT_SIZE)
}
