//! Allowed dependencies of modules, and unfinished code.

use super::{Source, assert_no_problems, sources};

/// Names that a core must not use: it never waits, reads a clock, uses randomness, accesses files, or depends
/// on the order of a hash map.
const BANNED_IN_CORES: &[&str] = &[
    "tokio::",
    "actix::",
    "hyper::",
    "std::fs",
    "std::net::Tcp",
    "std::net::Udp",
    "ToSocketAddrs",
    "std::thread",
    "Instant::now",
    "SystemTime",
    "HashMap",
    "HashSet",
    "getrandom",
    "entropy()",
    "async fn",
    ".await",
    " f64",
    " f32",
];

/// Libraries that only one module may use, so that they can be replaced, with the paths of this module. The others are
/// limited by the manifests of the crates.
const RESTRICTED_CRATES: &[(&str, &[&str])] = &[
    ("bincode::", &["libactor/codec/src/lib.rs", "libactor/benches"]),
    ("cgroups_rs::", &["agent/containerizer/src/isolation/cgroups"]),
    ("nvml_wrapper::", &["agent/containerizer/src/isolation/gpu/driver"]),
    ("raft::", &["master/registry/src/replication"]),
    ("sled::", &["support/journal/src"]),
    ("tracing_subscriber::", &["meseta/daemon/src/process/logging.rs", "bench/src/main.rs"]),
];

/// Parts of the paths of code that must be pure.
const CORES: &[&str] = &["/src/core/", "/src/replication/", "jobs/core/src/", "master/allocator/src/"];

/// Files of a core that may use `f64`, because the API and Prometheus report times and amounts in that type.
const REPORTING_FILES: &[&str] =
    &["jobs/core/src/metrics.rs", "jobs/core/src/time.rs", "jobs/core/src/usage.rs"];

/// Marks of unfinished code. They are split so that this file has none.
const UNFINISHED_MARKS: &[&str] =
    &[concat!("to", "do!("), concat!("unimpl", "emented!("), concat!("FIX", "ME"), concat!("XX", "X")];

/// Returns the sources except those that are compiled only for tests: files below `tests/`, and modules with
/// `#[cfg(test)]`.
pub(super) fn without_tests(sources: &[Source]) -> Vec<Source> {
    let mut tests = Vec::new();
    for Source { path, text } in sources {
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        let folder = match path.rsplit_once('/') {
            Some((folder, "mod.rs" | "lib.rs" | "main.rs")) => folder.to_owned(),
            _ => path.trim_end_matches(".rs").to_owned(),
        };
        for pair in lines.windows(2).filter(|pair| pair[0] == "#[cfg(test)]") {
            if let Some(name) = pair[1].strip_prefix("mod ").and_then(|rest| rest.strip_suffix(';')) {
                tests.push(format!("{folder}/{name}.rs"));
                tests.push(format!("{folder}/{name}/"));
            }
        }
    }
    let is_test = |path: &str| path.contains("/tests/") || tests.iter().any(|test| path.starts_with(test));
    sources.iter().filter(|source| !is_test(&source.path)).cloned().collect()
}

/// Returns the numbered lines of code before the tests of a file.
pub(super) fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    // The attribute also marks single items and modules in other files, and further code can follow those.
    let starts_inline_module = |start: &usize| {
        let item = text[start + 1..].lines().find(|line| !line.starts_with('#'));
        item.is_some_and(|line| line.contains("mod ") && line.contains(" {"))
    };
    let end = text.match_indices("\n#[cfg(test)]").map(|(start, _)| start).find(starts_inline_module);
    let lines = text[..end.unwrap_or(text.len())].lines().enumerate().map(|(index, line)| (index + 1, line));
    lines.filter(|(_, line)| !line.trim_start().starts_with("//"))
}

/// Whether a line contains a name that is not part of a longer word.
fn has_name(line: &str, name: &str) -> bool {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    line.match_indices(name).any(|(start, _)| {
        let before = line[..start].chars().next_back();
        let after = line[start + name.len()..].chars().next();
        let starts_word = !name.starts_with(is_word) || !before.is_some_and(is_word);
        starts_word && (!name.ends_with(is_word) || !after.is_some_and(is_word))
    })
}

fn impure_cores(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    let is_core = |path: &str| CORES.iter().any(|core| path.contains(core));
    for Source { path, text } in without_tests(sources).iter().filter(|source| is_core(&source.path)) {
        for (number, line) in code(text) {
            for banned in BANNED_IN_CORES.iter().filter(|banned| has_name(line, banned)) {
                if *banned == " f64" && REPORTING_FILES.contains(&path.as_str()) {
                    continue;
                }
                problems.push(format!("{path}:{number}: a core must not use '{}'", banned.trim()));
            }
        }
    }
    problems
}

fn restricted_crate_uses(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    for Source { path, text } in &without_tests(sources) {
        for (number, line) in code(text) {
            for (name, allowed) in RESTRICTED_CRATES {
                if has_name(line, name) && !allowed.iter().any(|allowed| path.starts_with(allowed)) {
                    problems.push(format!("{path}:{number}: only {allowed:?} may use '{name}'"));
                }
            }
        }
    }
    problems
}

fn unfinished_code(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    for Source { path, text } in sources {
        for (index, line) in text.lines().enumerate() {
            if UNFINISHED_MARKS.iter().any(|mark| line.contains(mark)) {
                problems.push(format!("{path}:{}: {}", index + 1, line.trim()));
            }
        }
    }
    problems
}

#[test]
fn cores_are_pure() {
    assert_no_problems(&impure_cores(&sources()));
}

#[test]
fn outside_crates_are_used_in_one_module() {
    assert_no_problems(&restricted_crate_uses(&sources()));
}

#[test]
fn no_code_is_unfinished() {
    assert_no_problems(&unfinished_code(&sources()));
}

#[test]
fn impure_cores_are_found() {
    let text = "use std::collections::HashMap;\n// HashMap\nlet a = MyHashMap::new();\n#[cfg(test)]\nmod tests;\n#[cfg(test)]\nmod inline {\nuse std::fs;\n";
    let sources =
        ["a/src/core/b.rs", "a/src/core/b/tests.rs", "a/src/edge/b.rs"].map(|path| Source::new(path, text));
    assert_eq!(impure_cores(&sources), ["a/src/core/b.rs:1: a core must not use 'HashMap'"]);
}

#[test]
fn restricted_crate_uses_are_found() {
    let sources =
        ["support/journal/src/lib.rs", "master/registry/src/disk/mod.rs", "master/tests/it/disk.rs"];
    let problems =
        restricted_crate_uses(&sources.map(|path| Source::new(path, "let db = sled::open(path);\n")));
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with("master/registry/src/disk/mod.rs:1: "), "{problems:?}");
}

#[test]
fn unfinished_code_is_found() {
    let text = format!("// {} later\nlet a = 1;\n", UNFINISHED_MARKS[2]);
    assert_eq!(unfinished_code(&[Source::new("a.rs", &text)]).len(), 1);
}

#[test]
fn code_continues_after_a_module_of_tests_in_another_file() {
    let text = "a();\n#[cfg(test)]\nmod golden;\nb();\n#[cfg(test)]\nmod tests {\n    c();\n}\n";
    assert_eq!(code(text).last(), Some((4, "b();")));
}
