"""The row types of the site and model tables of `grid-admin status`, and the verdict in each row."""

from collections.abc import Iterable
from typing import NamedTuple

from grid.crd.base import Condition

OUT_OF_USE = ("revoked", "drained", "excluded")


class Verdict(NamedTuple):
    state: str
    cause: str = ""

    @property
    def is_wrong(self) -> bool:
        return self.state not in ("ok", "unknown", *OUT_OF_USE)


OK = Verdict("ok")
UNSEEN = Verdict("pending", "the operator has recorded no status for it yet")


class SiteRow(NamedTuple):
    name: str
    ca: str
    verdict: Verdict


class ModelRow(NamedTuple):
    """A model, tool or agent at one provider, with the phase and drain that its site reports."""

    name: str
    site: str
    verdict: Verdict
    phase: str
    drain: str


def false_conditions(conditions: Iterable[Condition]) -> dict[str, str]:
    """Return the message, or else the reason, of each status condition that is False, by condition type."""
    return {each.type: each.message or each.reason for each in conditions if each.status == "False"}
