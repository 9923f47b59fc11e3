"""Replay recordings of real API servers against an embedded cluster and report the match rate.

    python -m tests.forge.embedded.oracle [TOPIC ...]

The recordings and matcher are in the test corpus. Each file replays in order on a new cluster, because its
request/response pairs depend on each other. Every mismatch is printed, and counts as a bug unless
oracle_differences.md explains it.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path

from tests.forge.kit.embedded_cluster import running
from tests.plugins.skips import CORPUS, CORPUS_VARIABLE, NO_CORPUS

RECORDINGS = CORPUS / "data" / "kubernetes-oracle"
MATCHER = CORPUS / "tools" / "oracle" / "replay.py"
PREFIX = "kube-apiserver-1.32-"
DIFFERENCES = Path(__file__).with_name("oracle_differences.md")
# Some pairs wait a minute for what a node or a controller would do.
_DEADLINE_S = 900
# Topics that wait for what a node and its controllers do.
_ON_A_NODE = ("workload", "strategic-merge", "kubectl-flows")
_NAMESPACES = ("team-a", "team-b")


@dataclass(frozen=True, slots=True)
class Outcome:
    """different: ids of the pairs that are not equal."""

    topic: str
    equal: int
    pairs: int
    different: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.topic:26} {self.equal:4} of {self.pairs:4}  {100 * self.equal / self.pairs:5.1f} %"


def topics() -> tuple[str, ...]:
    """Every recorded topic of this release, those of custom resources first."""
    found = [p.stem.removeprefix(PREFIX) for p in RECORDINGS.glob(f"{PREFIX}*.json")]
    return tuple(sorted(found, key=lambda t: (not t.startswith("cr-"), t)))


def _arguments(topic: str, folder: Path) -> tuple[str, ...]:
    """Return daemon arguments that match the recordings: their Service range, and pods that idle forever."""
    if topic not in _ON_A_NODE:
        return "--service-cidr", "10.96.0.0/16"
    images = folder / "images.json"
    images.write_text(json.dumps({"registry.k8s.io/pause:3.10": ["sleep", "infinity"]}))
    return "--images", str(images)


def replay(topic: str) -> Outcome:
    """Replays one topic on a new cluster."""
    with (
        tempfile.TemporaryDirectory() as folder,
        running(Path(folder), *_arguments(topic, Path(folder)), node=topic in _ON_A_NODE) as cluster,
    ):
        with cluster.client() as client:
            for name in _NAMESPACES:
                client.post("/api/v1/namespaces", json={"metadata": {"name": name}}).raise_for_status()
        pki, report = Path(folder) / "pki", Path(folder) / "report.json"
        argv = [sys.executable, "-B", str(MATCHER), str(RECORDINGS / f"{PREFIX}{topic}.json")]
        argv += ["--server", cluster.url, "--ca", str(pki / "ca.crt"), "--cert", str(pki / "admin.crt")]
        argv += ["--key", str(pki / "admin.key"), "--report", str(report), "-q"]
        done = subprocess.run(argv, check=True, capture_output=True, text=True, timeout=_DEADLINE_S)
        different = tuple(i for ids in json.loads(report.read_text())["varies"].values() for i in ids)
    found = re.search(r"(\d+) of (\d+) pairs match", done.stdout)
    assert found, done.stdout
    return Outcome(topic, int(found[1]), int(found[2]), different)


def explained(table: str) -> dict[str, set[str]]:
    """Map each topic to its documented mismatch patterns, read from the first table column."""
    found: dict[str, set[str]] = {}
    for row in table.splitlines():
        for part in row.split("|")[1].split(";") if row.startswith("|") else ():
            topic = re.match(r"\s*([\w-]+):", part)
            if topic:
                found.setdefault(topic[1], set()).update(re.findall(r"`([^`]+)`", part))
    return found


def unexplained(outcome: Outcome, table: dict[str, set[str]]) -> tuple[str, ...]:
    """Return the mismatches that are not documented."""
    patterns = table.get(outcome.topic, ())
    return tuple(i for i in outcome.different if not any(fnmatch(i, p) for p in patterns))


def _say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def main() -> int:
    """Print match rates and mismatches by topic. Fail on a rate below target or an undocumented mismatch."""
    if not topics():
        why = f"{RECORDINGS} has no recordings; correct {CORPUS_VARIABLE}"
        _say(f"nothing to replay: {why if os.environ.get(CORPUS_VARIABLE) else NO_CORPUS}")
        return 1
    outcomes, bugs, table = [], [], explained(DIFFERENCES.read_text(encoding="utf-8"))
    for topic in sys.argv[1:] or topics():
        outcome = replay(topic)
        outcomes.append(outcome)
        _say("\n    ".join((str(outcome), *outcome.different)))
        bugs += [
            f"{topic}: {one} differs, and {DIFFERENCES.name} has no reason"
            for one in unexplained(outcome, table)
        ]
    total = Outcome("all", sum(o.equal for o in outcomes), sum(o.pairs for o in outcomes), ())
    _say("\n".join((str(total), *bugs)))
    return 0 if not bugs and total.equal >= 0.85 * total.pairs else 1


if __name__ == "__main__":
    sys.exit(main())
