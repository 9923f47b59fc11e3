"""The CPU time of the gateway's and the grid's commands, and of their servers until ready, beside the last release.

Both releases read a site's folder that the last release has written. They take turns, and each ratio is the
median of the rounds' ratios.
"""

import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

import psutil

from tests.kit import release
from tests.kit.eventually import eventually

ROUNDS = 7
HOST = "127.247.0.1"
ADMIN = ("grid.admin.main",)
OPERATOR = ("grid.reconcile.main", "--dir", "{site}")
EDGE = ("edge", "-c", "{site}/edge.yaml")
COMMANDS = {
    "grid-operator --help": (*OPERATOR, "--help"),
    "grid-admin --help": (*ADMIN, "--help"),
    "praxis-edge --help": (*EDGE, "--help"),
    "grid-operator --check": (*OPERATOR, "--check"),
    "grid-admin status": (*ADMIN, "status", "--dir", "{site}"),
    "praxis-edge -t": (*EDGE, "-t"),
    "praxis-edge key create": (*EDGE, "key", "create", "anna"),
}


def start(tree, words, site):
    argv = [sys.executable, "-m", *(word.format(site=site) for word in words)]
    return subprocess.Popen(argv, cwd=tree, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def command_s(tree, words, site):
    process = start(tree, words, site)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    assert process.returncode == 0 or "status" in words, words  # the site's model server is missing
    return usage.ru_utime + usage.ru_stime


def has_started(process):
    assert process.poll() is None, process.args
    return any(one.status == psutil.CONN_LISTEN for one in psutil.Process(process.pid).net_connections("tcp"))


def until_listening_s(tree, words, site):
    with start(tree, words, site) as process:
        try:
            eventually(lambda: has_started(process))
            return sum(psutil.Process(process.pid).cpu_times()[:2])
        finally:
            process.kill()


def compare(title, measure, words, site):
    trees = release.ROOT, release.source(release.NEWEST)
    rounds = [[measure(tree, words, site) for tree in trees] for _ in range(ROUNDS + 1)][
        1:
    ]  # the first compiles
    seconds = statistics.median(ours for ours, _ in rounds)
    ratio = statistics.median(ours / theirs for ours, theirs in rounds)
    print(f"{title:28} {seconds:5.2f} s of CPU, {ratio:.2f}x that of {release.NEWEST}", flush=True)


def main():
    with tempfile.TemporaryDirectory() as folder:
        site = Path(folder, "east")
        init = (*ADMIN, "init", "east", "--dir", folder, "--host", HOST, "--model", f"m=http://{HOST}:9")
        command_s(release.source(release.NEWEST), init, site)
        compare("grid-operator until it listens", until_listening_s, OPERATOR, site)
        with start(release.ROOT, OPERATOR, site) as operator:
            try:
                eventually(lambda: any((site / "state").rglob("*topology*")))
                compare("praxis-edge until it listens", until_listening_s, EDGE, site)
                for title, words in COMMANDS.items():
                    compare(title, command_s, words, site)
            finally:
                operator.terminate()
