"""The possible results of one fault in a sweep or a drill."""

from enum import StrEnum

DOES_NOT_APPLY = "FG0783"
"""The error code of a fault that cannot affect its target. Such a fault is skipped."""


class Outcome(StrEnum):
    """What a fault did to the requests, as `sweep.json` and `drill.json` spell it."""

    UNAFFECTED = "unaffected"
    RECOVERED = "recovered"
    DOWN = "down"
    BROKEN = "broken"
    SKIPPED = "skipped"
    NOT_JUDGED = "not-judged"
