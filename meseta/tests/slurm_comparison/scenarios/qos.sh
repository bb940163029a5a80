# A site's own QOS, which sites.py defines.

## name_of_a_qos
batch -q DEBUG <<<'echo $SLURM_JOB_QOS'; accounted QOS,Timelimit
srun -q owners -A project_4650 printenv SLURM_JOB_QOS SLURM_JOB_ACCOUNT 2>/dev/null
submit -H -q owners -A project_4650 --wrap=true
squeue -h -q owners -A project_4650 -o '%q %a'; squeue -h -q normal -j $job
scontrol show job $job | keys 'QOS|Account'
scancel $job
sacctmgr -P show qos debug,owners format=Name,Priority,MaxWall,MaxTRES,MaxTRESPU,MaxJobsPU,MaxSubmitPU

## refusals_of_a_qos
says 'Invalid qos specification' sbatch -q missing --wrap=true
says 'Invalid qos specification' sbatch -q owners --wrap=true
says 'Invalid account or account/partition' sbatch -A missing --wrap=true
says QOSMaxWallDurationPerJobLimit sbatch -q debug -t 11 --wrap=true
says QOSMaxCpuPerJobLimit sbatch -q debug -c2 --wrap=true
says 'Job violates accounting/QOS policy' sbatch -q debug -N2 --wrap=true
says QOSMaxSubmitJobPerUserLimit sbatch -q debug -a 1-4 --wrap=true
show sbatch -q owners -A project_4650 -c2 --wrap=true

## reasons_of_a_qos
for options in '-q debug' '-q owners -A project_4650'; do
    submit $options -a 1-3 --wrap='sleep 100'
    until squeue -h -j $job -t PD -o %r | sort -u | grep QOS; do sleep 0.2; done
    squeue -h -r -j $job -o %t | sort
    scancel $job; await_end
done

## changes_of_a_qos
submit -H -t 20 --wrap='sleep 100'
for change in QOS=missing QOS=owners QOS=debug 'TimeLimit=5 QOS=debug' TimeLimit=20 TimeLimit=6; do
    scontrol update JobId=$job $change 2>/dev/null; echo "$change: $? $(squeue -h -j $job -o '%q %l')"
done
scontrol release $job; await R
scontrol update JobId=$job QOS=normal 2>/dev/null; echo "while it runs: $?"
scancel $job; await_end
