//! The features that the Docker runtime excludes.

use super::validate::{Validity, require};
use super::{JobSpec, is_default};

impl JobSpec {
    pub(super) fn validate_docker(&self) -> Validity {
        const NATIVE: &str = "does not work with 'docker': remove that table to run the image without Docker";
        if self.task.docker.is_none() {
            return Ok(());
        }
        let has_seeds = self.task.volumes.iter().any(|volume| volume.name.is_some() || volume.scratch);
        let has_image_check = self.readiness().is_some_and(|check| check.from_image);
        for (is_set, field, problem) in [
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
