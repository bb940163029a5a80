"""Fixtures that pytest finds as soon as this package is installed."""

from collections.abc import Iterator

import pytest

from meseta.client import Client
from meseta.job import ENDED_STATES
from meseta.local import LocalCluster

_STOP_TIMEOUT_SECS = 120


@pytest.fixture(scope="session")
def meseta_cluster() -> Iterator[LocalCluster]:
    """A local cluster that all tests of the session share."""
    with LocalCluster() as cluster:
        yield cluster


@pytest.fixture
def meseta_client(meseta_cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """A client of the local cluster. The jobs that the test has started are stopped after it.

    During the test, `Client()` and the `meseta` command use the local cluster too.
    """
    for name, value in meseta_cluster.environment.items():
        monkeypatch.setenv(name, value)
    client = meseta_cluster.client
    earlier = _active_jobs(client)
    yield client
    client.change(sorted(_active_jobs(client) - earlier), "stop")
    for name in _active_jobs(client) - earlier:
        client.job(name).stop(_STOP_TIMEOUT_SECS)


def _active_jobs(client: Client) -> set[str]:
    return {job.name for job in client.jobs() if job.state not in ENDED_STATES}
