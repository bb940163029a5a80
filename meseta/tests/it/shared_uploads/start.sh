set -ex
export MESOS_MASTER=127.0.0.1:5050
meseta master --ip=127.0.0.1 --work_dir=/tmp/master 2>/tmp/master.log &
work=/tmp/agent

stop_agent() {
    kill -9 "$agent"
    wait "$agent" || true
}

# start_agent FLAGS
start_agent() {
    rm -f /tmp/agent.log
    meseta agent --ip=127.0.0.1 --work_dir="$work" --gc_disk_headroom=0 \
        --resources='cpus:8;mem:8192;disk:4096' "$@" 2>/tmp/agent.log &
    agent=$!
    eventually grep -qs 'registered agent_id=' /tmp/agent.log
}

eventually() {
    for _ in $(seq 300); do
        if "$@"; then return; fi
        sleep 0.1
    done
    cat /tmp/agent.log
    false
}

# has_copies NUMBER: tests the number of different inodes that the sandboxes have for a file of the project.
has_copies() {
    test "$(find "$work/slaves" -name large -printf '%i\n' | sort -u | wc -l)" = "$1"
}

# has_trees NUMBER
has_trees() {
    test "$(find "$work/fetch" -name large | wc -l)" = "$1"
}

# sweep NAME FLAGS: runs four tasks at a time, each of which changes a file.
sweep() {
    meseta submit --wait --workplace=upload --array=1-4 --name="$@" \
        --command='echo $SLURM_ARRAY_TASK_ID >>edited; sleep 3; test $(wc -l <edited) = 2'
}

mkdir -p project/{data,conf,moved}
cd project
head -c 20000000 /dev/urandom >data/large
for file in edited deleted data/kept conf/settings moved/file; do echo original >$file; done
ln -s data/kept link
# An upload dates recent files back, and would then differ from the next one.
find . -exec touch -h -d 2020-01-01 {} +
