"""Jobs, their output, and the models."""

from pathlib import Path

import pytest
from pydantic import ValidationError
from support import eventually

import meseta
from meseta import Client, JobSpec, models


def test_service_from_a_file_is_scaled_and_stopped(meseta_client: Client, tmp_path: Path) -> None:
    file = tmp_path / "web.toml"
    file.write_text('name = "shop/web"\ntype = "service"\nclass = "service"\ncommand = "sleep 600"')
    assert meseta_client.plan(file).start == 1
    assert meseta_client.submit(file).wait().healthy == 1
    job = meseta_client.job("shop/web")
    job.scale(2)
    assert job.wait().healthy == 2
    job.stop()
    assert job.status().state == "stopped"
    with pytest.raises(meseta.JobFailedError):
        job.wait()


def test_jobs_are_changed_together_and_a_refusal_affects_only_its_job(meseta_client: Client) -> None:
    jobs = [meseta_client.submit(JobSpec(name=name, type="batch", command="sleep 600")) for name in "ab"]
    first, missing, last = meseta_client.change(["a", "missing", "b"], "stop")
    assert isinstance(first, models.JobReceipt)
    assert isinstance(last, models.JobReceipt)
    assert isinstance(missing, models.ApiError)
    assert missing.code == "not_found"
    assert [job.wait(check=False).state for job in jobs] == ["stopped", "stopped"]


def test_string_names_one_job(meseta_client: Client) -> None:
    meseta_client.submit(JobSpec(name="whole", type="batch", command="sleep 600"))
    [receipt] = meseta_client.change("whole", "stop")
    assert isinstance(receipt, models.JobReceipt)


def test_results_of_stored_changes_survive_a_failover(
    meseta_client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[list[models.ChangeRequest]] = []

    def fail_over(_path: str, body: models.ChangeList, _result: object) -> models.ChangeResults:
        sent.append(list(body.changes))
        if len(sent) > 1:
            raise meseta.UnavailableError("no leader")
        receipt = {"receipt": {"name": "a", "version": 1, "changed": False}}
        error = {"error": {"code": "unavailable", "message": "failing over"}}
        return models.ChangeResults.model_validate({"results": [receipt, error]})

    with monkeypatch.context() as patch:
        patch.setattr(meseta_client._transport, "post", fail_over)
        first, second = meseta_client.change(["a", "b"], "restart")
    assert isinstance(first, models.JobReceipt)
    assert second == models.ApiError(code="unavailable", message="no leader")
    assert sent[1] == sent[0][1:]


def test_timeout_leaves_the_job_running(meseta_client: Client) -> None:
    job = meseta_client.submit(JobSpec(name="slow", type="batch", command="echo up; sleep 600"))
    assert next(job.logs(follow=True)).text == "up\n"
    with pytest.raises(TimeoutError):
        job.wait(0.1)
    eventually(lambda: job.status().state == "running")


def test_long_output_is_complete_and_usage_is_recorded(meseta_client: Client) -> None:
    command = "yes €€ | head -n 200000; printf 'cut\\342' >&2; exit 2"
    job = meseta_client.submit(JobSpec(name="long", type="batch", command=command))
    assert job.wait(check=False).exit_status == 2
    assert job.output().splitlines() == ["€€"] * 200_000
    assert job.output("stderr") == "cut\ufffd"
    with pytest.raises(meseta.NotFoundError):
        job.read_file("missing")
    eventually(lambda: [row.failed for row in meseta_client.usage(job="long", by_job=True).rows] == [1])


def test_removed_output_causes_a_warning(meseta_client: Client) -> None:
    # The output of a batch task is stored whole.
    command = "head -c 22000000 /dev/zero; echo written >&2; exec sleep 1000"
    job = meseta_client.submit(JobSpec(name="flood", type="service", command=command))
    try:
        eventually(lambda: job.status().state == "running" and "written" in job.output("stderr"))
        with pytest.warns(meseta.IncompleteOutputWarning, match="bytes of stdout"):
            next(job.logs())
    finally:
        job.change("stop")


def test_mistakes_have_their_own_exceptions(meseta_client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(meseta.NotFoundError):
        meseta_client.job("missing")
    with pytest.raises(meseta.RequestError) as rejected:
        meseta_client.submit(JobSpec(name="no spaces", type="batch", command="true"))
    assert rejected.value.code == "invalid_request"
    with pytest.raises(meseta.LoginError, match="missing"):
        Client(context="missing")
    with pytest.raises(meseta.UnavailableError):
        Client("127.0.0.1:1")
    with pytest.raises(meseta.MesetaError, match="resources"):
        meseta.LocalCluster(resources="cpus")
    monkeypatch.setenv("MESETA_PROGRAM", "/missing")
    with pytest.raises(meseta.MesetaError, match="cannot find the program"):
        Client()


def test_jobs_are_strict_and_responses_are_tolerant() -> None:
    assert JobSpec(name="a", type="batch", class_="urgent").to_dict()["class"] == "urgent"
    assert repr(models.CheckSpec(port=80).to_dict()) == "{'port': 80}"
    with pytest.raises(ValidationError, match="replicas"):
        JobSpec.model_validate({"name": "a", "type": "service", "replicas": 2})
    newer = {"code": "new_code", "message": "", "new_field": 1}
    assert models.ApiError.model_validate(newer).to_dict() == newer


def test_handle_stays_with_its_batch_job(meseta_client: Client) -> None:
    first = meseta_client.submit(JobSpec(name="twice", type="batch", command="echo old; exit 3"))
    first.wait(check=False)
    second = meseta_client.submit(JobSpec(name="twice", type="batch", command="echo new"))
    second.wait()
    assert (first.wait(check=False).exit_status, first.output()) == (3, "old\n")
    assert second.output() == "new\n"
