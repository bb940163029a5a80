//! Sizes without a unit. They count megabytes, as in Mesos and Slurm, but people who write a small number mean gigabytes.

use api::job_file::{JobFile, Written};
use protocol::notation::ByteSize;

use super::TaskFlags;
use crate::exit::invalid_flag;
use crate::output::print_note;

/// Number of megabytes below which hardly any program starts. Source: Mesos, `MIN_MEM`.
const MIN_USEFUL_MB: f64 = 32.0;
/// Number from which megabytes are more likely to be meant than gigabytes.
const MIN_PLAUSIBLE_MB: f64 = 128.0;

fn lacks_unit_below(size: &Written<ByteSize>, limit: f64) -> bool {
    !size.is_default() && size.to_string().parse().is_ok_and(|number: f64| number > 0.0 && number < limit)
}

impl TaskFlags {
    /// Refuses a size that is useless as megabytes, and points out one that may mean either unit.
    pub(super) fn check_units(&self) -> anyhow::Result<()> {
        for (flag, size) in [("mem", &self.mem), ("mem_limit", &self.mem_limit), ("gpu_mem", &self.gpu_mem)] {
            let Some(size) = size else { continue };
            if lacks_unit_below(size, MIN_USEFUL_MB) {
                return Err(invalid_flag(flag, size, format!("add a unit: {size}GB, or {size}MB")));
            }
            if lacks_unit_below(size, MIN_PLAUSIBLE_MB) {
                print_note(&format!("--{flag}={size} means {size}MB; for gigabytes, write {size}GB"));
            }
        }
        Ok(())
    }
}

/// Points out such sizes in a job file. They are not refused, because the files of earlier releases stay valid.
pub(in crate::tasks) fn note_missing_units(file: &JobFile) {
    let of_memory = [
        ("resources.mem", Some(&file.resources.mem)),
        ("resources.gpu_mem", file.resources.gpu_mem.as_deref()),
        ("limits.mem", file.limits.mem.as_ref()),
    ];
    let of_volumes = file.volumes.iter().map(|volume| ("volumes.size", volume.size.as_ref()));
    for (field, size) in of_memory.into_iter().chain(of_volumes) {
        if let Some(size) = size.filter(|size| lacks_unit_below(size, MIN_USEFUL_MB)) {
            print_note(&format!("{field} = {size} means {size}MB; for gigabytes, write \"{size}GB\""));
        }
    }
}
