# The command has the same rights, mounts and descriptors as below an init process.
rights='grep -E "^(Cap|NoNew|Seccomp|Uid|Gid|Groups|Umask|SigBlk)" /proc/self/status
    grep " /proc/[a-z]" /proc/mounts | cut -d " " -f 2-4 | sort
    ls /proc/self/fd'
job first "exec 2>/dev/null; test \$\$ = 1; readlink /proc/1/fd/1 | grep -q ^pipe:; $rights" </dev/null
job second "exec 2>/dev/null; test \$\$ != 1; $rights" <<<'runtime.init = true'
meseta logs shop/first | grep '/proc/sys proc ro'
diff <(meseta logs shop/first | sort) <(meseta logs shop/second | sort)

cat >server.toml <<'END'
name = 'server'
type = 'service'
image = 'busybox'
args = ['sh', '-c', '''
    trap 'echo reloaded >/proc/1/fd/1; touch /reloaded' HUP
    trap 'echo stopped; exit' TERM
    sleep 600 &
    echo $! >/pid
    while true; do wait; done''']
readiness = { command = 'grep sleep /proc/$(cat /pid)/cmdline', interval = '100ms' }
update.min_healthy_time = 0
runtime.docker_defaults = true
END
meseta submit --wait server.toml
meseta exec server -- sh -ec 'grep sleep /proc/$(cat /pid)/cmdline; kill -HUP 1; until test -e /reloaded; do sleep 0.1; done'
meseta stop --wait server
meseta logs server | grep reloaded
meseta logs server | grep stopped
