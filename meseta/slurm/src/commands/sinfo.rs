//! `sinfo` lists partitions and nodes. Nodes that look alike in the chosen format share a line.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Result, bail};
use api::job_file::ALL_AGENTS;
use api::jobs::{NodeList, NodeReport, NodeState};

use crate::invocation::{Invocation, print};
use crate::options::{GivenOptions, OptionKey};
use crate::tables::format::{FormatField, RowFormat, field, sort};
use crate::tables::nodes::{disk, gres, state_names};
use crate::tables::{natural_order, or_null};
use crate::values::moment::LocalClock;
use crate::values::size::whole;
use crate::values::{duration, hosts};
use crate::{CLUSTER_NAME, SLURM_VERSION};

/// The nodes of one line.
struct NodeGroup {
    partition: String,
    is_default: bool,
    default_time_secs: Option<u64>,
    max_time_secs: Option<u64>,
    max_nodes: Option<u32>,
    /// The first node, which stands for all in the fields that are no sums.
    node: NodeReport,
    members: BTreeMap<String, NodeReport>,
}

/// The fields that combine the nodes of a line.
const SUMS: &[&str] = &["A", "C", "D", "F", "N"];
const FIELDS: &[FormatField<NodeGroup>] = &[
    field("a available", "AVAIL", |_| "up".into()),
    field("b features_act", "ACTIVE_FEATURES", |group| or_null(group.node.features.join(","))),
    field("c cpus", "CPUS", NodeGroup::cpus),
    field("d disk", "TMP_DISK", |group| disk(&group.node).to_string()),
    field("e freemem", "FREE_MEM", |group| {
        whole(group.node.total.mem - group.node.allocated.mem).to_string()
    }),
    field("f features", "AVAIL_FEATURES", |group| or_null(group.node.features.join(","))),
    field("g groups", "GROUPS", |_| "all".into()),
    field("h oversubscribe", "OVERSUBSCRIBE", |_| "NO".into()),
    field("l time", "TIMELIMIT", |group| {
        group.max_time_secs.map_or_else(|| "infinite".into(), duration::short)
    }),
    field("m memory", "MEMORY", |group| whole(group.node.total.mem).to_string()),
    field("n nodehost", "HOSTNAMES", |group| group.node.host.clone()),
    field("o nodeaddr", "NODE_ADDR", |group| group.node.host.clone()),
    field("p prioritytier", "PRIO_TIER", |_| "1".into()),
    field("r root", "ROOT", |_| "no".into()),
    field("s size", "JOB_SIZE", |group| match group.max_nodes {
        None => "1-infinite".into(),
        Some(1) => "1".into(),
        Some(count) => format!("1-{count}"),
    }),
    field("t statecompact", "STATE", |group| state_names(group.node.state).short.into()),
    field("u U user userlong", "USER", |_| "Unknown".into()),
    field("v version", "VERSION", |_| SLURM_VERSION.into()),
    field("w weight", "WEIGHT", |_| "1".into()),
    field("z socketcorethread", "S:C:T", |group| group.cpus() + ":1:1"),
    field("A nodeai", "NODES(A/I)", NodeGroup::busy_and_idle),
    field("B maxcpuspernode", "MAX_CPUS_PER_NODE", |_| "UNLIMITED".into()),
    field("C cpusstate", "CPUS(A/I/O/T)", NodeGroup::cpus_by_state),
    field("D nodes", "NODES", |group| group.members.len().to_string()),
    field("E reason", "REASON", |group| group.node.reason.as_deref().unwrap_or("none").into()),
    field("F nodeaiot", "NODES(A/I/O/T)", NodeGroup::nodes_by_state),
    field("G gres", "GRES", |group| gres(&group.node, group.node.total.gpus)),
    field("H timestamp", "TIMESTAMP", |group| LocalClock::read().format(group.node.reason_since, "Unknown")),
    field("L defaulttime", "DEFAULTTIME", |group| {
        group.default_time_secs.map_or_else(|| "n/a".into(), duration::short)
    }),
    field("M preemptmode", "PREEMPT_MODE", |_| "REQUEUE".into()),
    field("N nodelist", "NODELIST", NodeGroup::hosts),
    field("O cpusload", "CPU_LOAD", |_| "N/A".into()),
    field("P partition", "PARTITION", |group| {
        group.partition.clone() + if group.is_default { "*" } else { "" }
    }),
    field("R partitionname", "PARTITION", |group| group.partition.clone()),
    field("T statelong statecomplete", "STATE", |group| state_names(group.node.state).long.into()),
    field("V cluster", "CLUSTER", |_| CLUSTER_NAME.into()),
    field("X sockets", "SOCKETS", NodeGroup::cpus),
    field("Y cores", "CORES", |_| "1".into()),
    field("Z threads", "THREADS", |_| "1".into()),
    field("allocmem", "ALLOCMEM", |group| whole(group.node.allocated.mem).to_string()),
    field("gresused", "GRES_USED", |group| gres(&group.node, group.node.allocated.gpus)),
];

impl NodeGroup {
    fn cpus(&self) -> String {
        whole(self.node.total.cpus).to_string()
    }

    fn hosts(&self) -> String {
        let mut names: Vec<String> = self.members.keys().cloned().collect();
        names.sort_by_cached_key(|name| natural_order(name));
        hosts::compress(&names)
    }

    fn count(&self, states: &[NodeState]) -> usize {
        self.members.values().filter(|node| states.contains(&node.state)).count()
    }

    fn busy_and_idle(&self) -> String {
        let busy = self.count(&[NodeState::Mixed, NodeState::Allocated, NodeState::Draining]);
        format!("{busy}/{}", self.count(&[NodeState::Idle]))
    }

    fn nodes_by_state(&self) -> String {
        let other = self.count(&[NodeState::Drained, NodeState::Down]);
        format!("{}/{other}/{}", self.busy_and_idle(), self.members.len())
    }

    fn cpus_by_state(&self) -> String {
        let free = |node: &NodeReport| whole(node.total.cpus).saturating_sub(whole(node.allocated.cpus));
        let total: u64 = self.members.values().map(|node| whole(node.total.cpus)).sum();
        let idle: u64 = self.members.values().filter(|node| !node.state.is_closed()).map(free).sum();
        let other: u64 = self.members.values().filter(|node| node.state.is_closed()).map(free).sum();
        format!("{}/{idle}/{other}/{total}", total - idle - other)
    }
}

fn parse_state(text: &str) -> Result<&'static [NodeState]> {
    Ok(match text.to_ascii_lowercase().as_str() {
        "idle" => &[NodeState::Idle],
        "mix" | "mixed" => &[NodeState::Mixed],
        "alloc" | "allocated" => &[NodeState::Mixed, NodeState::Allocated],
        "drain" => &[NodeState::Draining, NodeState::Drained],
        "draining" | "drng" => &[NodeState::Draining],
        "drained" => &[NodeState::Drained],
        "down" | "no_respond" => &[NodeState::Down],
        "comp" | "completing" | "fail" | "future" | "maint" | "planned" | "reserved" | "resv" | "unknown" => {
            &[]
        }
        _ => bail!("expected idle, mixed, allocated, drain, draining, drained or down"),
    })
}

fn default_format(options: &GivenOptions) -> &'static str {
    let is_long = options.has(OptionKey::Long);
    match options.last_of(&[OptionKey::Summarize, OptionKey::Nodes, OptionKey::Reasons]) {
        Some(OptionKey::Summarize) => "%#P %.5a %.10l %.16F %N",
        Some(OptionKey::Nodes) if is_long => "%#N  %.6D %.#P %.11T %4c %.8z %.6m %.8d %.6w %.8f %20E",
        Some(OptionKey::Nodes) => "%#N  %.6D %.#P %6t",
        Some(_) if is_long => "%20E %12U %19H %6t %N",
        Some(_) => "%20E %9u %19H %N",
        None if is_long => "%#P %.5a %.10l %.10s %.4r %.8h %.10g %.6D %.11T %N",
        None => "%#P %.5a %.10l %.6D %.6t %N",
    }
}

fn groups(list: &NodeList, options: &GivenOptions, format: &RowFormat<NodeGroup>) -> Result<Vec<NodeGroup>> {
    let partitions = options.names(OptionKey::Partition)?;
    let named = options.list(OptionKey::NodeList, hosts::expand)?.concat();
    let states = options.list(OptionKey::States, parse_state)?.concat();
    let is_selected = |node: &&NodeReport| {
        let excluding = if node.state == NodeState::Down { OptionKey::Responding } else { OptionKey::Dead };
        (named.is_empty() || named.contains(&node.host))
            && (!options.has(OptionKey::States) || states.contains(&node.state))
            && (!options.has(OptionKey::Reasons) || node.reason.is_some())
            && !options.has(excluding)
    };
    let mut lines: BTreeMap<Vec<String>, NodeGroup> = BTreeMap::new();
    for node in list.nodes.iter().filter(is_selected) {
        for report in list.partitions.iter().filter(|report| node.partitions.contains(&report.name)) {
            let partition = &report.name;
            let is_default = *partition == list.default_partition;
            let is_redundant = partition == ALL_AGENTS && !is_default && node.partitions.len() > 1;
            let is_usual = partitions.is_empty() && (!is_redundant || options.has(OptionKey::AllPartitions));
            if !is_usual && !partitions.contains(partition) {
                continue;
            }
            let group = NodeGroup {
                partition: partition.clone(),
                is_default,
                default_time_secs: report.default_time_secs,
                max_time_secs: report.max_time_secs,
                max_nodes: report.max_nodes,
                node: node.clone(),
                members: BTreeMap::new(),
            };
            let distinct = format.fields().filter(|field| !field.is_among(SUMS));
            let mut key: Vec<String> = distinct.map(|field| (field.value)(&group)).collect();
            key.extend(options.has(OptionKey::Nodes).then(|| node.host.clone()));
            lines.entry(key).or_insert(group).members.insert(node.host.clone(), node.clone());
        }
    }
    Ok(lines.into_values().collect())
}

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    call.expect_no_operands()?;
    let options = &call.options;
    let format = RowFormat::of(options, FIELDS, default_format(options))?;
    let mut groups = groups(&call.frontend.connect()?.job_nodes()?, options, &format)?;
    let default_order = if options.has(OptionKey::Nodes) { "N,R" } else { "R,-t,N" };
    sort(&mut groups, FIELDS, options.text(OptionKey::Sort).unwrap_or(default_order))?;
    let with_header = !options.has(OptionKey::NoHeader);
    if with_header && (options.has(OptionKey::Long) || options.has(OptionKey::Iterate)) {
        print(&LocalClock::read().headline())?;
    }
    print(&format.render(&groups, with_header))?;
    Ok(ExitCode::SUCCESS)
}
