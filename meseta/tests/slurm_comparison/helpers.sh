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
