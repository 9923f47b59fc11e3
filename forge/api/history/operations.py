"""The Read, Write and CompareAndSet inputs of a consistency test, and a check's `Finding`. No I/O."""

import itertools
from collections.abc import Hashable, Iterable, Iterator, Sequence
from random import Random
from typing import Any, Literal

from forge.api.observations import Request
from praxis_frozen import Frozen


class Read(Frozen):
    """A read operation, as a traffic's input.

    The traffic's function returns the key's value, or None if it has none.
    """

    key: Hashable


class Write(Frozen):
    """A write operation, as a traffic's input. The traffic's function sets the key to the value."""

    key: Hashable
    value: Any


class CompareAndSet(Frozen):
    """A compare-and-set operation, as a traffic's input.

    The traffic's function sets the key to *value* if the key holds *expected*, and otherwise returns False.
    """

    key: Hashable
    expected: Any
    value: Any


class Finding(Frozen):
    """The result of checking a history. It is truthy only if the verdict is `holds`.

    Attributes:
        verdict: `holds`, `violated` or `undecided`.
        reason: Why the verdict is not `holds`.
        requests: For a violation, the few calls that show it.
        culprits: The writes that were lost, or the calls that saw an impossible value.
    """

    verdict: Literal["holds", "violated", "undecided"]
    reason: str = ""
    requests: tuple[Request, ...] = ()
    culprits: tuple[Request, ...] = ()

    def __bool__(self) -> bool:
        return self.verdict == "holds"


def register_operations(*keys: Hashable, seed: int = 0) -> Iterator[Read | Write]:
    """Return an endless iterator of random Read and Write inputs, for `assert_linearizable`.

    They use the given keys, or the single key `key`. Several traffics may share the iterator. Each write has
    a text value of its own, which makes a stale read plain and the check fast.
    """
    choices = keys or ("key",)

    def operation(number: int) -> Read | Write:
        random = Random(f"{seed} {number}")  # noqa: S311 - it must repeat
        key = random.choice(choices)
        return Read(key) if random.random() < 0.5 else Write(key, str(number))

    return map(operation, itertools.count(1))


def unsent_reason(unsent: Sequence[object], written: Sequence[object], *, are_unique: bool = False) -> str:
    """Return the message for values that a test read back although none of its calls had written them."""
    what = f"this run had not sent {len(unsent)} of the values that were read, such as {unsent[0]!r}"
    if written and has_other_type(unsent[0], written):
        return f"{what}, while it wrote values such as {written[0]!r}; compare their types"
    if are_unique:
        return f"{what}; leave out of the read what others wrote, and pass every traffic that writes"
    return f"{what}; give each run its own keys or `unique_values()`, and pass every traffic that writes"


def has_other_type(value: object, written: Iterable[object]) -> bool:
    return all(type(comparable(value)) is not type(comparable(one)) for one in written)


def comparable(value: object) -> Hashable:
    """Return a hashable stand-in for a value, so that even JSON documents can be counted.

    Bytes equal the text that they encode, because many clients take text and return bytes.
    """
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value).decode(errors="surrogateescape")
    if isinstance(value, dict):
        return dict, frozenset((comparable(key), comparable(item)) for key, item in value.items())
    if isinstance(value, list | tuple):
        return list, tuple(map(comparable, value))
    if isinstance(value, set | frozenset):
        return frozenset(map(comparable, value))
    try:
        hash(value)
    except TypeError:
        return type(value).__name__, repr(value)
    return value
