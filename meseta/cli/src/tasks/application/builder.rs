//! Builds the images of a Compose file with Docker or buildah, and uploads them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs, io};

use anyhow::{Context, ensure};
use api::jobs::JobId;
use client::{Client, if_found};
use compose::{BuildRecipe, BuildSecret, ImageBuild};
use protocol::TeamName;
use protocol::upload::URI_PREFIX;

use super::source::LoadedApplication;
use crate::exit::usage;
use crate::output::print_note;
use crate::tasks::flags::Uploader;

const BUILDER_VARIABLE: &str = "MESETA_BUILDER";

#[derive(Clone, Copy)]
enum ImageBuilder {
    Docker,
    Buildah,
}

/// Runs a builder. Its output is progress, and must not mix with the result of our command.
fn run(command: &mut Command) -> anyhow::Result<()> {
    let program = command.get_program().display().to_string();
    let status = command.stdout(io::stderr()).status().with_context(|| format!("cannot start {program}"))?;
    ensure!(status.success(), "{program} has failed ({status}); see its output above");
    Ok(())
}

impl ImageBuilder {
    fn find() -> anyhow::Result<Option<Self>> {
        let mut all = [Self::Docker, Self::Buildah].into_iter();
        let Some(name) = env::var_os(BUILDER_VARIABLE) else {
            return Ok(all.find(|builder| builder.works()));
        };
        let chosen = all.find(|builder| name == builder.program());
        chosen.map(Some).ok_or_else(|| usage(format!("{BUILDER_VARIABLE} must be docker or buildah")))
    }

    fn program(self) -> &'static str {
        match self {
            Self::Docker => "docker",
            Self::Buildah => "buildah",
        }
    }

    fn command(self, verb: &str) -> Command {
        let mut command = Command::new(self.program());
        command.arg(verb).stdin(Stdio::null());
        command
    }

    /// Reports whether the program is installed. Docker's also fails if it cannot use its daemon.
    fn works(self) -> bool {
        self.command("version").output().is_ok_and(|output| output.status.success())
    }

    /// Builds an image, and returns its ID.
    fn build(self, build: &ImageBuild) -> anyhow::Result<String> {
        let scratch = tempfile::tempdir()?;
        let id_file = scratch.path().join("id");
        let mut command = self.command("build");
        // With these settings, unchanged sources give the same image, which restarts nothing.
        match self {
            Self::Docker => command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1"),
            Self::Buildah => command.args(["--layers", "--format=docker"]),
        };
        command.arg("--iidfile").arg(&id_file).args(&build.options);
        command.args(build.image.iter().map(|name| format!("--tag={name}")));
        match &build.recipe {
            BuildRecipe::Default => {}
            BuildRecipe::File(path) => {
                command.arg("--file").arg(path);
            }
            BuildRecipe::Inline(text) => {
                let path = scratch.path().join("Dockerfile");
                fs::write(&path, text)?;
                command.arg("--file").arg(path);
            }
        }
        for (number, (id, secret)) in build.secrets.iter().enumerate() {
            let variable = format!("MESETA_BUILD_SECRET_{number}");
            match secret {
                BuildSecret::File(path) => command.arg(format!("--secret=id={id},src={}", path.display())),
                BuildSecret::Value(value) => {
                    command.arg(format!("--secret=id={id},env={variable}")).env(variable, value)
                }
            };
        }
        run(command.arg(&build.context))?;
        Ok(fs::read_to_string(id_file).context("the builder has not named the image")?.trim().to_owned())
    }

    /// Writes an image into a directory, and returns the path of the archive.
    fn export(self, id: &str, directory: &Path) -> anyhow::Result<PathBuf> {
        let archive = directory.join("image.tar");
        match self {
            Self::Docker => run(self.command("save").arg("--output").arg(&archive).arg(id))?,
            Self::Buildah => {
                let destination = format!("docker-archive:{}", archive.display());
                run(self.command("push").args(["--quiet", id.trim_start_matches("sha256:"), &destination]))?;
            }
        }
        Ok(archive)
    }
}

impl LoadedApplication {
    /// Builds and uploads the images, and names them in their jobs.
    pub(super) fn build_images(&mut self, uploader: &mut Uploader<'_>) -> anyhow::Result<()> {
        if self.builds.is_empty() {
            return Ok(());
        }
        let Some(builder) = ImageBuilder::find()? else { return self.pull_instead() };
        // All builds come first, because an upload that no job uses could expire during a long one.
        let mut ids = BTreeMap::new();
        for (job, build) in &self.builds {
            if !ids.contains_key(build) {
                print_note(&format!("building the image of '{job}' with {}", builder.program()));
                ids.insert(
                    build,
                    builder.build(build).with_context(|| format!("cannot build 'services.{job}.build'"))?,
                );
            }
        }
        let mut uploads = BTreeMap::new();
        for job in &mut self.application.jobs {
            let Some(id) = self.builds.get(&job.name).and_then(|build| ids.get(build)) else { continue };
            if !uploads.contains_key(id) {
                let scratch = tempfile::tempdir()?;
                let archive =
                    builder.export(id, scratch.path()).context("cannot write the image to $TMPDIR")?;
                uploads.insert(id, uploader.send_image(&job.name, &archive)?);
            }
            job.image = uploads.get(id).cloned();
        }
        Ok(())
    }

    fn pull_instead(&self) -> anyhow::Result<()> {
        for (job, build) in &self.builds {
            let problem = format!("'services.{job}.build' needs buildah or a running Docker");
            let image =
                build.image.as_ref().with_context(|| format!("{problem}: install one, or set 'image'"))?;
            print_note(&format!("{problem}, so the agents pull {image} instead"));
        }
        Ok(())
    }

    /// Gives the jobs the images of their last builds, so that a plan shows only the other changes.
    pub(super) fn assume_unchanged_images(
        &mut self,
        client: &Client,
        team: Option<&TeamName>,
    ) -> anyhow::Result<()> {
        for job in self.application.jobs.iter_mut().filter(|job| self.builds.contains_key(&job.name)) {
            let name = JobId::from(format!("{}/{}", self.application.name, job.name));
            let details =
                if_found(client.job(&team.map_or_else(|| name.clone(), |team| name.or_team(team))))?;
            let current = details.and_then(|details| details.spec.task.image);
            job.image = current.filter(|image| image.starts_with(URI_PREFIX)).or(job.image.take());
        }
        if !self.builds.is_empty() {
            print_note("a plan builds no images; 'meseta up' also updates the jobs whose images change");
        }
        Ok(())
    }
}
