"""Trains a small network on several nodes, and resumes after an interruption. See docs/tutorials/training.md."""

import os
import signal
import threading
import time
from pathlib import Path

import torch
import torch.distributed as dist
from torch import nn

EPOCHS = int(os.environ.get("EPOCHS", "30"))
CHECKPOINT = "checkpoint.pt"
# The health check of watched.toml reads the time of this file.
HEARTBEAT = Path(os.environ.get("MESOS_SANDBOX", "."), "heartbeat")


def report(message):
    if dist.get_rank() == 0:
        print(message, flush=True)


def train_one_epoch(model, optimizer):
    """Fits a sine wave. Each process draws its own samples, and all of them average their gradients."""
    for _ in range(20):
        inputs = torch.rand(256, 1) * 6 - 3
        loss = nn.functional.mse_loss(model(inputs), torch.sin(inputs))
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
    time.sleep(1)  # A real model takes longer. This leaves you time to interrupt the job.
    return loss.item()


def save(model, optimizer, epoch):
    """Replaces the checkpoint in one step, so that an interruption never leaves half a file."""
    state = {"model": model.state_dict(), "optimizer": optimizer.state_dict(), "epoch": epoch}
    torch.save(state, CHECKPOINT + ".new")
    os.replace(CHECKPOINT + ".new", CHECKPOINT)


def restore(model, optimizer):
    """Loads the checkpoint if there is one, and returns the number of finished epochs."""
    if not os.path.exists(CHECKPOINT):
        report(f"starting with {dist.get_world_size()} processes")
        return 0
    state = torch.load(CHECKPOINT)
    model.load_state_dict(state["model"])
    optimizer.load_state_dict(state["optimizer"])
    report(f"resuming after epoch {state['epoch']}")
    return state["epoch"]


def in_any_process(condition):
    """Lets all processes take the same decision, although a signal reaches them at different times."""
    count = torch.tensor(int(condition))
    dist.all_reduce(count)
    return count.item() > 0


def main():
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    dist.init_process_group("gloo")
    model = nn.parallel.DistributedDataParallel(nn.Sequential(nn.Linear(1, 32), nn.Tanh(), nn.Linear(32, 1)))
    optimizer = torch.optim.Adam(model.parameters(), lr=0.01)

    for epoch in range(restore(model, optimizer) + 1, EPOCHS + 1):
        loss = train_one_epoch(model, optimizer)
        if dist.get_rank() == 0:
            save(model, optimizer, epoch)
        report(f"epoch {epoch} with {dist.get_world_size()} processes: loss {loss:.4f}")
        HEARTBEAT.touch()
        if in_any_process(stopping.is_set()):
            report(f"interrupted after epoch {epoch}")
            raise SystemExit(1)

    report("training is complete")
    if "MESETA_ARRAY_NUMBER" in os.environ:
        # The tasks of elastic.toml that have not started yet look for this file.
        Path("finished-" + os.environ["MESETA_ARRAY_NUMBER"]).touch()
    dist.destroy_process_group()


if __name__ == "__main__":
    main()
