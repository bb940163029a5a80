//! The fields that keep a job away from agents of Apache Mesos, which would run the job without their effects.

use super::{CheckSpec, JobSpec, PortSpec, Scale, Sidecar, TaskTemplate, VolumeSpec, Workload, is_default};

impl TaskTemplate {
    /// Reports whether the job sets a field that Meseta has added to `ContainerInfo.MesosInfo`.
    fn extends_image(&self) -> bool {
        let has_any_image =
            self.image.is_some() || self.sidecars.iter().any(|sidecar| sidecar.image.is_some());
        let protects_root = self.read_only && has_any_image;
        let sets_directory = self.cwd.is_some() && self.image.is_some();
        self.docker.is_none() && (protects_root || sets_directory)
    }
}

impl Workload {
    fn needs_meseta_agent(&self) -> bool {
        match self {
            Self::Service(service) => {
                !matches!(service.scale, Scale::Fixed(_))
                    || service.ingress.is_some()
                    || service.readiness.as_ref().is_some_and(|check| check.needs_meseta_agent())
                    || !is_default(&service.on_change)
                    || !is_default(&service.discovery)
            }
            Self::Batch(batch) | Self::Scheduled { run: batch, .. } => {
                !batch.results.is_empty()
                    || batch.streams.is_some()
                    || batch.gang.as_ref().is_some_and(|gang| gang.steps.is_some())
                    || batch.signal.is_some()
                    || !batch.retry.retry_on.is_empty()
            }
        }
    }
}

impl JobSpec {
    /// Reports whether the job uses a feature that is supported only on agents of Meseta.
    pub fn needs_meseta_agent(&self) -> bool {
        // The default executor of Mesos does not stop sidecars after a success, so such a job would never end.
        let awaits_sidecar = self.batch().is_some() && self.task.sidecars.iter().any(|sidecar| !sidecar.main);
        self.workload.needs_meseta_agent()
            || awaits_sidecar
            || self.extends_execution()
            || self.task.extends_image()
            || self.task.resources.has_gpu_details()
            || self.task.ports.iter().any(PortSpec::needs_meseta_agent)
            || self.task.volumes.iter().any(VolumeSpec::needs_meseta_agent)
            || self.task.sidecars.iter().any(Sidecar::needs_meseta_agent)
            || self.task.health.as_ref().is_some_and(|check| check.needs_meseta_agent())
    }

    fn extends_execution(&self) -> bool {
        self.task.workplace.is_some()
            || self.task.project.is_some()
            || self.task.session.is_some()
            || self.task.ready.is_some()
            || self.task.has_uploaded_image()
            || !self.task.files.is_empty()
            || !is_default(&self.task.runtime)
            || self.has_sealed_words()
    }
}

impl Sidecar {
    fn needs_meseta_agent(&self) -> bool {
        // The default executor of Mesos starts all containers at once, and lets none fail.
        self.init
            || self.may_fail
            || self.ready.is_some()
            || self.resources.has_gpu_details()
            || self.volumes.iter().any(VolumeSpec::needs_meseta_agent)
            || self.health.as_ref().is_some_and(|check| check.needs_meseta_agent())
    }
}

impl PortSpec {
    fn needs_meseta_agent(&self) -> bool {
        self.loopback || self.on_host || self.route.is_some()
    }
}

impl VolumeSpec {
    fn needs_meseta_agent(&self) -> bool {
        self.profile.is_some()
            || self.name.is_some()
            || self.subpath.is_some()
            || self.local.is_some()
            || self.upload.is_some()
            || self.scratch
            || self.tmpfs
            || self.no_copy
            || self.backup.is_some()
    }
}

impl CheckSpec {
    fn needs_meseta_agent(&self) -> bool {
        !self.program.is_empty()
            || self.unready_interval.is_some()
            || self.tolerated_failures > 0
            || self.from_image
            || self.grpc.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_extensions_need_an_agent_of_meseta() {
        for (json, expected) in [
            (r#"{"command": "x", "image": "nginx", "resources": {"gpus": 2}}"#, false),
            (r#"{"volumes": [{"path": "data", "size": 1}], "health": {"command": "x"}}"#, false),
            (r#"{"title": "t", "restart": {"attempts": 3}, "end_with_rank_0": true}"#, false),
            (r#"{"queue": {"exclusive": true, "partitions": ["a"]}}"#, false),
            (r#"{"cwd": "/a"}"#, false),
            (r#"{"image": "nginx", "docker": {}, "cwd": "/a"}"#, false),
            (r#"{"image": "nginx", "cwd": "/a"}"#, true),
            (r#"{"image": "nginx", "read_only": true}"#, true),
            (r#"{"volumes": [{"path": "/a", "tmpfs": true}]}"#, true),
            (r#"{"health": {"grpc": ""}}"#, true),
            (r#"{"retry_on": [3]}"#, true),
            (r#"{"type": "service", "every_agent": true}"#, true),
            (r#"{"workplace": "shared"}"#, true),
            (r#"{"image": "upload://abc"}"#, true),
            (r#"{"resources": {"gpus": 0.5}}"#, true),
            (r#"{"ports": [{"loopback": true}]}"#, true),
            (r#"{"type": "service", "readiness": {"from_image": true}}"#, true),
            (r#"{"type": "batch", "sidecars": [{"name": "s"}]}"#, true),
            (r#"{"type": "service", "sidecars": [{"name": "s"}]}"#, false),
            (r#"{"type": "service", "sidecars": [{"name": "s", "init": true}]}"#, true),
            (r#"{"sidecars": [{"name": "s", "main": true}]}"#, false),
            (r#"{"sidecars": [{"name": "s", "main": true, "may_fail": true}]}"#, true),
            (
                r#"{"sidecars": [{"name": "s", "main": true, "volumes": [{"path": "a", "subpath": "b"}]}]}"#,
                true,
            ),
        ] {
            assert_eq!(
                serde_json::from_str::<JobSpec>(json).unwrap().needs_meseta_agent(),
                expected,
                "{json}"
            );
        }
    }
}
