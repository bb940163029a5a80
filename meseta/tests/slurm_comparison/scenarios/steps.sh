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
batch -w n1,n2 -n4 --mem=400 -t5 --comment=c -e err <<'END'
srun /bin/true
srun --exact -N1 -n1 -w n2 -J named --mem=50 sh -c 'exit 3'
srun --mem-per-cpu=60 sh -c 'kill -SEGV $$'
srun sh -c 'touch ready; exec sleep 600' &
until [ -e ready ]; do sleep 0.1; done; exit 4
END
accounted_steps JobID,JobIDRaw,NTasks,NNodes,ReqMem,ReqCPUS,User,QOS,Cluster,Comment,Timelimit,WorkDir
# Either node can be the first one, but the script must run there.
hosts_of() { scontrol show hostnames "$(sacct -nP -j $1 -o NodeList | head -1)"; }
for id in $job $job.{0..3}; do hosts_of $id | sort | xargs; done
[ "$(hosts_of $job.batch)" = "$(hosts_of $job | head -1)" ] && echo the script is on the first node
sacct -j $job
sacct -nP -j $job.batch,$job.1,$job.2 -o AllocTRES
for id in $job.1 $job.77 $job.extern "$job.1 -X"; do show sacct -nP -o JobID -j $id; done

## rows_of_steps_without_a_script
job=$(srun -Q -J chosen printenv SLURM_JOB_ID); accounted_steps JobID,JobName,State
job=$(salloc -Q -J shell srun printenv SLURM_JOB_ID); accounted_steps JobID,JobName,State

## rows_of_steps_in_an_array
submit -a 1-2 --wrap='srun true'; accounted_steps JobID,JobName,State
sacct -nP -j ${job}_2.0 -o JobID

## rows_of_steps_in_a_running_job
submit --wrap='srun sh -c "touch ready; exec sleep 600"'; await_file ready
for _ in {1..20}; do sacct -n -j $job.0 2>/dev/null | grep -q RUNN && break; sleep 0.5; done
sacct -nP -j $job -o JobID,State | tail -n +2
scancel $job; accounted_steps JobID,State,ExitCode | tail -n +2

## rows_of_steps_have_their_own_use
batch -N1 -n2 <<'END'
srun sh -c '{ head -c 100M /dev/zero; sleep 3; } | tail >/dev/null'
srun sh -c 'ulimit -t 1; while :; do :; done' 2>/dev/null
END
accounted_steps JobID,MaxRSS,AveRSS,TotalCPU | tail -n +2 |
    awk -F '[|:]' '{ print $1, int($2 / 50000), int($3 / 50000), ($5 > 1.5) }'

## memory_of_a_step_is_limited
batch --mem=1000 -e err <<'END'
for size in --mem=50 --mem-per-cpu=50 --mem=0 --mem=2000 '--mem=1 --mem-per-cpu=1'; do
    srun $size python3 -c 'import time; data = b"x" * 150_000_000; time.sleep(2)'; echo $size $?
done
END
accounted_steps JobID,State,ExitCode
for phrase in 'task 0: Out Of Memory' oom-kill 'Memory required by task is not available'; do says "$phrase" cat err; done

## memory_of_a_step_is_occupied
batch -N1 -n2 --mem=500 -e err <<'END'
srun --exact -n1 --mem=300 sh -c 'touch ready; exec sleep 600' &
until [ -e ready ]; do sleep 0.1; done
for size in --mem=300 --mem=200 '--mem=300 --overlap' --mem=0 ''; do
    srun --exact -n1 --immediate=2 $size true; echo "size $size: $?"
done
END
