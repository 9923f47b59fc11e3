"""Drive a lab from Python, with the same code as the commands.

The names here are public, and docs/reference/python.md describes them. Failures are the exceptions of
`forge.errors`, and a check that does not hold raises AssertionError.
"""

from forge.api.addresses import Address
from forge.api.bounds import Duration, MeasuredTime, parse_bounds
from forge.api.certificates import Certificate
from forge.api.evidence import missing_fault_evidence
from forge.api.faults import Faults, Injection, fault_kinds
from forge.api.history import CompareAndSet, Finding, Read, Write, check_no_lost_writes, register_operations
from forge.api.history.linearizability import check_linearizable
from forge.api.inputs import unique_values
from forge.api.junit import JUnitCase, JUnitSuite, junit_xml
from forge.api.lab import Lab, open_lab
from forge.api.observations import FaultSpan, Request, TimelineEvent
from forge.api.report.drawing import PAGE_STYLE, TimelineRow, draw_timeline
from forge.api.traffic import Traffic
from forge.app.monitor.monitor import Monitor
from forge.app.monitor.views import Details, Item, ItemHealth, LogTail, Snapshot
from forge.plan.faults.records import Fault
from forge.plan.interfaces.host import LogLine
from forge.plan.reports.run import ActionEvent
from forge.plan.reports.status import LabStatus, ResourceStatus

__all__ = [
    "PAGE_STYLE",
    "ActionEvent",
    "Address",
    "Certificate",
    "CompareAndSet",
    "Details",
    "Duration",
    "Fault",
    "FaultSpan",
    "Faults",
    "Finding",
    "Injection",
    "Item",
    "ItemHealth",
    "JUnitCase",
    "JUnitSuite",
    "Lab",
    "LabStatus",
    "LogLine",
    "LogTail",
    "MeasuredTime",
    "Monitor",
    "Read",
    "Request",
    "ResourceStatus",
    "Snapshot",
    "TimelineEvent",
    "TimelineRow",
    "Traffic",
    "Write",
    "check_linearizable",
    "check_no_lost_writes",
    "draw_timeline",
    "fault_kinds",
    "junit_xml",
    "missing_fault_evidence",
    "open_lab",
    "parse_bounds",
    "register_operations",
    "unique_values",
]
