//! Cron expressions, ISO 8601 intervals and time zones. The program contains the database of zones, so that
//! all masters agree.
//!
//! When the clocks change, a job with fixed hours runs once: a skipped time moves forward by the change, and
//! a repeated time counts the first time. A job for every hour runs in every real hour.

use jiff::civil::{Date, DateTime};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use jiff::{Span, Timestamp};
use protocol::UnixTime;

use super::{Notation, ValueError};

/// Number of days within which every possible date recurs: 29 February can take eight years.
const SEARCH_DAYS: usize = 8 * 366 + 2;
const MONTHS: [&str; 12] =
    ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

fn timestamp(time: UnixTime) -> Timestamp {
    Timestamp::from_nanosecond(time.0.into()).expect("64 bits of nanoseconds end before the year 9999")
}

/// Converts a timestamp. Those before 1970 become zero, and those after 2554 have no result.
fn time(timestamp: Timestamp) -> Option<UnixTime> {
    timestamp.as_nanosecond().max(0).try_into().ok().map(UnixTime)
}

/// Formats a time in UTC with milliseconds, such as `2026-12-18T10:00:00.000Z`.
pub fn format_time(time: UnixTime) -> String {
    format!("{:.3}", timestamp(time))
}

/// Parses a time in ISO 8601 with an offset.
pub fn parse_time(text: &str) -> Option<UnixTime> {
    time(text.parse().ok()?)
}

/// A time zone of the IANA database, or a fixed offset such as `+05:30`.
#[derive(Clone, Debug, PartialEq)]
pub struct Zone(TimeZone);

impl Notation for Zone {
    fn read(name: &str) -> Result<Self, ValueError> {
        let zone = if name.starts_with(['+', '-']) {
            DateTimeParser::new().parse_time_zone(name)
        } else {
            TimeZoneDatabase::bundled().get(name)
        };
        zone.map(Self).map_err(|_| ValueError::Zone(name.to_owned()))
    }
}

/// A cron expression with five fields. Each field is a set of bits.
#[derive(Clone, Debug, PartialEq)]
pub struct Cron {
    minutes: u64,
    hours: u64,
    days: u64,
    months: u64,
    weekdays: u64,
    /// Both kinds of days are restricted, and a date needs to match only one. Source: crontab(5).
    either_day: bool,
}

/// Parses a field whose numbers repeat themselves after `period`. A range may wrap around, as `sat-sun` and
/// `22-2` do.
fn field(text: &str, min: usize, max: usize, period: usize, names: &[&str]) -> Option<u64> {
    let number = |text: &str| {
        let named = names.iter().position(|name| name.eq_ignore_ascii_case(text)).map(|index| index + min);
        named.or_else(|| text.parse().ok()).filter(|number| (min..=max).contains(number))
    };
    text.split(',').try_fold(0, |bits, part| {
        let (range, step) = part.split_once('/').unwrap_or((part, "1"));
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (number(first)?, number(last)?),
            None if range == "*" => (min, max),
            None => (number(range)?, if part.contains('/') { max } else { number(range)? }),
        };
        let step = step.parse().ok().filter(|step| *step > 0)?;
        let last = if last < first { last + period } else { last };
        let numbers = (first..=last).step_by(step).map(|number| min + (number - min) % period);
        Some(numbers.fold(bits, |bits, number| bits | 1 << number))
    })
}

fn members(bits: u64) -> impl Iterator<Item = i8> {
    (0..60).filter(move |number| bits >> number & 1 == 1)
}

impl Cron {
    fn parse(text: &str) -> Option<Self> {
        let text = match text {
            "@hourly" => "0 * * * *",
            "@daily" | "@midnight" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            other => other,
        };
        let [minutes, hours, days, months, weekdays] = text.split_whitespace().collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            minutes: field(minutes, 0, 59, 60, &[])?,
            hours: field(hours, 0, 23, 24, &[])?,
            days: field(days, 1, 31, 31, &[])?,
            months: field(months, 1, 12, 12, &MONTHS)?,
            // Sunday is 0 and 7.
            weekdays: field(weekdays, 0, 7, 7, &WEEKDAYS)?,
            either_day: !days.starts_with('*') && !weekdays.starts_with('*'),
        })
    }

    fn has_date(&self, date: Date) -> bool {
        let has = |bits: u64, number: i8| bits >> number & 1 == 1;
        let has_day = has(self.days, date.day());
        let has_weekday = has(self.weekdays, date.weekday().to_sunday_zero_offset());
        let matches_day = if self.either_day { has_day || has_weekday } else { has_day && has_weekday };
        has(self.months, date.month()) && matches_day
    }

    /// Returns the moments at which a time of day counts.
    fn moments(&self, local: DateTime, zone: &TimeZone) -> [Option<Timestamp>; 2] {
        let moment = zone.to_ambiguous_timestamp(local);
        let is_hourly = self.hours.count_ones() == 24;
        match moment.offset() {
            AmbiguousOffset::Gap { .. } if is_hourly => [None, None],
            AmbiguousOffset::Fold { .. } if is_hourly => [moment.earlier().ok(), moment.later().ok()],
            _ => [moment.compatible().ok(), None],
        }
    }

    /// Returns the first scheduled time after another one.
    pub fn next(&self, after: UnixTime, zone: Option<&Zone>) -> Option<UnixTime> {
        let zone = zone.map_or(TimeZone::UTC, |zone| zone.0.clone());
        let after = timestamp(after);
        // A skipped time of yesterday may have moved into this day.
        let dates = std::iter::successors(zone.to_datetime(after).date().yesterday().ok(), |date| {
            date.tomorrow().ok()
        });
        dates.take(SEARCH_DAYS).filter(|date| self.has_date(*date)).find_map(|date| {
            let times = members(self.hours)
                .flat_map(|hour| members(self.minutes).map(move |minute| date.at(hour, minute, 0, 0)));
            let moments = times.flat_map(|local| self.moments(local, &zone)).flatten();
            time(moments.filter(|moment| *moment > after).min()?)
        })
    }
}

impl Notation for Cron {
    fn read(text: &str) -> Result<Self, ValueError> {
        let cron = Self::parse(text).ok_or_else(|| ValueError::Cron(text.to_owned()))?;
        if cron.next(UnixTime::default(), None).is_none() {
            return Err(ValueError::ImpossibleDate(text.to_owned()));
        }
        Ok(cron)
    }
}

/// A repeating interval of ISO 8601, such as `R5/2026-12-18T10:00:00Z/PT1H`, or a period alone, such as
/// `PT1H` or `15m`.
#[derive(Clone, Debug, PartialEq)]
pub struct Interval {
    /// Number of runs; absent for no limit.
    pub repetitions: Option<u64>,
    /// Absent if the first run is at the time of the submission.
    start: Option<FirstRun>,
    period: jiff::SpanFieldwise,
}

/// The start of an interval.
#[derive(Clone, Copy, Debug, PartialEq)]
struct FirstRun {
    /// The date and the time of day as they are written.
    local: DateTime,
    /// Present if the text has an offset.
    moment: Option<Timestamp>,
}

impl Interval {
    fn parse(text: &str) -> Option<Self> {
        let (count, start, period) = match text.split('/').collect::<Vec<_>>()[..] {
            [count, start, period] => (count.strip_prefix('R')?, start, period),
            [period] => ("", "", period),
            _ => return None,
        };
        let period: Span = period.parse().ok()?;
        let first_end = Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC).checked_add(period).ok()?;
        (first_end.timestamp().as_second() >= 1).then_some(Self {
            repetitions: if count.is_empty() { None } else { Some(count.parse().ok()?) },
            start: if start.is_empty() {
                None
            } else {
                Some(FirstRun {
                    local: start.trim_end_matches('Z').parse().ok()?,
                    moment: start.parse().ok(),
                })
            },
            period: period.fieldwise(),
        })
    }

    /// Returns the number of runs in a minute, rounded up, if the period is shorter than that.
    pub fn runs_per_minute(&self) -> Option<u64> {
        let end = Timestamp::UNIX_EPOCH.checked_add(self.period.0).ok()?;
        let period_ms = u64::try_from(end.as_millisecond()).ok().filter(|ms| (1..60_000).contains(ms))?;
        Some(60_000_u64.div_ceil(period_ms))
    }

    /// Returns the first scheduled time after another one. Each time is computed from the start, so that
    /// months do not drift. A zone overrides the offset of the start, as in Chronos.
    pub fn next(&self, after: UnixTime, zone: Option<&Zone>, submitted: UnixTime) -> Option<UnixTime> {
        let own = zone.map_or(TimeZone::UTC, |zone| zone.0.clone());
        let start = match self.start {
            Some(FirstRun { moment: Some(moment), .. }) if zone.is_none() => moment.to_zoned_datetime(own),
            Some(FirstRun { local, .. }) => local.to_zoned_datetime(own).ok()?,
            None => timestamp(submitted).to_zoned_datetime(own),
        };
        let nth = |count| time(start.checked_add(self.period.0.checked_mul(count).ok()?).ok()?.timestamp());
        let mut low = 0;
        let mut high = 1_i64 << 40;
        while low < high {
            let middle = low.midpoint(high);
            if nth(middle).is_none_or(|time| time > after) {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        nth(low)
    }
}

impl Notation for Interval {
    fn read(text: &str) -> Result<Self, ValueError> {
        Self::parse(text).ok_or_else(|| ValueError::Interval(text.to_owned()))
    }
}
