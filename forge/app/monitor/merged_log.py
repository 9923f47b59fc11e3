"""Merge the logs of services and pods into the single log that the lab's web page shows."""

import time
from collections.abc import Sequence

from forge.app.masker import Masker
from forge.plan.interfaces.host import LogLine


def merged_lines(logs: Sequence[Sequence[LogLine]], masker: Masker) -> list[str]:
    """Return the masked lines of all logs in time order, each prefixed with its time and source."""
    width = max((len(lines[0].service) for lines in logs if lines), default=0)
    timed = []
    for lines in logs:
        # A secret may span lines, so each log is masked by itself, and may get shorter.
        masked = masker.log(line.text for line in lines).split("\n")
        for line, text in zip(lines[-len(masked) :], masked, strict=False):
            at = line.at or 0.0
            clock = f"{time.strftime('%H:%M:%S', time.localtime(at))}.{int(at % 1 * 1000):03}"
            timed.append((at, f"{clock} {line.service:<{width}} | {text}"))
    timed.sort(key=lambda entry: entry[0])
    return [text for _, text in timed]
