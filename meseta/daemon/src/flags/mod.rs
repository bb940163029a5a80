//! Command-line flags, compatible with those of Mesos.
//!
//! A command declares its flags in groups ([`FlagGroup`]). [`Flags::load`] reads their values from several sources. The
//! first source that sets a flag wins: the command line, the environment (`MESOS_<NAME>`), a TOML file, a directory with one
//! file per flag (such as `/etc/mesos-master/`), and last the default. A value `file:///path` is read from that file.
//!
//! Flags of Mesos that Meseta does not need are accepted, and those that it does not support are rejected with advice
//! ([`FlagKind::Mesos`]). Nothing is ignored silently: [`Flags::warnings`] lists what has no effect.
//!
//! All values are checked before the command starts anything. An unknown flag or an invalid value is a [`FlagError`]: a
//! single line that says what is wrong and how to fix it.

mod config_file;
mod error;
mod flag;
mod load;
mod packaged;
mod sources;
#[cfg(test)]
mod tests;
mod usage;

pub use error::{FlagError, NO_MODULES, most_similar};
pub use flag::{Flag, FlagGroup, FlagKind, parse_weights};
pub use load::{Flags, Positional};
pub use packaged::shell_words;
pub use sources::FlagSources;
#[cfg(test)]
pub use usage::WIDTH;
pub use usage::{format_entry, help_and_default, name_and_value, usage, wrap};
