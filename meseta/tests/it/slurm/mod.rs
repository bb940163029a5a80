//! Slurm's commands, and the programs that use them.

mod commands;
mod comparison;
mod cores;
mod credentials;
mod idleness;
mod interactive;
mod many_nodes;
mod mpi;
mod scratch;
mod scripts;
mod site;
mod steps;
mod tools;
mod training;
mod upload;
mod workplace;

pub(crate) use self::site::Site;
