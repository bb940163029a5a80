## ranks_on_nodes
batch -N2 -n4 <<'END'
for shape in '' -n2 -n3 '-m cyclic' '-N1 -n2 -r1' '-n2 --ntasks-per-node=1'; do
    echo "$shape:" $(srun -l $shape sh -c 'echo $SLURM_STEP_ID/$SLURM_NODEID/$SLURM_LOCALID/$SLURM_GTIDS' | sort)
done
END

## statuses_of_steps
batch -N1 -n2 -e err <<'END'
srun sh -c 'exit $((SLURM_PROCID + 3))'; echo highest $?
srun sh -c 'kill -SEGV $$'; echo signal $?
srun ./missing; echo missing $?
srun /etc/passwd; echo not executable $?
srun -n9 true; echo too many tasks $?
srun -N2 true; echo too many nodes $?
END

## message_about_a_failed_task
batch -w n1 <<<'srun false'

## failed_task_ends_the_others_on_request
batch -N1 -n2 -e err <<<'srun -K sh -c "[ \$SLURM_PROCID = 0 ] && exit 3; exec sleep 600" || echo failed'

## concurrent_steps
batch -N1 -n2 -e err <<'END'
for n in 1 2; do srun --exact -n1 sh -c "touch $n; until [ -e 1 -a -e 2 ]; do sleep 0.1; done; echo met" & done
wait
END

## several_programs
printf '0 echo lead\n1-2 echo work %%t %%o\n' >programs
srun -Q -n3 -l --multi-prog programs | sort

## binary_data_passes_through_srun
head -c 1000000 /dev/urandom >data
srun -Q cat <data | cmp - data && echo equal

## srun_and_salloc_return_the_status
show srun -n2 sh -c 'echo $SLURM_NTASKS; exit 5'
show salloc -N2 sh -c 'srun printenv SLURM_NNODES; exit 6'

## step_enters_a_running_job
submit -w n2 --wrap='sleep 600'; await R
show srun --jobid=$job printenv SLURMD_NODENAME SLURM_JOB_ID

## immediate_gives_up
submit -N3 --exclusive --wrap='sleep 600'; await R
show srun --immediate true

## rows_of_steps
batch <<<'srun true'; accounted State
sacct -nP -j $job -o JobID
