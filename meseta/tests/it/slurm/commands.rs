//! Slurm's commands on a real cluster.

use super::Site;

#[test]
fn script_runs_in_place_and_is_accounted() {
    let site = Site::start();
    let script = "#!/bin/sh\n#SBATCH -N2 -J lost -o %x.out # two nodes\n#SBATCH --mail-type=END --mail-user=a@example.com\n\
                  srun -l echo $1 $GREETING\nexit 3\n";
    site.write("job.sh", script);
    let output = site.run(
        "id=$(GREETING=hi sbatch --parsable --wait -J fit -A lab job.sh -x 2>warnings) || echo status $?
         sort fit.out
         grep -c 'no mail server' warnings
         sacct -nXP -j $id -o jobname,account,state,exitcode,nnodes",
    );
    assert_eq!(output, "status 3\n0: -x hi\n1: -x hi\n1\nfit|lab|FAILED|3:0|2");

    site.write("array.sh", "#!/bin/sh\n#SBATCH -a 1-9 -c2 -o %a.txt\necho $SLURM_CPUS_PER_TASK $1\n");
    assert_eq!(site.run("meseta submit --wait --array=1-2 array.sh -- a >&2; cat *.txt"), "2 a\n2 a");
}

#[test]
fn waiting_jobs_are_changed_and_filters_spare_teammates() {
    let site = Site::start();
    site.administer("team add lab --members=bob");
    let bob = site.administer("auth user add bob");
    let output = site.run(&format!(
        "sbatch -QH -A lab -a 1-5%2 -t 30 --wrap=true
         id=$(squeue --me -ho %F)
         scancel ${{id}}_3
         scontrol update job=$id TimeLimit+=5
         MESETA_TOKEN={bob} scancel --state=PENDING
         squeue -ho '%K %l %R'
         scancel --name=wrap
         squeue -h
         sacctmgr -nP list user $USER format=account"
    ));
    assert_eq!(output, "1-2,4-5%2 35:00 (JobHeldUser)\nalice\nlab");
}

#[test]
fn nodes_show_their_disks_and_a_failed_start_is_explained() {
    let site = Site::start();
    assert_eq!(site.run("sinfo -ho '%N %d'"), "n[1-2] 4096");
    assert!(site.run("! sbatch --wait --chdir=/missing --wrap=true 2>&1").contains("/missing"));
}

#[test]
fn srun_and_salloc_allocate_and_release() {
    let site = Site::start();
    let output = site.run(
        "echo in | srun -n2 sh -c 'cat; exit 4' || echo status $?
         mkdir below
         salloc -N2 sh -c 'cd below; LATE=$SLURM_NNODES srun sh -c \"echo \\$LATE \\${PWD##*/}\"'
         sacct -nXP -o state,exitcode",
    );
    assert_eq!(output, "in\nin\nstatus 4\n2 below\n2 below\nFAILED|4:0\nCOMPLETED|0:0");
}
