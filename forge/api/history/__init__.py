"""Check recorded calls for lost writes and for linearizability."""

from forge.api.history.jepsen import history_json, jepsen_history
from forge.api.history.lost_writes import UNIQUE_VALUE, check_no_lost_writes
from forge.api.history.operations import CompareAndSet, Finding, Read, Write, comparable, register_operations

__all__ = [
    "UNIQUE_VALUE",
    "CompareAndSet",
    "Finding",
    "Read",
    "Write",
    "check_no_lost_writes",
    "comparable",
    "history_json",
    "jepsen_history",
    "register_operations",
]
