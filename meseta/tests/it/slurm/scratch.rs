//! The directory for the temporary files of a job.

use std::fs;
use std::path::Path;

use super::Site;
use crate::support::wait_until;

#[test]
fn each_node_has_a_private_scratch_directory_until_the_job_is_killed() {
    let site = Site::start();
    let script = r#"#!/bin/sh -e
        srun sh -ec 'cd $SLURM_TMPDIR; mkdir -p data/part; chmod 500 data; stat -c "%a %n" $PWD' >new
        mv new scratch
        sleep 600"#;
    site.write("job.sh", script);
    let job = site.run("SLURM_TMPDIR=/of/outer/job sbatch --parsable -N2 job.sh");
    wait_until("the job names its directories", || site.home.join("scratch").exists());
    let lines = fs::read_to_string(site.home.join("scratch")).unwrap();
    let paths = Vec::from_iter(lines.lines().map(|line| Path::new(line.strip_prefix("700 ").unwrap())));
    assert!(paths.len() == 2 && paths[0] != paths[1], "{lines}");
    assert!(paths.iter().all(|path| path.join("data/part").exists()));
    site.run(&format!("scancel {job}"));
    for path in paths {
        wait_until("the directory is removed", || !path.exists());
        assert!(path.parent().unwrap().exists(), "the sandbox must stay");
    }
}

#[test]
fn native_job_has_a_scratch_directory() {
    let site = Site::start();
    let command = "touch ${MESETA_SCRATCH:?}/data && echo $MESETA_SCRATCH";
    let output = site.run(&format!("meseta run --workplace=sandbox -- sh -c '{command}'"));
    let path = Path::new(output.trim_end());
    assert!(path.parent().unwrap().exists(), "{output}");
    wait_until("the directory is removed", || !path.exists());
}

#[test]
#[ignore = "system test: needs root"]
fn job_has_its_own_tmp_unless_it_names_that_of_the_host() {
    let site = Site::with_nodes(&["n1", "n2"], 4, &["--allow_host_tmp"]);
    let name = crate::support::unique_mark().replace(|letter: char| !letter.is_ascii_alphanumeric(), "");
    let file = format!("/tmp/{name}");
    let take = format!("cat {file} 2>/dev/null && rm {file} || echo absent");
    assert_eq!(site.run(&format!("sbatch -W --wrap='echo own >{file}' >&2; {take}")), "absent");
    assert_eq!(site.run(&format!("sbatch -W -o {file} --wrap='echo output' >&2; {take}")), "output");
    assert_eq!(
        site.run(&format!(
            "TMPDIR={file}/own sbatch -W -o out --wrap='mktemp -d >/dev/null && echo made' >&2; cat out"
        )),
        "made"
    );
    let pod = format!(
        "name = 'pod'\ntype = 'batch'\nstreams.stdout = '{file}'\ncommand = 'echo pod'\n\
         sidecars = [{{ name = 'idle', command = 'sleep 600' }}]"
    );
    site.write("pod.toml", &pod);
    assert_eq!(site.run(&format!("meseta run --job_file=pod.toml >&2; {take}")), "pod");
}

#[test]
#[ignore = "system test: needs root"]
fn command_with_sidecars_retains_its_directory_below_tmp() {
    let site = Site::start();
    let directory = site.run("mktemp -d -p /tmp");
    let pod = format!(
        "name = 'pod'\ntype = 'batch'\ncwd = '{directory}'\ncommand = 'echo entered >mark'\n\
         sidecars = [{{ name = 'idle', command = 'sleep 600' }}]"
    );
    site.write("pod.toml", &pod);
    let script = format!("meseta run --job_file=pod.toml >&2; cat {directory}/mark; rm -r {directory}");
    assert_eq!(site.run(&script), "entered");
}

#[test]
#[ignore = "system test: needs root"]
fn job_that_would_share_the_tmp_of_its_host_is_refused() {
    let output = Site::start().run("cd /tmp; ! meseta run -- true 2>&1");
    assert!(output.contains("--allow_host_tmp"), "{output}");
}
