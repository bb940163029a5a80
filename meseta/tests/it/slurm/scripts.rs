//! The habits of people who have written scripts for Slurm.

use super::Site;

#[test]
fn failure_of_srun_is_reported_once() {
    let output = Site::start().run("! srun --quiet -w n1 false 2>&1");
    assert_eq!(output, "srun: error: n1: task 0: Exited with exit code 1");
}

#[test]
fn submit_directory_of_an_upload_is_the_copy_on_each_node() {
    let site = Site::start();
    site.write(
        "job.sh",
        "#!/bin/sh\n#SBATCH -N2\nsrun sh -ec 'cd $SLURM_SUBMIT_DIR; rm data; echo removed'\n",
    );
    let output = site.run("touch .mesetaignore data; meseta run --workplace=upload ./job.sh; ls data");
    assert_eq!(output, "removed\nremoved\ndata");
}

#[test]
fn output_explains_an_early_end_and_no_other() {
    let site = Site::start();
    site.write("ray.sh", "#!/bin/sh\nmkfifo up\nsrun sh -c 'echo ready >up; sleep 600' &\ncat up\n");
    assert_eq!(site.run("sbatch -QW -o log ray.sh; cat log"), "ready");
    let cancelled = site.run("! sbatch -QW -w n1 -o log --wrap='scancel $SLURM_JOB_ID; sleep 600'; cat log");
    assert!(cancelled.contains("*** JOB 2 ON n1 CANCELLED AT"), "{cancelled}");
    let expired = site.run("! meseta run --nodes=1 --steps --time_limit=2s sleep 600 2>&1");
    assert!(expired.contains("DUE TO TIME LIMIT"), "{expired}");
}

#[test]
fn output_that_tee_writes_again_appears_once() {
    let output = Site::start().run(
        r#"sbatch -QW -o out --wrap='test -f /dev/stdout && echo 42 | tee out; srun -o task%t sh -c "echo 43 | tee task0"; srun -o /dev/stdout true'
        cat out task0; meseta logs 1"#,
    );
    assert_eq!(output, "42\n43\n42");
}

#[test]
fn limits_reach_the_script_and_its_tasks() {
    let site = Site::start();
    site.write("job.sh", "#!/bin/sh\nulimit -n\nulimit -Sn 300\nsrun sh -c 'ulimit -n'\n");
    assert_eq!(site.run("ulimit -Sn 400; sbatch -QW -N2 -o out job.sh; cat out"), "400\n300\n300");
}

#[test]
fn site_keeps_the_names_of_its_accounts() {
    let site = Site::start();
    site.administer("team create project_4650 --members=alice");
    let output = site.run("sbatch -QH -A Project_4650 --wrap=true; squeue -h -A PROJECT_4650 -o %a");
    assert_eq!(output, "project_4650");
}

#[test]
#[ignore = "system test: needs root"]
fn output_explains_a_lack_of_memory() {
    let output = Site::start().run(
        "! sbatch -QW --mem=200 -o out --wrap='echo loading; head -c 2G /dev/zero | tail; sleep 600'; cat out",
    );
    assert!(output.starts_with("loading\n") && output.contains("out of memory"), "{output}");
}
