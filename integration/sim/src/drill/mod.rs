//! Fake masters that exercise one kind of component each, without the real master.

mod agents;
mod schedulers;

pub use agents::AgentDrill;
pub use schedulers::SchedulerDrill;
