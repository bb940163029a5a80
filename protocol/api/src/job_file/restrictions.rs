//! The features of a lone command that sidecars, several nodes or Docker exclude, each with its reason.

use super::validate::{Validity, require};
use super::{JobSpec, Sidecar, is_default};

impl JobSpec {
    pub(super) fn validate_restrictions(&self) -> Validity {
        self.task.sidecars.iter().try_for_each(|sidecar| self.restrict_sidecar(sidecar))?;
        self.restrict_parallel_tasks()?;
        self.restrict_docker()
    }

    /// A sidecar takes nothing from the job's own container, but has fewer features itself.
    fn restrict_sidecar(&self, sidecar: &Sidecar) -> Validity {
        for volume in &sidecar.volumes {
            // The volumes of an instance are identified by their places in the job's own list.
            let only_own = "is only for the job's own volumes";
            require(!volume.is_per_instance(), "sidecars.volumes.size", only_own)?;
            require(volume.from.is_none(), "sidecars.volumes.from", only_own)?;
            // A service replaces an instance as soon as its own container has ended, while the sidecars still run.
            require(
                volume.name.is_none() || volume.read_only || sidecar.init || self.service().is_none(),
                "sidecars.volumes.name",
                "needs read_only = true: in a service, only the job's own container and init containers can write to a named volume",
            )?;
        }
        // The scheduler chooses the GPUs of all containers together.
        require(
            !sidecar.resources.has_gpu_details(),
            "sidecars.resources",
            "can only have a whole number of GPUs: set gpu_type and gpu_mem in the job's own resources",
        )
    }

    fn restrict_parallel_tasks(&self) -> Validity {
        let task = &self.task;
        let is_gang = self.gang().is_some();
        let is_array = self.array().is_some();
        for (is_set, field, problem) in [
            // Each rank gets the addresses of all ranks at its launch, before a network has assigned any.
            (
                is_gang && task.network.is_some(),
                "network",
                "cannot be set for a gang, whose tasks use the addresses of their hosts",
            ),
            // A volume is on one agent at a time.
            (
                (is_gang || is_array) && task.disk().is_some(),
                "volumes.profile",
                "does not work with 'array' or 'nodes'",
            ),
            (
                is_gang && task.has_data(),
                "volumes.size",
                "does not work with 'nodes': use 'host_path' or 'scratch'",
            ),
            (
                is_gang && task.borrowed_volumes().next().is_some(),
                "volumes.from",
                "does not work with 'nodes'",
            ),
            (
                (is_gang || self.is_on_every_agent()) && task.has_named_volumes(),
                "volumes.name",
                "is on one agent, so it excludes 'nodes' and 'every_agent': use 'host_path' or 'scratch'",
            ),
            // Each index would leave a volume behind.
            (
                is_array && task.has_data(),
                "volumes.size",
                "is not for arrays: let another job own the volume, and mount it with 'from'",
            ),
        ] {
            require(!is_set, field, problem)?;
        }
        Ok(())
    }

    fn restrict_docker(&self) -> Validity {
        const NATIVE: &str = "does not work with 'docker': remove that table to run the image without Docker";
        if self.task.docker.is_none() {
            return Ok(());
        }
        let lacks_command = self.task.command.is_none();
        let has_seeds = self.task.volumes.iter().any(|volume| volume.name.is_some() || volume.scratch);
        let has_image_check = self.readiness().is_some_and(|check| check.from_image);
        for (is_set, field, problem) in [
            // Only a shell before the command can enter the directory.
            (self.task.cwd.is_some() && lacks_command, "cwd", "needs a command"),
            (
                self.task.works_in_upload() && lacks_command,
                "workplace",
                "needs a command if the job has 'docker'",
            ),
            // The supervisor of the command is outside the container, so it has neither its files nor its user.
            (
                !self.task.files.is_empty(),
                "files",
                "do not work with 'docker': remove that table to run the image without Docker",
            ),
            (self.task.is_shared(), "workplace", NATIVE),
            (self.streams().is_some(), "streams", NATIVE),
            (self.steps().is_some(), "steps", NATIVE),
            (self.task.tty, "tty", "does not work with 'docker'"),
            (
                self.task.session.is_some(),
                "docker",
                "does not work in an interactive job: submit the job, and use 'meseta exec -it'",
            ),
            // The daemon pulls and unpacks the image.
            (self.task.has_uploaded_image(), "docker", "cannot run an uploaded image: remove the table"),
            (self.task.pull_secret.is_some(), "pull_secret", NATIVE),
            (
                has_seeds,
                "volumes",
                "with 'name' or 'scratch' do not work with 'docker': use 'size' or 'shared'",
            ),
            (has_image_check, "readiness.from_image", NATIVE),
            // The daemon creates the mounts, namespaces and networks of the container.
            (
                !self.task.sidecars.is_empty(),
                "docker",
                "cannot run sidecars: remove it to run the image without Docker",
            ),
            (
                !is_default(&self.task.runtime),
                "runtime",
                "does not work with 'docker': use 'docker.parameters'",
            ),
            (self.task.read_only, "read_only", NATIVE),
            (self.task.disk().is_some(), "volumes.profile", NATIVE),
            (!self.task.extra_networks.is_empty(), "extra_networks", NATIVE),
            (
                self.task.joins_cluster_network(),
                "docker",
                "cannot join the network \"cluster\": remove it to run the image without Docker",
            ),
        ] {
            require(!is_set, field, problem)?;
        }
        Ok(())
    }
}
