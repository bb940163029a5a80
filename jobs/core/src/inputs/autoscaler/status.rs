//! The measurements and decisions of the autoscaler, for users.

use api::job_file::AutoscaleSpec;
use api::scaling::{MeasuredLoad, ScalingStatus};
use protocol::Scalar;

use super::estimate::{LoadEstimate, LoadGap, MetricLoad};
use super::{Autoscaler, ScalingView};

impl MetricLoad {
    fn describe(self) -> Option<String> {
        Some(format!("{} is {} (target {})", self.metric, self.average()?, self.target))
    }

    fn report(self) -> MeasuredLoad {
        MeasuredLoad {
            metric: self.metric,
            value: self.average().map(Scalar::as_f64),
            target: self.target.as_f64(),
        }
    }
}

impl LoadEstimate {
    /// Returns the reason for an event about a new size.
    pub(super) fn reason_for(&self, size: u32, rules: &AutoscaleSpec) -> String {
        if size == 0 {
            return format!("no requests for {}", rules.scale_down_after);
        }
        let parts: Vec<String> = self.loads.iter().filter_map(|load| load.describe()).collect();
        if parts.is_empty() { "a request has arrived".to_owned() } else { parts.join(", ") }
    }
}

impl ScalingView<'_> {
    fn explain_size(&self, rules: &AutoscaleSpec, size: u32, estimate: &LoadEstimate) -> String {
        let needed = estimate.needed.max(rules.min);
        let permitted = self.permitted_size(rules, size, needed);
        let is_updating = self.job.record.rollout.is_some();
        if !self.may_scale {
            "does not scale until the job is recovered".to_owned()
        } else if self.job.is_rolling() || (is_updating && needed < size) {
            "waits until the current version is rolled out".to_owned()
        } else if permitted > size {
            format!("scales up to {permitted} if the load stays this high")
        } else if needed > size && size == rules.max {
            format!("the load needs {needed} instances, but autoscale.max is {size}")
        } else if needed > size {
            format!(
                "the load needs {needed} instances, but a quota or a limit of the team allows no further one"
            )
        } else if estimate.gap == Some(LoadGap::Ingress) {
            "does not scale down, because reports of the ingress are missing; see 'meseta cluster ingress'"
                .to_owned()
        } else if estimate.gap == Some(LoadGap::Instance) {
            "does not scale down, because not all instances have been measured".to_owned()
        } else if needed < size {
            format!("scales down to {needed} when the load has been this low for {}", rules.scale_down_after)
        } else if size == 0 {
            "no requests arrive".to_owned()
        } else {
            "the instances suffice for the load".to_owned()
        }
    }

    /// Returns the state of the autoscaler.
    pub(crate) fn describe_scaling(&self, scaler: &Autoscaler, size: u32) -> Option<ScalingStatus> {
        let rules = self.job.spec.autoscale()?;
        let estimate = self.estimate_load(scaler, rules, size);
        Some(ScalingStatus {
            min: rules.min,
            max: rules.max,
            loads: estimate.loads.iter().map(|load| load.report()).collect(),
            measured: estimate.gap.is_none(),
            message: self.explain_size(rules, size, &estimate),
        })
    }
}
