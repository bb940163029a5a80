"""Actors that start together, restart together, and get their calls together."""

import logging
import math
import threading
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meseta._actor import Spawn
from meseta._bridge import JobOrder, Loss, LossCause
from meseta._call import Call
from meseta._future import Outcome
from meseta._payload import packed
from meseta._pickling import pack
from meseta._pool import ActorPool
from meseta._slot import Slot, Stage
from meseta.errors import ActorDiedError, CallError, WorkerLostError, WorkerStartError

if TYPE_CHECKING:
    from meseta._scheduler import Scheduler

logger = logging.getLogger("meseta.executor")

# The exception of one rank may be caused by the crash of another one, whose report takes up to this long.
CRASH_REPORT_SECS = 2.0
# After these, the other ranks may use their grace period, for example to write a checkpoint.
PATIENT_CAUSES = (LossCause.EVICTION, LossCause.TIME_LIMIT, LossCause.OTHER_RANK)


@dataclass(slots=True)
class _Round:
    """The calls of the single ranks that carry out one call of the group."""

    parts: list[Call]
    is_for_all: bool
    failure: Outcome | None = None
    failed_at: float = math.inf


class GroupPool(ActorPool):
    """The workers of a group. Each start of the group is a job of its own, whose tasks start together."""

    def __init__(self, scheduler: Scheduler, number: int, options: Spawn, spawner: Slot | None) -> None:
        super().__init__(scheduler, number, options, spawner)
        self.is_async = False
        self._ranks: list[Slot] = []
        self._rounds: dict[Call, _Round] = {}
        self._parts: set[Call] = set()
        self._losses: list[Loss] = []
        self._failed_constructor: str | None = None
        self._restarts = 0
        self._restarts_used = 0

    def offer_route(self, caller: Slot) -> None:
        """Does nothing, because the owner keeps the ranks in step."""

    def lose(self, slot: Slot, loss: Loss) -> None:
        """Records the loss of a rank. The others end too."""
        if slot in self.slots:
            slot.is_lost = True
            self._losses.append(loss)
            self._close(slot, loss)
            self.wake()

    def confirm_construction(self, slot: Slot, outcome: Outcome) -> None:
        """Handles the reply of one rank's constructor."""
        if outcome.has_failed:
            # The crash of another rank may be the cause.
            self._failed_constructor = f"the constructor of rank {slot.rank} has failed\n{outcome.traceback}"
        else:
            slot.stage = Stage.SERVING

    def welcome(self, slot: Slot) -> None:
        """Creates the object of one rank. The group has started only when all ranks have."""
        failed_starts = self._failed_starts
        super().welcome(slot)
        if any(rank.stage is Stage.STARTING for rank in self._ranks):
            self._failed_starts = failed_starts

    def requeue(self, call: Call) -> None:
        """Queues a call again. The part of a single rank fails instead, because all ranks repeat theirs."""
        if call in self._parts:
            self._fail(call, WorkerLostError, "the worker of a rank has ended")
        else:
            super().requeue(call)

    def finish(self, call: Call, outcome: Outcome) -> None:
        """Ends a call, unless it has ended."""
        self._parts.discard(call)
        super().finish(call, outcome)

    def review(self, slot: Slot, delay: str | None) -> None:
        """Makes the decisions that depend on time."""
        super().review(slot, delay)
        if self._rounds or self._losses or self._failed_constructor:
            self.wake()

    def variables(self, slot: Slot) -> dict[str, int]:
        """Returns the variables that PyTorch expects. The task has `MASTER_ADDR` and `MASTER_PORT`."""
        host, local_rank = divmod(slot.rank or 0, self.order.processes)
        return {
            "RANK": slot.rank or 0,
            "WORLD_SIZE": self.options.replicas,
            "LOCAL_RANK": local_rank,
            "LOCAL_WORLD_SIZE": self.order.processes,
            "GROUP_RANK": host,
        }

    def _start_workers(self) -> None:
        def choose_hosts() -> None:
            try:
                self.scheduler.post(self._start_ranks, self.scheduler.template.for_group(self.options))
            except Exception as error:
                self.scheduler.post(self._give_up, WorkerStartError, f"cannot start the group: {error!r}")

        threading.Thread(target=choose_hosts, name="meseta-group", daemon=True).start()

    def _start_ranks(self, order: JobOrder) -> None:
        self.order = order
        if not self.has_ended():
            job = self.scheduler.open_job(order, require_fit=not self._has_started)
            ranks = range(self.options.replicas)
            self._ranks = [self.scheduler.add(Slot(self, job, rank, self._restarts)) for rank in ranks]
            self.slots = list(self._ranks)

    def _is_intact(self) -> bool:
        return not self._losses and not any(map(Slot.is_failing, self.slots))

    def _close(self, slot: Slot, loss: Loss) -> None:
        self.slots.remove(slot)
        calls = slot.close()
        self.scheduler.functions.cancel_descendants(calls)
        for call in calls:
            self._fail(call, WorkerLostError, loss.message)

    def _dispatch(self) -> None:
        for call in list(self._rounds):
            self._collect(call)
        if self._losses:
            is_patient = all(loss.cause in PATIENT_CAUSES for loss in self._losses)
            if not (is_patient and any(map(Slot.is_failing, self.slots))):
                self._restart()
        elif self._failed_constructor is not None and self._is_intact():
            self._give_up(ActorDiedError, self._failed_constructor)
        elif self.slots and all(map(Slot.is_available, self.slots)):
            while self._queue and self._start_round(next(iter(self._queue))):
                pass

    def _start_round(self, call: Call) -> bool:
        rank = getattr(call.address, "rank", None)
        slots = self._ranks if rank is None else [self._ranks[rank]]
        if any(slot.calls for slot in slots):
            return False
        del self._queue[call]
        if call.future is None or call.future._claim():
            call.may_have_run = True
            parts = [Call(self, call.request, call.address, parent=call, blobs=call.blobs) for _ in slots]
            self._parts.update(parts)
            self._rounds[call] = _Round(parts, is_for_all=rank is None)
            for slot, part in zip(slots, parts, strict=True):
                self.unfinished[part] = None
                slot.send(part, is_concurrent=False)
        return True

    def _collect(self, call: Call) -> None:
        """Ends a call if all its ranks have replied, or one has failed by its own fault."""
        round_ = self._rounds[call]
        outcomes = [part.outcome for part in round_.parts if part.outcome is not None]
        is_complete = len(outcomes) == len(round_.parts)
        if round_.failure is None:
            round_.failure = next((outcome for outcome in outcomes if outcome.has_failed), None)
            round_.failed_at = time.monotonic()
        if round_.failure is not None:
            # The other ranks may wait for the failed one forever.
            is_due = is_complete or time.monotonic() - round_.failed_at >= CRASH_REPORT_SECS
            result = round_.failure if is_due and self._is_intact() else None
        elif is_complete and round_.is_for_all:
            result = Outcome(pack([packed(outcome.payload) for outcome in outcomes]))
        else:
            result = outcomes[0] if is_complete else None
        if result is not None:
            del self._rounds[call]
            # A shutdown must not wait for the ranks that the failed one has left behind.
            for one in *round_.parts, call:
                self.finish(one, result)

    def _restart(self) -> None:
        loss = min(self._losses, key=lambda loss: loss.cause is LossCause.OTHER_RANK)
        self._losses.clear()
        self._failed_constructor = None
        has_started = all(slot.stage is not Stage.STARTING for slot in self._ranks)
        is_planned = loss.is_planned(
            can_outlast_limit=all(slot.stage is Stage.SERVING for slot in self._ranks)
        )
        for slot in list(self.slots):
            self._close(slot, loss)
        while self._rounds:
            self._repeat_or_fail(self._rounds.popitem()[0], loss, is_planned=is_planned)
        if has_started and not (is_planned and self.options.restarts):
            self._restarts_used += 1
        name = self.options.class_name
        if not has_started and not self._may_repeat_start(loss):
            self._give_up(WorkerStartError, f"cannot start the group {name}: {loss.message}")
        elif self._restarts_used > self.options.restarts:
            self._give_up(ActorDiedError, f"the group {name} has no restarts left, and its {loss.message}")
        else:
            logger.warning("restarting the group %s, because %s", name, loss.message)
            self._restarts += 1
            self._start_ranks(self.order)

    def _start_retries(self) -> int:
        return max(self.options.restarts, self.scheduler.limits.retries)

    def _abandon(self, slot: Slot, error: type[CallError], reason: str) -> None:
        self._give_up(error, reason)
