//! The table for services whose number of instances follows their load.

use protocol::Scalar;
use protocol::notation::Span;
use serde::{Deserialize, Serialize};

use super::limits::{MAX_INSTANCES, MAX_START_TIMEOUT};
use super::validate::{Validity, require};
use super::{JobSpec, Written};
use crate::scaling::LoadMetric;

/// The bounds and targets by which a service scales. With several targets, the one that needs the most instances
/// decides.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct AutoscaleSpec {
    /// The lowest number of instances. With 0, the service sleeps while it gets no requests through the ingress.
    pub min: u32,
    /// Required. The highest number of instances.
    pub max: u32,
    /// The target for the CPU use of an instance, as a percentage of its `resources.cpus`.
    pub cpu_percent: Option<u32>,
    /// The target for the utilization of an instance's GPUs, as a percentage.
    pub gpu_percent: Option<u32>,
    /// The target for the requests per second that the ingress sends to an instance.
    pub requests_per_second: Option<Written<Scalar>>,
    /// The target for the requests and streams that an instance serves at the same time.
    pub open_requests: Option<u32>,
    /// The percentage by which the load may differ from a target before the service scales.
    pub tolerance_percent: u32,
    /// How long the load must stay high before instances are added.
    pub scale_up_after: Written<Span>,
    /// How long the load must stay low before instances are removed, or the service goes to sleep.
    pub scale_down_after: Written<Span>,
    /// With `min = 0`: how long a request waits at the ingress for an instance to become ready.
    pub start_timeout: Written<Span>,
}

/// Source of the tolerance and of the two delays: Kubernetes.
impl Default for AutoscaleSpec {
    fn default() -> Self {
        Self {
            min: 1,
            max: 0,
            cpu_percent: None,
            gpu_percent: None,
            requests_per_second: None,
            open_requests: None,
            tolerance_percent: 10,
            scale_up_after: Written::of("0s"),
            scale_down_after: Written::of("5m"),
            start_timeout: Written::of("2m"),
        }
    }
}

impl AutoscaleSpec {
    /// Returns the target for one instance, if the table sets one for this metric.
    pub fn target(&self, metric: LoadMetric) -> Option<Scalar> {
        let whole = |number: u32| Scalar::from_millis(u64::from(number) * 1000);
        match metric {
            LoadMetric::CpuPercent => self.cpu_percent.map(whole),
            LoadMetric::GpuPercent => self.gpu_percent.map(whole),
            LoadMetric::RequestsPerSecond => self.requests_per_second.as_deref().copied(),
            LoadMetric::OpenRequests => self.open_requests.map(whole),
        }
    }

    /// Reports whether the agents must measure the instances.
    pub fn needs_samples(&self) -> bool {
        self.cpu_percent.is_some() || self.gpu_percent.is_some()
    }

    /// Reports whether the ingress must count the requests.
    pub fn needs_traffic(&self) -> bool {
        self.min == 0 || self.requests_per_second.is_some() || self.open_requests.is_some()
    }

    fn validate_targets(&self) -> Validity {
        for metric in LoadMetric::ALL {
            let field = format!("autoscale.{metric}");
            require(self.target(metric) != Some(Scalar::ZERO), &field, "must be more than 0")?;
        }
        require(
            self.max == self.min.max(1)
                || LoadMetric::ALL.iter().any(|metric| self.target(*metric).is_some()),
            "autoscale",
            "needs a target: set cpu_percent, gpu_percent, requests_per_second or open_requests",
        )?;
        require(self.tolerance_percent < 100, "autoscale.tolerance_percent", "must be less than 100")?;
        let highest = (100 * 100 - 1) / (100 + self.tolerance_percent);
        require(
            self.gpu_percent <= Some(highest),
            "autoscale.gpu_percent",
            &format!("can be at most {highest}, or even a fully used GPU would be within the tolerance"),
        )
    }
}

impl JobSpec {
    pub(super) fn validate_autoscale(&self) -> Validity {
        let Some(rules) = self.autoscale() else { return Ok(()) };
        require(
            (1..=MAX_INSTANCES).contains(&rules.max),
            "autoscale.max",
            &format!("must be set to a number from 1 to {MAX_INSTANCES}"),
        )?;
        require(rules.min <= rules.max, "autoscale.min", "can be at most autoscale.max")?;
        require(!self.lifecycle.single || rules.max == 1, "autoscale.max", "must be 1 for a single job")?;
        rules.validate_targets()?;
        require(
            !rules.needs_traffic() || self.task.balanced_ports().next().is_some(),
            "autoscale",
            "needs the ingress to count requests and to wake the service: give a port a route, or scale by \
             cpu_percent with a min of at least 1",
        )?;
        require(
            rules.gpu_percent.is_none() || self.task.resources.gpus.amount() > Scalar::ZERO,
            "autoscale.gpu_percent",
            "needs GPUs: remove it, or set resources.gpus",
        )?;
        require(
            rules.min == 0 || rules.start_timeout == AutoscaleSpec::default().start_timeout,
            "autoscale.start_timeout",
            "has no effect unless autoscale.min is 0: remove it",
        )?;
        require(
            !rules.start_timeout.0.is_zero() && rules.start_timeout.0 <= MAX_START_TIMEOUT,
            "autoscale.start_timeout",
            &format!("must be more than 0 and at most {}", Span(MAX_START_TIMEOUT)),
        )
    }
}
