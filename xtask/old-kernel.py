#!/usr/bin/env python3
"""old-kernel.py COMMAND...: runs a command with only the system calls of Red Hat 8's kernel.

Needs root and x86-64. The calls that remain still behave as in this host's kernel. Source: the kernel headers 4.18.0-513.
"""

import ctypes
import errno
import os
import struct
import sys

PIDFD_OPEN, CLONE3, PIDFD_GETFD = 434, 435, 438
FIRST_UNKNOWN = 440
# Red Hat has this call, but it does not return the ID of a mount there.
STATX = 332
LOAD_NUMBER, JUMP_IF_EQUAL, JUMP_IF_AT_LEAST, RETURN = 0x20, 0x15, 0x35, 0x06
ALLOW, FAIL = 0x7FFF0000, 0x50000 | errno.ENOSYS
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2


def instruction(code, value, skipped_if_false=0):
    return struct.pack("HBBI", code, 0, skipped_if_false, value)


instructions = [instruction(LOAD_NUMBER, 0)]
for number in PIDFD_OPEN, CLONE3, PIDFD_GETFD, STATX:
    instructions += [instruction(JUMP_IF_EQUAL, number, 1), instruction(RETURN, FAIL)]
instructions += [instruction(JUMP_IF_AT_LEAST, FIRST_UNKNOWN, 1), instruction(RETURN, FAIL)]
instructions.append(instruction(RETURN, ALLOW))
code = ctypes.create_string_buffer(b"".join(instructions))
program = struct.pack("HP", len(instructions), ctypes.addressof(code))
if ctypes.CDLL(None).prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program) != 0:
    sys.exit("cannot install the filter of system calls; run this as root")

script = """
    release=$(mktemp)
    echo 4.18.0 >"$release"
    chmod 444 "$release"
    mount --bind "$release" /proc/sys/kernel/osrelease
    rm "$release"
    exec env --default-signal "$@"
"""
os.execvp("unshare", ["unshare", "--mount", "sh", "-ec", script, "sh", *sys.argv[1:]])
