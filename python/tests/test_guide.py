"""Installs the package, and runs the examples of docs/programming/python.md with it."""

import re
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from support import PACKAGE, eventually

GUIDE = (PACKAGE.parent / "docs/programming/python.md").read_text()
EXAMPLES = re.findall(r"```python\n(.*?)```\n(?:\n```text\n(.*?)```)?", GUIDE, re.DOTALL)
assert EXAMPLES


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    target = tmp_path_factory.mktemp("installed")
    offline = ["--no-index", "--no-deps", "--no-build-isolation", "--no-cache-dir"]
    subprocess.run(
        [sys.executable, "-m", "pip", "install", *offline, "--target", target, PACKAGE], check=True
    )
    return target


@pytest.mark.usefixtures("meseta_client")
@pytest.mark.parametrize(("code", "expected"), EXAMPLES, ids=range(len(EXAMPLES)))
def test_example(
    code: str, expected: str, installed: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", str(installed))
    (tmp_path / "example.py").write_text(code)
    runner = ["-m", "pytest"] if "def test_" in code else []
    result = subprocess.run(
        [sys.executable, *runner, "example.py"], cwd=tmp_path, capture_output=True, text=True
    )
    assert result.returncode == 0, result.stdout + result.stderr
    if expected:
        assert result.stdout == expected


def test_package_has_the_version_of_the_program() -> None:
    package = tomllib.loads((PACKAGE / "pyproject.toml").read_text())
    cargo = tomllib.loads((PACKAGE.parent / "Cargo.toml").read_text())
    assert package["project"]["version"] == cargo["workspace"]["package"]["version"]


def test_local_cluster_ends_with_a_killed_script(
    public_directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(public_directory))
    script = (
        "import meseta, os; c = meseta.LocalCluster(); print(c.address, flush=True); os.kill(os.getpid(), 9)"
    )
    host, port = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True).stdout.split(
        ":"
    )

    def has_ended() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) != 0 and not any(
                public_directory.glob("meseta-local-*")
            )

    eventually(has_ended)
