#!/usr/bin/env python3
"""Copies the last lines of each container to the agent's error output. usage: meseta agent --logger_programs=/path/to/logger.py"""
import json, os, sys

container = json.loads(sys.stdin.readline())
sys.stdin.read()  # Ends with the container.
for name in ["stdout", "stderr"]:
    # The task owns its sandbox, and may have replaced the file by a link or a pipe.
    file = os.open(os.path.join(container["sandbox"], name), os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    for line in os.pread(file, 4096, max(0, os.fstat(file).st_size - 4096)).splitlines():
        sys.stderr.write(f"{container['executor_id']} {name}: {line.decode(errors='replace')!r}\n")
