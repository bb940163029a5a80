//! The tests of the workspace, and the level of each.

use std::collections::BTreeMap;

use crate::TaskError;
use crate::process::{self, cargo};

/// Determines when a test runs. The reason in its `#[ignore = "..."]` starts with the level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    /// Not ignored: `cargo test` runs it.
    Ordinary,
    System,
    /// A system test that only runs on a host with a GPU.
    Gpu,
    /// Needs a heavy third-party program.
    Nightly,
    Benchmark,
    /// Not a test of its own: another test or a person starts it.
    OnRequest,
}

impl Level {
    fn from_reason(reason: &str) -> Option<Self> {
        match reason.split_once(": ")?.0 {
            "system test" => Some(Self::System),
            "GPU test" => Some(Self::Gpu),
            "nightly test" => Some(Self::Nightly),
            "benchmark" => Some(Self::Benchmark),
            "helper" | "manual" => Some(Self::OnRequest),
            _ => None,
        }
    }
}

/// The names of all tests with their levels.
#[derive(Debug)]
pub(crate) struct Catalog(BTreeMap<String, Level>);

impl Catalog {
    /// Builds the tests, and asks their programs.
    pub(crate) fn load() -> Result<Self, TaskError> {
        // Unlike `--tests`, this also builds the examples, which some tests start.
        process::run(&mut cargo(&["test", "--workspace", "--no-run"]))?;
        let tests = || cargo(&["test", "--quiet", "--workspace", "--tests", "--"]);
        let all = process::read(tests().arg("--list"))?;
        let ignored = process::read(tests().args(["--list", "--ignored"]))?;
        // A list has no reasons. A run that selects only ignored tests prints them, and runs nothing.
        let mut report = cargo(&["test", "--workspace", "--tests", "--", "--color=never", "--exact"]);
        report.args(listed_names(&ignored));
        Self::parse(&all, &process::read(&mut report)?)
    }

    fn parse(list: &str, report: &str) -> Result<Self, TaskError> {
        let mut levels = BTreeMap::new();
        for line in report.lines() {
            let Some((test, result)) = line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... "))
            else {
                continue;
            };
            let test = test.trim_end_matches(" - should panic").to_owned();
            let level = match result.strip_prefix("ignored") {
                Some(reason) => Level::from_reason(reason.trim_start_matches(", ")),
                None => Some(Level::Ordinary),
            };
            let Some(level) = level else { return Err(TaskError::UnknownLevel { test }) };
            if levels.insert(test.clone(), level).is_some_and(|other| other != level) {
                return Err(TaskError::AmbiguousLevel { test });
            }
        }
        for test in listed_names(list) {
            levels.entry(test.to_owned()).or_insert(Level::Ordinary);
        }
        Ok(Self(levels))
    }

    /// Returns the tests of these levels whose names contain one of the filters. Without filters, every name matches.
    pub(crate) fn select(&self, levels: &[Level], filters: &[&str]) -> Vec<&str> {
        let matches = |name: &str| filters.is_empty() || filters.iter().any(|filter| name.contains(filter));
        let selected = self.0.iter().filter(|(name, level)| levels.contains(level) && matches(name));
        selected.map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the system tests of the core. Each entry is the full name of a test, or a module with a final `::`.
    ///
    /// # Errors
    /// Fails if an entry matches no system test, so that a renamed test does not leave the core unnoticed.
    pub(crate) fn select_core(&self, entries: &[String]) -> Result<Vec<&str>, TaskError> {
        let matches =
            |entry: &str, test: &str| test == entry || (entry.ends_with("::") && test.starts_with(entry));
        let mut tests = self.select(&[Level::System], &[]);
        tests.retain(|test| entries.iter().any(|entry| matches(entry, test)));

        let mut unmatched = entries.to_vec();
        unmatched.retain(|entry| !tests.iter().any(|test| matches(entry, test)));
        if unmatched.is_empty() { Ok(tests) } else { Err(TaskError::UnmatchedCoreEntries(unmatched)) }
    }
}

fn listed_names(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter_map(|line| line.strip_suffix(": test"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_determine_the_levels() {
        let list =
            "a::plain: test\na::mounts: test\nb::spark: test\nb::writer: test\n\n4 tests, 0 benchmarks\n";
        let report = "running 3 tests\n\
                      test a::mounts - should panic ... ignored, system test: needs root\n\
                      test b::spark ... ignored, nightly test: needs Spark\n\
                      test b::writer ... ignored, helper: other tests start it\n\
                      test result: ok. 0 passed; 0 failed; 3 ignored\n";
        let catalog = Catalog::parse(list, report).unwrap();
        assert_eq!(catalog.select(&[Level::Ordinary, Level::System], &[]), ["a::mounts", "a::plain"]);
        assert_eq!(catalog.select(&[Level::Ordinary, Level::System], &["mount", "b::"]), ["a::mounts"]);
        assert_eq!(catalog.select(&[Level::Nightly], &[]), ["b::spark"]);
    }

    fn catalog_with_modules() -> Catalog {
        let system = ["a::mounts", "a::mounts_twice", "b::a::nested", "b::pulls"];
        let mut levels = BTreeMap::from(system.map(|test| (test.to_owned(), Level::System)));
        levels.insert("b::plain".to_owned(), Level::Ordinary);
        Catalog(levels)
    }

    #[test]
    fn core_has_the_named_tests_and_the_system_tests_of_named_modules() {
        let entries = ["a::mounts", "b::"].map(str::to_owned);
        let catalog = catalog_with_modules();
        assert_eq!(catalog.select_core(&entries).unwrap(), ["a::mounts", "b::a::nested", "b::pulls"]);
    }

    #[test]
    fn entry_of_the_core_that_matches_no_system_test_is_an_error() {
        let entries = ["a::", "a::mount", "pulls", "b::plain", "c::"].map(str::to_owned);
        let error = catalog_with_modules().select_core(&entries).unwrap_err();
        assert!(matches!(error, TaskError::UnmatchedCoreEntries(unmatched) if unmatched == entries[1..]));
    }

    #[test]
    fn test_that_no_level_would_run_is_an_error() {
        for report in
            ["test a ... ignored\n", "test a ... ignored, flaky\n", "test a ... ignored, later: slow\n"]
        {
            assert!(matches!(Catalog::parse("a: test\n", report), Err(TaskError::UnknownLevel { .. })));
        }
    }

    #[test]
    fn name_with_two_levels_is_an_error() {
        let report = "test a ... ok\ntest a ... ignored, helper: other tests start it\n";
        assert!(matches!(Catalog::parse("a: test\n", report), Err(TaskError::AmbiguousLevel { .. })));
    }
}
