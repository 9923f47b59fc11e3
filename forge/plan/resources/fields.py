"""Field metadata and the wrapper for sensitive values, which all resources share."""

HASHED_IF_SET = {"hashed_if_set": True}
"""Dataclass field metadata that leaves a field out of the configuration hash while it has its default.

A new release can then add the field without making `up` replace existing resources.
"""
NOT_HASHED = {"hashed": False}
"""Dataclass field metadata that leaves a field out of the configuration hash.

A change of that field therefore does not make `up` replace the resource.
"""
HASHED_AS_EMPTY = {"hashed_as_empty": True}
"""Like NOT_HASHED, for a field that stored hashes include by its name, with an empty value."""


def made_from(*settings: str) -> dict[str, tuple[str, ...]]:
    """Return dataclass field metadata that names the settings of forge.yaml from which a field is made.

    A plan lists the edits of those settings if the field is hashed. Without this metadata, it looks for a
    setting with the field's own name.
    """
    return {"settings": settings}


class Secret:
    """A sensitive string that prints as `***` but still compares by value."""

    __slots__ = ("_value",)

    def __init__(self, value: str) -> None:
        self._value = value

    def reveal(self) -> str:
        """Return the plain value. Call this only to hash it or pass it to the runtime."""
        return self._value

    def __repr__(self) -> str:
        return "***"

    __str__ = __repr__

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Secret) and self._value == other._value

    def __hash__(self) -> int:
        return hash((Secret, self._value))
