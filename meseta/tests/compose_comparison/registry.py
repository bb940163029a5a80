"""A registry whose images consist of busybox and a few helpers, and whose tags can move."""

import gzip
import hashlib
import http.server
import io
import json
import platform
import subprocess
import tarfile
import threading
from pathlib import Path

# The suite has a network namespace of its own, so this address is free.
HOST = "10.78.0.1"
FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:999:999::/home/app:/bin/sh\n",
    "etc/group": "root:x:0:\napp:x:999:\nstaff:x:50:app\n",
    "seeded/file": "of the image\n",
    # The default command. It marks its run, and fails on request.
    "bin/serve": """#!/bin/sh
trap 'exit 0' TERM
cat /proc/sys/kernel/random/uuid >/dev/shm/run
until [ -e /dev/shm/crash ]; do sleep 0.2; done
rm /dev/shm/crash /dev/shm/run
exit 1
""",
    "bin/site": '#!/bin/sh\necho "$BUILD" >/tmp/index.html\nhttpd -p 80 -h /tmp\nexec serve\n',
}


def digest_of(content):
    return "sha256:" + hashlib.sha256(content).hexdigest()


def make_layer(omitted):
    """Returns the archive of a file system that lacks some of busybox's programs."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:

        def add(name, kind, content=b"", mode=0o755):
            entry = tarfile.TarInfo(name)
            entry.type = kind
            entry.mode = mode
            entry.size = len(content)
            entry.linkname = "busybox" if kind == tarfile.SYMTYPE else ""
            archive.addfile(entry, io.BytesIO(content))

        for name in ["bin", "etc", "seeded"]:
            add(name, tarfile.DIRTYPE)
        add("tmp", tarfile.DIRTYPE, mode=0o1777)
        add("bin/busybox", tarfile.REGTYPE, Path("/bin/busybox").read_bytes())
        for name, text in FILES.items():
            add(name, tarfile.REGTYPE, text.encode())
        for name in subprocess.check_output(["/bin/busybox", "--list"], text=True).split():
            if name not in ["busybox", *omitted]:
                add(f"bin/{name}", tarfile.SYMTYPE)
    return buffer.getvalue()


class Handler(http.server.BaseHTTPRequestHandler):
    def do_HEAD(self):
        objects = self.server.objects
        found = objects.get(self.path) or objects.get(self.path.rpartition("/")[2])
        media_type, content = found or ("application/json", b"{}")
        self.send_response(200 if found or self.path == "/v2/" else 404)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", len(content))
        self.send_header("Docker-Content-Digest", digest_of(content))
        self.end_headers()
        return content

    def do_GET(self):
        self.wfile.write(self.do_HEAD())

    def log_message(self, *_):
        pass


class Registry(http.server.ThreadingHTTPServer):
    def __init__(self):
        super().__init__((HOST, 0), Handler)
        self.objects = {}
        self.address = f"{HOST}:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def store(self, kind, content):
        media_type = f"application/vnd.docker.{kind}"
        self.objects[digest_of(content)] = (media_type, content)
        return {"mediaType": media_type, "digest": digest_of(content), "size": len(content)}

    def push(self, name, build, omitted=(), **settings):
        """Moves the tag `latest` to an image with the variable BUILD and these fields of its configuration."""
        layer = make_layer(omitted)
        configuration = {
            "os": "linux",
            "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
            "config": {"Env": ["PATH=/bin", f"BUILD={build}"], "Cmd": ["serve"]} | settings,
            "rootfs": {"type": "layers", "diff_ids": [digest_of(layer)]},
        }
        manifest = {
            "schemaVersion": 2,
            "mediaType": "application/vnd.docker.distribution.manifest.v2+json",
            "config": self.store("container.image.v1+json", json.dumps(configuration).encode()),
            "layers": [self.store("image.rootfs.diff.tar.gzip", gzip.compress(layer, 1, mtime=0))],
        }
        stored = self.store("distribution.manifest.v2+json", json.dumps(manifest).encode())
        self.objects[f"/v2/{name}/manifests/latest"] = self.objects[stored["digest"]]

    def withdraw(self, name):
        del self.objects[f"/v2/{name}/manifests/latest"]
