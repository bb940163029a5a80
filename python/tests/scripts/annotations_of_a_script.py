"""Sends definitions whose annotations Python has not evaluated yet, or cannot evaluate."""

import functools
import inspect
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, NamedTuple, NewType, get_type_hints

from pydantic import TypeAdapter

import meseta

if TYPE_CHECKING:
    from decimal import Decimal

# An unevaluated annotation holds all globals, and this one cannot be pickled.
LOCK = threading.Lock()

type Tree[T] = T | list[Tree[T]]


@dataclass
class Node:
    value: int
    next: Node | None = None


class Price(NamedTuple):
    amount: Decimal | int


class Counter:
    count: ClassVar[int] = 0


UserId = NewType("UserId", int)


class Pool:
    lock = threading.Lock()


class Guarded:
    def lock(self) -> bool:
        return LOCK.acquire()


type MaybePool = Pool | None
type Pair[T] = tuple[T, T]


class Session:
    user: UserId
    pool: Pool
    spare: MaybePool
    guarded: Guarded


class Doubled:
    def __init__(self, function: Callable[[int], int]) -> None:
        functools.update_wrapper(self, function)
        self.function = function

    def __call__(self, number: int) -> int:
        return 2 * self.function(number)


class Table:
    @Doubled
    @staticmethod
    def square(number: int) -> int:
        return number * number


def parse_pair() -> tuple[int, int]:
    return TypeAdapter(Pair[int]).validate_python(("1", "2"))


class Account:
    def __init__(self, balance: Decimal | int) -> None:
        self.balance = balance

    def read(self) -> Decimal | int:
        return self.balance


def wrapped[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    @functools.wraps(function)
    def wrapper(*args: P.args, **kwargs: P.kwargs) -> T:
        return function(*args, **kwargs)

    return wrapper


@wrapped
def double(amount: Decimal | int, *, factor: int = 2) -> Decimal | int:
    return amount * factor


def depth(tree: Tree[int]) -> int:
    return 1 + max(map(depth, tree)) if isinstance(tree, list) else 0


def increment() -> int:
    Counter.count += 1
    return Counter.count


with meseta.ClusterExecutor(1) as executor:
    assert executor.submit(double, 21).result() == 42
    assert executor.submit(depth, [1, [2]]).result() == 2
    assert executor.submit(Node, 1, Node(2)).result() == Node(1, Node(2))
    assert executor.submit(Price, 3).result() == Price(3)
    assert isinstance(executor.submit(Session).result(), Session)
    assert executor.submit(lambda: Table.square(3)).result() == 18
    assert executor.submit(parse_pair).result() == (1, 2)
    assert executor.spawn(Account, 5).read().result() == 5

    assert executor.submit(increment).result() == 1
    # The evaluation in the script must not make the class look changed.
    hints = get_type_hints(Counter)
    assert executor.submit(increment).result() == 2
    assert executor.submit(get_type_hints, Counter).result() == hints == {"count": ClassVar[int]}

assert "client" in inspect.signature(meseta.ClusterExecutor).parameters
