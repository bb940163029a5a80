//! The full-screen views: `meseta tui`, and the parts that `meseta top` shares with it.

mod browser;
mod pane;
mod poller;
mod screen;
mod source;
mod widgets;

pub use self::browser::browse;
pub use self::poller::Poller;
pub use self::screen::{Key, Screen};
pub use self::source::ClusterLists;
pub use self::widgets::{render_status, table};
