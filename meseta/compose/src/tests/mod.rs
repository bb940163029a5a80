//! Tests of whole translations, from files to jobs.

mod documents;
mod services;
mod storage;

use api::job_file::JobFile;

use crate::{ComposeApplication, ComposeError, ComposeSources, default_files};

/// Translates a `compose.yaml`. In the text, a line `=== NAME` starts a further file of the project.
fn load(text: &str) -> Result<ComposeApplication, ComposeError> {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path().join("My Shop");
    for part in format!("compose.yaml\n{text}").split("\n=== ") {
        let (name, content) = part.split_once('\n').unwrap_or((part, ""));
        let path = directory.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    let variables =
        [("SET", "shell"), ("EMPTY", "")].map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    ComposeSources { files: default_files(&directory), directory, variables, ..ComposeSources::default() }
        .load()
}

fn jobs(text: &str) -> Vec<JobFile> {
    load(text).unwrap().application.jobs
}

/// Returns a file whose only service has an image and these keys, in the flow style of YAML.
fn with_keys(keys: &str) -> String {
    format!("services:\n  web: {{image: nginx, {keys}}}\n")
}

fn job(keys: &str) -> JobFile {
    jobs(&with_keys(keys)).remove(0)
}

/// Reads fields of a job file.
fn expected(fields: &str) -> JobFile {
    JobFile::parse_incomplete(fields).unwrap()
}

#[track_caller]
fn assert_refused(text: &str, part: &str) {
    let message = load(text).err().map(|error| error.to_string()).unwrap_or_default();
    assert!(message.contains(part), "expected '{part}' in '{message}'");
}

#[track_caller]
fn assert_warned(text: &str, part: &str) {
    let notes = load(text).unwrap().application.notes.join("\n");
    assert!(notes.contains(part), "expected '{part}' in '{notes}'");
}
