"""Trains a network that reads handwritten digits on four ranks, and resumes after a preemption.

usage: train_group.py DIRECTORY

The directory gets a checkpoint after each epoch, so all hosts must share it. The script and the agents need
PyTorch, and the script also needs scikit-learn for its data.
"""

import sys
from pathlib import Path

import torch
import torch.distributed as dist
from torch import nn

import meseta

EPOCHS = 10
# Each rank gets an equal part of a batch, so the mean of their gradients is the gradient of the whole batch.
BATCH_SIZE = 64


def load_digits():
    from sklearn import datasets

    images, labels = datasets.load_digits(return_X_y=True)
    return torch.tensor(images / 16, dtype=torch.float32), torch.tensor(labels)


def create_model():
    torch.manual_seed(0)
    model = nn.Sequential(nn.Linear(64, 32), nn.Tanh(), nn.Linear(32, 10))
    return model, torch.optim.SGD(model.parameters(), lr=0.05, momentum=0.9)


def batches(count, epoch):
    """Returns the indices of each batch. They depend only on the epoch, so a repetition learns the same."""
    order = torch.randperm(count, generator=torch.Generator().manual_seed(epoch))
    return order[: count - count % BATCH_SIZE].split(BATCH_SIZE)


class Trainer:
    """One rank. After a preemption, the constructor runs again on all ranks, and `train` is repeated."""

    def __init__(self, directory):
        dist.init_process_group("gloo")
        self.rank = dist.get_rank()
        self.directory = directory
        self.model, self.optimizer = create_model()
        self.epoch = 0
        if checkpoints := sorted(directory.glob("epoch-*.pt")):
            self.restore(checkpoints[-1])
        self.parallel = nn.parallel.DistributedDataParallel(self.model)

    def train(self, images, labels, epochs):
        """Returns the share of the images that the model reads correctly in the end."""
        while self.epoch < epochs:
            self.epoch += 1
            for batch in batches(len(images), self.epoch):
                own = batch[self.rank :: dist.get_world_size()]
                loss = nn.functional.cross_entropy(self.parallel(images[own]), labels[own])
                self.optimizer.zero_grad()
                loss.backward()
                self.optimizer.step()
            if self.rank == 0:
                print(f"epoch {self.epoch}: loss {loss.item():.4f}")
                self.save(self.directory / f"epoch-{self.epoch:04}.pt")
        return (self.model(images).argmax(dim=1) == labels).float().mean().item()

    def save(self, path):
        """Renames the file when it is complete, so that an interruption never leaves half a checkpoint."""
        state = {"model": self.model.state_dict(), "optimizer": self.optimizer.state_dict()}
        torch.save(state | {"epoch": self.epoch}, path.with_suffix(".new"))
        path.with_suffix(".new").replace(path)

    def restore(self, path):
        state = torch.load(path)
        self.model.load_state_dict(state["model"])
        self.optimizer.load_state_dict(state["optimizer"])
        self.epoch = state["epoch"]
        print(f"rank {self.rank} resumes after epoch {self.epoch}")


if __name__ == "__main__":
    directory = Path(sys.argv[1]).resolve()
    directory.mkdir(exist_ok=True)
    # A scavenger uses idle resources, and gives them up when another job needs them.
    fields = {"class": "scavenger", "kill_grace": "5s"}
    with meseta.ClusterExecutor(name="digits", mem="1GB", job_fields=fields) as executor:
        group = executor.spawn_group(Trainer, directory, size=4, per_host=2, restarts=3, retries=3)
        accuracies = group.train(*load_digits(), EPOCHS).result()
    print(f"the model reads {accuracies[0]:.0%} of its training images correctly")
