//! Progress of a long operation, on standard error.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use libactor::{Clock, Time};
use termion::clear;

use super::{cut, is_dumb, single_line, terminal_size, units};
use crate::commands::print_progress;

/// Minimum time between two drawings, and before the first one.
const DRAW_INTERVAL: Duration = Duration::from_millis(100);
/// Width of the bar, in columns.
const BAR_WIDTH: u64 = 20;

/// A line of a terminal that is updated in place, and erased on drop.
#[derive(Debug)]
pub struct Progress {
    /// Command that prints each new text if there is no terminal. Absent: nothing is printed then.
    command: Option<&'static str>,
    clock: Clock,
    started: Time,
    drawn: Option<Time>,
    text: String,
}

impl Progress {
    /// Creates a progress that only a terminal shows.
    pub fn transient() -> Self {
        let clock = Clock::real();
        Self { command: None, started: clock.now(), clock, drawn: None, text: String::new() }
    }

    /// Creates a progress whose changes are also printed without a terminal.
    pub fn logged(command: &'static str) -> Self {
        let mut progress = Self::transient();
        progress.command = Some(command);
        progress
    }

    /// Shows a text with the elapsed time, and with a bar unless `total` is zero.
    pub fn update(&mut self, text: &str, done: u64, total: u64) {
        let now = self.clock.now();
        if !io::stderr().is_terminal() || is_dumb() {
            if let Some(command) = self.command.filter(|_| text != self.text) {
                print_progress(command, text);
                text.clone_into(&mut self.text);
            }
        } else if now.since(self.drawn.unwrap_or(self.started)) >= DRAW_INTERVAL {
            let filled = done.min(total).saturating_mul(BAR_WIDTH).checked_div(total);
            let bar =
                filled.map(|filled| format!("[{:1$}] ", "#".repeat(filled as usize), BAR_WIDTH as usize));
            let elapsed = units::duration(now.since(self.started).as_secs_f64());
            let line = format!("{}{elapsed} {}", bar.unwrap_or_default(), single_line(text));
            draw(cut(&line, terminal_size().0.saturating_sub(1)));
            self.drawn = Some(now);
        }
    }

    /// Erases the line, so that other output can take its place.
    pub fn erase(&mut self) {
        if self.drawn.take().is_some() {
            draw("");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.erase();
    }
}

fn draw(line: &str) {
    // The operation continues if the terminal is closed.
    let _ = io::stderr().write_all(format!("\r{line}{}\r", clear::UntilNewline).as_bytes());
}
