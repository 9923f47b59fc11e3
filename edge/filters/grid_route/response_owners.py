"""Remember which tenant got each of the providers' response IDs, so that no other can continue the response.

The gateway's own IDs do not ensure that: a provider's ID can be sent as it is, and the short form's key for
IDs is public. `edge.server.owner_keeper` writes and reads the lasting records, so this does no I/O.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from enum import Enum, auto
from hashlib import blake2b
from typing import Final, NamedTuple

_MAX_IN_MEMORY: Final = 100_000


class Ownership(Enum):
    """Whether a tenant may use a response."""

    ALLOWED = auto()  # it got the ID, or nobody is known to have
    FOREIGN = auto()
    UNREADABLE = auto()  # the lasting records cannot be read now


class Record(NamedTuple):
    """The hashes of a provider's response ID and of a tenant that got it.

    A provider with short IDs may give the same one to several tenants.
    """

    response: bytes
    tenant: bytes


type Question = tuple[Record, Callable[[Ownership], None]]


def record_of(response_id: str, tenant: str) -> Record:
    return Record(_hash(response_id), _hash(tenant))


def _hash(text: str) -> bytes:
    return blake2b(text.encode(errors="surrogatepass"), digest_size=16).digest()


class ResponseOwners:
    """One process's recent records and open questions, kept across reloads.

    Attributes:
        unsaved: The records that the keeper has yet to write.
        questions: The look-ups that the keeper has yet to answer.
        wake: Wakes the keeper. It is None if there are no lasting records.
    """

    def __init__(self) -> None:
        self.unsaved: deque[Record] = deque(maxlen=_MAX_IN_MEMORY)
        self.questions: list[Question] = []
        self.wake: Callable[[], None] | None = None
        self._recent: OrderedDict[bytes, tuple[bytes, ...]] = OrderedDict()

    def add(self, record: Record) -> None:
        owners = self._recent.get(record.response, ())
        if record.tenant in owners:
            return
        self._recent[record.response] = (*owners, record.tenant)
        if len(self._recent) > _MAX_IN_MEMORY:
            self._recent.popitem(last=False)
        if self.wake is not None:
            self.unsaved.append(record)
            self.wake()

    def check(self, record: Record, tell: Callable[[Ownership], None]) -> Ownership | None:
        """Return whether the tenant may use the response, or else None and call *tell* with that later."""
        if self.wake is None or record.tenant in self._recent.get(record.response, ()):
            return self.judge(record, [])
        self.questions.append((record, tell))
        self.wake()
        return None

    def judge(self, record: Record, lasting: list[bytes] | None) -> Ownership:
        """Decide by the recent owners of a response and the *lasting* ones, which are None if unreadable."""
        owners = (*self._recent.get(record.response, ()), *(lasting or ()))
        if owners:
            return Ownership.ALLOWED if record.tenant in owners else Ownership.FOREIGN
        return Ownership.UNREADABLE if lasting is None else Ownership.ALLOWED
