//! Framework of `meseta run` and `meseta local --run`: runs a command as one or more tasks and waits for them.

pub mod exit_status;
mod fit;
mod job;
pub(crate) mod networks;
pub mod output;
mod pod;
pub mod pod_file;
mod reporter;
mod scheduler;
mod wait;

pub use job::{Job, JobSpec};
pub use pod::PodSpec;
pub use reporter::Reporter;
pub use scheduler::{JobEvent, JobHandle, JobScheduler};
pub use wait::{JobOptions, JobSignals, run_job};
