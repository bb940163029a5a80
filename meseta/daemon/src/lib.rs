//! The commands that run Meseta's daemons: their flags, their start, and their end.
//!
//! Each module imports only from the rows above it.
//!
//! | module | contents |
//! |---|---|
//! | `flags` | reads the flags of a daemon from Mesos's sources into its struct |
//! | `process`, `migrations`, `program` | runtime, signals, log and work directory; the data of earlier releases; what the program contributes |
//! | `node` | socket, logins and permissions, which masters and agents have in common |
//! | `backups` | `meseta cluster backup`, and the flags for scheduled backups |
//! | `monitoring` | the flags for notifications, and the targets of Prometheus |
//! | `scheduler`, `discovery` | the scheduler of jobs; `meseta cluster dns` and `meseta cluster lb` |
//! | `master`, `agent` | `meseta master` and `meseta agent` |
//! | `local` | a whole cluster in one process |
//! | `config`, `migrate` | check a configuration; translate that of Mesos |
//! | `mount_check` | asks the servers behind the mounts of this host |
//! | `doctor` | finds and examines the daemons of this host |
//! | `setup` | `meseta cluster init` and `meseta host join`, which configure and start the services of a server |
//! | `helpers` | the processes that daemons start, such as `meseta launch` |
//! | `commands` | adds all these commands to the tree of the command line, and runs them |
//!
//! A program calls [`run_helper`] first. Then it builds its tree of commands with [`add_commands`], and
//! offers the command line to [`run`].

#![allow(unreachable_pub, reason = "in a program, `pub` marks what a module offers to the others")]

mod agent;
mod backups;
mod commands;
mod config;
mod discovery;
mod disks;
mod doctor;
mod flags;
mod formats;
mod helpers;
mod job_secrets;
mod local;
mod login;
mod master;
mod migrate;
mod migrations;
mod monitoring;
mod mount_check;
mod node;
mod process;
mod program;
mod scheduler;
mod setup;
mod simulate;
mod uploads;
mod usage;

pub use self::agent::configured_masters;
pub use self::commands::{add_commands, run};
pub use self::helpers::run_helper;
pub use self::process::crash::{report_faults, report_panics};
pub use self::process::crash_allocator::CrashSafeAllocator;
pub use self::program::{Plugins, Program};
pub use formats::formats;
