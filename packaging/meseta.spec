# build-rpm.sh has prepared the files. RPM must not strip them further, because backtraces need the names of functions.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# The private libmesos.so must not satisfy packages that need the one of Apache Mesos.
%global __provides_exclude_from ^/usr/lib/meseta/

Name: meseta
Version: %{meseta_version}
Release: 1
Summary: Cluster manager for services, batch jobs and distributed programs
License: Apache-2.0

%description
Contains the master, the agent and the command line. No service is started
until you run 'meseta cluster init' or 'meseta host join'.

%install
mkdir -p "%{buildroot}"
cp -a "%{staged}/." "%{buildroot}"

%post
# The argument is the number of installed versions.
if [ "$1" = 1 ]; then
    install -d /etc/meseta
    for file in master.toml agent.toml; do
        [ -e "/etc/meseta/$file" ] || install -m 644 "/usr/share/meseta/$file" /etc/meseta
    done
fi
# An upgrade restarts the services that run.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    systemctl try-restart meseta-master.service meseta-agent.service
    # The services of Apache Mesos have the same names.
    for unit in mesos-master mesos-slave; do
        if [ "$(readlink "/etc/systemd/system/$unit.service")" = "/usr/lib/meseta/systemd/$unit.service" ]; then
            systemctl try-restart "$unit.service"
        fi
    done
fi

%preun
# The argument is the number of versions that remain. Tasks and the data in /var/lib/meseta stay.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now meseta-agent.service meseta-master.service
    systemctl stop meseta-tasks.service
    # The services of Apache Mesos have the same names.
    for unit in mesos-slave mesos-master mesos-tasks; do
        if [ "$(readlink "/etc/systemd/system/$unit.service")" = "/usr/lib/meseta/systemd/$unit.service" ]; then
            systemctl stop "$unit.service"
            systemctl disable "$unit.service"
        fi
    done
fi

%files
/usr/bin/meseta
/usr/lib/meseta
/usr/lib/systemd/system/meseta-*.service
/usr/share/bash-completion/completions/meseta
/usr/share/fish/vendor_completions.d/meseta.fish
/usr/share/zsh/site-functions/_meseta
/usr/share/meseta
/usr/share/man/man1/meseta*
%license /usr/share/doc/meseta
