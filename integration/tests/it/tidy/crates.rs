//! Allowed dependencies of crates, and their documentation.

use std::collections::BTreeSet;
use std::process::Command;

use super::{assert_no_problems, root};

/// A package, and packages that it must not need, even indirectly.
struct Boundary {
    package: &'static str,
    forbidden: &'static [&'static str],
}

const MASTER: &str = "meseta-master";
const AGENT: &str = "meseta-agent";
const EXECUTOR: &str = "meseta-executor";
const SCHEDULER_DRIVER: &str = "meseta-scheduler-driver";
const CONTAINERIZER: &str = "meseta-containerizer";
const INTEGRATION: &str = "meseta-integration";
const JOBS: &str = "meseta-jobs";
const JOBS_CORE: &str = "meseta-jobs-core";

const BOUNDARIES: &[Boundary] = &[
    Boundary {
        package: "libactor",
        forbidden: &["meseta-protocol", "meseta-access", "sled", "raft", "hyper", "rustls"],
    },
    Boundary { package: "meseta-protocol", forbidden: &["libactor", "tokio", "nix"] },
    Boundary { package: "meseta-api", forbidden: &["libactor", "tokio", "nix"] },
    Boundary { package: "meseta-allocator", forbidden: &["meseta-registry", "meseta-journal"] },
    Boundary {
        package: MASTER,
        forbidden: &[AGENT, CONTAINERIZER, EXECUTOR, SCHEDULER_DRIVER, JOBS, JOBS_CORE],
    },
    Boundary {
        package: AGENT,
        forbidden: &[MASTER, CONTAINERIZER, EXECUTOR, SCHEDULER_DRIVER, JOBS, JOBS_CORE],
    },
    Boundary { package: EXECUTOR, forbidden: &[MASTER, AGENT, CONTAINERIZER, SCHEDULER_DRIVER] },
    Boundary {
        package: SCHEDULER_DRIVER,
        forbidden: &[MASTER, AGENT, EXECUTOR, JOBS, JOBS_CORE, "meseta-accounting", "meseta-access", "rcgen"],
    },
    Boundary { package: "meseta-client", forbidden: &[SCHEDULER_DRIVER] },
    Boundary { package: JOBS, forbidden: &[MASTER, AGENT, "meseta-marathon"] },
    Boundary { package: JOBS_CORE, forbidden: &[JOBS, "axum", "instant-acme", "lettre"] },
    Boundary {
        package: "meseta-cli",
        forbidden: &[MASTER, AGENT, CONTAINERIZER, JOBS, JOBS_CORE, "meseta-registry"],
    },
    Boundary { package: INTEGRATION, forbidden: &[CONTAINERIZER, "meseta-accounting", "meseta-backup"] },
    Boundary {
        package: "meseta-actors",
        forbidden: &[MASTER, AGENT, JOBS, JOBS_CORE, "meseta-cli", "meseta-linux"],
    },
];

/// Returns the lines that `cargo tree` prints, each once.
fn cargo_tree(options: &[&str]) -> BTreeSet<String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["tree", "--offline", "--prefix", "none", "--color", "never"])
        .args(options)
        .current_dir(root())
        .output()
        .expect("cargo must run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

/// Returns the names of the packages that are linked into a package, including its own.
fn linked_packages(package: &str, options: &[&str]) -> BTreeSet<String> {
    let tree = cargo_tree(&[&["--package", package, "--edges", "normal"], options].concat());
    tree.iter().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

/// Returns the dependencies of a package that the tests of the workspace compile with other features.
fn compiled_again_for_tests(package: &str) -> Vec<String> {
    // Without a target, the tree shows only one copy of a library that both a build script and a program use.
    let target = format!("--target={}-unknown-linux-gnu", std::env::consts::ARCH);
    let alone = cargo_tree(&["--format={p} {f}", &target, "--package", package, "--edges=no-dev"]);
    let for_tests = cargo_tree(&["--format={p} {f}", &target, "--workspace"]);
    alone.difference(&for_tests).cloned().collect()
}

fn crossings(boundary: &Boundary) -> Vec<String> {
    let linked = linked_packages(boundary.package, &[]);
    let crossed = boundary.forbidden.iter().filter(|other| linked.contains(**other));
    crossed.map(|other| format!("{} must not depend on {other}", boundary.package)).collect()
}

/// Returns the libraries in the manifest of the workspace that a document does not name.
fn undocumented_libraries<'a>(manifest: &'a str, document: &str) -> Vec<&'a str> {
    let table = manifest.lines().skip_while(|line| *line != "[workspace.dependencies]").skip(1);
    let entries = table.take_while(|line| !line.starts_with('['));
    let libraries = entries.filter(|line| !line.starts_with('#') && !line.contains("path = "));
    let names = libraries.filter_map(|line| line.split_once(" = ")).map(|(name, _)| name);
    names.filter(|name| !document.contains(&format!("`{name}`"))).collect()
}

#[test]
fn crates_stay_within_their_boundaries() {
    let problems: Vec<String> = BOUNDARIES.iter().flat_map(crossings).collect();
    assert_no_problems(&problems);
}

#[test]
fn test_cluster_of_a_framework_needs_no_built_in_scheduler() {
    let linked = linked_packages(INTEGRATION, &["--no-default-features"]);
    for package in [JOBS, JOBS_CORE, "meseta-actors", "instant-acme", "lettre"] {
        assert!(!linked.contains(package), "{INTEGRATION} must need {package} only for its feature 'jobs'");
    }
}

#[test]
fn first_test_of_a_framework_compiles_few_packages() {
    for (package, limit) in [(SCHEDULER_DRIVER, 100), (INTEGRATION, 200)] {
        let packages = cargo_tree(&["--package", package, "--edges=no-dev", "--no-default-features"]);
        assert!(packages.len() <= limit, "{package} needs {} packages: {packages:#?}", packages.len());
    }
}

#[test]
fn core_of_the_scheduler_imports_no_library_for_io() {
    let direct = linked_packages(JOBS_CORE, &["--depth=1"]);
    for library in ["actix", "hyper", "meseta-client", "meseta-linux", "nix", "tokio", "ureq"] {
        assert!(!direct.contains(library), "{JOBS_CORE} must not depend on {library}");
    }
}

#[test]
fn tests_reuse_the_build_of_the_program() {
    let advice = "tests enable further features of these libraries; enable them in meseta/Cargo.toml too";
    assert_eq!(compiled_again_for_tests("meseta"), [""; 0], "{advice}");
    assert_ne!(compiled_again_for_tests("libactor"), [""; 0]);
}

#[test]
fn commands_for_users_need_no_linux_on_macos() {
    assert!(!linked_packages("meseta-cli", &["--prune", "meseta-steps"]).contains("meseta-linux"));
    // The step server is compiled only for Linux.
    let manifest = std::fs::read_to_string(root().join("executor/steps/Cargo.toml")).unwrap();
    let (portable, _) = manifest.split_once(r#"[target.'cfg(target_os = "linux")'.dependencies]"#).unwrap();
    assert!(!portable.contains("meseta-linux"));
}

#[test]
fn indirect_dependencies_are_found() {
    let boundary = Boundary { package: MASTER, forbidden: &["sled", "jni"] };
    assert_eq!(crossings(&boundary), ["meseta-master must not depend on sled"]);
}

#[test]
fn every_library_has_a_documented_reason() {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let document = std::fs::read_to_string(root().join("docs/internals/build.md")).unwrap();
    assert_eq!(undocumented_libraries(&manifest, &document), [""; 0]);
    assert!(undocumented_libraries(&manifest, "").contains(&"sled"));
}
