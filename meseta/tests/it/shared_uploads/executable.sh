meseta submit --hold --workplace=upload --name=holder -- true
hash=$(meseta job file holder | grep -o '[0-9a-f]\{64\}')
# A pool names its executable in this way.
cat >../job.toml <<END
type = 'batch'
name = 'pool'
command = 'test -x program && test -s program'
fetch = [{ uri = 'upload://$hash', executable = true, extract = false, cache = true, output_file = 'program' }]
END
start_agent
meseta submit --wait ../job.toml
meseta submit --hold --name=later ../job.toml

# Of all caches, only that of the chunks survives the restart.
stop_agent
test "$(find /tmp/master -regextype egrep -regex '.*/[0-9a-f]{64}' -type f -delete -print | wc -l)" -gt 10
start_agent
meseta job release later
meseta wait later
