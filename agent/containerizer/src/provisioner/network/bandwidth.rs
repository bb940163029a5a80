//! The bandwidth that an agent grants to each container with a network of its own.
//!
//! The limits are set inside the container's network namespace. The same code then serves the bridge and every CNI
//! plugin, and the queues disappear with the namespace. Root in an image can change the queues only if the container
//! has the capability `NET_ADMIN`.

use linux::netlink::shaping::TokenBucket;
use protocol::Resources;

/// The lowest limit, in bytes per second. A container with hardly any CPU must still be reachable. Not in Mesos.
pub const MIN_RATE: u64 = 32 << 10;

/// The flags for one direction. Rates are in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BandwidthLimit {
    /// The rate of a container without CPUs.
    pub minimum: u64,
    /// The rate for each CPU of a container; 0 gives every container the minimum.
    pub per_cpu: u64,
    pub maximum: Option<u64>,
    /// The highest rate during a burst.
    pub peak: Option<u64>,
    pub burst_bytes: u64,
}

impl BandwidthLimit {
    /// Returns the limit of a container with these resources.
    pub(super) fn bucket(self, resources: &Resources) -> TokenBucket {
        let scaled = self.per_cpu.saturating_mul(resources.cpus().millis()) / 1000;
        let bounded = scaled.max(self.minimum).min(self.maximum.unwrap_or(u64::MAX));
        TokenBucket {
            bytes_per_sec: bounded.max(MIN_RATE),
            burst_bytes: self.burst_bytes,
            peak_bytes_per_sec: self.peak,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_follows_the_cpus_within_its_bounds() {
        let limit = BandwidthLimit {
            minimum: 200_000,
            per_cpu: 1_000_000,
            maximum: Some(3_000_000),
            ..Default::default()
        };
        for (resources, rate) in [("mem:1", 200_000), ("cpus:1.5", 1_500_000), ("cpus:8", 3_000_000)] {
            assert_eq!(limit.bucket(&resources.parse().unwrap()).bytes_per_sec, rate);
        }
        assert_eq!(BandwidthLimit { minimum: 0, ..limit }.bucket(&Resources::new()).bytes_per_sec, MIN_RATE);
    }
}
