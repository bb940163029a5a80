//! The built-in estimator and controller. Source: Mesos `FixedResourceEstimator` and `LoadQoSController`.

use std::path::PathBuf;

use protocol::resources::Value;
use protocol::{ContainerId, Resource, Resources};

use super::{AgentUsage, QosController, ResourceEstimator};

/// Offers a constant amount of revocable resources.
#[derive(Clone, Debug)]
pub struct FixedEstimator(Resources);

/// Reason why an estimator or a controller cannot work.
#[derive(Debug, thiserror::Error)]
pub enum OversubscriptionError {
    #[error("{one} cannot be oversubscribed; use amounts such as cpus:4;mem:1024")]
    Exclusive { one: Resource },
    #[error("the estimator needs resources, such as cpus:4")]
    NoResources,
    #[error("the controller needs --load_threshold_5min or --load_threshold_15min")]
    NoThreshold,
    #[error("cannot read {path}: {error}")]
    Read { path: PathBuf, error: std::io::Error },
    #[error("{path} contains no load averages")]
    NoLoad { path: PathBuf },
}

impl FixedEstimator {
    /// Creates an estimator for these resources.
    ///
    /// # Errors
    /// There are none, or one of them cannot be oversubscribed.
    pub fn new(resources: Resources) -> Result<Self, OversubscriptionError> {
        let is_exclusive = |one: &&Resource| {
            !matches!(one.value, Value::Scalar(_))
                || &*one.name == "gpus"
                || one.disk.is_some()
                || one.is_dynamically_reserved()
        };
        match resources.iter().find(is_exclusive) {
            Some(one) => Err(OversubscriptionError::Exclusive { one: one.clone() }),
            None if resources.is_empty() => Err(OversubscriptionError::NoResources),
            None => Ok(Self(resources)),
        }
    }
}

impl ResourceEstimator for FixedEstimator {
    fn estimate(&mut self, _: &AgentUsage) -> Resources {
        self.0.clone()
    }

    fn needs_measurements(&self) -> bool {
        false
    }
}

/// Kills all containers with revocable resources while a load average of the host exceeds its threshold.
#[derive(Clone, Debug)]
pub struct LoadController {
    /// Thresholds for the averages over 5 and 15 minutes.
    thresholds: [Option<f64>; 2],
    file: PathBuf,
}

impl LoadController {
    /// Creates a controller with thresholds for the averages over 5 and 15 minutes. `file` is `/proc/loadavg` outside tests.
    ///
    /// # Errors
    /// There is no threshold, or the load cannot be read.
    pub fn new(thresholds: [Option<f64>; 2], file: PathBuf) -> Result<Self, OversubscriptionError> {
        if thresholds == [None; 2] {
            return Err(OversubscriptionError::NoThreshold);
        }
        let controller = Self { thresholds, file };
        controller.overload()?;
        Ok(controller)
    }

    /// Describes the threshold that the load exceeds, if there is one.
    #[expect(clippy::disallowed_methods, reason = "these paths belong to the host's administrator")]
    fn overload(&self) -> Result<Option<String>, OversubscriptionError> {
        let path = &self.file;
        let text = std::fs::read_to_string(&self.file)
            .map_err(|error| OversubscriptionError::Read { path: path.clone(), error })?;
        let mut loads = text.split_whitespace().skip(1).map_while(|word| word.parse::<f64>().ok());
        for (minutes, threshold) in [5, 15].into_iter().zip(self.thresholds) {
            let load = loads.next().ok_or_else(|| OversubscriptionError::NoLoad { path: path.clone() })?;
            if let Some(threshold) = threshold.filter(|threshold| load > *threshold) {
                return Ok(Some(format!("the {minutes}-minute load average {load} exceeds {threshold}")));
            }
        }
        Ok(None)
    }
}

impl QosController for LoadController {
    fn corrections(&mut self, usage: &AgentUsage) -> Vec<(ContainerId, String)> {
        let overload = self.overload().inspect_err(|error| tracing::warn!(%error, "cannot check the load"));
        let Ok(Some(overload)) = overload else { return Vec::new() };
        let revocable =
            usage.allocated.iter().filter(|(_, resources)| resources.iter().any(|one| one.revocable));
        revocable
            .map(|(id, _)| (id.clone(), format!("Container preempted by QoS correction: {overload}")))
            .collect()
    }

    fn needs_measurements(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclusive_resources_cannot_be_oversubscribed() {
        for text in ["", "gpus:1", "ports:[1-2]", "disk[MOUNT:/m]:1", "cpus(a, DYNAMIC):1"] {
            assert!(FixedEstimator::new(text.parse().unwrap()).is_err(), "{text}");
        }
    }

    #[test]
    fn revocable_containers_are_selected_above_either_threshold() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let controller = || LoadController::new([Some(6.0), Some(4.0)], file.path().into());
        assert!(controller().is_err());
        let allocated = [("a", "cpus:1"), ("b", "cpus{REV}:1;mem:1")]
            .map(|(id, text)| (id.into(), text.parse().unwrap()));
        let usage = AgentUsage { allocated: allocated.into(), ..AgentUsage::default() };
        for (load, expected) in [("9.0 6.0 4.0 1/2 3", ""), ("0 6.1 0", "b"), ("0 0 4.1", "b")] {
            std::fs::write(file.path(), load).unwrap();
            let corrections = controller().unwrap().corrections(&usage);
            assert_eq!(corrections.iter().map(|(id, _)| id.as_str()).collect::<String>(), expected, "{load}");
        }
    }
}
