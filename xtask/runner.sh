#!/bin/sh
# runner.sh PROGRAM [ARGUMENT...]: cargo starts programs with this script; see .cargo/config.toml.
# A test must not depend on the shell of the developer, so it inherits no ignored signals, umask, proxies, logins or settings.
set -eu

case ${1%/*} in
*/build/*/*/out | */rustdoctest*) ;;
*) exec "$@" ;;
esac

if [ -n "${MESETA_PRIVATE_NETWORK:-}" ]; then
    unset MESETA_PRIVATE_NETWORK
    exec unshare --net "$(dirname "$0")/private-network.sh" "$0" "$@"
fi

if [ -n "${MESETA_TEST_USER:-}" ]; then
    # A test program names each test that has run for a minute, so its output shows which one hangs.
    exec timeout --verbose --kill-after=10 900 unshare --mount "$(dirname "$0")/as-user.sh" "$0" "$@"
fi

umask 022
settings='(MESOS|LIBPROCESS)_[A-Za-z0-9_]*|LIBACTOR_CLUSTER'
settings="$settings|MESETA_(CONTEXT|TEAM|TOKEN|MASTERS?)|[a-z]*_proxy|[A-Z]*_PROXY|NO_COLOR"
for name in $(env | sed -n -E "s/^($settings)=.*/\\1/p"); do
    unset "$name"
done
# Not even root can create this directory, so no test leaves settings behind for later ones.
export XDG_CONFIG_HOME=/proc/no-settings XDG_STATE_HOME=/proc/no-settings

# Many tests wait for other processes, so a small machine is idle unless it runs more tests than it has processors.
if [ "$(nproc)" -lt 6 ]; then
    export RUST_TEST_THREADS="${RUST_TEST_THREADS:-6}"
fi

# `nohup` ignores SIGHUP, and a shell ignores SIGINT and SIGQUIT for its background jobs. A shell cannot undo this itself.
if env --default-signal true 2>/dev/null; then
    exec env --default-signal "$@"
fi
exec "$@"
