"""Find the sites to report on, and print their tables."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from grid.admin.folder import AdminError, GridFolder
from grid.admin.status.diagnosis import Diagnosis, Row, diagnose
from grid.admin.status.machine import read_machine
from grid.admin.status.snapshot import Snapshot
from grid.folder import layout


@dataclass(frozen=True, slots=True)
class StatusOptions:
    """The command's flags. folders: where a machine's sites may be, in order."""

    folders: tuple[Path, ...]
    site: str | None
    context: str
    kubeconfig: str
    namespace: str


def status(folder: GridFolder, options: StatusOptions, now: datetime) -> bool:
    """Report on each site of this machine, or else on a cluster. Return whether nothing is wrong."""
    is_sound = True
    reports = []
    for snapshot in _snapshots(options, now):
        diagnosis = diagnose(snapshot)
        is_sound = is_sound and diagnosis.is_sound
        reports.append("\n".join(map(_printable, _lines(snapshot.title, diagnosis))))
    folder.report("\n\n".join(reports))
    return is_sound


def _snapshots(options: StatusOptions, now: datetime) -> list[Snapshot]:
    if not options.context and not options.kubeconfig:
        for folder in options.folders:
            roots = [root for root in _site_folders(folder) if options.site in (None, root.absolute().name)]
            if roots:
                return [read_machine(root) for root in roots]
        if options.site is not None:
            raise AdminError(
                f"{options.folders[0] / options.site} is no site of this machine; "
                "pass --dir, or --context for a cluster"
            )
    from grid.admin.status.cluster import read_cluster  # the Kubernetes client is slow to import

    return [asyncio.run(read_cluster(options.context, options.kubeconfig, options.namespace, now))]


def _site_folders(folder: Path) -> list[Path]:
    """Return *folder* or its children, where they run here. Other machines' folders arrive without state."""
    settings = [*folder.glob(layout.SETTINGS), *sorted(folder.glob(f"*/{layout.SETTINGS}"))]
    return [path.parent for path in settings if (path.parent / layout.STATE).is_dir()]


def _lines(title: str, diagnosis: Diagnosis) -> Iterator[str]:
    yield title
    yield from _table(("SITE", "CA"), diagnosis.sites)
    yield from _table(("MODEL", "SITE"), diagnosis.models)
    if diagnosis.problems:
        yield from ("", "PROBLEMS", *diagnosis.problems)


def _table(headings: tuple[str, str], rows: list[Row]) -> Iterator[str]:
    if not rows:
        return
    lines = [(*headings, "STATE", "CAUSE")]
    lines += [(row.name, row.detail, *row.verdict) for row in rows]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    yield ""
    for cells in lines:
        yield "  ".join(map(str.ljust, cells, widths)).rstrip()


def _printable(line: str) -> str:
    """Servers and other sites choose some of these words, and must not steer the terminal."""
    return "".join(character if character.isprintable() else "?" for character in line)
