//! Reads the flags of `master`, `agent` and `local` from all sources that Mesos has.
//!
//! A daemon defines its flags as a struct that derives [`clap::Args`], and reads them only from that struct.
//! [`FlagValues::load`] collects a value for each flag, and remembers its origin. The first source that sets
//! a flag wins: the command line, the environment (`MESOS_<NAME>`), a TOML file, a directory with one file
//! per flag (such as `/etc/mesos-master/`), and last the default. A value `file:///path` is read from that
//! file. [`FlagValues::parse`] then turns the values into arguments, from which clap fills the struct.
//!
//! Flags of Mesos that Meseta does not need are accepted, and those that it does not support are rejected
//! with advice ([`MesosFlag`]). Nothing is ignored silently: [`FlagValues::warnings`] lists what has no
//! effect.
//!
//! | module | contents |
//! |---|---|
//! | [`parsers`] | types and parsers for the fields of the structs |
//! | `mesos` | flags of Mesos that have no function |
//! | `declaration` | the flags of a daemon, as derived from its struct |
//! | `values` | values with their origins, and their conversion to a struct |
//! | `command_line`, `sources`, `config_file`, `packaged` | the readers of the sources |
//! | `load` | the order in which the sources are read |
//!
//! clap does not read these sources itself: it knows neither variables in any case, directories of flags nor
//! `--no-NAME`, and its errors cannot name the file that a value came from.

mod command_line;
mod config_file;
mod declaration;
mod error;
mod ip_discovery;
mod load;
mod mesos;
mod origin;
mod packaged;
pub mod parsers;
mod sources;
#[cfg(test)]
mod tests;
mod values;

pub use declaration::{DaemonFlags, command};
pub use error::{FlagError, InvalidFlag, invalid};
pub use load::SourceFlags;
#[cfg(test)]
pub use load::from_arguments;
pub use mesos::{MesosFlag, NO_MODULES};
pub use packaged::shell_words;
pub use sources::FlagSources;
pub use values::FlagValues;
