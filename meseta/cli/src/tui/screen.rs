//! The terminal in full-screen mode, and work in the background that must not delay keys.

use std::io::{self, IsTerminal as _, Stdout};
use std::os::fd::AsFd;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use termion::event::Key;
use termion::raw::{IntoRawMode, RawTerminal};
use termion::screen::{ToAlternateScreen, ToMainScreen};
use termion::{cursor, style};

use crate::commands::CommandError;
use crate::output::{frame, single_line, terminal_size, write};
use crate::runtime::{self, TerminationSignals};

/// Longest wait for a key, in milliseconds. New data and a new size of the terminal appear after it.
const KEY_TIMEOUT_MILLIS: u8 = 100;

/// Results of a function that runs on a thread of its own. The thread ends after this is dropped.
pub struct Poller<T>(Receiver<Result<T, String>>);

impl<T: Send + 'static> Poller<T> {
    /// Calls a function again and again, with a pause after each result was taken.
    pub fn repeat(
        pause: Duration,
        mut fetch: impl FnMut() -> Result<T, CommandError> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, results) = sync_channel(0);
        std::thread::Builder::new().spawn(move || {
            while sender.send(fetch().map_err(|error| error.to_string())).is_ok() {
                std::thread::park_timeout(pause);
            }
        })?;
        Ok(Self(results))
    }

    pub fn once(work: impl FnOnce() -> Result<T, CommandError> + Send + 'static) -> io::Result<Self> {
        let (sender, results) = sync_channel(1);
        std::thread::Builder::new().spawn(move || sender.send(work().map_err(|error| error.to_string())))?;
        Ok(Self(results))
    }

    /// Returns the next result, if it is ready.
    pub fn take(&self) -> Option<Result<T, String>> {
        self.0.try_recv().ok()
    }
}

/// The terminal, which is restored on drop.
pub struct Screen {
    terminal: RawTerminal<Stdout>,
    /// The last frame, which is not sent again.
    shown: String,
    signal: Poller<i32>,
}

impl Screen {
    pub fn open() -> io::Result<Self> {
        if !io::stdin().is_terminal() {
            return Err(io::Error::other("standard input must be a terminal"));
        }
        let signal =
            Poller::once(|| runtime::block_on(async { Ok(TerminationSignals::listen()?.next().await) }))?;
        let mut screen = Self { terminal: io::stdout().into_raw_mode()?, shown: String::new(), signal };
        screen.enter()?;
        Ok(screen)
    }

    fn enter(&mut self) -> io::Result<()> {
        self.shown.clear();
        write(&format!("{ToAlternateScreen}{}", cursor::Hide))?;
        self.terminal.activate_raw_mode()
    }

    fn leave(&self) -> io::Result<()> {
        write(&format!("{ToMainScreen}{}", cursor::Show))?;
        self.terminal.suspend_raw_mode()
    }

    /// Restores the terminal while a function runs.
    pub fn suspend<T>(&mut self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.leave()?;
        let result = work();
        self.enter().and(result)
    }

    /// Shows as many lines as fit above a status line.
    pub fn draw(&mut self, mut lines: Vec<String>, status: &str) -> io::Result<()> {
        lines.resize(terminal_size().1 - 1, String::new());
        lines.push(highlight(&single_line(status)));
        let frame = frame(lines.iter().map(String::as_str));
        if frame != self.shown {
            write(&frame)?;
            self.shown = frame;
        }
        Ok(())
    }

    /// Waits a moment for keys. A signal and a closed terminal count as Ctrl-C. No thread reads ahead, because it would take the
    /// input of a shell that is opened later.
    pub fn keys(&self) -> io::Result<Vec<Key>> {
        let (input, mut buffer) = (io::stdin(), [0; 1024]);
        let length = match poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], KEY_TIMEOUT_MILLIS) {
            _ if self.signal.take().is_some() => 0,
            Ok(0) | Err(Errno::EINTR) => return Ok(Vec::new()),
            ready => ready.and_then(|_| nix::unistd::read(&input, &mut buffer))?,
        };
        Ok(if length == 0 {
            vec![Key::Ctrl('c')]
        } else {
            parse_keys(&String::from_utf8_lossy(&buffer[..length]))
        })
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        if let Err(error) = self.leave() {
            tracing::debug!(%error, "cannot restore the terminal");
        }
    }
}

/// Decodes the keys that the views use. The parser of termion panics at a sequence that a slow link has cut in two.
fn parse_keys(mut input: &str) -> Vec<Key> {
    let mut keys = Vec::new();
    while let Some(letter) = input.chars().next() {
        input = &input[letter.len_utf8()..];
        let Some(sequence) = input.strip_prefix(['[', 'O']).filter(|_| letter == '\x1b') else {
            keys.push(match letter {
                '\x1b' => Key::Esc,
                '\x03' => Key::Ctrl('c'),
                '\x08' | '\x7f' => Key::Backspace,
                '\r' => Key::Char('\n'),
                letter => Key::Char(letter),
            });
            continue;
        };
        let (name, rest) = sequence.split_at(
            sequence.find(|last| ('@'..='~').contains(&last)).map_or(sequence.len(), |end| end + 1),
        );
        input = rest;
        keys.push(match name {
            "A" => Key::Up,
            "B" => Key::Down,
            "C" => Key::Right,
            "D" => Key::Left,
            "5~" => Key::PageUp,
            "6~" => Key::PageDown,
            "H" | "1~" => Key::Home,
            "F" | "4~" => Key::End,
            _ => Key::Null,
        });
    }
    keys
}

/// Returns a line in inverse video, as wide as the terminal.
pub(super) fn highlight(line: &str) -> String {
    format!("{}{line}{}", style::Invert, " ".repeat(terminal_size().0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_and_incomplete_sequences_are_no_commands() {
        let expected = [Key::Up, Key::Esc, Key::Char('ä'), Key::Null, Key::PageDown, Key::Null];
        assert_eq!(parse_keys("\x1b[A\x1bä\x1b[1;5x\x1b[6~\x1b[1"), expected);
    }
}
