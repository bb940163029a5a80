//! The parts that the full-screen views `meseta tui` and `meseta top` share.

mod poller;
mod screen;
mod widgets;

pub use self::poller::Poller;
pub use self::screen::{Key, Screen};
pub use self::widgets::{render_status, table};
