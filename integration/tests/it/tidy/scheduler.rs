//! The parts of the scheduler import each other in one direction, and none imports `Jobs`.

use super::{Source, assert_no_problems, sources};

/// The modules of `jobs/core/src`. Each one may import those before it.
const LAYERS: [&str; 19] = [
    "store",
    "answers",
    "clock",
    "alarms",
    "focus",
    "panics",
    "events",
    "attempts",
    "framework",
    "fleet",
    "routing",
    "volumes",
    "placement",
    "queue",
    "reconcile",
    "recovery",
    "inputs",
    "admission",
    "status",
];
/// The modules that may import `Jobs` and all parts.
const TOP: [&str; 7] = ["lib", "flows", "metrics", "model", "storage", "tests", "views"];
/// The modules without state, which every part may import.
const SHARED: [&str; 6] = ["dns_names", "ingress", "launch", "limits", "time", "usage"];

fn upward_imports(sources: &[Source]) -> Vec<String> {
    let mut problems = Vec::new();
    for source in sources {
        let Some(path) = source.path.strip_prefix("jobs/core/src/") else { continue };
        let (part, file) = path.split_at(path.find(['/', '.']).unwrap_or(path.len()));
        let Some(level) = LAYERS.iter().position(|layer| *layer == part) else {
            if !TOP.contains(&part) && !SHARED.contains(&part) {
                problems.push(format!("{} is in no layer", source.path));
            }
            continue;
        };
        let is_top = matches!(file, ".rs" | "/mod.rs");
        let text = if is_top {
            // In an inline module of tests, `super` is the part itself.
            source.text.replace("    use super::*;", "").replace("use super::", "use crate::")
        } else {
            source.text.clone()
        };
        for path in text.split("use crate::").skip(1) {
            let target = path.split([':', ';']).next().unwrap_or_default();
            if !LAYERS[..=level].contains(&target)
                && !SHARED.contains(&target)
                && !path.starts_with("tests::sample::")
            {
                problems.push(format!("{} imports {target}", source.path));
            }
        }
    }
    problems
}

#[test]
fn parts_of_the_scheduler_import_only_lower_parts() {
    assert_no_problems(&upward_imports(&sources()));
}

#[test]
fn upward_import_is_found() {
    let text = "use crate::Jobs; use crate::store::Tables; use super::queue::JobQueue;";
    assert_eq!(upward_imports(&[Source::new("jobs/core/src/fleet/mod.rs", text)]).len(), 2);
    assert_eq!(upward_imports(&[Source::new("jobs/core/src/new/mod.rs", "")]).len(), 1);
}
