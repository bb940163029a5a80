cat >server.toml <<'END'
name = 'server'
type = 'service'
image = 'busybox'
args = ['sh', '-c', '''
    sleep 600 &
    trap 'kill -KILL $!; wait $!; echo worker ended with $?; exit' TERM
    touch /ready
    wait''']
readiness = { command = 'test -e /ready', interval = '100ms' }
update.min_healthy_time = 0
runtime.docker_defaults = true
END
meseta submit --wait server.toml
meseta stop --wait server
meseta logs server | grep 'worker ended with 137'
