//! Tracks the health of GPUs from their events and indicators. Plain data, without a clock.

use std::collections::BTreeMap;

use super::driver::events::{Event, EventKind};
use super::driver::query::HealthStatus;

/// XIDs that an application causes and that do not make the GPU unusable. Source: NVIDIA k8s-device-plugin.
const APPLICATION_XIDS: &[u64] = &[13, 31, 43, 45, 68, 109];

/// Meaning of the most common XIDs. Source: NVIDIA's XID catalog.
const XID_MEANINGS: &[(u64, &str)] = &[
    (13, "graphics engine exception"),
    (31, "GPU memory page fault"),
    (43, "GPU stopped processing"),
    (45, "cleanup after a previous error"),
    (46, "GPU stopped processing"),
    (48, "double-bit ECC error"),
    (61, "internal microcontroller breakpoint"),
    (62, "internal microcontroller halt"),
    (63, "ECC page retirement or row remapping"),
    (64, "ECC page retirement or row remapping failure"),
    (68, "video processor exception"),
    (69, "graphics engine class error"),
    (74, "NVLink error"),
    (79, "the GPU has fallen off the bus"),
    (92, "high single-bit ECC error rate"),
    (94, "contained ECC error"),
    (95, "uncontained ECC error"),
    (109, "context switch timeout"),
    (119, "GSP RPC timeout"),
    (120, "GSP error"),
    (140, "unrecovered ECC error"),
];

/// A change that follows from an event or an indicator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HealthChange {
    /// The GPU, or one of its instances, can no longer be used.
    Unhealthy {
        /// UUID. Absent if the driver does not report it, which affects all GPUs.
        gpu: Option<String>,
        /// The affected MIG GPU instance. Absent for the whole GPU.
        gpu_instance: Option<u32>,
        /// Description of the problem, for messages.
        problem: String,
    },
    /// The GPU has recovered, with all its instances.
    Healthy { gpu: String },
    /// An application on the GPU has failed; the GPU is healthy.
    ApplicationError { gpu: Option<String>, error: String },
    /// The MIG instances have changed and must be listed again.
    InstancesChanged,
}

/// The health of all GPUs, by UUID.
#[derive(Clone, Debug, Default)]
pub(super) struct HealthTracker(BTreeMap<String, GpuHealth>);

#[derive(Clone, Debug, Default)]
struct GpuHealth {
    /// Latest indicators while the GPU responded.
    last: Option<HealthStatus>,
    /// Whether the GPU has stopped responding since.
    unresponsive: bool,
    unhealthy: bool,
}

impl HealthTracker {
    /// Evaluates an event.
    pub(super) fn event(&mut self, event: Event) -> HealthChange {
        let Event { gpu, gpu_instance, kind } = event;
        let problem = match kind {
            EventKind::MigChanged => return HealthChange::InstancesChanged,
            EventKind::Xid(xid) if APPLICATION_XIDS.contains(&xid) => {
                return HealthChange::ApplicationError { gpu, error: describe_xid(xid) };
            }
            EventKind::Xid(xid) => describe_xid(xid),
            EventKind::DoubleBit => "uncorrected memory error (double-bit ECC)".to_owned(),
        };
        for (uuid, health) in &mut self.0 {
            health.unhealthy |= gpu.as_ref().is_none_or(|gpu| gpu == uuid);
        }
        if let Some(gpu) = &gpu {
            self.0.entry(gpu.clone()).or_default().unhealthy = true;
        }
        HealthChange::Unhealthy { gpu, gpu_instance, problem }
    }

    /// Evaluates the current indicators of a GPU. An unhealthy GPU counts as recovered after a reset, which
    /// shows in that it responds again, or that a counter has restarted.
    pub(super) fn status(&mut self, gpu: &str, status: HealthStatus) -> Option<HealthChange> {
        let health = self.0.entry(gpu.to_owned()).or_default();
        let unhealthy = |problem| {
            Some(HealthChange::Unhealthy { gpu: Some(gpu.to_owned()), gpu_instance: None, problem })
        };
        if let Some(problem) = status.problem {
            let reported = std::mem::replace(&mut health.unresponsive, true);
            health.unhealthy = true;
            return if reported { None } else { unhealthy(problem) };
        }
        let last = health.last.replace(status.clone());
        let before = |value: fn(&HealthStatus) -> Option<u64>| last.as_ref().and_then(value);
        let decreased = |old: Option<u64>, new: Option<u64>| old.zip(new).is_some_and(|(old, new)| new < old);
        let was_reset = std::mem::take(&mut health.unresponsive)
            || decreased(before(|status| status.energy_millijoules), status.energy_millijoules)
            || decreased(before(|status| status.uncorrected_errors), status.uncorrected_errors);
        if was_reset {
            let recovered = std::mem::take(&mut health.unhealthy);
            return recovered.then(|| HealthChange::Healthy { gpu: gpu.to_owned() });
        }
        let errors = status
            .uncorrected_errors
            .zip(before(|status| status.uncorrected_errors))
            .map_or(0, |(new, old)| new - old);
        if errors > 0 {
            health.unhealthy = true;
            return unhealthy(format!("{errors} uncorrected memory errors (double-bit ECC)"));
        }
        None
    }
}

/// Describes an XID, such as `XID 79 (the GPU has fallen off the bus)`.
fn describe_xid(xid: u64) -> String {
    match XID_MEANINGS.iter().find(|(number, _)| *number == xid) {
        Some((_, meaning)) => format!("XID {xid} ({meaning})"),
        None => format!("XID {xid} (see NVIDIA's XID catalog)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn responsive(uncorrected_errors: u64, energy_millijoules: u64) -> HealthStatus {
        HealthStatus {
            problem: None,
            uncorrected_errors: Some(uncorrected_errors),
            energy_millijoules: Some(energy_millijoules),
        }
    }

    fn unresponsive() -> HealthStatus {
        HealthStatus { problem: Some("lost".into()), ..HealthStatus::default() }
    }

    fn unhealthy(problem: &str) -> HealthChange {
        HealthChange::Unhealthy { gpu: Some("a".into()), gpu_instance: None, problem: problem.into() }
    }

    fn healthy() -> Option<HealthChange> {
        Some(HealthChange::Healthy { gpu: "a".into() })
    }

    fn xid(number: u64) -> Event {
        Event { gpu: Some("a".into()), gpu_instance: None, kind: EventKind::Xid(number) }
    }

    #[test]
    fn application_errors_do_not_make_a_gpu_unhealthy() {
        let mut health = HealthTracker::default();
        for number in APPLICATION_XIDS {
            assert!(matches!(health.event(xid(*number)), HealthChange::ApplicationError { .. }), "{number}");
        }
        assert_eq!(health.event(xid(79)), unhealthy("XID 79 (the GPU has fallen off the bus)"));
        assert_eq!(health.event(xid(777)), unhealthy("XID 777 (see NVIDIA's XID catalog)"));
    }

    #[test]
    fn gpu_that_responds_again_is_healthy() {
        let mut health = HealthTracker::default();
        assert_eq!(health.status("a", responsive(0, 10)), None);
        assert_eq!(health.status("a", unresponsive()), Some(unhealthy("lost")));
        assert_eq!(health.status("a", unresponsive()), None, "already reported");
        assert_eq!(health.status("a", responsive(0, 20)), healthy());
        assert_eq!(health.status("a", responsive(0, 30)), None);
    }

    #[test]
    fn gpu_is_healthy_after_a_reset() {
        let mut health = HealthTracker::default();
        assert_eq!(health.status("a", responsive(2, 10)), None, "errors before the agent started");
        assert!(matches!(health.event(xid(48)), HealthChange::Unhealthy { .. }));
        assert_eq!(health.status("a", responsive(2, 20)), None, "responsive, but still unhealthy");
        assert_eq!(health.status("a", responsive(0, 20)), healthy(), "the error counter has restarted");
        assert!(matches!(health.event(xid(48)), HealthChange::Unhealthy { .. }));
        assert_eq!(health.status("a", responsive(0, 1)), healthy(), "the energy counter has restarted");
    }

    #[test]
    fn memory_errors_are_detected_without_events() {
        let mut health = HealthTracker::default();
        assert_eq!(health.status("a", responsive(1, 10)), None);
        let problem = "2 uncorrected memory errors (double-bit ECC)";
        assert_eq!(health.status("a", responsive(3, 20)), Some(unhealthy(problem)));
        assert_eq!(health.status("a", HealthStatus::default()), None, "no indicators are supported");
    }
}
