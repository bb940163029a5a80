mkdir site
echo host >site/index.html
busybox httpd -p 8000 -h site
job habits '
    grep -a HOSTNAME=box /proc/1/environ
    echo 10.1.2.3 far >>/etc/hosts
    echo options rotate >>/etc/resolv.conf
    grep box /etc/hosts
    chown 999 /dev/stdout /dev/stderr
    ln -s /run/log /dev/log
    if mknod /dev/disk b 8 0; then exit 1; fi
    test "$(wget -qO- http://gateway:8000)" = host' <<END
network = 'cluster'
hostname = 'box'
runtime.extra_hosts.gateway = 'host-gateway'
END
job override 'test $HOSTNAME = 0.0.0.0' <<<"env.HOSTNAME = '0.0.0.0'"
