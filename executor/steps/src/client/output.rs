//! Writes the output of all tasks. It runs in a thread of its own, so that a slow reader delays no signal.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::Path;

use tokio::sync::mpsc;

use super::plan::{OutputTarget, Plan};
use crate::StepError;
use crate::error::print_notice;
use crate::messages::{Output, Stream};

pub(super) enum Printed {
    Output(Output),
    Error(String),
}

struct Sink {
    file: File,
    /// The rank whose labelled line is incomplete.
    open_line: Option<u32>,
}

struct TaskDestinations {
    stdout: OutputTarget,
    stderr: OutputTarget,
}

pub(super) struct Printer {
    caller: &'static str,
    sinks: BTreeMap<OutputTarget, Sink>,
    by_rank: Vec<TaskDestinations>,
    /// The width of a rank in a label; absent without labels.
    label_width: Option<usize>,
    line_end: &'static str,
}

impl OutputTarget {
    fn path(&self) -> &Path {
        match self {
            Self::Stdout => Path::new("standard output"),
            Self::Stderr => Path::new("standard error"),
            Self::File(path) => path,
        }
    }

    fn open(&self, appends: bool) -> io::Result<File> {
        let path = match self {
            Self::Stdout => return Ok(io::stdout().as_fd().try_clone_to_owned()?.into()),
            Self::Stderr => return Ok(io::stderr().as_fd().try_clone_to_owned()?.into()),
            Self::File(path) => path,
        };
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        // The script or another step may write to the same file.
        let file = File::options().create(true).append(true).open(path)?;
        if !appends && file.metadata()?.is_file() {
            file.set_len(0)?;
        }
        Ok(file)
    }
}

impl Printer {
    pub(super) fn open(plan: &Plan<'_>) -> Result<Self, StepError> {
        let appends = plan.request.append.unwrap_or(plan.job.appends);
        let mut sinks = BTreeMap::new();
        let mut by_rank = Vec::new();
        for rank in 0..plan.grant.layout.ranks.tasks() {
            let stdout = plan.destination(rank, Stream::Stdout);
            let stderr = plan.destination(rank, Stream::Stderr);
            for destination in [&stdout, &stderr] {
                if !sinks.contains_key(destination) {
                    let file = destination.open(appends).map_err(StepError::file(destination.path()))?;
                    sinks.insert(destination.clone(), Sink { file, open_line: None });
                }
            }
            by_rank.push(TaskDestinations { stdout, stderr });
        }
        let label_width = plan.request.label.then(|| by_rank.len().saturating_sub(1).to_string().len());
        let line_end = if plan.request.pty { "\r" } else { "" };
        Ok(Self { caller: plan.request.caller, sinks, by_rank, label_width, line_end })
    }

    /// Writes until the queue is closed.
    pub(super) fn run(mut self, mut queue: mpsc::Receiver<Printed>) -> Result<(), StepError> {
        while let Some(item) = queue.blocking_recv() {
            match item {
                Printed::Output(output) => self.write(&output)?,
                Printed::Error(message) => {
                    print_notice(self.caller, format!("error: {message}{}", self.line_end))
                }
            }
        }
        Ok(())
    }

    fn write(&mut self, output: &Output) -> Result<(), StepError> {
        let task = self.by_rank.get(output.rank as usize).ok_or(StepError::NoSuchTask(output.rank))?;
        let destination = match output.stream {
            Stream::Stdout => &task.stdout,
            Stream::Stderr => &task.stderr,
        };
        let sink = self.sinks.get_mut(destination).expect("each destination must be open");
        let labelled = self.label_width.map(|width| label(output, width, &mut sink.open_line));
        sink.file
            .write_all(labelled.as_deref().unwrap_or(&output.data))
            .map_err(StepError::file(destination.path()))
    }
}

fn label(output: &Output, width: usize, open_line: &mut Option<u32>) -> Vec<u8> {
    let mut text = Vec::new();
    for line in output.data.split_inclusive(|byte| *byte == b'\n') {
        if *open_line != Some(output.rank) {
            text.extend(open_line.map(|_| b'\n'));
            text.extend_from_slice(format!("{:width$}: ", output.rank).as_bytes());
        }
        text.extend_from_slice(line);
        *open_line = (!line.ends_with(b"\n")).then_some(output.rank);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_lines_of_two_tasks_get_separate_labels() {
        let mut open_line = None;
        let pieces = [(0, "a\nb"), (0, "c"), (10, "d\n")].map(|(rank, text)| {
            label(&Output { rank, stream: Stream::Stdout, data: text.into() }, 2, &mut open_line)
        });
        assert_eq!(pieces.concat(), b" 0: a\n 0: bc\n10: d\n");
    }
}
