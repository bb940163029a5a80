//! The parts that the full-screen views `meseta cluster tui` and `meseta cluster top` share.

mod poller;
mod screen;
mod widgets;

pub use self::poller::Poller;
pub use self::screen::{Key, Screen};
pub use self::widgets::{render_status, table};
