//! Unmodified workflow tools that call Slurm's commands.

use super::Site;
use crate::support::installed_client;

const SNAKEMAKE: &str = "snakemake --executor slurm --jobs 2 --default-resources mem_mb=800 runtime=5 slurm_account=lab \
                         --slurm-init-seconds-before-status-checks 2 --seconds-between-status-checks 2";

/// Runs a command with the tools on its PATH. After a failure, it prints the logs of the jobs.
fn run_tool(file: &str, text: &str, command: &str) -> String {
    let site = Site::with_hosts(["127.0.0.1", "127.0.0.2"]);
    site.write(file, text);
    let tools = installed_client("research").join("env/bin").canonicalize().unwrap();
    let logs = "find . -type f -regex '.*\\(out\\|err\\|log\\)' -exec tail -n 30 {} +";
    site.run(&format!("export PATH={}:$PATH\n{command} || {{ sacct; {logs}; exit 1; }}", tools.display()))
}

/// Runs a program that checks its own results.
fn run_python(program: &str, argument: &str) {
    run_tool("program.py", program, &format!("timeout 200 python program.py {argument}"));
}

#[test]
#[ignore = "nightly test: needs submitit"]
fn submitit_runs_an_array() {
    run_python(include_str!("tools/with_submitit.py"), "array");
}

#[test]
#[ignore = "nightly test: needs submitit"]
fn submitit_runs_tasks_on_two_nodes() {
    run_python(include_str!("tools/with_submitit.py"), "nodes");
}

#[test]
#[ignore = "nightly test: needs submitit"]
fn submitit_resumes_from_a_checkpoint_after_a_timeout() {
    run_python(include_str!("tools/with_submitit.py"), "timeout");
}

#[test]
#[ignore = "nightly test: needs dask-jobqueue"]
fn dask_starts_and_cancels_its_workers() {
    run_python(include_str!("tools/with_dask.py"), "");
}

#[test]
#[ignore = "nightly test: needs Parsl"]
fn parsl_starts_a_block_of_two_nodes() {
    run_python(include_str!("tools/with_parsl.py"), "");
}

#[test]
#[ignore = "nightly test: needs PSI/J"]
fn psij_sees_jobs_succeed_fail_and_be_cancelled() {
    run_python(include_str!("tools/with_psij.py"), "");
}

#[test]
#[ignore = "nightly test: needs Snakemake"]
fn snakemake_runs_its_rules_as_jobs() {
    let count_steps = r"grep -c '[0-9]\.0,.*[0-9]K,' efficiency_report_*.csv";
    let command =
        format!("{SNAKEMAKE} --slurm-efficiency-report >&2 && sort -u all.txt | wc -l && {count_steps}");
    assert_eq!(run_tool("Snakefile", include_str!("tools/Snakefile"), &command), "2\n2");
}

#[test]
#[ignore = "nightly test: needs Snakemake"]
fn snakemake_runs_as_a_job_without_a_login() {
    let command = format!("sbatch --wait --wrap='{SNAKEMAKE}' >&2 && sort -u all.txt | wc -l");
    assert_eq!(run_tool("Snakefile", include_str!("tools/Snakefile"), &command), "2");
}
