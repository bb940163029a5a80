## variables_of_sbatch
observe() {
    # With --wait, sbatch returns only when the job has been cancelled.
    timeout 5 sbatch --parsable --hold "$@" --wrap=true >id 2>said
    echo "status $?, $([ -s said ] && echo with || echo without) messages"
    job=$(cut -d ';' -f 1 id)
    [ -n "$job" ] || return
    scontrol show job "$job" | tr ' ' '\n' | grep -vE 'Time=|Eval=|^(JobId|Priority|Reason)=' | sed "s/$job/ID/g"
    scancel "$job"
}
compare_variables sbatch observe

## variables_of_salloc
observe() {
    salloc -Q "$@" sh -c 'squeue -h -j $SLURM_JOB_ID -o "%a %q %P %l %m %C %D"' 2>/dev/null
    echo "status $?"
}
compare_variables salloc observe

## variables_of_srun_in_a_job
cat >task <<'END'
echo "$SLURM_PROCID of $SLURM_STEP_NUM_TASKS on $SLURM_STEP_NUM_NODES, $SLURM_CPUS_PER_TASK CPUs, in $PWD with $OWN"
END
observe() {
    rm -f file
    OWN=1 timeout 20 srun "$@" /bin/sh "$PWD/task" 2>/dev/null | sort
    echo "status ${PIPESTATUS[0]}" "$(ls file 2>/dev/null)"
}
export -f observe compare_variables sample_of
batch -N3 -n6 --mem=1000 <<<'compare_variables srun observe'

## variables_of_srun_without_a_job
cat >task <<'END'
echo "$SLURM_STEP_NUM_TASKS on $SLURM_STEP_NUM_NODES in $PWD with $OWN"
[ "$SLURM_PROCID" != 0 ] || squeue -h -j "$SLURM_JOB_ID" -o '%a %q %P %j %l %m %C'
END
observe() {
    rm -f file
    OWN=1 timeout 20 srun -Q "$@" /bin/sh "$PWD/task" 2>/dev/null | sort
    echo "status ${PIPESTATUS[0]}" "$(ls file 2>/dev/null)"
}
compare_variables srun observe

## changed_sizes_of_a_job
cat >sizes <<'END'
count() { echo "$*: $(env "$@" sh -c 'echo $SLURM_STEP_NUM_TASKS on $SLURM_STEP_NUM_NODES' 2>/dev/null | sort -u)"; }
count srun
count SLURM_NTASKS=2 srun
count SLURM_NTASKS=1 srun
count SLURM_NPROCS=2 srun
count -u SLURM_NTASKS SLURM_NPROCS=2 srun
count -u SLURM_NTASKS -u SLURM_NPROCS srun
count SLURM_NTASKS=2 srun -n3
count SLURM_NTASKS=2 SLURM_NNODES=1 srun
count SLURM_NTASKS=2 SLURM_JOB_NUM_NODES=1 srun
count SLURM_NTASKS=2 SLURM_JOB_NUM_NODES=1 SLURM_NNODES=1 srun
count SLURM_NTASKS=2 SLURM_JOB_NUM_NODES=1 SLURM_NNODES=1 srun -N2
count -u SLURM_NTASKS -u SLURM_NPROCS SLURM_NTASKS_PER_NODE=1 srun
count SLURM_MEM_PER_NODE=9000 srun
count SLURM_MEM_PER_NODE=9000 srun --mem-per-cpu=100
END
batch -N2 -n4 --mem=1000 <<<'bash sizes'
salloc -Q -N2 -n4 --mem=1000 bash sizes | sed 's/^/salloc: /'

## options_override_variables_for_the_step_of_a_new_job
SLURM_WORKING_DIR=/usr SRUN_CPUS_PER_TASK=2 srun -Q -D /etc -c1 sh -c 'pwd; echo $SLURM_CPUS_PER_TASK'

## values_of_variables_for_flags
for value in '' yes YES 1 2 0 no true; do echo "'$value': $(SLURM_LABELIO=$value srun -Q echo task 2>/dev/null)"; done

## variables_for_exit_statuses
export SLURM_EXIT_ERROR=41
for command in 'sbatch --wrap=true' 'srun true' 'salloc true'; do
    set -- $command
    for mistake in --partition=missing --no-such-option; do "$1" $mistake "$2" 2>/dev/null; echo "$1 $mistake: $?"; done
done
srun -Q sh -c 'exit 3' 2>/dev/null; echo "task: $?"
submit -N3 --exclusive --wrap='sleep 600'; await R
for command in srun salloc; do
    SLURM_EXIT_IMMEDIATE=42 $command --immediate=1 true 2>/dev/null; echo "$command --immediate: $?"
    $command --immediate=1 true 2>/dev/null; echo "$command --immediate without its variable: $?"
done

## variable_for_the_umask
SLURM_UMASK=0077 batch <<<'umask; srun sh -c umask; stat -c %a out'
SLURM_UMASK=0027 srun -Q sh -c umask

## variables_for_the_network
SBATCH_REQ_SWITCH=1 SBATCH_WAIT4SWITCH=60 says 'switches has no effect' sbatch --test-only --wrap=true
SLURM_REQ_SWITCH=1 SLURM_WAIT4SWITCH=60 says 'switches has no effect' srun --test-only true
SALLOC_REQ_SWITCH=1 SALLOC_WAIT4SWITCH=60 says 'switches has no effect' salloc true

## group_of_the_submitter
echo 'echo $(id -gn) $(id -Gn | tr " " "\n" | sort) $SLURM_JOB_GID' >groups
sg chemists -c 'sbatch -Q -W -N2 -o out --wrap="sh groups; srun sh groups; touch made"; cat out; stat -c %G out made'
sg chemists -c 'srun -Q sh groups; salloc -Q srun sh groups'
sg chemists -c 'sbatch -Q -W -o outer --wrap="sbatch -Q -W -o inner --wrap=\"sh groups\""; cat inner'

## other_settings_of_the_submitter
# Whether glibc's own signals 32 and 33 are ignored depends on how the daemons were started, so the mask omits them.
echo 'echo $(umask) $(nice) $(cat /proc/self/oom_score_adj | grep -cx 77) $((0x$(grep SigIgn /proc/self/status | cut -f2) & ~0x180000000))' >settings
(umask 027; trap '' USR1 HUP; echo 77 >/proc/self/oom_score_adj; renice 5 $BASHPID >/dev/null
 batch <<<'sh settings; umask 077; srun sh settings'; srun -Q sh settings)
