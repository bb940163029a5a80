//! Translates Compose files into Meseta's applications.
//!
//! | module | purpose |
//! |---|---|
//! | `sources` | finds the files, the variables and the name of a project |
//! | `document` | reads the files into one tree |
//! | `key` | converts values, and refuses the keys that nobody has read |
//! | `project` | selects the services, and collects what they share |
//! | `service` | translates one service into a job |
//! | `writers` | marks the volumes that several containers write to |
//! | `build` | describes an image to build |
//! | `remarks` | collects problems and warnings |
//!
//! The crate reads local files, and never contacts a cluster. `docs/services/compose.md` lists the rules for users.
//!
//! # No key can be ignored by mistake
//! `document/` combines all files into one tree. Each value retains its file and line, which give messages their
//! place and relative paths their directory. The modules in `service/` read the tree through `ComposeKey`, which
//! records each lookup. At the end, every key that nobody has looked up is refused. A malformed value is logged and
//! then treated as absent, so one run reports all problems.
//!
//! To support a key, look it up on every path through the code, and set a field of the job. If job files lack that
//! field, add it there first.
//!
//! The names of the volumes for `./data`, for anonymous volumes and for host paths identify the data of users. Never
//! change how they are derived.
//!
//! # Libraries
//! `granit-parser` parses the YAML, because it tolerates the loose indentation of brackets and quotes that Docker
//! accepts, unlike `yaml-rust2`. These libraries do not fit:
//!
//! - The services of `docker-compose-types` 0.24 lack keys such as `configs`, `gpus`, `cpus` and `platform`, and its
//!   untagged enums cannot name a wrong key.
//! - `compose_spec` 0.3 has a license that `deny.toml` does not allow, and depends on the archived `serde_yaml`.
//! - serde stops at the first problem, and variables and overrides apply before values have types.
//! - `dotenvy` has another grammar than Compose's files of variables, which have unquoted spaces and
//!   `${NAME:-default}`.

mod build;
mod document;
mod key;
mod limits;
mod project;
mod remarks;
mod service;
mod sources;
#[cfg(test)]
mod tests;
mod writers;

pub use build::{BuildRecipe, BuildSecret, ImageBuild};
pub use project::ComposeApplication;
pub use remarks::{ComposeError, ComposeRemark, LocalReads, RefusalHints, is_private_file};
pub use service::is_directory_volume;
pub use sources::{ComposeSources, default_files};
