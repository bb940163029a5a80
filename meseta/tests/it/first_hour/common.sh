set -eux

# The cluster ends with the sandbox, so a failed script must print what is needed to find the cause.
describe_cluster() {
    set +e
    timeout 20 meseta status
    ps -efH | cut -c 1-200
    ss --tcp --all --numeric --processes
    find ~/.local/state/meseta/local -path '*/log/*' -type f -exec tail --verbose --lines=40 {} +
}
trap '[ $? = 0 ] || describe_cluster >&2' EXIT

# has PATTERN: fails unless a line of the input matches.
has() {
    local input
    input=$(cat)
    grep -q -- "$1" <<<"$input"
}

# lacks PATTERN: fails if a line of the input matches.
lacks() {
    ! has "$1"
}

# eventually COMMAND: repeats a command until it succeeds.
eventually() {
    local deadline=$((SECONDS + 120))
    # The trace shows only the last attempt.
    set +x
    until eval "$1" 2>/dev/null; do
        if [ $SECONDS -ge $deadline ]; then
            (set -x && eval "$1")
            break
        fi
        sleep 0.3
    done
    set -x
}

# refused PATTERN COMMAND...: the command must fail, and explain why.
refused() {
    local output
    if output=$("${@:2}" 2>&1); then
        return 1
    fi
    has "$1" <<<"$output"
}

# meanwhile CONDITION COMMAND...: runs a command that does not end by itself, until the condition holds.
# The condition can read the command's output in ~/output.
meanwhile() {
    : >~/output
    "${@:2}" >>~/output 2>&1 &
    eventually "$1"
    kill $!
    wait $! || true
}

# in_terminal COMMAND: the command must open a shell.
in_terminal() {
    mkfifo ~/keys
    : >~/output
    script --quiet --return --command "$1" /dev/null <~/keys >>~/output &
    {
        eventually 'has "[#$] " <~/output'
        echo 'echo $((6 * 7))th; exit'
        wait $!
    } >~/keys
    rm ~/keys
    has 42th <~/output
}

# responds TEXT [QUERY]: the published port must give this response.
responds() {
    eventually "curl -sS --max-time 20 'http://localhost:8080/?${2:-}' | has '^$1\$'"
}

mkdir project
cd project
