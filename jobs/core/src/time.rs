//! Connects the scheduler's [`Time`] with the calendar of job files, which knows only points in time.

use api::job_file::{self, Schedule};
use libactor::Time;
use protocol::UnixTime;

/// Formats a time in UTC with milliseconds, such as `2026-12-18T10:00:00.000Z`.
pub fn format_time(time: Time) -> String {
    job_file::format_time(UnixTime(time.as_nanos()))
}

/// Parses a time in ISO 8601 with an offset.
pub fn parse_time(text: &str) -> Option<Time> {
    job_file::parse_time(text).map(|time| Time::from_nanos(time.0))
}

/// Returns a time as the API reports it, in seconds since 1970.
pub fn seconds(time: Time) -> f64 {
    UnixTime(time.as_nanos()).as_secs_f64()
}

/// Returns the first scheduled time after another one, for a schedule that was submitted at `origin`.
pub(crate) fn next_run(schedule: &Schedule, after: Time, origin: Time) -> Option<Time> {
    let next = schedule.next(UnixTime(after.as_nanos()), UnixTime(origin.as_nanos()))?;
    Some(Time::from_nanos(next.0))
}

/// Reverses the function [`seconds`].
pub(crate) fn from_seconds(seconds: f64) -> Time {
    Time::from_nanos((seconds * 1e3).round() as u64 * 1_000_000)
}

/// Formats a time for people, such as `2026-12-18 10:00:00 UTC`.
pub fn format_briefly(time: Time) -> String {
    format!("{:.19} UTC", format_time(time).replace('T', " "))
}
