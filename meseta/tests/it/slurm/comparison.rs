//! Runs the scenarios in `tests/slurm_comparison` on Meseta and on a real Slurm.

use std::process::Command;

#[test]
#[ignore = "nightly test: needs Slurm and root"]
fn scenarios_differ_from_slurm_only_as_documented() {
    let suite = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/slurm_comparison/compare.py");
    let status = Command::new("python3").args(["-B", suite, env!("CARGO_BIN_EXE_meseta")]).status().unwrap();
    assert!(status.success());
}
