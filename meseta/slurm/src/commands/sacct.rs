//! `sacct` lists past and present jobs with their steps and their use.

use std::process::ExitCode;

use anyhow::{Result, bail};

use super::scontrol::batch_script;
use super::selection::JobSelection;
use super::step_selection::StepSelection;
use crate::CLUSTER_NAME;
use crate::invocation::{Invocation, print};
use crate::options::{GivenOptions, OptionKey};
use crate::tables::jobs::{ShownJob, expand_arrays, load_files};
use crate::tables::report::{self, ReportField, field};
use crate::values::duration;
use crate::values::moment::{DefaultDay, LocalClock};
use crate::values::size::{self, SizeUnit};

const DEFAULT_FORMAT: &str = "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode";
const BRIEF_FORMAT: &str = "JobID,State,ExitCode";
const LONG_FORMAT: &str = "JobID,JobIDRaw,JobName,Partition,MaxRSS,TotalCPU,AllocCPUS,Elapsed,State,ExitCode,ReqMem,AllocTRES,TRESUsageInTot";

/// The fields that only the job's file has.
const OF_FILE: &[&str] = &["Constraints", "StdErr", "StdIn", "StdOut"];
/// The fields that are empty in the row of a step.
const OF_JOB_ONLY: &str = "Comment Constraints DerivedExitCode GID Group Partition Planned Priority QOS Reason ReqMem \
    ReqTRES Reserved Restarts StdErr StdIn StdOut SystemComment Timelimit TimelimitRaw UID User WorkDir";
/// Fields of Slurm that stay empty. Scripts often end with a report that has some of them, and should not fail there.
const UNRECORDED: &str = "AdminComment AssocID AveCPUFreq AveDiskRead AveDiskWrite AvePages AveVMSize \
    BlockID ConsumedEnergy ConsumedEnergyRaw Container DBIndex Extra FailedNode Flags Layout Licenses MaxDiskRead \
    MaxDiskReadNode MaxDiskReadTask MaxDiskWrite MaxDiskWriteNode MaxDiskWriteTask MaxPages MaxPagesNode MaxPagesTask \
    MaxRSSNode MaxRSSTask MaxVMSize MaxVMSizeNode MaxVMSizeTask McsLabel MinCPU MinCPUNode MinCPUTask QOSRAW \
    ReqCPUFreq Reservation ReservationId ResvCPU ResvCPURAW SubmitLine SystemCPU TRESUsageInAve TRESUsageInMax \
    TRESUsageInMin TRESUsageOutAve TRESUsageOutMax TRESUsageOutMin TRESUsageOutTot UserCPU WCKey WCKeyID";
const FIELDS: &[ReportField<ShownJob>] = &[
    field("Account", 10, ShownJob::team),
    field("AllocCPUS", 10, ShownJob::cpus),
    field(
        "AllocNodes",
        10,
        |job| if job.row.hosts.is_empty() { "0".into() } else { job.row.nodes.to_string() },
    ),
    field("AllocTRES", 10, |job| job.row.started_at.map(|_| job.trackable()).unwrap_or_default()),
    field("AveCPU", 10, |job| {
        per_task(job, job.row.used.cpu_ms).map(|millis| duration::long(millis / 1000)).unwrap_or_default()
    }),
    field("AveRSS", 10, |job| {
        per_task(job, total_memory(job)).map(|bytes| measured(job, bytes)).unwrap_or_default()
    }),
    field("Cluster", 10, |_| CLUSTER_NAME.into()),
    field("Comment", 14, |job| job.row.comment.clone().unwrap_or_default()),
    field("Constraints", 19, ShownJob::features),
    field("CPUTime", 10, |job| duration::long(allocated_cpu_secs(job))),
    field("CPUTimeRAW", 10, |job| allocated_cpu_secs(job).to_string()),
    field("DerivedExitCode", 15, ShownJob::exit_code),
    field("Elapsed", 10, |job| duration::long(job.elapsed_secs())),
    field("ElapsedRaw", 10, |job| job.elapsed_secs().to_string()),
    field("Eligible", 19, ShownJob::eligible),
    field("End", 19, |job| job.clock.format(job.row.ended_at, "Unknown")),
    field("ExitCode", 8, ShownJob::exit_code),
    field("GID", 6, ShownJob::gid),
    field("Group", 9, ShownJob::group),
    field("JobID", -12, |job| job.id() + &step_suffix(job)),
    field("JobIDRaw", -12, |job| job.number() + &step_suffix(job)),
    field("JobName", 10, ShownJob::title),
    field("MaxRSS", 10, |job| {
        job.row.used.peak_mem_bytes.map(|bytes| measured(job, bytes)).unwrap_or_default()
    }),
    field("NCPUS", 10, ShownJob::cpus),
    field("NNodes", 8, |job| job.row.nodes.to_string()),
    field("NodeList", 15, |job| if job.row.hosts.is_empty() { "None assigned".into() } else { job.hosts() }),
    field("NTasks", 8, |job| job.step.as_ref().map(|step| step.tasks.to_string()).unwrap_or_default()),
    field("Partition", 10, |job| job.row.partition.clone()),
    field("Planned", 10, waited),
    field("Priority", 10, |job| job.priority().to_string()),
    field("QOS", 10, |job| job.row.qos_or_class().to_string()),
    field("Reason", 22, ShownJob::reason),
    field("ReqCPUS", 8, ShownJob::cpus),
    field("ReqMem", 10, |job| size::format_megabytes(job.row.resources.mem, job.unit)),
    field("ReqNodes", 8, |job| job.row.nodes.to_string()),
    field("ReqTRES", 10, ShownJob::trackable),
    field("Reserved", 10, waited),
    field("Restarts", 8, |job| job.row.restarts.to_string()),
    field("Start", 19, |job| job.clock.format(job.row.started_at, "Unknown")),
    field("State", 10, ShownJob::state),
    field("StdErr", 20, ShownJob::stderr),
    field("StdIn", 20, ShownJob::stdin),
    field("StdOut", 20, ShownJob::stdout),
    field("Submit", 19, ShownJob::submitted),
    field("Suspended", 10, |_| duration::long(0)),
    field("SystemComment", 15, |job| job.row.message.clone()),
    field("Timelimit", 10, |job| job.limit(duration::long)),
    field("TimelimitRaw", 10, |job| job.limit(|seconds| seconds.div_ceil(60).to_string())),
    field("TotalCPU", 10, |job| duration::precise(job.row.used.cpu_ms.unwrap_or_default())),
    field("TRESUsageInTot", 14, usage),
    field("UID", 6, ShownJob::uid),
    field("User", 9, ShownJob::user),
    field("WorkDir", 20, |job| job.row.directory.clone().unwrap_or_default()),
];

fn step_suffix(job: &ShownJob) -> String {
    job.step.as_ref().map(|step| format!(".{}", step.id)).unwrap_or_default()
}

fn total_memory(job: &ShownJob) -> Option<u64> {
    job.step.as_ref().map_or(job.row.used.peak_mem_bytes, |step| step.total_rss_bytes)
}

fn per_task(job: &ShownJob, total: Option<u64>) -> Option<u64> {
    total?.checked_div(job.step.as_ref()?.tasks.into())
}

fn allocated_cpu_secs(job: &ShownJob) -> u64 {
    (job.elapsed_secs() as f64 * job.row.resources.cpus) as u64
}

fn measured(job: &ShownJob, bytes: u64) -> String {
    job.unit.unwrap_or(SizeUnit::KILOBYTES).format(bytes.div_ceil(1024))
}

fn waited(job: &ShownJob) -> String {
    let end = job.row.started_at.or(job.row.ended_at).unwrap_or(job.clock.now());
    duration::long((end - job.row.submitted_at) as u64)
}

fn usage(job: &ShownJob) -> String {
    let used = job.row.used;
    let parts = [
        used.cpu_ms.map(|millis| format!("cpu={}", duration::long(millis / 1000))),
        used.peak_gpu_mem_bytes.map(|bytes| format!("gres/gpumem={}", measured(job, bytes))),
        used.gpu_percent.map(|percent| format!("gres/gpuutil={percent}")),
        total_memory(job).map(|bytes| format!("mem={}", measured(job, bytes))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(",")
}

fn columns(call: &Invocation<'_>) -> Result<Vec<ReportField<ShownJob>>> {
    let format = match call.options.last_of(&[OptionKey::Format, OptionKey::Brief, OptionKey::Long]) {
        Some(OptionKey::Brief) => BRIEF_FORMAT.to_owned(),
        Some(OptionKey::Long) => LONG_FORMAT.to_owned(),
        Some(_) => call.options.names(OptionKey::Format)?.join(","),
        None => DEFAULT_FORMAT.to_owned(),
    };
    let mut fields = FIELDS.to_vec();
    for field in fields.iter_mut().filter(|field| OF_JOB_ONLY.split(' ').any(|name| name == field.name)) {
        field.is_blank = |job| job.step.is_some();
    }
    fields.extend(
        UNRECORDED
            .split(' ')
            .map(|name| field::<ShownJob>(name, name.len().max(10) as i16, |_| String::new())),
    );
    let columns = report::select(&fields, &format)?;
    let empty: Vec<&str> =
        UNRECORDED.split(' ').filter(|name| columns.iter().any(|one| one.name == *name)).collect();
    if !empty.is_empty() {
        call.warn(format!("Meseta does not record {}", empty.join(", ")));
    }
    Ok(columns)
}

fn selection(options: &GivenOptions, steps: &StepSelection) -> Result<JobSelection> {
    let clock = LocalClock::read();
    let moment = |text: &str| clock.parse(text, DefaultDay::Today);
    let mut selection = JobSelection::with_jobs(options, steps.jobs())?;
    selection.filter.steps = !options.has(OptionKey::Allocations);
    let default_start = selection.filter.jobs.is_empty().then_some(moment("today")?);
    selection.filter.since = options.read(OptionKey::Start, moment)?.or(default_start);
    // The master's clock may be ahead, and "now" must include a job that was just submitted.
    selection.filter.until = options.read(OptionKey::End, moment)?.filter(|end| *end < clock.now());
    if !options.has(OptionKey::AllUsers) {
        selection.default_to_own();
    }
    Ok(selection)
}

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let options = &call.options;
    if options.has(OptionKey::HelpFormat) {
        print(&report::field_names(FIELDS))?;
        return Ok(ExitCode::SUCCESS);
    }
    let columns = columns(call)?;
    let steps = StepSelection::of(options)?;
    let selection = selection(options, &steps)?;
    let client = call.frontend.connect()?;
    if options.has(OptionKey::Batch) {
        let [job] = &selection.filter.jobs[..] else { bail!("--batch-script needs one job: add --jobs=JOB") };
        print(&batch_script(&client, job)?)?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut rows = selection.rows(call, &client)?;
    if options.has(OptionKey::Array) {
        rows = expand_arrays(&rows)?;
    }
    let unconverted = options.has(OptionKey::NoConvert).then_some(SizeUnit::MEGABYTES);
    let mut jobs = ShownJob::of_rows(rows, options.read(OptionKey::Units, SizeUnit::parse)?.or(unconverted));
    if columns.iter().any(|column| OF_FILE.contains(&column.name)) {
        load_files(&client, &mut jobs)?;
    }
    if selection.filter.steps {
        jobs = steps.expand(call, jobs);
    }
    print(&report::render(&columns, &jobs, options))?;
    Ok(ExitCode::SUCCESS)
}
