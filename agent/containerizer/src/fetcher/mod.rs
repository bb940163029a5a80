//! Fetches the URIs of a command into the sandbox before the container starts.
//!
//! | module | contents |
//! |---|---|
//! | `actor`, `message` | the fetcher's actor, which starts a task for each request, and its messages |
//! | `cache`, `index` | files that several containers use; concurrent downloads of the same URI are combined |
//! | `fetch` | the task that fetches the URIs of one container |
//! | `confinement` | the cgroups and the network that the fetcher process shares with a team's container |
//! | `uri` | parses a URI: its source, file name, archive format and checksum |
//! | `s3`, `external`, `variables` | objects in S3, URIs that other programs download, and the task's credentials for both |
//! | `upload`, `chunks` | projects and files that users have uploaded to the masters, and the cache of their chunks |
//! | `trees` | unpacks a project once for many sandboxes |
//! | `job` | a job for the fetcher process, and that process as the agent sees it |
//! | [`process`] | the fetcher process, `meseta fetch` |
//!
//! Each URI is fetched by a short-lived process that runs as the task's user, so that it can read what that
//! user can read, and creates files that belong to that user. Archives are untrusted: their parsers run in
//! that process too, with limits for memory and file sizes. The agent only waits for the process, and kills
//! it if the launch is cancelled.

pub(crate) mod actor;
mod cache;
mod chunks;
mod confinement;
mod external;
mod fetch;
mod index;
pub(crate) mod job;
pub(crate) mod message;
pub mod process;
mod s3;
pub(crate) mod settings;
mod trees;
mod upload;
mod uri;
mod variables;

pub use actor::{Fetcher, FetcherActor};
pub use confinement::FetchConfinement;
pub use message::{FetchError, FetchRequest};
pub use settings::FetcherSettings;
pub use upload::UploadSource;
pub(crate) use upload::{UploadReader, UploadStream};
pub use variables::TaskVariables;
