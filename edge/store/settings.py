"""A configuration's store settings, and the interfaces of the filters that use the store."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from edge.config.store import StoreOptions
from praxis_frozen import Frozen

type Arguments = Sequence[bytes | str | int]


class Command(Frozen):
    """A command for the store. `done` gets its reply, or None if it failed and may or may not have run."""

    arguments: Arguments
    done: Callable[[Any], None]


class StoreUser(Protocol):
    """A component, such as a quota, that syncs its state with the store by supplying Redis commands."""

    def commands(self) -> list[Command]:
        """Return a bounded batch of commands to send now. Called only after the previous batch is done."""


class StoreSettings(Frozen):
    """The store's options, together with the secrets from the files that they name.

    A reload reconnects only if these change.
    """

    options: StoreOptions
    password: bytes | None = field(default=None, repr=False)
    keys_secret: bytes | None = field(default=None, repr=False)


@dataclass(slots=True)
class StorePlan:
    """One configuration's store settings and the filters that use it, which register while they are built.

    followers: called with the key and value of each entry that any gateway appends to the change feed.
    probes: test commands that must succeed before the store counts as up. They need the same Redis
        permissions as the filters' real commands.
    keys_file: the key file that is shared, if any.
    """

    settings: StoreSettings
    users: list[StoreUser] = field(default_factory=list)
    followers: list[Callable[[bytes, bytes], None]] = field(default_factory=list)
    probes: list[Arguments] = field(default_factory=list)
    keys_file: str | None = None

    def key(self, name: str) -> bytes:
        return f"{self.settings.options.key_prefix}:{name}".encode()

    @property
    def feed_key(self) -> bytes:
        """The key of the store's change feed, a Redis stream in which each entry has one field."""
        return self.key("changes")
