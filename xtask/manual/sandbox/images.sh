#!/bin/bash
# images.sh NAME...: makes stand-ins for images of Docker Hub from this host's programs, in the current directory.
set -euo pipefail
here=$(realpath "$(dirname "$0")")

# add PATH...: copies files and directories into the image, with the libraries that they need.
add() {
    cp -rL --parents "$@" root
    # ldd fails for scripts.
    { find -L "$@" -type f \( -name '*.so' -o -perm -u+x \) -exec ldd {} + 2>/dev/null || true; } |
        awk '/\(0x/ && $(NF - 1) ~ /^\// { print $(NF - 1) }' | sort -u |
        while read -r library; do
            case $library in
            /lib* | /usr/lib*) cp -L --parents "$library" root ;;
            # The image has no ld.so.cache, so its loader searches only the default directories.
            *) install -D -t root/usr/lib "$library" ;;
            esac
        done
}

add_system() {
    mkdir -p root/etc root/usr/local/bin
    mkdir -m 1777 root/tmp
    printf '%s::/:/bin/sh\n' root:x:0:0 postgres:x:999:999 nobody:x:65534:65534 >root/etc/passwd
    printf '%s:\n' root:x:0 postgres:x:999 nogroup:x:65534 >root/etc/group
}

# pack NAME:TAG SETTINGS: writes the archive. SETTINGS are the JSON fields of the image's configuration.
pack() {
    tar -C root -cf layer.tar .
    printf '{"os":"linux","architecture":"%s","config":{%s},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]},"history":[{"created":"2024-01-01T00:00:00Z"}]}' \
        "$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')" "$2" "$(openssl sha256 -r layer.tar | cut -d ' ' -f 1)" >config.json
    printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["layer.tar"]}]' "$1" >manifest.json
    tar -cf "./$1.tar" manifest.json config.json layer.tar
    rm manifest.json config.json layer.tar
}

find_postgres() {
    local installed=(/usr/lib/postgresql/*/bin/initdb)
    prefix=${installed[0]%/bin/initdb}
}

for name; do
    mkdir -p root/bin
    cp /bin/busybox root/bin/
    for program in sh echo cat chown chmod sleep su; do ln -s busybox "root/bin/$program"; done
    case $name in
    busybox)
        pack busybox:latest '"Env":["PATH=/bin"]'
        ;;
    checked-by-shell)
        pack "$name:latest" '"Env":["PATH=/bin"],"Healthcheck":{"Test":["CMD-SHELL","cat $MARK"],"Interval":5000000000}'
        ;;
    checked-by-program)
        pack "$name:latest" '"Env":["PATH=/bin"],"Healthcheck":{"Test":["CMD","cat","/ready"]}'
        ;;
    postgres)
        add_system
        find_postgres
        add "$prefix"/bin/{initdb,postgres,pg_isready,pg_dump,psql} "$prefix"/lib/{plpgsql,dict_snowball}.so /usr/share/zoneinfo/UTC
        cp -r --parents /usr/share/postgresql root
        install -d -o 999 -g 999 root/var/lib/postgresql/data root/var/run/postgresql
        cp "$here/postgres" root/usr/local/bin/entrypoint
        for tag in 15 15.1; do
            pack postgres:$tag '"Env":["PATH=/usr/local/bin:/bin:'"$prefix"'/bin","PGDATA=/var/lib/postgresql/data","PG_VERSION='$tag'"],
                "Entrypoint":["entrypoint"],"Cmd":["postgres"],"StopSignal":"SIGINT","Volumes":{"/var/lib/postgresql/data":{}}'
        done
        ;;
    nginx)
        add_system
        add /usr/sbin/nginx
        mkdir -p root/etc/nginx/conf.d root/var/{lib,log}/nginx
        cp "$here/nginx.conf" root/etc/nginx/
        echo 'server { listen 80; return 200 "Welcome to nginx!"; }' >root/etc/nginx/conf.d/default.conf
        for tag in latest alpine; do
            pack nginx:$tag '"Env":["PATH=/usr/sbin:/bin"],"Cmd":["nginx","-g","daemon off;"],"StopSignal":"SIGQUIT"'
        done
        ;;
    notes)
        add_system
        find_postgres
        add "$prefix/bin/psql"
        install -D "$here/notes" root/www/cgi-bin/index.cgi
        for tag in 1 2; do
            pack notes:$tag '"Env":["PATH=/bin:'"$prefix"'/bin","VERSION='$tag'"],
                "Cmd":["busybox","httpd","-f","-p","8000","-h","/www"],"StopSignal":"SIGKILL","Volumes":{"/uploads":{}}'
        done
        ;;
    python)
        add_system
        library=$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')
        add /usr/bin/python3 /usr/lib/python3/dist-packages/psycopg2 "$library"
        rm -rf "root$library"/{config-*,test}
        # The tests have no network, so the only package that pip accepts is installed already.
        printf '#!/bin/sh\ntest "$*" = "install psycopg2-binary"\n' >root/usr/local/bin/pip
        chmod +x root/usr/local/bin/pip
        pack python:3-slim '"Env":["PATH=/usr/local/bin:/usr/bin:/bin"]'
        ;;
    *)
        echo "there is no stand-in for the image $name" >&2
        exit 1
        ;;
    esac
    rm -r root
done
