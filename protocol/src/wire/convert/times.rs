//! Conversion of times and durations.

use std::time::Duration;

use crate::wire::v1;
use crate::{KillPolicy, Unavailability, UnixTime};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// Converts a duration. Returns `None` if it is negative.
pub fn duration(info: v1::DurationInfo) -> Option<Duration> {
    u64::try_from(info.nanoseconds).ok().map(Duration::from_nanos)
}

/// Converts a duration to Mesos's message, at most 292 years.
pub fn duration_to_wire(duration: Duration) -> v1::DurationInfo {
    v1::DurationInfo { nanoseconds: i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX) }
}

/// Converts a time. Returns `None` if it is before 1970.
pub fn time(info: v1::TimeInfo) -> Option<UnixTime> {
    u64::try_from(info.nanoseconds).ok().map(UnixTime)
}

/// Converts a time to Mesos's message, at most the year 2262.
pub fn time_to_wire(time: UnixTime) -> v1::TimeInfo {
    v1::TimeInfo { nanoseconds: i64::try_from(time.0).unwrap_or(i64::MAX) }
}

/// Converts a period of maintenance to Mesos's message.
pub fn unavailability_to_wire(period: Unavailability) -> v1::Unavailability {
    v1::Unavailability { start: time_to_wire(period.start), duration: period.duration.map(duration_to_wire) }
}

/// Converts seconds since 1970 to a time. Returns `None` for negative values and NaN.
/// [`UnixTime::as_secs_f64`] returns the same seconds again, because whole seconds and their fraction are
/// converted separately.
pub fn seconds(seconds: f64) -> Option<UnixTime> {
    if seconds.is_nan() || seconds < 0.0 {
        return None;
    }
    let whole = seconds.trunc();
    // Both casts saturate.
    let nanos = ((seconds - whole) * NANOS_PER_SECOND as f64).round() as u64;
    Some(UnixTime((whole as u64).saturating_mul(NANOS_PER_SECOND).saturating_add(nanos)))
}

/// Converts a kill policy. A negative grace period counts as zero.
pub fn kill_policy(policy: v1::KillPolicy) -> KillPolicy {
    KillPolicy::new(policy.grace_period.map(|grace| duration(grace).unwrap_or_default()))
}

/// Converts a kill policy to Mesos's message.
pub fn kill_policy_to_wire(policy: KillPolicy) -> v1::KillPolicy {
    v1::KillPolicy { grace_period: policy.grace_period.map(duration_to_wire) }
}
