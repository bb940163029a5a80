//! No test passes without having run. A test that needs more than `cargo test` offers is ignored, and names its level.

use super::{Source, assert_no_problems, sources};

/// The word with which a test would report a skip. It is split so that this file does not contain it.
const SKIP_MARK: &str = concat!("\"SKIP", "PED");

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Returns the tests that print a skip, or that return early from their outermost block.
fn skipping_tests(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    for Source { path, text } in sources {
        // The indentation of the test function that contains the line.
        let mut test = None;
        let mut previous = "";
        for (index, line) in text.lines().enumerate() {
            let code = line.trim();
            if code == "#[test]" || code.starts_with("#[tokio::test") {
                test = Some(indentation(line));
            } else if code == "}" && test == Some(indentation(line)) {
                test = None;
            }
            let is_outermost = |line: &str| test.is_some_and(|test| indentation(line) == test + 4);
            let is_condition = previous.trim().starts_with("if ") || previous.ends_with("else {");
            let returns = (is_outermost(line) && code.ends_with("else { return };"))
                || (is_outermost(previous) && is_condition && code == "return;");
            if returns || code.contains(SKIP_MARK) {
                problems.push(format!("{path}:{}: a test must fail if it cannot run", index + 1));
            }
            previous = line;
        }
    }
    problems
}

#[test]
fn no_test_skips_itself() {
    assert_no_problems(&skipping_tests(&sources()));
}

#[test]
fn skipping_tests_are_found() {
    let count = |text: &str| skipping_tests(&[Source::new("a.rs", text)]).len();
    assert_eq!(count("#[test]\nfn a() {\n    let Some(b) = c() else { return };\n}\n"), 1);
    assert_eq!(count("#[test]\nfn a() {\n    if !is_root() {\n        return;\n    }\n}\n"), 1);
    assert_eq!(count(&format!("fn a() {{\n    println!({SKIP_MARK}: no root\");\n}}\n")), 1);
    assert_eq!(count("#[test]\nfn a() {\n}\nfn b() {\n    let Some(b) = c() else { return };\n}\n"), 0);
}
