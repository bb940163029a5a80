## exit_codes
for command in true 'exit 3' 'exit 255' 'exit 137' 'kill -9 $$'; do
    submit --wrap="$command"; echo "$command: $(accounted)"
done

## sbatch_waits_for_the_status
show sbatch -W --wrap='exit 3'
show sbatch -W -a 1-3 --wrap='exit $SLURM_ARRAY_TASK_ID'

## missing_interpreter
echo '#!/missing' >job.sh; submit -o out job.sh; accounted State
says 'No such file' cat out

## script_runs_out_of_memory
submit --mem=200 -o out -e err --wrap='echo loading; tail /dev/zero'; accounted State
cat out; says oom-kill cat err; says out.of.memory cat err

## task_on_another_node_runs_out_of_memory
submit -N2 --mem=200 -o out --wrap='srun -N1 -n1 -r1 tail /dev/zero'; await_end
says memory cat out; says oom-kill cat out

## script_after_a_step_without_memory
submit --mem=200 -o out --wrap='srun tail /dev/zero; sleep 5; touch continued'; await_end
ls

## time_limit
submit -t 1 -o out --wrap='sleep 600'; accounted State
says 'JOB [0-9]+ ON n. CANCELLED AT .* DUE TO TIME LIMIT' cat out

## cancelled_job
submit -o out --wrap='touch ready; exec sleep 600'; await_file ready; scancel $job; accounted State
says 'JOB [0-9]+ ON n. CANCELLED AT' cat out
show scancel $job

## cancelled_script_can_clean_up
submit --wrap='trap "echo saved >result; exit" TERM; touch ready; while :; do sleep 0.1; done'
await_file ready; scancel $job; await_end; cat result

## signals_reach_the_script_or_the_tasks
echo 'for s in USR1 USR2; do trap "touch got.$1.$s" $s; done; touch $1; while :; do sleep 0.1; done' >listen
submit --wrap='srun bash listen task & exec bash listen script'; await_file task; await_file script
scancel -s USR1 $job; await_file got.task.USR1
scancel -b -s USR2 $job; await_file got.script.USR2
ls got.*

## requeued_job
submit -o out --wrap='echo run ${SLURM_RESTART_COUNT:-0}; [ -e ready ] && exit; touch ready; exec sleep 600'
await_file ready; scontrol requeuehold $job; await PD
# Slurm would wait for two minutes.
scontrol update job=$job StartTime=now 2>/dev/null
scontrol release $job; await_end; grep ^run out

## dependencies
submit -H --wrap='echo first >>order; false'; first=$job
submit -d afternotok:$first --wrap='echo second >>order'
submit -d afterok:$job,afterany:$first --wrap='echo third >>order'
squeue -h -j $job -o %E
scontrol release $first; await_end; cat order

## dependency_that_is_never_met
submit -H --wrap=false; first=$job
submit -d afterok:$first --wrap=true; scontrol release $first
until squeue -h -t all -j $job -o '%T %r' | grep Never; do sleep 0.1; done

## singleton
for n in 1 2 3; do submit -J one -d singleton --wrap="echo $n >>order"; done; await_end; cat order

## commands_during_an_outage
submit --wrap='touch ready; until [ -e finish ]; do sleep 0.1; done'; echo $job >job; await_file ready
#! stop_controller
job=$(cat job); n=10
for command in "squeue -h -j $job" "squeue -t all" sinfo "scontrol show job $job" \
    "scancel $job" "scancel --me" "sbatch --wrap=true" "srun true" "salloc true"; do
    # Meseta adds its own explanation after Slurm's words.
    { $command 2>&1 || echo "$command has failed"; } | grep -oE '.*(connect failure\)|has failed$)' >result$n &
    n=$((n + 1))
done
show sacct -n -j $job
says 'is DOWN' scontrol ping
wait; cat result*
#! start_controller
job=$(cat job); squeue -h -j $job -o %T; touch finish; accounted
