//! The lines of `scontrol show`. They omit Slurm's keys for features that Meseta lacks.

use api::jobs::{NodeList, NodeReport, NodeState, PartitionReport};
use api::usage::RequestedResources;

use crate::tables::jobs::ShownJob;
use crate::tables::nodes::{disk, gres};
use crate::tables::{NULL, or_null};
use crate::values::size::{trackable, whole};
use crate::values::{duration, hosts};

pub(super) fn job(job: &ShownJob) -> Vec<String> {
    let row = &job.row;
    let mut identity = format!("JobId={}", job.number());
    identity
        .extend(job.indices().map(|indices| format!(" ArrayJobId={} ArrayTaskId={indices}", row.job_number)));
    identity.extend(row.array_limit.map(|limit| format!(" ArrayTaskThrottle={limit}")));
    let requeue = u8::from(job.spec.as_ref().is_none_or(|spec| !spec.placement.queue.no_requeue));
    let batch = u8::from(job.spec.as_ref().is_none_or(|spec| !spec.task.scripts.is_empty()));
    let start = job.clock.format(job.expected_start(), "Unknown");
    let end = job.clock.format(job.expected_end(), "Unknown");
    let mut lines = vec![
        format!("{identity} JobName={}", job.title()),
        format!("UserId={}({}) GroupId={}({})", job.user(), job.uid(), job.group(), job.gid()),
        format!(
            "Priority={} Nice={} Account={} QOS={}",
            job.priority(),
            job.nice(),
            job.team(),
            row.qos_or_class()
        ),
        format!("JobState={} Reason={} Dependency={}", job.state(), job.reason(), job.dependencies()),
        format!(
            "Requeue={requeue} Restarts={} BatchFlag={batch} Reboot=0 ExitCode={}",
            row.restarts,
            job.exit_code()
        ),
        format!(
            "RunTime={} TimeLimit={} TimeMin=N/A",
            duration::long(job.elapsed_secs()),
            job.limit(duration::long)
        ),
        format!("SubmitTime={} EligibleTime={}", job.submitted(), job.eligible()),
        format!("StartTime={start} EndTime={end} Deadline=N/A"),
        format!("Partition={}", row.partition),
        format!("NodeList={}", job.hosts()),
    ];
    lines.extend(row.hosts.first().map(|host| format!("BatchHost={host}")));
    lines.extend([
        format!(
            "NumNodes={} NumCPUs={} NumTasks={} CPUs/Task={}",
            row.nodes,
            job.cpus(),
            job.tasks(),
            job.cpus_per_task()
        ),
        format!("TRES={}", job.trackable()),
        format!(
            "MinCPUsNode={} MinMemoryNode={}",
            whole(job.per_node(row.resources.cpus)),
            job.memory_per_node()
        ),
        format!("Features={}", job.features()),
        format!("OverSubscribe={}", job.sharing()),
        format!("Command={}", job.command()),
        format!("WorkDir={}", row.directory.as_deref().unwrap_or(NULL)),
    ]);
    lines.extend(row.comment.as_ref().map(|comment| format!("Comment={comment}")));
    lines.extend((!row.message.is_empty()).then(|| format!("SystemComment={}", row.message)));
    if job.spec.as_ref().is_some_and(|spec| spec.streams().is_some()) {
        lines.push(format!("StdErr={}", job.stderr()));
        lines.push(format!("StdIn={}", job.stdin()));
        lines.push(format!("StdOut={}", job.stdout()));
    }
    lines.extend((row.resources.gpus > 0.0).then(|| format!("TresPerNode={}", job.gpus_per_node())));
    lines
}

pub(super) fn node(node: &NodeReport) -> Vec<String> {
    let state = match node.state {
        NodeState::Idle => "IDLE",
        NodeState::Mixed => "MIXED",
        NodeState::Allocated => "ALLOCATED",
        NodeState::Draining => "MIXED+DRAIN",
        NodeState::Drained => "IDLE+DRAIN",
        NodeState::Down => "DOWN+NOT_RESPONDING",
    };
    let NodeReport { host, total, allocated, .. } = node;
    let cpus = whole(total.cpus);
    let free = whole(total.mem - allocated.mem);
    let features = or_null(node.features.join(","));
    let mut lines = vec![
        format!("NodeName={host} CoresPerSocket=1"),
        format!("CPUAlloc={} CPUEfctv={cpus} CPUTot={cpus} CPULoad=N/A", whole(allocated.cpus)),
        format!("AvailableFeatures={features}"),
        format!("ActiveFeatures={features}"),
        format!("Gres={}", gres(node, total.gpus)),
        format!("NodeAddr={host} NodeHostName={host}"),
        format!(
            "RealMemory={} AllocMem={} FreeMem={free} Sockets={cpus}",
            whole(total.mem),
            whole(allocated.mem)
        ),
        format!("State={state} ThreadsPerCore=1 TmpDisk={}", disk(node)),
        format!("Partitions={}", node.partitions.join(",")),
        format!("CfgTRES={}", trackable(total, None, None)),
        format!(
            "AllocTRES={}",
            if allocated.cpus > 0.0 { trackable(allocated, None, None) } else { String::new() }
        ),
    ];
    lines.extend(node.reason.as_ref().map(|reason| format!("Reason={reason}")));
    lines
}

pub(super) fn partition(partition: &PartitionReport, list: &NodeList) -> Vec<String> {
    let name = partition.name.as_str();
    let mut names = Vec::new();
    let mut total = RequestedResources::default();
    for node in list.nodes.iter().filter(|node| node.partitions.iter().any(|own| own == name)) {
        names.push(node.host.clone());
        total.cpus += node.total.cpus;
        total.mem += node.total.mem;
        total.gpus += node.total.gpus;
    }
    let max_nodes = partition.max_nodes.map_or_else(|| "UNLIMITED".to_owned(), |count| count.to_string());
    let accounts = if partition.teams.is_empty() { "ALL".to_owned() } else { partition.teams.join(",") };
    let max_time = partition.max_time_secs.map_or_else(|| "UNLIMITED".to_owned(), duration::long);
    vec![
        format!("PartitionName={name}"),
        format!("AllowGroups=ALL AllowAccounts={accounts} AllowQos=ALL"),
        format!(
            "AllocNodes=ALL Default={} QoS=N/A",
            if name == list.default_partition { "YES" } else { "NO" }
        ),
        format!(
            "DefaultTime={}",
            partition.default_time_secs.map_or_else(|| "NONE".to_owned(), duration::long)
        ),
        format!("MaxNodes={max_nodes} MaxTime={max_time} MinNodes=0 MaxCPUsPerNode=UNLIMITED"),
        format!("Nodes={}", or_null(hosts::compress(&names))),
        format!("State=UP TotalCPUs={} TotalNodes={}", whole(total.cpus), names.len()),
        format!("TRES={}", trackable(&total, Some(names.len() as u32), None)),
    ]
}
