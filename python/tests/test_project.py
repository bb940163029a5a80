"""The interpreter and the libraries of workers."""

import importlib
import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest
from support import eventually, states

import meseta
from meseta import Client, ClusterExecutor

pytestmark = pytest.mark.usefixtures("meseta_client")

PYPROJECT = """
[project]
name = "study"
version = "1"
requires-python = ">=3.14"
dependencies = ["answer"]

[tool.uv.sources]
answer = { path = "answer-1-py3-none-any.whl" }
"""


def test_project_brings_its_code_its_files_and_its_locked_libraries(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    with zipfile.ZipFile(tmp_path / "answer-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("answer.py", "VALUE = '42'")
        wheel.writestr("answer-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: answer\nVersion: 1\n")
        wheel.writestr("answer-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr("answer-1.dist-info/RECORD", "")
    (tmp_path / "pyproject.toml").write_text(PYPROJECT)
    (tmp_path / "unit.txt").write_text("km")
    (tmp_path / "code").mkdir()
    (tmp_path / "code/study.py").write_text(
        "def ask(): import answer; return answer.VALUE + open('unit.txt').read()"
    )
    monkeypatch.syspath_prepend(tmp_path / "code")
    with pytest.raises(ValueError, match="run 'uv lock'"):
        ClusterExecutor(project=tmp_path)
    subprocess.run(["uv", "lock", "--offline", "--no-cache"], cwd=tmp_path, check=True)
    with ClusterExecutor(project=tmp_path, python=os.path.realpath(sys.executable)) as executor:
        assert executor.submit(importlib.import_module("study").ask).result() == "42km"

    (tmp_path / "answer-1-py3-none-any.whl").unlink()
    with ClusterExecutor(project=tmp_path, python=os.path.realpath(sys.executable)) as executor:
        assert "answer-1" in str(executor.submit(int).exception())


def test_missing_uv_is_explained(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "uv.lock").touch()
    monkeypatch.setenv("PATH", "/missing")
    with ClusterExecutor(project=tmp_path, job_fields={"env": {"PATH": "/missing"}}) as executor:
        assert "needs the program uv" in str(executor.submit(int).exception())


def python_with_version(directory: Path, minor: int, patch: int) -> str:
    path = directory / "python"
    path.write_text(
        f"#!{sys.executable}\nimport runpy, sys\nsys.version_info = (3, {minor}, {patch})\n"
        "del sys.argv[:2]\nrunpy.run_path(sys.argv[0], run_name='__main__')"
    )
    path.chmod(0o755)
    return str(path)


def test_only_the_minor_version_of_python_must_match(public_directory: Path) -> None:
    minor = sys.version_info.minor
    with ClusterExecutor(python=python_with_version(public_directory, minor, 99)) as executor:
        assert executor.submit(lambda: sys.version_info[2]).result() == 99
    with ClusterExecutor(python=python_with_version(public_directory, 8, 0)) as executor:
        error = executor.submit(int).exception()
    assert isinstance(error, meseta.WorkerStartError)
    assert f"has Python 3.8, but needs 3.{minor}" in str(error)


def test_idle_executor_holds_its_upload(meseta_client: Client, tmp_path: Path) -> None:
    (tmp_path / "data").touch()
    script = "import meseta; executor = meseta.ClusterExecutor(project='.', name='kept'); input()"
    with subprocess.Popen([sys.executable, "-c", script], cwd=tmp_path, stdin=subprocess.PIPE) as process:
        eventually(lambda: states(meseta_client, "kept") == ["running", "stopped"])
        assert meseta_client.job(next(meseta_client.jobs()).name).status().spec["project"]
        process.kill()
    eventually(lambda: states(meseta_client, "kept") == ["stopped"] * 2)


def test_interrupted_upload_leaves_no_waiting_job(
    meseta_client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "data").touch()
    original = meseta_client._transport.run_program

    def interrupted(arguments: list[str], directory: Path) -> None:
        original(arguments, directory)
        raise KeyboardInterrupt

    monkeypatch.setattr(meseta_client._transport, "run_program", interrupted)
    with pytest.raises(KeyboardInterrupt):
        ClusterExecutor(client=meseta_client, project=tmp_path, name="interrupted")
    assert states(meseta_client, "interrupted") == ["stopped"]
