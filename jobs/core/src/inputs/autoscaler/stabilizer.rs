//! Keeps a service from following every swing of its load.

use std::collections::BTreeMap;
use std::time::Duration;

use api::job_file::AutoscaleSpec;
use libactor::Time;

/// The last time at which each number of instances was recommended.
#[derive(Debug, Default)]
pub(super) struct Stabilizer(BTreeMap<u32, Time>);

impl Stabilizer {
    pub(super) fn new(size: u32, now: Time) -> Self {
        Self([(size, now)].into())
    }

    /// Records a recommendation. Returns the size, moved as far as all recent recommendations agree.
    pub(super) fn advance(&mut self, recommended: u32, size: u32, rules: &AutoscaleSpec, now: Time) -> u32 {
        self.0.retain(|_, at| now.since(*at) <= rules.scale_up_after.0.max(rules.scale_down_after.0));
        self.0.insert(recommended, now);
        let lowest = self.within(rules.scale_up_after.0, now).fold(recommended, u32::min);
        let highest = self.within(rules.scale_down_after.0, now).fold(recommended, u32::max);
        size.clamp(lowest, highest)
    }

    fn within(&self, window: Duration, now: Time) -> impl Iterator<Item = u32> {
        self.0.iter().filter(move |(_, at)| now.since(**at) <= window).map(|(size, _)| *size)
    }
}
