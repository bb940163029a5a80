//! Flags for the bandwidth of containers. Source: Mesos, `network/port_mapping`.

use anyhow::{Result, ensure};
use clap::Args;
use containerizer::network::{BandwidthLimit, MIN_RATE, NetworkSettings};
use protocol::notation::ByteSize;

/// Flags that limit the traffic of containers.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Network bandwidth")]
pub struct BandwidthFlags {
    /// Bytes per second that a container with its own network can send, such as 10MB (default: no limit).
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    egress_rate_limit_per_container: Option<ByteSize>,
    /// Bytes per second that a container can send for each of its CPUs, instead of a fixed limit.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    egress_rate_per_cpu: Option<ByteSize>,
    /// Lower bound of the limit that results from --egress_rate_per_cpu.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    minimum_egress_rate_limit: Option<ByteSize>,
    /// Upper bound of the limit that results from --egress_rate_per_cpu.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    maximum_egress_rate_limit: Option<ByteSize>,
    /// Bytes that a container can send above its limit after a pause.
    #[arg(long, value_name = "SIZE")]
    egress_burst: Option<ByteSize>,
    /// Bytes per second that a container can send during a burst (default: no limit).
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    egress_ceil_limit: Option<ByteSize>,
    /// Bytes per second that a container with its own network can receive, such as 10MB (default: no limit).
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    ingress_rate_limit_per_container: Option<ByteSize>,
    /// Bytes per second that a container can receive for each of its CPUs, instead of a fixed limit.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    ingress_rate_per_cpu: Option<ByteSize>,
    /// Lower bound of the limit that results from --ingress_rate_per_cpu.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    minimum_ingress_rate_limit: Option<ByteSize>,
    /// Upper bound of the limit that results from --ingress_rate_per_cpu.
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    maximum_ingress_rate_limit: Option<ByteSize>,
    /// Bytes that a container can receive above its limit after a pause.
    #[arg(long, value_name = "SIZE")]
    ingress_burst: Option<ByteSize>,
    /// Bytes per second that a container can receive during a burst (default: no limit).
    #[arg(long, value_name = "SIZE", value_parser = rate)]
    ingress_ceil_limit: Option<ByteSize>,
}

impl BandwidthFlags {
    /// Applies the flags to the settings of networks.
    ///
    /// # Errors
    /// Two flags contradict each other, or a flag would have no effect.
    pub fn apply(&self, settings: &mut NetworkSettings) -> Result<()> {
        let given = |size: Option<ByteSize>| size.map(ByteSize::bytes).filter(|bytes| *bytes > 0);
        let egress = DirectionFlags {
            fixed: given(self.egress_rate_limit_per_container),
            per_cpu: given(self.egress_rate_per_cpu),
            minimum: given(self.minimum_egress_rate_limit),
            maximum: given(self.maximum_egress_rate_limit),
            burst: given(self.egress_burst),
            peak: given(self.egress_ceil_limit),
        };
        settings.egress = egress.limit("egress")?;
        let ingress = DirectionFlags {
            fixed: given(self.ingress_rate_limit_per_container),
            per_cpu: given(self.ingress_rate_per_cpu),
            minimum: given(self.minimum_ingress_rate_limit),
            maximum: given(self.maximum_ingress_rate_limit),
            burst: given(self.ingress_burst),
            peak: given(self.ingress_ceil_limit),
        };
        settings.ingress = ingress.limit("ingress")?;
        Ok(())
    }
}

/// The flags of one direction, in bytes or bytes per second.
struct DirectionFlags {
    fixed: Option<u64>,
    per_cpu: Option<u64>,
    minimum: Option<u64>,
    maximum: Option<u64>,
    burst: Option<u64>,
    peak: Option<u64>,
}

impl DirectionFlags {
    /// Combines the flags whose names contain `direction`.
    fn limit(self, direction: &str) -> Result<Option<BandwidthLimit>> {
        let Self { fixed, per_cpu, minimum, maximum, burst, peak } = self;
        let rates = format!("--{direction}_rate_limit_per_container or --{direction}_rate_per_cpu");
        let bounds = format!("--minimum_{direction}_rate_limit and --maximum_{direction}_rate_limit");
        ensure!(fixed.is_none() || per_cpu.is_none(), "set either {rates}, not both");
        ensure!(
            per_cpu.is_some() || minimum.or(maximum).is_none(),
            "{bounds} need --{direction}_rate_per_cpu"
        );
        ensure!(maximum.is_none() || minimum <= maximum, "{bounds} contradict each other");
        if fixed.or(per_cpu).is_none() {
            ensure!(
                burst.or(peak).is_none(),
                "--{direction}_burst and --{direction}_ceil_limit need {rates}"
            );
            return Ok(None);
        }
        let minimum = fixed.or(minimum).unwrap_or_default();
        ensure!(
            peak.is_none_or(|peak| peak >= minimum),
            "--{direction}_ceil_limit is below the sustained rate"
        );
        Ok(Some(BandwidthLimit {
            minimum,
            per_cpu: per_cpu.unwrap_or_default(),
            maximum,
            peak,
            burst_bytes: burst.unwrap_or_default(),
        }))
    }
}

fn rate(text: &str) -> Result<ByteSize> {
    let size = if text == "0" { ByteSize(0) } else { text.parse()? };
    ensure!(
        !(1..MIN_RATE).contains(&size.bytes()),
        "expected at least {}, or 0 for no limit",
        ByteSize(MIN_RATE)
    );
    Ok(size)
}
