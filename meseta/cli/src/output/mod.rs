//! Output of commands: lists in all formats, messages, and progress.

mod escape;
mod format;
mod listing;
mod log_filter;
mod progress;
pub(crate) mod snippets;
pub(crate) mod streams;
pub mod units;
mod wrap;
mod yaml;

pub use self::escape::{printable, printable_json, single_line};
pub use self::format::{Format, JsonArgs, ListArgs, REFRESH_INTERVAL, pause, print_json};
pub use self::listing::{ListedObject, Listing, Tone, UnknownColumn};
pub(crate) use self::log_filter::LogFilter;
pub use self::progress::Progress;
pub use self::streams::{
    has_colors, is_terminal, print, print_error, print_note, print_progress, terminal_size, write,
};
pub(crate) use self::wrap::wrap;
