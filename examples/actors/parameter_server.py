"""Learns to balance a pole on a cart, with a parameter server and eight simulators.

The method is random search: each simulator plays with the weights moved a little in one direction and in its
opposite, and the server moves the weights towards the better games. Any worker may be lost at any time, and
the result stays the same. See docs/tutorials/python-actors.md.
"""

import math
import random
import statistics
import sys

import meseta

SIMULATORS = 8
MAX_STEPS = 500
NOISE = 0.1
LEARNING_RATE = 0.05


def play(weights, seed):
    """Returns the number of steps for which the pole stays up. Source: Barto, Sutton and Anderson, 1983."""
    start = random.Random(seed)
    x, speed, angle, spin = (start.uniform(-0.05, 0.05) for _ in range(4))
    for step in range(MAX_STEPS):
        if abs(x) > 2.4 or abs(angle) > 0.21:
            return step
        force = math.copysign(10, sum(w * value for w, value in zip(weights, (x, speed, angle, spin))))
        sin, cos = math.sin(angle), math.cos(angle)
        push = (force + 0.05 * spin**2 * sin) / 1.1
        turn = (9.8 * sin - cos * push) / (0.5 * (4 / 3 - 0.1 * cos**2 / 1.1))
        x, speed = x + 0.02 * speed, speed + 0.02 * (push - 0.05 * turn * cos / 1.1)
        angle, spin = angle + 0.02 * spin, spin + 0.02 * turn
    return MAX_STEPS


def moved(weights, direction, distance):
    return [weight + distance * part for weight, part in zip(weights, direction)]


class Simulator:
    def __init__(self, index):
        self.index = index

    def explore(self, weights, epoch):
        """Returns a direction with its advantage. It depends only on the arguments, so a retry is harmless."""
        seed = epoch * SIMULATORS + self.index
        noise = random.Random(seed)
        direction = [noise.gauss(0, 1) for _ in weights]
        ahead, behind = (play(moved(weights, direction, distance), seed) for distance in (NOISE, -NOISE))
        return direction, ahead - behind


class ParameterServer:
    def __init__(self, weights):
        self.weights = weights

    def get(self):
        return self.weights

    def update(self, trials):
        scale = sum(abs(advantage) for _, advantage in trials) or 1
        for direction, advantage in trials:
            self.weights = moved(self.weights, direction, LEARNING_RATE * advantage / scale)
        return self.weights


def train(executor, epochs):
    simulators = [executor.spawn(Simulator, index, restarts=3, retries=3) for index in range(SIMULATORS)]
    checkpoint = [0.0] * 4
    server = executor.spawn(ParameterServer, checkpoint)
    for epoch in range(1, epochs + 1):
        for attempts_left in reversed(range(3)):
            try:
                weights = server.get()
                trials = [simulator.explore(weights, epoch) for simulator in simulators]
                checkpoint = server.update(trials).result()
                break
            except meseta.CallError:
                if not attempts_left:
                    raise
                # A restart would begin with the first weights, so a new server gets the latest ones.
                server = executor.spawn(ParameterServer, checkpoint)
        if epoch in (1, epochs) or epoch % 50 == 0:
            steps = statistics.mean(play(checkpoint, seed) for seed in range(10))
            print(f"epoch {epoch}: the pole stays up for {steps:.0f} steps", flush=True)
    return checkpoint


if __name__ == "__main__":
    with meseta.ClusterExecutor(name="pole", mem="128MB") as executor:
        weights = train(executor, epochs=int(sys.argv[1]) if sys.argv[1:] else 200)
    print("weights:", *(f"{weight:.4f}" for weight in weights))
