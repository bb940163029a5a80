//! Explains why a text was rejected as a job file. Nothing here decides whether a file is valid.
//!
//! serde stops at the first mistake, and describes it in the terms of Rust. To find all mistakes, each field is
//! read as a job of its own, which works because the other fields have defaults.

use std::ops::Range;

use serde_json::Value;

use super::limits::{MAX_INSPECTED_FIELDS, MAX_PROBLEMS};
use super::nesting::from_toml;
use super::outline::{FileOutline, PathStep, is_json};
use super::shape::FieldShape;
use super::{FileProblem, JobFile, JobFileError, SpecError, habits};

/// Explains a text that the parser has rejected with this message at these bytes.
pub(super) fn malformed(text: &str, message: &str, span: Option<Range<usize>>) -> JobFileError {
    let document: Option<Value> =
        if is_json(text) { serde_json::from_slice(text.as_bytes()).ok() } else { from_toml(text).ok() };
    let mut problems = match document {
        Some(document) => find_problems(text, &[], &document),
        None => habits::foreign_format(text).into_iter().collect(),
    };
    if problems.is_empty() {
        problems.push(syntax_problem(text, message, span));
    }
    JobFileError { problems }
}

/// Explains a job at a path of a larger file, which serde has rejected with this message.
pub(crate) fn malformed_part(text: &str, root: &[PathStep<'_>], job: &Value, message: &str) -> JobFileError {
    let problems = find_problems(text, root, job);
    if problems.is_empty() { problem_at(text, root, message) } else { JobFileError { problems } }
}

fn find_problems(text: &str, root: &[PathStep<'_>], job: &Value) -> Vec<FileProblem> {
    FileOutline::with(text, |outline| {
        let mut search = ProblemSearch { text, outline, root, problems: Vec::new(), inspected: 0 };
        search.inspect_table(&[], job, FieldShape::of_job());
        search.problems.sort_by_key(|problem| problem.place);
        search.problems
    })
}

/// Describes an error of the parser, with the repaired line if that is obvious.
pub(crate) fn syntax_problem(text: &str, message: &str, span: Option<Range<usize>>) -> FileProblem {
    let mut problem = FileProblem::new(text, span, message, None);
    let line = problem.place.and_then(|place| text.lines().nth(place.line - 1));
    problem.remedy = line.filter(|_| !is_json(text)).and_then(habits::syntax_remedy);
    problem
}

/// Locates a sentence about a field. A remedy follows its first colon.
pub(crate) fn problem_at(text: &str, path: &[PathStep<'_>], sentence: &str) -> JobFileError {
    let span = FileOutline::with(text, |outline| outline.find(path)).map(|spans| spans.name);
    let mut parts = sentence.splitn(2, ": ");
    let message = parts.next().unwrap_or_default();
    JobFileError { problems: vec![FileProblem::new(text, span, message, parts.next().map(str::to_owned))] }
}

impl SpecError {
    /// Locates the error in the file from which the job was read.
    pub fn in_file(&self, text: &str) -> JobFileError {
        let path: Vec<_> = self.field.split('.').map(PathStep::Field).collect();
        problem_at(text, &path, &self.to_string())
    }
}

struct ProblemSearch<'a> {
    text: &'a str,
    outline: &'a FileOutline<'a>,
    /// The path of the job in the file.
    root: &'a [PathStep<'a>],
    problems: Vec<FileProblem>,
    inspected: usize,
}

impl ProblemSearch<'_> {
    fn is_exhausted(&self) -> bool {
        self.problems.len() >= MAX_PROBLEMS || self.inspected >= MAX_INSPECTED_FIELDS
    }

    fn inspect_table(&mut self, table: &[PathStep<'_>], fields: &Value, shape: FieldShape) {
        for (name, value) in fields.as_object().into_iter().flatten() {
            let path = [table, &[PathStep::Field(name)]].concat();
            if let Some(field) = shape.field(name) {
                self.inspect(&path, value, field);
            } else if !self.is_exhausted() {
                let span = self.outline.find(&[self.root, path.as_slice()].concat()).map(|spans| spans.name);
                let message = format!("unknown field '{}'", dotted(&path));
                let remedy = habits::field_remedy(&dotted(table), shape, name);
                self.problems.push(FileProblem::new(self.text, span, &message, Some(remedy)));
            }
        }
    }

    fn inspect(&mut self, path: &[PathStep<'_>], value: &Value, shape: FieldShape) {
        if self.is_exhausted() {
            return;
        }
        self.inspected += 1;
        let Err(error) = read_alone(path, value) else { return };
        let before = self.problems.len();
        if shape.is_table() && !shape.has_required_fields() {
            self.inspect_table(path, value, shape);
        } else if let Some(item_shape) = shape.item().filter(|item| item.is_table()) {
            for (index, item) in value.as_array().into_iter().flatten().enumerate() {
                self.inspect(&[path, &[PathStep::Item(index)]].concat(), item, item_shape);
            }
        }
        if self.problems.len() > before {
            return;
        }
        let field = dotted(path);
        let each = if matches!(path.last(), Some(PathStep::Item(_))) { "each entry of " } else { "" };
        let message = match shape.unmet_type(value) {
            Some(expected) => format!("{each}'{field}' must be {expected}"),
            None => error.to_string(),
        };
        let span = self.outline.find(&[self.root, path].concat()).map(|spans| spans.value);
        let remedy = habits::value_remedy(&field, value).or_else(|| other_notation(path, value));
        self.problems.push(FileProblem::new(self.text, span, &message, remedy));
    }
}

/// Reads a job that has nothing but one value.
pub(crate) fn read_alone(path: &[PathStep<'_>], value: &Value) -> serde_json::Result<JobFile> {
    JobFile::deserialize_shared(&path.iter().rev().fold(value.clone(), |inner, step| match *step {
        PathStep::Field(name) => Value::from_iter([(name, inner)]),
        PathStep::Item(_) => Value::Array(vec![inner]),
    }))
}

/// Suggests the value with or without quotes, or as a list, if the field accepts that.
fn other_notation(path: &[PathStep<'_>], value: &Value) -> Option<String> {
    let requoted = match value {
        Value::String(text) => text.parse().ok(),
        Value::Number(_) | Value::Bool(_) => Some(Value::from(value.to_string())),
        Value::Null | Value::Array(_) | Value::Object(_) => return None,
    };
    let mut candidates = requoted.into_iter().chain([Value::Array(vec![value.clone()])]);
    candidates.find(|other| read_alone(path, other).is_ok()).map(|other| format!("write {other}"))
}

fn dotted(path: &[PathStep<'_>]) -> String {
    let names = path.iter().filter_map(|step| match *step {
        PathStep::Field(name) => Some(name),
        PathStep::Item(_) => None,
    });
    names.collect::<Vec<_>>().join(".")
}
