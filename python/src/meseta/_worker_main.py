"""The `__main__` of a worker. Every version of Python must be able to read this file."""

import sys

if __name__ == "__main__":
    version = ".".join(map(str, sys.version_info[:2]))
    if version != sys.argv[1]:
        problem = "the worker has Python " + version + ", but needs " + sys.argv[1]
        sys.exit(problem + "; choose another with image=, python= or project=")

    from meseta._relay import main

    main(lease_secs=float(sys.argv[2]), project_paths=sys.argv[3:])
