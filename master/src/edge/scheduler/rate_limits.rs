//! `--rate_limits`: delays the calls of scheduler drivers. As in Mesos, the HTTP API is exempt.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use libactor::sync::lock;
use libactor::{Counter, Pid, RateLimiter};
use protocol::messages::Call;
use serde::Deserialize;
use tokio::sync::mpsc;

use crate::core::Input;
use crate::edge::Api;

/// Number of calls that can wait if a limit names no capacity. Not in Mesos, where they are unlimited.
const DEFAULT_CAPACITY: u32 = 16_384;
/// Lowest rate, in calls per second.
const MIN_QPS: f64 = 1e-6;

/// The value of `--rate_limits`. Source of the JSON: Mesos, `RateLimits`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RateLimits {
    limits: Vec<PrincipalLimit>,
    /// Rate that all principals without an entry share.
    aggregate_default_qps: Option<f64>,
    aggregate_default_capacity: Option<u32>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PrincipalLimit {
    principal: String,
    /// Absent: the principal is not limited.
    qps: Option<f64>,
    capacity: Option<u32>,
}

/// Reason why a text is no value of `--rate_limits`.
#[derive(Debug, thiserror::Error)]
pub enum InvalidRateLimits {
    #[error(r#"{0}; expected {{"limits": [{{"principal": "NAME", "qps": 10, "capacity": 1000}}]}}"#)]
    Json(serde_json::Error),
    #[error("the principal '{0}' has two limits; remove one")]
    Duplicate(String),
    #[error("each rate and each capacity must be above 0")]
    NotPositive,
}

impl FromStr for RateLimits {
    type Err = InvalidRateLimits;

    fn from_str(json: &str) -> Result<Self, InvalidRateLimits> {
        let all: Self = serde_json::from_slice(json.as_bytes()).map_err(InvalidRateLimits::Json)?;
        for (index, limit) in all.limits.iter().enumerate() {
            if all.entry_of(Some(&limit.principal)) != index {
                return Err(InvalidRateLimits::Duplicate(limit.principal.clone()));
            }
        }
        let mut rates = (0..=all.limits.len()).filter_map(|entry| all.rate(entry));
        if rates.any(|(qps, capacity)| qps < MIN_QPS || capacity == 0) {
            return Err(InvalidRateLimits::NotPositive);
        }
        Ok(all)
    }
}

impl RateLimits {
    /// Returns the index of a principal's limit. The one after the last stands for the default.
    fn entry_of(&self, principal: Option<&str>) -> usize {
        self.limits
            .iter()
            .position(|limit| Some(limit.principal.as_str()) == principal)
            .unwrap_or(self.limits.len())
    }

    /// Returns the calls per second and the capacity of an entry, unless it is unlimited.
    fn rate(&self, entry: usize) -> Option<(f64, u32)> {
        let limit = self.limits.get(entry);
        let qps = limit.map_or(self.aggregate_default_qps, |limit| limit.qps)?;
        let capacity = limit.map_or(self.aggregate_default_capacity, |limit| limit.capacity);
        Some((qps, capacity.unwrap_or(DEFAULT_CAPACITY)))
    }
}

/// The calls that wait for their turn during a term.
#[derive(Default)]
pub(crate) struct CallThrottle {
    /// Queues by the indexes of their limits.
    queues: BTreeMap<usize, mpsc::Sender<Input>>,
    /// The index of each limited driver.
    drivers: BTreeMap<Pid, usize>,
}

/// A call was dropped, and its driver must abort. Source of the sentence: Mesos.
#[derive(Debug, thiserror::Error)]
#[error("Message mesos.scheduler.Call dropped: capacity({0}) exceeded")]
pub(crate) struct CapacityExceeded(u32);

impl CallThrottle {
    /// Forgets a driver that is not subscribed any more.
    pub(crate) fn forget(&mut self, driver: &Pid) {
        self.drivers.remove(driver);
    }

    /// Queues the exit of a driver behind its calls. Returns it if the machine must handle it now.
    pub(crate) fn pass_exit(&mut self, driver: &Pid, exit: Input) -> Option<Input> {
        let Some(queue) = self.drivers.remove(driver).and_then(|entry| self.queues.get(&entry)) else {
            return Some(exit);
        };
        Some(queue.try_send(exit).err()?.into_inner())
    }
}

/// Queues the call of a driver. Returns it if it is not limited.
pub(crate) fn pass_call(api: &Arc<Api>, input: Input) -> Result<Option<Input>, CapacityExceeded> {
    let limits = &api.rate_limits;
    let Input::Scheduler { from, subject, call } = &input else { return Ok(Some(input)) };
    // The built-in scheduler works for all principals.
    if from.address() == api.node.address() {
        return Ok(Some(input));
    }
    let mut throttle = lock(&api.throttle);
    let proven = subject.principal.as_deref().filter(|_| !subject.is_admin());
    let entry = match (&call.call, throttle.drivers.get(from)) {
        (Call::Subscribe { framework, .. }, _) => limits.entry_of(proven.or(framework.principal.as_deref())),
        (_, Some(entry)) if proven.is_none() => *entry,
        _ => limits.entry_of(proven),
    };
    message_counter(api, entry, "received").add(1);
    let processed = message_counter(api, entry, "processed");
    let Some((qps, capacity)) = limits.rate(entry) else {
        if matches!(call.call, Call::Subscribe { .. }) && entry < limits.limits.len() {
            throttle.drivers.insert(from.clone(), entry);
        }
        processed.add(1);
        return Ok(Some(input));
    };
    // As in Mesos, the first subscription does not wait.
    if matches!(call.call, Call::Subscribe { .. }) && throttle.drivers.insert(from.clone(), entry).is_none() {
        processed.add(1);
        return Ok(Some(input));
    }
    let queue = throttle.queues.entry(entry).or_insert_with(|| start_queue(api, qps, capacity, processed));
    queue.try_send(input).map(|()| None).map_err(|_| CapacityExceeded(capacity))
}

/// Returns the counter `frameworks/<principal>/messages_<stage>`. Only the principals with an entry are published,
/// so that clients cannot add metrics.
fn message_counter(api: &Api, entry: usize, stage: &str) -> Counter {
    let Some(limit) = api.rate_limits.limits.get(entry) else { return Counter::default() };
    api.node.metrics().counter(&format!("frameworks/{}/messages_{stage}", limit.principal))
}

fn start_queue(api: &Api, qps: f64, capacity: u32, processed: Counter) -> mpsc::Sender<Input> {
    let (queue, mut inputs) = mpsc::channel(capacity as usize);
    let interval = Duration::from_secs_f64(1.0 / qps);
    let limiter = RateLimiter::new(api.node.clock().clone(), interval);
    let hooks = api.hooks.clone();
    let feeder = api.feeder.clone();
    libactor::task::spawn(async move {
        while let Some(mut input) = inputs.recv().await {
            limiter.acquire().await;
            processed.add(u64::from(matches!(input, Input::Scheduler { .. })));
            hooks.decorate_input(&mut input).await;
            if feeder.feed(input).await.is_err() {
                return;
            }
            // The next call waits in the queue, where it counts against the capacity.
            limiter.ready().await;
        }
    });
    queue
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_without_an_entry_share_the_default_rate() {
        let json = r#"{"limits": [{"principal": "a", "qps": 2, "capacity": 5}, {"principal": "b"}], "aggregate_default_qps": 9}"#;
        let limits: RateLimits = json.parse().unwrap();
        let rates = ["a", "b", "c"].map(|name| limits.rate(limits.entry_of(Some(name))));
        assert_eq!(rates, [Some((2.0, 5)), None, Some((9.0, DEFAULT_CAPACITY))]);
        assert_eq!(limits.entry_of(Some("c")), limits.entry_of(None));
        for (valid, invalid) in [("\"b\"", "\"a\""), ("9", "0"), ("5", "0"), ("limits", "limit")] {
            assert!(json.replace(valid, invalid).parse::<RateLimits>().is_err(), "{invalid}");
        }
    }
}
