//! Steps on two nodes.

use super::Site;

/// Waits until some files exist.
const AWAIT: &str = "#!/bin/sh\nfor file; do until [ -e $file ]; do sleep 0.05; done; done";

fn site_with(script: &str) -> Site {
    let site = Site::start();
    site.write("await", AWAIT);
    site.write("job", &format!("#!/bin/bash\n{script}"));
    site
}

/// Runs a script with two tasks on each node, and returns its output.
fn run_script(script: &str) -> String {
    let site = site_with(script);
    let job = site.spawn("meseta run --nodes=2 --steps --tasks-per-node=2 -- ./job");
    let (status, output, errors) = job.slow().wait();
    let errors = errors.join("\n");
    assert!(status.success(), "{output:?}\n{errors}");
    assert!(!errors.contains(" killed on "), "the end of the second node looks like a fault: {errors}");
    output.join("\n")
}

#[test]
fn tasks_get_their_ranks_streams_and_the_environment_of_the_script() {
    let output = run_script(
        r#"echo $SLURM_JOB_NUM_NODES $SLURM_TASKS_PER_NODE ${RANK-none}
        mkdir inner; cd inner
        echo in | X=x meseta job step -l sh -c 'echo $RANK $SLURM_NODEID $SLURM_LOCALID $X ${PWD##*/} $(cat)' | sort
        srun -n2 -o 'out.%t' sh -c 'echo $SLURM_PROCID ${RANK-none} >&2'; cat out.1
        srun seq 50000 | sort -n | uniq -c | grep -c '^ *4 '
        srun -n1 -r1 srun -n4 true && srun -n1 --pty test -t 0 && echo nested
        srun yes | head -n1"#,
    );
    let ranks = "0: 0 0 0 x inner in\n1: 1 0 1 x inner in\n2: 2 1 0 x inner in\n3: 3 1 1 x inner in";
    assert_eq!(output, format!("2 2(x2) none\n{ranks}\n1 none\n50000\nnested\ny"));
}

#[test]
fn failed_and_abandoned_steps_leave_no_tasks() {
    let output = run_script(
        r#"srun sh -c 'exit $SLURM_PROCID'; echo $?
        meseta job step sh -c '[ $RANK = 3 ] && exit 9; exec sleep 600'; echo $?
        meseta job step --time-limit=100ms sleep 600; echo $?
        srun ./missing; echo $?
        srun -n1 -r1 setsid -w sh -c 'echo $$ >pid; touch ready; exec sleep 600' &
        ./await ready; kill -9 $!
        srun -N1 -r1 sh -c 'while kill -0 $(cat pid); do sleep 0.05; done'; echo $?"#,
    );
    assert_eq!(output, "3\n9\n143\n127\n0");
}

#[test]
fn clients_without_the_key_neither_enter_nor_block_a_server() {
    let output = run_script(
        r#"MESETA_JOB_KEY=other srun echo entered 2>&1 | grep -o 'entered\|another job'
        [[ $MESETA_ALLOCATION =~ server_port.:([0-9]+) ]]
        for _ in {1..300}; do exec {silent}<>/dev/tcp/$MESETA_HOST_IP/${BASH_REMATCH[1]} || exit; done
        srun -n1 echo served"#,
    );
    assert_eq!(output, "another job\nserved");
}

#[test]
fn signals_reach_only_their_targets_and_tasks_outlive_a_stopped_script() {
    let site = site_with("srun ./listen task | (trap '' HUP; cat) &\nexec ./listen script");
    site.write(
        "listen",
        r#"#!/bin/bash
        name=$1$SLURM_PROCID
        for signal in USR1 USR2 HUP; do trap "echo $signal >>$name; touch $name.$signal" $signal; done
        [ $1 = task ] && trap "echo TERM >>$name; seq 100000; ./await proceed; touch $name.saved; exit" TERM
        [ $1 = script ] && trap "touch $name.ended; exit" TERM
        touch $name
        while :; do sleep 0.05; done"#,
    );
    let output = site.run(
        "job=$(sbatch --parsable -N2 job); ./await script0 task{0,1}
        scancel --signal=USR1 $job; ./await task{0,1}.USR1
        scancel --batch --signal=USR2 $job; ./await script0.USR2
        scancel --full --signal=HUP $job; ./await {script0,task0,task1}.HUP
        scancel $job; ./await script0.ended; touch proceed; ./await task{0,1}.saved
        for name in script0 task{0,1}; do echo $(cat $name); done",
    );
    assert_eq!(output, "USR2 HUP\nUSR1 HUP TERM\nUSR1 HUP TERM");
}

#[test]
fn warning_of_the_time_limit_reaches_the_tasks_and_spares_the_script() {
    let site = site_with(
        r#"srun sh -c 'trap "exit 0" USR2; touch ready$SLURM_PROCID; while :; do sleep 0.05; done'
        echo $? >status; touch ended"#,
    );
    let output = site.run(
        "job=$(sbatch --parsable -N2 --time=60 --signal=USR2@599 job); ./await ready{0,1}
        scontrol update JobId=$job TimeLimit=10; ./await ended; cat status",
    );
    assert_eq!(output, "0");
}

#[test]
fn steps_run_on_two_nodes_beside_sidecars() {
    let site = site_with("srun sh -c 'echo $SLURM_NODEID' | sort | xargs >nodes");
    let fields = "type = 'batch'\ncommand = './job'\nnodes = 2\nsteps = {}\nworkplace = 'shared'";
    site.write("pod.toml", &format!("name = 'pod'\n{fields}\n{}", crate::support::SIDECARS));
    assert_eq!(site.run("meseta run --job_file=pod.toml >&2; cat nodes"), "0 1");
    assert_eq!(site.run("sacct -nP -o jobname,state"), "pod|COMPLETED\nsh|COMPLETED");
}

#[test]
fn step_is_killed_at_its_own_memory_limit_and_gets_its_own_row() {
    let site = site_with(
        r#"hog='{ head -c 60M /dev/zero; sleep 600; } | tail'
        srun -n1 -r1 --mem=30 sh -c "$hog"; echo $? >status
        meseta job step -n1 --mem=30MB bash -c "$hog"
        srun -J brief sh -c 'head -c 40M /dev/zero | tail >/dev/null; exit 3'
        sacct -nP -j $SLURM_JOB_ID.2 -o state >>status"#,
    );
    let output = site.run(
        "id=$(sbatch --parsable --wait -N2 --mem=500 -o out job); cat status; grep -c 'Out Of Memory' out
        sacct -nP -j $id -o jobid,jobname,state,exitcode,ntasks,ncpus,nnodes,reqmem | sed s/^$id/ID/",
    );
    let expected = "1\nFAILED\n2\nID|job|COMPLETED|0:0||2|2|1000M\nID.batch|batch|COMPLETED|0:0|1|1|1|\n\
                    ID.0|sh|OUT_OF_MEMORY|0:125|1|1|1|\nID.1|bash|OUT_OF_MEMORY|0:125|1|1|1|\nID.2|brief|FAILED|3:0|2|2|2|";
    assert_eq!(output, expected);
    let used = site.run("sacct -nP -j $(sacct -nXP -o jobid).2 -o maxrss,totalcpu");
    let (kilobytes, cpu) = used.split_once("K|").unwrap();
    assert!((39_000..80_000).contains(&kilobytes.parse::<u32>().unwrap()), "{used}");
    assert!(cpu.contains(|digit| ('1'..='9').contains(&digit)), "{used}");
}

#[test]
fn memory_that_processes_share_counts_once_for_their_step() {
    let output = run_script(
        "srun -n1 --mem=60 bash -c 'printf -v data %10000000s; for _ in {1..12}; do (sleep 1; :) & done; wait'; echo $?",
    );
    assert_eq!(output, "0");
}

#[test]
fn steps_of_a_killed_job_have_rows_and_forged_records_do_no_harm() {
    let site = site_with("srun true; srun sh -c \"kill -9 $PPID; sleep 600\"");
    let output = site.run(
        r#"! sbatch -Q --wait job
        sbatch -Q --wait --wrap='mkfifo $MESOS_SANDBOX/.meseta-steps'
        sbatch -Q --wait --wrap='echo {\"records\":[],\"count\":7,\"cpu_ms\":0} >$MESOS_SANDBOX/.meseta-steps'
        sacct -nP -o jobname,state 2>warnings | grep -v '^wrap\|^batch'; grep -o '7 of the 7 steps' warnings"#,
    );
    assert_eq!(output, "job|FAILED\ntrue|COMPLETED\nsh|CANCELLED\n7 of the 7 steps");
}

#[test]
fn export_of_sbatch_restricts_steps_and_sizes_of_memory_exclude_each_other() {
    let site = site_with("#SBATCH --mem=300\nexport B=2; srun printenv A B; srun --export=ALL printenv B");
    let output = site.run(
        "sbatch --wait --export=A=1 --mem-per-cpu=400 -o out -e errors job 2>&1 | grep -o '.-mem=300 has no effect'; cat out
        sbatch --mem=1G --mem-per-cpu=1G job || echo status $?",
    );
    assert_eq!(output, "--mem=300 has no effect\n1\n2\nstatus 1");
}

#[test]
fn step_follows_the_variables_that_its_script_has_changed() {
    let output = Site::start().run(
        "echo 'srun echo | wc -l; SLURM_NTASKS=1 srun echo | wc -l; env -u SLURM_NTASKS -u SLURM_NPROCS srun echo | wc -l' > count
        sbatch -Q -W -N2 -n4 -o out --wrap='sh count'; cat out
        salloc -Q -N2 -n4 sh count
        SLURM_WORKING_DIR=/usr srun -Q -D /etc pwd",
    );
    assert_eq!(output, "4\n1\n2\n4\n1\n2\n/etc");
}
