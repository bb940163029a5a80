## environment_of_a_script
batch -w n1 -N1 -n2 -c1 --mem=500 -t 5 -J fit <<<env | stable

## environment_of_a_task
batch -w n1 -N1 -n1 -c2 --mem=500 <<<'srun -c2 env' | stable

## environment_of_salloc
salloc -Q -w n1 -n2 --mem=500 env | stable

## variables_of_an_array
batch -a 2-8:3 --open-mode=append <<<'env | grep ^SLURM_ARRAY' | sort -u

## variables_of_memory
batch -c2 --mem-per-cpu=300 <<<'env | grep ^SLURM_MEM; srun env | grep ^SLURM_MEM'

## variables_of_sizes
for size in -N2 '-N2 -n4' '-N2 -n3' '-N3 --ntasks-per-node=1' '-n2 -c2' '-N1 --exclusive' '-N1 -n4 -O'; do
    batch $size <<<'env | grep -E "^SLURM_(NTASKS|NNODES|TASKS_PER|JOB_CPUS|CPUS_)"; echo tasks=$(srun echo | wc -l)' | sort | sed "s/^/$size: /"
done

## exported_variables
export A=1 B=$'2\n3' SLURM_OWN=4
module() { echo loaded; }; export -f module
batch <<<'echo "$A $B"; module; srun bash -c module; echo own=$SLURM_OWN'
for list in NONE A A,C=5 ALL,A=6; do
    batch --export=$list <<<"echo $list: \$A \$B \$C \$HOME \$USER; export D=7; srun /bin/sh -c 'echo $list task: \$A \$D'"
done

## user_and_groups
batch -N2 <<<'id; srun id'

## signals_descriptors_and_priority
batch <<<'for step in "" srun; do $step grep -E "^(SigBlk|CapEff|NoNewPrivs)" /proc/self/status; $step nice; $step ls /proc/self/fd; done'

## limits_of_a_script_reach_its_tasks
batch -N2 <<'END'
ulimit -Ss unlimited -Sn 300 -Sc 7 -Sl 32 -St 999 -Sf 99999 -Su 3000
srun bash -c 'echo $(ulimit -s) $(ulimit -n) $(ulimit -c) $(ulimit -l) $(ulimit -t) $(ulimit -f) $(ulimit -u)'
END

## limits_of_the_submitter_reach_the_job
ulimit -Ss 20000 -Sn 400 -Sc 9
echo 'echo $(ulimit -s) $(ulimit -n) $(ulimit -c)' >limits
batch <<<'bash limits; ulimit -Ss 30000; srun bash limits'
srun -Q bash limits
salloc -Q bash -c 'ulimit -Ss 40000; srun bash limits'

## limits_of_the_login_host
ulimit -Sl 16 -Su 2999
echo '[ $(ulimit -l) = 16 ] && [ $(ulimit -u) = 2999 ] && echo inherited || echo of the node' >limits
batch <limits
batch --propagate=ALL <limits | sed 's/^/all: /'

## propagate_selects_limits
ulimit -Ss 20000 -Sn 400
echo 'ulimit -s | grep -cx 20000; ulimit -n | grep -cx 400; true' >limits
batch --propagate=STACK <limits
batch --propagate=NONE <limits
srun -Q --propagate=NOFILE bash limits

## cpus_in_the_mask
for cpus in 1 2; do batch -c $cpus <<<"echo $cpus: \$(nproc) \$(srun -c $cpus nproc)"; done

## background_processes_end_with_the_script
batch <<<'setsid flock held sh -c "touch ready; sleep 600" & until [ -e ready ]; do sleep 0.1; done'
flock held echo released

## job_submits_a_job
batch -A lab <<<'X=1 sbatch -Q -J inner -o inner --wrap="echo \$X \$SLURM_JOB_NAME; touch ready"'
await_file ready; cat inner
