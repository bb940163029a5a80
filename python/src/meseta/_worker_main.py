"""The `__main__` of the archive that starts a worker. Every version of Python must be able to read this file.

The arguments are the version of Python, the number of the worker, and the paths of the project's modules.
"""

import os
import sys
import zipfile

if __name__ == "__main__":
    version = ".".join(map(str, sys.version_info[:2]))
    if version != sys.argv[1]:
        problem = "the worker has Python " + version + ", but needs " + sys.argv[1]
        sys.exit(problem + "; choose another with image=, python= or project=")

    # Modules can have data files and extensions, which do not work inside an archive.
    modules = sys.argv[0] + "-modules"
    with zipfile.ZipFile(sys.argv[0]) as archive:
        archive.extractall(modules)
    sandbox = os.environ["MESOS_SANDBOX"]
    project = [os.path.normpath(os.path.join(sandbox, path)) for path in sys.argv[3:]]
    sys.path[:] = [modules] + project + [path for path in sys.path if path != sys.argv[0]]

    from meseta._runner import serve_as_worker

    serve_as_worker(int(sys.argv[2]))
