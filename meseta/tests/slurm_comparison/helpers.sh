# The functions that all scenarios can use.

# Prints a command, its standard output and its status.
show() {
    echo "\$ $*"
    "$@" 2>stderr
    echo "status $?"
}
# Prints the status of a command, and whether it has printed a phrase for which tools search.
says() {
    local phrase=$1
    shift
    "$@" >said 2>&1
    echo "$*: status $?, $(grep -qiE -e "$phrase" said && echo has || echo lacks) '$phrase'"
}
# Submits a job, and sets $job.
submit() { job=$(sbatch --parsable "$@") || exit; }
# Waits until $job is in a state such as R.
await() { until [ "$(squeue -h -t all -j "$job" -o %t | sort -u)" = "$1" ]; do sleep 0.1; done; }
await_file() { until [ -e "$1" ]; do sleep 0.1; done; }
await_end() { while [ -n "$(squeue -h -j "$job")" ]; do sleep 0.2; done; }
# Runs the standard input as a script of bash, and prints its output file.
batch() {
    { echo '#!/bin/bash'; cat; } >job.sh
    submit -o out "$@" job.sh && await_end && cat out
}
# Prints fields of $job, once accounting has its end. Slurm's row is named `allocation` while it is incomplete.
accounted() {
    await_end
    until sacct -nX -j "$job" -o State,JobName >states && [ -s states ] && ! grep -qE 'PEND|RUNN|COMPLETING|allocation' states; do sleep 0.3; done
    sacct -nXP -j "$job" -o "${1:-State,ExitCode}"
}
# Prints fields of $job and of its steps, once accounting has all their ends.
accounted_steps() {
    accounted >/dev/null
    while sacct -n -j "$job" -o State | grep -q RUNN; do sleep 0.3; done
    sacct -nP -j "$job" -o "$1"
}
# Selects keys from the output of scontrol.
keys() { tr ' ' '\n' | grep -E "^($1)="; }
# Sorts an environment, and hides the values that change with every run.
stable() { sed -E 's/^([A-Z_]*(_PID|_PORT|_IPADDR|_COMM_HOST))=.*/\1=.../' | sort; }
# Prints a valid value for an option. An option without a value gets none.
sample_of() {
    case $1 in
    --account) echo lab ;;
    --qos) echo debug ;;
    --partition) echo main ;;
    --clusters) echo meseta ;;
    --nodes | --ntasks | --ntasks-per-node | --cpus-per-task | --threads) echo 2 ;;
    --core-spec | --thread-spec | --threads-per-core | --ntasks-per-* | --cpus-per-gpu | --gpus* | --array | --delay-boot) echo 1 ;;
    --kill-on-bad-exit | --wait-all-nodes | --immediate) echo 1 ;;
    --mem | --mem-per-*) echo 300 ;;
    --time | --acctg-freq) echo 7 ;;
    --job-name | --wckey | --reservation | --constraint | --batch | --network | --container | --bb | --bcast-exclude) echo other ;;
    --output | --error) echo file ;;
    --input) echo /dev/null ;;
    --chdir) echo /usr ;;
    --export) echo NONE ;;
    --signal) echo USR1@30 ;;
    --dependency) echo singleton ;;
    --open-mode) echo append ;;
    --distribution) echo cyclic ;;
    --gres) echo gpu:1 ;;
    --gres-flags) echo enforce-binding ;;
    --hint) echo nomultithread ;;
    --cpu-bind | --gpu-bind | --mpi) echo none ;;
    --mem-bind) echo local ;;
    --cpu-freq | --gpu-freq) echo low ;;
    --power) echo level ;;
    --profile) echo task ;;
    --prolog | --epilog | --task-prolog | --task-epilog) echo /bin/true ;;
    esac
}
# compare_variables COMMAND OBSERVER: prints for each variable in the command's manual page whether the function
# OBSERVER shows the same with the variable as with its option.
compare_variables() {
    local name option value
    while read -r name option; do
        value=$(sample_of "$option")
        case $1$option in
        # The scenario step_enters_a_running_job has a job for it.
        *--jobid) continue ;;
        srun--wait) value=9 ;;
        srun--slurmd-debug) value=1 ;;
        esac
        "$2" "$option${value:+=$value}" >with_option 2>&1 </dev/null
        (export "$name=${value:-$([ "$option" = --verbose ] && echo 1)}" && "$2") >with_variable 2>&1 </dev/null
        echo "$name $(cmp -s with_option with_variable && echo acts like || echo differs from) $option"
    done <"/run/site/$1.variables"
}
