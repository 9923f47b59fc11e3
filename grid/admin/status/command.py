"""Find the sites to report on, and print their tables."""

import asyncio
import time
from collections.abc import Callable, Iterator, Sequence
from datetime import datetime
from functools import partial
from pathlib import Path

from grid.admin.folder import AdminError, GridFolder
from grid.admin.status.diagnosis import Diagnosis, diagnose
from grid.admin.status.machine import read_machine
from grid.admin.status.models import lacks_answers, models_to_probe
from grid.admin.status.probe import EdgeClient, edge_client
from grid.admin.status.probe_run import run_probes
from grid.admin.status.snapshot import Snapshot
from grid.folder import layout
from praxis_frozen import Frozen

_RECORD_S = 10.0
"""The seconds to wait for a cluster's operator to record the results of the probe requests."""


class StatusOptions(Frozen):
    """The flags of `grid-admin status`. `folders` are searched in order for this machine's sites."""

    folders: tuple[Path, ...]
    site: str | None
    context: str
    kubeconfig: str
    namespace: str
    probe: bool = False
    url: str = ""
    key_file: Path | None = None


class _Source(Frozen):
    """A site that `grid-admin status` reports on.

    Attributes:
        read: Reads a fresh snapshot of the site.
        root: The site's folder if the site runs on this machine, or None for a cluster.
    """

    read: Callable[[], Snapshot]
    root: Path | None = None


def status(folder: GridFolder, options: StatusOptions, now: Callable[[], datetime]) -> bool:
    """Report on each site of this machine, or else on a cluster. Return whether nothing is wrong."""
    is_sound = True
    reports = []
    for source in _sources(options, now):
        snapshot = _probed(source, options) if options.probe else source.read()
        diagnosis = diagnose(snapshot)
        is_sound = is_sound and diagnosis.is_sound
        reports.append("\n".join(map(_printable, _lines(snapshot, diagnosis))))
    folder.report("\n\n".join(reports))
    return is_sound


def _sources(options: StatusOptions, now: Callable[[], datetime]) -> list[_Source]:
    if not options.context and not options.kubeconfig:
        for folder in options.folders:
            roots = [root for root in _site_folders(folder) if options.site in (None, root.absolute().name)]
            if roots:
                return [_Source(partial(read_machine, root, now()), root) for root in roots]
        if options.site is not None:
            raise AdminError(
                f"{options.folders[0] / options.site} is no site of this machine; "
                "pass --dir, or --context for a cluster"
            )
    from grid.admin.status.cluster import read_cluster  # the Kubernetes client is slow to import

    def read() -> Snapshot:
        return asyncio.run(read_cluster(options.context, options.kubeconfig, options.namespace, now()))

    return [_Source(read)]


def _probed(source: _Source, options: StatusOptions) -> Snapshot:
    """Send a probe request for each model in use, and return the site's snapshot with the results.

    It waits up to 10 s for the requests' outcomes to show in the snapshot. If the edge cannot be used, the
    snapshot gets a "not probed" problem instead.
    """
    snapshot = source.read()
    models = models_to_probe(snapshot)
    if not models:
        return snapshot
    try:
        client = _edge_client(snapshot, source, options)
        client.check_key()
        results = run_probes(client, snapshot, models)
    except AdminError as error:
        snapshot.problems.append(f"not probed: {error}")
        return snapshot
    deadline = time.monotonic() + _RECORD_S
    snapshot = source.read()
    while lacks_answers(snapshot, results) and time.monotonic() < deadline:
        time.sleep(0.5)
        snapshot = source.read()
    snapshot.probes = results
    return snapshot


def _edge_client(snapshot: Snapshot, source: _Source, options: StatusOptions) -> EdgeClient:
    url = options.url or snapshot.edge_url
    if not url:
        raise AdminError("found no public address of the edge; pass it with --url")
    site = snapshot.gateways[0].overlay.site
    of_cluster = [folder / site for folder in options.folders if (folder / site).is_dir()]
    return edge_client(url, source.root or next(iter(of_cluster), None), options.key_file)


def _site_folders(folder: Path) -> list[Path]:
    """Return the folders of the sites that run on this machine: *folder* itself or its children.

    The folders of other machines' sites are recognised by having no state folder.
    """
    settings = [*folder.glob(layout.SETTINGS), *sorted(folder.glob(f"*/{layout.SETTINGS}"))]
    return [path.parent for path in settings if (path.parent / layout.STATE).is_dir()]


def _lines(snapshot: Snapshot, diagnosis: Diagnosis) -> Iterator[str]:
    yield snapshot.title
    yield from dict.fromkeys(snapshot.remarks)
    yield from (f"Limits: {each}" for each in snapshot.differing_limits())
    sites = [(row.name, row.ca, *row.verdict) for row in diagnosis.sites]
    yield from _table(("SITE", "CA", "STATE", "CAUSE"), sites)
    models = [
        (row.name, row.site, row.verdict.state, row.phase, row.drain, row.verdict.cause)
        for row in diagnosis.models
    ]
    yield from _table(("MODEL", "SITE", "STATE", "PHASE", "DRAIN", "CAUSE"), models)
    if diagnosis.problems:
        yield from ("", "PROBLEMS", *diagnosis.problems)


def _table(headings: tuple[str, ...], rows: Sequence[tuple[str, ...]]) -> Iterator[str]:
    if not rows:
        return
    lines = [headings, *rows]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    yield ""
    for cells in lines:
        yield "  ".join(map(str.ljust, cells, widths, strict=False)).rstrip()


def _printable(line: str) -> str:
    """Replace unprintable characters with `?`, so that text from other sites cannot control the terminal."""
    return "".join(character if character.isprintable() else "?" for character in line)
