//! The report of `meseta doctor --gpus`, which describes the tested hardware and software for a bug report.

use std::fmt::{self, Display};

use serde::Serialize;

use super::report::{ExchangeResult, TaskSurroundings};
use crate::output::single_line;
use crate::output::units::{date, now, optional, size, yes_no};

/// Width of the column with the names of the facts.
const NAME_WIDTH: usize = 18;
/// Width of the column with the values on the host.
const VALUE_WIDTH: usize = 28;

/// The facts about one agent.
#[derive(Debug, Serialize)]
pub(super) struct TestedHost {
    pub(super) host: String,
    pub(super) model: Option<String>,
    pub(super) gpus: u32,
    pub(super) tested_gpus: usize,
    /// Absent if no task has run without an image.
    pub(super) on_host: Option<TaskSurroundings>,
    /// Absent if no task has run in the image.
    pub(super) in_image: Option<TaskSurroundings>,
}

/// The result of a gang on two agents.
#[derive(Debug, Serialize)]
pub(super) struct TestedPair {
    pub(super) hosts: [String; 2],
    /// Absent if the gang has not run.
    pub(super) exchange: Option<ExchangeResult>,
}

/// The facts of one run of the test.
#[derive(Debug, Serialize)]
pub(in crate::doctor) struct AcceptanceReport {
    /// The version of the command line.
    version: &'static str,
    time: String,
    image: String,
    pub(super) hosts: Vec<TestedHost>,
    pub(super) pairs: Vec<TestedPair>,
}

impl AcceptanceReport {
    pub(super) fn new(image: &str) -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION"),
            time: date(Some(now())),
            image: image.to_owned(),
            hosts: Vec::new(),
            pairs: Vec::new(),
        }
    }
}

/// Returns the names and the values of the rows of a host's table.
fn rows(facts: &TaskSurroundings) -> [(&'static str, String); 9] {
    [
        ("system", facts.system.clone()),
        ("kernel", facts.kernel.clone()),
        ("driver", optional(facts.driver_version.as_ref())),
        ("CUDA or HIP", optional(facts.runtime_version)),
        ("in linker cache", yes_no(facts.is_in_linker_cache)),
        ("nvidia-smi", yes_no(facts.has_smi)),
        ("InfiniBand", facts.infiniband_files.len().to_string() + " device files"),
        ("locked memory", facts.locked_memory_bytes.map_or("unlimited".to_owned(), size)),
        ("user has a name", yes_no(facts.has_user_name)),
    ]
}

impl Display for TestedHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let model = self.model.as_deref().unwrap_or("unknown model");
        let title = format!("{}: {} of {} GPUs tested ({model})", self.host, self.tested_gpus, self.gpus);
        writeln!(f, "{}", single_line(&title))?;
        let Some(on_host) = &self.on_host else { return Ok(()) };
        let in_image = self.in_image.as_ref().map(rows);
        writeln!(f, "  {:NAME_WIDTH$}{:VALUE_WIDTH$} in the image", "", "on the host")?;
        for (row, (name, value)) in rows(on_host).into_iter().enumerate() {
            let other = in_image.as_ref().map_or("not tested", |rows| &rows[row].1);
            writeln!(f, "  {name:NAME_WIDTH$}{:VALUE_WIDTH$} {}", single_line(&value), single_line(other))?;
        }
        Ok(())
    }
}

impl Display for AcceptanceReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.hosts.is_empty() {
            return Ok(());
        }
        writeln!(f, "Meseta {} tested GPUs at {}, with the image {}\n", self.version, self.time, self.image)?;
        for host in &self.hosts {
            writeln!(f, "{host}")?;
        }
        if self.pairs.is_empty() {
            writeln!(
                f,
                "No gang was tested, because there are no two hosts with a free GPU of the same model.\n"
            )?;
        }
        for TestedPair { hosts, exchange } in &self.pairs {
            let result = exchange.as_ref().map_or("not tested".to_owned(), ToString::to_string);
            writeln!(f, "{}\n", single_line(&format!("{}: {result}", hosts.join(" and "))))?;
        }
        Ok(())
    }
}
