"""The CPU time of short commands, and of the servers until they are ready, beside the last release.

Both releases read the same site folder, usage file and running lab, which the last release has written. They
take turns, and each ratio is the median of the rounds' ratios.
"""

import itertools
import os
import random
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from datetime import date, timedelta
from pathlib import Path

import httpx
import psutil

from edge.money.storage.usage_file import Amounts, UsageKey
from tests.edge.kit.usage_files import add_usage
from tests.forge.kit.runtime_labs import write_lab
from tests.kit import release
from tests.kit.eventually import eventually

ROUNDS = 7
HOST = "127.247.0.1"
ADMIN = ("grid.admin.main",)
OPERATOR = ("grid.reconcile.main", "--dir", "{folder}/east")
EDGE = ("edge", "-c", "{folder}/east/edge.yaml")
PROVIDER = ("edge", "-c", "{folder}/east/provider.yaml")
MODEL_SERVER = ("edge.simulator", "--host", HOST, "--port", "8000", "--admin-port", "0", "--models", "m")
FORGE = ("forge", "-c", "{folder}/forge.yaml", "--runtime", "embedded")
COMPLETE = {
    "_PRAXIS_FORGE_COMPLETE": "complete_bash",
    "COMP_WORDS": "praxis-forge service restart s",
    "COMP_CWORD": "3",
}
SITE_COMMANDS = {
    "grid-operator --help": (*OPERATOR, "--help"),
    "grid-admin --help": (*ADMIN, "--help"),
    "praxis-edge --help": (*EDGE, "--help"),
    "grid-operator --check": (*OPERATOR, "--check"),
    "grid-admin status": (*ADMIN, "status", "--dir", "{folder}/east"),
    "praxis-edge -t": (*EDGE, "-t"),
    "praxis-edge key create": (*EDGE, "key", "create", "anna"),
}


def start(tree, words, folder, **variables):
    argv = [sys.executable, "-m", *(word.format(folder=folder) for word in words)]
    env = {**os.environ, "PYTHONPATH": str(tree), "XDG_STATE_HOME": f"{folder}/xdg", **variables}
    env.pop("PYTHONDONTWRITEBYTECODE", None)
    return subprocess.Popen(argv, cwd=folder, env=env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def command_s(tree, words, folder, **variables):
    process = start(tree, words, folder, **variables)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    assert process.returncode == 0, words
    return usage.ru_utime + usage.ru_stime


@contextmanager
def ready(tree, words, folder, port, path="/readyz"):
    """Run a server, and yield its CPU time until *path* first passes."""

    def is_ready():
        assert process.poll() is None, process.args
        try:
            return client.get(f"http://{HOST}:{port}{path}").is_success
        except httpx.TransportError:
            return False

    with httpx.Client(trust_env=False) as client, start(tree, words, folder) as process:
        try:
            eventually(is_ready)
            yield sum(psutil.Process(process.pid).cpu_times()[:2])
        finally:
            process.terminate()


def until_ready_s(tree, words, folder, port):
    with ready(tree, words, folder, port) as seconds:
        return seconds


def compare(title, measure, *arguments, **variables):
    trees = release.ROOT, release.source(release.NEWEST)
    _compiling, *rounds = (
        [measure(tree, *arguments, **variables) for tree in trees] for _ in range(ROUNDS + 1)
    )
    seconds = statistics.median(ours for ours, _ in rounds)
    ratio = statistics.median(ours / theirs for ours, theirs in rounds)
    print(f"{title:32} {seconds:5.2f} s of CPU, {ratio:.2f}x that of {release.NEWEST}", flush=True)


def fill(usage_file):
    """Add 90,000 rows: 100 tenants use two free models and a paid one on 300 days."""
    chance = random.Random(0)
    rows = {}
    for day, tenant, model in itertools.product(range(300), range(100), range(3)):
        text = str(date(2026, 1, 1) + timedelta(day))
        tokens = (chance.randrange(10**6) for _ in range(3))
        usd = chance.random() if model == 0 else 0.0
        key = UsageKey(text, f"tenant-{tenant}", f"{tenant:08x}", f"model-{model}", model == 0)
        rows[key] = Amounts(chance.randrange(1, 500), *tokens, usd=usd)
    add_usage(usage_file, rows)


def site(folder):
    old = release.source(release.NEWEST)
    init = (*ADMIN, "init", "east", "--dir", folder, "--host", HOST, "--model", f"m=http://{HOST}:8000")
    command_s(old, init, folder)
    with ExitStack() as servers:
        servers.enter_context(ready(old, MODEL_SERVER, folder, 8000, "/v1/models"))
        compare("grid-operator until ready", until_ready_s, OPERATOR, folder, 9900)
        servers.enter_context(ready(old, OPERATOR, folder, 9900))
        servers.enter_context(ready(old, PROVIDER, folder, 9911))
        compare("praxis-edge until ready", until_ready_s, EDGE, folder, 9901)
        servers.enter_context(ready(old, EDGE, folder, 9901))
        for title, words in SITE_COMMANDS.items():
            compare(title, command_s, words, folder)
    fill(Path(folder, "east/usage/edge.usage.db"))
    compare("usage --daily, 90,000 rows", command_s, (*EDGE, "usage", "--daily"), folder)


def lab(folder):
    old = release.source(release.NEWEST)
    services = [{"name": f"s{n}", "command": ["sleep", "infinity"]} for n in range(6)]
    write_lab(Path(folder), services=services)
    try:
        command_s(old, (*FORGE, "up"), folder)
        compare("praxis-forge output", command_s, (*FORGE, "output"), folder)
        compare("completing a service's name", command_s, ("forge",), folder, **COMPLETE)
    finally:
        command_s(old, (*FORGE, "down"), folder)


def main():
    for measure in (site, lab):
        with tempfile.TemporaryDirectory() as folder:
            measure(folder)
