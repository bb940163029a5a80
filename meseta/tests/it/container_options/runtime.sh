echo password | meseta secret set key
host_queues=$(cat /proc/sys/kernel/msgmni)
job options '
    test "$(cat /proc/sys/net/core/somaxconn /proc/sys/kernel/msgmni | xargs)" = "77 31999"
    test "$(ulimit -n) $(id -G) $(stat -c %a /key) $PWD" = "900 0 44 444 /"
    df -m /dev/shm | grep " 7 "
    df -m /small | grep " 3 "
    grep "10.1.2.3 far" /etc/hosts
    grep "nameserver 10.9.9.9" /etc/resolv.conf
    ip route add 10.7.0.0/16 dev eth0
    httpd -p 80
    head -c 0 /dev/other
    dd if=/dev/zero of=/dev/null bs=200M count=1
    if chroot / /bin/echo; then exit 1; fi
    chown 999:999 /data /host
    chmod 700 /data' <<END
network = 'bridge'
volumes = [
    { path = '/data', name = 'owned' },
    { path = '/key', secret = 'key' },
    { path = '/small', tmpfs = true, size = 3 },
    { path = '/host', host_path = '/tmp/not/there' },
]
runtime.shm_size = '7MB'
runtime.sysctls = { 'net.core.somaxconn' = 77, 'kernel.msgmni' = 31999 }
runtime.ulimits.nofile = '900:1000'
runtime.cap_add = ['NET_ADMIN']
runtime.cap_drop = ['SYS_CHROOT']
runtime.group_add = ['44']
runtime.extra_hosts.far = '10.1.2.3'
runtime.dns = ['10.9.9.9']
runtime.devices = ['/dev/net/tun:/dev/other']
END
test "$(cat /proc/sys/kernel/msgmni)" = "$host_queues"
job user 'touch /data/file; grep gateway /etc/hosts' <<END
volumes = [{ path = '/data', name = 'owned' }]
runtime.image_user = '999:999'
runtime.extra_hosts.gateway = 'host-gateway'
END
job privileged 'mkdir /m; mount -t tmpfs none /m; head -c 0 /dev/net/tun' <<END
runtime.privileged = true
END
