//! `meseta bench`: the benchmarks, a file or folder each. BENCHMARKS.md describes them.

mod allocation;
mod arrays;
mod encryption;
mod gangs;
mod images;
mod launch_rate;
mod masters;
mod measurement;
mod startup;
mod state_reads;
mod tables;
mod task_throughput;

use std::time::Duration;

pub use measurement::{Conditions, Measurement};
pub use tables::{store_results, update_tables};

use crate::commands::CommandError;

/// Size of the benchmarks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    /// All benchmarks together take less than a minute.
    Quick,
    Full,
}

pub type Results = Result<Vec<Measurement>, CommandError>;

pub struct Benchmark {
    /// Name on the command line, such as `B6`.
    pub name: &'static str,
    pub summary: &'static str,
    pub run: fn(Scale) -> Results,
}

/// Time without any progress after which a benchmark fails: a message must have been lost, and the result would be wrong.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

pub const BENCHMARKS: &[Benchmark] = &[
    Benchmark {
        name: "B1",
        summary: "Allocation cycles: offers of all agents to many frameworks",
        run: allocation::run_cycles,
    },
    Benchmark { name: "B2", summary: "Allocation cycles with many quotas", run: allocation::run_quotas },
    Benchmark { name: "B3", summary: "Allocation cycles with many filters", run: allocation::run_filters },
    Benchmark {
        name: "B4",
        summary: "First registration of agents, with a durable registry",
        run: masters::register,
    },
    Benchmark {
        name: "B5",
        summary: "Reregistration of agents with tasks after a failover",
        run: masters::reregister,
    },
    Benchmark {
        name: "B5b",
        summary: "Failover of three masters after the leader is killed",
        run: masters::fail_over,
    },
    Benchmark {
        name: "B6",
        summary: "Tasks through the master, with simulated agents",
        run: task_throughput::run,
    },
    Benchmark { name: "B7", summary: "Short tasks as real processes on one agent", run: launch_rate::run },
    Benchmark {
        name: "B7b",
        summary: "Short tasks in an image, and the pull of a new image",
        run: launch_rate::run_images,
    },
    Benchmark {
        name: "B7c",
        summary: "Arrays of short tasks through the built-in scheduler",
        run: arrays::run,
    },
    Benchmark {
        name: "B8",
        summary: "Reads of a large cluster's state over HTTP, and their effect on others (B8b)",
        run: state_reads::run,
    },
    Benchmark {
        name: "B8c",
        summary: "Pages of the web interface, and the effect of 200 browsers",
        run: state_reads::browsers::run,
    },
    Benchmark {
        name: "B10",
        summary: "Durable commits to the registry of three masters",
        run: masters::commit,
    },
    Benchmark {
        name: "B12",
        summary: "Placement of gangs, with GPUs and a topology",
        run: gangs::run_placement,
    },
    Benchmark { name: "B13", summary: "Preemption of many tasks for a gang", run: gangs::run_preemption },
    Benchmark {
        name: "B16",
        summary: "Startup time, program size and memory of idle daemons",
        run: startup::run,
    },
    Benchmark { name: "B17", summary: "Messages between nodes, with and without TLS", run: encryption::run },
    Benchmark {
        name: "B20",
        summary: "Agents of Apache Mesos register and run tasks over libprocess",
        run: masters::serve_mesos,
    },
];
