"""Fixtures of all tests."""

import tempfile
import venv
from collections.abc import Iterator
from pathlib import Path

import pytest
from support import PACKAGE, Gate


@pytest.fixture(autouse=True)
def package_for_scripts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(PACKAGE / "src"))


@pytest.fixture
def gate() -> Iterator[Gate]:
    with Gate() as gate:
        yield gate


@pytest.fixture
def public_directory() -> Iterator[Path]:
    """A directory that tasks of other users can enter, unlike `tmp_path`."""
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.fixture
def bare_python(public_directory: Path) -> str:
    """An interpreter that has only the standard library."""
    venv.create(public_directory / "bare", symlinks=True)
    return str(public_directory / "bare/bin/python")
