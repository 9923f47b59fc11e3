"""The registry of faults. CONTRIBUTING.md shows how to add one."""

from collections.abc import Mapping
from typing import Final

from forge.app.faults.kind import FaultKind
from forge.app.faults.kinds.disks import DiskFull, PowerLoss
from forge.app.faults.kinds.halting import Kill, Pause, Stop
from forge.app.faults.kinds.refuse import Refuse
from forge.app.faults.kinds.traffic import Delay, Loss, Partition
from forge.plan.faults.records import FaultMode

_ALL: Final[tuple[FaultKind, ...]] = (
    Stop(),
    Kill(),
    Pause(),
    Partition(),
    Delay(),
    Loss(),
    PowerLoss(),
    DiskFull(),
    Refuse(),
)

KINDS: Final[Mapping[FaultMode, FaultKind]] = {kind.mode: kind for kind in _ALL}
"""The implementation of each kind of fault, by its mode."""
