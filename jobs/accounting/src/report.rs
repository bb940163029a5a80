//! The sums of records by team, user, job and period.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use api::ApiError;
use api::usage::{
    EndedTask, MeasuredResource, UsageFilter, UsageGroup, UsageGrouping, UsagePeriod, UsageReport, UsageRow,
};
use jiff::civil::Date;
use jiff::tz::Offset;
use jiff::{Timestamp, ToSpan};

use crate::limits::MAX_GROUPS;
use crate::oversized::OversizedJobs;

pub(crate) const SECONDS_PER_HOUR: f64 = 3600.0;
pub(crate) const MB_PER_GB: f64 = 1024.0;
const BYTES_PER_MB: f64 = 1024.0 * 1024.0;

/// The request of a task for one resource, and its use in the same unit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResourceUse {
    pub(crate) requested: f64,
    pub(crate) used: Option<f64>,
}

impl ResourceUse {
    pub(crate) fn of(task: &EndedTask, resource: MeasuredResource) -> Self {
        let EndedTask { resources, used, .. } = task;
        match resource {
            MeasuredResource::Cpus => {
                let cpu_ms = used.cpu_ms.filter(|_| task.seconds() > 0.0);
                Self { requested: resources.cpus, used: cpu_ms.map(|ms| ms as f64 / 1000.0 / task.seconds()) }
            }
            MeasuredResource::Mem => Self {
                requested: resources.mem,
                used: used.peak_mem_bytes.map(|bytes| bytes as f64 / BYTES_PER_MB),
            },
            MeasuredResource::Gpus => {
                let busy = used.gpu_percent.map(|percent| f64::from(percent) / 100.0);
                Self { requested: resources.gpus, used: busy.map(|busy| busy * resources.gpus) }
            }
        }
    }
}

/// Amounts of one resource, multiplied by hours.
#[derive(Debug, Default)]
struct ResourceHours {
    allocated: f64,
    /// The part of the allocation whose use is known.
    measured: f64,
    used: f64,
}

impl ResourceHours {
    fn add(&mut self, amounts: ResourceUse, hours: f64) {
        self.allocated += amounts.requested * hours;
        if let Some(used) = amounts.used {
            self.measured += amounts.requested * hours;
            self.used += used * hours;
        }
    }

    fn percent(&self) -> Option<f64> {
        (self.measured > 0.0).then(|| 100.0 * self.used / self.measured)
    }
}

#[derive(Debug, Default)]
struct GroupSums {
    tasks: u64,
    failed: u64,
    cpus: ResourceHours,
    mem: ResourceHours,
    gpus: ResourceHours,
}

/// A certain day, week or month.
struct CalendarPeriod {
    first_day: Date,
    /// The start of the next period, in seconds since 1970.
    end: f64,
}

impl CalendarPeriod {
    /// Returns the period around a time, unless the calendar ends there.
    fn around(time: f64, period: UsagePeriod) -> Option<Self> {
        let day = Offset::UTC.to_datetime(Timestamp::from_second(time as i64).ok()?).date();
        let (first_day, length) = match period {
            UsagePeriod::Day => (day, 1.day()),
            UsagePeriod::Week => {
                (day.checked_sub(i32::from(day.weekday().to_monday_zero_offset()).days()).ok()?, 1.week())
            }
            UsagePeriod::Month => (day.first_of_month(), 1.month()),
        };
        let end = Offset::UTC.to_timestamp(first_day.checked_add(length).ok()?.into()).ok()?;
        Some(Self { first_day, end: end.as_second() as f64 })
    }
}

/// Adds up records.
#[derive(Debug)]
pub(crate) struct ReportBuilder {
    /// The time that counts, in seconds since 1970.
    window: Range<f64>,
    grouping: UsageGrouping,
    groups: BTreeMap<UsageGroup, GroupSums>,
    oversized: OversizedJobs,
}

impl ReportBuilder {
    pub(crate) fn new(filter: &UsageFilter, grouping: UsageGrouping) -> Self {
        let window = filter.since.unwrap_or(0.0)..filter.until.unwrap_or(f64::MAX);
        Self { window, grouping, groups: BTreeMap::new(), oversized: OversizedJobs::default() }
    }

    /// Adds a task to the sums, and to the advice about its job. Breaks if the report has too many rows.
    pub(crate) fn add(&mut self, task: &EndedTask) -> ControlFlow<()> {
        self.oversized.add(task.job.parent().as_ref().unwrap_or(&task.job), task);
        self.add_to_sums(task)
    }

    /// Divides a task among the periods in which it ran. Breaks if the report has too many rows.
    pub(crate) fn add_to_sums(&mut self, task: &EndedTask) -> ControlFlow<()> {
        let mut start = task.launched_at.max(self.window.start);
        while start <= task.ended_at && start < self.window.end {
            let period = self.grouping.period.and_then(|period| CalendarPeriod::around(start, period));
            let end = period.as_ref().map_or(self.window.end, |period| period.end.min(self.window.end));
            let group = UsageGroup {
                period: period.map(|period| period.first_day.to_string()),
                team: self.grouping.by_team.then(|| task.team.to_string()),
                account: self.grouping.by_account.then(|| task.charged_team().to_string()),
                user: self.grouping.by_user.then(|| task.user().to_owned()),
                job: self
                    .grouping
                    .by_job
                    .then(|| task.job.parent().as_ref().unwrap_or(&task.job).to_string()),
            };
            let sums = self.groups.entry(group).or_default();
            let hours = (end.min(task.ended_at) - start) / SECONDS_PER_HOUR;
            sums.cpus.add(ResourceUse::of(task, MeasuredResource::Cpus), hours);
            sums.mem.add(ResourceUse::of(task, MeasuredResource::Mem), hours);
            sums.gpus.add(ResourceUse::of(task, MeasuredResource::Gpus), hours);
            if task.ended_at < end {
                sums.tasks += 1;
                sums.failed += u64::from(task.failed);
            }
            if self.groups.len() > MAX_GROUPS {
                return ControlFlow::Break(());
            }
            start = end;
        }
        ControlFlow::Continue(())
    }

    /// Returns the report, unless it has too many rows.
    pub(crate) fn finish(self, warnings: Vec<String>) -> Result<UsageReport, ApiError> {
        if self.groups.len() > MAX_GROUPS {
            return Err(ApiError::invalid(format_args!(
                "the report would have more than {MAX_GROUPS} rows; select a team, a user or a shorter time"
            )));
        }
        let rows = self.groups.into_iter().map(|(group, sums)| UsageRow {
            group,
            tasks: sums.tasks,
            failed: sums.failed,
            cpu_hours: sums.cpus.allocated,
            mem_gb_hours: sums.mem.allocated / MB_PER_GB,
            gpu_hours: sums.gpus.allocated,
            cpu_percent: sums.cpus.percent(),
            mem_percent: sums.mem.percent(),
            gpu_percent: sums.gpus.percent(),
        });
        Ok(UsageReport { rows: rows.collect(), oversized: self.oversized.finish(), warnings })
    }
}
