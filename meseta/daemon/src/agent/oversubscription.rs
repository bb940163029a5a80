//! Flags for revocable resources.

use std::time::Duration;

use agent::oversubscription::{self, FixedEstimator, LoadController, QosController, ResourceEstimator};
use agent::shell::AgentHandle;
use clap::Args;
use libactor::Clock;
use protocol::Scalar;

use crate::flags::parsers::{ResourcesText, duration};
use crate::flags::{InvalidFlag, invalid};

/// Flags that select the estimator of revocable resources, and the controller that takes them back.
#[derive(Debug, Args)]
#[command(rename_all = "snake_case", next_help_heading = "Oversubscription")]
pub struct OversubscriptionFlags {
    /// How to estimate revocable resources; the only estimator is 'fixed' (default: none).
    #[arg(long, value_name = "NAME")]
    resource_estimator: Option<String>,
    /// Revocable resources that the 'fixed' estimator reports, such as cpus:4.
    #[arg(long, value_name = "RESOURCES")]
    oversubscribed_resources: Option<ResourcesText>,
    /// How often to estimate revocable resources, at most once per second.
    #[arg(long, value_name = "DURATION", default_value = "15secs", value_parser = duration)]
    oversubscribed_resources_interval: Duration,
    /// Set to 'load' to kill containers that use revocable resources when the host is overloaded (default: none).
    #[arg(long, value_name = "NAME")]
    qos_controller: Option<String>,
    /// The 'load' controller kills revocable containers when the 5-minute load average exceeds this value.
    #[arg(long, value_name = "LOAD")]
    load_threshold_5min: Option<Scalar>,
    /// The 'load' controller kills revocable containers when the 15-minute load average exceeds this value.
    #[arg(long, value_name = "LOAD")]
    load_threshold_15min: Option<Scalar>,
    /// How often to run --qos_controller, at most once per second.
    #[arg(long, value_name = "DURATION", default_value = "1secs", value_parser = duration)]
    qos_correction_interval_min: Duration,
}

impl OversubscriptionFlags {
    /// Creates the selected estimator and controller.
    ///
    /// # Errors
    /// A name is unknown, or a flag lacks another one that it needs.
    pub fn select(&self) -> Result<Oversubscription, InvalidFlag> {
        Ok(Oversubscription {
            estimator: self.estimator()?,
            estimate_interval: self.oversubscribed_resources_interval,
            controller: self.controller()?,
            correction_interval: self.qos_correction_interval_min,
        })
    }

    fn estimator(&self) -> Result<Option<Box<dyn ResourceEstimator>>, InvalidFlag> {
        match self.resource_estimator.as_deref().unwrap_or_default() {
            "" if self.oversubscribed_resources.is_some() => {
                Err(invalid("oversubscribed_resources", "needs --resource_estimator=fixed"))
            }
            "" => Ok(None),
            "fixed" | "org_apache_mesos_FixedResourceEstimator" => {
                let Some(given) = &self.oversubscribed_resources else {
                    return Err(invalid(
                        "resource_estimator",
                        "flag '--oversubscribed_resources' is required",
                    ));
                };
                let estimator = FixedEstimator::new(given.resources.clone());
                Ok(Some(Box::new(estimator.map_err(|problem| invalid("oversubscribed_resources", problem))?)))
            }
            _ => Err(invalid("resource_estimator", "the only estimator is 'fixed'")),
        }
    }

    fn controller(&self) -> Result<Option<Box<dyn QosController>>, InvalidFlag> {
        const NO_CONTROLLER: &str = "needs --qos_controller=load";
        match self.qos_controller.as_deref().unwrap_or_default() {
            "" if self.load_threshold_5min.is_some() => Err(invalid("load_threshold_5min", NO_CONTROLLER)),
            "" if self.load_threshold_15min.is_some() => Err(invalid("load_threshold_15min", NO_CONTROLLER)),
            "" => Ok(None),
            "load" | "org_apache_mesos_LoadQoSController" => {
                let thresholds = [self.load_threshold_5min, self.load_threshold_15min];
                let thresholds = thresholds.map(|threshold| threshold.map(Scalar::as_f64));
                let controller = LoadController::new(thresholds, "/proc/loadavg".into());
                Ok(Some(Box::new(controller.map_err(|problem| invalid("qos_controller", problem))?)))
            }
            _ => Err(invalid("qos_controller", "the only controller is 'load'")),
        }
    }
}

/// The selected estimator and controller, with their intervals.
pub struct Oversubscription {
    estimator: Option<Box<dyn ResourceEstimator>>,
    estimate_interval: Duration,
    controller: Option<Box<dyn QosController>>,
    correction_interval: Duration,
}

impl Oversubscription {
    /// Runs both for an agent, on the thread of the runtime.
    pub fn start(self, agent: &AgentHandle, clock: &Clock) {
        if let Some(estimator) = self.estimator {
            let interval = self.estimate_interval;
            libactor::task::spawn_local(oversubscription::estimate(
                agent.clone(),
                clock.clone(),
                interval,
                estimator,
            ));
        }
        if let Some(controller) = self.controller {
            let interval = self.correction_interval;
            libactor::task::spawn_local(oversubscription::control(
                agent.clone(),
                clock.clone(),
                interval,
                controller,
            ));
        }
    }
}
