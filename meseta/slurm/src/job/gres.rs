//! GPUs and other generic resources.

use anyhow::{Result, ensure};
use api::job_file::{GpuRequest, TaskSize};

use crate::options::{GivenOptions, OptionKey, split_list};
use crate::values::size::parse_megabytes;

/// The unit for which GPUs are requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GpuScope {
    Job,
    Node,
    Task,
}

/// A request for GPUs with its unit.
pub(crate) struct ScopedGpus {
    pub(crate) scope: GpuScope,
    pub(crate) request: GpuRequest,
}

/// An item of `--gres`, such as `gpu:a100:2`.
struct GenericResource<'a> {
    name: &'a str,
    amount: &'a str,
}

fn generic_resources(text: &str) -> impl Iterator<Item = GenericResource<'_>> {
    split_list(text).map(|item| {
        let item = item.trim_start_matches("gres/").trim_start_matches("gres:");
        let item = if item.eq_ignore_ascii_case("none") { "gpu:0" } else { item };
        let (name, amount) = item.split_once([':', '=']).unwrap_or((item, "1"));
        GenericResource { name, amount }
    })
}

fn parse_gpus_of_gres(text: &str) -> Result<Option<GpuRequest>> {
    let mut gpus = generic_resources(text).filter(|resource| resource.name == "gpu");
    let first = gpus.next();
    ensure!(gpus.next().is_none(), "a job has one request for GPUs; allow several types with gpu:A|B:N");
    Ok(first.map(|resource| resource.amount.parse()).transpose()?)
}

/// Returns the request that decides how many GPUs each node has. The other options then only divide these GPUs.
pub(crate) fn requested_gpus(options: &GivenOptions) -> Result<Option<ScopedGpus>> {
    let of_gres = options.read(OptionKey::Gres, parse_gpus_of_gres)?.flatten();
    let scoped = |scope, request: Option<GpuRequest>| request.map(|request| ScopedGpus { scope, request });
    let gres = scoped(GpuScope::Node, of_gres);
    let node = scoped(GpuScope::Node, options.parse(OptionKey::GpusPerNode)?);
    let job = scoped(GpuScope::Job, options.parse(OptionKey::Gpus)?);
    let task = scoped(GpuScope::Task, options.parse(OptionKey::GpusPerTask)?);
    let any_type =
        [&gres, &node, &job, &task].into_iter().flatten().find_map(|one| one.request.gpu_type.clone());
    let chosen = match options.last_of(&[OptionKey::Gres, OptionKey::GpusPerNode, OptionKey::Gpus]) {
        Some(OptionKey::Gres) => gres.or(node).or(job),
        _ => node.or(job).or(gres),
    };
    Ok(chosen.or(task).map(|mut gpus| {
        gpus.request.gpu_type = gpus.request.gpu_type.or(any_type).filter(|_| !gpus.request.count.is_zero());
        gpus
    }))
}

/// Adds the items of `--gres` that are no GPUs.
pub(super) fn add_other_resources(size: &mut TaskSize, text: &str) -> Result<()> {
    for GenericResource { name, amount } in generic_resources(text).filter(|resource| resource.name != "gpu")
    {
        ensure!(!["mps", "shard"].contains(&name), "request a part of a GPU as gpu:0.25");
        if name == "gpumem" {
            size.gpu_mem = Some(Box::new(parse_megabytes(amount)?.to_string().parse()?));
        } else {
            size.custom.insert(name.to_owned(), amount.parse()?);
        }
    }
    Ok(())
}
