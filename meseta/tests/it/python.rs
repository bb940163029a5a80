//! The Python package in `python/`: its linters, and its own tests with this program.

use std::path::Path;
use std::process::Command;

use crate::support::installed_client;

fn python(arguments: &[&str]) {
    run(&installed_client("python"), arguments);
}

/// Runs one test of `tests/nightly.py`, with the Python that has PyTorch and Ray.
fn nightly(test: &str) {
    run(&installed_client("research").join("env"), &["-m", "pytest", &format!("tests/nightly.py::{test}")]);
}

/// Runs the Python of an environment in the folder of the package.
fn run(environment: &Path, arguments: &[&str]) {
    let caches = tempfile::tempdir().unwrap();
    let output = Command::new(environment.join("bin/python3"))
        .args(arguments)
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../python"))
        .env("MESETA_PROGRAM", env!("CARGO_BIN_EXE_meseta"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("MYPY_CACHE_DIR", caches.path())
        .env("RUFF_CACHE_DIR", caches.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

#[test]
#[ignore = "system test: needs Python"]
fn models_match_the_api() {
    python(&["tools/generate_models.py", "--check"]);
}

#[test]
#[ignore = "system test: needs Python with mypy and ruff"]
fn package_passes_its_linters() {
    python(&["-m", "ruff", "format", "--diff"]);
    python(&["-m", "ruff", "check"]);
    python(&["-m", "mypy"]);
}

#[test]
#[ignore = "system test: needs Python with pytest"]
fn package_works_with_actors() {
    python(&["-m", "pytest", "tests/test_actors.py"]);
}

#[test]
#[ignore = "system test: needs Python with pytest"]
fn package_works_with_functions() {
    python(&["-m", "pytest", "tests/test_executor.py"]);
}

#[test]
#[ignore = "system test: needs Python with pytest"]
fn package_works_with_failing_workers() {
    python(&["-m", "pytest", "tests/test_supervision.py"]);
}

#[test]
#[ignore = "system test: needs Python with pytest"]
fn package_works_as_its_guide_shows() {
    python(&["-m", "pytest", "tests/test_guide.py"]);
}

#[test]
#[ignore = "system test: needs Python with pytest"]
fn package_works_in_all_other_files_of_tests() {
    python(&[
        "-m",
        "pytest",
        "--ignore=tests/test_actors.py",
        "--ignore=tests/test_executor.py",
        "--ignore=tests/test_supervision.py",
        "--ignore=tests/test_guide.py",
        "--ignore=tests/test_faults.py",
    ]);
}

#[test]
#[ignore = "system test: needs root, nftables, and Python with pytest"]
fn package_survives_faults_of_the_cluster() {
    python(&["-m", "pytest", "tests/test_faults.py"]);
}

#[test]
#[ignore = "nightly test: needs PyTorch"]
fn preempted_group_learns_the_weights_of_one_process() {
    nightly("test_preempted_group_learns_the_weights_of_one_process");
}

#[test]
#[ignore = "nightly test: needs PyTorch and a language model"]
fn actors_embed_text_like_one_process() {
    nightly("test_actors_embed_text_like_one_process");
}

#[test]
#[ignore = "nightly test: needs Ray"]
fn programs_behave_as_on_a_process_pool_and_on_ray() {
    nightly("test_programs_behave_as_on_a_process_pool_and_on_ray");
}
