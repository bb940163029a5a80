//! The CPUs and the memory of a batch job that names none: a part of an agent for each GPU, or memory for each CPU.
//!
//! The size is chosen once and written into the job, so the queue, limits and accounting see ordinary numbers. It is
//! the smallest part on any suitable agent, so that the job can use all of them without stranding their other GPUs.

use std::sync::Arc;

use api::cluster::AgentCapacity;
use api::job_file::{JobKind, JobSpec, TaskSize};
use protocol::Scalar;

use super::Sites;
use super::placer::Placer;
use crate::fleet::{Host, Load};
use crate::launch::{fingerprint, size_of_task};
use crate::limits::DIVIDED_PERCENT;
use crate::store::JobVersion;

/// One CPU or one megabyte, in thousandths.
const UNIT: u64 = 1000;

/// Returns the CPUs and the memory that are due to a task on an agent, unless the agent is too small for the task.
fn part_of(host: &Host, spec: &JobSpec, need: Load) -> Option<Load> {
    let total = if host.is_plain {
        host.total_load
    } else {
        let role = spec.role();
        Load::of(&host.info().resources.filtered(|resource| resource.allocatable_to(&role)))
    };
    let scarce = |load: Load| u128::from(if need.gpus > 0 { load.gpus } else { load.cpus });
    let part = |amount: u64| {
        (u128::from(amount) * scarce(need) * u128::from(DIVIDED_PERCENT) / (scarce(total) * 100).max(1))
            as u64
    };
    total.contains(need).then(|| Load { cpus: part(total.cpus), mem: part(total.mem), ..need })
}

/// Reports whether an agent has the type of GPU that a job requests. Agents of Mesos do not report their types.
fn has_gpu_model(host: &Host, spec: &JobSpec) -> bool {
    let size = &spec.task.resources;
    let stocks = &host.capacity.gpus;
    let is_plain = size.gpu_type.is_none() && size.gpu_mem.is_none();
    (is_plain && (size.gpus.is_zero() || stocks.is_empty()))
        || stocks.iter().any(|stock| size.accepts_gpu(&stock.model))
}

/// Reports whether two states of an agent lead to the same sizes. Its stocks of GPUs also change with its tasks.
pub(crate) fn has_same_hardware(old: &AgentCapacity, new: &AgentCapacity) -> bool {
    old.info == new.info
        && old.gpus.iter().map(|stock| &stock.model).eq(new.gpus.iter().map(|stock| &stock.model))
}

/// Returns an amount for a job file: whole units if possible, and within the default and the job's own limit.
fn rounded(millis: u64, default: u64, limit: Option<Scalar>) -> String {
    let whole = if millis < UNIT { millis } else { millis / UNIT * UNIT };
    Scalar::from_millis(whole.min(limit.map_or(u64::MAX, |limit| limit.millis())).max(default)).to_string()
}

impl Sites<'_> {
    /// Returns the most CPUs that the QOS of a job allows on each of its nodes, in thousandths.
    fn cpus_within_qos(&self, spec: &JobSpec) -> u64 {
        let qos = self.volumes.policy.rules.qos.get(&spec.qos());
        let max = qos.and_then(|qos| qos.max_cpus.into_iter().chain(qos.user_cpus).min());
        max.map_or(u64::MAX, |max| u64::from(max) * UNIT / u64::from(spec.members()))
    }

    /// Returns the size for the tasks of a version, unless no agent could run them.
    fn fair_size(&self, version: &Arc<JobVersion>) -> Option<TaskSize> {
        let spec = &version.spec;
        let need = Load::of(&size_of_task(spec));
        let placer = Placer::new(self, version, []);
        let mut smallest: Option<Load> = None;
        let is_suitable = |host: &Host| {
            part_of(host, spec, need).is_some()
                && has_gpu_model(host, spec)
                && placer.check_constraints(host).is_ok()
                && self.partition_on(spec, host.info()).is_ok()
        };
        for mut similar in self.fleet.by_hardware().map(Iterator::peekable) {
            let part = similar.peek().and_then(|host| part_of(host, spec, Load { disk: 0, ..need }));
            let Some(part) = part else { continue };
            let known = smallest.unwrap_or(part);
            let smaller =
                Some(Load { cpus: known.cpus.min(part.cpus), mem: known.mem.min(part.mem), ..need });
            if smaller != smallest && similar.any(is_suitable) {
                smallest = smaller;
            }
        }
        let part = smallest?;
        let mut size = spec.task.resources.clone();
        // The other containers of a pod retain their sizes, and the job's own container gets the rest.
        let own = Load::of(&size.resources());
        let limits = &spec.task.limits;
        if size.cpus.is_default() && own.gpus > 0 {
            let rest =
                part.cpus.min(self.cpus_within_qos(spec)).saturating_add(own.cpus).saturating_sub(need.cpus);
            size.cpus = rounded(rest, own.cpus, limits.cpus.as_deref().copied()).parse().ok()?;
        }
        if size.mem.is_default() {
            let rest = part.mem.saturating_add(own.mem).saturating_sub(need.mem);
            size.mem =
                rounded(rest, own.mem, limits.mem.as_ref().map(|limit| limit.amount())).parse().ok()?;
        }
        Some(size)
    }

    /// Completes the size of a batch job if it is open, and an agent is suitable. Runs of a schedule are sized one by one.
    pub(crate) fn with_fair_size(&self, mut version: JobVersion) -> JobVersion {
        if version.is_size_open
            && (version.spec.kind() == JobKind::Batch || version.counts_workers())
            && let Some(size) = self.fair_size(&Arc::new(version.clone()))
        {
            if version.spec.kind() == JobKind::Batch {
                version.submitted_fingerprint.get_or_insert_with(|| fingerprint(&version.spec));
            }
            version.spec.task.resources = size;
            version.is_size_open = false;
        }
        version
    }
}
