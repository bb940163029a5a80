"""Runs the Java processes of a framework in a temporary directory. The first argument is the directory of the installed software."""
import atexit
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

SOFTWARE = Path(sys.argv[1]).resolve()
JAVA = [str(SOFTWARE / "java/bin/java"), "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
PATIENCE_SECS = 240
_directory = tempfile.TemporaryDirectory()
WORK = Path(_directory.name)
_servers = {}


def report(text):
    print(text, file=sys.stderr, flush=True)


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def start(name, arguments, variables={}, user=None):
    """Starts a server, which the kernel kills when this script ends."""
    switch = [f"--reuid={user}", f"--regid={user}", "--clear-groups"] if user else []
    with open(WORK / f"{name}.log", "w") as log:
        command = ["setpriv", *switch, "--pdeathsig=KILL", *JAVA, *arguments]
        _servers[name] = subprocess.Popen(command, cwd=WORK, env={**os.environ, **variables}, stdout=log, stderr=log)
    atexit.register(lambda: (_servers[name].kill(), _servers[name].wait()))


def until(description, condition):
    """Returns the first true result of a condition, which may also fail because a server is not ready."""
    deadline = time.monotonic() + PATIENCE_SECS
    problem = None
    while time.monotonic() < deadline and all(server.poll() is None for server in _servers.values()):
        try:
            if result := condition():
                report(f"seen: {description}")
                return result
        except OSError as error:
            problem = error
        time.sleep(0.5)
    logs = "".join(f"\n{log.name}:\n{log.read_text()[-6000:]}" for log in WORK.glob("*.log"))
    sys.exit(f"{logs}\nnot seen: {description} ({problem})")


def call(url, body=None, method=None):
    """Sends a request, and returns the JSON of its response. An error has the text of the response."""
    data = body and json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise OSError(f"{error.code}: {error.read().decode()}") from None
