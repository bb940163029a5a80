//! Slurm's notations for values, in both directions.

pub(crate) mod account;
pub(crate) mod duration;
pub(crate) mod hosts;
pub(crate) mod moment;
pub(crate) mod size;
pub(crate) mod state;
