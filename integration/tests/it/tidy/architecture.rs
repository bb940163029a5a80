//! The tests and paths in the tables of some documents exist.

use super::{Source, assert_no_problems, root, sources};

/// Documents with tables whose last column names tests, and the start of the header rows.
const TABLES: [(&str, &str); 4] = [
    ("jobs/actors/SEMANTICS.md", "| rule |"),
    ("docs/internals/invariants.md", "| invariant |"),
    ("docs/internals/known-vulnerabilities.md", "| class |"),
    ("integration/tests/mesos-tests.md", "| Mesos |"),
];

/// Returns the quoted words in the last column of all tables with a header.
fn quoted_in_tables<'a>(document: &'a str, header: &str) -> Vec<&'a str> {
    let mut is_in_table = false;
    let rows = document.lines().filter(|line| {
        is_in_table = line.starts_with(header) || (is_in_table && line.starts_with('|'));
        is_in_table
    });
    let last_column = rows.filter_map(|row| row.trim_end_matches(['|', ' ']).rsplit(" | ").next());
    last_column.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

/// Whether a quoted word is the name of a test, and not a path, a type or a number.
fn is_test_name(word: &str) -> bool {
    word.contains('_')
        && word.chars().all(|letter| letter.is_ascii_lowercase() || "_0123456789".contains(letter))
}

/// Returns the alternatives of a path such as `src/{a,b}.rs`.
fn expand(path: &str) -> Vec<String> {
    match path.split_once('{').and_then(|(start, rest)| Some((start, rest.split_once('}')?))) {
        Some((start, (names, end))) => names.split(',').map(|name| format!("{start}{name}{end}")).collect(),
        None => vec![path.to_owned()],
    }
}

fn missing_items(words: &[&str], sources: &[Source], path_exists: impl Fn(&str) -> bool) -> Vec<String> {
    let mut problems = Vec::new();
    for word in words {
        let function = format!("fn {word}(");
        if is_test_name(word) && !sources.iter().any(|source| source.text.contains(&function)) {
            problems.push(format!("the test {word} does not exist"));
        }
        // A name without a folder refers to the folder that the cell has named before.
        for path in expand(word).iter().filter(|path| path.contains('/') && !path_exists(path)) {
            problems.push(format!("the path {path} does not exist"));
        }
    }
    problems
}

#[test]
fn invariants_name_existing_tests() {
    for (name, header) in TABLES {
        let document = std::fs::read_to_string(root().join(name)).unwrap();
        let words = quoted_in_tables(&document, header);
        assert!(!words.is_empty(), "{name} has no table with '{header}'");
        assert_no_problems(&missing_items(&words, &sources(), |path| root().join(path).exists()));
    }
}

#[test]
fn missing_tests_and_paths_are_found() {
    let document = "`no_table`\n| invariant | test |\n|---|---|\n| `a_b` | `is_there`, `is_missing`, `src/{a,b}.rs` |\n| c | `Machine::check`, `b.rs` |\n\n`after_it`\n";
    let sources = [Source::new("src/a.rs", "#[test]\nfn is_there() {}\n")];
    let words = quoted_in_tables(document, "| invariant |");
    let problems = missing_items(&words, &sources, |path| path == "src/a.rs");
    assert_eq!(problems, ["the test is_missing does not exist", "the path src/b.rs does not exist"]);
}
