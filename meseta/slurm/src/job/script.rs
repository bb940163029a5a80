//! The job of a batch script, with its array and its output files.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use api::job_file::{Array, CommandLine, Notation as _, PatternField, StreamFiles, Written};
use protocol::private_text::{is_private_mode, mark};

use super::SlurmJob;
use crate::SlurmCommand;
use crate::limits::MAX_SORTED_INDICES;
use crate::options::{GivenOptions, OptionKey, split_list};

/// The label of a job with the path of the submitted script.
pub(crate) const SCRIPT_LABEL: &str = "slurm.script";
/// The name of the script's copy. Source: Slurm.
const COPY_NAME: &str = "slurm_script";

/// A script with its arguments.
pub(crate) struct BatchScript<'a> {
    pub(crate) text: &'a str,
    /// The path and the arguments; empty if the script is no file.
    pub(crate) words: &'a [String],
}

/// Reports whether other users cannot read the file that describes a job. The path `-` is the standard input. The mode
/// of a pipe says nothing, and neither does that of the deleted file in which a shell passes a here-document.
pub fn is_private_description(path: &Path) -> bool {
    let path = if path == Path::new("-") { Path::new("/dev/stdin") } else { path };
    path.metadata().is_ok_and(|file| file.is_file() && file.nlink() > 0 && is_private_mode(file.mode()))
}

impl BatchScript<'_> {
    /// Checks the script, and returns its directives.
    pub(crate) fn directives(&self) -> Result<GivenOptions> {
        ensure!(!self.text.trim().is_empty(), "Batch script is empty!");
        ensure!(
            self.text.starts_with("#!") && !self.text.contains('\0'),
            "This does not look like a batch script. Start it with a line such as #!/bin/bash"
        );
        ensure!(!self.text.contains("\r\n"), "the script has DOS line breaks; convert it with dos2unix");
        Ok(GivenOptions::from_script(self.text)?)
    }

    /// Returns the job that runs a copy of the script.
    pub(crate) fn job(&self, options: &GivenOptions) -> Result<SlurmJob> {
        let nameless = if options.has(OptionKey::Wrap) { "wrap" } else { "sbatch" };
        let mut job = SlurmJob::of(options, self.words.first().map_or(nameless, String::as_str))?;
        let is_foreign = |line: &str| line.starts_with("#PBS") || line.starts_with("#BSUB");
        if self.text.lines().any(is_foreign) && !options.has(OptionKey::IgnorePbs) {
            job.warnings.push("#PBS and #BSUB lines have no effect: translate them to #SBATCH".to_owned());
        }
        let mut command = vec![format!("./{COPY_NAME}")];
        let path = self.words.first().map_or("-", String::as_str);
        let is_private = !options.has(OptionKey::Wrap) && is_private_description(Path::new(path));
        let text = if is_private { mark(self.text) } else { self.text.to_owned() };
        if let Some((path, arguments)) = self.words.split_first() {
            job.spec
                .task
                .labels
                .insert(SCRIPT_LABEL.to_owned(), std::path::absolute(path)?.display().to_string());
            command.extend_from_slice(arguments);
        }
        job.spec.task.scripts.insert(COPY_NAME.to_owned(), text);
        job.spec.task.command = Some(CommandLine::Words(command));
        job.batch.array = options.read(OptionKey::Array, parse_array)?;
        let file =
            |key| options.read(key, |name| if name == "none" { "/dev/null".parse() } else { name.parse() });
        let append = options.read(OptionKey::OpenMode, parse_open_mode)?.unwrap_or(false);
        job.batch.streams = Some(Box::new(StreamFiles {
            stdin: file(OptionKey::Input)?,
            stdout: file(OptionKey::Output)?,
            stderr: file(OptionKey::ErrorOutput)?,
            append,
            truncate: !append,
        }));
        job.warn_of_common_files();
        Ok(job)
    }
}

impl SlurmJob {
    /// Warns if an output file retains the results of earlier jobs. In Slurm, each task of the array would empty it.
    fn warn_of_common_files(&mut self) {
        let has_tasks = self.batch.array.as_ref().is_some_and(|array| array.size() > 1);
        let Some(streams) = self.batch.streams.as_ref().filter(|streams| has_tasks && !streams.append) else {
            return;
        };
        let unique = [PatternField::Job, PatternField::JobAndStep, PatternField::Index];
        for file in streams.stdout.iter().chain(&streams.stderr) {
            if !unique.into_iter().any(|field| file.contains(field)) && !file.to_string().starts_with("/dev/")
            {
                self.warnings.push(format!("all tasks append to {file}, which is not emptied: add %a to its name, or --open-mode=append"));
            }
        }
    }

    /// Returns the job of a script with `#SBATCH` lines, for `meseta submit`. `words` are the script's path and its
    /// arguments, and `nodes` overrides the script's number of nodes.
    ///
    /// # Errors
    /// A directive is invalid, or cannot be honoured.
    pub fn of_script(text: &str, words: &[String], nodes: Option<u32>) -> Result<Self> {
        let script = BatchScript { text, words };
        let flag = nodes.map(|nodes| format!("--nodes={nodes}"));
        let options = script
            .directives()?
            .overridden_by(GivenOptions::from_words(SlurmCommand::Sbatch, flag.as_slice())?);
        ensure!(
            !options.has(OptionKey::TestOnly),
            "remove --test-only from the script, and use 'meseta job plan'"
        );
        // The author of a script may not read the submitter's files, and the hosts in them would become public.
        let names_file = |key| options.text(key).is_some_and(|text| text.contains('/'));
        ensure!(
            !options.has(OptionKey::NodeFile)
                && !names_file(OptionKey::NodeList)
                && !names_file(OptionKey::Exclude),
            "only sbatch reads hosts from files; list them in --nodelist or --exclude"
        );
        let mut job = script.job(&options)?;
        for word in options.to_words(|key| {
            matches!(key, OptionKey::Wait | OptionKey::Parsable | OptionKey::Propagate | OptionKey::Wrap)
        }) {
            job.warnings.push(format!("#SBATCH {word} has no effect here: it controls the command sbatch"));
        }
        Ok(job)
    }
}

/// Returns whether output is appended.
pub(crate) fn parse_open_mode(text: &str) -> Result<bool> {
    match text.to_ascii_lowercase().as_str() {
        "a" | "append" => Ok(true),
        "t" | "truncate" => Ok(false),
        _ => bail!("expected append or truncate"),
    }
}

/// Reads indices. Unlike job files, Slurm allows brackets, repetitions and any order.
fn parse_array(text: &str) -> Result<Written<Array>> {
    let text = text.trim_end_matches("%0").replace(['[', ']'], "");
    if let Ok(array) = text.parse() {
        return Ok(array);
    }
    let (list, limit) = text.split_at(text.find('%').unwrap_or(text.len()));
    let mut indices = BTreeSet::new();
    let mut count = 0;
    for item in split_list(list) {
        let part = Array::read(item)?;
        count += part.size() as usize;
        ensure!(count <= MAX_SORTED_INDICES, "list this many indices in ascending order");
        indices.extend((0..part.size()).map(|element| u64::from(part.index(element))));
    }
    let ranges = indices.into_iter().map(|index| (index, index)).collect();
    Ok((Array::format(&ranges) + limit).parse()?)
}
