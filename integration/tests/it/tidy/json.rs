//! The program parses JSON from bytes, because serde compiles a type again for each kind of input.

use super::layout::{code, without_tests};
use super::{Source, assert_no_problems, sources};

/// Directories whose code is not part of the program.
const TOOLS: &[&str] = &["bench/", "examples/", "fuzz/", "integration/", "xtask/"];

/// Returns the lines of the program that parse JSON from a string.
fn string_parsers(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    for Source { path, text } in &without_tests(sources) {
        if TOOLS.iter().any(|tool| path.starts_with(tool)) {
            continue;
        }
        for (number, _) in code(text).filter(|(_, line)| line.contains("serde_json::from_str")) {
            problems.push(format!("{path}:{number}: use serde_json::from_slice(text.as_bytes())"));
        }
    }
    problems
}

#[test]
fn program_parses_json_from_bytes() {
    assert_no_problems(&string_parsers(&sources()));
}

#[test]
fn string_parsers_are_found() {
    let text = "serde_json::from_slice(a);\nserde_json::from_str(b);\n";
    let problems = string_parsers(&[Source::new("a.rs", text), Source::new("bench/a.rs", text)]);
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with("a.rs:2: "), "{problems:?}");
}
