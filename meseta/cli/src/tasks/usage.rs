//! `meseta team usage`: the resources that ended tasks have held and used.

use std::process::ExitCode;

use anyhow::Context as _;
use api::job_file::{JobId, parse_time};
use api::usage::{
    EndedTask, MeasuredResource, OversizedJob, UsageFilter, UsageGrouping, UsagePeriod, UsageReport,
};
use clap::{Args, ValueEnum};
use protocol::notation::Span;

use super::scheduler::JobTeamArg;
use crate::connection::ConnectionArgs;
use crate::exit::usage;
use crate::output::units::{date, duration, megabytes, now, optional, size};
use crate::output::{Format, ListArgs, Listing, print_error, single_line};

/// A value of `--by`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum GroupColumn {
    Team,
    Account,
    User,
    Job,
    Day,
    Week,
    Month,
}

/// The flags of `meseta team usage`.
#[derive(Debug, Args)]
pub struct UsageArgs {
    /// Fields to group the report by
    #[arg(long, value_enum, value_name = "GROUP", value_delimiter = ',', default_value = "team,user")]
    by: Vec<GroupColumn>,
    /// List individual tasks instead of totals
    #[arg(long, conflicts_with = "by")]
    tasks: bool,
    /// Start of the report: a duration ago, a UTC date such as 2030-01-31, or a timestamp with a time zone
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = parse_moment)]
    since: f64,
    /// End of the report (exclusive), in the same formats as --since (default: now)
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    until: Option<f64>,
    /// Count only the jobs that this person has submitted
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Count only the jobs that are charged to this team
    #[arg(long, value_name = "TEAM")]
    account: Option<protocol::TeamName>,
    /// Count only this job and its runs
    #[arg(long, value_name = "JOB")]
    job: Option<String>,
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    team: JobTeamArg,
}

/// Returns seconds since 1970.
pub(super) fn parse_moment(text: &str) -> anyhow::Result<f64> {
    let time = parse_time(text).or_else(|| parse_time(&format!("{text}T00:00:00Z")));
    let ago = || text.parse().ok().map(|Span(age)| now() - age.as_secs_f64());
    time.map(|time| time.as_secs_f64()).or_else(ago).context(
        "expected a duration such as 7d, a day such as 2030-01-31, or a time such as 2030-01-31T08:00:00Z",
    )
}

impl UsageArgs {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let grouping = self.grouping()?;
        if self.until.is_some_and(|until| until <= self.since) {
            return Err(usage("--until must be later than --since, whose default is 30 days ago"));
        }
        let filter = UsageFilter {
            since: Some(self.since),
            until: self.until,
            team: self.team.selected()?,
            account: self.account,
            user: self.user,
            job: self.job.map(JobId::from),
        };
        let client = self.connection.connect()?;
        let cells = AmountStyle { is_plain: self.list.format() == Format::Csv };
        self.list.show(|| {
            if self.tasks {
                let all = client.ended_tasks(&filter).context("cannot list the ended tasks")?;
                warn(&all.warnings);
                return Ok(task_listing(all.tasks, cells));
            }
            let report = client.usage_report(&filter, grouping).context("cannot read the usage")?;
            warn(&report.warnings);
            Ok(report_listing(report, grouping, cells))
        })
    }

    fn grouping(&self) -> anyhow::Result<UsageGrouping> {
        let mut grouping = UsageGrouping::default();
        let mut periods = Vec::new();
        for column in &self.by {
            match column {
                GroupColumn::Team => grouping.by_team = true,
                GroupColumn::Account => grouping.by_account = true,
                GroupColumn::User => grouping.by_user = true,
                GroupColumn::Job => grouping.by_job = true,
                GroupColumn::Day => periods.push(UsagePeriod::Day),
                GroupColumn::Week => periods.push(UsagePeriod::Week),
                GroupColumn::Month => periods.push(UsagePeriod::Month),
            }
        }
        if periods.len() > 1 {
            return Err(usage("--by accepts only one of day, week and month"));
        }
        Ok(UsageGrouping { period: periods.pop(), ..grouping })
    }
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        print_error("", &format!("warning: {warning}"));
    }
}

/// Formats amounts for people, or as plain numbers for spreadsheets.
#[derive(Clone, Copy)]
struct AmountStyle {
    is_plain: bool,
}

impl AmountStyle {
    fn hours(self, hours: f64) -> String {
        if self.is_plain { format!("{hours:.6}") } else { format!("{hours:.2}") }
    }

    fn percent(self, percent: Option<f64>) -> String {
        optional(
            percent.map(|value| if self.is_plain { format!("{value:.1}") } else { format!("{value:.0}%") }),
        )
    }

    fn seconds(self, seconds: f64) -> String {
        if self.is_plain { format!("{seconds:.3}") } else { duration(seconds.round()) }
    }

    fn bytes(self, bytes: Option<u64>) -> String {
        if self.is_plain { optional(bytes) } else { optional(bytes.map(size)) }
    }
}

fn report_listing(mut report: UsageReport, grouping: UsageGrouping, style: AmountStyle) -> Listing {
    let names = [
        grouping.period.map(|_| "PERIOD"),
        grouping.by_team.then_some("TEAM"),
        grouping.by_account.then_some("ACCOUNT"),
        grouping.by_user.then_some("USER"),
        grouping.by_job.then_some("JOB"),
    ];
    let sums = ["TASKS", "FAILED", "CPU HOURS", "CPU USED", "GB HOURS", "MEM USED", "GPU HOURS", "GPU USED"];
    let columns: Vec<_> = names.into_iter().flatten().chain(sums).collect();
    let rows = std::mem::take(&mut report.rows);
    let mut listing = Listing::new(&columns, &[]).within(&report, "rows");
    for row in rows {
        let values =
            [&row.group.period, &row.group.team, &row.group.account, &row.group.user, &row.group.job];
        let group =
            names.iter().zip(values).filter_map(|(name, value)| name.map(|_| optional(value.as_ref())));
        let sums = [
            row.tasks.to_string(),
            row.failed.to_string(),
            style.hours(row.cpu_hours),
            style.percent(row.cpu_percent),
            style.hours(row.mem_gb_hours),
            style.percent(row.mem_percent),
            style.hours(row.gpu_hours),
            style.percent(row.gpu_percent),
        ];
        listing.push(group.chain(sums), &row);
    }
    if !report.oversized.is_empty() {
        listing.notes = vec![String::new(), "These jobs asked for much more than they used:".to_owned()];
        listing.notes.extend(report.oversized.iter().map(describe_oversized));
    }
    listing
}

fn describe_oversized(oversized: &OversizedJob) -> String {
    let OversizedJob { job, resource, requested, used, hours } = oversized;
    let amounts = match resource {
        MeasuredResource::Cpus => format!("{used:.2} of {requested} CPUs"),
        MeasuredResource::Mem => format!("{} of {} memory", megabytes(*used), megabytes(*requested)),
        MeasuredResource::Gpus => format!("{used:.2} of {requested} GPUs"),
    };
    format!("  {} used {amounts}, for {}", single_line(job), duration(hours * 3600.0))
}

fn task_listing(tasks: Vec<EndedTask>, style: AmountStyle) -> Listing {
    let mut listing = Listing::new(
        &[
            "TASK", "USER", "STATE", "EXIT", "ENDED", "TIME", "CPUS", "CPU TIME", "MEM", "PEAK MEM", "GPUS",
            "GPU USED",
        ],
        &[
            "PEAK GPU MEM",
            "JOB",
            "TEAM",
            "ACCOUNT",
            "CLASS",
            "QOS",
            "HOST",
            "SUBMITTED",
            "LAUNCHED",
            "REASON",
        ],
    );
    for task in tasks {
        let cells = [
            task.id.to_string(),
            task.user().to_owned(),
            task.state.name().trim_start_matches("TASK_").to_lowercase(),
            optional(task.exit_status),
            date(Some(task.ended_at)),
            style.seconds(task.seconds()),
            task.resources.cpus.to_string(),
            optional(task.used.cpu_ms.map(|ms| style.seconds(ms as f64 / 1000.0))),
            style.bytes(Some((task.resources.mem * 1024.0 * 1024.0) as u64)),
            style.bytes(task.used.peak_mem_bytes),
            task.resources.gpus.to_string(),
            style.percent(task.used.gpu_percent.map(f64::from)),
            style.bytes(task.used.peak_gpu_mem_bytes),
            task.job.to_string(),
            task.team.to_string(),
            task.charged_team().to_string(),
            task.class.to_string(),
            optional(task.qos),
            task.host.clone(),
            date(Some(task.submitted_at)),
            date(Some(task.launched_at)),
            optional(task.reason.as_ref()),
        ];
        listing.push(cells, &task);
    }
    listing
}
