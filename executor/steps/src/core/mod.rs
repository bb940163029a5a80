//! The decisions about steps, without I/O.
//!
//! | module | runs in | decides |
//! |---|---|---|
//! | `roster` | the server of the first node | when all nodes have joined, and the variables that list them |
//! | `layout`, `ranks`, `ledger` | the server of the first node | where and when the tasks of a step start |
//! | `course` | the client | when a fence is complete, when the step ends, and with which status |
//! | `variables`, `binding`, `pmi` | each supervisor | the environment and the CPUs of a task, and the answers to MPICH |

pub(crate) mod binding;
pub(crate) mod course;
pub(crate) mod layout;
pub(crate) mod ledger;
pub(crate) mod pmi;
pub(crate) mod ranks;
pub(crate) mod roster;
#[cfg(test)]
mod tests;
pub(crate) mod variables;
