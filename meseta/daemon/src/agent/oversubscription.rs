//! Flags for revocable resources.

use std::time::Duration;

use agent::oversubscription::{self, FixedEstimator, LoadController, QosController, ResourceEstimator};
use agent::shell::AgentHandle;
use libactor::Clock;
use protocol::{Resources, Scalar};

use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};

pub(super) const FLAGS: FlagGroup = FlagGroup {
    title: "Oversubscription",
    flags: &[
        Flag::new(
            "resource_estimator",
            FlagKind::Text("NAME"),
            "Estimator of revocable resources: 'fixed' (default: none)",
        ),
        Flag::new(
            "oversubscribed_resources",
            FlagKind::Resources,
            "Revocable resources of the estimator 'fixed', such as cpus:4",
        ),
        Flag::new(
            "oversubscribed_resources_interval",
            FlagKind::Duration,
            "Time between two estimates; less than 1secs counts as 1secs",
        )
        .default_value("15secs"),
        Flag::new(
            "qos_controller",
            FlagKind::Text("NAME"),
            "Controller that kills containers with revocable resources: 'load' (default: none)",
        ),
        Flag::new(
            "load_threshold_5min",
            FlagKind::Text("LOAD"),
            "Load average over 5 minutes above which the controller 'load' kills",
        ),
        Flag::new(
            "load_threshold_15min",
            FlagKind::Text("LOAD"),
            "Load average over 15 minutes above which the controller 'load' kills",
        ),
        Flag::new(
            "qos_correction_interval_min",
            FlagKind::Duration,
            "Time between two runs of the controller; less than 1secs counts as 1secs",
        )
        .default_value("1secs"),
        Flag::new(
            "revocable_cpu_low_priority",
            FlagKind::Switch,
            "Give containers with revocable CPUs a hundredth of the usual share (cgroups/cpu)",
        )
        .default_value("true"),
    ],
};

/// The selected estimator and controller, with their intervals.
pub(super) struct Settings {
    estimator: Option<(Box<dyn ResourceEstimator>, Duration)>,
    controller: Option<(Box<dyn QosController>, Duration)>,
}

impl Settings {
    pub(super) fn read(flags: &Flags) -> Result<Self, FlagError> {
        Ok(Self {
            estimator: estimator(flags)?.zip(flags.duration("oversubscribed_resources_interval")),
            controller: controller(flags)?.zip(flags.duration("qos_correction_interval_min")),
        })
    }

    pub(super) fn start(self, agent: &AgentHandle, clock: &Clock) {
        if let Some((estimator, interval)) = self.estimator {
            tokio::task::spawn_local(oversubscription::estimate(
                agent.clone(),
                clock.clone(),
                interval,
                estimator,
            ));
        }
        if let Some((controller, interval)) = self.controller {
            tokio::task::spawn_local(oversubscription::control(
                agent.clone(),
                clock.clone(),
                interval,
                controller,
            ));
        }
    }
}

fn estimator(flags: &Flags) -> Result<Option<Box<dyn ResourceEstimator>>, FlagError> {
    let invalid = |problem: String| flags.invalid("oversubscribed_resources", problem);
    match flags.text("resource_estimator").unwrap_or_default() {
        "" if flags.is_set("oversubscribed_resources") => {
            Err(invalid("needs --resource_estimator=fixed".into()))
        }
        "" => Ok(None),
        "fixed" | "org_apache_mesos_FixedResourceEstimator" => {
            let resources = Resources::parse(flags.required("oversubscribed_resources")?);
            let estimator = resources.map_err(|error| error.to_string()).and_then(FixedEstimator::new);
            Ok(Some(Box::new(estimator.map_err(invalid)?)))
        }
        _ => Err(flags.invalid("resource_estimator", "the only estimator is 'fixed'")),
    }
}

fn controller(flags: &Flags) -> Result<Option<Box<dyn QosController>>, FlagError> {
    let name = flags.text("qos_controller").unwrap_or_default();
    let threshold = |flag| match flags.text(flag).map(str::parse::<Scalar>) {
        None => Ok(None),
        Some(_) if name.is_empty() => Err(flags.invalid(flag, "needs --qos_controller=load")),
        Some(Ok(load)) => Ok(Some(load.as_f64())),
        Some(Err(error)) => Err(flags.invalid(flag, error.to_string())),
    };
    let thresholds = [threshold("load_threshold_5min")?, threshold("load_threshold_15min")?];
    match name {
        "" => Ok(None),
        "load" | "org_apache_mesos_LoadQoSController" => {
            let controller = LoadController::new(thresholds, "/proc/loadavg".into());
            Ok(Some(Box::new(controller.map_err(|problem| flags.invalid("qos_controller", problem))?)))
        }
        _ => Err(flags.invalid("qos_controller", "the only controller is 'load'")),
    }
}
