//! The built-in scheduler: it keeps services running, and runs batch jobs and scheduled jobs.
//!
//! The scheduler is a framework. It uses `scheduler-driver`, the masters' key-value store and the list of
//! agents, as any other may. The job file and the types of its API are in the crate `api`. The APIs of
//! Marathon and Chronos are [adapters](http::Adapter) in the crate `marathon`.
//!
//! | module | content |
//! |---|---|
//! | [`core`] | the machine, which makes all decisions; a crate of its own |
//! | [`storage`] | the machine's records in the key-value store |
//! | [`http`] | the routes of the API, and the permissions of its clients |
//! | [`shell`] | runs the machine with its driver |
//! | [`uploads`] | the files that users upload for their jobs, on the disks of the masters |
//! | [`delivery`] | sends notifications by webhook and by mail |
//! | [`secrets`] | the interface to the secrets of the cluster |
//! | [`discovery`] | the DNS server for running tasks |
//! | [`ingress`] | the load balancer, and the certificates of its routes |
//! | `model` | with the feature `model`: a small cluster for tests |
//!
//! ```
//! use std::time::Duration;
//!
//! use api::job_file::JobSpec;
//! use jobs::core::{Jobs, Requester, Submission, Tables};
//! use libactor::{Machine, Time};
//!
//! let spec = JobSpec::parse("name = 'sim'\ntype = 'batch'\ncommand = './sim.sh'")?;
//! let mut jobs = Jobs::recover(Tables::default(), Duration::from_secs(3600), 1, Time::default());
//! jobs.submit(vec![Submission { spec, ..Submission::default() }], Requester::SCHEDULER)?;
//! jobs.tick(Time::default(), &mut Vec::new());
//! assert_eq!(jobs.explainer().explain(&"sim".into()), "waits for hosts: none is connected and active");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![warn(missing_docs)]

pub mod delivery;
pub mod discovery;
mod formats;
pub mod http;
pub mod ingress;
pub mod limits;
#[cfg(any(test, feature = "model"))]
pub mod model;
pub mod secrets;
pub mod shell;
pub mod uploads;

pub use formats::formats;
pub use http::openapi;
use jobs_core::launch;
pub use jobs_core::{self as core, storage, time};
pub use launch::{JOB_LABEL, sidecar_id};
