//! Tests of simulated clusters.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "these are tests")]

mod agent_drill;
mod comparison;
mod gpus;
mod other_frameworks;
mod planted_faults;
mod scenarios;
mod scheduler_drill;
mod simulation;
