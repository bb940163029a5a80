#!/usr/bin/env bash
# systemd.sh SCENARIO PACKAGE: installs a Debian package or an RPM under systemd, and starts a cluster with 'meseta cluster init'. The scenario
# 'upgrade' then upgrades and removes the package, and 'join' adds a second host. This happens in a kernel of its own, whose changes
# are discarded. The third argument is the step, for the calls of this script within that kernel.
set -euo pipefail

# The disk of the virtual machine is in its memory, and holds two debug programs with their symbols during the upgrade.
export PURE_V2_MEMORY=3G PURE_V2_TIMEOUT=1200
script=$(realpath "$0")
scenario=$1
package=$(realpath "$2")

if [ -n "${3:-}" ] && ! grep -q 'User Mode Linux' /proc/cpuinfo; then
    echo "the step '$3' would change this host; call the script without it" >&2
    exit 1
fi

case ${3:-} in
"")
    exec bash "$(dirname "$script")/../../agent/tests/pure_v2.sh" bash "$script" "$scenario" "$package" boot
    ;;
boot)
    # The services of the host must not start.
    mount -t tmpfs units /etc/systemd/system
    mount -t tmpfs run /run
    rm -f /usr/sbin/policy-rc.d /etc/{fstab,hostname} /lib/systemd/system-generators/* \
        /lib/systemd/system/{sysinit,sockets,timers,local-fs}.target.wants/*
    cat >/etc/systemd/system/test.service <<END
[Unit]
SuccessAction=exit-force
FailureAction=exit-force
[Service]
ExecStart=bash $script $scenario $package test
END
    # If the test hangs, its log is already visible.
    touch /test.log
    container='test' unshare --pid --fork --mount-proc /lib/systemd/systemd --system --unit=test.service \
        --default-standard-output=inherit >/dev/null 2>&1 &
    tail --lines=+1 --follow --pid=$! /test.log
    exec test -e /passed
    ;;
second-host)
    # A container with its own systemd and without the package. Its program is in a directory that no unit can use.
    hostname second
    for directory in /run /etc/meseta /etc/systemd/system /usr/local/bin /var/lib/meseta; do
        mount -t tmpfs -o mode=755 empty "$directory"
    done
    mkdir /run/units /run/units.work
    mount -t overlay -o lowerdir=/lib/systemd/system,upperdir=/run/units,workdir=/run/units.work units /lib/systemd/system
    rm /lib/systemd/system/meseta-*
    touch /run/download
    mount --bind /usr/bin/meseta /run/download
    mkdir /sys/fs/cgroup/second
    echo 0 >/sys/fs/cgroup/second/cgroup.procs
    container='test' exec unshare --cgroup sh -ec '
        umount /sys/fs/cgroup
        mount -t cgroup2 cgroup /sys/fs/cgroup
        exec /lib/systemd/systemd --system --unit=basic.target --default-standard-output=inherit'
    ;;
esac

exec >/test.log 2>&1
set -x
# Gives up when the last command in the background has ended.
eventually() { for _ in $(seq 100); do "$@" && return; kill -0 $!; sleep 1; done; false; }
# fails TEXT COMMAND...: the command must fail, and print the text.
fails() {
    if "${@:2}" >/output 2>&1; then return 1; fi
    cat /output
    grep -q -- "$1" /output
}
on_second() { nsenter --all --root --wd --target "$(head -n 1 /sys/fs/cgroup/second/init.scope/cgroup.procs)" "$@"; }
task_runs() { [[ "$(meseta task list --filter=state=running -o name)" = survivor.0.* ]] && [ "$(meseta logs survivor)" = started ]; }
main_process() { systemctl show --property=MainPID --value meseta-agent; }
# Reading the database of the host would take a minute.
mkdir /run/dpkg
export DPKG_ADMINDIR=/run/dpkg DPKG_FORCE=depends

if [[ $package = *.rpm ]]; then
    install_package() { rpm --dbpath /run/rpm --upgrade --replacepkgs --nodeps "$package"; }
    remove_package() { rpm --dbpath /run/rpm --erase meseta && rm /etc/meseta/*.toml && rmdir /etc/meseta; }
else
    install_package() { dpkg --install "$package"; }
    remove_package() { dpkg --purge meseta; }
fi
hostname first
insmod /usr/lib/uml/modules/*/kernel/drivers/net/veth.ko
ip netns add second
ip link add eth0 up type veth peer name eth0 netns second
ip address add 10.0.0.1/24 dev eth0
printf '%s\n' 'address add 10.0.0.2/24 dev eth0' 'link set eth0 up' 'link set lo up' | ip -netns second -batch -

init_cluster() {
    ip route add default via 10.0.0.2
    # The emulated host has one slow processor.
    echo 'election_timeout = "3s"' >>/etc/meseta/master.toml
    meseta cluster init --timeout=5m | tee /init.log
    invitation=$(sed -n 's/.*sudo meseta host join //p' /init.log)
    grep election_timeout /etc/meseta/master.toml
    systemctl is-enabled meseta-master
    systemctl is-enabled meseta-agent
}

test_upgrade() {
    # A package with the paths of Apache Mesos. dpkg refuses to overwrite them.
    for path in sbin/mesos-{master,agent,slave} bin/mesos-{local,execute,resolve} lib/libmesos.so; do
        install -D /bin/true "/run/mesos/usr/$path"
    done
    mkdir -m 755 /run/mesos/DEBIAN
    printf '%s\n' 'Package: mesos' 'Version: 1.11.0' 'Architecture: all' 'Maintainer: test' 'Description: test' >/run/mesos/DEBIAN/control
    dpkg-deb --build /run/mesos /run/mesos.deb
    dpkg --install /run/mesos.deb

    install_package
    [ "$(main_process)" = 0 ]
    meseta host config check
    init_cluster
    meseta run --master_timeout=5m --name=survivor --cpus=0.1 --mem=64MB \
        --command='echo started; until [ -e /release ]; do sleep 1; done' &
    eventually task_runs

    for name in mesos-{master,agent,slave,local,execute,resolve}; do
        cmp "$(command -v "$name")" /bin/true
        [ "/usr/lib/meseta/bin/$name" -ef /usr/bin/meseta ]
    done
    [ "$(PATH=/usr/lib/meseta/bin:$PATH mesos-resolve 10.0.0.1:5050)" = 10.0.0.1:5050 ]
    nm --dynamic --defined-only /usr/lib/meseta/libmesos.so | grep -w JNI_OnLoad
    [ -z "$(LD_BIND_NOW=1 LD_PRELOAD=/usr/lib/meseta/libmesos.so /bin/true 2>&1)" ]

    echo 'cluster = "edited"' >>/etc/meseta/master.toml
    before=$(main_process)
    install_package
    [ "$(main_process)" != "$before" ]
    grep edited /etc/meseta/master.toml
    eventually task_runs
    [ "$(find /sys/fs/cgroup -name memory.max -exec cat {} + | grep -vcx max)" = 1 ]

    # The packaged program has the names of its functions.
    [[ "$(nm --demangle /usr/bin/meseta | grep -c 'crash::on_signal')" -gt 0 ]]

    kill -9 "$(main_process)"
    touch /release
    wait $!

    remove_package
    [ ! -e /usr/lib/meseta ]
    [ -z "$(dpkg --verify mesos)" ]
    [ "$(main_process)" = 0 ]
    [ ! -e /etc/meseta ]
    [ -d /var/lib/meseta/master/replica ]
}

test_join() {
    install_package
    fails 'with sudo' setpriv --reuid=nobody meseta cluster init
    fails 'set --ip' meseta cluster init
    fails 'cannot listen on 10.9.9.9' meseta cluster init --ip=10.9.9.9
    init_cluster

    # A repetition restarts nothing, and does not move the master.
    before=$(main_process)
    meseta cluster init --timeout=5m
    [ "$(main_process)" = "$before" ]
    fails 'another ip' meseta cluster init --ip=127.0.0.1

    nsenter --net=/run/netns/second unshare --mount --uts --pid --fork --mount-proc \
        bash "$script" "$scenario" "$package" second-host >/dev/null &
    eventually on_second systemctl is-active basic.target

    # Failed attempts leave no configuration and no service behind.
    fails 'cannot find the cluster' on_second /run/download host join "${invitation%:*}:5049"
    fails "has the role 'agent'" on_second /run/download host join --timeout=5m --as_master=2 "$invitation"
    [ -z "$(on_second ls -A /etc/meseta)" ]
    fails disabled on_second systemctl is-enabled meseta-master

    on_second meseta host join --timeout=5m - <<<"$invitation"
    on_second grep ExecStart=/usr/local/bin/meseta /etc/systemd/system/meseta-agent.service
    [ "$(on_second ls -A /etc/meseta)" = agent.toml ]
    [ "$(meseta run --cpus=0.1 --mem=64MB --constraint='hostname == second' hostname)" = second ]
    fails 'another cluster' on_second meseta cluster init

    echo 'election_timeout = "3s"' | on_second tee /etc/meseta/master.toml
    invitation=$(meseta auth token create --role=master)@10.0.0.1:5050
    on_second meseta host join --timeout=5m --as_master=2 "$invitation"
    on_second meseta host join --timeout=5m --as_master=2 "$invitation"
    meseta cluster master list | grep -E '10.0.0.2:5050.*(follower|leader)'
    if on_second grep -r 'accounting records are lost' /var/lib/meseta/master/log; then exit 1; fi
    # The second systemd would delay the shutdown.
    echo 1 >/sys/fs/cgroup/second/cgroup.kill
}

"test_$scenario"
touch /passed
