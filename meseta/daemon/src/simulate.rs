//! `meseta cluster simulate`: replays a trace or the cluster's history through the scheduler.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use api::usage::UsageFilter;
use clap::Args;
use cli::connection::ConnectionArgs;
use cli::exit::usage;
use cli::output::{JsonArgs, Listing, print_progress, units};
use protocol::wire::convert;
use protocol::{Amounts, Resources, Scalar};
use simulator::{GpuReport, RecordedWorkload, ReplayReport, SimulatedCluster};

use crate::flags::parsers::duration;
use crate::scheduler::ShareFlags;

/// Maximum size of a trace, in bytes.
const MAX_TRACE_BYTES: u64 = 1 << 30;
/// Maximum number of simulated agents.
const MAX_AGENTS: usize = 200_000;
/// The resources of an agent for a trace, which counts only processors.
const TRACE_AGENT: &str = "cpus:1;mem:1024";
/// The part of the history that is replayed by default.
const DEFAULT_PERIOD: Duration = Duration::from_secs(30 * 86_400);
/// Width of a plot, in characters.
const BAR_WIDTH: f64 = 20.0;
/// Number of teams that the table shows.
const SHOWN_TEAMS: usize = 12;

/// Replay a trace or the cluster's history through the scheduler.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case")]
pub struct SimulateFlags {
    /// A file in the Standard Workload Format, or with a JSON object for each job, optionally gzipped (default: the history of the cluster).
    trace: Option<PathBuf>,
    /// Replay the tasks that have ended within this time (default: 30days).
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "trace")]
    since: Option<Duration>,
    /// Number of identical agents (default: one per processor in the trace, or the cluster's own agents).
    #[arg(long, value_name = "COUNT")]
    nodes: Option<u32>,
    /// Number of agents to add.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    add_nodes: u32,
    /// Resources per agent for --nodes and --add_nodes, such as 'cpus:64;mem:512000;gpus:8' (default: one CPU
    /// for a trace, or the cluster's largest agent).
    #[arg(long, value_name = "RESOURCES")]
    node_resources: Option<Resources>,
    /// Override a team's weight, such as ml=2; may be repeated.
    #[arg(long, value_name = "TEAM=WEIGHT", value_parser = parse_weight)]
    weight: Vec<TeamWeight>,
    /// Give a team a guarantee, such as 'ml=gpus:16'; may be repeated.
    #[arg(long, value_name = "TEAM=RESOURCES", value_parser = parse_guarantee)]
    guarantee: Vec<TeamGuarantee>,
    #[command(flatten)]
    shares: ShareFlags,
    #[command(flatten)]
    output: JsonArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Clone, Debug)]
struct TeamWeight {
    team: String,
    weight: Scalar,
}

fn parse_weight(text: &str) -> Result<TeamWeight> {
    let parsed = text
        .split_once('=')
        .and_then(|(team, weight)| Some(TeamWeight { team: team.to_owned(), weight: weight.parse().ok()? }));
    parsed
        .filter(|one| one.weight > Scalar::ZERO)
        .context("expected a team and a weight above zero, such as ml=2")
}

#[derive(Clone, Debug)]
struct TeamGuarantee {
    team: String,
    amounts: Amounts,
}

fn parse_guarantee(text: &str) -> Result<TeamGuarantee> {
    const FORM: &str = "expected a team and amounts of cpus, mem or gpus, such as 'ml=gpus:16;cpus:64'";
    let (team, list) = text.split_once('=').context(FORM)?;
    let mut amounts = Amounts::new();
    for item in list.split(';') {
        let (name, amount) = item.split_once(':').context(FORM)?;
        ensure!(["cpus", "mem", "gpus"].contains(&name), FORM);
        amounts.insert(name.to_owned(), amount.parse().ok().context(FORM)?);
    }
    Ok(TeamGuarantee { team: team.to_owned(), amounts })
}

fn read_trace(path: &Path) -> Result<String> {
    let mut source: Box<dyn Read> = Box::new(File::open(path)?);
    if path.extension().is_some_and(|extension| extension == "gz") {
        source = Box::new(flate2::read::MultiGzDecoder::new(source));
    }
    let mut bytes = Vec::new();
    let length = source.take(MAX_TRACE_BYTES).read_to_end(&mut bytes)?;
    ensure!((length as u64) < MAX_TRACE_BYTES, "it is larger than {}", units::size(MAX_TRACE_BYTES));
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

impl SimulateFlags {
    /// Replays the workload, and prints the report.
    ///
    /// # Errors
    /// The trace or the history cannot be read, or the flags do not describe a cluster for it.
    pub fn run(self) -> Result<ExitCode> {
        let mut cluster = SimulatedCluster { shares: self.shares.settings(), ..SimulatedCluster::default() };
        let workload = match &self.trace {
            Some(path) => self.load_trace(path, &mut cluster)?,
            None => self.load_history(&mut cluster)?,
        };
        for team in self.weight.iter().map(|one| &one.team).chain(self.guarantee.iter().map(|one| &one.team))
        {
            if workload.jobs.iter().all(|job| job.team != *team) {
                return Err(usage(format!(
                    "no job belongs to '{team}'; a run without --weight and --guarantee lists the teams"
                )));
            }
        }
        for TeamWeight { team, weight } in &self.weight {
            cluster.weights.insert(team.clone(), weight.millis());
        }
        for TeamGuarantee { team, amounts } in &self.guarantee {
            cluster.guarantees.insert(team.as_str().into(), amounts.clone());
        }
        print_progress(
            "cluster simulate",
            &format!("replaying {} jobs on {} agents", workload.jobs.len(), cluster.agents.len()),
        );
        let report = cluster.replay(&workload)?;
        let mut parts = vec![summary(&report), periods(&report), teams(&report)];
        parts.extend(report.gpus.as_ref().map(gpu_sizes));
        self.output.print(&report, &parts.join("\n"));
        Ok(ExitCode::SUCCESS)
    }

    fn load_trace(&self, path: &Path, cluster: &mut SimulatedCluster) -> Result<RecordedWorkload> {
        let size = self.node_resources.clone().unwrap_or(TRACE_AGENT.parse()?);
        let cpus = (size.cpus().as_f64() as u32).max(1);
        let text = read_trace(path).with_context(|| format!("cannot read {}", path.display()))?;
        let workload = if text.trim_start().starts_with('{') {
            if self.nodes.is_none() || self.node_resources.is_none() {
                return Err(usage("a workload in JSON needs --nodes and --node_resources"));
            }
            RecordedWorkload::from_json_lines(&text)?
        } else {
            RecordedWorkload::from_swf(&text, cpus)?
        };
        let nodes = self.nodes.or(workload.processors.map(|processors| processors.div_ceil(cpus)));
        let nodes = nodes.ok_or_else(|| usage("the trace does not state its MaxProcs; add --nodes"))?;
        self.add_agents(cluster, nodes, size)?;
        Ok(workload)
    }

    fn load_history(&self, cluster: &mut SimulatedCluster) -> Result<RecordedWorkload> {
        if self.node_resources.is_some() && self.nodes.is_none() && self.add_nodes == 0 {
            return Err(usage("--node_resources needs --nodes or --add_nodes"));
        }
        let client = self.connection.connect()?;
        let since = units::now() - self.since.unwrap_or(DEFAULT_PERIOD).as_secs_f64();
        let history = client.ended_tasks(&UsageFilter { since: Some(since), ..UsageFilter::default() })?;
        for warning in &history.warnings {
            print_progress("cluster simulate", warning);
        }
        cluster
            .weights
            .extend(client.roles()?.into_iter().map(|role| (role.name, (role.weight * 1e3) as u64)));
        for agent in client.agents()?.agents {
            cluster.agents.push(convert::resources(&agent.total_resources)?);
        }
        let largest = cluster.agents.iter().max_by_key(|total| (total.gpus(), total.cpus(), total.mem()));
        let size = self.node_resources.as_ref().or(largest).cloned();
        let size = size.ok_or_else(|| usage("the cluster has no agent; add --nodes and --node_resources"))?;
        if self.nodes.is_some() {
            cluster.agents.clear();
        }
        self.add_agents(cluster, self.nodes.unwrap_or(0), size)?;
        Ok(RecordedWorkload::from_history(&history.tasks))
    }

    fn add_agents(&self, cluster: &mut SimulatedCluster, nodes: u32, size: Resources) -> Result<()> {
        let count = nodes as usize + self.add_nodes as usize;
        if count > MAX_AGENTS {
            return Err(usage(format!(
                "at most {MAX_AGENTS} agents can be simulated; use larger --node_resources"
            )));
        }
        cluster.agents.extend(std::iter::repeat_n(size, count));
        Ok(())
    }
}

/// Plots a fraction from 0 to 1 beside its label.
fn bar(label: &str, fraction: f64) -> String {
    format!("{label:>5} {}", "█".repeat((fraction.clamp(0.0, 1.0) * BAR_WIDTH).round() as usize))
}

fn percent(fraction: f64) -> String {
    format!("{:.0}%", fraction * 100.0)
}

fn summary(report: &ReplayReport) -> String {
    let total = &report.total;
    let of_gpus =
        total.gpu_utilisation.map(|used| format!(", {} of the GPUs", percent(used))).unwrap_or_default();
    let mut lines = vec![
        format!(
            "jobs:                  {} on {} agents in {}",
            total.waits.jobs,
            report.agents,
            units::duration(total.length)
        ),
        format!("utilisation:           {} of the CPUs{of_gpus}", percent(total.cpu_utilisation)),
        format!("mean wait:             {:.1} minutes", total.waits.mean_wait / 60.0),
        format!("longest wait:          {:.1} hours", total.waits.longest_wait / 3600.0),
        format!("mean bounded slowdown: {:.1}", total.waits.mean_bounded_slowdown),
    ];
    if let Some(gpus) = &report.gpus {
        lines.extend(
            gpus.utilisation_while_waiting
                .map(|used| format!("while jobs wait:       {} of the GPUs are in use", percent(used))),
        );
        lines.push(format!("preempted runs:        {} of the use of GPUs", percent(gpus.preempted)));
    }
    if let Some(estimates) = &report.estimates {
        lines.push(format!(
            "estimated starts:      off by {:.1} hours in the median; {} of {} sampled jobs started later",
            estimates.median_error / 3600.0,
            percent(estimates.late),
            estimates.jobs
        ));
    }
    if report.skipped > 0 {
        lines.push(format!("skipped:               {} records without a complete run", report.skipped));
    }
    if report.not_run > 0 {
        let reason = report.first_refusal.as_deref().unwrap_or("it was still waiting at the end");
        lines.push(format!("could not run:         {} jobs; the first: {reason}", report.not_run));
    }
    lines.join("\n") + "\n"
}

fn periods(report: &ReplayReport) -> String {
    let resource = if report.total.gpu_utilisation.is_some() { "GPUS IN USE" } else { "CPUS IN USE" };
    let mut listing = Listing::new(&["FROM", "JOBS", resource, "MEAN WAIT"], &[]);
    let longest = report.periods.iter().map(|period| period.waits.mean_wait).fold(1.0, f64::max);
    for period in &report.periods {
        let used = period.gpu_utilisation.unwrap_or(period.cpu_utilisation);
        let wait = period.waits.mean_wait;
        let cells = [
            units::duration(period.start),
            period.waits.jobs.to_string(),
            bar(&percent(used), used),
            bar(&units::duration(wait), wait / longest),
        ];
        listing.push(cells, period);
    }
    listing.text()
}

fn gpu_sizes(report: &GpuReport) -> String {
    let mut listing = Listing::new(&["CLASS", "GPUS", "JOBS", "MEAN WAIT", "LONGEST WAIT"], &[]);
    for size in &report.sizes {
        let cells = [
            size.class.to_string(),
            size.gpus.to_string(),
            size.waits.jobs.to_string(),
            units::duration(size.waits.mean_wait),
            units::duration(size.waits.longest_wait),
        ];
        listing.push(cells, size);
    }
    listing.text()
}

fn teams(report: &ReplayReport) -> String {
    let mut listing = Listing::new(&["TEAM", "JOBS", "SHARE", "MEAN WAIT", "LONGEST WAIT"], &[]);
    for team in report.teams.iter().take(SHOWN_TEAMS) {
        let cells = [
            team.team.clone(),
            team.waits.jobs.to_string(),
            bar(&percent(team.share), team.share / report.teams[0].share),
            units::duration(team.waits.mean_wait),
            units::duration(team.waits.longest_wait),
        ];
        listing.push(cells, team);
    }
    let mut text = listing.text();
    if report.teams.len() > SHOWN_TEAMS {
        text += &format!("--json lists all {} teams\n", report.teams.len());
    }
    text
}
