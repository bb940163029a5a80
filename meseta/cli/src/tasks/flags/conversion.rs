//! The job that the flags of `meseta submit` describe, for programs that compare flags with job files.

use std::collections::BTreeMap;

use api::job_file::JobFile;
use clap::{CommandFactory, FromArgMatches, Parser};

use super::{LifetimeFlags, TaskFlags};
use crate::arguments::spelling::{for_parsing, respell};

#[derive(Parser)]
#[command(no_binary_name = true)]
struct JobFlags {
    #[command(flatten)]
    task: TaskFlags,
    #[command(flatten)]
    lifetime: LifetimeFlags,
}

/// Returns the new job that `meseta submit` makes of its flags, without the defaults that depend on a cluster.
///
/// # Errors
/// A flag is unknown, or the job is invalid.
pub fn job_of_flags(words: &[String]) -> anyhow::Result<JobFile> {
    let command = JobFlags::command();
    let words = respell(&command, words, &BTreeMap::new())?.words;
    let matches = for_parsing(command).try_get_matches_from(words)?;
    let JobFlags { task, lifetime } = JobFlags::from_arg_matches(&matches)?;
    task.job(&lifetime, &[])
}
