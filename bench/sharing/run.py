#!/usr/bin/env -S python3 -B
"""Replays one workload on static partitions and on a shared cluster. BENCHMARKS.md describes the method.

'cargo xtask sharing' installs the software, builds Meseta, and starts this program. It needs root.
"""
import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

import report
import workload
from replay import LAYOUTS, Settings, command_for

INTERRUPTED = 130


def names_from(choices):
    def parse(text):
        if not set(text.split(",")) <= set(choices):
            raise argparse.ArgumentTypeError(f"expected some of {','.join(choices)}")
        return [name for name in choices if name in text.split(",")]

    return parse


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--target", type=Path, default=Path(__file__).resolve().parents[2] / "target",
                        help="Cargo's directory, with the software in tmp/clients; the results go to its folder 'sharing'")
    parser.add_argument("--program", type=Path, help="the program, with libmesos.so beside it (default: TARGET/release/meseta)")
    parser.add_argument("--tenants", type=names_from(workload.TENANTS), default=workload.TENANTS, help="run only these tenants")
    parser.add_argument("--runs", type=names_from(LAYOUTS), default=LAYOUTS, help="make only the run 'static' or 'shared'")
    parser.add_argument("--quick", action="store_true", help="replace the workload by a few short jobs")
    return parser.parse_args()


def find_library(program):
    """Returns libmesos.so. A build of only the tests leaves it below 'build'."""
    builds = program.parent.glob("build/meseta-libmesos/*/out")
    for directory in program.parent, *sorted(builds, key=lambda build: build.stat().st_mtime, reverse=True):
        if (directory / "libmesos.so").exists():
            return directory / "libmesos.so"
    sys.exit(f"there is no libmesos.so beside {program}; build the package meseta-libmesos")


def main():
    arguments = parse_arguments()
    if os.geteuid() != 0:
        sys.exit("the experiment needs root, because it creates namespaces")
    target = arguments.target.resolve()
    program = (arguments.program or target / "release/meseta").resolve(strict=True)
    library = find_library(program)
    is_complete = not arguments.quick and len(arguments.tenants) == len(workload.TENANTS)
    output = target / ("sharing" if is_complete else "sharing-debug")
    report.remove(output)
    for layout in arguments.runs:
        directory = output / layout
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        settings = Settings(
            layout=layout,
            tenants=arguments.tenants,
            is_quick=arguments.quick,
            program=str(program),
            library=str(library),
            software=str(target / "tmp/clients"),
            output=str(directory),
        )
        # In a session of its own, the run does not get Ctrl-C. It is killed as a whole when this process stops waiting.
        run = subprocess.run(command_for(settings), env={"PATH": os.environ["PATH"]}, stdin=subprocess.DEVNULL, start_new_session=True)
        if run.returncode != 0:
            sys.exit(f"the run '{layout}' has failed; its logs are in {directory}")
    report.write(output)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
