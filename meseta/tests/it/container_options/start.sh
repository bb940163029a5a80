set -e
meseta local start

# job NAME COMMANDS: runs a batch job whose further fields are on the standard input. Each command must succeed.
job() {
    cat >job.toml <<END
name = 'shop/$1'
type = 'batch'
workplace = 'sandbox'
image = 'busybox'
args = ['sh', '-exc', '''$2''']
runtime.docker_defaults = true
END
    cat >>job.toml
    meseta submit --wait job.toml || { meseta logs "shop/$1"; false; }
}
