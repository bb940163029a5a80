//! The terminal in full-screen mode, and its keys.

use std::io::{self, IsTerminal as _, Stdout};
use std::os::fd::AsFd as _;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::event::{self, KeyCode, KeyEvent, KeyModifiers};
use ratatui::crossterm::terminal::{self, EnterAlternateScreen, LeaveAlternateScreen};
use ratatui::crossterm::{cursor, execute};
use ratatui::{Frame, Terminal};
use tokio::signal::unix::{SignalKind, signal};

use super::poller::Poller;

/// Longest wait for a key, in milliseconds. New data and a new size of the terminal appear after it.
const KEY_TIMEOUT_MILLIS: u8 = 100;

/// An input of the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// A key without Ctrl and Alt.
    Pressed(KeyCode),
    /// Ctrl-C, a signal, or the end of the terminal.
    Interrupt,
}

/// The terminal, which is restored on drop.
pub struct Screen {
    terminal: Terminal<CrosstermBackend<Stdout>>,
    termination: Poller<()>,
}

impl Screen {
    /// Switches the terminal to full-screen mode.
    ///
    /// # Errors
    /// Standard input is no terminal, or the terminal cannot be configured.
    pub fn open() -> io::Result<Self> {
        if !io::stdin().is_terminal() {
            return Err(io::Error::other("standard input must be a terminal"));
        }
        let termination = Poller::once(|| crate::block_on(wait_for_termination()))?;
        let screen = Self { terminal: Terminal::new(CrosstermBackend::new(io::stdout()))?, termination };
        enter()?;
        Ok(screen)
    }

    /// Restores the terminal while a function runs.
    pub fn suspend<T>(&mut self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        leave()?;
        let result = work();
        enter()?;
        // The screen is empty now, so the next frame must not be drawn as a difference to the last one.
        self.terminal.swap_buffers();
        result
    }

    /// Replaces the content of the screen.
    pub fn draw(&mut self, render: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        self.terminal.draw(render).map(drop)
    }

    /// Waits a moment for a key. No thread reads ahead, because it would take the input of a shell that is
    /// opened later.
    pub fn key(&self) -> anyhow::Result<Option<Key>> {
        if self.termination.take().transpose()?.is_some() {
            return Ok(Some(Key::Interrupt));
        }
        // crossterm reads a closed terminal in an endless loop, so it must not be the one that waits.
        if is_closed_within(0)? {
            return Ok(Some(Key::Interrupt));
        }
        if event::poll(Duration::ZERO)? {
            return Ok(event::read()?.as_key_press_event().and_then(meaning));
        }
        Ok(is_closed_within(KEY_TIMEOUT_MILLIS)?.then_some(Key::Interrupt))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // A terminal that is closed needs no restoring, and cannot show an error.
        let _ = leave();
    }
}

fn enter() -> io::Result<()> {
    terminal::enable_raw_mode()?;
    execute!(io::stdout(), EnterAlternateScreen, terminal::Clear(terminal::ClearType::All), cursor::Hide)
}

fn leave() -> io::Result<()> {
    let left = execute!(io::stdout(), LeaveAlternateScreen, cursor::Show);
    terminal::disable_raw_mode().and(left)
}

/// Waits until the terminal has input, or for at most this time. Returns whether it is closed.
fn is_closed_within(millis: u8) -> io::Result<bool> {
    let input = io::stdin();
    let mut watched = [PollFd::new(input.as_fd(), PollFlags::POLLIN)];
    match poll(&mut watched, millis) {
        Ok(_) => Ok(watched[0].revents().is_some_and(|events| events.contains(PollFlags::POLLHUP))),
        Err(Errno::EINTR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

async fn wait_for_termination() -> anyhow::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}

/// Returns the meaning of a key. Unknown combinations have none, so that Ctrl-X does not kill a task.
fn meaning(key: KeyEvent) -> Option<Key> {
    if key.modifiers == KeyModifiers::CONTROL {
        return match key.code {
            KeyCode::Char('c') => Some(Key::Interrupt),
            KeyCode::Char('h') => Some(Key::Pressed(KeyCode::Backspace)),
            KeyCode::Char('j') => Some(Key::Pressed(KeyCode::Enter)),
            _ => None,
        };
    }
    key.modifiers.difference(KeyModifiers::SHIFT).is_empty().then_some(Key::Pressed(key.code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_combinations_are_no_commands() {
        let press = |letter, modifiers| meaning(KeyEvent::new(KeyCode::Char(letter), modifiers));
        assert_eq!(press('G', KeyModifiers::SHIFT), Some(Key::Pressed(KeyCode::Char('G'))));
        assert_eq!(press('c', KeyModifiers::CONTROL), Some(Key::Interrupt));
        assert_eq!(press('x', KeyModifiers::CONTROL), None);
        assert_eq!(press('x', KeyModifiers::ALT), None);
    }
}
