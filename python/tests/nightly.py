"""Tests that need `cargo xtask install research`. pytest collects this file only if you name it."""

import os
import re
import runpy
import shlex
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from support import PACKAGE, eventually, running_tasks

from meseta import Client, JobSpec, TaskSize

pytestmark = [pytest.mark.usefixtures("meseta_client"), pytest.mark.filterwarnings("default")]
EXAMPLES = PACKAGE.parent / "examples/actors"
MODEL = Path(sys.prefix).parent / "all-MiniLM-L6-v2"
ROUNDING = 1e-5


def test_preempted_group_learns_the_weights_of_one_process(meseta_client: Client, tmp_path: Path) -> None:
    import torch  # type: ignore[import-not-found]

    # Nobody reads this pipe, so rank 0 blocks before its third checkpoint, and the others wait for rank 0.
    obstacle = tmp_path / "epoch-0003.new"
    os.mkfifo(obstacle)
    log = tmp_path / "log"
    command = [sys.executable, "-u", str(EXAMPLES / "train_group.py"), str(tmp_path)]
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as script:
        try:
            eventually(lambda: "epoch 3:" in log.read_text() or script.poll() is not None)
            assert script.returncode is None
            assert len({task.agent_id for task in running_tasks(meseta_client, "digits")}) == 2
            # This job needs both hosts entirely, so it starts after all ranks have ended.
            removal = shlex.join(["rm", "-f", str(obstacle)])
            urgent = JobSpec(name="big", type="batch", command=removal, nodes=2, resources=TaskSize(cpus=4))
            meseta_client.submit(urgent).wait()
            assert script.wait() == 0
        finally:
            script.kill()
            output = log.read_text()
            print(output)

    example = runpy.run_path(str(EXAMPLES / "train_group.py"))
    epochs = range(1, example["EPOCHS"] + 1)
    assert "preemption" in output
    assert sorted(re.findall(r"rank (\d) resumes after epoch 2\n", output)) == ["0", "1", "2", "3"]
    assert [int(epoch) for epoch in re.findall(r"epoch (\d+): loss", output)] == sorted([3, *epochs])
    assert re.search(r"the model reads 9\d%", output)

    images, labels = example["load_digits"]()
    model, optimizer = example["create_model"]()
    for epoch in epochs:
        for batch in example["batches"](len(images), epoch):
            optimizer.zero_grad()
            torch.nn.functional.cross_entropy(model(images[batch]), labels[batch]).backward()
            optimizer.step()
    weights = torch.load(tmp_path / f"epoch-{epochs[-1]:04}.pt")["model"]
    torch.testing.assert_close(weights, model.state_dict(), rtol=0, atol=ROUNDING)


def test_actors_embed_text_like_one_process(tmp_path: Path) -> None:
    script = EXAMPLES / "embed_text.py"
    documents = PACKAGE.parent / "docs/tutorials"
    example = runpy.run_path(str(script))
    paragraphs = example["read_paragraphs"](documents)
    assert len(paragraphs) > 2 * example["BATCH_SIZE"]

    question = "What happens to my training when other work needs the machines?"
    options = [f"--model={MODEL}", f"--save={tmp_path / 'vectors.npy'}"]
    output = subprocess.check_output([sys.executable, script, documents, question, *options], text=True)
    print(output)

    embedder = example["Embedder"](str(MODEL))
    expected = embedder.embed(paragraphs)
    np.testing.assert_allclose(np.load(tmp_path / "vectors.npy"), expected, rtol=0, atol=ROUNDING)
    assert paragraphs[np.argmax(expected @ embedder.embed(question))] in output


def test_programs_behave_as_on_a_process_pool_and_on_ray() -> None:
    subprocess.run([sys.executable, Path(__file__).parent / "scripts/compare_with_originals.py"], check=True)
