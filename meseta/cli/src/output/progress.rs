//! Progress of a long operation, on standard error.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use libactor::{Clock, Time};

use super::escape::single_line;
use super::streams::{is_dumb, print_progress};

/// Time before a terminal shows the progress. A faster operation would only flicker.
const DELAY: Duration = Duration::from_millis(100);

/// A line of a terminal that is updated in place, and erased on drop.
#[derive(Debug)]
pub struct Progress {
    /// Command that prints each new text if there is no terminal. Absent: nothing is printed then.
    command: Option<&'static str>,
    clock: Clock,
    started: Time,
    /// Absent while the terminal shows nothing.
    bar: Option<ProgressBar>,
    /// The last text that was printed without a terminal.
    logged: String,
}

impl Progress {
    /// Creates a progress that only a terminal shows.
    pub fn transient() -> Self {
        Self::new(None)
    }

    /// Creates a progress whose changes are also printed without a terminal.
    pub fn logged(command: &'static str) -> Self {
        Self::new(Some(command))
    }

    fn new(command: Option<&'static str>) -> Self {
        let clock = Clock::real();
        Self { command, started: clock.now(), clock, bar: None, logged: String::new() }
    }

    /// Shows a text with the elapsed time, and with a bar unless `total` is zero.
    pub fn update(&mut self, text: &str, done: u64, total: u64) {
        if !io::stderr().is_terminal() || is_dumb() {
            if let Some(command) = self.command.filter(|_| text != self.logged) {
                print_progress(command, text);
                text.clone_into(&mut self.logged);
            }
            return;
        }
        let elapsed = self.clock.now().since(self.started);
        if elapsed < DELAY {
            return;
        }
        let bar = self.bar.get_or_insert_with(|| {
            ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_elapsed(elapsed)
        });
        let template = if total == 0 { "{elapsed} {wide_msg}" } else { "[{bar:20}] {elapsed} {wide_msg}" };
        let style = ProgressStyle::with_template(template).expect("the template must be valid");
        bar.set_style(style.progress_chars("# "));
        bar.update(|state| {
            state.set_len(total);
            state.set_pos(done.min(total));
        });
        bar.set_message(single_line(text));
    }

    /// Erases the line, so that other output can take its place.
    pub fn erase(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.erase();
    }
}
