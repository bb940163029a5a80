//! The features that the Docker runtime excludes. All other containers have all features, alone or with sidecars.

use super::validate::{Validity, require};
use super::{JobFile, JobSpec, is_default};

impl JobFile {
    pub(super) fn validate_docker(&self, job: &JobSpec) -> Validity {
        const NATIVE: &str = "does not work with 'docker': remove that table to run the image without Docker";
        if self.docker.is_none() {
            return Ok(());
        }
        let has_seeds = self.volumes.iter().any(|volume| volume.name.is_some() || volume.scratch);
        let has_image_check = self.readiness.as_ref().is_some_and(|check| check.from_image);
        for (is_set, field, problem) in [
            // The supervisor of the command is outside the container, so it has neither its files nor its user.
            (
                !self.files.is_empty(),
                "files",
                "do not work with 'docker': remove that table to run the image without Docker",
            ),
            (job.task.is_shared(), "workplace", NATIVE),
            (self.streams.is_some(), "streams", NATIVE),
            (self.steps.is_some(), "steps", NATIVE),
            (self.tty, "tty", "does not work with 'docker'"),
            (
                self.session.is_some(),
                "docker",
                "does not work in an interactive job: submit the job, and use 'meseta exec -it'",
            ),
            // The daemon pulls and unpacks the image.
            (job.task.has_uploaded_image(), "docker", "cannot run an uploaded image: remove the table"),
            (self.pull_secret.is_some(), "pull_secret", NATIVE),
            (
                has_seeds,
                "volumes",
                "with 'name' or 'scratch' do not work with 'docker': use 'size' or 'shared'",
            ),
            (has_image_check, "readiness.from_image", NATIVE),
            // The daemon creates the mounts, namespaces and networks of the container.
            (
                !self.sidecars.is_empty(),
                "docker",
                "cannot run sidecars: remove it to run the image without Docker",
            ),
            (!is_default(&self.runtime), "runtime", "does not work with 'docker': use 'docker.parameters'"),
            (self.read_only, "read_only", NATIVE),
            (job.task.disk().is_some(), "volumes.profile", NATIVE),
            (!self.extra_networks.is_empty(), "extra_networks", NATIVE),
            (
                job.task.joins_cluster_network(),
                "docker",
                "cannot join the network \"cluster\": remove it to run the image without Docker",
            ),
        ] {
            require(!is_set, field, problem)?;
        }
        Ok(())
    }
}
