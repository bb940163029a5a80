#!/usr/bin/env bash
# build-image.sh OUTPUT_DIRECTORY PROGRAM: builds a container image and prints the path of its archive, for 'docker load',
# 'podman load' or skopeo. The image has the program, its libraries from this host, and BusyBox for tasks. Needs busybox, but
# neither a container engine nor root.
set -euo pipefail
. "$(dirname "$0")/common.sh"

stage_system
install -D -m 644 -t "$root/etc/meseta" "$packaging"/config/*.toml
for command in master agent slave; do
    ln -s meseta "$root/usr/bin/mesos-$command"
done
busybox=$(command -v busybox) || { echo "busybox is not installed" >&2; exit 1; }
install -D "$busybox" "$root/bin/busybox"
for name in $("$busybox" --list | grep -vx busybox); do
    ln -s busybox "$root/bin/$name"
done
libc=$(ldd "$program" | grep -o '/[^ ]*/libc\.so\.6')
# A static BusyBox has no libraries.
for library in $({ ldd "$program"; ldd "$busybox" 2>/dev/null || true; } | grep -o '/[^ ]*'); do
    case $library in
    */ld-*) install -D "$library" "$root$library" ;;
    # The image has no ld.so.cache, without which the loader would miss the libgcc of a compiler in another directory.
    *) install -D -t "$root${libc%/*}" "$library" ;;
    esac
done
mkdir -p "$root"/{dev,proc,root,run,sys,var/lib/meseta}
mkdir -m 1777 "$root/tmp"
printf 'root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n' >"$root/etc/passwd"
printf 'root:x:0:\nnogroup:x:65534:\n' >"$root/etc/group"

digest() { sha256sum "$work/$1" | cut -d ' ' -f 1; }
# descriptor FILE TYPE: prints the fields that refer to a blob.
descriptor() {
    printf '"mediaType":"application/vnd.oci.image.%s","digest":"sha256:%s","size":%s' "$2" "$(digest "$1")" "$(stat -c %s "$work/$1")"
}

architecture=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
cd "$work"
archive -f layer -C "$root" .
cat >config <<END
{"architecture":"$architecture","os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:$(digest layer)"]},
 "config":{"Entrypoint":["/usr/bin/meseta"],"Cmd":["help"],"Env":["PATH=/usr/bin:/bin"],
           "ExposedPorts":{"5050/tcp":{},"5051/tcp":{}},"Volumes":{"/var/lib/meseta":{}}}}
END
cat >manifest <<END
{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json",
 "config":{$(descriptor config config.v1+json)},"layers":[{$(descriptor layer layer.v1.tar)}]}
END
cat >index.json <<END
{"schemaVersion":2,"manifests":[{$(descriptor manifest manifest.v1+json),
 "annotations":{"org.opencontainers.image.ref.name":"$version","io.containerd.image.name":"docker.io/library/meseta:$version"}}]}
END
# Docker reads this list in place of the index.
cat >manifest.json <<END
[{"RepoTags":["meseta:$version"],"Config":"blobs/sha256/$(digest config)","Layers":["blobs/sha256/$(digest layer)"]}]
END
echo '{"imageLayoutVersion":"1.0.0"}' >oci-layout
mkdir -p blobs/sha256
for blob in layer config manifest; do
    mv "$blob" "blobs/sha256/$(digest "$blob")"
done
image=$output/meseta_${version}_$architecture.image.tar
archive -f "$image" oci-layout index.json manifest.json blobs
echo "$image"
