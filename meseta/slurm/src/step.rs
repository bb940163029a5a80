//! Turns the options of `srun` into a step.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use api::job_file::{Array, FilePattern, GpuRequest, Notation as _};
use api::jobs::Export;
use steps::{
    CpuBinding, Distribution, MpiInterface, StepGpus, StepMemory, StepRequest, StepShape, StreamRoute,
};

use crate::invocation::read_file;
use crate::job::{GpuScope, NodeRange, parse_open_mode, requested_gpus, requested_hosts};
use crate::limits::{MAX_OPTION_FILE_BYTES, MAX_PROGRAMS};
use crate::options::{GivenOptions, OptionKey, split_words};
use crate::values::size::parse_megabytes;
use crate::values::{duration, hosts};

/// The options that only a step has.
pub(crate) const OF_STEP_ONLY: &[OptionKey] = &[
    OptionKey::CpuBind,
    OptionKey::Distribution,
    OptionKey::ErrorOutput,
    OptionKey::Input,
    OptionKey::KillOnBadExit,
    OptionKey::Label,
    OptionKey::Mpi,
    OptionKey::MultiProgram,
    OptionKey::OpenMode,
    OptionKey::Output,
    OptionKey::Overlap,
    OptionKey::Quiet,
    OptionKey::Relative,
    OptionKey::Terminal,
    OptionKey::Unbuffered,
    OptionKey::Wait,
];
/// The options that describe the step if `srun` has a job, and otherwise its new job.
pub(crate) const OF_STEP_OR_JOB: &[OptionKey] = &[
    OptionKey::ContainerEnv,
    OptionKey::CpusPerTask,
    OptionKey::Directory,
    OptionKey::Exclude,
    OptionKey::Exclusive,
    OptionKey::Export,
    OptionKey::GpuBind,
    OptionKey::Gpus,
    OptionKey::GpusPerNode,
    OptionKey::GpusPerTask,
    OptionKey::Gres,
    OptionKey::Immediate,
    OptionKey::JobName,
    OptionKey::Memory,
    OptionKey::MemoryPerCpu,
    OptionKey::NodeFile,
    OptionKey::NodeList,
    OptionKey::Nodes,
    OptionKey::Overcommit,
    OptionKey::Propagate,
    OptionKey::Tasks,
    OptionKey::TasksPerNode,
    OptionKey::Time,
];

/// Returns the time for which `--immediate` waits for resources.
pub(crate) fn patience(options: &GivenOptions) -> Result<Option<Duration>> {
    let seconds: u32 = options.parse(OptionKey::Immediate)?.unwrap_or(1);
    Ok(options.has(OptionKey::Immediate).then(|| Duration::from_secs(seconds.into())))
}

/// Returns the variables of `--export` together with those of `--container-env`.
pub(crate) fn exported_variables(options: &GivenOptions) -> Result<Option<Export>> {
    let Some(names) = options.text(OptionKey::ContainerEnv) else {
        return Ok(options.parse(OptionKey::Export)?);
    };
    let both = options.read(OptionKey::Export, |text| format!("{text},{names}").parse::<Export>())?;
    Ok(both.or(options.parse(OptionKey::ContainerEnv)?))
}

/// Returns the step that runs the operands.
pub(crate) fn request(options: &GivenOptions) -> Result<StepRequest> {
    let export = exported_variables(options)?.filter(|_| options.has(OptionKey::Export));
    let wait_secs = options.parse::<u32>(OptionKey::Wait)?.filter(|seconds| *seconds > 0);
    let mut request = StepRequest {
        caller: "srun",
        command: options.operands.iter().map(Into::into).collect(),
        shape: shape(options)?,
        binding: options.text(OptionKey::CpuBind).and_then(parse_binding).unwrap_or_default(),
        name: options.parse(OptionKey::JobName)?,
        directory: options.parse(OptionKey::Directory)?,
        environment: export.map(|export| export.select_for_step(std::env::vars_os())),
        limits: options.parse(OptionKey::Propagate)?.unwrap_or_default(),
        input: options.read(OptionKey::Input, parse_route)?.unwrap_or_default(),
        output: options.read(OptionKey::Output, parse_route)?.unwrap_or_default(),
        error: options.read(OptionKey::ErrorOutput, parse_route)?,
        append: options.read(OptionKey::OpenMode, parse_open_mode)?,
        label: options.has(OptionKey::Label),
        unbuffered: options.has(OptionKey::Unbuffered),
        pty: options.has(OptionKey::Terminal),
        kill_on_bad_exit: options.has(OptionKey::KillOnBadExit)
            && options.text(OptionKey::KillOnBadExit) != Some("0"),
        time_limit: options.read(OptionKey::Time, duration::parse_limit)?.flatten().map(Duration::from_secs),
        wait_after_first_exit: wait_secs.map(|seconds| Duration::from_secs(seconds.into())),
        start_timeout: patience(options)?,
        quiet: options.has(OptionKey::Quiet),
        mpi: options.read(OptionKey::Mpi, parse_mpi)?.unwrap_or_default(),
        ..StepRequest::default()
    };
    if let Some((path, arguments)) =
        options.operands.split_first().filter(|_| options.has(OptionKey::MultiProgram))
    {
        let text = read_file(path, MAX_OPTION_FILE_BYTES)?;
        set_programs(&mut request, &text, arguments).with_context(|| format!("--multi-prog {path}"))?;
    }
    Ok(request)
}

fn shape(options: &GivenOptions) -> Result<StepShape> {
    let per_task = options.parse::<GpuRequest>(OptionKey::GpusPerTask)?.filter(|gpus| !gpus.count.is_part());
    let shared = requested_gpus(options)?.and_then(|gpus| match gpus.scope {
        GpuScope::Job => Some(StepGpus::Total(gpus.request.count.devices())),
        GpuScope::Node => Some(StepGpus::PerNode(gpus.request.count.devices())),
        GpuScope::Task => None,
    });
    Ok(StepShape {
        tasks: options.count(OptionKey::Tasks)?,
        nodes: options.parse::<NodeRange>(OptionKey::Nodes)?.map(|range| range.min),
        tasks_per_node: options.count(OptionKey::TasksPerNode)?,
        cpus_per_task: options.count(OptionKey::CpusPerTask)?,
        gpus: per_task.map(|gpus| StepGpus::PerTask(gpus.count.devices())).or(shared),
        pools_gpus: options.has(OptionKey::GpuBind),
        memory: memory(options)?,
        hosts: requested_hosts(options)?,
        excluded_hosts: options.read(OptionKey::Exclude, hosts::expand_or_read)?.unwrap_or_default(),
        relative: options.parse(OptionKey::Relative)?,
        distribution: options.read(OptionKey::Distribution, parse_distribution)?.unwrap_or_default(),
        // A shell that looks into a busy job would otherwise wait for the job's end.
        overlap: options.has(OptionKey::Overlap) || options.has(OptionKey::Terminal),
        overcommit: options.has(OptionKey::Overcommit),
    })
}

/// Returns the memory of the step. Zero stands for all memory of the job, without occupying it.
fn memory(options: &GivenOptions) -> Result<Option<StepMemory>> {
    let per_node = options.read(OptionKey::Memory, parse_megabytes)?.filter(|megabytes| *megabytes > 0);
    let per_cpu = options.read(OptionKey::MemoryPerCpu, parse_megabytes)?.filter(|megabytes| *megabytes > 0);
    // An option overrides the variable for the other unit.
    Ok(match options.last_of(&[OptionKey::Memory, OptionKey::MemoryPerCpu]) {
        Some(OptionKey::MemoryPerCpu) => per_cpu.map(StepMemory::PerCpu),
        _ => per_node.map(StepMemory::PerNode),
    })
}

fn parse_route(text: &str) -> Result<StreamRoute> {
    Ok(match text.parse() {
        Ok(rank) => StreamRoute::Task(rank),
        Err(_) if text == "all" || text == "-" => StreamRoute::All,
        Err(_) if text == "none" => StreamRoute::None,
        Err(_) => StreamRoute::File(FilePattern::read(text)?),
    })
}

/// Reads `--cpu-bind`. The parser of options has warned about the words that have no effect.
fn parse_binding(text: &str) -> Option<CpuBinding> {
    text.to_ascii_lowercase().rsplit(',').find_map(|word| match word {
        "cores" | "threads" | "rank" => Some(CpuBinding::Always),
        "none" | "no" => Some(CpuBinding::Never),
        _ => None,
    })
}

fn parse_mpi(text: &str) -> Result<MpiInterface> {
    match text {
        "none" => Ok(MpiInterface::None),
        "pmi" | "pmi2" => Ok(MpiInterface::Pmi),
        _ if text.starts_with("pmix") => Ok(MpiInterface::Pmix),
        _ => bail!("expected none, pmi2 or pmix"),
    }
}

/// Reads the order on the nodes. The further parts concern sockets and cores, which tasks always get in blocks.
fn parse_distribution(text: &str) -> Result<Distribution> {
    match text.split([':', ',']).next() {
        Some("block" | "*") => Ok(Distribution::Block),
        Some("cyclic") => Ok(Distribution::Cyclic),
        _ => bail!("expected block or cyclic"),
    }
}

/// Reads lines of the form `RANKS PROGRAM [ARGUMENT...]`. `%t` is the rank, and `%o` its position in `RANKS`.
fn set_programs(request: &mut StepRequest, text: &str, arguments: &[String]) -> Result<()> {
    let mut commands: BTreeMap<u32, Vec<OsString>> = BTreeMap::new();
    let complaint = "echo \"srun: error: --multi-prog names no program for task $SLURM_PROCID\" >&2; exit 1";
    request.command = ["sh", "-c", complaint].map(Into::into).into();
    for line in text.lines() {
        let words = split_words(line).with_context(|| format!("unmatched quote in '{line}'"))?;
        let Some((ranks, program)) = words.split_first() else { continue };
        ensure!(!program.is_empty(), "the ranks {ranks} have no program");
        let command = [program, arguments].concat();
        if ranks == "*" {
            ensure!(
                !line.contains("%t") && !line.contains("%o"),
                "%t and %o need ranks such as 1-7 instead of *"
            );
            request.command = command.into_iter().map(Into::into).collect();
            continue;
        }
        let ranks = Array::parse_selection(ranks).with_context(|| format!("invalid ranks in '{line}'"))?;
        ensure!(
            ranks.count() + commands.len() as u64 <= MAX_PROGRAMS,
            "use * for more than {MAX_PROGRAMS} ranks"
        );
        for (offset, rank) in ranks.iter().flat_map(|(first, last)| first..=last).enumerate() {
            let expand = |word: &String| {
                word.replace("%t", &rank.to_string()).replace("%o", &offset.to_string()).into()
            };
            let earlier = commands.insert(rank as u32, command.iter().map(expand).collect());
            ensure!(earlier.is_none(), "rank {rank} has two programs");
        }
    }
    request.task_commands = commands;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_get_their_own_programs() {
        let mut request = StepRequest::default();
        set_programs(&mut request, "# ranks\n0 lead\n4-5 work '%t of' %o\n* idle", &["-v".to_owned()])
            .unwrap();
        assert_eq!(request.task_commands[&5], ["work", "5 of", "1", "-v"]);
        assert_eq!(request.command, ["idle", "-v"]);
        for text in ["0", "0 a\n0 b", "0-4000000000 a"] {
            assert!(set_programs(&mut request, text, &[]).is_err(), "{text}");
        }
    }
}
