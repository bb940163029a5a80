## all_options_are_known
printf 'ClusterName=meseta\nSlurmctldHost=login\n' >slurm.conf
# Asked for an ambiguous option, getopt_long lists all options of a command.
for command in sacct sacctmgr salloc sbatch scancel scontrol sinfo squeue srun sshare; do
    options=$(SLURM_CONF=$PWD/slurm.conf /usr/bin/$command --=x 2>&1 | head -1 | grep -oE -e '--[A-Za-z][A-Za-z0-9_-]*')
    echo $command $(wc -w <<<${options:?})
    for option in $options; do $command --version $option 2>&1 | grep -E 'unrecognized|ambiguous'; done
done

## nodes_and_partitions
for options in '' -N -s -R -hl "-o %P|%C|%F|%c|%m|%G" "-O NodeList,CPUs:.6,StateLong:|"; do show sinfo $options; done
scontrol show partition main | keys 'PartitionName|Default|MaxTime|Nodes|State|TotalCPUs|TotalNodes'
show scontrol show node missing

## lists_of_hosts
show scontrol show hostnames 'a[08-10],b'
show scontrol show hostlist n2,n1,n3,a01,a02
show scontrol show hostlistsorted n10,n9

## directives_variables_and_flags
printf '#!/bin/sh\n#SBATCH -N2 --ntasks-per-node 2 # four\n#SBATCH --job="a b" --mem=1g -t 9:30\ntrue\n#SBATCH -J late\n' >job.sh
submit -H job.sh; SBATCH_TIMELIMIT=90 submit -H job.sh; SBATCH_TIMELIMIT=90 submit -H -t 1-2 job.sh
squeue -S i -o '%j|%l|%D|%C|%m'

## running_job
submit -w n2 -c1 --mem=1500 -t 1-2 --comment=note --wrap='sleep 600'; await R
for letter in a A b B c C d D E f F g G h i j k K l m n N o P q r R t T u U v w W x X y Y z Z; do
    echo "$letter:" $(squeue -o %$letter 2>/dev/null)
done
show sinfo
scontrol show node n2 | keys 'NodeName|CPUAlloc|CPUTot|RealMemory|AllocMem|State|AllocTRES'

## failed_job
submit -w n1 -n2 -t 5 --mem=300 --wrap='exit 3'; await F
squeue -t all -j $job -O JobArrayID,StateCompact,Reason,NumTasks,exit_code
scontrol show job $job | keys 'Job[A-Za-z]*|UserId|GroupId|Account|Reason|ExitCode|TimeLimit|Num[A-Za-z]*|WorkDir|Std[A-Za-z]*|Re[qs][ut][a-z]*|Batch[A-Za-z]*|NodeList|MinMemoryNode'

## suffixes_and_widths
submit -H -J fit --wrap=true
for format in 'name:###end###,state:#' 'name:|,state:|' 'name:5#,state:.9#1' 'name:--,state:-x' 'name:...,state:.x' 'name:0;,state::' 'name: ,state:' 'name:2%j'; do
    echo "$format [$(squeue -h -O "$format")]"
done
for format in '%j#%T' '#%5j##' '%.5j...' 'a\tb%j' '%2j|%.2T' '%j,,%T'; do echo "$format [$(squeue -h -o "$format" 2>/dev/null)]"; done
sinfo -h -O 'partition:##,nodes:--'

## waiting_array
submit -H -a 1-5%2 -J a-very-long-name --wrap=true
scancel ${job}_2
squeue -t PD; squeue --start; squeue -r -h -o '%i %F %K'

## filters_of_squeue
submit -H -J a -A lab --wrap=true; submit -H -J b --wrap=true
for filter in '-n a' '-A lab' '-u ada' '-u root' --me '-t R' '-t pending' '-p main' "-j $job" '-q normal'; do
    echo "$filter:" $(squeue -h -S j -o %j $filter)
done

## changes_of_a_waiting_job
submit -H -t 30 --wrap=true
for change in TimeLimit=20 Nice=5 JobName=new; do scontrol update job=$job $change 2>/dev/null; echo $change $?; done
squeue -h -o '%l %y'

## unknown_jobs
for command in 'squeue -j' 'scancel' 'scancel -s USR1' 'scontrol show job' 'scontrol requeue' 'sacct -j'; do
    says 'Invalid job id' $command 999999
done
show squeue -j 999998,999999
show scancel

## refused_submissions
for options in --bogus '--n 1' '-t soon' --mem=1.5G '-p missing' --mem=1T '-C missing' '-A missing' '-q missing' '-w missing' \
    -c9 -N9 --gres=gpu:1 '-a 5-1' '-d afterok:999999' '--mem=1G --mem-per-cpu=1G' --test-only; do
    sbatch $options --wrap=true >/dev/null 2>&1; echo "$options: $?"
done
for file in /dev/null /etc/passwd missing; do show sbatch $file; done

## fields_of_sacct
submit -w n1 -c2 --mem=300 -t 5 -J a-very-long-name --comment=note --wrap='exit 3'; accounted
sacct -X -j $job; sacct -Xb -j $job; sacct -Xp --delimiter='##' -j $job -o jobid,state; sacct -X -j $job -o jobname%4,user%-9,state%12
for field in User Group UID Cluster QOS NodeList NNodes NCPUS ReqCPUS ReqMem AllocTRES ReqTRES Timelimit TimelimitRaw WorkDir Comment; do
    echo $(sacct -XP -j $job -o $field)
done

## array_in_sacct
submit -a 0-2 --wrap='exit $SLURM_ARRAY_TASK_ID'; await_end
until [ $(accounted | wc -l) = 3 ]; do sleep 0.1; done
accounted JobID,State,ExitCode | sort

## names_of_accounts
for account in project_4650 LAB; do batch -A $account <<<'echo $SLURM_JOB_ACCOUNT'; accounted Account; done
sacct -nXP -A Project_4650 -o Account
sacctmgr -nP show assoc user=ada format=account,user | sort
sacctmgr -nP show user ada format=defaultaccount
