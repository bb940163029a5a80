//! The client of a Meseta cluster. All commands use it, and it imports neither the master nor the agent.
//!
//! A [`Client`] finds the leading master, logs in, and repeats a request while the masters fail over. Its
//! methods block. It can be cloned and used by several threads, and its clones share what they have learned.
//!
//! | module | content |
//! |---|---|
//! | [`contexts`] | which cluster a command means, and the clusters that a user has stored |
//! | `leader`, `status` | the search for the leading master, and requests of any kind |
//! | `calls`, `jobs`, `several_jobs`, `actor_store`, `mesos` | one method for each call of Meseta's and of Mesos's API |
//! | [`membership`] | adding, replacing and removing masters |
//! | `agents`, `containers`, [`session`] | calls to agents: images, and sessions in containers |
//! | `sandbox`, `file_stream`, `mesos_output` | files and output of tasks |
//! | `uploads`, `chunks` | local files for jobs |
//! | `probe` | the readiness and the time of a daemon, without a login |
//! | `provider_login` | the requests of `meseta auth login` |
//! | `batches` | lists that need several requests |
//! | `patience` | time for servers that are slow |
//! | `listeners` | the servers of this host that a client trusts without TLS |
//! | `http`, `recent`, `login`, `tickets` | connections, with a token, a certificate, or a ticket for an agent |
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use api::tasks::TaskQuery;
//! use client::{Client, Cluster, Selection};
//!
//! let cluster = Cluster::select(Selection::default())?;
//! let client = Client::new(cluster).with_leader_timeout(Duration::from_secs(30));
//! for task in client.find_tasks(&TaskQuery::default())?.tasks {
//!     println!("{} is {}", task.id, task.state);
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![warn(missing_docs)]

mod actor_store;
mod agents;
mod applications;
mod batches;
mod calls;
mod chunks;
mod containers;
pub mod contexts;
mod error;
#[cfg(test)]
mod fake;
mod file_stream;
mod http;
mod ingress;
mod job_rows;
mod jobs;
mod leader;
mod listeners;
mod login;
pub mod membership;
mod mesos;
mod mesos_output;
mod patience;
mod pinning;
mod probe;
mod provider_login;
mod recent;
mod sandbox;
pub mod session;
mod several_jobs;
mod status;
mod teams;
mod tickets;
mod uploads;
mod usage;
mod volumes;

pub use chunks::{ChunkSender, SentUpload, UploadTarget};
pub use containers::ContainerEndpoint;
pub use contexts::{Cluster, ConfiguredCluster, ContextError, Selection};
pub use error::{ClientError, ConnectionError, if_found, if_served};
pub use file_stream::FileStream;
pub use http::{Request, Response};
pub use leader::Client;
pub use login::ExportedTrust;
pub use probe::ReadinessProbe;
pub use provider_login::{LoginClient, PresentedAuthority};
pub use sandbox::{MAX_LISTED_DIRECTORIES, SandboxClient, TaskSandbox};
pub use status::ClusterStatus;
pub use volumes::VolumeFiles;
