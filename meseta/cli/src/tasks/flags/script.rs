//! A script with `#SBATCH` lines takes the place of a job file.

use std::path::Path;

use api::job_file::{JobFile, JobKind, Workplace};
use api::jobs::SubmitRequest;
use client::Client;
use slurm::SlurmJob;

use super::{TaskFlags, files};
use crate::exit::usage;
use crate::output::print_note;

/// Returns the text of a script. It reads only regular files, because the content of a pipe would be lost.
fn script_at(path: &Path) -> Option<String> {
    files::read_description(path.is_file().then_some(path)?).ok().filter(|text| text.starts_with("#!"))
}

impl TaskFlags {
    /// Reads the directives of a script that is given as the job file or as the program. Returns the program that
    /// remains to be set, which is empty if the directives have described the job.
    ///
    /// # Errors
    /// A directive is invalid, or cannot be honoured.
    pub(in crate::tasks) fn read_script(&mut self, program: &[String]) -> anyhow::Result<Vec<String>> {
        let mut words = program.to_vec();
        if let Some(path) = self.job_file.take_if(|path| script_at(path).is_some()) {
            words.insert(0, Path::new(".").join(path).display().to_string());
        }
        let text = words.first().and_then(|path| script_at(Path::new(path)));
        let Some(text) = text.filter(|text| slurm::has_directives(text)) else {
            let has_directives = |path: &&String| {
                Path::new(path).is_file()
                    && files::read_description(Path::new(path)).is_ok_and(|text| slurm::has_directives(&text))
            };
            if let Some(path) = words.iter().take(2).find(has_directives) {
                let remedy = "start the script with #!, and submit it as the program";
                print_note(&format!("the #SBATCH lines of {path} have no effect; {remedy}"));
            }
            return Ok(words);
        };
        if self.job_file.is_some() || self.task_group.is_some() || self.command.is_some() {
            return Err(usage(
                "a script with #SBATCH lines describes the whole job; remove the job file or --command",
            ));
        }
        let job = SlurmJob::of_script(&text, &words, self.nodes)
            .map_err(|error| usage(format!("{}: {error:#}", words[0])))?;
        for warning in &job.warnings {
            print_note(warning);
        }
        self.nodes = None;
        self.script = Some(job);
        Ok(Vec::new())
    }

    /// Returns the job that the flags override.
    pub(super) fn job_of_script(&self, kind: JobKind) -> anyhow::Result<JobFile> {
        match &self.script {
            Some(_) if kind == JobKind::Service => {
                Err(usage("a service cannot have #SBATCH lines; remove them"))
            }
            Some(script) => Ok(script.to_spec().into_file()),
            None => Ok(JobFile::default()),
        }
    }

    /// Applies the directives that are no fields of the job.
    pub(super) fn complete_script(&self, request: &mut SubmitRequest, client: &Client, workplace: Workplace) {
        let Some(script) = &self.script else { return };
        request.hold = script.hold;
        request.spread = script.spread;
        if let Some(spread) = &mut request.spread {
            spread.mem_per_task &= self.mem.is_none();
            spread.gpus_per_task &= self.gpus.is_none();
        }
        let nodes = request.job.draft().members();
        if let Some(cpus) = &self.cpus
            && let Some(steps) = request.job.steps.as_deref_mut()
        {
            let tasks = if request.spread.is_some() { 1 } else { steps.tasks_on(0, nodes).max(1) };
            steps.cpus_per_task = Some((cpus.as_f64() as u32 / tasks).max(1));
        }
        if workplace == Workplace::Sandbox && request.job.workplace.is_none() {
            let remedy = "add --workplace=shared to run it here, as sbatch does";
            print_note(&format!("the script gets neither your directory nor your environment; {remedy}"));
        }
        if workplace != Workplace::Shared && script.export.is_some() {
            print_note("#SBATCH --export has no effect without --workplace=shared; use --env");
        }
        if self.notify.is_empty()
            && let Some(warning) = slurm::drop_undeliverable_mail(client, request)
        {
            print_note(&warning);
        }
    }
}
